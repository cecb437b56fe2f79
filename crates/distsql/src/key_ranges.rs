//! From ranges of values to ranges of keys.

mod timestamps;

use std::ops::Range;

use tidewater_catalog::{HandleKind, IndexInfo, TableInfo};
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, RowPlace, datum, physical_key};
use tidewater_plan::KeyRange;
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode};

use crate::error::ReadError;

/// Key ranges in the order in which a forward scan gives their rows.
pub type KeyRanges = Vec<Range<Key>>;

/// The keys of the rows whose handles are in `ranges`: of the table, or of some of its partitions, one after the other.
pub fn physical_row_ranges(
    table: &TableInfo,
    stored_in: &[PhysicalTableId],
    ranges: &[KeyRange],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    in_each(stored_in, |physical| row_ranges_in(table, physical, ranges, time_zone))
}

fn row_ranges_in(
    table: &TableInfo,
    physical: PhysicalTableId,
    ranges: &[KeyRange],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    match table.handle() {
        HandleKind::RowId => Ok(int_ranges(physical, ranges, IntOrder::Signed)),
        HandleKind::IntColumn(column) if column.field_type.is_unsigned() => {
            Ok(int_ranges(physical, ranges, IntOrder::Unsigned))
        }
        HandleKind::IntColumn(_) => Ok(int_ranges(physical, ranges, IntOrder::Signed)),
        HandleKind::Common(index) => {
            let types = index_types(table, index);
            let is_row = |range: &KeyRange| range.is_point() && range.low.len() == types.len();
            if !ranges.iter().all(is_row) || types.iter().any(|own| own.code == TypeCode::Timestamp) {
                return encoded_ranges(physical_key::row_prefix(physical), ranges, &types, time_zone);
            }
            // The store reads a range of one key without a scan.
            let range_of_row = |range: &KeyRange| {
                let mut handle = Vec::with_capacity(9 * types.len());
                for (value, field_type) in range.low.iter().zip(&types) {
                    datum::encode_key_datum(value, field_type, &mut handle)?;
                }
                let key = physical_key::row_key(physical, &Handle::Common(handle.into()));
                Ok(Range { end: key.next(), start: key })
            };
            ranges.iter().map(range_of_row).collect()
        }
    }
}

/// The key ranges of each physical table, one after the other.
fn in_each(
    tables: &[PhysicalTableId],
    ranges_in: impl Fn(PhysicalTableId) -> Result<KeyRanges, ReadError>,
) -> Result<KeyRanges, ReadError> {
    let mut all = KeyRanges::new();
    for table in tables {
        all.append(&mut ranges_in(*table)?);
    }
    Ok(all)
}

/// The keys of an index's entries in `ranges`, of the table, or of some of its partitions, one after the other.
pub fn physical_index_ranges(
    table: &TableInfo,
    index: &IndexInfo,
    stored_in: &[PhysicalTableId],
    ranges: &[KeyRange],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    let mut types = index_types(table, index);
    // A non-unique entry goes on with the handle, and so may a range.
    types.extend(handle_types(table));
    let stored_in = if index.global { &[table.global_place()] } else { stored_in };
    let halves = with_signed_handles(table, index.columns.len(), ranges);
    in_each(stored_in, |physical| {
        let encode = |ranges: &[KeyRange]| {
            encoded_ranges(physical_key::index_prefix(physical, index.id), ranges, &types, time_zone)
        };
        match &halves {
            Some([lower, wrapped]) => Ok([encode(lower)?, encode(wrapped)?].concat()),
            None => encode(ranges),
        }
    })
}

/// Converts ranges that restrict an unsigned handle after `width` index values to the signed numbers that entries
/// hold. The second list has the handles that wrap around. Returns `None` if there are no such ranges.
fn with_signed_handles(table: &TableInfo, width: usize, ranges: &[KeyRange]) -> Option<[Vec<KeyRange>; 2]> {
    let has_handle = |range: &KeyRange| range.low.len().max(range.high.len()) > width;
    if !ranges.iter().any(has_handle) || !table.handle_column()?.field_type.is_unsigned() {
        return None;
    }
    let order = if table.has_wrapping_handle() { IntOrder::Unsigned } else { IntOrder::Signed };
    let mut halves = [Vec::new(), Vec::new()];
    for range in ranges {
        let Some(values) = range.low.get(..width).filter(|low| range.high.starts_with(low)) else {
            halves[0].push(range.clone());
            continue;
        };
        let entry = |handle: i64| [values, &[Datum::Int(handle)]].concat();
        for (half, span) in halves.iter_mut().zip(handle_spans(range, width, order)) {
            half.extend(
                span.map(|(first, last)| KeyRange { high: entry(last), ..KeyRange::point(entry(first)) }),
            );
        }
    }
    Some(halves)
}

