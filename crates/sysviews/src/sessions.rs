//! The tables of `performance_schema` that list sessions. A thread id is a connection id.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use tidewater_locks::Mode;
use tidewater_observe::StatementKind;
use tidewater_parser::{ParserOptions, parse_command};
use tidewater_types::Datum;

use crate::cells::{optional, sparse, text, unsigned};
use crate::table::columns;
use crate::{Batches, Columns, PERFORMANCE_SCHEMA, Privilege, Row, Rows, SessionInfo, Source, VirtualTable};

/// MySQL's default for `performance_schema_max_sql_text_length`.
const SQL_TEXT_CHARS: usize = 1024;

/// The longest statement that is parsed again to find its kind.
const PARSED_BYTES_MAX: usize = 16 << 10;

const THREADS: Columns = columns! {
    THREAD_ID: UInt, NAME: Text(128), TYPE: Text(10), PROCESSLIST_ID: UInt, PROCESSLIST_USER: Text(32),
    PROCESSLIST_HOST: Text(255), PROCESSLIST_DB: Text(64), PROCESSLIST_COMMAND: Text(16), PROCESSLIST_TIME: Int,
    PROCESSLIST_STATE: Text(64), PROCESSLIST_INFO: Long, PARENT_THREAD_ID: UInt, ROLE: Text(64),
    INSTRUMENTED HISTORY: Text(3), CONNECTION_TYPE: Text(16), THREAD_OS_ID: UInt,
    RESOURCE_GROUP EXECUTION_ENGINE: Text(64),
    CONTROLLED_MEMORY MAX_CONTROLLED_MEMORY TOTAL_MEMORY MAX_TOTAL_MEMORY: UInt, TELEMETRY_ACTIVE: Text(3),
};

pub(crate) const STATEMENT_EVENTS: Columns = columns! {
    THREAD_ID EVENT_ID END_EVENT_ID: UInt, EVENT_NAME: Text(128), SOURCE: Text(64),
    TIMER_START TIMER_END TIMER_WAIT LOCK_TIME: UInt, SQL_TEXT: Long, DIGEST: Text(64), DIGEST_TEXT: Long,
    CURRENT_SCHEMA OBJECT_TYPE OBJECT_SCHEMA OBJECT_NAME: Text(64), OBJECT_INSTANCE_BEGIN: UInt, MYSQL_ERRNO: Int,
    RETURNED_SQLSTATE: Text(5), MESSAGE_TEXT: Text(128),
    ERRORS WARNINGS ROWS_AFFECTED ROWS_SENT ROWS_EXAMINED CREATED_TMP_DISK_TABLES CREATED_TMP_TABLES SELECT_FULL_JOIN
    SELECT_FULL_RANGE_JOIN SELECT_RANGE SELECT_RANGE_CHECK SELECT_SCAN SORT_MERGE_PASSES SORT_RANGE SORT_ROWS SORT_SCAN
    NO_INDEX_USED NO_GOOD_INDEX_USED NESTING_EVENT_ID: UInt, NESTING_EVENT_TYPE: Text(11), NESTING_EVENT_LEVEL: Int,
    STATEMENT_ID CPU_TIME MAX_CONTROLLED_MEMORY MAX_TOTAL_MEMORY: UInt, EXECUTION_ENGINE: Text(64),
};

const CONNECT_ATTRS: Columns = columns! {
    PROCESSLIST_ID: UInt, ATTR_NAME: Text(64), ATTR_VALUE: Text(1024), ORDINAL_POSITION: Int,
};

pub(crate) const BY_THREAD: Columns =
    columns! { THREAD_ID: UInt, VARIABLE_NAME: Text(64), VARIABLE_VALUE: Text(1024) };

const ACCOUNTS: Columns = columns! {
    USER: Text(32), HOST: Text(255),
    CURRENT_CONNECTIONS TOTAL_CONNECTIONS MAX_SESSION_CONTROLLED_MEMORY MAX_SESSION_TOTAL_MEMORY: Int,
};

