//! Reads the rows of key ranges from the segments of the memory tier.
//!
//! HOT: a range inside one segment costs two searches, and nothing is decoded here.

mod build;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::TimeStamp;
use tidewater_columnar::Rows;
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_proto::coprocessor::KeyRange;

use self::build::{Build, Part};
use super::{RangeSource, ScanSource};
use crate::Engine;
use crate::columnar::memory::{Found, Keyspace, MemoryTier, Position, SegmentSet};
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::Demand;
use crate::mvcc::Direction;
use crate::region::Region;

/// A chunk is gathered from segments of so many bytes at most: its columns must stay below 2 GiB.
const GATHERED_BYTES_MAX: usize = 256 << 20;
/// A seek of the engine takes as long as so many rows of a scan.
const SEEK_ROWS: u64 = 16;

/// Permits a request to use the column cache. The region was current after the request had checked in-memory locks.
#[derive(Clone)]
pub(crate) struct CachedRegion {
    pub(crate) region: Arc<Region>,
    pub(crate) cache: Arc<MemoryTier>,
    /// For builds, which need a snapshot that is newer than their ticket.
    pub(crate) engine: Arc<dyn Engine>,
}

/// Reads the outputs of one scan.
pub(super) struct SegmentReader {
    cached: CachedRegion,
    outputs: Arc<Outputs>,
    read_ts: TimeStamp,
    /// The segments of the keyspace that was read last.
    set: Option<(Keyspace, Arc<SegmentSet>)>,
    /// The segment that was read last.
    current: Option<Part>,
    rows_read: u64,
}

impl SegmentReader {
    pub(super) fn new(cached: CachedRegion, outputs: Arc<Outputs>, read_ts: TimeStamp) -> Self {
        Self { cached, outputs, read_ts, set: None, current: None, rows_read: 0 }
    }

    /// Whether a segment has the first keys of a range in this direction. One is built if that is due.
    pub(super) fn covers(&mut self, start: &[u8], end: &[u8], direction: Direction) -> bool {
        let position =
            if direction == Direction::Forward { Position::At(start) } else { Position::Below(end) };
        self.enter(start, position) || (self.fill(position) && self.enter(start, position))
    }

    /// Takes up to `rows` rows off the front of `ranges`, as far as there are segments for them. Sets `first_key`, if
    /// it is empty, and `last_key`.
    pub(super) fn take(
        &mut self,
        ranges: &mut VecDeque<KeyRange>,
        rows: usize,
        first_key: &mut Vec<u8>,
        last_key: &mut Vec<u8>,
    ) -> Vec<Batch> {
        let mut batches = Vec::<Batch>::new();
        let (mut count, mut bytes, mut from) = (0, 0, 0);
        let mut passed = Bytes::new();
        while count < rows
            && bytes < GATHERED_BYTES_MAX
            && let Some(range) = ranges.front_mut()
            && self.enter(&range.start, Position::At(&range.start))
            && let Some(part) = &self.current
        {
            let open = batches.last_mut().filter(|last| Arc::ptr_eq(&last.columns, &part.columns));
            let segment = &part.segment;
            let first =
                segment.seek(&range.start, if open.is_some() && passed <= range.start { from } else { 0 });
            let ends_here = !range.end.is_empty() && &range.end[..] <= segment.end();
            let end = if ends_here { segment.seek(&range.end, first) } else { segment.rows() };
            from = end.min(first + rows - count);
            if first < from {
                if let Some(Batch { rows: Rows::Runs(runs), .. }) = open {
                    runs.push(first..from);
                } else {
                    let batch = Batch::new(Arc::clone(&part.columns), Rows::run(first..from));
                    bytes += batch.bytes;
                    batches.push(batch);
                }
                if first_key.is_empty() {
                    segment.copy_key(first, first_key);
                }
                segment.copy_key(from - 1, last_key);
                count += from - first;
            }
            if from < end {
                let mut rest = Vec::new();
                segment.copy_key(from, &mut rest);
                range.start = rest.into();
            } else if !ends_here {
                range.start = Bytes::copy_from_slice(segment.end());
                // Only a single run can be filtered in its encoded form.
                if count > 0 {
                    break;
                }
            } else if let Some(done) = ranges.pop_front() {
                passed = done.end.max(done.start);
            }
        }
        self.rows_read += count as u64;
        batches
    }

