//! The leaves of a pipeline: stored rows and index entries into columns.
//!
//! HOT: row bytes go straight into column builders; nothing is allocated per row.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::{Chunk, ColumnBuilder, RowDecodeError, arrow_type};
use tidewater_codec::DecodeError;
use tidewater_executor::{ChunkSizer, ExecContext, ExecError, Operator, RuntimeFilter};
use tidewater_types::FieldType;

use super::batch::{Batch, materialize};
use super::outputs::{EntryDecoder, Outputs};
use super::scan_filter::ScanFilter;
use super::segment_reader::SegmentReader;
use super::source::RangeSource;
use crate::error::CommandError;

/// Reads after which a scan lets other tasks run.
const READS_PER_TURN: u32 = 16;
/// The first turn may run among the tasks that serve the network: it ends after reads of this many rows.
const FIRST_TURN_ROWS: usize = 384;
/// A read from the column cache is this many times as long as a full chunk, so that it covers a whole segment.
const CACHED_CHUNKS: usize = 8;
/// Selected rows are collected into a chunk until their batches have this size or number.
const COLLECTED_BYTES_MAX: usize = 2 << 20;
const COLLECTED_BATCHES_MAX: usize = 64;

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

/// What the steps above a scan need of it.
#[derive(Default)]
pub(super) struct Demand {
    pub(super) filter: ScanFilter,
    /// Outputs that only the filter reads.
    pub(super) unread: Vec<usize>,
    /// The limit directly above the scan, if any.
    pub(super) limit: Option<u64>,
    /// A limit may end the pipeline, so rows are passed on as soon as they are found.
    pub(super) may_end_early: bool,
}

/// TableScan and IndexScan.
pub(super) struct Scan {
    ctx: ExecContext,
    source: SharedSource,
    outputs: Arc<Outputs>,
    /// Created by the first read from the engine.
    decoder: Option<EntryDecoder>,
    /// Absent where the column cache cannot serve the request.
    segments: Option<SegmentReader>,
    schema: Vec<FieldType>,
    demand: Demand,
    sizer: ChunkSizer,
    reads: u32,
    /// `None` after the first turn.
    first_turn_rows: Option<usize>,
}

impl Scan {
    pub(super) fn new(
        ctx: &ExecContext,
        source: SharedSource,
        outputs: Outputs,
        schema: Vec<FieldType>,
        demand: Demand,
    ) -> Scan {
        let outputs = Arc::new(outputs);
        let cached = source.lock().view().cached.clone();
        Scan {
            ctx: ctx.clone(),
            source,
            segments: cached.map(|cached| SegmentReader::new(cached, Arc::clone(&outputs))),
            outputs,
            decoder: None,
            schema,
            demand,
            sizer: ctx.chunk_sizer(),
            reads: 0,
            first_turn_rows: Some(0),
        }
    }

    /// Counts a read of `rows` rows, and tells whether other tasks should run first.
    fn ends_turn(&mut self, rows: usize) -> bool {
        self.reads += 1;
        let ends_first = self.first_turn_rows.take_if(|read| *read >= FIRST_TURN_ROWS).is_some();
        self.first_turn_rows = self.first_turn_rows.map(|read| read + rows);
        ends_first || self.reads.is_multiple_of(READS_PER_TURN)
    }

    /// The next rows; none at the end.
    fn read(&mut self, rows: usize) -> Result<Vec<Batch>, ScanError> {
        let mut source = self.source.lock();
        let rows = self
            .demand
            .limit
            .map_or(rows, |limit| limit.saturating_sub(source.given()).clamp(1, rows as u64) as usize);
        source.note_held(self.ctx.memory.consumed());
        let (ranges, given) = (source.ranges_left(), source.given());
        let is_long = rows >= self.ctx.max_chunk_rows && !self.demand.may_end_early;
        let cached_rows = if is_long { rows * CACHED_CHUNKS } else { rows };
        let mut segments = self.segments.as_mut().filter(|_| source.is_plain());
        let batches = match segments.as_mut().and_then(|segments| source.read_cached(segments, cached_rows)) {
            Some(batches) => batches,
            None if source.is_finished() || source.is_stopped() => Vec::new(),
            None => {
                let decoder = self.decoder.get_or_insert_with(|| self.outputs.decoder(0..self.schema.len()));
                decode(&mut source, decoder, &self.schema, rows)?.map(Batch::of_chunk).into_iter().collect()
            }
        };
        if let Some(segments) = segments {
            segments.note((source.given() - given) as usize, ranges - source.ranges_left());
        }
        Ok(batches)
    }

    fn select(&mut self, mut batches: Vec<Batch>) -> Result<Option<Batch>, ExecError> {
        // The scattered rows of a lookup are brought together first: a filter has a fixed cost per batch.
        let batch = match &batches[..] {
            [only] if only.rows.as_run().is_some() => batches.swap_remove(0),
            _ => Batch::of_chunk(materialize(&batches, &[])),
        };
        let run = batch.rows.as_run().expect("a chunk is one run");
        Ok(self
            .demand
            .filter
            .select(&batch.columns, run, &self.ctx.eval)?
            .map(|rows| Batch { rows, ..batch }))
    }
}

/// Up to `rows` rows out of the engine.
fn decode(
    source: &mut RangeSource,
    decoder: &mut EntryDecoder,
    schema: &[FieldType],
    rows: usize,
) -> Result<Option<Chunk>, ScanError> {
    if !decoder.needs_keys() {
        source.leave_keys_out();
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

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        // The bound of a top-N saves decoding, but only of cached rows.
        if self.segments.is_some() && arrow_type(&self.schema[column]).is_integer() {
            self.demand.filter.add_keys(column, filter.clone());
        }
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        // All rows that were read are returned, because a page may end after any chunk.
        let (mut selected, mut count, mut bytes) = (Vec::new(), 0, 0);
        while !self.source.lock().is_finished() {
            self.ctx.kill.check()?;
            let rows = self.sizer.advance();
            if self.ends_turn(rows) {
                tokio::task::yield_now().await;
            }
            let batches = self.read(rows).map_err(ExecError::storage)?;
            if batches.is_empty() || self.demand.filter.is_empty() {
                selected.extend(batches);
                break;
            }
            let Some(batch) = self.select(batches)? else { continue };
            (count, bytes) = (count + batch.rows.count(), bytes + batch.bytes);
            selected.push(batch);
            if count >= rows
                || bytes >= COLLECTED_BYTES_MAX
                || selected.len() >= COLLECTED_BATCHES_MAX
                || self.demand.may_end_early
            {
                break;
            }
        }
        Ok((!selected.is_empty()).then(|| materialize(&selected, &self.demand.unread)))
    }

    async fn close(&mut self) {}
}
