//! Reads and writes by key range over time, independent of regions.
//!
//! A step starts by recording every access. After every [`SAMPLES_PER_THRESHOLD`] samples a weight threshold doubles.
//! A lighter access is recorded with a probability proportional to its weight and scaled up accordingly. Sums are thus
//! unbiased, and the number of samples grows with the logarithm of the load.
//!
//! HOT: an access that is not sampled reads one shared word and writes none.

mod ranges;

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tidewater_proto::diagnosticspb::{RangeTraffic, TrafficSlice};

pub(crate) const STEP_SECONDS: u32 = 10;
/// The step and the retention of each history, in seconds.
const RESOLUTIONS: [(u32, u32); 3] = [(STEP_SECONDS, 600), (60, 3_600), (1_800, 86_400)];
const SAMPLES_PER_THRESHOLD: usize = 512;
/// This many bytes weigh as much as one key.
const BYTES_PER_WEIGHT: u64 = 1_024;
const KEY_BYTES_MAX: usize = 40;

pub(crate) struct KeyTraffic {
    /// A power of two.
    threshold: AtomicU64,
    samples: Mutex<Vec<RangeTraffic>>,
    history: Mutex<History>,
}

#[derive(Clone, Copy)]
pub(crate) enum Access {
    Read,
    Write,
}

struct History {
    flushed_unix_s: i64,
    /// For each resolution, start times and slices. Encoded slices take a third of the memory.
    slices: [VecDeque<(i64, Bytes)>; RESOLUTIONS.len()],
}

impl KeyTraffic {
    pub(crate) fn new(now_unix_s: i64) -> Self {
        let history = Mutex::new(History { flushed_unix_s: now_unix_s, slices: Default::default() });
        Self { threshold: AtomicU64::new(1), samples: Mutex::default(), history }
    }

    #[inline]
    pub(crate) fn record_key(&self, access: Access, key: &[u8], value_bytes: usize) {
        self.record(access, [key, key], 1, (key.len() + value_bytes) as u64);
    }

    /// `ends` are inclusive and in either order.
    #[inline]
    pub(crate) fn record(&self, access: Access, ends: [&[u8]; 2], keys: u64, bytes: u64) {
        let scale = (self.threshold.load(Ordering::Relaxed) >> weight(keys, bytes).max(1).ilog2()).max(1);
        if keys > 0 && random() & (scale - 1) == 0 {
            self.sample(access, ends, keys * scale, bytes * scale);
        }
    }

    #[cold]
    fn sample(&self, access: Access, ends: [&[u8]; 2], keys: u64, bytes: u64) {
        let [one, other] = ends.map(|key| &key[..key.len().min(KEY_BYTES_MAX)]);
        let mut sample = RangeTraffic {
            start_key: Bytes::copy_from_slice(one.min(other)),
            end_key: [one.max(other), &[0]].concat().into(),
            ..Default::default()
        };
        match access {
            Access::Read => (sample.read_keys, sample.read_bytes) = (keys, bytes),
            Access::Write => (sample.written_keys, sample.written_bytes) = (keys, bytes),
        }
        let mut samples = self.samples.lock();
        samples.push(sample);
        if samples.len().is_multiple_of(SAMPLES_PER_THRESHOLD) {
            self.threshold.store(1 << (samples.len() / SAMPLES_PER_THRESHOLD).min(48), Ordering::Relaxed);
        }
    }

    /// Moves the samples into the histories. To be called at the end of each step.
    pub(crate) fn flush(&self, now_unix_s: i64) {
        let mut history = self.history.lock();
        let sampled_at = std::mem::replace(&mut history.flushed_unix_s, now_unix_s);
        let samples = std::mem::take(&mut *self.samples.lock());
        self.threshold.store(1, Ordering::Relaxed);
        let new = ranges::summarize(samples);
        for (slices, (seconds, retention)) in history.slices.iter_mut().zip(RESOLUTIONS) {
            if !new.is_empty() {
                let start_unix_s = sampled_at - sampled_at.rem_euclid(seconds.into());
                let mut ranges = new.clone();
                if let Some((_, earlier)) = slices.back().filter(|(start, _)| *start == start_unix_s) {
                    ranges.extend(decode(earlier).ranges);
                    ranges = ranges::summarize(ranges);
                    slices.pop_back();
                }
                let slice = TrafficSlice { start_unix_s, seconds, ranges };
                slices.push_back((start_unix_s, slice.encode_to_vec().into()));
            }
            // This also drops the future after the clock was set back.
            slices.retain(|(start, _)| (0..i64::from(retention + seconds)).contains(&(now_unix_s - start)));
        }
    }

