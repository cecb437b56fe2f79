//! A scan's way through the memory tier: rows of key ranges out of segments, and segments out of the engine.
//!
//! HOT: a range inside one segment costs two searches, and nothing is decoded here.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_columnar::{Column, Rows, Segment, SegmentKeys};
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_proto::coprocessor::KeyRange;

use super::{RangeSource, ReadView, ScanSource};
use crate::columnar::memory::RegionColumns;
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::{Demand, ScanError};
use crate::error::CommandError;
use crate::mvcc::large_values::Omitted;
use crate::mvcc::{Direction, IsolationLevel, ScanStep, Scanner, ScannerOptions, decode_raw};
use crate::region::Region;

/// A segment ends early after so many bytes of keys and values.
const SEGMENT_BYTES_MAX: usize = 1 << 20;
/// A chunk is gathered from segments of so many bytes at most: its columns must stay below 2 GiB.
const GATHERED_BYTES_MAX: usize = 256 << 20;
/// A seek of the engine takes as long as so many rows of a scan.
const SEEK_ROWS: u64 = 16;

/// What lets a request use the column cache: its snapshot is of exactly this version of the region, above which it
/// reads.
#[derive(Clone)]
pub(crate) struct CachedRegion {
    pub(crate) region: Arc<Region>,
    pub(crate) columns: Arc<RegionColumns>,
}

/// Reads the outputs of one scan.
pub(super) struct SegmentReader {
    cached: CachedRegion,
    outputs: Arc<Outputs>,
    /// The segment that was read last.
    current: Option<Part>,
    rows_read: u64,
}

/// A segment with the scan's outputs.
struct Part {
    segment: Arc<Segment>,
    columns: Arc<[Arc<Column>]>,
}

impl SegmentReader {
    pub(super) fn new(cached: CachedRegion, outputs: Arc<Outputs>) -> Self {
        Self { cached, outputs, current: None, rows_read: 0 }
    }

