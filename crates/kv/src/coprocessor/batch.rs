//! Rows that a scan has selected but not yet decoded.

use std::sync::Arc;

use arrow::array::{ArrayRef, NullArray};
use smallvec::SmallVec;
use tidewater_chunk::Chunk;
use tidewater_columnar::{Column, Rows, gather, gather_codes};

/// Rows of one segment or block, or of one chunk from the engine.
pub(super) struct Batch {
    pub(super) columns: Arc<[Arc<Column>]>,
    pub(super) rows: Rows,
    /// What counts towards memory limits: the strings of the whole segment, or the whole chunk.
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) fn new(columns: Arc<[Arc<Column>]>, rows: Rows) -> Self {
        Self { bytes: columns.iter().map(|column| column.text_bytes()).sum(), columns, rows }
    }

    pub(super) fn of_chunk(chunk: Chunk) -> Self {
        let (rows, bytes) = (Rows::run(0..chunk.num_rows()), chunk.memory_size());
        let columns = chunk.into_columns().into_iter().map(|array| Arc::new(Column::Plain(array))).collect();
        Self { columns, rows, bytes }
    }
}

/// Decodes one or more batches into a chunk. The columns in `unread` become placeholders without values.
pub(super) fn materialize(batches: &[Batch], unread: &[usize]) -> Chunk {
    materialize_except(batches, unread, &[])
}

/// Like [`materialize`], but the columns in `undecoded` may become Arrow dictionaries.
pub(super) fn materialize_except(batches: &[Batch], unread: &[usize], undecoded: &[usize]) -> Chunk {
    let count = batches.iter().map(|batch| batch.rows.count()).sum();
    let column = |output: usize| -> ArrayRef {
        if unread.contains(&output) {
            return Arc::new(NullArray::new(count));
        }
        let parts: SmallVec<[_; 4]> =
            batches.iter().map(|batch| (&*batch.columns[output], &batch.rows)).collect();
        undecoded.contains(&output).then(|| gather_codes(&parts)).flatten().unwrap_or_else(|| gather(&parts))
    };
    Chunk::new((0..batches[0].columns.len()).map(column).collect(), count)
}
