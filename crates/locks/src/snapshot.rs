//! Tables that changed after a transaction took its snapshot, but before it first used them.
//!
//! Such a snapshot has no entries in new indexes and no rows in rewritten storage. A statement that writes moves to a
//! later timestamp. A plain read must keep its snapshot, so it uses a definition that fits. Where neither is possible,
//! the statement fails with error 1412, as in MySQL.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::TableId;
use tidewater_ddl::for_older_snapshot;
use tidewater_statement::Planned;
use tidewater_types::{ErrorCode, SqlError};

use crate::plan_tables::TableUse;

/// Whether one of these table versions did not exist yet in the schema `then`.
pub fn has_newer_tables(tables: &[TableUse<'_>], then: &InfoSchema) -> bool {
    tables.iter().any(|(table, _)| is_newer(table, then))
}

/// Fails with error 1412 unless these table versions can read a snapshot from the time of the schema `then`.
pub fn require_readable(tables: &[TableUse<'_>], then: &InfoSchema) -> Result<(), SqlError> {
    for (table, _) in tables.iter().filter(|(table, _)| is_newer(table, then)) {
        let old = then.table_by_id(table.id).filter(|old| !has_new_foreign_key(old, table));
        let readable = old.and_then(|old| for_older_snapshot(old, table));
        if !readable.is_some_and(|readable| Arc::ptr_eq(&readable, table)) {
            return Err(definition_changed());
        }
    }
    Ok(())
}

/// Returns the table versions with which a query must be planned again to read a snapshot from the time of the schema
/// `then`; none if the plan fits. `is_dirty` says whether the transaction has written to a table.
pub fn snapshot_versions(
    planned: &Planned,
    then: &InfoSchema,
    is_dirty: impl Fn(TableId) -> bool,
) -> Result<Vec<Arc<TableInfo>>, SqlError> {
    let read = planned.plan.traits.stored_tables.iter().filter_map(|id| planned.schema.table_by_id(*id));
    let mut versions = Vec::new();
    for table in read.filter(|table| is_newer(table, then)) {
        let old = then.table_by_id(table.id).ok_or_else(definition_changed)?;
        match for_older_snapshot(old, table) {
            Some(readable) if Arc::ptr_eq(&readable, table) => {}
            Some(readable) => versions.push(readable),
            // The old rows are kept for as long as the snapshot, but cannot be merged with rows in the new format.
            None if has_same_names(old, table) && !is_dirty(table.id) => versions.push(Arc::clone(old)),
            None => return Err(definition_changed()),
        }
    }
    Ok(versions)
}

fn is_newer(table: &TableInfo, than: &InfoSchema) -> bool {
    table.is_base_table()
        && !table.id.is_temporary()
        && table.update_ts > than.table_by_id(table.id).map_or(0, |old| old.update_ts)
}

/// A child that was written before its key existed has not locked its parent, and the snapshot may lack it.
fn has_new_foreign_key(old: &TableInfo, new: &TableInfo) -> bool {
    new.foreign_keys.iter().any(|key| old.foreign_keys.iter().all(|earlier| earlier.id != key.id))
}

fn has_same_names(old: &TableInfo, new: &TableInfo) -> bool {
    old.name == new.name
        && old
            .visible_columns()
            .map(|column| &column.name)
            .eq(new.visible_columns().map(|column| &column.name))
}

fn definition_changed() -> SqlError {
    SqlError::with(ErrorCode::TableDefChanged, &[])
}
