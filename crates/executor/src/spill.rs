//! Runs: sequences of chunks that stay in memory while there is room, and go to a file when there is not.
//!
//! A file holds blocks of LZ4-compressed Arrow IPC. It has no name in its folder, so the system takes it back when the
//! run is dropped or the process ends in any way.

mod shelf;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::{Chunk, from_ipc, to_ipc};
use tidewater_disk::internal::encryption::TemporaryFile;
use tidewater_types::FieldType;

pub use self::shelf::Shelf;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::{MemoryReservation, MemoryTracker};
use crate::operator::{BoxedOperator, Operator};

/// The size of a block before compression. Each writer and each reader of a file holds one outside of the quota.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;

/// Where operators put the rows that their memory quota has no room for.
#[derive(Clone, Debug)]
pub struct SpillStore {
    /// The folder of the files.
    pub folder: Arc<Path>,
    /// Counts the bytes of the files; its quota limits them.
    pub disk: MemoryTracker,
}

/// Chunks in the order in which they were written. Any number of readers may share it.
pub struct Run {
    schema: Vec<FieldType>,
    file: Option<SpillFile>,
    /// The chunks behind those of the file.
    tail: Vec<Chunk>,
    rows: usize,
    memory: MemoryReservation,
}

impl Run {
    /// A run of one chunk, which stays in memory.
    pub fn of(ctx: &ExecContext, schema: Vec<FieldType>, chunk: Chunk) -> Arc<Run> {
        let memory = ctx.memory.reservation();
        Arc::new(Run { schema, file: None, rows: chunk.num_rows(), tail: vec![chunk], memory })
    }

    /// An operator that gives the columns at these positions.
    pub fn scan_columns(self: &Arc<Self>, ctx: &ExecContext, positions: Vec<usize>) -> BoxedOperator {
        let schema = positions.iter().map(|position| self.schema[*position].clone()).collect();
        Box::new(RunScan { ctx: ctx.clone(), run: Some(Arc::clone(self)), positions, schema, next: 0 })
    }

    /// Reads it from its beginning.
    pub fn scan(self: &Arc<Self>, ctx: &ExecContext) -> BoxedOperator {
        self.scan_columns(ctx, (0..self.schema.len()).collect())
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    /// The memory that a reader needs for the largest block. Long rows make it exceed [`BLOCK_BYTES`].
    pub(crate) fn block_bytes_max(&self) -> usize {
        self.file.as_ref().map_or(0, |file| file.block_bytes_max)
    }

    /// The block that has a row, with the positions of all its rows. For runs of [`RunWriter::spilling`].
    pub(crate) fn block_with(&self, position: usize) -> Result<(Range<usize>, Chunk), ExecError> {
        let file = self
            .file
            .as_ref()
            .ok_or(ExecError::InvalidPlan { reason: "an in-memory run has no spilled blocks" })?;
        let index = file.ends.partition_point(|end| end.row <= position);
        Ok((file.start_of(index).row..file.ends[index].row, file.read(index)?))
    }

    fn chunk(&self, index: usize) -> Result<Option<Chunk>, ExecError> {
        match &self.file {
            Some(file) if index < file.ends.len() => file.read(index).map(Some),
            Some(file) => Ok(self.tail.get(index - file.ends.len()).cloned()),
            None => Ok(self.tail.get(index).cloned()),
        }
    }
}

/// Makes a [`Run`].
pub struct RunWriter {
    ctx: ExecContext,
    run: Run,
    is_spilling: bool,
    tail_rows: usize,
    tail_bytes: usize,
}

impl RunWriter {
    /// A run that stays in memory while the quota has room for it.
    pub fn new(ctx: &ExecContext, schema: &[FieldType]) -> RunWriter {
        let memory = ctx.memory.reservation();
        let run = Run { schema: schema.to_vec(), file: None, tail: Vec::new(), rows: 0, memory };
        RunWriter { ctx: ctx.clone(), run, is_spilling: false, tail_rows: 0, tail_bytes: 0 }
    }