/// The types of an index's columns.
pub fn index_types(table: &TableInfo, index: &IndexInfo) -> Vec<FieldType> {
    index.columns.iter().map(|part| table.columns[part.offset].field_type.clone()).collect()
}

fn handle_types(table: &TableInfo) -> Vec<FieldType> {
    match table.handle() {
        HandleKind::RowId | HandleKind::IntColumn(_) => vec![FieldType::int()],
        HandleKind::Common(index) => index_types(table, index),
    }
}

/// One range per row; neighbouring integers share one.
pub fn place_ranges(places: &[RowPlace]) -> KeyRanges {
    let mut out = KeyRanges::new();
    let mut last_int = None;
    for RowPlace { table, handle } in places {
        let key = physical_key::row_key(*table, handle);
        let end = key.next();
        let here = if let Handle::Int(value) = handle { Some((*table, *value)) } else { None };
        match (here, last_int, out.last_mut()) {
            (Some((table, value)), Some((last_table, last)), Some(range))
                if table == last_table && Some(value) == i64::checked_add(last, 1) =>
            {
                range.end = end;
            }
            _ => out.push(key..end),
        }
        last_int = here;
    }
    out
}

/// All entries of an index whose values begin with `values` (as encoded).
pub fn physical_index_prefix_range(table: PhysicalTableId, index: IndexId, values: &[u8]) -> Range<Key> {
    let mut start = physical_key::index_prefix(table, index).into_bytes();
    start.extend_from_slice(values);
    let start = Key::new(start);
    let end = start.prefix_next();
    start..end
}

/// A TIMESTAMP is stored in UTC, whatever the session's time zone is.
pub(crate) fn stored(value: &Datum, field_type: &FieldType, time_zone: &TimeZone) -> Datum {
    match value {
        Datum::Time(time) if field_type.code == TypeCode::Timestamp => {
            Datum::Time(time_zone.local_to_timestamp(*time).unwrap_or(*time))
        }
        other => other.clone(),
    }
}

fn encoded_ranges(
    prefix: Key,
    ranges: &[KeyRange],
    types: &[FieldType],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    let convert = |values: &[Datum]| -> Vec<Datum> {
        values.iter().zip(types).map(|(value, field_type)| stored(value, field_type, time_zone)).collect()
    };
    let encode = |range: &KeyRange| -> Result<Range<Key>, ReadError> {
        let (low, high) =
            KeyRange { low: convert(&range.low), high: convert(&range.high), ..*range }.encode(types)?;
        let key = |values: &[u8]| Key::new([prefix.as_bytes(), values].concat());
        Ok(key(&low)..high.map_or_else(|| prefix.prefix_next(), |high| key(&high)))
    };
    let mut out = KeyRanges::with_capacity(ranges.len());
    let other_passes = timestamps::other_passes(ranges, types, time_zone);
    for range in ranges.iter().chain(&other_passes) {
        let Some(mut range) = timestamps::without_gaps(range, types, time_zone) else { continue };
        let holes = timestamps::cover_passes(&mut range, types, time_zone);
        let mut holes = holes.iter().map(&encode).collect::<Result<Vec<_>, _>>()?;
        holes.sort_by(|a, b| a.start.cmp(&b.start));
        let Range { mut start, end } = encode(&range)?;
        for hole in holes.into_iter().filter(|hole| hole.start < hole.end) {
            if start < hole.start {
                out.push(start.clone()..hole.start.min(end.clone()));
            }
            start = start.max(hole.end);
        }
        if start < end {
            out.push(start..end);
        }
    }
    // Ranges arrive in the order of local times.
    if types.iter().any(|own| own.code == TypeCode::Timestamp) {
        out.retain(|range| range.start < range.end);
        out.sort_by(|a, b| a.start.cmp(&b.start));
        // Conditions can name both passes of a local time, and no row may be read twice.
        out.dedup_by(|next, kept| {
            let overlaps = next.start < kept.end;
            if overlaps && kept.end < next.end {
                kept.end = next.end.clone();
            }
            overlaps
        });
    }
    Ok(out)
}

/// How integer handles compare as values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IntOrder {
    Signed,
    /// The bits of large values are negative handles, whose keys come first.
    Unsigned,
}

fn int_ranges(table: PhysicalTableId, ranges: &[KeyRange], order: IntOrder) -> KeyRanges {
    let spans = ranges.iter().flat_map(|range| handle_spans(range, 0, order)).flatten();
    spans.map(|(first, last)| int_range(table, first, last)).collect()
}

