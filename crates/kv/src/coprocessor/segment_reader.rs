//! A scan's way through the column cache: rows of key ranges out of segments, and segments out of the engine.
//!
//! HOT: a range inside one segment costs two searches, and a long one is not copied.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_proto::coprocessor::KeyRange;

use super::outputs::Outputs;
use super::scan::ScanError;
use super::source::ReadView;
use crate::column_cache::{ColumnName, RegionColumns, Segment, SegmentKeys};
use crate::error::CommandError;
use crate::mvcc::{Direction, IsolationLevel, ScanStep, Scanner, ScannerOptions, decode_raw};
use crate::region::Region;

/// A segment ends early after so many bytes of keys and values.
const SEGMENT_BYTES_MAX: usize = 1 << 20;
/// A chunk is gathered from segments of so many bytes at most: its columns must stay below 2 GiB.
const GATHERED_BYTES_MAX: usize = 256 << 20;
/// So many rows at the end of a segment are a chunk of their own, rather than copied together with the next.
const SLICE_ROWS_MIN: usize = 128;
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
    outputs: Outputs,
    /// Short reads of regions without segments never need them.
    names: OnceCell<Vec<ColumnName>>,
    /// The segment that was read last.
    current: Option<Part>,
}

/// Rows out of segments, and the keys of the first and the last.
pub(super) struct CachedRows {
    pub(super) chunk: Chunk,
    pub(super) first_key: Vec<u8>,
    pub(super) last_key: Vec<u8>,
}

/// A segment with the scan's outputs.
#[derive(Clone)]
struct Part {
    segment: Arc<Segment>,
    chunk: Chunk,
}

impl SegmentReader {
    pub(super) fn new(cached: CachedRegion, outputs: Outputs) -> Self {
        Self { cached, outputs, names: OnceCell::new(), current: None }
    }

    /// Notes what was read, from wherever.
    pub(super) fn note(&self, rows: usize, ranges: usize) {
        self.cached.columns.earn(rows as u64 + SEEK_ROWS * ranges as u64);
    }

    /// Whether there is a segment for a key; one is made if that is due.
    pub(super) fn covers(&mut self, view: &ReadView, key: &[u8]) -> bool {
        self.enter(key) || self.fill(view, key)
    }

    /// Takes up to `rows` rows off the front of `ranges`, as far as there are segments for them.
    pub(super) fn read(&mut self, ranges: &mut VecDeque<KeyRange>, rows: usize) -> Option<CachedRows> {
        let (mut parts, mut runs) = (Vec::<Part>::new(), Vec::<(usize, Range<usize>)>::new());
        let (mut count, mut bytes, mut from) = (0, 0, 0);
        let mut passed = Bytes::new();
        while count < rows
            && let Some(range) = ranges.front_mut()
            && self.enter(&range.start)
            && let Some(part) = &self.current
        {
            if parts.last().is_none_or(|last| !Arc::ptr_eq(&last.segment, &part.segment)) {
                bytes +=
                    part.chunk.columns().iter().map(|array| array.get_buffer_memory_size()).sum::<usize>();
                if parts.first().is_some_and(|first| bytes > GATHERED_BYTES_MAX || !first.is_like(part)) {
                    break;
                }
                parts.push(part.clone());
                from = 0;
            }
            let segment = &part.segment;
            let first = segment.seek(&range.start, if passed <= range.start { from } else { 0 });
            let ends_here = !range.end.is_empty() && &range.end[..] <= segment.end();
            let end = if ends_here { segment.seek(&range.end, first) } else { segment.rows() };
            from = end.min(first + rows - count);
            if first < from {
                runs.push((parts.len() - 1, first..from));
                count += from - first;
            }
            if from < end {
                let mut rest = Vec::new();
                segment.copy_key(from, &mut rest);
                range.start = rest.into();
            } else if !ends_here {
                range.start = Bytes::copy_from_slice(segment.end());
                if runs.len() == 1 && count >= SLICE_ROWS_MIN {
                    break;
                }
            } else if let Some(done) = ranges.pop_front() {
                passed = done.end.max(done.start);
            }
        }
        let ((first_part, first), (last_part, last)) = (runs.first()?, runs.last()?);
        let (mut first_key, mut last_key) = (Vec::new(), Vec::new());
        parts[*first_part].segment.copy_key(first.start, &mut first_key);
        parts[*last_part].segment.copy_key(last.end - 1, &mut last_key);
        metrics::counter!("tidewater_kv_column_cache_rows_total").increment(count as u64);
        Some(CachedRows { chunk: gather(&parts, &runs, count), first_key, last_key })
    }

    fn names(&self) -> &[ColumnName] {
        self.names.get_or_init(|| self.outputs.names())
    }

    /// Makes the segment of a key the current one, if there is one with all outputs.
    fn enter(&mut self, key: &[u8]) -> bool {
        if self.current.as_ref().is_some_and(|part| (part.segment.start()..part.segment.end()).contains(&key))
        {
            return true;
        }
        self.current = self.cached.columns.find(key).ok().and_then(|segment| {
            let columns = segment.columns(self.names()).into_iter().collect::<Option<_>>()?;
            Some(Part { chunk: Chunk::new(columns, segment.rows()), segment })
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
        let (cache, names) = (&self.cached.columns, self.names());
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
            if is_kept {
                cache.count(segment.add_column(&names[output], &array));
            }
            columns[output] = Some(array);
        }
        let chunk = Chunk::new(columns.into_iter().flatten().collect(), segment.rows());
        Ok(Some(Part { segment, chunk }))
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
        let mut scanner = Scanner::new(&view.snapshot, options);
        let mut decoder = self.outputs.decoder(outputs.iter().copied());
        let mut builders: Vec<_> = outputs
            .iter()
            .map(|output| ColumnBuilder::new(self.outputs.field_type(*output), rows_max))
            .collect();
        let (is_new, needs_keys) = (keys.is_some(), decoder.needs_keys());
        let mut take = |key: &[u8], value: &[u8]| {
            keys.iter_mut().for_each(|keys| keys.push(key));
            decoder.decode(if needs_keys { key } else { &[] }, value, &mut builders)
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
        decoder.finish(&mut builders)?;
        let finish = |builder: ColumnBuilder| {
            let mut array = builder.finish();
            array.shrink_to_fit();
            array
        };
        Ok((builders.into_iter().map(finish).collect(), end))
    }
}

impl Part {
    /// Whether the arrays have the same types: those of a DECIMAL are as wide as its values need.
    fn is_like(&self, other: &Part) -> bool {
        let mut pairs = self.chunk.columns().iter().zip(other.chunk.columns());
        pairs.all(|(own, other)| own.data_type() == other.data_type())
    }
}

/// The `count` rows of `runs`, each in one of the parts.
fn gather(parts: &[Part], runs: &[(usize, Range<usize>)], count: usize) -> Chunk {
    if let [(part, rows)] = runs {
        return parts[*part].chunk.slice(rows.start, count);
    }
    let places: Vec<_> = runs.iter().flat_map(|(part, rows)| rows.clone().map(|row| (*part, row))).collect();
    let column = |output: usize| {
        let arrays: Vec<&dyn Array> = parts.iter().map(|part| part.chunk.column(output).as_ref()).collect();
        arrow::compute::interleave(&arrays, &places).expect("the arrays are of one type, and not too long")
    };
    Chunk::new((0..parts[0].chunk.num_columns()).map(column).collect(), count)
}
