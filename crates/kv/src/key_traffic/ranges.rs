//! Summarizes overlapping samples in a bounded number of disjoint key ranges, preserving their sums.

use std::cmp::Reverse;

use tidewater_proto::diagnosticspb::RangeTraffic;

/// A range holds at most this fraction of the traffic, unless all of it starts at one key. This makes at most twice as
/// many ranges.
const SHARES: u64 = 96;
const SHARE_REFINEMENTS: usize = 8;
/// This many of the busiest tables and indexes share no range with others. Each adds at most two ranges.
const SEPARATE_OBJECTS_MAX: usize = 64;

pub(super) fn summarize(mut samples: Vec<RangeTraffic>) -> Vec<RangeTraffic> {
    samples.sort_unstable_by(|left, right| left.start_key.cmp(&right.start_key));
    let mut ranges = boundaries(&samples);
    for sample in &samples {
        spread(sample, &mut ranges);
    }
    ranges
}

/// Ranges without traffic that cover the sorted samples.
fn boundaries(samples: &[RangeTraffic]) -> Vec<RangeTraffic> {
    let objects = samples.chunk_by(|left, right| object_of(left) == object_of(right));
    let mut busiest: Vec<_> = objects.map(|group| (Reverse(weight(group)), object_of(&group[0]))).collect();
    busiest.sort_unstable();
    busiest.truncate(SEPARATE_OBJECTS_MAX);
    let is_separate = |range: &RangeTraffic| busiest.iter().any(|(_, object)| *object == object_of(range));

    let groups = samples.chunk_by(|left, right| left.start_key == right.start_key);
    let weights: Vec<u64> = groups.clone().map(weight).collect();
    // A large scan or a hot key needs only one range, so its excess must not coarsen the others.
    let refine =
        |share: u64, _| weights.iter().map(|weight| share.min(*weight)).sum::<u64>().div_ceil(SHARES);
    let share = (0..SHARE_REFINEMENTS).fold(u64::MAX, refine);
    let (mut ranges, mut filled) = (Vec::<RangeTraffic>::new(), 0);
    for group in groups {
        let first = &group[0];
        let ends = group.iter().chain(ranges.last()).map(|range| &range.end_key);
        let end_key = ends.max().unwrap_or(&first.end_key).clone();
        filled += weight(group);
        if let Some(last) = ranges.last_mut() {
            let is_border = object_of(last) != object_of(first) && (is_separate(last) || is_separate(first));
            if filled <= share && !is_border {
                last.end_key = end_key;
                continue;
            }
            last.end_key = (&last.end_key).min(&first.start_key).clone();
        }
        ranges.push(RangeTraffic { start_key: first.start_key.clone(), end_key, ..Default::default() });
        filled = weight(group);
    }
    ranges
}

/// Adds a sample to the ranges that it overlaps, assuming that its keys are evenly distributed.
fn spread(sample: &RangeTraffic, ranges: &mut [RangeTraffic]) {
    let first = ranges.partition_point(|range| range.end_key <= sample.start_key);
    let mut before = 0.0;
    for range in ranges[first..].iter_mut().take_while(|range| range.start_key < sample.end_key) {
        let through = fraction_below(sample, &range.end_key);
        let part = |total: u64| (total as f64 * through) as u64 - (total as f64 * before) as u64;
        range.read_keys += part(sample.read_keys);
        range.read_bytes += part(sample.read_bytes);
        range.written_keys += part(sample.written_keys);
        range.written_bytes += part(sample.written_bytes);
        before = through;
    }
}

/// `key` is above the start of the sample.
fn fraction_below(sample: &RangeTraffic, key: &[u8]) -> f64 {
    let (start, end) = (&sample.start_key[..], &sample.end_key[..]);
    if key >= end {
        return 1.0;
    }
    let common = start.iter().zip(end).take_while(|(left, right)| left == right).count();
    let position =
        |key: &[u8]| u128::from_be_bytes(std::array::from_fn(|at| *key.get(common + at).unwrap_or(&0)));
    (position(key) - position(start)) as f64 / (position(end) - position(start)).max(1) as f64
}

/// The prefix of the table's rows or of the index in which a range starts. Other keys are grouped by their first byte.
fn object_of(range: &RangeTraffic) -> &[u8] {
    let key = &range.start_key[..];
    let len = match (key.first(), key.get(9..11)) {
        (Some(b't'), Some(b"_i")) => 19,
        (Some(b't'), _) => 11,
        _ => 1,
    };
    &key[..len.min(key.len())]
}

fn weight(ranges: &[RangeTraffic]) -> u64 {
    let of = |range: &RangeTraffic| {
        super::weight(range.read_keys + range.written_keys, range.read_bytes + range.written_bytes)
    };
    ranges.iter().map(of).sum()
}
