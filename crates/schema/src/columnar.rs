//! `SET TIFLASH REPLICA` and `ALTER TABLE .. COMPACT`.
//!
//! A statement only records the request in the schema. [`ColumnarSync`] passes it on to the stores and to PD.

pub(crate) mod automatic;
mod stores;
mod sync;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnarReplica, DbInfo, TableInfo};
use tidewater_codec::{PhysicalTableId, TableId, physical_key};
use tidewater_columnar::replica::Request;
use tidewater_ddl::DdlError;
use tidewater_ddl::internal::{Automatic, choose_columnar_replicas};
use tidewater_parser::ast::{AlterAction, ColumnarCommand, Command, Ident, ObjectName, ReplicaSetting};
use tidewater_parser::{ParserOptions, parse_command};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, from_exec, from_txn, unsupported};
use tidewater_txn::internal::{Feature, settle_commits};
use tidewater_types::{ErrorCode, SqlError, Warning};

pub use self::stores::ColumnarStatus;
use self::stores::{Topology, ask_all, ask_all_with_retries, is_supported};
pub use self::sync::ColumnarSync;
use crate::define::{Outcome, Plans};
use crate::host::SchemaHost;
use crate::lookup::{SYSTEM_DATABASE, base_table, check_right, writable_database};
use crate::temporary::unsupported_on_temporary;

const LABELS_MAX: usize = 16;
const LABEL_BYTES_MAX: usize = 64;
const COMPACTION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a statement on columnar replicas. The caller has already done the implicit commit.
pub fn run_columnar<'a>(
    cx: &'a StatementContext,
    host: &'a dyn SchemaHost,
    command: &'a ColumnarCommand,
) -> BoxFuture<'a, Result<Outcome, SqlError>> {
    Box::pin(async move {
        let mut plans = Plans::default();
        loop {
            match attempt(cx, host, command).await {
                Err(error) if plans.again(&error) => {
                    _ = cx.services.ddl.load_latest().await.map_err(from_ddl)?
                }
                result => return result,
            }
        }
    })
}

async fn attempt(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    command: &ColumnarCommand,
) -> Result<Outcome, SqlError> {
    match command {
        ColumnarCommand::SetDatabase(name, setting) => {
            return set_database(cx, name.as_deref(), setting).await;
        }
        ColumnarCommand::SetTable(name, setting) => {
            let (database, table) = altered_table(cx, host, name, "set TiFlash replica")?;
            set(cx, &database, &[&table], setting).await?;
        }
        ColumnarCommand::Compact(name, partitions) => {
            let (_, table) = altered_table(cx, host, name, "compact")?;
            cx.interrupt.interruptible(compact(cx, &table, partitions)).await.map_err(from_exec)??;
        }
        _ => return Err(unsupported("this statement")),
    }
    Ok(Outcome::default())
}

/// Returns the command for `SET TIFLASH REPLICA` in a stored program, where it is parsed as an action of ALTER TABLE.
pub(crate) fn command_of(
    cx: &StatementContext,
    table: &ObjectName,
    actions: &[AlterAction],
    sql: &str,
) -> Result<Option<ColumnarCommand>, SqlError> {
    match actions {
        [AlterAction::TiFlashReplica(count)] => {
            // The action has no field for the labels, so they come from the text.
            let parsed = parse_command(sql, &ParserOptions { sql_mode: cx.eval.sql_mode });
            let mut setting = match parsed.map(|parsed| parsed.command) {
                Ok(Command::Columnar(ColumnarCommand::SetTable(_, setting))) => setting,
                _ => ReplicaSetting::default(),
            };
            setting.count = *count;
            Ok(Some(ColumnarCommand::SetTable(table.clone(), setting)))
        }
        _ if actions.iter().any(|action| matches!(action, AlterAction::TiFlashReplica(_))) => {
            Err(unsupported_change("multi schema change for set tiflash replica"))
        }
        _ => Ok(None),
    }
}

/// Gives the new table of CREATE TABLE .. LIKE the replica setting of its model.
pub(crate) async fn copy_setting(
    cx: &StatementContext,
    model: TableId,
    database: &DbInfo,
    table: TableId,
) -> Result<(), SqlError> {
    let schema = cx.services.schema();
    let is_eligible = !table.is_temporary() && !database.name.matches(SYSTEM_DATABASE);
    let Some(replica) = schema.columnar_replica(model).filter(|_| is_eligible) else { return Ok(()) };
    copy_replica(cx, database, table, replica).await
}

