//! Reduces a table definition to what MySQL accepts and a replica should have.

use tidewater_catalog::{Caching, TableInfo};
use tidewater_types::{Collation, FieldType, TypeCode};

pub(super) fn portable(table: &TableInfo) -> TableInfo {
    // Expired rows arrive as deletes, so a replica must not expire them itself.
    let mut table =
        TableInfo { ttl: None, placement_policy: None, caching: Caching::default(), ..table.clone() };
    table.foreign_keys.retain(|key| key.state.is_public());
    table.checks.retain(|check| check.state.is_public());
    table.indices.retain(|index| {
        index.state.is_public() && index.condition.is_none() && index.vector_metric().is_none()
    });
    // MySQL has neither global indexes nor default list partitions. The keys matter more than the partitions.
    if table.indices.iter().any(|index| index.global && index.unique)
        || table.partitions().iter().any(|partition| partition.is_default())
    {
        table.partition = None;
    }
    table.indices.iter_mut().for_each(|index| index.global = false);
    for partition in table.partition.iter_mut().flat_map(|info| &mut info.definitions) {
        partition.placement_policy = None;
    }
    for column in &mut table.columns {
        if column.default_sequence.take().is_some() || column.field_type.is_vector() {
            (column.default_value, column.default_bytes, column.default_is_expr) = (None, None, false);
        }
        if column.field_type.is_vector() {
            let blob = FieldType::new(TypeCode::LongBlob).with_collation(Collation::Binary);
            column.field_type = if column.field_type.is_not_null() { blob.not_null() } else { blob };
        }
    }
    table
}
