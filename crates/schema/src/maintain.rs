//! CHECK, CHECKSUM, OPTIMIZE and REPAIR TABLE.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{IndexInfo, InfoSchema, TableInfo};
use tidewater_codec::datum::encode_value_datum;
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, RowPlace, physical_key};
use tidewater_ddl::internal::placing_layout;
use tidewater_ddl::table_layout;
use tidewater_parser::ast::{self, MaintainTable, MaintainVerb};
use tidewater_planner::internal::view_output;
use tidewater_statement::error::{
    from_ddl, from_exec, from_expr, from_plan, from_table, from_txn, sql_error,
};
use tidewater_statement::{ResultTable, StatementContext, text, text_type};
use tidewater_table::internal::is_same_entry_value;
use tidewater_table::{TableError, TableLayout};
use tidewater_txn::{Snapshot, Transaction};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TimeZone};
use xxhash_rust::xxh3::xxh3_64;

/// Rows that ADMIN CHECK TABLE compares at a time.
const CHECK_ROWS: usize = 1024;

/// What `ALTER TABLE .. CHECK | OPTIMIZE | REPAIR PARTITION` asks for, and for which partitions.
pub fn maintenance_of(alter: &ast::AlterTable) -> Option<(MaintainTable, &[ast::Ident])> {
    let [ast::AlterAction::MaintainPartitions { verb, names }] = &alter.actions[..] else { return None };
    let verb = match verb.as_str() {
        "CHECK" => MaintainVerb::Check,
        "OPTIMIZE" => MaintainVerb::Optimize,
        "REPAIR" => MaintainVerb::Repair,
        _ => return None,
    };
    Some((MaintainTable { verb, tables: vec![alter.table.clone()], options: Vec::new() }, names))
}

/// Does for the whole table what is asked for some partitions.
pub fn maintain_partitions<'a>(
    cx: &'a StatementContext,
    maintain: MaintainTable,
    names: &'a [ast::Ident],
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    Box::pin(async move {
        let (_, table) = cx.known_table(&cx.services.schema(), &maintain.tables[0])?;
        if table.partition.is_none() {
            return Err(SqlError::with(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
        }
        table.named_partitions(names.iter().map(ast::Ident::as_str))?;
        maintain_tables(cx, &maintain).await
    })
}

/// Runs CHECK, CHECKSUM, OPTIMIZE or REPAIR TABLE.
pub fn maintain_tables<'a>(
    cx: &'a StatementContext,
    maintain: &'a MaintainTable,
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    maintain_tables_in(cx, maintain, cx.services.schema(), None)
}