    /// Takes up to `rows` rows off the end of `range`, which [`Self::covers`] has accepted. The batch is in ascending
    /// order, and `last_key` is set to its first key.
    pub(super) fn take_last(
        &mut self,
        range: &mut KeyRange,
        rows: usize,
        last_key: &mut Vec<u8>,
    ) -> Option<Batch> {
        let Part { segment, columns } = self.current.as_ref()?;
        let start = segment.start().max(&range.start);
        let first = segment.seek(start, 0);
        let end = segment.seek(&range.end, first);
        let from = end.saturating_sub(rows).max(first);
        if from < end {
            segment.copy_key(from, last_key);
        }
        range.end = Bytes::copy_from_slice(if from > first { &last_key[..] } else { start });
        self.rows_read += (end - from) as u64;
        (from < end).then(|| Batch::new(Arc::clone(columns), Rows::run(from..end)))
    }

    /// Makes the segment at a position the current one, if there is one with all outputs. `key` selects the keyspace.
    fn enter(&mut self, key: &[u8], position: Position<'_>) -> bool {
        if self
            .current
            .as_ref()
            .is_some_and(|Part { segment, .. }| position.is_within(segment.start()..segment.end()))
        {
            return true;
        }
        let (keyspace, CachedRegion { region, cache, .. }) = (Keyspace::of(key), &self.cached);
        if keyspace != self.set.as_ref().map(|(keyspace, _)| *keyspace) {
            self.set = keyspace.map(|own| (own, cache.open(&region.columns, own, self.read_ts)));
        }
        self.current = self.set.as_ref().and_then(|(_, set)| {
            let Found::Segment(segment) = set.find(position, self.read_ts) else { return None };
            let columns = segment.columns(self.outputs.names()).into_iter().collect::<Option<_>>()?;
            Some(Part { segment, columns })
        });
        self.current.is_some()
    }

    /// Builds the segment at a position, or the columns that it lacks.
    fn fill(&mut self, position: Position<'_>) -> bool {
        let Some((keyspace, set)) = &self.set else { return false };
        let build = Build { cached: &self.cached, set, outputs: &self.outputs, read_ts: self.read_ts };
        // A build can fail on keys outside the request's ranges. The row scan reports any error within them.
        self.current = build.run(*keyspace, position).ok().flatten();
        self.current.is_some()
    }
}

impl ScanSource for SegmentReader {
    fn read(
        &mut self,
        cursor: &mut RangeSource,
        rows: usize,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Vec<Batch>>, ExecError> {
        if cursor.direction() == Direction::Forward {
            let batches = cursor.read_cached(self, rows);
            return Ok(batches.map(|batches| demand.filter.apply(batches, eval)).transpose()?);
        }
        let Some(batch) = cursor.read_cached_backward(self, rows) else { return Ok(None) };
        let mut batches = demand.filter.apply(vec![batch], eval)?;
        for batch in &mut batches {
            let mut positions = batch.rows.positions();
            positions.reverse();
            batch.rows = Rows::Listed(positions);
        }
        Ok(Some(batches))
    }

    fn note(&self, rows: u64, ranges: usize) {
        self.set.iter().for_each(|(_, set)| set.earn(rows + SEEK_ROWS * ranges as u64));
    }
}

impl Drop for SegmentReader {
    fn drop(&mut self) {
        if self.rows_read > 0 {
            metrics::counter!("tidewater_kv_column_cache_rows_total").increment(self.rows_read);
        }
    }
}
