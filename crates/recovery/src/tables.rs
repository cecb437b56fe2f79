//! Makes the tables of a running cluster consistent after it has lost writes.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use tidewater_catalog::{ForeignKeyInfo, SchemaState, quote_identifier};
use tidewater_codec::{meta_key, physical_key};
use tidewater_embedded::{Connection, Error, OpenError};
use tidewater_session::{Database, DatabaseOptions, Extensions, NewDatabase, SessionOptions, TableSplit};
use tidewater_txn::internal::branch::is_branch;
use tidewater_txn::{TxnClient, TxnKind, TxnOptions};
use tidewater_types::clock::{SystemClock, WallClock};

use crate::repair::{Mode, raise_counters, repair_table};
use crate::schema::{KEY_PREFIX, Schema, Table, encode_range, metadata_range, with_prefix};
use crate::stores::StoresPlan;
use crate::{RecoveryError, Report};

/// Checks ID counters, accounts, indexes and foreign keys in a temporary SQL node. Only `Mode::Repair` changes data.
///
/// With a plan, only the tables that it may have affected are checked. [`Report::records`] counts the tables.
pub fn repair_tables(
    client: TxnClient,
    plan: Option<&StoresPlan>,
    mode: Mode,
) -> Pin<Box<dyn Future<Output = Result<Report, RecoveryError>> + '_>> {
    Box::pin(run(client, plan, mode))
}

async fn run(client: TxnClient, plan: Option<&StoresPlan>, mode: Mode) -> Result<Report, RecoveryError> {
    let mut report = Report::default();
    let mut txn = client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    if txn.get(&meta_key::bootstrap()).await?.is_none() {
        // Opening the SQL layer would create a new database.
        report.add("the cluster has no SQL schema", Vec::new());
        return Ok(report);
    }
    let definitions = txn.scan(with_prefix(KEY_PREFIX)).collect(usize::MAX).await?;
    let definitions =
        definitions.into_iter().map(|(key, value)| (key.into_bytes(), value.to_vec())).collect();
    let schema = Schema::new(&definitions, &BTreeMap::new());
    let raised = raise_counters(&mut txn, &schema).await?;
    if raised > 0 {
        report.repairs.push(mode.describe("raise", "raised", &format!("{raised} table and row ID counters")));
        if mode == Mode::Repair {
            txn.commit().await?;
        }
    }

    let is_lost = |range| plan.is_none_or(|plan| plan.losses(&[encode_range(&range)]).next().is_some());
    let is_affected = |table: &Table| {
        // A branch table also lacks what its base has lost.
        let mut parts = table.info.all_physical_tables().into_iter();
        is_lost(metadata_range())
            || parts.any(|part| is_branch(part) || is_lost(physical_key::table_range(part)))
    };
    let database = open_sql(client).await?;
    let session = database.session(SessionOptions { user: "root".to_owned(), ..SessionOptions::default() });
    let mut connection = tidewater_embedded::internal::connection(session.map_err(Error::from)?);
    if let Err(error) = restore_root(&mut connection, mode, &mut report).await {
        report.add(format!("cannot check the accounts: {error}"), Vec::new());
    }
    let tables = || schema.tables.values().filter(|table| table.info.is_base_table());
    for table in tables().filter(|table| is_affected(table)) {
        report.records += 1;
        if let Err(error) = repair_table(&mut connection, &schema, table, mode, &mut report).await {
            report.add(
                format!("cannot repair {}; dump and reload it: {error}", schema.name_of(table)),
                Vec::new(),
            );
        }
    }
    // After the indexes, which these queries use.
    for table in tables() {
        for key in table.info.foreign_keys.iter().filter(|key| key.state == SchemaState::Public) {
            let is_parent = |parent: &&Table| parent.info.name == key.ref_table;
            if is_affected(table) || tables().filter(is_parent).any(&is_affected) {
                check_foreign_key(&mut connection, &schema, table, key, &mut report).await;
            }
        }
    }
    drop(connection);
    database.close().await;
    Ok(report)
}

async fn open_sql(client: TxnClient) -> Result<Arc<Database>, OpenError> {
    let options = DatabaseOptions {
        txn: Arc::new(client),
        clock: Arc::new(SystemClock),
        compute: None,
        seed: SystemClock.now_micros().unsigned_abs(),
        server_version: String::new(),
        split_tables: TableSplit::Never,
        gc: false,
        protocol: Default::default(),
        result_cache: None,
        several_nodes: true,
        sleeper: None,
    };
    Ok(Database::open_with_extensions(options, &NewDatabase::default(), Extensions::default()).await?)
}

/// Recreates `root` if no account has survived, because creating an account requires a login.
async fn restore_root(connection: &mut Connection, mode: Mode, report: &mut Report) -> Result<(), Error> {
    if connection.query_one::<u64>("SELECT COUNT(*) FROM mysql.user", ()).await? > 0 {
        return Ok(());
    }
    let mut account = "root, because all accounts are lost".to_owned();
    if mode == Mode::Repair {
        let (_, _, password, _): (String, String, String, u64) =
            connection.query_one("CREATE USER root IDENTIFIED BY RANDOM PASSWORD", ()).await?;
        connection.execute("GRANT ALL ON *.* TO root WITH GRANT OPTION", ()).await?;
        account += &format!("; its password is {password}");
    }
    report.repairs.push(mode.describe("create", "created", &account));
    Ok(())
}

/// Only the application knows whether a row without a parent should be deleted or given one.
async fn check_foreign_key(
    connection: &mut Connection,
    schema: &Schema,
    table: &Table,
    key: &ForeignKeyInfo,
    report: &mut Report,
) {
    let quote = |name: &dyn ToString| quote_identifier(&name.to_string(), '`');
    let database = schema.database_name(table.database);
    let parent_database =
        if key.ref_schema.lower().is_empty() { quote(&database) } else { quote(&key.ref_schema) };
    let pairs = key.ref_columns.iter().zip(&key.columns);
    let matches: Vec<_> =
        pairs.map(|(parent, own)| format!("p.{} = c.{}", quote(parent), quote(own))).collect();
    let present: Vec<_> = key.columns.iter().map(|own| format!("c.{} IS NOT NULL", quote(own))).collect();
    let orphans = format!(
        "FROM {}.{} c WHERE {} AND NOT EXISTS (SELECT 1 FROM {parent_database}.{} p WHERE {})",
        quote(&database),
        quote(&table.info.name),
        present.join(" AND "),
        quote(&key.ref_table),
        matches.join(" AND ")
    );
    let name = format!("foreign key {} of {}", key.name, schema.name_of(table));
    let count: Result<u64, _> = connection.query_one(&format!("SELECT COUNT(*) {orphans}"), ()).await;
    match count {
        Ok(0) => {}
        Ok(count) => {
            report.add(format!("{name} has rows without a parent ({count}): SELECT * {orphans}"), Vec::new())
        }
        Err(error) => report.add(format!("cannot check {name}: {error}"), Vec::new()),
    }
}