/// Like [`maintain_tables`], in a `schema` that may have the session's temporary tables. A checksum includes the
/// changes of the session's `own` transaction, which also holds the rows of those tables.
pub fn maintain_tables_in<'a>(
    cx: &'a StatementContext,
    maintain: &'a MaintainTable,
    schema: Arc<InfoSchema>,
    own: Option<&'a Transaction>,
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    Box::pin(async move {
        let schema = cx.past.as_ref().map_or(schema, |(_, past)| Arc::clone(past));
        let mut rows = Vec::new();
        for name in &maintain.tables {
            let full_name = format!("{}.{}", cx.database_name(name.schema.as_deref())?, name.name.as_str());
            let found = cx.known_table(&schema, name);
            if maintain.verb == MaintainVerb::Checksum {
                let found = found.and_then(|(database, table)| match table.is_base_table() {
                    true if table.id.is_of_session() && own.is_none() => {
                        Err(SqlError::with(ErrorCode::NotSupportedYet, &[&"CHECKSUM of a temporary table"]))
                    }
                    true => Ok((database, table)),
                    false => {
                        Err(SqlError::with(ErrorCode::WrongObject, &[&database, &table.name, &"BASE TABLE"]))
                    }
                });
                let sum = match found {
                    Ok((database, table)) => {
                        if !table.id.is_of_session() {
                            cx.privileges.check_table(
                                &database,
                                table.name.lower(),
                                Rights::SELECT,
                                "SELECT",
                            )?;
                        }
                        let summing = Box::pin(checksum(cx, &table, own));
                        Datum::UInt(cx.interrupt.interruptible(summing).await.map_err(from_exec)??)
                    }
                    Err(error) => {
                        cx.warnings.push_error(&error);
                        Datum::Null
                    }
                };
                rows.push(vec![text(full_name), sum]);
                continue;
            }
            let verb = match maintain.verb {
                MaintainVerb::Check => "check",
                MaintainVerb::Checksum => "checksum",
                MaintainVerb::Optimize => "optimize",
                MaintainVerb::Repair => "repair",
            };
            let mut push = |kind: &str, message: &str| {
                rows.push(vec![text(full_name.clone()), text(verb), text(kind), text(message)]);
            };
            match found {
                Err(error) => {
                    push("Error", &error.message);
                    push("status", "Operation failed");
                }
                // The stores have none of its rows, so there is nothing to compare.
                Ok((_, table)) if maintain.verb == MaintainVerb::Check && table.id.is_of_session() => {
                    push("note", "The storage engine for the table doesn't support check");
                }
                // REPAIR moves no rows, so it may report success only if none is misplaced.
                Ok((database, table))
                    if (maintain.verb == MaintainVerb::Check && table.is_base_table())
                        || (maintain.verb == MaintainVerb::Repair && table.partition.is_some()) =>
                {
                    match check_indexes(cx, &table, None).await {
                        Ok(()) => push("status", "OK"),
                        Err(error) => {
                            cx.interrupt.check().map_err(from_exec)?;
                            push("error", &finding_for_account(cx, &database, &table, error).message);
                        }
                    }
                }
                Ok((database, table))
                    if maintain.verb == MaintainVerb::Check && table.is_view() && !table.is_virtual() =>
                {
                    match view_output(&schema, &database, &table, &cx.eval) {
                        Ok(_) => push("status", "OK"),
                        Err(error) => {
                            cx.eval.check_killed().map_err(|killed| from_expr(&killed))?;
                            push("Error", &from_plan(&error).message);
                            push("error", "Corrupt");
                        }
                    }
                }
                Ok((database, table))
                    if maintain.verb == MaintainVerb::Optimize
                        && table.is_base_table()
                        && !table.id.is_of_session() =>
                {
                    for (right, name) in [(Rights::SELECT, "SELECT"), (Rights::INSERT, "INSERT")] {
                        cx.privileges.check_table(&database, table.name.lower(), right, name)?;
                    }
                    let optimizing = Box::pin(crate::gc::optimize_table(&cx.services, &table));
                    cx.interrupt.interruptible(optimizing).await.map_err(from_exec)??;
                    push("status", "OK");
                }
                Ok((database, table)) if maintain.verb != MaintainVerb::Check && table.is_view() => {
                    let error =
                        SqlError::with(ErrorCode::WrongObject, &[&database, &table.name, &"BASE TABLE"]);
                    push("Error", &error.message);
                    push("status", "Operation failed");
                }
                Ok((_, table)) if maintain.verb == MaintainVerb::Repair && table.partition.is_none() => {
                    push("note", "The storage engine for the table doesn't support repair");
                }
                Ok(_) => push("status", "OK"),
            }
        }
        let table = if maintain.verb == MaintainVerb::Checksum {
            ResultTable::new(&[("Table", text_type()), ("Checksum", FieldType::uint())], rows)
        } else {
            ResultTable::of_text(&["Table", "Op", "Msg_type", "Msg_text"], rows)
        };
        Ok(table)
    })
}

/// Withholds the details of an inconsistency, which can quote a row, from an account that may not read the table.
fn finding_for_account(
    cx: &StatementContext,
    database: &str,
    table: &TableInfo,
    error: SqlError,
) -> SqlError {
    let may_read = cx.privileges.has_table(database, table.name.lower(), Rights::SELECT);
    if may_read || !error.is(ErrorCode::AdminCheckTable) {
        return error;
    }
    inconsistent(table, "the details require the SELECT privilege")
}

/// The sum of the hashes of the rows' values, so that tables with equal rows agree however they are stored.
async fn checksum(
    cx: &StatementContext,
    table: &Arc<TableInfo>,
    own: Option<&Transaction>,
) -> Result<u64, SqlError> {
    let snapshot = crate::checksum::snapshot(cx).await?;
    let layout = table_layout(table, &TimeZone::utc());
    let (mut sum, mut encoded) = (0_u32, Vec::new());
    for physical in table.physical_tables() {
        let range = physical_key::row_range(physical);
        let (mut stored, mut changed) =
            (snapshot.scan(range.clone()), own.map(|txn| txn.scan_over(&snapshot, range)));
        loop {
            cx.interrupt.check().map_err(from_exec)?;
            let next = match &mut changed {
                Some(changed) => changed.next().await,
                None => stored.next().await,
            };
            let Some((key, value)) = next.map_err(|error| from_txn(&error))? else { break };
            let (_, handle) = physical_key::decode_row_key(key.as_bytes())
                .map_err(|error| inconsistent(table, &error.to_string()))?;
            let row = layout.decode_row(&handle, &value).map_err(from_table)?;
            encoded.clear();
            for column in table.public_columns().filter(|column| !column.is_virtual_generated()) {
                encode_value_datum(&row[column.offset], &column.field_type, &mut encoded)
                    .map_err(|error| inconsistent(table, &error.to_string()))?;
            }
            sum = sum.wrapping_add(xxh3_64(&encoded) as u32);
        }
    }
    Ok(sum.into())
}

