//! The cursor of all range reads: the rows of key ranges, from the row cache or the MVCC scanner.
//!
//! HOT: rows are borrowed from the scanner, nothing is copied here.

use std::collections::VecDeque;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_columnar::replica::ScanCounts;
use tidewater_proto::coprocessor::KeyRange;
use tidewater_proto::internal::handles::INT_ROW_KEY_LEN;
use tidewater_types::internal::Shortcut;

use super::ReadView;
use super::files::Window;
use super::memory::SegmentReader;
use crate::coprocessor::batch::Batch;
use crate::coprocessor::loose_scan::LooseScan;
use crate::error::CommandError;
use crate::hot_range;
use crate::key_traffic::Access;
use crate::mvcc::large_values::Omitted;
use crate::mvcc::{DataKey, Direction, PointGetter, ScanStep, Scanner, ScannerOptions, decode_raw};

/// So many point reads look for locks with one seek.
const SURVEY_POINTS_MIN: usize = 16;

/// A request with more ranges is part of a large join or lookup, which would only displace hot rows.
const CACHED_RANGES_MAX: usize = 512;

impl ReadView {
    /// Reads one key, through the row cache if the request may use it.
    fn get(&self, getter: &mut PointGetter<'_>, raw_key: &[u8]) -> Result<Option<Bytes>, CommandError> {
        if let Some(value) = self.overlay.as_ref().and_then(|overlay| overlay.get(raw_key)) {
            return Ok(Some(value.clone()));
        }
        let Some((cache, ticket)) = &self.hot_rows else { return getter.get(raw_key) };
        let read = |key: &DataKey| getter.read(key, raw_key).map(|found| (found.value, found.newest));
        cache.read_through(DataKey::from_raw(raw_key), self.read_ts, self.fill_cache.then_some(*ticket), read)
    }

    fn scanner(&self, start: Vec<u8>, end: Vec<u8>, direction: Direction, key_only: bool) -> Scanner {
        let options = ScannerOptions {
            start,
            end,
            direction,
            read_ts: self.read_ts,
            isolation: self.isolation,
            passable: self.passable.clone(),
            key_only,
            fill_cache: self.fill_cache,
        };
        Scanner::new(&self.snapshot, options)
    }
}

/// Rows of many ranges, in order (or backwards).
pub(crate) struct RangeSource {
    view: ReadView,
    direction: Direction,
    /// A range that begins with an integer handle and ends with the next one holds one key.
    int_handles: bool,
    ranges: VecDeque<KeyRange>,
    /// Of the range being read, or of those before it.
    scanner: Option<Scanner>,
    /// A range is being read.
    in_range: bool,
    /// What is left of a range that is read from the row cache instead.
    hot: VecDeque<hot_range::Probed>,
    /// The first key given out.
    first_key: Vec<u8>,
    /// The last key given out.
    last_key: Vec<u8>,
    /// For keys that are being decoded.
    key_buffer: Vec<u8>,
    given: u64,
    /// Whoever takes the rows of ranges does not need their keys.
    without_keys: bool,
    /// Nor their values, which may then come empty.
    pub(crate) without_values: bool,
    /// Rows after which it gives no more, though there may be some.
    stop_after: u64,
    /// Bytes held by the request at which it gives no more.
    stop_at_bytes: u64,
    /// Rows of each range so far, in the order of reading, if they are counted.
    range_counts: Option<Vec<i64>>,
    /// Which entries of an index may be left out.
    loose: Option<LooseScan>,
    /// The bounds of the range being read.
    range_start: Bytes,
    range_end: Bytes,
    /// Where the last read ended, if it was from a column file. `last_key` is then approximate.
    window_end: Option<Bytes>,
    /// Rows before the cursor have yet to be returned, so the page must not end.
    pub(crate) has_deferred_rows: bool,
    pub(super) counts: ScanCounts,
    pub(crate) omitted: Omitted,
}