const TABLE_HANDLES: Columns = columns! {
    OBJECT_TYPE OBJECT_SCHEMA OBJECT_NAME: Text(64), OBJECT_INSTANCE_BEGIN OWNER_THREAD_ID OWNER_EVENT_ID: UInt,
    INTERNAL_LOCK EXTERNAL_LOCK: Text(64),
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns: &[_], rows| {
        VirtualTable::new(PERFORMANCE_SCHEMA, name, columns, rows).requiring(Privilege::Select)
    };
    let all_attributes =
        Rows::computed(|source| source.node.host.sessions().iter().flat_map(attributes).collect());
    vec![
        // The lock tables cover the cluster, and queries join them with these.
        table("threads", THREADS, Rows::computed(threads)).across_nodes(),
        table("events_statements_current", STATEMENT_EVENTS, Rows::computed(statements)).across_nodes(),
        table("session_connect_attrs", CONNECT_ATTRS, all_attributes).across_nodes(),
        table("session_account_connect_attrs", CONNECT_ATTRS, Rows::computed(own_attributes))
            .requiring(Privilege::None),
        table("status_by_thread", BY_THREAD, Rows::streamed(status)),
        table("table_handles", TABLE_HANDLES, Rows::computed(table_handles)),
        table("accounts", ACCOUNTS, connections(|session| vec![&session.user, session.client_host()])),
        table(
            "users",
            &[&ACCOUNTS[..1], &ACCOUNTS[2..]].concat(),
            connections(|session| vec![&session.user]),
        ),
        table("hosts", &ACCOUNTS[1..], connections(|session| vec![session.client_host()])),
    ]
}

pub(crate) fn shortened(sql: &str) -> String {
    sql.chars().take(SQL_TEXT_CHARS).collect()
}

fn threads(source: &Source) -> Vec<Row> {
    let row = |session: &SessionInfo| {
        let values = [
            ("THREAD_ID", Datum::UInt(session.id)),
            ("NAME", text("thread/sql/one_connection")),
            ("TYPE", text("FOREGROUND")),
            ("PROCESSLIST_ID", Datum::UInt(session.id)),
            ("PROCESSLIST_USER", text(&session.user)),
            ("PROCESSLIST_HOST", text(session.client_host())),
            ("PROCESSLIST_DB", optional(session.db.as_ref())),
            ("PROCESSLIST_COMMAND", text(&session.command)),
            ("PROCESSLIST_TIME", Datum::UInt(source.micros_since(session.since_micros) / 1_000_000)),
            ("PROCESSLIST_STATE", text(&session.state)),
            ("PROCESSLIST_INFO", optional(session.statement.as_deref().map(shortened))),
            ("INSTRUMENTED", text(if session.recorder.is_some() { "YES" } else { "NO" })),
            ("HISTORY", text("NO")),
            ("RESOURCE_GROUP", optional(session.resource_group.as_ref())),
            ("EXECUTION_ENGINE", text("PRIMARY")),
            ("CONTROLLED_MEMORY", Datum::UInt(session.memory_bytes)),
            ("MAX_CONTROLLED_MEMORY", Datum::UInt(session.memory_bytes_max)),
        ];
        sparse(THREADS, values)
    };
    source.node.sessions().iter().map(row).collect()
}

