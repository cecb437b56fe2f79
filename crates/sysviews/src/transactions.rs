//! Open transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_codec::TimeStamp;
use tidewater_proto::diagnosticspb::LockWait;
use tidewater_types::{Datum, SqlError};

use crate::cells::{double, optional, sparse, text, unsigned};
use crate::row_locks::{self, lock_id, parties};
use crate::table::columns;
use crate::{
    Columns, INFORMATION_SCHEMA, PERFORMANCE_SCHEMA, Privilege, Row, Rows, SessionInfo, Source,
    TransactionInfo, VirtualTable,
};

/// The last column is not in TiDB. It identifies an idle transaction.
const TIDB_TRX: Columns = columns! {
    ID: UInt, START_TIME: DateTime6, CURRENT_SQL_DIGEST: Text(64), CURRENT_SQL_DIGEST_TEXT: Long, STATE: Text(16),
    WAITING_START_TIME: DateTime6, MEM_BUFFER_KEYS MEM_BUFFER_BYTES SESSION_ID: UInt, USER: Text(32), DB: Text(64),
    ALL_SQL_DIGESTS RELATED_TABLE_IDS: Long, WAITING_TIME: Double, LAST_SQL_DIGEST_TEXT: Long,
};

const INNODB_TRX: Columns = columns! {
    trx_id: UInt, trx_state: Text(13), trx_started: DateTime, trx_requested_lock_id: Long, trx_wait_started: DateTime,
    trx_weight trx_mysql_thread_id: UInt, trx_query: Long, trx_operation_state: Text(64),
    trx_tables_in_use trx_tables_locked trx_lock_structs trx_lock_memory_bytes trx_rows_locked trx_rows_modified
    trx_concurrency_tickets: UInt, trx_isolation_level: Text(16), trx_unique_checks trx_foreign_key_checks: Int,
    trx_last_foreign_key_error: Text(256), trx_adaptive_hash_latched: Int, trx_adaptive_hash_timeout: UInt,
    trx_is_read_only trx_autocommit_non_locking: Int, trx_schedule_weight: UInt,
};

pub(crate) const TRANSACTION_EVENTS: Columns = columns! {
    THREAD_ID EVENT_ID END_EVENT_ID: UInt, EVENT_NAME: Text(128), STATE: Text(11), TRX_ID: UInt, GTID: Text(90),
    XID_FORMAT_ID: Int, XID_GTRID XID_BQUAL: Text(130), XA_STATE SOURCE: Text(64),
    TIMER_START TIMER_END TIMER_WAIT: UInt, ACCESS_MODE ISOLATION_LEVEL: Text(64), AUTOCOMMIT: Text(3),
    NUMBER_OF_SAVEPOINTS NUMBER_OF_ROLLBACK_TO_SAVEPOINT NUMBER_OF_RELEASE_SAVEPOINT OBJECT_INSTANCE_BEGIN
    NESTING_EVENT_ID: UInt, NESTING_EVENT_TYPE: Text(11),
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![
        VirtualTable::new(INFORMATION_SCHEMA, "TIDB_TRX", TIDB_TRX, Rows::fetched(tidb_trx))
            .with_cluster_form(),
        VirtualTable::new(INFORMATION_SCHEMA, "INNODB_TRX", INNODB_TRX, Rows::fetched(innodb_trx))
            .requiring(Privilege::Process)
            .across_nodes(),
        VirtualTable::new(
            PERFORMANCE_SCHEMA,
            "events_transactions_current",
            TRANSACTION_EVENTS,
            Rows::computed(events),
        )
        .requiring(Privilege::Select)
        .across_nodes(),
    ]
}

/// A transaction with its session and the lock that it waits for.
pub(crate) struct Open {
    pub(crate) session: SessionInfo,
    pub(crate) transaction: TransactionInfo,
    pub(crate) wait: Option<LockWait>,
}

/// Returns the transactions of these sessions that the reader may see.
pub(crate) async fn open(source: &Source, mut sessions: Vec<SessionInfo>) -> Result<Vec<Open>, SqlError> {
    sessions.retain(|session| session.transaction.is_some() && source.privileges.sees_process(&session.user));
    let may_wait = sessions.iter().any(|session| session.statement.is_some());
    let waits = if may_wait { row_locks::waits(source).await? } else { Vec::new() };
    let mut waits: BTreeMap<_, _> =
        waits.into_iter().map(|wait| (parties(&wait)[0].start_ts, wait)).collect();
    let open = sessions.into_iter().filter_map(|mut session| {
        let transaction = session.transaction.take()?;
        Some(Open { wait: waits.remove(&transaction.start_ts), session, transaction })
    });
    Ok(open.collect())
}

