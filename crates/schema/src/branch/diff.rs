//! `DIFF`: what a branch has changed since it was cloned. It reads only the keys that the branch has written.

use std::ops::ControlFlow;
use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::internal::{Branch, BranchTable};
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::{StartTs, physical_key};
use tidewater_ddl::table_layout;
use tidewater_parser::ast::ObjectName;
use tidewater_statement::error::{from_ddl, from_exec, from_table, from_txn, sql_error};
use tidewater_statement::{ResultTable, Row, StatementContext, text, text_type};
use tidewater_txn::Snapshot;
use tidewater_txn::internal::branch::changes;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TypeFlags};

use super::find;
use crate::lookup::base_table;
use crate::materialized::is_same_row;

const RESULT_BYTES_MAX: usize = 64 << 20;

/// A row before and after, in the order of the public columns, and the size of both when stored.
struct RowChange {
    old: Option<Row>,
    new: Option<Row>,
    bytes: usize,
}

pub(super) async fn of_database(cx: &StatementContext, name: &str) -> Result<ResultTable, SqlError> {
    cx.privileges.check_database(&name.to_lowercase(), Rights::SELECT)?;
    let (snapshot, schema) = present(cx).await?;
    let (_, branch) = find(cx, &schema, name)?;
    let tables: Vec<Arc<TableInfo>> = schema.tables(name).cloned().collect();
    let is_gone = |old: &&BranchTable| tables.iter().all(|table| table.id != old.id);
    let mut gone: Vec<&BranchTable> = branch.tables.iter().filter(is_gone).collect();
    let mut rows = Vec::new();
    for table in &tables {
        let mut counts = None;
        let state = if let Some(old) = comparable(&branch, table) {
            if !old.storage.is_empty() {
                let counts = counts.insert([0; 3]);
                let mut count = |change: RowChange| {
                    counts[usize::from(change.old.is_some()) + usize::from(change.new.is_none())] += 1;
                    ControlFlow::Continue(())
                };
                visit(cx, &snapshot, table, &mut count).await?;
            }
            if table.update_ts == branch.create_ts { "same" } else { "altered" }
        } else if let Some(position) = gone.iter().position(|old| old.name == table.name) {
            gone.remove(position);
            "replaced"
        } else if branch.tables.iter().any(|old| old.id == table.id) {
            "replaced"
        } else {
            "created"
        };
        rows.push((&table.name, state, counts));
    }
    rows.extend(gone.into_iter().map(|old| (&old.name, "dropped", None)));
    rows.sort_by_key(|(name, ..)| *name);
    let rows = rows.into_iter().map(|(name, state, counts): (_, _, Option<[u64; 3]>)| {
        let counts = [0, 1, 2].map(|kind| counts.map_or(Datum::Null, |counts| Datum::UInt(counts[kind])));
        [text(name.as_str()), text(state)].into_iter().chain(counts).collect()
    });
    let mut columns = vec![("Table", text_type()), ("Definition", text_type())];
    columns.extend(["Inserted", "Updated", "Deleted"].map(|name| (name, FieldType::uint())));
    Ok(ResultTable::new(&columns, rows.collect()))
}

