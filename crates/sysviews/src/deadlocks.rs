//! Recent deadlocks, with one row for each wait in a cycle. The last row of a deadlock is that of its victim.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use tidewater_proto::diagnosticspb::Deadlock;
use tidewater_statement::error::from_ddl;
use tidewater_txn::internal::Feature;
use tidewater_types::{Datum, SqlError};

use crate::cells::optional;
use crate::row_locks::{WaitNames, connection, parties};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable, cluster};

/// Stores number their deadlocks independently. The id in the table has the store's id in its upper digits.
const IDS_PER_STORE: u64 = 1_000_000_000;

/// `INSTANCE` is the node of the waiting session. The last three columns are not in TiDB.
const CLUSTER_DEADLOCKS: Columns = columns! {
    INSTANCE: Text(64), DEADLOCK_ID: UInt, OCCUR_TIME: DateTime6, RETRYABLE: Int, TRY_LOCK_TRX_ID: UInt,
    CURRENT_SQL_DIGEST: Text(64), CURRENT_SQL_DIGEST_TEXT KEY KEY_INFO: Long, TRX_HOLDING_LOCK SESSION_ID: UInt,
    HOLDING_SQL_DIGEST: Text(64), HOLDING_SQL_DIGEST_TEXT: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let without_instance =
        |source| async move { Ok(rows(&source).await?.into_iter().map(|(_, row)| row).collect()) };
    let tables = [
        VirtualTable::new(
            INFORMATION_SCHEMA,
            "DEADLOCKS",
            &CLUSTER_DEADLOCKS[1..],
            Rows::fetched(without_instance),
        ),
        VirtualTable::new(
            INFORMATION_SCHEMA,
            "CLUSTER_DEADLOCKS",
            CLUSTER_DEADLOCKS,
            Rows::fetched(with_instance),
        ),
    ];
    tables.map(|table| table.requiring(Privilege::Process)).into()
}

/// Returns the deadlocks of all stores, oldest first.
pub(crate) async fn recent(source: &Source) -> Result<Vec<(u64, Deadlock)>, SqlError> {
    if !cluster::is_supported(source, Feature::LockHistory) {
        return Ok(Vec::new());
    }
    let mut deadlocks = cluster::reported(source, source.node.services.client.deadlocks().await)?;
    deadlocks.sort_by_key(|(_, deadlock)| deadlock.unix_us);
    Ok(deadlocks)
}

pub(crate) fn id(store: u64, deadlock: &Deadlock) -> u64 {
    store.wrapping_mul(IDS_PER_STORE).wrapping_add(deadlock.id)
}

/// Returns each row with the waiter's connection id.
async fn rows(source: &Source) -> Result<Vec<(u64, Row)>, SqlError> {
    Feature::LockHistory.require(&source.node.services.client)?;
    let deadlocks = recent(source).await?;
    let waits: Vec<_> = deadlocks.iter().flat_map(|(_, deadlock)| deadlock.cycle.clone()).collect();
    let (names, mut rows) = (WaitNames::new(source, &waits).await?, Vec::new());
    for (store, deadlock) in deadlocks {
        let id = id(store, &deadlock);
        for wait in &deadlock.cycle {
            let [waiter, holder] = parties(wait);
            let row = [
                [Datum::UInt(id), source.precise_time(deadlock.unix_us)],
                [Datum::Int(0), Datum::UInt(waiter.start_ts)],
                names.statement(waiter),
                names.key(&wait.key),
                [Datum::UInt(holder.start_ts), connection(waiter)],
                names.statement(holder),
            ];
            rows.push((waiter.connection_id, row.concat()));
        }
    }
    Ok(rows)
}

async fn with_instance(source: Source) -> Result<Vec<Row>, SqlError> {
    let (services, mut all) = (&source.node.services, Vec::new());
    let nodes = BTreeMap::from_iter(cluster::nodes(services).await?);
    let mut ids = BTreeMap::from([(services.ddl.number(), Some(services.ddl.node()))]);
    for (connection, mut row) in rows(&source).await? {
        let number = source.node.host.node_number(connection).filter(|_| connection != 0);
        if let Some(Entry::Vacant(entry)) = number.map(|number| ids.entry(number)) {
            let id = services.ddl.node_with(*entry.key()).await.map_err(from_ddl)?;
            entry.insert(id);
        }
        let node = number.and_then(|number| nodes.get(&ids[&number]?));
        row.insert(0, optional(node.map(|node| &node.address)));
        all.push(row);
    }
    Ok(all)
}