/// The running statement of each session or, as in MySQL, its last one.
fn statements(source: &Source) -> Vec<Row> {
    let row = |session: &SessionInfo| {
        let sql = session.statement.as_ref().or(session.last_statement.as_ref())?;
        let (is_running, usage, normalized) =
            (session.statement.is_some(), &session.usage, session.normalize(sql));
        let elapsed_picos = source.micros_since(session.since_micros).saturating_mul(1_000_000);
        let picos = |nanos: u64| Datum::UInt(nanos.saturating_mul(1000));
        let values = [
            ("THREAD_ID", Datum::UInt(session.id)),
            ("EVENT_ID", Datum::UInt(session.statement_count)),
            ("END_EVENT_ID", unsigned((!is_running).then_some(session.statement_count))),
            ("EVENT_NAME", optional(source.filter.reads("EVENT_NAME").then(|| event_name(session, sql)))),
            ("TIMER_WAIT", unsigned(is_running.then_some(elapsed_picos))),
            ("LOCK_TIME", picos(usage.lock_wait_ns)),
            ("SQL_TEXT", text(shortened(sql))),
            ("DIGEST", text(normalized.digest)),
            ("DIGEST_TEXT", text(shortened(&normalized.text))),
            ("CURRENT_SCHEMA", optional(session.db.as_ref())),
            ("ROWS_EXAMINED", Datum::UInt(usage.rows_examined)),
            ("SORT_ROWS", Datum::UInt(usage.sorted_rows)),
            ("NESTING_EVENT_LEVEL", Datum::Int(0)),
            ("CPU_TIME", picos(usage.sql_cpu_ns + usage.store_cpu_ns)),
            ("EXECUTION_ENGINE", text("PRIMARY")),
        ];
        Some(sparse(STATEMENT_EVENTS, values))
    };
    source.node.sessions().iter().filter_map(row).collect()
}

/// A long statement, or one whose password was masked, keeps MySQL's name for a statement that is not yet parsed.
fn event_name(session: &SessionInfo, sql: &str) -> String {
    let options = ParserOptions { sql_mode: session.sql_mode };
    match (sql.len() <= PARSED_BYTES_MAX).then(|| parse_command(sql, &options)) {
        Some(Ok(parsed)) => format!("statement/sql/{}", StatementKind::of_command(&parsed.command).name()),
        _ => "statement/abstract/Query".to_owned(),
    }
}

fn attributes(session: &SessionInfo) -> impl Iterator<Item = Row> {
    let numbered = (0..).zip(&session.attributes);
    numbered.map(|(position, (name, value))| {
        vec![Datum::UInt(session.id), text(name), text(value), Datum::Int(position)]
    })
}

fn own_attributes(source: &Source) -> Vec<Row> {
    let sessions = source.node.host.sessions();
    let Some(own) = sessions.iter().find(|session| Some(session.id) == source.connection) else {
        return Vec::new();
    };
    let same =
        sessions.iter().filter(|other| other.user == own.user && other.client_host() == own.client_host());
    same.flat_map(attributes).collect()
}

fn status(source: Source) -> Batches {
    let mut sessions = source.node.host.sessions();
    sessions.retain(|session| source.filter.admits_int("THREAD_ID", session.id.into()));
    let batches = stream::iter(sessions).map(move |SessionInfo { id, .. }| {
        let variables = source.node.host.status(Some(id)).into_iter();
        Ok(variables.map(|(name, value)| vec![Datum::UInt(id), text(name), text(value)]).collect())
    });
    batches.boxed()
}

/// The tables that are locked with `LOCK TABLES`.
fn table_handles(source: &Source) -> Vec<Row> {
    let granted = source.node.locks.table_locks().into_iter().filter(|lock| lock.is_granted);
    let rows = granted.filter_map(|lock| {
        let (database, table) = lock.table?;
        let values = [
            ("OBJECT_TYPE", text("TABLE")),
            ("OBJECT_SCHEMA", text(&*database)),
            ("OBJECT_NAME", text(&*table)),
            ("OWNER_THREAD_ID", Datum::UInt(lock.connection)),
            ("EXTERNAL_LOCK", text(if lock.mode == Mode::Read { "READ EXTERNAL" } else { "WRITE EXTERNAL" })),
        ];
        Some(sparse(TABLE_HANDLES, values))
    });
    rows.collect()
}

/// Counts the current connections by `key`.
fn connections(key: fn(&SessionInfo) -> Vec<&str>) -> Rows {
    Rows::computed(move |source| {
        let (sessions, mut counts) = (source.node.host.sessions(), BTreeMap::new());
        for session in &sessions {
            *counts.entry(key(session)).or_default() += 1;
        }
        let rows = counts.into_iter().map(|(key, count)| {
            key.into_iter()
                .map(text)
                .chain([Datum::Int(count), Datum::Null, Datum::Null, Datum::Null])
                .collect()
        });
        rows.collect()
    })
}
