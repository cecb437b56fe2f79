//! Compatibility between two versions of one table.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, IndexInfo, SchemaState, TableInfo};
use tidewater_types::FieldType;

/// Whether transactions may keep using `old` while others use `new`, the version that directly follows it.
///
/// The fields that may differ are listed, so a new table property requires an exclusive lock by default.
pub(crate) fn can_coexist(old: &TableInfo, new: &TableInfo) -> bool {
    let keeps_values = |column: &ColumnInfo| {
        old.column_by_id(column.id).filter(|before| before.state.is_public()).is_none_or(|before| {
            before.name == column.name
                && before.generated_expr == column.generated_expr
                && before.is_auto_increment() == column.is_auto_increment()
                && before.field_type.is_not_null() == column.field_type.is_not_null()
                && before.field_type
                    == FieldType { flags: before.field_type.flags, ..column.field_type.clone() }
        })
    };
    let expected = TableInfo {
        columns: new.columns.clone(),
        indices: new.indices.clone(),
        comment: new.comment.clone(),
        max_column_id: new.max_column_id,
        max_index_id: new.max_index_id,
        update_ts: new.update_ts,
        // Steps that remove partitions also set `writes_wait`.
        partition: new.partition.clone(),
        partition_change: new.partition_change.clone(),
        change_log: new.change_log,
        global_indexes_as: new.global_indexes_as,
        ..old.clone()
    };
    expected == *new && new.public_columns().all(keeps_values)
}

/// Returns the definition with which to read a snapshot that was taken when the table was `old`: `new`, without the
/// indexes built since. Returns `None` if the rows have been rewritten or moved.
pub fn for_older_snapshot(old: &TableInfo, new: &Arc<TableInfo>) -> Option<Arc<TableInfo>> {
    let has = |table: &TableInfo, column: &ColumnInfo| {
        table.column_by_id(column.id).is_some_and(|own| own.state.is_public())
    };
    // A column whose type changed has a new id, and no default for the rows that were written before.
    let lost_column = old.visible_columns().any(|column| !has(new, column));
    let lacks_values = |column: &ColumnInfo| {
        let has_default = column.origin_default.is_some() || column.origin_default_bytes.is_some();
        let may_have_values =
            lost_column || column.field_type.is_not_null() || column.default_value.is_some();
        !has(old, column) && (column.generated_stored || (!has_default && may_have_values))
    };
    let places: BTreeSet<_> = new.physical_tables().collect();
    if new.visible_columns().any(lacks_values) || !old.physical_tables().all(|place| places.contains(&place))
    {
        return None;
    }
    let is_new = |index: &IndexInfo| {
        index.state.is_public() && old.index_by_id(index.id).is_none_or(|before| !before.state.is_public())
    };
    let mut table = Arc::clone(new);
    if new.indices.iter().any(is_new) {
        for index in Arc::make_mut(&mut table).indices.iter_mut().filter(|index| is_new(index)) {
            index.state = SchemaState::WriteReorg;
        }
    }
    Some(table)
}
