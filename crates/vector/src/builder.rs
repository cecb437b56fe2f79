//! Building an index, one row at a time.

use std::collections::HashMap;
use std::io;

use arrow_buffer::ToByteSlice;
use tidewater_types::vector::{DIMENSIONS_MAX, Metric};
use xxhash_rust::xxh3::xxh3_128;

use crate::graph::{self, FORMAT_VERSION, NULL_NODE};

const INITIAL_CAPACITY: usize = 1024;

/// Builds an [`Index`](crate::Index). It holds the vectors and about 250 bytes per row in memory.
pub struct IndexBuilder {
    graph: usearch::Index,
    metric: Metric,
    dimensions: usize,
    rows: u32,
    /// By the hash of their vectors.
    nodes: HashMap<u128, u32>,
    members: Vec<[u32; 2]>,
}

impl IndexBuilder {
    /// Starts an index of vectors with this many elements.
    pub fn new(metric: Metric, dimensions: usize) -> io::Result<Self> {
        if !(1..=DIMENSIONS_MAX).contains(&dimensions) {
            return Err(io::Error::other(format!("cannot index vectors of {dimensions} dimensions")));
        }
        let mut graph = graph::empty(metric, dimensions)?;
        graph::set_metric(&mut graph, metric);
        graph.reserve_capacity_and_threads(INITIAL_CAPACITY, 1).map_err(io::Error::other)?;
        Ok(Self { graph, metric, dimensions, rows: 0, nodes: HashMap::new(), members: Vec::new() })
    }

    /// Adds the next row; the first has the number 0. `None` is NULL. A vector of the wrong length is treated alike,
    /// so that every search returns it to the caller.
    pub fn push(&mut self, vector: Option<&[f32]>) -> io::Result<()> {
        let row = self.rows;
        self.rows = row.checked_add(1).ok_or_else(|| io::Error::other("too many rows for a vector index"))?;
        let vector = vector.filter(|vector| vector.len() == self.dimensions);
        let Some(point) = vector.and_then(|vector| graph::point(self.metric, vector)) else {
            self.members.push([NULL_NODE, row]);
            return Ok(());
        };
        let node = *self.nodes.entry(xxh3_128(point.to_byte_slice())).or_insert(row);
        if node != row {
            self.members.push([node, row]);
            return Ok(());
        }
        if self.graph.size() == self.graph.capacity() {
            self.graph.reserve_capacity_and_threads(2 * self.graph.size(), 1).map_err(io::Error::other)?;
        }
        self.graph.add(u64::from(row), &point).map_err(io::Error::other)
    }

    /// Returns the bytes for [`Index::load`](crate::Index::load).
    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.members.sort_unstable();
        let (dimensions, members) = (self.dimensions as u32, self.members.len() as u32);
        let header = [FORMAT_VERSION, u32::from(self.metric.code()), dimensions, self.rows, members];
        let mut bytes: Vec<u8> =
            header.iter().chain(self.members.as_flattened()).flat_map(|word| word.to_le_bytes()).collect();
        let start = bytes.len();
        bytes.resize(start + self.graph.serialized_length(), 0);
        self.graph.save_to_buffer(&mut bytes[start..]).map_err(io::Error::other)?;
        Ok(bytes)
    }
}
