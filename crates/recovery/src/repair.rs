//! Makes a copy that has lost records usable: reachable tables, counters ahead of the data, indexes that match rows.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use tidewater_catalog::{CiName, DbInfo, quote_identifier};
use tidewater_codec::{Handle, Key, PhysicalTableId, meta_key, physical_key};
use tidewater_embedded::{Connection, Database, Error, ErrorCode, KeyValueStore, OpenOptions};
use tidewater_kv::{DiskWatch, FolderDisk};
use tidewater_txn::internal::branch::{is_branch, physical_id};
use tidewater_txn::{Transaction, TxnError, TxnKind, TxnOptions};

use crate::check::is_restore_mark;
use crate::schema::{Schema, Table, with_prefix};
use crate::{RecoveryError, Report};

/// The oldest version of the system tables whose upgrade changes no global variable. From it, the SQL layer recreates
/// whatever is missing and keeps the accounts.
const SYSTEM_TABLES_BASE_VERSION: &str = "3";

/// Whether repairs are made or only listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// They are listed.
    Plan,
    /// They are made.
    Repair,
}

impl Mode {
    pub(crate) fn describe(self, planned: &str, done: &str, object: &str) -> String {
        match self {
            Self::Plan => format!("would {planned} {object}"),
            Self::Repair => format!("{done} {object}"),
        }
    }
}

/// Whether the copy is that of an unfinished restore.
pub(crate) async fn has_restore_mark(path: &Path) -> Result<bool, RecoveryError> {
    let store = KeyValueStore::open(options(path)).await?;
    let txn = store.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    let version = txn.get(&meta_key::bootstrap()).await?;
    Ok(version.is_some_and(|version| is_restore_mark(&version)))
}

/// Restores what the SQL layer needs in order to start, to reach every table and to allocate unused ids. It must not
/// run on a copy that [`has_restore_mark`].
pub(crate) async fn metadata(
    path: &Path,
    schema: &mut Schema,
    report: &mut Report,
) -> Result<(), RecoveryError> {
    let store = KeyValueStore::open(options(path)).await?;
    let mut txn =
        store.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    restore_definitions(&mut txn, schema, report)?;
    raise_counters(&mut txn, schema).await?;
    report_undefined_tables(&mut txn, schema, report).await?;
    let has_accounts = match schema.accounts() {
        Some(rows) => last_key(&mut txn, rows).await?.is_some(),
        None => false,
    };
    if !has_accounts {
        txn.delete(meta_key::bootstrap())?;
        report
            .repairs
            .push("all accounts were lost: created root WITHOUT A PASSWORD; set one now".to_owned());
    } else if number(&mut txn, &meta_key::bootstrap()).await?.is_none_or(|version| version > 0) {
        txn.put(meta_key::bootstrap(), SYSTEM_TABLES_BASE_VERSION.as_bytes().to_vec())?;
    }
    txn.commit().await?;
    Ok(())
}

/// Brings the indexes and `AUTO_INCREMENT` counters of the tables that may have lost keys in line with their rows.
pub(crate) async fn tables(
    path: &Path,
    schema: &Schema,
    is_lost: impl Fn(&Range<Key>) -> bool,
    report: &mut Report,
) -> Result<(), RecoveryError> {
    let database = Database::open_with(options(path)).await?;
    let mut connection = database.connect()?;
    for table in schema.tables.values().filter(|table| table.info.is_base_table()) {
        // A branch table also lacks what its base has lost.
        let is_affected = |part| is_branch(part) || is_lost(&physical_key::table_range(part));
        if table.info.all_physical_tables().into_iter().any(is_affected)
            && let Err(error) = repair_table(&mut connection, schema, table, Mode::Repair, report).await
        {
            report.add(
                format!("cannot repair {}; dump and reload it: {error}", schema.name_of(table)),
                Vec::new(),
            );
        }
    }
    drop(connection);
    database.close().await;
    Ok(())
}