impl RangeSource {
    pub(crate) fn new(
        mut view: ReadView,
        ranges: Vec<KeyRange>,
        direction: Direction,
        int_handles: bool,
    ) -> RangeSource {
        view.hot_rows.take_if(|_| ranges.len() > CACHED_RANGES_MAX);
        let mut ranges: VecDeque<KeyRange> = ranges.into();
        if direction == Direction::Backward {
            ranges.make_contiguous().reverse();
        }
        RangeSource {
            omitted: Omitted { listed: view.omitted.clone(), decoder: None },
            view,
            direction,
            int_handles,
            ranges,
            scanner: None,
            in_range: false,
            hot: VecDeque::new(),
            first_key: Vec::new(),
            last_key: Vec::new(),
            key_buffer: Vec::new(),
            given: 0,
            without_keys: false,
            without_values: false,
            stop_after: u64::MAX,
            stop_at_bytes: u64::MAX,
            range_counts: None,
            loose: None,
            range_start: Bytes::new(),
            range_end: Bytes::new(),
            window_end: None,
            has_deferred_rows: false,
            counts: ScanCounts::default(),
        }
    }

    /// Which way it goes.
    pub(crate) fn direction(&self) -> Direction {
        self.direction
    }

    /// Rows given out.
    pub(crate) fn given(&self) -> u64 {
        self.given
    }

    /// The last key is noted only after full chunks, so the rows of a final partial chunk count for earlier keys.
    pub(crate) fn record_traffic(&self, bytes: usize) {
        let Some(traffic) = &self.view.traffic else { return };
        let ends = match [&self.first_key[..], &self.last_key[..]] {
            [[], key] | [key, []] => [key, key],
            ends => ends,
        };
        traffic.record(Access::Read, ends, self.given, bytes as u64);
    }

    /// The last key given out.
    pub(crate) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// The first key given out; empty after point reads.
    pub(crate) fn first_key(&self) -> &[u8] {
        &self.first_key
    }

    /// What it reads from.
    pub(crate) fn view(&self) -> &ReadView {
        &self.view
    }

    /// Rows of ranges come with an empty key from now on.
    pub(crate) fn leave_keys_out(&mut self) {
        self.without_keys = true;
    }

    /// Leaves out entries that an aggregation does not need.
    pub(in crate::coprocessor) fn scan_loosely(&mut self, loose: LooseScan) {
        self.loose = (self.direction == Direction::Forward).then_some(loose);
    }

    /// Counts the rows of each range from now on.
    pub(crate) fn count_ranges(&mut self) {
        self.range_counts = Some(Vec::with_capacity(self.ranges.len()));
    }

    /// Rows of each range that was begun, in the order of reading; empty if they are not counted.
    pub(crate) fn range_counts(&self) -> &[i64] {
        self.range_counts.as_deref().unwrap_or_default()
    }

    /// Gives no more after `rows` rows (a chunk's more at most).
    pub(crate) fn stop_after(&mut self, rows: u64) {
        self.stop_after = rows;
    }

    /// Gives no more once [`Self::note_held`] tells of so many bytes.
    pub(crate) fn stop_at_bytes(&mut self, bytes: u64) {
        self.stop_at_bytes = bytes;
    }

    /// Takes note of what the request holds, in its operators or in its answer.
    pub(crate) fn note_held(&mut self, bytes: u64) {
        // Each request gives at least one row, or the client would never get on.
        self.stop_after = if bytes >= self.stop_at_bytes { 1 } else { self.stop_after };
    }

    /// True when it gives no more, though something is left.
    pub(crate) fn is_stopped(&self) -> bool {
        self.given >= self.stop_after && !self.is_finished()
    }

    /// True when nothing is left.
    pub(crate) fn is_finished(&self) -> bool {
        !self.in_range && self.hot.is_empty() && self.ranges.is_empty()
    }

    /// Ranges that are not read to their ends.
    pub(crate) fn ranges_left(&self) -> usize {
        self.ranges.len() + usize::from(self.in_range)
    }