/// Gives a new table the columnar replica setting of the table that it was copied from. An automatic replica is not
/// a setting.
pub async fn copy_replica(
    cx: &StatementContext,
    database: &DbInfo,
    table: TableId,
    replica: &ColumnarReplica,
) -> Result<(), SqlError> {
    if replica.is_automatic {
        return Ok(());
    }
    if let Err(unsupported) = Feature::ColumnarReplicas.require(&cx.services.client) {
        cx.warnings.push(SqlError::from(unsupported).into());
        return Ok(());
    }
    let copy = |_: &TableInfo, own: &mut Option<ColumnarReplica>| {
        own.insert(ColumnarReplica::clone(replica)).available = false;
        Ok(())
    };
    match cx.services.ddl.change_columnar_replicas(&[(database.id, table)], &copy).await {
        // Another session has already dropped the table; it must not be created again.
        Err(error) if tidewater_ddl::is_outdated(&error) => Ok(()),
        result => result.map_err(from_ddl),
    }
}

fn altered_table(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    name: &ObjectName,
    operation: &str,
) -> Result<(Arc<DbInfo>, Arc<TableInfo>), SqlError> {
    let schema = host.schema();
    let database = writable_database(cx, &schema, name.schema.as_deref())?;
    check_right(cx, &database, &name.name, Rights::ALTER, "ALTER")?;
    let table = base_table(&schema, &database, name)?;
    if table.id.is_temporary() {
        return Err(unsupported_on_temporary(operation));
    }
    Ok((database, table))
}

async fn set_database(
    cx: &StatementContext,
    name: Option<&str>,
    setting: &ReplicaSetting,
) -> Result<Outcome, SqlError> {
    cx.privileges.check_database(&cx.database_name(name)?.to_lowercase(), Rights::ALTER)?;
    let schema = cx.services.schema();
    let database = writable_database(cx, &schema, name)?;
    let (tables, skipped): (Vec<_>, Vec<_>) = schema
        .tables(database.name.lower())
        .map(Arc::as_ref)
        .partition(|table| table.is_base_table() && !table.id.is_temporary());
    set(cx, &database, &tables, setting).await?;
    let (done, skipped) = (tables.len(), skipped.len());
    let info = format!("In total {} tables: {done} succeed, 0 failed, {skipped} skipped", done + skipped);
    Ok(Outcome::new(0, 0, info))
}

async fn set(
    cx: &StatementContext,
    database: &DbInfo,
    tables: &[&TableInfo],
    setting: &ReplicaSetting,
) -> Result<(), SqlError> {
    check_labels(&setting.location_labels)?;
    if setting.count > 0 {
        check_request(cx, database, tables, setting.count).await?;
    }
    let ids: Vec<_> = tables.iter().map(|table| (database.id, table.id)).collect();
    let change = |table: &TableInfo, replica: &mut Option<ColumnarReplica>| {
        if setting.count > 0 {
            let replica = replica.get_or_insert_with(|| ColumnarReplica::new(setting.count));
            (replica.count, replica.location_labels) = (setting.count, setting.location_labels.clone());
            replica.is_automatic = false;
        } else if let Some((index, ..)) = table.vector_indexes().next() {
            return Err(DdlError::Rejected(unsupported_change(&format!(
                "removal of the columnar replica of table '{}': drop its vector index '{}' first",
                table.name, index.name
            ))));
        } else {
            replica.take_if(|replica| !(setting.is_default && replica.is_automatic));
        }
        Ok(())
    };
    let automatic =
        if setting.count == 0 && !setting.is_default { Automatic::Declined } else { Automatic::Allowed };
    choose_columnar_replicas(&cx.services.ddl, &ids, &change, automatic).await.map_err(from_ddl)
}

fn check_labels(labels: &[String]) -> Result<(), SqlError> {
    let is_valid = |label: &String| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
    };
    if labels.len() <= LABELS_MAX && labels.iter().all(is_valid) {
        return Ok(());
    }
    let message = format!(
        "Incorrect arguments to LOCATION LABELS: expected at most {LABELS_MAX} names of 1 to {LABEL_BYTES_MAX} \
         letters, digits or '-_./'"
    );
    Err(SqlError::new(ErrorCode::WrongArguments, message))
}