fn options(path: &Path) -> OpenOptions {
    let mut options = OpenOptions { path: Some(path.to_owned()), ..OpenOptions::default() };
    options.store.disk = Some(DiskWatch { disk: Arc::new(FolderDisk(path.to_owned())), reserve_bytes: 0 });
    options
}

fn restore_definitions(
    txn: &mut Transaction,
    schema: &mut Schema,
    report: &mut Report,
) -> Result<(), RecoveryError> {
    let used: BTreeSet<_> = schema.tables.values().map(|table| table.database).collect();
    for id in used.into_iter().filter(|id| !schema.databases.contains_key(id)) {
        let name = schema.database_name(id);
        report.repairs.push(format!("recreated a lost database as {name}"));
        txn.put(meta_key::database(id), serde_json::to_vec(&DbInfo::new(id, name))?)?;
    }
    // A dropped table reappears if the record of its drop is lost. The newest table keeps a contested name.
    let (mut names, mut restored) = (BTreeSet::new(), Vec::new());
    for Table { database, info, is_orphaned } in schema.tables.values_mut().rev() {
        let is_duplicate = !names.insert((*database, info.name.clone()));
        if is_duplicate {
            info.name = CiName::from(format!("salvaged_{}", info.id));
        }
        if *is_orphaned || is_duplicate {
            txn.put(meta_key::table(*database, info.id), serde_json::to_vec(info)?)?;
            restored.push(info.id);
        }
    }
    let names = restored.iter().rev().map(|id| schema.name_of(&schema.tables[id]));
    report.repairs.extend(names.map(|name| format!("restored the definition of {name}")));
    Ok(())
}

async fn report_undefined_tables(
    txn: &mut Transaction,
    schema: &Schema,
    report: &mut Report,
) -> Result<(), TxnError> {
    let defined: BTreeSet<_> =
        schema.tables.values().flat_map(|table| table.info.all_physical_tables()).collect();
    let (mut keys, mut undefined) = (with_prefix(&[physical_key::TABLE_PREFIX]), Vec::new());
    while let Some(key) = last_key(txn, keys.clone()).await?
        && let Some(id) = physical_key::table_of(key.as_bytes())
    {
        undefined.extend((!defined.contains(&id)).then(|| format!("the table with id {id}")));
        keys.end = physical_key::table_prefix(id);
    }
    if !undefined.is_empty() {
        report.add(
            "some rows have no table definition: it is lost, or the table was dropped recently",
            undefined,
        );
    }
    Ok(())
}

/// A counter that has fallen back would give new tables and rows the keys of existing ones. Returns how many
/// were raised.
pub(crate) async fn raise_counters(txn: &mut Transaction, schema: &Schema) -> Result<usize, TxnError> {
    let mut raised = BTreeSet::new();
    let (all, mut ids) = (with_prefix(&[physical_key::TABLE_PREFIX]), Vec::new());
    // The IDs of branch tables come from the same counter, but sort after all others.
    let first_branch = physical_id(0);
    for keys in [all.start.clone()..physical_key::table_prefix(first_branch), all] {
        let last = last_key(txn, keys).await?;
        ids.extend(last.and_then(|key| physical_key::table_of(key.as_bytes())).map(|id| id.0));
    }
    ids.extend(schema.databases.keys().map(|id| id.0));
    for Table { database, info, .. } in schema.tables.values() {
        ids.extend(info.all_physical_tables().iter().map(|part| part.0).chain([database.0, info.id.0]));
        let mask = info.row_id_sharding().map_or(i64::MAX, |sharding| sharding.counter_max() as i64);
        for part in info.physical_tables().filter(|_| !info.is_clustered()) {
            // The last row of each shard.
            let mut rows = physical_key::row_range(part);
            while let Some(key) = last_key(txn, rows.clone()).await?
                && let Ok((_, Handle::Int(row_id))) = physical_key::decode_row_key(key.as_bytes())
            {
                raised.extend(raise(txn, meta_key::row_id(*database, info.id), row_id.max(0) & mask).await?);
                rows.end = physical_key::row_key(part, &Handle::Int(row_id & !mask));
            }
        }
    }
    raised.extend(raise(txn, meta_key::schema_version(), 1).await?);
    let counted = |id| if is_branch(PhysicalTableId(id)) { id - first_branch.0 } else { id };
    raised.extend(
        raise(txn, meta_key::next_global_id(), ids.into_iter().map(counted).max().unwrap_or(0)).await?,
    );
    Ok(raised.len())
}