/// Returns the wall-clock time of a timestamp, in microseconds since the epoch.
pub(crate) fn micros_of(ts: u64) -> i64 {
    TimeStamp::new(ts).physical_ms() as i64 * 1000
}

async fn tidb_trx(source: Source) -> Result<Vec<Row>, SqlError> {
    let mut tables = BTreeMap::<u64, Vec<String>>::new();
    for lock in source.node.locks.report().held {
        tables.entry(lock.connection).or_default().push(lock.table.0.to_string());
    }
    let row = |Open { session, transaction, wait }| {
        let current = session.statement.as_ref().map(|sql| session.normalize(sql));
        let state = match (&wait, &current) {
            (Some(_), _) => "LockWaiting",
            (None, Some(_)) => "Running",
            (None, None) => "Idle",
        };
        let wait = wait.filter(|wait| wait.start_unix_us != 0);
        let all_digests = source.filter.reads("ALL_SQL_DIGESTS").then(|| {
            let digest = |sql: &Arc<str>| session.normalize(sql).digest;
            serde_json::Value::from_iter(transaction.statements.iter().map(digest)).to_string()
        });
        vec![
            Datum::UInt(transaction.start_ts),
            source.precise_time(micros_of(transaction.start_ts)),
            optional(current.as_ref().map(|current| &current.digest)),
            optional(current.map(|current| current.text)),
            text(state),
            source.precise_time(wait.as_ref().map_or(0, |wait| wait.start_unix_us)),
            Datum::UInt(transaction.buffered_keys),
            Datum::UInt(transaction.buffered_bytes),
            Datum::UInt(session.id),
            text(&session.user),
            optional(session.db.as_ref()),
            optional(all_digests),
            text(tables.get(&session.id).map(|ids| ids.join(",")).unwrap_or_default()),
            double(wait.map(|wait| wait.duration_us as f64 / 1e6)),
            optional(session.last_statement.as_ref().map(|sql| session.normalize(sql).text)),
        ]
    };
    Ok(open(&source, source.node.sessions()).await?.into_iter().map(row).collect())
}

async fn innodb_trx(source: Source) -> Result<Vec<Row>, SqlError> {
    let (open, mut locked) = (open(&source, source.node.sessions()).await?, BTreeMap::<u64, u64>::new());
    if !open.is_empty() && source.filter.reads("trx_rows_locked") {
        for owner in row_locks::held_locks(&source).await?.into_iter().filter_map(|lock| lock.owner) {
            *locked.entry(owner.start_ts).or_default() += 1;
        }
    }
    let row = |Open { session, transaction, wait }| {
        let values = [
            ("trx_id", Datum::UInt(transaction.start_ts)),
            ("trx_state", text(if wait.is_some() { "LOCK WAIT" } else { "RUNNING" })),
            ("trx_started", source.time(micros_of(transaction.start_ts))),
            (
                "trx_requested_lock_id",
                optional(wait.as_ref().map(|wait| lock_id(&wait.key, parties(wait)[0]))),
            ),
            ("trx_wait_started", source.time(wait.map_or(0, |wait| wait.start_unix_us))),
            ("trx_mysql_thread_id", Datum::UInt(session.id)),
            ("trx_query", optional(session.statement.as_deref().map(crate::sessions::shortened))),
            ("trx_rows_locked", Datum::UInt(locked.get(&transaction.start_ts).copied().unwrap_or(0))),
            ("trx_rows_modified", unsigned(transaction.modified_rows)),
            ("trx_isolation_level", text(transaction.isolation.replace('-', " "))),
            ("trx_is_read_only", Datum::Int(transaction.is_read_only.into())),
            // Such statements read a snapshot without a transaction.
            ("trx_autocommit_non_locking", Datum::Int(0)),
        ];
        sparse(INNODB_TRX, values)
    };
    Ok(open.into_iter().map(row).collect())
}

fn events(source: &Source) -> Vec<Row> {
    let row = |session: SessionInfo| {
        let transaction = session.transaction?;
        let values = [
            ("THREAD_ID", Datum::UInt(session.id)),
            ("EVENT_NAME", text("transaction")),
            ("STATE", text("ACTIVE")),
            ("TRX_ID", Datum::UInt(transaction.start_ts)),
            (
                "TIMER_WAIT",
                Datum::UInt(source.micros_since(micros_of(transaction.start_ts)).saturating_mul(1_000_000)),
            ),
            ("ACCESS_MODE", text(if transaction.is_read_only { "READ ONLY" } else { "READ WRITE" })),
            ("ISOLATION_LEVEL", text(transaction.isolation.replace('-', " "))),
            ("AUTOCOMMIT", text(if transaction.is_autocommit { "YES" } else { "NO" })),
        ];
        Some(sparse(TRANSACTION_EVENTS, values))
    };
    source.node.host.sessions().into_iter().filter_map(row).collect()
}
