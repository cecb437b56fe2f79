//! Rows that a statement has read to their end, because it must lock them first or must not see its own writes.

use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, MemoryReservation, Run, RunWriter};
use tidewater_types::FieldType;

/// Rows that a statement has read before it does something with them, and the charge for them.
pub struct RowsRead {
    /// The rows.
    pub chunks: Vec<Chunk>,
    /// Their charge against the memory quota. A single row has none.
    pub memory: Option<MemoryReservation>,
}

/// The complete result of a plan.
pub enum StoredRows {
    /// Few rows.
    InMemory(RowsRead),
    /// Many rows.
    InFile(Box<RowFile>),
}

/// Rows in a temporary file, or in memory if the statement may create none.
pub struct RowFile {
    run: Arc<Run>,
    exec: ExecContext,
}

/// Writes a [`RowFile`].
pub(crate) struct RowFileWriter {
    writer: RunWriter,
    exec: ExecContext,
}

/// One pass over [`StoredRows`].
pub(crate) enum Pass {
    InMemory(std::vec::IntoIter<Chunk>),
    InFile(BoxedOperator),
}

impl StoredRows {
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::InMemory(rows) if rows.chunks.is_empty())
    }

    pub(crate) async fn pass(&self) -> Result<Pass, ExecError> {
        match self {
            Self::InMemory(rows) => Ok(Pass::InMemory(rows.chunks.clone().into_iter())),
            Self::InFile(file) => file.scan().await.map(Pass::InFile),
        }
    }

    /// Brings all rows into memory.
    pub(crate) async fn load(self) -> Result<RowsRead, ExecError> {
        let file = match self {
            Self::InMemory(rows) => return Ok(rows),
            Self::InFile(file) => file,
        };
        let (mut scan, mut chunks) = (file.scan().await?, Vec::new());
        let mut memory = file.exec.memory.reservation();
        while let Some(chunk) = scan.next().await? {
            memory.grow(chunk.memory_size())?;
            chunks.push(chunk);
        }
        Ok(RowsRead { chunks, memory: Some(memory) })
    }
}

impl RowFile {
    /// Returns an open operator that returns the rows.
    pub async fn scan(&self) -> Result<BoxedOperator, ExecError> {
        let mut scan = self.run.scan(&self.exec);
        scan.open().await?;
        Ok(scan)
    }
}

impl RowFileWriter {
    pub(crate) fn new(exec: &ExecContext, types: &[FieldType]) -> Self {
        let writer = match exec.spill {
            Some(_) => tidewater_executor::internal::spilling_writer(exec, types),
            None => RunWriter::new(exec, types),
        };
        Self { writer, exec: exec.clone() }
    }

    pub(crate) fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        self.writer.push(chunk)
    }

    pub(crate) fn finish(self) -> Result<StoredRows, ExecError> {
        Ok(StoredRows::InFile(Box::new(RowFile { run: self.writer.finish()?, exec: self.exec })))
    }
}

impl Pass {
    pub(crate) async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        match self {
            Self::InMemory(chunks) => Ok(chunks.next()),
            Self::InFile(scan) => scan.next().await,
        }
    }
}