    /// The slices that overlap the last `seconds`, at the finest resolution that reaches back so far.
    pub(crate) fn recent(&self, now_unix_s: i64, seconds: u64) -> Vec<TrafficSlice> {
        self.flush(now_unix_s);
        let level = RESOLUTIONS.iter().position(|(_, retention)| seconds <= u64::from(*retention));
        let level = level.unwrap_or(RESOLUTIONS.len() - 1);
        let after = (now_unix_s - i64::from(RESOLUTIONS[level].0)).saturating_sub_unsigned(seconds);
        let history = self.history.lock();
        history.slices[level]
            .iter()
            .filter(|(start, _)| *start > after)
            .map(|(_, slice)| decode(slice))
            .collect()
    }
}

fn decode(slice: &Bytes) -> TrafficSlice {
    TrafficSlice::decode(slice.clone()).expect("the slice was encoded by flush")
}

fn weight(keys: u64, bytes: u64) -> u64 {
    keys + bytes / BYTES_PER_WEIGHT
}

/// A hashed counter. A plain one would resonate with periodic workloads.
fn random() -> u64 {
    thread_local!(static DRAWS: Cell<u64> = const { Cell::new(0) });
    xxhash_rust::xxh3::xxh3_64(&DRAWS.replace(DRAWS.get() + 1).to_le_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(table: u64, handle: u64) -> Vec<u8> {
        [&b"t"[..], &table.to_be_bytes(), b"_r", &handle.to_be_bytes()].concat()
    }

    #[test]
    fn light_traffic_is_exact_and_separated_by_table() {
        let traffic = KeyTraffic::new(0);
        traffic.record(Access::Read, [&row(1, 99_999), &row(1, 0)], 100_000, 0);
        for (table, handle) in [(1, 25_000), (2, 5), (3, 5)] {
            traffic.record_key(Access::Write, &row(table, handle), 0);
        }
        let ranges = traffic.recent(1, 60).remove(0).ranges;
        assert!(ranges.iter().all(|range| range.start_key[..11] == range.end_key[..11]));
        assert_eq!(ranges.iter().map(|range| range.written_keys).sum::<u64>(), 3);
        assert_eq!(ranges.iter().map(|range| range.read_keys).sum::<u64>(), 100_000);
        assert!(ranges[0].read_keys.abs_diff(25_000) < 10, "{ranges:?}");
    }

    #[test]
    fn a_large_scan_does_not_coarsen_other_tables() {
        let traffic = KeyTraffic::new(0);
        traffic.record(Access::Read, [&row(1, 0), &row(1, 999_999)], 1_000_000, 0);
        (0..50).for_each(|handle| traffic.record_key(Access::Read, &row(2, handle), 0));
        assert_eq!(traffic.recent(1, 60)[0].ranges.len(), 51);
    }

    #[test]
    fn a_hot_key_stands_out_among_ten_thousand_tables() {
        let (traffic, hot) = (KeyTraffic::new(0), row(77, 7));
        for number in 0..100_000 {
            traffic.record_key(Access::Read, &row(number % 10_000, number), 0);
            traffic.record_key(Access::Read, &hot, 0);
        }
        assert!(traffic.samples.lock().len() < 6_000);
        let ranges = traffic.recent(1, 60).remove(0).ranges;
        assert!(ranges.len() <= 322 && ranges.is_sorted_by(|left, right| left.end_key <= right.start_key));
        let hottest = ranges.iter().max_by_key(|range| range.read_keys).unwrap();
        assert!(hottest.start_key == hot && hottest.end_key.starts_with(&hot));
        assert!(hottest.read_keys.abs_diff(100_000) < 20_000, "{hottest:?}");
    }

    #[test]
    fn longer_periods_have_coarser_steps_and_old_ones_expire() {
        let traffic = KeyTraffic::new(0);
        for step in 1..=720 {
            traffic.record_key(Access::Write, b"k", 0);
            traffic.flush(step * 10);
        }
        for (seconds, steps, keys) in [(600, 60, 1), (3_600, 60, 6), (u64::MAX, 4, 180)] {
            let slices = traffic.recent(7_200, seconds);
            assert_eq!((slices.len(), slices[0].ranges[0].written_keys), (steps, keys));
        }
        assert!(traffic.recent(100_000, u64::MAX).is_empty());
    }
}
