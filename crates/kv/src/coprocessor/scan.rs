//! The leaves of a pipeline: stored rows and index entries into columns.
//!
//! HOT: row bytes go straight into column builders; nothing is allocated per row.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::{Chunk, RowDecodeError};
use tidewater_codec::DecodeError;
use tidewater_executor::{ChunkSizer, ExecContext, ExecError, Operator, RuntimeFilter};
use tidewater_types::FieldType;
use tidewater_types::internal::Shortcut;

use super::batch::{Batch, materialize_except};
use super::outputs::Outputs;
use super::scan_filter::ScanFilter;
use super::source::{Extremes, RangeSource, RowSource, ScanSource, TopRows, columnar_source};
use crate::error::CommandError;

/// Reads after which a scan lets other tasks run.
const READS_PER_TURN: u32 = 16;
const BLOCKS_PER_TURN: u32 = 4;
/// The first turn may run among the tasks that serve the network: it ends after reads of this many rows.
const FIRST_TURN_ROWS: usize = 384;
/// A row from the engine takes as long as this many from the column cache.
const CACHED_ROWS_PER_ROW: usize = 16;
/// A read from the column cache is this many times as long as a full chunk, so that it covers a whole segment.
const CACHED_CHUNKS: usize = 8;
/// Selected rows are collected into a chunk until their batches have this size or number.
const COLLECTED_BYTES_MAX: usize = 2 << 20;
const COLLECTED_BATCHES_MAX: usize = 64;

/// Why a scan stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScanError {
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
    /// Outputs that no step above the filter reads.
    pub(super) unread: Vec<usize>,
    /// The limit directly above the scan, if any.
    pub(super) limit: Option<u64>,
    /// A limit may end the pipeline, so rows are passed on as soon as they are found.
    pub(super) may_end_early: bool,
    /// Rows need not be in key order within a page.
    pub(super) is_unordered: bool,
    /// Only the rows nearest to a vector are needed.
    pub(super) nearest: Option<Arc<super::source::Nearest>>,
    /// Only the first rows of an order are needed.
    pub(super) top: Option<TopRows>,
    /// Only the least or the greatest values of some outputs are needed.
    pub(super) extremes: Option<Extremes>,
}

/// TableScan and IndexScan.
pub(super) struct Scan {
    ctx: ExecContext,
    source: SharedSource,
    rows: RowSource,
    columns: Option<Box<dyn ScanSource>>,
    schema: Vec<FieldType>,
    outputs: Arc<Outputs>,
    demand: Demand,
    /// The outputs that may be returned as dictionaries.
    undecoded: Vec<usize>,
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
        source.lock().omitted.decoder = Some(outputs.clone());
        let columns = columnar_source(&source.lock(), &outputs);
        Scan {
            ctx: ctx.clone(),
            source,
            columns,
            rows: RowSource::new(Arc::clone(&outputs)),
            outputs,
            undecoded: Vec::new(),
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
        if self.columns.as_ref().is_some_and(|columns| columns.reads_blocks()) {
            // A vector index leaves only a few rows of each block.
            let is_sparse = self.demand.nearest.is_some() && self.source.lock().counts().index_searches > 0;
            return self.reads % if is_sparse { READS_PER_TURN } else { BLOCKS_PER_TURN } == 1;
        }
        let ends_first = self.first_turn_rows.take_if(|read| *read >= FIRST_TURN_ROWS).is_some();
        self.first_turn_rows = self.first_turn_rows.map(|read| read + rows);
        ends_first || self.reads.is_multiple_of(READS_PER_TURN)
    }

    fn is_finished(&self) -> bool {
        let source = self.source.lock();
        source.is_finished() && !source.has_deferred_rows
    }

    /// Those of the next rows that pass the filter; `None` at the end.
    fn read(&mut self, rows: usize) -> Result<Option<Vec<Batch>>, ExecError> {
        let mut source = self.source.lock();
        let rows = self
            .demand
            .limit
            .map_or(rows, |limit| limit.saturating_sub(source.given()).clamp(1, rows as u64) as usize);
        source.note_held(self.ctx.memory.consumed());
        let (ranges, given) = (source.ranges_left(), source.given());
        let is_long = rows >= self.ctx.max_chunk_rows && !self.demand.may_end_early;
        let cached_rows = if is_long { rows * CACHED_CHUNKS } else { rows };
        let (demand, eval) = (&mut self.demand, &self.ctx.eval);
        let Some(columns) = &mut self.columns else { return self.rows.read(&mut source, rows, demand, eval) };
        if let Some(top) = demand.top.take().filter(|_| columns.reads_blocks())
            && let Some(bound) = top.bound(&mut source, &self.outputs, demand, eval)
        {
            demand.filter.add_keys(top.column, RuntimeFilter::new(bound));
        }
        if columns.reads_blocks()
            && let Some(sample) = Extremes::sample(&mut source, &self.outputs, demand, eval)
        {
            return Ok(Some(sample));
        }
        let batches = match columns.read(&mut source, cached_rows, demand, eval)? {
            None => self.rows.read(&mut source, rows, demand, eval)?,
            batches => {
                // Moving to another thread costs more than a few thousand cached rows.
                let cost =
                    (source.given() - given) as usize / CACHED_ROWS_PER_ROW + ranges - source.ranges_left();
                if let Some(read) = self.first_turn_rows.as_mut().filter(|_| !columns.reads_blocks()) {
                    *read = read.saturating_sub(rows) + cost;
                }
                batches
            }
        };
        columns.note(source.given() - given, ranges - source.ranges_left());
        Ok(batches)
    }
}

#[async_trait]
impl Operator for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        // The bound of a top-N saves decoding, but not of rows from the engine.
        if self.columns.is_some() && self.source.lock().view().shortcuts.has(Shortcut::ScanFilters) {
            self.demand.filter.add_keys(column, filter.clone());
        }
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        columns.clone_into(&mut self.undecoded);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        // All rows that were read are returned, because a page may end after any chunk.
        let (mut selected, mut count, mut bytes) = (Vec::new(), 0, 0);
        while !self.is_finished() {
            self.ctx.kill.check()?;
            let rows = self.sizer.advance();
            if self.ends_turn(rows) {
                tokio::task::yield_now().await;
            }
            let Some(batches) = self.read(rows)? else { break };
            if batches.is_empty() {
                continue;
            }
            for batch in &batches {
                (count, bytes) = (count + batch.rows.count(), bytes + batch.bytes);
            }
            selected.extend(batches);
            if count >= rows
                || (self.demand.filter.is_empty() && self.demand.nearest.is_none())
                || bytes >= COLLECTED_BYTES_MAX
                || selected.len() >= COLLECTED_BATCHES_MAX
                || self.demand.may_end_early
            {
                break;
            }
        }
        Ok((!selected.is_empty())
            .then(|| materialize_except(&selected, &self.demand.unread, &self.undecoded)))
    }

    async fn close(&mut self) {}
}