/// Compares one index or all with the rows, both ways, in one snapshot. With all, it also checks the rows' partitions.
pub(crate) async fn check_indexes(
    cx: &StatementContext,
    table: &Arc<TableInfo>,
    only: Option<IndexId>,
) -> Result<(), SqlError> {
    let ts = cx.services.current_ts().await?;
    let snapshot = cx.services.client.snapshot(tidewater_codec::StartTs(ts));
    let checks_places = table.partition.is_some() && only.is_none();
    let layout = match checks_places {
        true => placing_layout(table).map_err(from_ddl)?,
        false => table_layout(table, &TimeZone::utc()),
    };
    let is_checked = |index: &&IndexInfo| layout.has_entries(index) && only.is_none_or(|id| id == index.id);
    let (indexes, mut expected) =
        (Vec::from_iter(table.public_indices().filter(is_checked)), EntryCounts::new());
    let mut misplaced = None;
    for physical in table.physical_tables() {
        let found =
            check_physical(cx, &snapshot, &layout, &indexes, physical, checks_places, &mut expected).await?;
        misplaced = misplaced.or(found.then_some(physical));
    }
    for ((place, index), rows) in expected {
        let (mut scan, mut entries) = (snapshot.scan(physical_key::index_range(place, index)), 0);
        while scan.next().await.map_err(|error| from_txn(&error))?.is_some() {
            cx.interrupt.check().map_err(from_exec)?;
            entries += 1;
        }
        if let Some(index) = table.index_by_id(index).filter(|_| entries != rows) {
            return Err(inconsistent(
                table,
                &format!("index:{}, {entries} index entries, {rows} rows", index.name),
            ));
        }
    }
    // Last, so that this error implies consistent indexes. It shows no key, because CHECK TABLE needs no SELECT.
    let Some(physical) = misplaced else { return Ok(()) };
    let partition =
        table.partitions().iter().find(|own| own.id == physical).map_or("", |own| own.name.as_str());
    Err(SqlError::with(ErrorCode::RowInWrongPartition, &[&format!("{partition} of {}", table.name)]))
}

type EntryCounts = std::collections::BTreeMap<(PhysicalTableId, IndexId), u64>;

/// Looks up the entries of each row of a table, or of one of its partitions, and counts them. Returns whether a
/// row belongs to another partition.
async fn check_physical(
    cx: &StatementContext,
    snapshot: &Snapshot,
    layout: &TableLayout,
    indexes: &[&IndexInfo],
    physical: PhysicalTableId,
    checks_places: bool,
    expected: &mut EntryCounts,
) -> Result<bool, SqlError> {
    let (table, mut misplaced) = (&*layout.info, false);
    let mut scan = snapshot.scan(physical_key::row_range(physical));
    let mut batch: Vec<(Key, Vec<u8>, &IndexInfo, Handle)> = Vec::new();
    loop {
        cx.interrupt.check().map_err(from_exec)?;
        let next = scan.next().await.map_err(|error| from_txn(&error))?;
        let at_end = next.is_none();
        if let Some((key, value)) = next {
            let (_, handle) = physical_key::decode_row_key(key.as_bytes())
                .map_err(|error| inconsistent(table, &error.to_string()))?;
            let row = layout.decode_row(&handle, &value).map_err(from_table)?;
            let (row, _) = layout.complete_stored(&row);
            // The writer's `sql_mode` may have admitted a value for which the expression fails here.
            let is_misplaced = || match layout.physical_table(&row) {
                Ok(home) => home != physical,
                Err(error) => matches!(error, TableError::NoPartition { .. }),
            };
            misplaced |= checks_places && is_misplaced();
            let place = RowPlace { table: physical, handle };
            for &index in indexes {
                for entry in layout.entries_at(index, &row, &place).map_err(from_table)? {
                    *expected.entry((table.place_of_entries(index, physical), index.id)).or_default() += 1;
                    batch.push((entry.key, entry.value, index, place.handle.clone()));
                }
            }
        }
        if batch.len() >= CHECK_ROWS || at_end {
            let found = snapshot
                .batch_get(batch.iter().map(|(key, ..)| key))
                .await
                .map_err(|error| from_txn(&error))?;
            for (key, value, index, handle) in batch.drain(..) {
                if !found.get(&key).is_some_and(|stored| is_same_entry_value(table, index, stored, &value)) {
                    return Err(inconsistent(table, &format!("index:{}, handle:{handle}", index.name)));
                }
            }
        }
        if at_end {
            break;
        }
    }
    for &index in indexes {
        expected.entry((table.place_of_entries(index, physical), index.id)).or_default();
    }
    Ok(misplaced)
}

pub(crate) fn inconsistent(table: &TableInfo, what: &str) -> SqlError {
    sql_error(
        ErrorCode::AdminCheckTable,
        format!("Inconsistent data found between table and index: table:{}, {what}", table.name),
    )
}
