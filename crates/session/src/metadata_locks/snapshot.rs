//! Tables that changed after a transaction took its snapshot, but before it first used them.
//!
//! Such a snapshot has no entries in new indexes and no rows in rewritten storage. A statement that writes moves to a
//! later timestamp. A plain read must keep its snapshot, so it uses a definition that fits. Where neither is possible,
//! the statement fails with error 1412, as in MySQL.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_ddl::for_older_snapshot;
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, SqlError};

use super::tables::TableUse;
use crate::context::Statement;
use crate::dml::DmlError;
use crate::error::{SCHEMA_CHANGED, sql_error};
use crate::query::Planned;
use crate::session::Session;

/// Whether the transaction's writes may read at a time before one of these table versions of `schema` existed.
pub(super) fn precedes(session: &Session, schema: &Arc<InfoSchema>, tables: &[TableUse<'_>]) -> bool {
    session.transaction.current.as_ref().is_some_and(|open| {
        !Arc::ptr_eq(&open.writer_schema, schema)
            && tables.iter().any(|(table, _)| is_newer(table, &open.writer_schema))
    })
}

/// Makes a statement that writes read at a time that fits its tables.
pub(super) async fn advance(session: &mut Session, tables: &[TableUse<'_>]) -> Result<(), DmlError> {
    let (current, can_restart) = (session.env.db.schema(), !session.transaction.is_active(&session.env));
    let open = session.transaction.writing()?;
    if open.is_pessimistic() {
        open.txn.refresh_for_update_ts().await?;
        open.writer_schema = current;
        // The calling statement has read rows at the earlier time, so it has to start again.
        return match session.env.statement.is_within_writer() {
            true => Err(DmlError::Leaf(Box::new(sql_error(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED)))),
            false => Ok(()),
        };
    }
    if can_restart {
        return Err(TxnError::CommitRefused { reason: SCHEMA_CHANGED.to_owned() }.into());
    }
    for (table, _) in tables.iter().filter(|(table, _)| is_newer(table, &open.writer_schema)) {
        let readable =
            open.writer_schema.table_by_id(table.id).and_then(|old| for_older_snapshot(old, table));
        if !readable.is_some_and(|readable| Arc::ptr_eq(&readable, table)) {
            return Err(definition_changed().into());
        }
    }
    Ok(())
}

/// Returns `planned` if it can read the transaction's snapshot, and otherwise a plan that can.
pub(super) fn plan_read(
    session: &mut Session,
    context: &Statement,
    planned: Planned,
    plan: impl FnOnce(&mut Session, &Statement) -> Result<Planned, SqlError>,
) -> Result<Planned, SqlError> {
    let Some(open) = &session.transaction.current else { return Ok(planned) };
    let Some(then) = open.view_schema().filter(|then| !Arc::ptr_eq(then, &planned.schema)) else {
        return Ok(planned);
    };
    let read = planned.plan.traits.stored_tables.iter().filter_map(|id| planned.schema.table_by_id(*id));
    let mut versions = Vec::new();
    for table in read.filter(|table| is_newer(table, then)) {
        let old = then.table_by_id(table.id).ok_or_else(definition_changed)?;
        match for_older_snapshot(old, table) {
            Some(readable) if Arc::ptr_eq(&readable, table) => {}
            Some(readable) => versions.push(readable),
            // The old rows are kept for as long as the snapshot, but cannot be merged with rows in the new format.
            None if has_same_names(old, table) && !open.is_dirty(table.id) => versions.push(Arc::clone(old)),
            None => return Err(definition_changed()),
        }
    }
    if versions.is_empty() {
        return Ok(planned);
    }
    let stored = session.transaction.temporary.below(planned.base.schema);
    session.transaction.metadata.snapshot_schema =
        Some(session.env.db.ddl().metadata_locks().with_versions(&stored, versions));
    let planned = plan(session, context);
    session.transaction.metadata.snapshot_schema = None;
    planned.map_err(|_| definition_changed())
}

fn is_newer(table: &TableInfo, than: &InfoSchema) -> bool {
    table.is_base_table()
        && !table.id.is_temporary()
        && table.update_ts > than.table_by_id(table.id).map_or(0, |old| old.update_ts)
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
