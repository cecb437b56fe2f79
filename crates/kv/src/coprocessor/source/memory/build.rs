//! Builds segments of the memory tier from the engine.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use tidewater_codec::TimeStamp;
use tidewater_columnar::{Column, Segment, SegmentKeys};

use super::CachedRegion;
use crate::Snapshot;
use crate::columnar::memory::{Found, Keyspace, Position, SegmentSet, Ticket};
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::ScanError;
use crate::error::CommandError;
use crate::mvcc::large_values::Omitted;
use crate::mvcc::{Direction, IsolationLevel, ScanStep, Scanner, ScannerOptions, decode_raw};

/// A segment ends early once its keys and values reach this size.
const SEGMENT_BYTES_MAX: usize = 1 << 20;

/// A segment with the scan's outputs.
pub(super) struct Part {
    pub(super) segment: Arc<Segment>,
    pub(super) columns: Arc<[Arc<Column>]>,
}

pub(super) struct Build<'a> {
    pub(super) cached: &'a CachedRegion,
    pub(super) set: &'a SegmentSet,
    pub(super) outputs: &'a Arc<Outputs>,
    pub(super) read_ts: TimeStamp,
}

impl Build<'_> {
    /// Builds the segment at a position, or the columns that it lacks. Returns `None` if that is not due or a write has
    /// interfered.
    pub(super) fn run(&self, keyspace: Keyspace, position: Position<'_>) -> Result<Option<Part>, ScanError> {
        let region = &self.cached.region;
        let Some(ticket) = self.set.ticket().filter(|_| region.version.is_quiet()) else { return Ok(None) };
        let (found, snapshot) = (self.set.find(position, self.read_ts), self.cached.engine.snapshot());
        if !region.is_current() {
            return Ok(None);
        }
        let part = match found {
            Found::TooNew => None,
            Found::Segment(segment) => self.add_columns(&snapshot, segment)?,
            Found::Gap(previous, next) => {
                let all = keyspace.range();
                let (start, end) = region.clamp(all.start.as_bytes(), all.end.as_bytes());
                let gap = previous.as_deref().unwrap_or(start)..next.as_deref().unwrap_or(end);
                self.new_segment(&snapshot, ticket, gap, position)?
            }
        };
        Ok(part.filter(|Part { segment, columns }| {
            self.set.keep(ticket, segment, self.read_ts, self.outputs.names().iter().zip(columns.iter()))
        }))
    }

    fn add_columns(
        &self,
        snapshot: &Arc<dyn Snapshot>,
        segment: Arc<Segment>,
    ) -> Result<Option<Part>, ScanError> {
        self.set.spend();
        let mut columns = segment.columns(self.outputs.names());
        let missing: Vec<usize> = (0..columns.len()).filter(|output| columns[*output].is_none()).collect();
        let (arrays, _) =
            self.decode(snapshot, segment.start().to_vec()..segment.end().to_vec(), &missing, None)?;
        // A range that is destroyed loses its files even under a snapshot.
        if arrays.iter().any(|array| array.len() != segment.rows()) {
            return Ok(None);
        }
        for (output, array) in missing.into_iter().zip(arrays) {
            columns[output] = Some(Arc::new(Column::encode(array)));
        }
        Ok(Some(Part { segment, columns: columns.into_iter().flatten().collect() }))
    }

    fn new_segment(
        &self,
        snapshot: &Arc<dyn Snapshot>,
        ticket: Ticket,
        gap: Range<&[u8]>,
        position: Position<'_>,
    ) -> Result<Option<Part>, ScanError> {
        self.set.spend();
        if !position.is_within(gap.clone()) {
            return Ok(None);
        }
        let start = match position {
            // Refilling the whole gap of a removed segment keeps the cache from fragmenting.
            Position::At(key) if ticket.follows_write() && self.cut(snapshot, gap.start..key)?.is_none() => {
                gap.start.to_vec()
            }
            Position::At(key) => key.to_vec(),
            Position::Below(key) => self.cut(snapshot, gap.start..key)?.unwrap_or_else(|| gap.start.to_vec()),
        };
        let (outputs, mut keys) = (Vec::from_iter(0..self.outputs.names().len()), SegmentKeys::default());
        let (arrays, end) =
            self.decode(snapshot, start.clone()..gap.end.to_vec(), &outputs, Some(&mut keys))?;
        let columns = arrays.into_iter().map(|array| Arc::new(Column::encode(array))).collect();
        Ok(Some(Part { segment: Arc::new(Segment::new(start, end, keys)), columns }))
    }

    /// The first key of a full segment at the end of `bounds`, or `None` if they have fewer rows.
    fn cut(&self, snapshot: &Arc<dyn Snapshot>, bounds: Range<&[u8]>) -> Result<Option<Vec<u8>>, ScanError> {
        let mut scanner =
            self.scanner(snapshot, bounds.start.to_vec()..bounds.end.to_vec(), Direction::Backward);
        let (mut rows, mut bytes) = (0, 0);
        while scanner.next()? == ScanStep::Row {
            let (key, value) = scanner.key_and_value()?;
            (rows, bytes) = (rows + 1, bytes + key.len() + value.len());
            if rows == self.set.segment_rows() || bytes >= SEGMENT_BYTES_MAX {
                return Ok(Some(key.to_vec()));
            }
        }
        Ok(None)
    }

    fn scanner(&self, snapshot: &Arc<dyn Snapshot>, bounds: Range<Vec<u8>>, direction: Direction) -> Scanner {
        let options = ScannerOptions {
            start: bounds.start,
            end: bounds.end,
            direction,
            read_ts: self.read_ts,
            // A forward scan fails at every lock that changes data and at every later version: other readers might see
            // those. A backward one only chooses a bound.
            isolation: match direction {
                Direction::Forward => IsolationLevel::RcCheckTs,
                Direction::Backward => IsolationLevel::Snapshot,
            },
            fill_cache: true,
            ..ScannerOptions::default()
        };
        Scanner::new(snapshot, options)
            .omitting(Omitted { listed: Vec::new(), decoder: Some(self.outputs.clone()) })
    }

    /// Decodes outputs of the rows in `bounds`, and returns the end of the decoded range. With `keys`, it also collects
    /// the keys and stops when the segment is full.
    fn decode(
        &self,
        snapshot: &Arc<dyn Snapshot>,
        bounds: Range<Vec<u8>>,
        outputs: &[usize],
        mut keys: Option<&mut SegmentKeys>,
    ) -> Result<(Vec<ArrayRef>, Vec<u8>), ScanError> {
        let rows_max = self.set.segment_rows();
        let mut scanner = self.scanner(snapshot, bounds.clone(), Direction::Forward);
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
