//! Row locks and the waits for them. The stores keep both, so these tables cover all SQL nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidewater_proto::diagnosticspb::{HeldLock, LockOwner, LockWait, WaitOutcome};
use tidewater_txn::internal::{Feature, HeldRange, RangeMode, held_ranges, localize_key};
use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, sparse, text, unsigned};
use crate::key_owners::{Owner, Owners};
use crate::peers::{self, Digests};
use crate::table::columns;
use crate::{
    Columns, INFORMATION_SCHEMA, PERFORMANCE_SCHEMA, Privilege, Row, Rows, Source, VirtualTable, cluster,
};

/// The number of granted locks that each store lists.
pub(crate) const LOCKS_PER_STORE_MAX: u32 = 100_000;

/// TiDB's six columns, then the sessions and the statement that took the lock.
const TIDB_WAITS: Columns = LOCK_WAIT_HISTORY.split_at(LOCK_WAIT_HISTORY.len() - 1).0;

const LOCK_WAIT_HISTORY: Columns = columns! {
    KEY KEY_INFO: Long, TRX_ID CURRENT_HOLDING_TRX_ID: UInt, SQL_DIGEST: Text(64), SQL_DIGEST_TEXT: Long,
    HOLDING_SQL_DIGEST: Text(64), HOLDING_SQL_DIGEST_TEXT: Long, SESSION_ID HOLDING_SESSION_ID: UInt,
    WAITING_START_TIME: DateTime6, WAITING_TIME: Double, OUTCOME: Text(16),
};

const DATA_LOCK_WAITS: Columns = columns! {
    ENGINE: Text(32), REQUESTING_ENGINE_LOCK_ID: Long,
    REQUESTING_ENGINE_TRANSACTION_ID REQUESTING_THREAD_ID REQUESTING_EVENT_ID REQUESTING_OBJECT_INSTANCE_BEGIN: UInt,
    BLOCKING_ENGINE_LOCK_ID: Long,
    BLOCKING_ENGINE_TRANSACTION_ID BLOCKING_THREAD_ID BLOCKING_EVENT_ID BLOCKING_OBJECT_INSTANCE_BEGIN: UInt,
};

const DATA_LOCKS: Columns = columns! {
    ENGINE: Text(32), ENGINE_LOCK_ID: Long, ENGINE_TRANSACTION_ID THREAD_ID EVENT_ID: UInt,
    OBJECT_SCHEMA OBJECT_NAME PARTITION_NAME SUBPARTITION_NAME INDEX_NAME: Text(64), OBJECT_INSTANCE_BEGIN: UInt,
    LOCK_TYPE LOCK_MODE LOCK_STATUS: Text(32), LOCK_DATA: Text(8192),
};

/// This table and the next are those of MySQL 5.7 and MariaDB, which innotop and pt-stalk read.
const INNODB_LOCK_WAITS: Columns = columns! {
    requesting_trx_id: UInt, requested_lock_id: Long, blocking_trx_id: UInt, blocking_lock_id: Long,
};

const INNODB_LOCKS: Columns = columns! {
    lock_id: Long, lock_trx_id: UInt, lock_mode lock_type: Text(32), lock_table lock_index: Text(1024),
    lock_space lock_page lock_rec: UInt, lock_data: Text(8192),
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let information = |name, columns, rows| {
        VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows).requiring(Privilege::Process)
    };
    let performance = |name, columns, rows| {
        VirtualTable::new(PERFORMANCE_SCHEMA, name, columns, rows).requiring(Privilege::Select)
    };
    vec![
        information("DATA_LOCK_WAITS", TIDB_WAITS, Rows::fetched(tidb_waits)),
        information("LOCK_WAIT_HISTORY", LOCK_WAIT_HISTORY, Rows::fetched(history)),
        information("INNODB_LOCK_WAITS", INNODB_LOCK_WAITS, Rows::fetched(innodb_lock_waits)),
        information("INNODB_LOCKS", INNODB_LOCKS, Rows::fetched(innodb_locks)),
        performance("data_lock_waits", DATA_LOCK_WAITS, Rows::fetched(data_lock_waits)),
        performance("data_locks", DATA_LOCKS, Rows::fetched(data_locks)),
    ]
}

/// Returns the current waits, one for each waiter and holder.
pub(crate) async fn waits(source: &Source) -> Result<Vec<LockWait>, SqlError> {
    let client = &source.node.services.client;
    let mut waits = cluster::reported(source, client.lock_waits().await)?;
    waits.retain_mut(|(_, wait)| localize_key(client, &mut wait.key));
    Ok(waits.into_iter().map(|(_, wait)| wait).collect())
}

/// Returns the waiter and the holder.
pub(crate) fn parties(wait: &LockWait) -> [LockOwner; 2] {
    [wait.waiter, wait.holder].map(Option::unwrap_or_default)
}

