//! Statements on temporary tables. ALTER TABLE of a table that only its session knows copies the rows into a new one,
//! which takes its place.

use tidewater_catalog::{ColumnInfo, DbInfo, TableInfo, quote_identifier};
use tidewater_ddl::{AlterContext, plan_copy};
use tidewater_parser::ast::{self, AlterAction, ObjectName, TableOption};
use tidewater_parser::parse_one;
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, no_such_table, sql_error, tidb_error};
use tidewater_types::{ErrorCode, SqlError, TypeCode, TypeFlags};

use crate::define::Outcome;
use crate::host::{Fill, SchemaHost, TemporaryChange};
use crate::lookup::{define_context, writable_database};
use crate::zero_dates::ZeroDate;

/// The name of the new table while it is filled. No statement can make a table whose name ends in a blank.
pub(crate) const COPY: &str = "#sql-copy ";

/// `None` if the session has no table of this name.
pub(crate) async fn alter_temporary_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &ObjectName,
    actions: &[AlterAction],
) -> Result<Option<Outcome>, SqlError> {
    let schema = cx.services.schema();
    let Ok(home) = cx.database_name(name.schema.as_deref()) else { return Ok(None) };
    let Some(old) = host.temporary_table(&home, &name.name) else { return Ok(None) };
    actions.iter().try_for_each(check_action)?;
    let database = writable_database(cx, &schema, name.schema.as_deref())?;
    let (mut target, mut changes) = (name, Vec::new());
    for action in actions {
        match action {
            AlterAction::RenameTable(to) => target = to,
            _ => changes.push(action.clone()),
        }
    }
    let target_database = writable_database(cx, &schema, target.schema.as_deref())?;
    if host.temporary_table(target_database.name.lower(), &target.name).is_some_and(|own| own.id != old.id) {
        return Err(SqlError::with(ErrorCode::TableExistsError, &[&target.name.as_str()]));
    }
    let mut copy = {
        let context = AlterContext {
            define: define_context(cx, &database),
            database_id: &|_| None,
            table: &|other| Err(no_such_table(&home, &other.name)),
        };
        plan_copy(&context, &database, &old, &changes).map_err(from_ddl)?
    };
    (copy.table.name, copy.table.ttl) = (target.name.as_str().into(), None);
    if old.auto_increment_column().is_some() && !actions.iter().any(sets_counter) {
        copy.table.auto_inc_id = host.last_temporary_id(database.id, &old).saturating_add(1).cast_signed();
    }
    let rows = copy_temporary_rows(cx, host, &database, &old, &copy.table).await?;
    let id = host.temporary_table(&home, COPY).map(|own| own.id).ok_or_else(|| no_such_table(&home, COPY))?;
    drop_temporary_table(cx, host, name)?;
    host.change_temporary(TemporaryChange::Replace(&target_database, &TableInfo { id, ..copy.table }));
    for (code, message) in copy.notes {
        cx.warnings.push_note(code.number(), message);
    }
    Ok(Some(Outcome::of_records(cx, rows)))
}

fn sets_counter(action: &AlterAction) -> bool {
    let AlterAction::Options(options) = action else { return false };
    options.iter().any(|option| matches!(option, TableOption::AutoIncrement(_)))
}

/// Leaves the table [`COPY`] with all rows, or nothing.
async fn copy_temporary_rows(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    old: &TableInfo,
    new: &TableInfo,
) -> Result<u64, SqlError> {
    let quote = |name: &str| quote_identifier(name, '`');
    let source = |column: &ColumnInfo| old.public_columns().find(|own| own.id == column.id);
    let mut filled = TableInfo { name: COPY.into(), ..new.clone() };
    for column in filled.columns.iter_mut().filter(|column| source(column).is_none()) {
        if column.field_type.flags.contains(TypeFlags::NO_DEFAULT_VALUE) {
            column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
            column.default_value.clone_from(&column.origin_default);
            column.default_bytes.clone_from(&column.origin_default_bytes);
        }
    }
    let written = new.public_columns().filter(|column| !column.is_generated());
    let value = |column: &ColumnInfo| {
        let from = source(column)?;
        let name = quote(from.name.as_str());
        // ALTER TABLE keeps the displayed digits of a FLOAT, where INSERT would write more.
        let is_displayed = from.field_type.code == TypeCode::Float
            && matches!(column.field_type.code, TypeCode::String | TypeCode::VarChar);
        // It also converts to and from members by their text, where INSERT would take a number for a position.
        let has_members = |code| matches!(code, TypeCode::Enum | TypeCode::Set);
        let (before, after) = (from.field_type.code, column.field_type.code);
        let is_member = (has_members(after) && !has_members(before) && before != TypeCode::Bit)
            || (has_members(before) && after == TypeCode::Json);
        Some(if is_displayed || is_member { format!("CONCAT({name})") } else { name })
    };
    let (targets, sources): (Vec<_>, Vec<_>) =
        written.filter_map(|own| Some((quote(own.name.as_str()), value(own)?))).unzip();
    if targets.is_empty() {
        return Err(SqlError::with(ErrorCode::CantRemoveAllFields, &[]));
    }
    let home = quote(database.name.as_str());
    let (into, from) = (quote(COPY), quote(old.name.as_str()));
    let sql = format!(
        "INSERT INTO {home}.{into} ({}) SELECT {} FROM {home}.{from}",
        targets.join(","),
        sources.join(",")
    );
    let insert = parse_one(&sql, &Default::default()).map_err(|error| error.to_sql_error())?.statement;
    add_temporary_table(host, database, filled)?;

    let is_numbered = |column: &ColumnInfo| column.field_type.flags.contains(TypeFlags::AUTO_INCREMENT);
    // Only a column that is numbered from now on has its zeros replaced.
    let keeps_zeros =
        new.public_columns().any(|own| is_numbered(own) && source(own).is_some_and(is_numbered));
    let copied = host.fill(&insert, Fill::Copy { keeps_zeros }).await.map(|outcome| outcome.affected_rows);
    let copied = copied.and_then(|rows| {
        let added = new.public_columns().filter(|column| source(column).is_none());
        match ZeroDate::among(cx.vars.hot.sql_mode, added) {
            Some(zero_date) if rows > 0 => zero_date.report(cx).map(|()| rows),
            _ => Ok(rows),
        }
    });
    if copied.is_err() {
        drop_temporary_table(
            cx,
            host,
            &ObjectName { schema: Some(database.name.as_str().into()), name: COPY.into() },
        )?;
    }
    copied
}