    /// Whether it gives all rows in ascending order, and does not count them by ranges.
    pub(crate) fn is_plain(&self) -> bool {
        self.direction == Direction::Forward && self.is_dense()
    }

    /// Whether it gives all rows, and does not count them by ranges.
    pub(super) fn is_dense(&self) -> bool {
        self.loose.is_none() && self.range_counts.is_none()
    }

    /// Where the rows came from.
    pub(crate) fn counts(&self) -> ScanCounts {
        let mut counts = self.counts;
        counts.fallback_rows = self.given - counts.file_rows - counts.delta_rows;
        counts
    }

    /// The exclusive end of what an ascending scan has read.
    pub(crate) fn scanned_end(&self) -> Bytes {
        self.window_end.clone().unwrap_or_else(|| [&self.last_key[..], &[0]].concat().into())
    }

    /// The end of the last range of an unfinished, ascending scan.
    pub(super) fn end(&self) -> &[u8] {
        self.ranges.back().map_or(&self.range_end, |range| &range.end)
    }

    /// Where a plain scan continues, if another source may take over there.
    pub(super) fn next_key(&mut self) -> Option<Bytes> {
        if self.is_stopped() || !self.hot.is_empty() {
            return None;
        }
        if self.in_range {
            let start = self.scanned_end();
            if self.range_end.is_empty() || start < self.range_end {
                return Some(start);
            }
            self.in_range = false;
        }
        self.ranges.front().map(|range| range.start.clone())
    }

    /// Interrupts the row scanner, and returns the ranges from [`Self::next_key`] on.
    pub(super) fn ranges_mut(&mut self) -> &mut VecDeque<KeyRange> {
        if std::mem::take(&mut self.in_range) {
            self.ranges.push_front(KeyRange { start: self.scanned_end(), end: self.range_end.clone() });
        }
        &mut self.ranges
    }

    /// Passes the rows of a window.
    pub(super) fn advance(&mut self, window: &Window) {
        self.ranges[0].start[..].clone_into(&mut self.last_key);
        if self.first_key.is_empty() {
            self.first_key.clone_from(&self.last_key);
        }
        window.remove_from(&mut self.ranges);
        self.window_end = Some(window.end.clone());
        let (stable, changed) = (window.rows as u64, window.changed.rows.len() as u64);
        self.counts.file_rows += stable;
        self.counts.delta_rows += changed;
        self.given += stable + changed;
    }

    /// Up to `rows` of the next rows of a plain source, if the memory tier has them.
    pub(super) fn read_cached(&mut self, segments: &mut SegmentReader, rows: usize) -> Option<Vec<Batch>> {
        self.next_key().filter(|key| segments.covers(key, &[], Direction::Forward))?;
        self.ranges_mut();
        let batches = segments.take(&mut self.ranges, rows, &mut self.first_key, &mut self.last_key);
        self.given += batches.iter().map(|batch| batch.rows.count() as u64).sum::<u64>();
        (!batches.is_empty()).then_some(batches)
    }

    /// Like [`Self::read_cached`], for a descending scan. The batch is in ascending order.
    pub(super) fn read_cached_backward(
        &mut self,
        segments: &mut SegmentReader,
        rows: usize,
    ) -> Option<Batch> {
        if self.is_stopped() || !self.hot.is_empty() {
            return None;
        }
        let mut range = if self.in_range {
            KeyRange { start: self.range_start.clone(), end: Bytes::copy_from_slice(&self.last_key) }
        } else {
            self.ranges.front().filter(|range| !is_point(range, self.int_handles))?.clone()
        };
        if range.start >= range.end || !segments.covers(&range.start, &range.end, Direction::Backward) {
            return None;
        }
        if !std::mem::take(&mut self.in_range) {
            self.ranges.pop_front();
        }
        let batch = segments.take_last(&mut range, rows, &mut self.last_key);
        if range.start < range.end {
            self.ranges.push_front(range);
        }
        self.given += batch.as_ref()?.rows.count() as u64;
        batch
    }