    /// A run that goes to a file from its first row on.
    pub(crate) fn spilling(ctx: &ExecContext, schema: &[FieldType]) -> RunWriter {
        RunWriter { is_spilling: true, ..RunWriter::new(ctx, schema) }
    }

    pub(crate) fn rows(&self) -> usize {
        self.run.rows
    }

    /// Appends rows.
    pub fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        self.ctx.kill.check()?;
        if chunk.is_empty() {
            return Ok(());
        }
        self.run.rows += chunk.num_rows();
        if self.is_spilling {
            return self.write(&chunk);
        }
        let bytes = chunk.memory_size();
        self.run.tail.push(chunk);
        if !self.ctx.must_spill(&self.run.memory, bytes) {
            return self.run.memory.grow(bytes);
        }
        self.is_spilling = true;
        std::mem::take(&mut self.run.tail).into_iter().try_for_each(|chunk| self.write(&chunk))?;
        self.run.memory.free();
        Ok(())
    }

    /// Takes all rows of an open operator.
    pub(crate) async fn drain(mut self, rows: &mut BoxedOperator) -> Result<Arc<Run>, ExecError> {
        while let Some(chunk) = rows.next().await? {
            self.push(chunk)?;
        }
        self.finish()
    }

    /// Ends the writing.
    pub fn finish(mut self) -> Result<Arc<Run>, ExecError> {
        if self.is_spilling && self.tail_rows > 0 {
            self.write_block()?;
        }
        Ok(Arc::new(self.run))
    }

    /// Cuts large chunks and gathers small ones into blocks.
    fn write(&mut self, chunk: &Chunk) -> Result<(), ExecError> {
        let row_bytes = chunk.memory_size() / chunk.num_rows() + 1;
        let rows_max = self.ctx.max_chunk_rows.max(1);
        let mut start = 0;
        while start < chunk.num_rows() {
            let room = (BLOCK_BYTES - self.tail_bytes).div_ceil(row_bytes).min(rows_max - self.tail_rows);
            let rows = room.min(chunk.num_rows() - start);
            self.run.tail.push(chunk.slice(start, rows));
            self.tail_rows += rows;
            self.tail_bytes += rows * row_bytes;
            start += rows;
            if rows == room {
                self.write_block()?;
            }
        }
        Ok(())
    }

    fn write_block(&mut self) -> Result<(), ExecError> {
        self.ctx.kill.check()?;
        let block = Chunk::concat(&std::mem::take(&mut self.run.tail));
        (self.tail_rows, self.tail_bytes) = (0, 0);
        let file = match &mut self.run.file {
            Some(file) => file,
            none => none.insert(SpillFile::create(&self.ctx)?),
        };
        file.append(block, &self.run.schema)
    }
}

/// Returns a writer whose rows go to a file from the first one on. The context must have a spill store.
pub fn spilling_writer(ctx: &ExecContext, schema: &[FieldType]) -> RunWriter {
    RunWriter::spilling(ctx, schema)
}

/// A file without a name, charged to the disk quota.
pub(crate) struct TempFile {
    file: TemporaryFile,
    disk: MemoryReservation,
}

impl TempFile {
    pub(crate) fn create(ctx: &ExecContext) -> Result<TempFile, ExecError> {
        let store = ctx
            .spill
            .as_ref()
            .ok_or(ExecError::InvalidPlan { reason: "no temporary storage is available for spilling" })?;
        TempFile::create_in(store)
    }

    pub(crate) fn create_in(store: &SpillStore) -> Result<TempFile, ExecError> {
        let file =
            tempfile::tempfile_in(&store.folder).and_then(TemporaryFile::new).map_err(ExecError::Spill)?;
        metrics::counter!("tidewater_executor_spill_files_total").increment(1);
        tidewater_meter::record(|usage| usage.spill_files += 1);
        Ok(TempFile { file, disk: store.disk.reservation() })
    }