/// Makes a table of the session itself.
pub(crate) fn add_temporary_table(
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    table: TableInfo,
) -> Result<(), SqlError> {
    if !table.foreign_keys.is_empty() {
        return Err(sql_error(ErrorCode::CannotAddForeign, "Cannot add foreign key constraint"));
    }
    host.change_temporary(TemporaryChange::Add(database, &table));
    Ok(())
}

/// Drops a table of the session itself. Gives whether there was one.
pub(crate) fn drop_temporary_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &ObjectName,
) -> Result<bool, SqlError> {
    let database = cx.database_name(name.schema.as_deref())?;
    let table = host.temporary_table(&database, &name.name);
    Ok(table.inspect(|table| host.change_temporary(TemporaryChange::Drop(table.id))).is_some())
}

/// Empties a table of the session itself. Gives whether there is one.
pub(crate) fn truncate_temporary_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &ObjectName,
) -> Result<bool, SqlError> {
    let database = cx.database_name(name.schema.as_deref())?;
    let table = host.temporary_table(&database, &name.name);
    Ok(table.inspect(|table| host.change_temporary(TemporaryChange::Truncate(table.id))).is_some())
}

/// Error 8200 for RENAME TABLE of a table of the session itself.
pub(crate) fn refuse_temporary_rename(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    name: &ObjectName,
) -> Result<(), SqlError> {
    let Ok(database) = cx.database_name(name.schema.as_deref()) else { return Ok(()) };
    match host.temporary_table(&database, &name.name) {
        None => Ok(()),
        Some(_) => Err(tidb_error(8200, "TiDB doesn't support RENAME TABLE for local temporary table")),
    }
}

/// Error 8006.
pub(crate) fn unsupported_on_temporary(what: &str) -> SqlError {
    tidb_error(8006, format!("`{what}` is unsupported on temporary tables."))
}

/// Refuses a change that would give a table of a session what temporary tables cannot have.
fn check_action(action: &ast::AlterAction) -> Result<(), SqlError> {
    match action {
        ast::AlterAction::PartitionBy(_) => Err(no_partitions()),
        ast::AlterAction::Options(options) => check_options(options),
        ast::AlterAction::Cache(_) => Err(unsupported_on_temporary("alter temporary table cache")),
        _ => Ok(()),
    }
}

fn no_partitions() -> SqlError {
    sql_error(ErrorCode::PartitionNoTemporary, "Cannot create temporary table with partitions")
}

/// Refuses what temporary tables cannot have.
pub(crate) fn check_definition(create: &ast::CreateTable) -> Result<(), SqlError> {
    if create.scope() == ast::Temporary::No {
        return Ok(());
    }
    if create.partition.is_some() {
        return Err(no_partitions());
    }
    check_options(&create.options)
}

fn check_options(options: &[TableOption]) -> Result<(), SqlError> {
    for option in options {
        match option {
            TableOption::PlacementPolicy(_) => return Err(unsupported_on_temporary("PLACEMENT")),
            TableOption::ShardRowIdBits(_) => return Err(unsupported_on_temporary("shard_row_id_bits")),
            TableOption::PreSplitRegions(_) => return Err(unsupported_on_temporary("pre split regions")),
            TableOption::Other { name, .. } if name == "ttl" => {
                return Err(tidb_error(8151, "Set TTL for temporary table is not allowed"));
            }
            TableOption::Other { name, .. } if name == "affinity" => {
                return Err(tidb_error(8266, "Can not set AFFINITY on a temporary table."));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse_create;

    #[test]
    fn only_temporary_tables_are_restricted() {
        for (clause, code) in [("PARTITION BY HASH (a)", 1562), ("SHARD_ROW_ID_BITS = 2", 8006)] {
            let check = |kind| check_definition(&parse_create(&format!("CREATE {kind} t (a INT) {clause}")));
            assert!(check("TABLE").is_ok());
            assert_eq!(check("TEMPORARY TABLE").unwrap_err().code, code);
        }
    }
}