/// Returns the counter if it was lower.
async fn raise(txn: &mut Transaction, counter: Key, minimum: i64) -> Result<Option<Key>, TxnError> {
    if number(txn, &counter).await?.is_some_and(|stored| stored >= i128::from(minimum)) {
        return Ok(None);
    }
    txn.put(counter.clone(), minimum.to_string().into_bytes())?;
    Ok(Some(counter))
}

async fn number(txn: &mut Transaction, key: &Key) -> Result<Option<i128>, TxnError> {
    Ok(txn.get(key).await?.and_then(|value| str::from_utf8(&value).ok()?.parse().ok()))
}

async fn last_key(txn: &mut Transaction, range: Range<Key>) -> Result<Option<Key>, TxnError> {
    Ok(txn.scan_reverse(range).collect(1).await?.pop().map(|(key, _)| key))
}

pub(crate) async fn repair_table(
    connection: &mut Connection,
    schema: &Schema,
    table: &Table,
    mode: Mode,
    report: &mut Report,
) -> Result<(), Error> {
    let quote = |name: &CiName| quote_identifier(&name.to_string(), '`');
    let (info, database) = (&table.info, schema.database_name(table.database));
    let name = format!("{}.{}", quote_identifier(&database, '`'), quote(&info.name));
    let check = format!("ADMIN CHECK TABLE {name}");
    // The original had such a row too, and no repair of an index moves it.
    let is_fault = |error: &Error| !error.is(ErrorCode::RowInWrongPartition);
    if connection.execute(&check, ()).await.is_err_and(|error| is_fault(&error)) {
        if mode == Mode::Repair {
            for index in info.public_indices().filter(|index| !(index.primary && info.is_clustered())) {
                for action in ["CLEANUP", "RECOVER"] {
                    connection
                        .execute(&format!("ADMIN {action} INDEX {name} {}", quote(&index.name)), ())
                        .await?;
                }
            }
            connection.execute(&check, ()).await.err().filter(is_fault).map_or(Ok(()), Err)?;
        }
        report.repairs.push(mode.describe(
            "rebuild",
            "rebuilt",
            &format!("the indexes of {}", schema.name_of(table)),
        ));
    }
    let Some(column) = info.auto_increment_column().filter(|column| column.auto_random.is_none()) else {
        return Ok(());
    };
    let largest = format!("SELECT CAST(MAX({0}) AS UNSIGNED) FROM {name} WHERE {0} > 0", quote(&column.name));
    let largest: Option<u64> = connection.query_one(&largest, ()).await?;
    let next =
        "SELECT auto_increment FROM information_schema.tables WHERE table_schema = ? AND table_name = ?";
    let next: Option<u64> = connection.query_one(next, (database, info.name.to_string())).await?;
    if let Some(largest) = largest.filter(|largest| Some(*largest) >= next) {
        if mode == Mode::Repair {
            let raise = format!("ALTER TABLE {name} AUTO_INCREMENT = {}", largest.saturating_add(1));
            connection.execute(&raise, ()).await?;
        }
        report.repairs.push(mode.describe(
            "raise",
            "raised",
            &format!("AUTO_INCREMENT of {}", schema.name_of(table)),
        ));
    }
    Ok(())
}
