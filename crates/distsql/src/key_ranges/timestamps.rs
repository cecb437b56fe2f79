//! Ranges of local times as ranges of instants.
//!
//! Conditions compare local times, and keys hold instants. A bound in the hour that is repeated when clocks are set
//! back therefore cuts both passes:
//!
//! ```text
//! instants            02:00 ─── 02:10 ─── 02:30 ─── │ 02:00' ─── 02:10' ─── 02:30' ─── 03:00
//! ts >= '02:10'                   ├─────────────────┤              ├──────────────────────►
//! ts <= '02:30'       ◄─────────────────────┤       ├─────────────────────────┤
//! ```
//!
//! A point is one instant; `tidewater_plan` gives an equality with a local time a point for each pass. Beside a range
//! of the same column any point covers both passes, so that `ts > x OR ts = x AND id > y` leaves no hole.

use tidewater_plan::KeyRange;
use tidewater_types::internal::{Passes, passes};
use tidewater_types::{Datum, FieldType, LocalTimeError, TimeZone, TypeCode};

/// Moves bounds that the clocks skipped. Such a time lies just before the first time after the change, and equals none.
pub(super) fn without_gaps(range: &KeyRange, types: &[FieldType], time_zone: &TimeZone) -> Option<KeyRange> {
    let mut range = range.clone();
    let skip = |values: &mut Vec<Datum>| {
        let gap = values.iter().zip(types).enumerate().find_map(|(position, pair)| match pair {
            (Datum::Time(time), FieldType { code: TypeCode::Timestamp, .. }) => {
                match time_zone.local_to_timestamp(*time) {
                    Err(LocalTimeError::Gap { jump_micros }) => {
                        Some((position, time_zone.local_time(jump_micros)))
                    }
                    _ => None,
                }
            }
            _ => None,
        });
        gap.map(|(position, after)| {
            values.truncate(position);
            values.push(Datum::Time(after));
        })
        .is_some()
    };
    let (low_moved, high_moved) = (skip(&mut range.low), skip(&mut range.high));
    range.low_inclusive |= low_moved;
    range.high_inclusive &= !high_moved;
    (!high_moved || range.low != range.high).then_some(range)
}

/// If a range spans values of a TIMESTAMP column, returns the other pass of each range that fixes this column.
pub(super) fn other_passes(ranges: &[KeyRange], types: &[FieldType], time_zone: &TimeZone) -> Vec<KeyRange> {
    let Some(at) = ranges.iter().find_map(|range| spanned_timestamp(range, types)) else { return Vec::new() };
    let in_other_pass = |range: &KeyRange| {
        let Datum::Time(time) = range.low.get(at)? else { return None };
        if range.low.get(..=at) != range.high.get(..=at) {
            return None;
        }
        let Passes { first, second, .. } = passes(time_zone, *time)?;
        let time = if *time == first { second } else { first };
        let mut other = range.clone();
        other.low[at] = Datum::Time(time);
        other.high[at] = Datum::Time(time);
        Some(other)
    };
    ranges.iter().filter_map(in_other_pass).collect()
}

/// The position of the column in which the bounds of a range differ, if it is a TIMESTAMP.
fn spanned_timestamp(range: &KeyRange, types: &[FieldType]) -> Option<usize> {
    let last = range.low.len().max(range.high.len()).checked_sub(1)?;
    (types.get(last)?.code == TypeCode::Timestamp && !range.is_point()).then_some(last)
}

/// Widens a range to both passes of its bounds, and returns the parts of the result that do not belong to it.
pub(super) fn cover_passes(range: &mut KeyRange, types: &[FieldType], time_zone: &TimeZone) -> Vec<KeyRange> {
    let mut holes = Vec::new();
    let Some(last) = spanned_timestamp(range, types) else { return holes };
    let passes_of = |bound: &[Datum]| match bound.get(last) {
        Some(Datum::Time(time)) => passes(time_zone, *time),
        _ => None,
    };
    let ending = |bound: &[Datum], time| [&bound[..last], &[Datum::Time(time)]].concat();
    if let Some(Passes { first, change, second }) = passes_of(&range.low) {
        let (low, high) = (ending(&range.low, change), ending(&range.low, second));
        holes.push(KeyRange { low, low_inclusive: true, high, high_inclusive: !range.low_inclusive });
        range.low[last] = Datum::Time(first);
    }
    if let Some(Passes { first, change, second }) = passes_of(&range.high) {
        let (low, high) = (ending(&range.high, first), ending(&range.high, change));
        holes.push(KeyRange { low, low_inclusive: !range.high_inclusive, high, high_inclusive: false });
        range.high[last] = Datum::Time(second);
    }
    holes
}
