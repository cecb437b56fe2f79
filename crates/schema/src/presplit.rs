//! The initial regions of a new table.

use std::collections::BTreeSet;

use tidewater_catalog::TableInfo;
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, TableId, physical_key};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_txn;
use tidewater_sysvars::ScatterNew;
use tidewater_types::{Datum, SqlError};

use crate::host::{SchemaHost, TableRegions};
use crate::scatter::scatter_regions;

/// Partitions of a table that tests cut into tiny regions.
const TINY_SPLIT_MAX: usize = 3;
/// Cuts of PRE_SPLIT_REGIONS in all partitions together.
const BORDERS_MAX: usize = 8192;

/// Cuts a new table into regions, as the settings say. Tests run every statement over many small ones.
pub(crate) async fn split_new_table(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    table: TableId,
) -> Result<(), SqlError> {
    if table.is_temporary() {
        return Ok(());
    }
    let schema = cx.schema();
    // Another statement may have dropped it already.
    let Some(info) = schema.table_by_id(table) else { return Ok(()) };
    let mut keys: Vec<Key> = info.physical_tables().map(physical_key::table_prefix).collect();
    keys.extend(shard_borders(info, info.physical_tables()));
    let is_spread = info.pre_split_regions > 0 || !matches!(cx.vars.hot.scatter_new, ScatterNew::No);
    match host.table_regions() {
        TableRegions::Shared if !is_spread => return Ok(()),
        TableRegions::Shared | TableRegions::Separate => {
            split_at(cx, table, keys).await;
            return Ok(());
        }
        TableRegions::Tiny => {}
    }
    for physical in info.physical_tables().take(TINY_SPLIT_MAX) {
        keys.push(physical_key::row_prefix(physical));
        for handle in [2, 3, 5, 8, 13, 50, 100, 1000] {
            keys.push(physical_key::row_key(physical, &Handle::Int(handle)));
        }
        for index in 1..=3 {
            keys.push(physical_key::index_prefix(physical, IndexId(index)));
        }
    }
    let new = cx.services.client.split_regions(keys).await.map_err(|error| from_txn(&error))?;
    scatter_new_table(cx, table, &new).await;
    Ok(())
}

/// Applies PRE_SPLIT_REGIONS to the partitions that ALTER TABLE has added or truncated.
pub(crate) async fn split_new_partitions(cx: &StatementContext, old: &TableInfo) {
    let schema = cx.services.schema();
    let Some(info) = schema.table_by_id(old.id).filter(|info| info.pre_split_regions > 0) else { return };
    let known: BTreeSet<_> = old.physical_tables().collect();
    let places: Vec<_> = info.physical_tables().filter(|place| !known.contains(place)).collect();
    if places.is_empty() {
        return;
    }
    let mut keys: Vec<Key> = places.iter().copied().map(physical_key::table_prefix).collect();
    keys.extend(shard_borders(info, places));
    split_at(cx, old.id, keys).await;
}

async fn split_at(cx: &StatementContext, table: TableId, keys: Vec<Key>) {
    match cx.services.client.split_regions(keys).await {
        Ok(new) => scatter_new_table(cx, table, &new).await,
        // The table is there in any case, only less well spread.
        Err(error) => tracing::warn!(%error, table = table.0, "failed to split a region for a new table"),
    }
}

async fn scatter_new_table(cx: &StatementContext, table: TableId, regions: &[u64]) {
    let group = match cx.vars.hot.scatter_new {
        ScatterNew::No => return,
        ScatterNew::ByTable => table.0.to_string(),
        ScatterNew::Together => String::new(),
    };
    scatter_regions(cx, regions, group).await;
}

/// PRE_SPLIT_REGIONS: the keys between the shards of a table's rows.
fn shard_borders(table: &TableInfo, places: impl IntoIterator<Item = PhysicalTableId>) -> Vec<Key> {
    let Some(sharding) = table.auto_random().or(table.row_id_sharding()) else { return Vec::new() };
    let handle = |number: u64| {
        let Some(column) = table.auto_increment_column().filter(|_| table.is_common_handle) else {
            return Some(Handle::Int(number as i64));
        };
        let (value, mut key) = (
            if column.field_type.is_unsigned() { Datum::UInt(number) } else { Datum::Int(number as i64) },
            Vec::new(),
        );
        tidewater_codec::datum::encode_key_datum(&value, &column.field_type, &mut key).ok()?;
        Some(Handle::Common(key.into()))
    };
    let handles: Vec<_> = sharding.borders(table.pre_split_regions).filter_map(handle).collect();
    places
        .into_iter()
        .flat_map(|place| handles.iter().map(move |handle| physical_key::row_key(place, handle)))
        .take(BORDERS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::build;

    #[test]
    fn sharded_tables_are_split_evenly() {
        let table = build("CREATE TABLE t (a INT) SHARD_ROW_ID_BITS = 4 PRE_SPLIT_REGIONS = 2");
        let key = |quarter: i64| physical_key::row_key(table.id.unpartitioned(), &Handle::Int(quarter << 61));
        assert_eq!(shard_borders(&table, table.physical_tables()), [1, 2, 3].map(key));
        assert_eq!(shard_borders(&build("CREATE TABLE t (a INT)"), table.physical_tables()), []);
    }
}