/// The mode is part of the id because a transaction can wait to upgrade its shared lock.
pub(crate) fn lock_id(key: &[u8], owner: LockOwner) -> String {
    format!("{}:{}:{}", owner.start_ts, mode(owner), hex::encode_upper(key))
}

pub(crate) fn mode(owner: LockOwner) -> &'static str {
    if owner.shared { "S" } else { "X" }
}

pub(crate) fn outcome(wait: &LockWait) -> &'static str {
    match wait.outcome() {
        WaitOutcome::Waiting => "waiting",
        WaitOutcome::Granted => "granted",
        WaitOutcome::Abandoned => "abandoned",
        WaitOutcome::Deadlock => "deadlock",
    }
}

pub(crate) fn connection(owner: LockOwner) -> Datum {
    unsigned(Some(owner.connection_id).filter(|id| *id != 0))
}

/// Resolves the keys and statements of waits.
pub(crate) struct WaitNames<'s> {
    pub(crate) owners: Owners<'s>,
    pub(crate) digests: Digests,
}

impl<'s> WaitNames<'s> {
    pub(crate) async fn new(source: &'s Source, waits: &[LockWait]) -> Result<Self, SqlError> {
        let fingerprints = waits.iter().flat_map(parties).map(|owner| owner.fingerprint).collect();
        Ok(Self { digests: peers::digests(source, fingerprints).await?, owners: Owners::new(&source.schema) })
    }

    /// Returns `KEY` and `KEY_INFO`.
    pub(crate) fn key(&self, key: &[u8]) -> [Datum; 2] {
        [text(hex::encode_upper(key)), optional(self.owners.of_key(key).map(|owner| owner.key_info(key)))]
    }

    /// Returns the digest and the normalized text.
    pub(crate) fn statement(&self, owner: LockOwner) -> [Datum; 2] {
        self.digests.get(&owner.fingerprint).map(|digest| digest.each_ref().map(text)).unwrap_or_default()
    }

    fn row(&self, source: &Source, wait: &LockWait) -> Row {
        let parties @ [waiter, holder] = parties(wait);
        let seconds = (wait.start_unix_us != 0).then(|| wait.duration_us as f64 / 1e6);
        [
            self.key(&wait.key),
            parties.map(|owner| Datum::UInt(owner.start_ts)),
            self.statement(waiter),
            self.statement(holder),
            parties.map(connection),
            [source.precise_time(wait.start_unix_us), crate::cells::double(seconds)],
        ]
        .concat()
    }
}

async fn tidb_waits(source: Source) -> Result<Vec<Row>, SqlError> {
    let waits = waits(&source).await?;
    let names = WaitNames::new(&source, &waits).await?;
    Ok(waits.iter().map(|wait| names.row(&source, wait)).collect())
}

async fn history(source: Source) -> Result<Vec<Row>, SqlError> {
    Feature::LockHistory.require(&source.node.services.client)?;
    let waits = cluster::reported(&source, source.node.services.client.lock_wait_history().await)?;
    let waits: Vec<_> = waits.into_iter().map(|(_, wait)| wait).collect();
    let names = WaitNames::new(&source, &waits).await?;
    let row = |wait: &LockWait| {
        let mut row = names.row(&source, wait);
        row.push(text(outcome(wait)));
        row
    };
    Ok(waits.iter().map(row).collect())
}

async fn data_lock_waits(source: Source) -> Result<Vec<Row>, SqlError> {
    let row = |wait: &LockWait| {
        let sides = parties(wait).into_iter().flat_map(|owner| {
            [
                text(lock_id(&wait.key, owner)),
                Datum::UInt(owner.start_ts),
                connection(owner),
                Datum::Null,
                Datum::Null,
            ]
        });
        [text("INNODB")].into_iter().chain(sides).collect()
    };
    Ok(waits(&source).await?.iter().map(row).collect())
}

async fn innodb_lock_waits(source: Source) -> Result<Vec<Row>, SqlError> {
    let row = |wait: &LockWait| {
        parties(wait).map(|owner| [Datum::UInt(owner.start_ts), text(lock_id(&wait.key, owner))]).concat()
    };
    Ok(waits(&source).await?.iter().map(row).collect())
}

struct Lock {
    key: Bytes,
    owner: LockOwner,
    status: &'static str,
}

/// Returns the locks on both sides of the current waits, by id.
async fn contended_locks(source: &Source) -> Result<BTreeMap<String, Lock>, SqlError> {
    let (waits, mut locks) = (waits(source).await?, BTreeMap::new());
    // A request can block another while it is waiting itself.
    for (side, status) in ["WAITING", "GRANTED"].into_iter().enumerate() {
        for wait in &waits {
            let owner = parties(wait)[side];
            locks.entry(lock_id(&wait.key, owner)).or_insert(Lock { key: wait.key.clone(), owner, status });
        }
    }
    Ok(locks)
}

