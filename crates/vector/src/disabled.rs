//! The interface in a build without the `hnsw` feature, in which no index can exist.

use std::io;

use arrow_buffer::BooleanBuffer;
use tidewater_types::vector::Metric;

use crate::Search;

pub enum IndexBuilder {}

pub enum Index {}

impl IndexBuilder {
    pub fn new(_: Metric, _: usize) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn push(&mut self, _: Option<&[f32]>) -> io::Result<()> {
        match *self {}
    }

    pub fn finish(self) -> io::Result<Vec<u8>> {
        match self {}
    }
}

impl Index {
    pub fn load(_: Vec<u8>) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn bytes(&self) -> usize {
        match *self {}
    }

    pub fn search(&self, _: &Search<'_>, _: &BooleanBuffer) -> Option<Vec<u32>> {
        match *self {}
    }

    pub fn vector(&self, _: u32) -> Option<Vec<f32>> {
        match *self {}
    }
}