/// Fails unless the stores can hold `count` columnar replicas of the tables.
pub(crate) async fn check_request(
    cx: &StatementContext,
    database: &DbInfo,
    tables: &[&TableInfo],
    count: u64,
) -> Result<(), SqlError> {
    if database.name.matches(SYSTEM_DATABASE) {
        return Err(unsupported_change("`set TiFlash replica` settings for system table and memory table"));
    }
    Feature::ColumnarReplicas.require(&cx.services.client)?;
    if !is_supported(&cx.services) {
        return Err(unsupported_change("columnar replica: the stores are TiKV, which has no column files"));
    }
    let topology = Topology::load(&cx.services).await?;
    let stores = topology.holders().len() as u64;
    if count > stores {
        let message = format!(
            "the tiflash replica count: {count} should be less than the total tiflash server count: {stores}"
        );
        return Err(SqlError::new(ErrorCode::UnknownError, message));
    }
    let schema = cx.services.schema();
    let growing =
        tables.iter().filter(|table| schema.columnar_replica(table.id).is_none_or(|old| old.count < count));
    let estimate: Vec<_> =
        growing.flat_map(|table| table.physical_tables()).map(|physical| physical.0).collect();
    if estimate.is_empty() {
        return Ok(());
    }
    let full = ColumnarStatus::full_stores(&cx.services).await?;
    // While any store has room, the replica can become available with fewer copies.
    if let Some(error) = full.first().filter(|_| full.len() >= topology.dedicated.len()) {
        return Err(error.clone());
    }
    full.into_iter().for_each(|error| warn(cx, error.message));
    let mut responses = Vec::new();
    for (store, response) in
        ask_all(&cx.services, &topology.all, &Request { estimate, ..Request::default() }).await
    {
        match response {
            Ok(response) => responses.push((store, response)),
            Err(error) => warn(cx, format!("Disk space was not checked: {}", error.message)),
        }
    }
    topology.check_space(&responses, count)
}

/// Merges the changed rows into the column files on all stores, and waits for that.
async fn compact(cx: &StatementContext, table: &TableInfo, partitions: &[Ident]) -> Result<(), SqlError> {
    let positions = table.named_partitions(partitions.iter().map(|name| name.as_str()))?;
    if cx.services.schema().columnar_replica(table.id).is_none() || !is_supported(&cx.services) {
        warn(cx, "compact skipped: no tiflash replica in the table".to_owned());
        return Ok(());
    }
    let named =
        table.physical_tables().enumerate().filter(|(at, _)| positions.is_empty() || positions.contains(at));
    let wanted: Vec<_> = named.map(|(_, physical)| physical.0).collect();
    // Files are built from versions, and the rows of a recent commit may still be locks.
    for id in &wanted {
        let rows = physical_key::row_range(PhysicalTableId(*id));
        settle_commits(&cx.services.client, rows).await.map_err(|error| from_txn(&error))?;
    }
    let mut busy = ColumnarStatus::load(&cx.services).await?.topology.holders().to_vec();
    let mut request = Request { compact: wanted.clone(), ..Request::default() };
    while !busy.is_empty() {
        let is_first = !request.compact.is_empty();
        for (store, response) in
            ask_all_with_retries(&cx.services, &std::mem::take(&mut busy), &std::mem::take(&mut request))
                .await
        {
            let mut tables = response?.tables;
            tables.retain(|status| status.is_compacting && wanted.contains(&status.table_id));
            if let Some(failed) = tables.iter().find(|status| !is_first && !status.last_error.is_empty()) {
                let message = format!("compact on store {store} failed: {}", failed.last_error);
                return Err(SqlError::new(ErrorCode::UnknownError, message));
            }
            busy.extend((!tables.is_empty()).then_some(store));
        }
        if !busy.is_empty() {
            tokio::time::sleep(COMPACTION_POLL_INTERVAL).await;
        }
    }
    // A replica that was requested a moment ago is complete now, and the next query should be able to use it.
    sync::publish(&cx.services, &ColumnarStatus::load(&cx.services).await?).await
}

fn warn(cx: &StatementContext, message: String) {
    cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
}

fn unsupported_change(what: &str) -> SqlError {
    SqlError::new(ErrorCode::UnsupportedDdlOperation, format!("Unsupported {what}"))
}