/// The first and last handle that the bounds at position `at` admit, ascending by value: up to `i64::MAX`, and then
/// among the handles whose sign bit is the value's top bit.
fn handle_spans(range: &KeyRange, at: usize, order: IntOrder) -> [Option<(i64, i64)>; 2] {
    // `i128` holds both kinds of values in one order.
    let (min, max) = match order {
        IntOrder::Signed => (i128::from(i64::MIN), i128::from(i64::MAX)),
        IntOrder::Unsigned => (0, i128::from(u64::MAX)),
    };
    let low = match range.low.get(at).and_then(integer) {
        // No bound, or one below all values.
        None => min,
        Some(value) if range.low_inclusive => value.max(min),
        Some(value) => value.saturating_add(1).max(min),
    };
    let high = match range.high.get(at).map(integer) {
        None => max,
        // Nothing is at or below NULL in a key.
        Some(None) => return [None, None],
        Some(Some(value)) if range.high_inclusive => value.min(max),
        Some(Some(value)) => value.saturating_sub(1).min(max),
    };
    let signed_max = i128::from(i64::MAX);
    [(low, high.min(signed_max)), (low.max(signed_max + 1), high)]
        .map(|(first, last)| (first <= last).then_some((first as i64, last as i64)))
}

fn int_range(table: PhysicalTableId, low: i64, high: i64) -> Range<Key> {
    physical_key::row_key(table, &Handle::Int(low))..physical_key::row_key(table, &Handle::Int(high)).next()
}

fn integer(value: &Datum) -> Option<i128> {
    match value {
        Datum::Int(value) => Some(i128::from(*value)),
        Datum::UInt(value) => Some(i128::from(*value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: PhysicalTableId = PhysicalTableId(1);

    fn handles(ranges: &[KeyRange], order: IntOrder) -> Vec<(i64, i64)> {
        int_ranges(TABLE, ranges, order)
            .into_iter()
            .map(|range| {
                let start = physical_key::decode_row_key(range.start.as_bytes()).unwrap().1;
                let end = range.end.into_bytes();
                let end = physical_key::decode_row_key(end.strip_suffix(&[0]).unwrap()).unwrap().1;
                match (start, end) {
                    (Handle::Int(start), Handle::Int(end)) => (start, end),
                    other => panic!("{other:?}"),
                }
            })
            .collect()
    }

    fn range(low: Datum, low_inclusive: bool, high: Datum, high_inclusive: bool) -> KeyRange {
        KeyRange { low: vec![low], low_inclusive, high: vec![high], high_inclusive }
    }

    #[test]
    fn signed_handles() {
        let all = (i64::MIN, i64::MAX);
        assert_eq!(handles(&[KeyRange::full()], IntOrder::Signed), [all]);
        assert_eq!(handles(&[KeyRange::not_null()], IntOrder::Signed), [all]);
        let int = Datum::Int;
        assert_eq!(handles(&[range(int(1), true, int(5), false)], IntOrder::Signed), [(1, 4)]);
        assert_eq!(handles(&[range(int(1), false, int(2), false)], IntOrder::Signed), []);
        assert_eq!(handles(&[range(int(i64::MAX), false, int(i64::MAX), true)], IntOrder::Signed), []);
        assert_eq!(handles(&[KeyRange::point(vec![Datum::Null])], IntOrder::Signed), []);
    }

    #[test]
    fn unsigned_handles_continue_where_the_sign_bit_turns() {
        let uint = Datum::UInt;
        let border = i64::MAX as u64;
        assert_eq!(
            handles(&[range(uint(1), true, uint(u64::MAX), true)], IntOrder::Unsigned),
            [(1, i64::MAX), (i64::MIN, -1)]
        );
        assert_eq!(
            handles(&[range(uint(border), true, uint(border + 1), true)], IntOrder::Unsigned),
            [(i64::MAX, i64::MAX), (i64::MIN, i64::MIN)]
        );
        assert_eq!(
            handles(&[range(uint(border), false, uint(border + 3), false)], IntOrder::Unsigned),
            [(i64::MIN, i64::MIN + 1)]
        );
    }

    #[test]
    fn neighbouring_handles_share_a_range() {
        let place = |handle| RowPlace { table: TABLE, handle };
        let ranges = place_ranges(&[3, 4, 5, 7, 9, 10].map(Handle::Int).map(place));
        let expect = [(3, 5), (7, 7), (9, 10)].map(|(low, high)| int_range(TABLE, low, high));
        assert_eq!(ranges, expect);
        let common = [b"a".as_slice(), b"b"].map(|bytes| place(Handle::Common(bytes.into())));
        assert_eq!(place_ranges(&common).len(), 2);
        let other = RowPlace { table: PhysicalTableId(2), handle: Handle::Int(4) };
        assert_eq!(place_ranges(&[place(Handle::Int(3)), other]).len(), 2, "rows of two partitions");
    }
}
