//! The leaves of a pipeline: stored rows and index entries into columns.
//!
//! HOT: row bytes go straight into column builders; nothing is allocated per row.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::{Chunk, ColumnBuilder, RowDecodeError};
use tidewater_codec::DecodeError;
use tidewater_executor::{ChunkSizer, ExecContext, ExecError, Operator};
use tidewater_types::FieldType;

use super::outputs::{EntryDecoder, Outputs};
use super::segment_reader::SegmentReader;
use super::source::RangeSource;
use crate::error::CommandError;

/// Chunks after which a scan lets other tasks run.
const CHUNKS_PER_TURN: u32 = 16;
/// The first turn may run among the tasks that serve the network: it is shorter.
const CHUNKS_OF_FIRST_TURN: u32 = 4;

/// Why a scan stopped.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScanError {
    /// A lock in the way, or the engine failed.
    #[error(transparent)]
    Read(#[from] CommandError),
    #[error(transparent)]
    Row(#[from] RowDecodeError),
    #[error(transparent)]
    Key(#[from] DecodeError),
}

/// How far a scan came; shared with the request's driver.
pub(super) type SharedSource = Arc<Mutex<RangeSource>>;

/// TableScan and IndexScan.
pub(super) struct Scan {
    ctx: ExecContext,
    source: SharedSource,
    decoder: EntryDecoder,
    /// Absent where the column cache cannot serve the request.
    segments: Option<SegmentReader>,
    schema: Vec<FieldType>,
    sizer: ChunkSizer,
    chunks: u32,
    /// The limit directly above the scan, if any.
    limit: Option<u64>,
}

impl Scan {
    pub(super) fn new(ctx: &ExecContext, source: SharedSource, outputs: Outputs, limit: Option<u64>) -> Scan {
        let all = 0..outputs.count();
        let schema = all.clone().map(|output| outputs.field_type(output).clone()).collect();
        let decoder = outputs.decoder(all);
        if !decoder.needs_keys() {
            source.lock().leave_keys_out();
        }
        let segments = source.lock().view().cached.clone().map(|cached| SegmentReader::new(cached, outputs));
        Scan {
            ctx: ctx.clone(),
            source,
            decoder,
            segments,
            schema,
            sizer: ctx.chunk_sizer(),
            chunks: 0,
            limit,
        }
    }

    fn read(&mut self, rows: usize) -> Result<Option<Chunk>, ScanError> {
        let mut source = self.source.lock();
        let rows = self
            .limit
            .map_or(rows, |limit| limit.saturating_sub(source.given()).clamp(1, rows as u64) as usize);
        source.note_held(self.ctx.memory.consumed());
        let Some(segments) = self.segments.as_mut().filter(|_| source.is_plain()) else {
            return decode(&mut source, &mut self.decoder, &self.schema, rows);
        };
        let ranges = source.ranges_left();
        let chunk = match source.read_cached(segments, rows) {
            Some(chunk) => Some(chunk),
            None => decode(&mut source, &mut self.decoder, &self.schema, rows)?,
        };
        segments.note(chunk.as_ref().map_or(0, Chunk::num_rows), ranges - source.ranges_left());
        Ok(chunk)
    }
}

/// Up to `rows` rows out of the engine.
fn decode(
    source: &mut RangeSource,
    decoder: &mut EntryDecoder,
    schema: &[FieldType],
    rows: usize,
) -> Result<Option<Chunk>, ScanError> {
    if source.is_finished() {
        return Ok(None);
    }
    let mut builders: Vec<_> = schema.iter().map(|field_type| ColumnBuilder::new(field_type, rows)).collect();
    let count = source.read(rows, |key, value| decoder.decode(key, value, &mut builders))?;
    decoder.finish(&mut builders)?;
    Ok((count > 0).then(|| Chunk::new(builders.into_iter().map(ColumnBuilder::finish).collect(), count)))
}

#[async_trait]
impl Operator for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        self.chunks += 1;
        if self.chunks == CHUNKS_OF_FIRST_TURN + 1 || self.chunks.is_multiple_of(CHUNKS_PER_TURN) {
            tokio::task::yield_now().await;
        }
        let rows = self.sizer.advance();
        self.read(rows).map_err(ExecError::storage)
    }

    async fn close(&mut self) {}
}
