//! Reads one top-level field of one row group as text.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parquet::column::reader::get_column_reader;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::reader::ChunkReader;

use super::leaf::Leaf;
use super::nested::Assembler;
use super::pages::open_pages;
use super::schema::{Field, Node, Shape};
use super::values::{Conversion, Losses, Printer, Written};
use crate::Error;

/// The values of one field in one row group, in MySQL's notation. Nested values are JSON.
pub struct FieldReader {
    name: String,
    /// Absent if the field is flat.
    nested: Option<Node>,
    leaves: Vec<Leaf>,
    printer: Printer,
}

/// The range of a value in the output, `None` for NULL, or the reason why it cannot be kept.
pub(super) type Cell = Result<Option<Range<usize>>, String>;

impl FieldReader {
    /// Opens the column chunks of a field.
    pub fn open<R: ChunkReader + 'static>(
        file: &Arc<R>,
        group: &RowGroupMetaData,
        field: &Field,
        conversion: &Conversion,
    ) -> Result<Self, Error> {
        let refuse = |reason: &str| Error::File(format!("column '{}' {reason}", field.name));
        let shape = field.shape.as_ref().map_err(|reason| refuse(reason))?;
        let chunks =
            group.columns().get(field.leaves.clone()).ok_or_else(|| refuse("is missing in a row group"))?;
        let mut leaves = Vec::new();
        for (chunk, meaning) in chunks.iter().zip(&field.meanings) {
            let reader = get_column_reader(
                chunk.column_descr_ptr(),
                open_pages(file, chunk, group.num_rows() as usize)?,
            );
            leaves.push(Leaf::new(chunk.column_descr(), *meaning, reader));
        }
        Ok(Self {
            name: field.name.clone(),
            nested: field.flat.is_none().then(|| shape.clone()),
            leaves,
            printer: Printer::new(conversion),
        })
    }

    /// Appends the text of the next `rows` values to `bytes`, and their ranges to `values`; `None` is NULL. The row
    /// group must have that many left.
    pub fn read(
        &mut self,
        rows: usize,
        bytes: &mut Vec<u8>,
        values: &mut Vec<Option<Range<usize>>>,
    ) -> Result<(), Error> {
        self.load(rows)?;
        for _ in 0..rows {
            values.push(self.next(bytes)?.map_err(Error::File)?);
        }
        Ok(())
    }

    /// Returns the numbers of values that have been changed so far.
    pub fn losses(&self) -> Losses {
        self.printer.losses
    }

    /// Decodes the rows for as many calls of [`Self::next`].
    pub(super) fn load(&mut self, rows: usize) -> Result<(), Error> {
        for index in 0..self.leaves.len() {
            // Some decoders of the `parquet` crate panic on damaged pages.
            match catch_unwind(AssertUnwindSafe(|| self.leaves[index].load(rows))) {
                Ok(Ok(loaded)) if loaded == rows => {}
                Ok(Ok(_)) => return Err(self.unreadable("it has fewer rows than its row group")),
                Ok(Err(error)) => return Err(self.unreadable(&Error::from(error).to_string())),
                Err(_) => return Err(self.unreadable("a page is damaged")),
            }
        }
        Ok(())
    }

    pub(super) fn next(&mut self, bytes: &mut Vec<u8>) -> Result<Cell, Error> {
        let start = bytes.len();
        Ok(match self.write(bytes).ok_or_else(|| self.unreadable("its levels are inconsistent"))? {
            Ok(Written::Value) => Ok(Some(start..bytes.len())),
            Ok(Written::Null) => Ok(None),
            Err(problem) => Err(format!("column '{}': {problem}", self.name)),
        })
    }

    fn write(&mut self, out: &mut Vec<u8>) -> Option<Result<Written, String>> {
        let Some(node) = &self.nested else {
            let leaf = &mut self.leaves[0];
            return Some(match leaf.skip() {
                Some(()) => Ok(Written::Null),
                None => self.printer.text(leaf.meaning, leaf.take()?, out),
            });
        };
        let mut assembler =
            Assembler { leaves: &mut self.leaves, printer: &mut self.printer, out, problem: None };
        let written = match node.shape {
            Shape::Optional { definition, .. } if assembler.skips(node, definition)? => Written::Null,
            _ => assembler.write(node).map(|()| Written::Value)?,
        };
        let is_at_next_row = assembler.leaves.iter().all(|leaf| leaf.repetition() == 0);
        is_at_next_row.then_some(assembler.problem.map_or(Ok(written), Err))
    }

    fn unreadable(&self, reason: &str) -> Error {
        Error::File(format!("cannot read column '{}': {reason}", self.name))
    }
}
