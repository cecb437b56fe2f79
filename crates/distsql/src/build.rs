//! From plan nodes to readers.

use std::collections::BTreeMap;

use tidewater_catalog::{HandleKind, IndexInfo, TableInfo};
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_executor::{BoxedOperator, ExecError};
use tidewater_plan::{KeyRange, PhysicalPlan, PointAccess, TableSource, key_offsets};
use tidewater_types::Datum;

use crate::context::ReadContext;
use crate::error::ReadError;
use crate::key_ranges::{KeyRanges, physical_index_ranges, physical_row_ranges};
use crate::lookup::IndexLookUpReader;
use crate::point::PointReader;
use crate::reader::{CopReader, stored_in};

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
    let time_zone = &ctx.exec.eval.time_zone;
    Ok(Some(match plan {
        PhysicalPlan::TableReader(node) => {
            let offsets = key_offsets(&node.table.info, &clustered_key(&node.table.info));
            let ranges = in_partitions(ctx, &node.table, &offsets, keys, |stored_in, values| {
                physical_row_ranges(&node.table.info, stored_in, values, time_zone)
            })?;
            Box::new(CopReader::table(ctx, node, Some(ranges))?)
        }
        PhysicalPlan::IndexReader(node) => {
            let index = &node.scan.index;
            let ranges = in_partitions(ctx, &node.table, &offsets_of(index), keys, |stored_in, values| {
                physical_index_ranges(&node.table.info, index, stored_in, values, time_zone)
            })?;
            Box::new(CopReader::index(ctx, node, Some(ranges))?)
        }
        PhysicalPlan::IndexLookUp(node) => {
            let index = &node.index_scan.index;
            let ranges = in_partitions(ctx, &node.table, &offsets_of(index), keys, |stored_in, values| {
                physical_index_ranges(&node.table.info, index, stored_in, values, time_zone)
            })?;
            Box::new(IndexLookUpReader::new(ctx, node, Some(ranges))?)
        }
        _ => return Ok(None),
    }))
}

/// The ranges of some keys, whose columns are at `offsets`: each in the one partition where it can be, if its values
/// tell, and else in all that are read.
fn in_partitions(
    ctx: &ReadContext,
    table: &TableSource,
    offsets: &[usize],
    keys: &[Vec<Datum>],
    ranges_in: impl Fn(&[PhysicalTableId], &[KeyRange]) -> Result<KeyRanges, ReadError>,
) -> Result<KeyRanges, ExecError> {
    let width = keys.first().map_or(0, Vec::len).min(offsets.len());
    let offsets = &offsets[..width];
    if table.partitions.is_none() || !table.is_assigned_by(offsets) {
        let values: Vec<KeyRange> = keys.iter().cloned().map(KeyRange::point).collect();
        return Ok(sorted(ranges_in(&stored_in(table, ctx)?, &values)?));
    }
    let mut by_partition: BTreeMap<PhysicalTableId, Vec<KeyRange>> = BTreeMap::new();
    for key in keys {
        let known: Vec<(usize, Datum)> = offsets.iter().copied().zip(key.iter().cloned()).collect();
        let partition = table.physical_table_of(&known, &ctx.exec.eval).map_err(ExecError::leaf)?;
        if let Some(partition) = partition {
            by_partition.entry(partition).or_default().push(KeyRange::point(key.clone()));
        }
    }
    let mut ranges = KeyRanges::new();
    for (partition, values) in by_partition {
        ranges.append(&mut ranges_in(&[partition], &values)?);
    }
    Ok(sorted(ranges))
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
