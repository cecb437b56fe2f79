//! CPU time by statement and interval.

use tidewater_observe::{RunningStatement, TopStatement};

use super::layout::Layout;
use crate::{INFORMATION_SCHEMA, Privilege, Source, VirtualTable};

/// A running statement that has used less appears when it ends.
const RUNNING_CPU_NANOS_MIN: u64 = 50_000_000;

pub(super) fn table() -> VirtualTable {
    Layout::<TopStatement>::new()
        .time("BEGIN_TIME", |top| top.begin_micros)
        .number("INTERVAL_SECONDS", |top| top.interval_micros.unsigned_abs() / 1_000_000)
        .name("DIGEST", |top| top.statement.as_ref().map_or("", |statement| &statement.digest))
        .text("DIGEST_TEXT", |top| top.statement.as_ref().map_or("", |statement| &statement.text))
        .number("EXEC_COUNT", |top| top.usage.count)
        .seconds("SQL_CPU_TIME", |top| top.usage.sql_nanos)
        .seconds("STORE_CPU_TIME", |top| top.usage.store_nanos)
        .table(INFORMATION_SCHEMA, "TOP_SQL", |source| {
            source.node.recorders.top_sql(&source.filter.time_range("BEGIN_TIME"), &running(source))
        })
        .requiring(Privilege::Process)
        .with_cluster_form()
}

fn running(source: &Source) -> Vec<RunningStatement> {
    let statements = source.node.host.sessions().into_iter().filter_map(|session| {
        let (sql_nanos, store_nanos) = (session.usage.sql_cpu_ns, session.usage.store_cpu_ns);
        let sql = session.statement.filter(|_| sql_nanos + store_nanos >= RUNNING_CPU_NANOS_MIN)?;
        Some(RunningStatement::new(&sql, session.sql_mode, session.since_micros, sql_nanos, store_nanos))
    });
    statements.collect()
}
