//! A sparse log-linear histogram of latencies.
//!
//! There are thousands of these and most have few occupied buckets, so a dense HDR histogram would dominate the memory
//! of the summaries.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Counts latencies in eight buckets per power of two, from 8 µs to about five hours, and in steps of 1 µs below.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Histogram(Vec<(u8, u64)>);

impl Histogram {
    /// Returns the number, the range in nanoseconds and the count of each occupied bucket, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (u8, Range<u64>, u64)> {
        let start =
            |bucket: u64| 1000 * if bucket < 8 { bucket } else { (8 + bucket % 8) << (bucket / 8 - 1) };
        self.0
            .iter()
            .map(move |&(bucket, count)| (bucket, start(bucket.into())..start(u64::from(bucket) + 1), count))
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|&(bucket, count)| self.add(bucket, count));
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.capacity() * size_of::<(u8, u64)>()
    }

    fn add(&mut self, bucket: u8, count: u64) {
        match self.0.binary_search_by_key(&bucket, |entry| entry.0) {
            Ok(index) => self.0[index].1 += count,
            Err(index) => self.0.insert(index, (bucket, count)),
        }
    }
}

/// Latencies on their way into a [`Histogram`]. Searching its buckets misses the cache, so that is done in batches.
#[derive(Default)]
pub(crate) struct PendingLatencies {
    buckets: [u8; 32],
    count: usize,
}

impl PendingLatencies {
    #[inline]
    pub(crate) fn record(&mut self, nanos: u64, histogram: &mut Histogram) {
        if self.count >= self.buckets.len() {
            self.flush(histogram);
        }
        let micros = nanos / 1000;
        let shift = (micros | 8).ilog2() - 3;
        self.buckets[self.count] = u8::try_from(8 * u64::from(shift) + (micros >> shift)).unwrap_or(u8::MAX);
        self.count += 1;
    }

    #[cold]
    pub(crate) fn flush(&mut self, histogram: &mut Histogram) {
        self.buckets[..std::mem::take(&mut self.count)].iter().for_each(|bucket| histogram.add(*bucket, 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_lies_in_its_narrow_bucket() {
        for nanos in (0..40_000).step_by(500).chain((10..44).map(|power| 1 << power)) {
            let (mut histogram, mut pending) = (Histogram::default(), PendingLatencies::default());
            (0..70).for_each(|_| pending.record(nanos, &mut histogram));
            pending.flush(&mut histogram);
            let (_, range, count) = histogram.buckets().next().unwrap();
            assert_eq!(count, 70);
            assert!(range.contains(&nanos) && range.end - range.start <= (nanos / 8).max(1000), "{nanos}");
        }
    }
}