    pub(crate) fn len(&self) -> u64 {
        self.disk.bytes()
    }

    /// Writes where nothing has been written.
    pub(crate) fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<(), ExecError> {
        self.write_generation(0, offset, bytes)
    }

    /// Writes where nothing has been written in this generation; see [`TemporaryFile`].
    pub(crate) fn write_generation(
        &mut self,
        generation: u64,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), ExecError> {
        if let Some(more) = (offset + bytes.len() as u64).checked_sub(self.len()) {
            self.disk.grow(more as usize).map_err(|_| ExecError::DiskQuotaExceeded)?;
        }
        metrics::counter!("tidewater_executor_spill_bytes_total").increment(bytes.len() as u64);
        tidewater_meter::record(|usage| usage.spill_bytes += bytes.len() as u64);
        self.file.write_all_at(bytes, offset, generation).map_err(ExecError::Spill)
    }

    pub(crate) fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), ExecError> {
        self.read_generation(0, offset, bytes)
    }

    pub(crate) fn read_generation(
        &self,
        generation: u64,
        offset: u64,
        bytes: &mut [u8],
    ) -> Result<(), ExecError> {
        self.file.read_exact_at(bytes, offset, generation).map_err(ExecError::Spill)
    }
}

struct SpillFile {
    file: TempFile,
    /// Where each block ends.
    ends: Vec<Offset>,
    block_bytes_max: usize,
}

#[derive(Clone, Copy, Default)]
struct Offset {
    byte: u64,
    row: usize,
}

impl SpillFile {
    fn create(ctx: &ExecContext) -> Result<SpillFile, ExecError> {
        Ok(SpillFile { file: TempFile::create(ctx)?, ends: Vec::new(), block_bytes_max: 0 })
    }

    fn start_of(&self, index: usize) -> Offset {
        self.ends[..index].last().copied().unwrap_or_default()
    }

    fn append(&mut self, block: Chunk, schema: &[FieldType]) -> Result<(), ExecError> {
        let row = self.start_of(self.ends.len()).row + block.num_rows();
        self.block_bytes_max = self.block_bytes_max.max(block.memory_size());
        self.file.write_at(self.file.len(), &lz4_flex::compress_prepend_size(&to_ipc(&[block], schema)))?;
        self.ends.push(Offset { byte: self.file.len(), row });
        Ok(())
    }

    fn read(&self, index: usize) -> Result<Chunk, ExecError> {
        let start = self.start_of(index).byte;
        let mut block = vec![0; (self.ends[index].byte - start) as usize];
        self.file.read_at(start, &mut block)?;
        decode(&block).map_err(ExecError::Spill)
    }
}

fn decode(block: &[u8]) -> io::Result<Chunk> {
    let stream = lz4_flex::decompress_size_prepended(block).map_err(io::Error::other)?;
    let chunk = from_ipc(stream.into()).map_err(io::Error::other)?.pop();
    chunk.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

struct RunScan {
    ctx: ExecContext,
    /// Given up at its end, so that its file goes as early as it can.
    run: Option<Arc<Run>>,
    positions: Vec<usize>,
    schema: Vec<FieldType>,
    next: usize,
}

#[async_trait]
impl Operator for RunScan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        let Some(run) = &self.run else { return Ok(None) };
        let chunk = run.chunk(self.next)?;
        self.next += 1;
        if chunk.is_none() {
            self.run = None;
        }
        Ok(chunk.map(|chunk| chunk.project(&self.positions)))
    }

    async fn close(&mut self) {
        self.run = None;
    }
}

/// Reads an open operator to its end, and replaces it with a scan of its rows.
pub(crate) async fn materialize(ctx: &ExecContext, operator: &mut BoxedOperator) -> Result<(), ExecError> {
    let rows = RunWriter::new(ctx, operator.schema()).drain(operator).await?;
    operator.close().await;
    *operator = rows.scan(ctx);
    Ok(())
}