pub(super) async fn of_table(
    cx: &StatementContext,
    name: &ObjectName,
    limit: Option<u64>,
) -> Result<ResultTable, SqlError> {
    let home = cx.database_name(name.schema.as_deref())?;
    cx.privileges.check_table(&home.to_lowercase(), &name.name.lower(), Rights::SELECT, "SELECT")?;
    let (snapshot, schema) = present(cx).await?;
    let (database, branch) = find(cx, &schema, &home)?;
    let table = base_table(&schema, &database, name)?;
    let Some(cloned) = comparable(&branch, &table).filter(|old| !old.storage.is_empty()) else {
        let message = format!(
            "Cannot compare table '{}' with the parent: it was created, truncated, rebuilt or repartitioned in the \
             branch",
            table.name
        );
        return Err(sql_error(ErrorCode::NotSupportedYet, message));
    };
    // The old rows are the parent's. They may have been masked in the branch before the account got access to it.
    cx.privileges.check_table(branch.parent.lower(), cloned.name.lower(), Rights::SELECT, "SELECT")?;
    let (mut rows, mut bytes, mut left) = (Vec::new(), 0, limit.unwrap_or(u64::MAX));
    let mut add = |change: RowChange| {
        if left == 0 || bytes > RESULT_BYTES_MAX {
            return ControlFlow::Break(());
        }
        (left, bytes) = (left - 1, bytes + change.bytes);
        let is_update = change.old.is_some() && change.new.is_some();
        let kinds = if is_update { ["old", "new"] } else { ["deleted", "inserted"] };
        for (kind, row) in kinds.into_iter().zip([change.old, change.new]) {
            let Some(mut row) = row else { continue };
            row.insert(0, text(kind));
            bytes += size_of_val(&row[..]);
            rows.push(row);
        }
        ControlFlow::Continue(())
    };
    visit(cx, &snapshot, &table, &mut add).await?;
    if bytes > RESULT_BYTES_MAX {
        let message = format!("The difference is larger than {} MiB; use LIMIT", RESULT_BYTES_MAX >> 20);
        return Err(sql_error(ErrorCode::UnknownError, message));
    }
    let mut columns = vec![("Change", text_type())];
    for column in table.public_columns() {
        // An old row can lack a column.
        let mut field_type = column.field_type.clone();
        field_type.flags.remove(TypeFlags::NOT_NULL);
        columns.push((column.name.as_str(), field_type));
    }
    Ok(ResultTable::new(&columns, rows))
}

async fn present(cx: &StatementContext) -> Result<(Snapshot, Arc<InfoSchema>), SqlError> {
    let now = StartTs(cx.services.current_ts().await?);
    Ok((cx.services.client.snapshot(now), cx.services.ddl.schema_at(now).await.map_err(from_ddl)?))
}

/// Returns a table as it was cloned, if it is still stored in the same physical tables.
fn comparable<'b>(branch: &'b Branch, table: &TableInfo) -> Option<&'b BranchTable> {
    let old = branch.tables.iter().find(|old| old.id == table.id)?;
    (old.storage.is_empty() || table.physical_tables().eq(old.storage.iter().copied())).then_some(old)
}

async fn visit(
    cx: &StatementContext,
    snapshot: &Snapshot,
    table: &Arc<TableInfo>,
    visitor: &mut (dyn FnMut(RowChange) -> ControlFlow<()> + Send),
) -> Result<(), SqlError> {
    let layout = table_layout(table, &cx.eval.time_zone);
    let (physical_tables, width): (Vec<_>, _) =
        (table.physical_tables().collect(), table.public_columns().count());
    let scan = async move {
        for physical in physical_tables {
            let mut scan = changes(snapshot, physical_key::row_range(physical));
            while let Some(change) = scan.next().await.map_err(|error| from_txn(&error))? {
                let (_, handle) = physical_key::decode_row_key(change.key.as_bytes())
                    .map_err(|error| sql_error(ErrorCode::UnknownError, error.to_string()))?;
                let decode = |value: Option<&[u8]>| {
                    let row = value.map(|value| layout.decode_row(&handle, value)).transpose();
                    // The public columns come first.
                    row.map(|row| row.map(|row| row.into_iter().take(width).collect::<Row>()))
                        .map_err(from_table)
                };
                let stored = [change.base.as_deref(), change.value.as_deref()];
                let (old, new) = (decode(stored[0])?, decode(stored[1])?);
                let bytes = stored.iter().flatten().map(|value| value.len()).sum();
                if !is_same_row(old.as_ref(), new.as_ref())
                    && visitor(RowChange { old, new, bytes }).is_break()
                {
                    return Ok(());
                }
            }
        }
        Ok::<(), SqlError>(())
    };
    cx.interrupt.interruptible(scan).await.map_err(from_exec)?
}
