//! Validation of SUBPARTITION BY. The rows of a partition's subpartitions are stored together.

use std::collections::BTreeSet;

use tidewater_catalog::{PartitionInfo, TableInfo};
use tidewater_parser::ast::PartitionBy;
use tidewater_types::ErrorCode;

use super::{check_count, check_unique_keys, method_of, warn};
use crate::define::{DefineContext, check_identifier, refuse};
use crate::error::{DdlError, reject};

pub(super) fn check(
    ctx: &DefineContext<'_>,
    table: &TableInfo,
    info: &PartitionInfo,
    by: &PartitionBy,
) -> Result<(), DdlError> {
    let mut counts = by.partitions.iter().map(|partition| partition.subpartitions.len());
    let listed = counts.clone().max().unwrap_or(0);
    let (method, count) = match &by.subpartition {
        None if listed == 0 => return Ok(()),
        Some(clause) if !info.method.is_numbered() => clause,
        _ => return Err(refuse(ErrorCode::SubpartitionError, &[])),
    };
    let count = count.map_or(listed.max(1), |count| usize::try_from(count).unwrap_or(usize::MAX));
    if count == 0 {
        return Err(refuse(ErrorCode::NoPartsError, &[&"subpartitions"]));
    }
    if listed > 0 && counts.any(|own| own != count) {
        let message = "Wrong number of subpartitions defined, mismatch with previous setting";
        return Err(reject(ErrorCode::ParseError, message));
    }
    check_count(count.saturating_mul(by.partitions.len()))?;
    let mut names: BTreeSet<_> = by.partitions.iter().map(|partition| partition.name.lower()).collect();
    for (name, _) in by.partitions.iter().flat_map(|partition| &partition.subpartitions) {
        check_identifier(name)?;
        if !names.insert(name.lower()) {
            return Err(refuse(ErrorCode::SameNamePartition, &[&name.as_str()]));
        }
    }
    check_unique_keys(table, &method_of(ctx, table, method)?)?;
    warn(ctx, format!("Unsupported subpartitioning, only using {} partitioning", info.method.name()));
    Ok(())
}