    /// Whether there is a segment for a key; one is made if that is due.
    pub(super) fn covers(&mut self, view: &ReadView, key: &[u8]) -> bool {
        self.enter(key) || self.fill(view, key)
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
            && self.enter(&range.start)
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

    /// Makes the segment of a key the current one, if there is one with all outputs.
    fn enter(&mut self, key: &[u8]) -> bool {
        if self.current.as_ref().is_some_and(|part| (part.segment.start()..part.segment.end()).contains(&key))
        {
            return true;
        }
        self.current = self.cached.columns.find(key).ok().and_then(|segment| {
            let columns = segment.columns(self.outputs.names()).into_iter().collect::<Option<_>>()?;
            Some(Part { segment, columns })
        });
        self.current.is_some()
    }

    /// Reads the segment of a key from the engine, or the columns that it lacks.
    fn fill(&mut self, view: &ReadView, key: &[u8]) -> bool {
        if self.cached.columns.spend() {
            // The request need not fail for what lies outside of its ranges. What lies inside, it meets itself.
            self.current = self.read_segment(view, key).ok().flatten();
        }
        self.current.is_some()
    }

    fn read_segment(&self, view: &ReadView, key: &[u8]) -> Result<Option<Part>, ScanError> {
        let (cache, names) = (&self.cached.columns, self.outputs.names());
        let known = cache.find(key);
        let mut columns = known.as_ref().map_or(vec![None; names.len()], |segment| segment.columns(names));
        let missing: Vec<usize> = (0..names.len()).filter(|output| columns[*output].is_none()).collect();
        let (segment, arrays) = match known {
            Ok(segment) => {
                let bounds = segment.start().to_vec()..segment.end().to_vec();
                let (arrays, _) = self.decode(view, bounds, &missing, None)?;
                // A range that is destroyed loses its files even under a snapshot.
                if arrays.iter().any(|array| array.len() != segment.rows()) {
                    return Ok(None);
                }
                (segment, arrays)
            }
            Err(next) => {
                let end = self.end_of_entries(key)?;
                let end = next.filter(|next| *next < end).unwrap_or(end);
                if &end[..] <= key {
                    return Ok(None);
                }
                let mut keys = SegmentKeys::default();
                let (arrays, end) = self.decode(view, key.to_vec()..end, &missing, Some(&mut keys))?;
                (Arc::new(Segment::new(key.to_vec(), end, keys)), arrays)
            }
        };
        let is_kept = cache.keep(&segment);
        for (output, array) in missing.into_iter().zip(arrays) {
            let column = Arc::new(Column::encode(array));
            if is_kept {
                cache.count(segment.add_column(&names[output], &column));
            }
            columns[output] = Some(column);
        }
        Ok(Some(Part { segment, columns: columns.into_iter().flatten().collect() }))
    }

    /// Where the rows of a key's table, or the entries of its index, end in this region.
    fn end_of_entries(&self, key: &[u8]) -> Result<Vec<u8>, ScanError> {
        let all = match physical_key::decode_table_key(key)? {
            (table, TableKeyKind::Row { .. }) => physical_key::row_range(table),
            (table, TableKeyKind::Index { index, .. }) => physical_key::index_range(table, index),
        };
        Ok(self.cached.region.clamp(key, all.end.as_bytes()).1.to_vec())
    }

    /// Some outputs of the rows in `bounds`, and where it has stopped. With `keys` these are noted, and it stops when
    /// they fill a segment.
    fn decode(
        &self,
        view: &ReadView,
        bounds: Range<Vec<u8>>,
        outputs: &[usize],
        mut keys: Option<&mut SegmentKeys>,
    ) -> Result<(Vec<ArrayRef>, Vec<u8>), ScanError> {
        let rows_max = self.cached.columns.segment_rows();
        let options = ScannerOptions {
            start: bounds.start,
            end: bounds.end.clone(),
            direction: Direction::Forward,
            read_ts: view.read_ts,
            // It fails at every lock that changes data and at every later version: other readers might see those.
            isolation: IsolationLevel::RcCheckTs,
            fill_cache: true,
            ..ScannerOptions::default()
        };
        let omitted = Omitted { listed: Vec::new(), decoder: Some(self.outputs.clone()) };
        let mut scanner = Scanner::new(&view.snapshot, options).omitting(omitted);
        let mut decoder = self.outputs.block_decoder(outputs, rows_max);
        let (is_new, needs_keys) = (keys.is_some(), decoder.needs_keys());
        let mut take = |key: &[u8], value: &[u8]| {
            keys.iter_mut().for_each(|keys| keys.push(key));
            decoder.push(key, value)
        };
        let (mut rows, mut bytes, mut key, mut end) = (0, 0, Vec::new(), bounds.end);
        while scanner.next()? == ScanStep::Row {
            let (first, value) = scanner.key_and_value()?;
            if is_new && (rows == rows_max || bytes >= SEGMENT_BYTES_MAX) {
                end = first.to_vec();
                break;
            }
            take(first, value)?;
            (rows, bytes) = (rows + 1, bytes + first.len() + value.len());
            rows += scanner.take_plain(rows_max.saturating_sub(rows), |data_key, value| {
                if is_new || needs_keys {
                    key.clear();
                    decode_raw(data_key, &mut key).map_err(CommandError::from)?;
                }
                bytes += key.len() + value.len();
                take(&key, value)
            })?;
        }
        Ok((decoder.finish()?, end))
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
        Ok(cursor.read_cached(self, rows).map(|batches| demand.filter.apply(batches, eval)).transpose()?)
    }

    fn note(&self, rows: u64, ranges: usize) {
        self.cached.columns.earn(rows + SEEK_ROWS * ranges as u64);
    }
}

impl Drop for SegmentReader {
    fn drop(&mut self) {
        if self.rows_read > 0 {
            metrics::counter!("tidewater_kv_column_cache_rows_total").increment(self.rows_read);
        }
    }
}
