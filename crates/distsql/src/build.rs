//! From plan nodes to readers.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_catalog::{HandleKind, IndexInfo, TableInfo};
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_executor::{BoxedOperator, ExecError};
use tidewater_plan::{KeyRange, PhysicalPlan, PointAccess, TableSource, key_offsets};
use tidewater_types::{Datum, Decimal, FieldType, TypeCode};

use crate::by_key::KeyReader;
use crate::context::ReadContext;
use crate::key_ranges::KeyRanges;
use crate::locking::{ScanLocker, scanned_ranges};
use crate::lookup::IndexLookUpReader;
use crate::point::PointReader;
use crate::reader::{CopReader, encode_ranges, stored_in};
use crate::scan::Pairs;

/// The reader of a leaf: a point read, a table or index reader, or an index lookup; `None` for any other node.
pub fn build_reader(ctx: &ReadContext, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
    Ok(Some(match plan {
        PhysicalPlan::PointGet(node) => Box::new(PointReader::get(ctx, node)),
        PhysicalPlan::BatchPointGet(node) => Box::new(PointReader::batch(ctx, node)),
        PhysicalPlan::TableReader(node) => Box::new(CopReader::table(ctx, node, None)?),
        PhysicalPlan::IndexReader(node) => Box::new(CopReader::index(ctx, node, None)?),
        PhysicalPlan::IndexLookUp(node) => Box::new(IndexLookUpReader::new(ctx, node, None)?),
        _ => return Ok(None),
    }))
}

/// The reader of a leaf below an index join, restricted to rows whose key begins with one of `keys`.
pub fn build_lookup_reader(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: &[Vec<Datum>],
) -> Result<Option<BoxedOperator>, ExecError> {
    let Some(ranges) = scanned_ranges(ctx, plan, Some(keys))? else { return Ok(None) };
    range_reader(ctx, plan, (ranges, None), true, None)
}

/// The reader of a scan over the given ranges instead of its own. `is_lookup` marks the ranges of an index join.
pub(crate) fn range_reader(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    (ranges, pairs): (KeyRanges, Option<Pairs>),
    is_lookup: bool,
    locker: Option<Arc<dyn ScanLocker>>,
) -> Result<Option<BoxedOperator>, ExecError> {
    Ok(Some(match plan {
        PhysicalPlan::TableReader(node) => {
            match is_lookup.then(|| KeyReader::new(ctx, node, &ranges)).flatten() {
                Some(reader) => Box::new(reader),
                None => Box::new(CopReader::table_over(ctx, node, ranges, pairs)?),
            }
        }
        PhysicalPlan::IndexReader(node) => Box::new(CopReader::index_over(ctx, node, ranges, pairs)?),
        PhysicalPlan::IndexLookUp(node) => {
            Box::new(IndexLookUpReader::over(ctx, node, ranges, pairs)?.reporting_to(locker))
        }
        _ => return Ok(None),
    }))
}

/// The ranges of some keys of an index, or of the table's own order: each in the one partition where it can be, if its
/// values tell, and else in all that are read.
pub(crate) fn lookup_ranges(
    ctx: &ReadContext,
    table: &TableSource,
    index: Option<&IndexInfo>,
    keys: &[Vec<Datum>],
) -> Result<KeyRanges, ExecError> {
    let offsets = index.map_or_else(|| key_offsets(&table.info, &clustered_key(&table.info)), offsets_of);
    let width = keys.first().map_or(0, Vec::len).min(offsets.len());
    let offsets = &offsets[..width];
    // A table without a key of its own has numbers for one.
    let last =
        offsets.last().map_or_else(FieldType::int, |offset| table.info.columns[*offset].field_type.clone());
    let can_exist = |key: &&Vec<Datum>| {
        key.iter().zip(offsets).all(|(value, offset)| fits(value, &table.info.columns[*offset].field_type))
    };
    let values: Vec<KeyRange> =
        keys.iter().filter(can_exist).filter_map(|key| range_of(key, &last)).collect();
    if table.partitions.is_none() || !table.is_assigned_by(offsets) || !values.iter().all(KeyRange::is_point)
    {
        return Ok(sorted(encode_ranges(ctx, table, index, &stored_in(table, ctx)?, &values)?));
    }
    let mut by_partition: BTreeMap<PhysicalTableId, Vec<KeyRange>> = BTreeMap::new();
    for key in values {
        let known: Vec<(usize, Datum)> = offsets.iter().copied().zip(key.low.iter().cloned()).collect();
        let partition = table.physical_table_of(&known, &ctx.exec.eval).map_err(ExecError::leaf)?;
        if let Some(partition) = partition {
            by_partition.entry(partition).or_default().push(key);
        }
    }
    let mut ranges = KeyRanges::new();
    for (partition, values) in by_partition {
        ranges.append(&mut encode_ranges(ctx, table, index, &[partition], &values)?);
    }
    Ok(sorted(ranges))
}

/// A decimal with more digits than its column has no key, and equals no row.
fn fits(value: &Datum, column: &FieldType) -> bool {
    match (value, u8::try_from(column.length), u8::try_from(column.decimals)) {
        (Datum::Decimal(value), Ok(precision @ 1..), Ok(scale)) if column.code == TypeCode::NewDecimal => {
            value.abs() <= Decimal::max_value(precision, scale)
        }
        _ => true,
    }
}

/// What a key stands for. Its last value may be a double for an integer column, and from 2^53 on several integers equal
/// one double.
fn range_of(key: &[Datum], last: &FieldType) -> Option<KeyRange> {
    let (Some((Datum::Double(value), before)), true) = (key.split_last(), last.is_integer()) else {
        return Some(KeyRange::point(key.to_vec()));
    };
    let (least, most): (i128, i128) =
        if last.is_unsigned() { (0, u64::MAX.into()) } else { (i64::MIN.into(), i64::MAX.into()) };
    if value.fract() != 0.0 || !(least as f64..=most as f64).contains(value) {
        return None;
    }
    // Half way to the next double, or one short of that where it rounds to the other.
    let end = |next: f64| {
        let (own, step) = (*value as i128, (next - value) as i128 / 2);
        let end = own + step - if (own + step) as f64 == *value { 0 } else { step.signum() };
        let end = end.clamp(least, most);
        [before, &[if last.is_unsigned() { Datum::UInt(end as u64) } else { Datum::Int(end as i64) }]]
            .concat()
    };
    Some(KeyRange {
        low: end(value.next_down()),
        low_inclusive: true,
        high: end(value.next_up()),
        high_inclusive: true,
    })
}

fn offsets_of(index: &IndexInfo) -> Vec<usize> {
    index.columns.iter().map(|part| part.offset).collect()
}

/// How the rows of a table are found by its own order.
fn clustered_key(table: &TableInfo) -> PointAccess {
    match table.handle() {
        HandleKind::Common(index) => PointAccess::CommonHandle(index.clone()),
        HandleKind::RowId | HandleKind::IntColumn(_) => PointAccess::Handle,
    }
}

/// Keys of a batch come in the order of the outer rows, and keys that differ may have equal sort keys.
fn sorted(mut ranges: KeyRanges) -> KeyRanges {
    ranges.sort_unstable_by(|left, right| left.start.cmp(&right.start));
    let mut last_end = Key::default();
    ranges.retain(|range| {
        let is_new = range.start >= last_end;
        if is_new {
            last_end = range.end.clone();
        }
        is_new
    });
    ranges
}