/// Returns the granted locks, with a warning if there are too many.
pub(crate) async fn held_locks(source: &Source) -> Result<Vec<HeldLock>, SqlError> {
    if !cluster::is_supported(source, Feature::HeldLocks) {
        return Ok(Vec::new());
    }
    let held = cluster::reported(source, source.node.services.client.held_locks(LOCKS_PER_STORE_MAX).await)?;
    let mut counts = BTreeMap::<u64, u32>::new();
    held.iter().for_each(|(store, _)| *counts.entry(*store).or_default() += 1);
    for (store, _) in counts.into_iter().filter(|(_, count)| *count >= LOCKS_PER_STORE_MAX) {
        source.warn(format!("Only the first {LOCKS_PER_STORE_MAX} locks of store {store} are included"));
    }
    Ok(held.into_iter().map(|(_, lock)| lock).collect())
}

async fn data_locks(source: Source) -> Result<Vec<Row>, SqlError> {
    let (mut locks, mut ranges) = (contended_locks(&source).await?, Vec::new());
    if source.filter.admits_text("LOCK_STATUS", "GRANTED")
        && cluster::is_supported(&source, Feature::HeldLocks)
    {
        ranges =
            cluster::reported(&source, held_ranges(&source.node.services.client, LOCKS_PER_STORE_MAX).await)?;
        for lock in held_locks(&source).await? {
            let owner = lock.owner.unwrap_or_default();
            locks.insert(lock_id(&lock.key, owner), Lock { key: lock.key, owner, status: "GRANTED" });
        }
    }
    let owners = Owners::new(&source.schema);
    let row = |id: String, lock: &Lock, mode: String, data: &dyn Fn(&Owner<'_>) -> String| {
        let place = owners.of_key(&lock.key)?;
        let values = [
            ("ENGINE", text("INNODB")),
            ("ENGINE_LOCK_ID", text(id)),
            ("ENGINE_TRANSACTION_ID", Datum::UInt(lock.owner.start_ts)),
            ("THREAD_ID", connection(lock.owner)),
            ("OBJECT_SCHEMA", text(place.database)),
            ("OBJECT_NAME", text(place.table.name.as_str())),
            ("PARTITION_NAME", optional(place.partition().map(|partition| partition.name.as_str()))),
            ("INDEX_NAME", text(place.index_name())),
            ("LOCK_TYPE", text("RECORD")),
            ("LOCK_MODE", text(mode)),
            ("LOCK_STATUS", text(lock.status)),
            ("LOCK_DATA", text(data(place))),
        ];
        Some(sparse(DATA_LOCKS, values))
    };
    let keys = locks.into_iter().filter_map(|(id, lock)| {
        row(id, &lock, format!("{},REC_NOT_GAP", mode(lock.owner)), &|place| {
            place.values(&lock.key).join(", ")
        })
    });
    let ranges = ranges.iter().filter_map(|(_, range)| {
        let lock =
            Lock { key: range.start.clone(), owner: range.owner.unwrap_or_default(), status: "GRANTED" };
        let gap = if range.mode() == RangeMode::Gap { ",GAP" } else { "" };
        let id = format!("{}-{}{gap}", lock_id(&range.start, lock.owner), hex::encode_upper(&range.end));
        row(id, &lock, format!("{}{gap}", mode(lock.owner)), &|place| describe_range(place, range))
    });
    Ok(keys.chain(ranges).collect())
}

/// The bounds of a range, as far as they consist of whole column values.
pub(crate) fn describe_range(place: &Owner<'_>, range: &HeldRange) -> String {
    let bound = |key: &[u8], open: &str| {
        // A bound just after a key is that key with a zero byte.
        let values = [Some(key), key.strip_suffix(&[0])].into_iter().flatten().map(|key| place.values(key));
        values
            .into_iter()
            .find(|values| !values.is_empty())
            .map_or(open.to_owned(), |values| values.join(", "))
    };
    format!("{} .. {}", bound(&range.start, "infimum"), bound(&range.end, "supremum"))
}

async fn innodb_locks(source: Source) -> Result<Vec<Row>, SqlError> {
    let (locks, owners) = (contended_locks(&source).await?, Owners::new(&source.schema));
    let row = |(id, lock): (String, Lock)| {
        let place = owners.of_key(&lock.key);
        let values = [
            ("lock_id", text(id)),
            ("lock_trx_id", Datum::UInt(lock.owner.start_ts)),
            ("lock_mode", text(mode(lock.owner))),
            ("lock_type", text("RECORD")),
            ("lock_table", optional(place.map(Owner::quoted_name))),
            ("lock_index", optional(place.map(Owner::index_name))),
            ("lock_data", optional(place.map(|place| place.values(&lock.key).join(", ")))),
        ];
        sparse(INNODB_LOCKS, values)
    };
    Ok(locks.into_iter().map(row).collect())
}