    /// Hands up to `rows` rows to `take`. After [`CommandError::Locked`], the next call continues past the locked key.
    pub(crate) fn read<E: From<CommandError>>(
        &mut self,
        rows: usize,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let mut count = 0;
        if self.is_stopped() {
            return Ok(count);
        }
        self.window_end = None;
        while count < rows {
            if !self.hot.is_empty() {
                count += self.read_hot_range(rows - count, &mut take)?;
                continue;
            }
            if !self.in_range {
                count += self.read_points(rows - count, &mut take)?;
                if count < rows && self.start_hot_range() {
                    continue;
                }
                if count == rows || !self.start_scanner() {
                    break;
                }
            }
            let step = self.loose.as_ref().map_or(usize::MAX, LooseScan::step_rows).min(rows - count);
            let mut read = self.read_range(step, &mut take)?;
            if self.in_range && count + read < rows {
                read += self.pass_run(&mut take)?;
            }
            if let Some(counted) = self.range_counts.as_mut().and_then(|counts| counts.last_mut()) {
                *counted += read as i64;
            }
            count += read;
        }
        self.given += count as u64;
        Ok(count)
    }

    /// Point ranges at the front, with one reused iterator.
    fn read_points<E: From<CommandError>>(
        &mut self,
        rows: usize,
        take: &mut impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let mut count = 0;
        if !self.ranges.front().is_some_and(|range| is_point(range, self.int_handles)) {
            return Ok(count);
        }
        let view = &self.view;
        let mut getter =
            PointGetter::new(&view.snapshot, view.read_ts, view.isolation, &view.passable, view.fill_cache)
                .omitting(self.omitted.clone());
        if let Some(last) = self
            .ranges
            .get(rows.min(self.ranges.len()) - 1)
            .filter(|_| self.ranges.len() >= SURVEY_POINTS_MIN)
        {
            getter.survey_locks(&self.ranges[0].start, &last.start)?;
            if let (Some(last), Direction::Forward, None) =
                (self.ranges.back(), self.direction, &view.hot_rows)
            {
                getter.expect_ascending(&last.end);
            }
        }
        while count < rows
            && self.ranges.front().is_some_and(|range| is_point(range, self.int_handles))
            && let Some(range) = self.ranges.pop_front()
        {
            let found = view.get(&mut getter, &range.start)?;
            if let Some(value) = &found {
                take(&range.start, value)?;
                count += 1;
            }
            if let Some(counts) = &mut self.range_counts {
                counts.push(i64::from(found.is_some()));
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(&range.start);
        }
        Ok(count)
    }

    /// Takes the range at the front, if it is hot.
    fn start_hot_range(&mut self) -> bool {
        let may_be_hot = self.int_handles && self.view.shortcuts.has(Shortcut::HotRanges);
        let (Some((cache, _)), Some(range), true) = (&self.view.hot_rows, self.ranges.front(), may_be_hot)
        else {
            return false;
        };
        let range = &range.start[..]..&range.end[..];
        let Some(mut keys) = hot_range::probe(cache, range, self.view.read_ts) else { return false };
        if self.direction == Direction::Backward {
            keys.reverse();
        }
        self.hot = keys.into();
        self.ranges.pop_front();
        self.range_counts.iter_mut().for_each(|counts| counts.push(0));
        true
    }

    fn read_hot_range<E: From<CommandError>>(
        &mut self,
        rows: usize,
        take: &mut impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let view = &self.view;
        let mut getter =
            PointGetter::new(&view.snapshot, view.read_ts, view.isolation, &view.passable, view.fill_cache)
                .omitting(self.omitted.clone());
        let mut count = 0;
        while count < rows
            && let Some(probed) = self.hot.pop_front()
        {
            if let Some(value) = probed.value.map_or_else(|| view.get(&mut getter, &probed.key), Ok)? {
                take(&probed.key, &value)?;
                count += 1;
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(&probed.key);
        }
        if let Some(counted) = self.range_counts.as_mut().and_then(|counts| counts.last_mut()) {
            *counted += count as i64;
        }
        Ok(count)
    }

    fn start_scanner(&mut self) -> bool {
        let Some(range) = self.ranges.pop_front() else {
            return false;
        };
        self.in_range = true;
        (self.range_start, self.range_end) = (range.start.clone(), range.end.clone());
        if let Some(counts) = &mut self.range_counts {
            counts.push(0);
        }
        let forward = self.direction == Direction::Forward;
        if let Some(scanner) = &mut self.scanner
            && forward
        {
            scanner.restart(&range.start, &range.end);
            return true;
        }
        // One pair of cursors serves all ranges that follow.
        let last = self.ranges.back().filter(|_| forward).unwrap_or(&range);
        let mut scanner =
            self.view.scanner(range.start.to_vec(), last.end.to_vec(), self.direction, self.without_values);
        if forward && !self.ranges.is_empty() {
            scanner.restart(&range.start, &range.end);
        }
        self.scanner = Some(scanner.omitting(self.omitted.clone()));
        true
    }

    /// In a long run of a loose scan: gives its last entry if that is needed, and goes on behind it.
    fn pass_run<E: From<CommandError>>(
        &mut self,
        take: &mut impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let (Some(loose), Some(scanner)) = (&mut self.loose, &mut self.scanner) else { return Ok(0) };
        let Some(run) = loose.long_run(&self.last_key) else { return Ok(0) };
        let mut end = Key::new(run).prefix_next().into_bytes();
        if self.range_end.is_empty() || end[..] < self.range_end[..] {
            scanner.restart(&end, &self.range_end);
        } else {
            (end, self.in_range) = (self.range_end.to_vec(), false);
        }
        if !loose.needs_ends {
            return Ok(0);
        }
        let mut rest =
            self.view.scanner([&self.last_key[..], &[0]].concat(), end, Direction::Backward, false);
        if rest.next()? == ScanStep::End {
            return Ok(0);
        }
        let (key, value) = rest.key_and_value()?;
        take(key, value)?;
        key.clone_into(&mut self.last_key);
        Ok(1)
    }

    fn read_range<E: From<CommandError>>(
        &mut self,
        rows: usize,
        take: &mut impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        let Some(scanner) = &mut self.scanner else {
            return Ok(0);
        };
        let (mut count, key) = (0, &mut self.key_buffer);
        while count < rows {
            if scanner.next()? == ScanStep::End {
                self.in_range = false;
                return Ok(count);
            }
            if self.without_keys {
                take(&[], scanner.value())?;
            } else {
                let (key, value) = scanner.key_and_value()?;
                take(key, value)?;
            }
            if self.first_key.is_empty() {
                self.first_key.extend_from_slice(scanner.key()?);
            }
            count += 1;
            count += scanner.take_plain(rows - count, |data_key, value| {
                if !self.without_keys {
                    key.clear();
                    decode_raw(data_key, key).map_err(CommandError::from)?;
                }
                take(key, value)
            })?;
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(scanner.key()?);
        Ok(rows)
    }
}

/// True for a range that can hold one key only.
pub(crate) fn is_point(range: &KeyRange, int_handles: bool) -> bool {
    let (start, end) = (&range.start, &range.end);
    let is_next = end.len() == start.len() + 1 && end.ends_with(&[0]) && end.starts_with(start);
    is_next || (int_handles && start.len() == INT_ROW_KEY_LEN && is_successor(start, end))
}

/// True when `end` is `start` plus one, read as a number.
fn is_successor(start: &Bytes, end: &Bytes) -> bool {
    if start.len() != end.len() {
        return false;
    }
    let Some(last) = start.iter().rposition(|byte| *byte != 0xff) else {
        return false;
    };
    start[..last] == end[..last]
        && start[last] + 1 == end[last]
        && end[last + 1..].iter().all(|byte| *byte == 0)
}
