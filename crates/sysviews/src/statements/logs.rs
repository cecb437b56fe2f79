//! The slow log and the general log as tables, and ADMIN SHOW SLOW.

use std::cmp::Reverse;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tidewater_accounts::Rights;
use tidewater_observe::{GeneralLogEntry, Measure, Recorded, SlowQuery};
use tidewater_parser::ast::ShowSlow;
use tidewater_statement::ResultTable;
use tidewater_types::{Datum, Duration, SqlError};

use super::layout::Layout;
use crate::cells::{text, unsigned};
use crate::{Column, INFORMATION_SCHEMA, MYSQL, Source, VirtualTable};

const SHOW_SLOW_ROWS_MAX: u64 = 1000;

pub(super) fn slow_query() -> VirtualTable {
    Layout::<SlowQuery>::new()
        .precise_time("Time", |query| query.sample.end_micros)
        .number("Txn_start_ts", |query| query.start_ts)
        .name("User", |query| &query.sample.user)
        .name("Host", |query| &query.host)
        .number("Conn_ID", |query| query.connection_id)
        .number("Exec_retry_count", measure(Measure::Retries))
        .seconds("Query_time", measure(Measure::Latency))
        .seconds("Parse_time", measure(Measure::Parse))
        .seconds("Compile_time", measure(Measure::Plan))
        .seconds("Execute_time", |query| query.measures.execute_nanos())
        .seconds("LockKeys_time", measure(Measure::LockWait))
        .seconds("Commit_time", measure(Measure::Commit))
        .seconds("Prewrite_time", measure(Measure::Prewrite))
        .seconds("Get_commit_ts_time", measure(Measure::CommitTimestamp))
        .seconds("Wait_TS", measure(Measure::TimestampWait))
        .number("Write_keys", measure(Measure::KeysWritten))
        .number("Write_size", measure(Measure::BytesWritten))
        .seconds("Cop_time", measure(Measure::CopTime))
        .unmeasured(Column::Double, &["Process_time", "Wait_time"])
        .seconds("Backoff_time", measure(Measure::BackoffTime))
        .number("Request_count", measure(Measure::Requests))
        .unmeasured(Column::UInt, &["Total_keys"])
        .number("Process_keys", measure(Measure::KeysRead))
        .column("DB", Column::Text(64), |query, _| text(&query.sample.database))
        .text("Index_names", |query| &query.sample.indexes)
        // Internal statements are not logged.
        .number("Is_internal", |_| 0)
        .name("Digest", |query| &query.sample.digest)
        .unmeasured(Column::Long, &["Stats"])
        .number("Mem_max", measure(Measure::Memory))
        .number("Disk_max", measure(Measure::SpillBytes))
        .seconds("KV_total", measure(Measure::RequestTime))
        .number("Result_rows", measure(Measure::RowsSent))
        .number("Rows_examined", measure(Measure::RowsExamined))
        .number("Columnar_rows", measure(Measure::ColumnarRows))
        .number("Affected_rows", measure(Measure::RowsAffected))
        .request_units("Request_unit_read", measure(Measure::ReadUnits))
        .request_units("Request_unit_write", measure(Measure::WriteUnits))
        .seconds("Time_queued_by_rc", measure(Measure::Throttled))
        .number("Prepared", |query| query.sample.is_prepared.into())
        .number("Succ", |query| (query.error_code == 0).into())
        .number("Error_code", |query| query.error_code.into())
        .number("IsExplicitTxn", |query| query.in_transaction.into())
        .number("Plan_from_cache", measure(Measure::PlanFromCache))
        .number("Plan_from_binding", measure(Measure::PlanFromBinding))
        .seconds("Tidb_cpu_time", measure(Measure::SqlCpu))
        .seconds("Tikv_cpu_time", measure(Measure::StoreCpu))
        .text("Plan", |query| &query.sample.plan)
        .name("Plan_digest", |query| &query.sample.plan_digest)
        .unmeasured(Column::Long, &["Prev_stmt"])
        .text("Query", |query| &query.sample.text)
        .seconds("Memory_wait_time", measure(Measure::MemoryWait))
        .streamed_table(INFORMATION_SCHEMA, "SLOW_QUERY", entries)
        .with_cluster_form()
}

pub(super) fn mysql_tables() -> [(VirtualTable, Recorded); 2] {
    let slow = Layout::<SlowQuery>::new()
        .precise_time("start_time", SlowQuery::start_micros)
        .column("user_host", Column::Long, |query, _| user_host(&query.sample.user, &query.host))
        .column("query_time", Column::Time6, duration(Measure::Latency))
        .column("lock_time", Column::Time6, duration(Measure::LockWait))
        .number("rows_sent", measure(Measure::RowsSent))
        .number("rows_examined", measure(Measure::RowsExamined))
        .column("db", Column::Text(512), |query, _| text(&query.sample.database))
        .unmeasured(Column::Int, &["last_insert_id", "insert_id"])
        .column("server_id", Column::UInt, server_id)
        .text("sql_text", |query| &query.sample.text)
        .number("thread_id", |query| query.connection_id)
        .table(MYSQL, "slow_log", |source| source.node.recorders.recent_slow_queries());
    let general = Layout::<GeneralLogEntry>::new()
        .precise_time("event_time", |entry| entry.time_micros)
        .column("user_host", Column::Long, |entry, _| user_host(&entry.user, &entry.host))
        .number("thread_id", |entry| entry.connection_id)
        .column("server_id", Column::UInt, server_id)
        .name("command_type", |entry| entry.command)
        .column("argument", Column::Long, |entry, _| text(&entry.argument))
        .table(MYSQL, "general_log", |source| source.node.recorders.general_log());
    [(slow, Recorded::SlowLog), (general, Recorded::GeneralLog)]
}

/// Runs ADMIN SHOW SLOW.
pub async fn show_slow(source: &Source, show: &ShowSlow) -> Result<ResultTable, SqlError> {
    source.privileges.check_global(Rights::SUPER, "SUPER")?;
    let (count, by_duration) = match *show {
        ShowSlow::Recent(count) => (count, false),
        ShowSlow::Top(count) | ShowSlow::TopAll(count) => (count, true),
        // Internal statements are not logged.
        _ => (0, false),
    };
    let count = count.min(SHOW_SLOW_ROWS_MAX) as usize;
    let (mut batches, mut queries) = (entries(source.clone()), Vec::new());
    while (by_duration || queries.len() < count)
        && let Some(batch) = batches.try_next().await?
    {
        queries.extend(batch);
        if by_duration {
            queries.sort_by_key(|query| Reverse(query.sample.latency_nanos));
        }
        queries.truncate(count);
    }
    let layout = Layout::<SlowQuery>::new()
        .text("SQL", |query| &query.sample.text)
        .precise_time("START", SlowQuery::start_micros)
        .column("DURATION", Column::Time6, duration(Measure::Latency))
        .column("DETAILS", Column::Long, |query, _| {
            text(
                query
                    .measures
                    .phases()
                    .map(|(name, nanos)| format!("{name}: {:.6}", nanos as f64 / 1e9))
                    .join(", "),
            )
        })
        .number("SUCC", |query| (query.error_code == 0).into())
        .number("CONN_ID", |query| query.connection_id)
        .number("TRANSACTION_TS", |query| query.start_ts)
        .column("USER", Column::Long, |query, _| text(format!("{}@{}", query.sample.user, query.host)))
        .name("DB", |query| &query.sample.database)
        .unmeasured(Column::Long, &["TABLE_IDS"])
        .text("INDEX_IDS", |query| &query.sample.indexes)
        .number("INTERNAL", |_| 0)
        .name("DIGEST", |query| &query.sample.digest)
        .unmeasured(Column::Text(64), &["SESSION_ALIAS"]);
    Ok(layout.result(&queries, source))
}

/// Reads the entries that the user may see, newest first.
fn entries(source: Source) -> BoxStream<'static, Result<Vec<SlowQuery>, SqlError>> {
    let open = async move {
        let reader = source.node.recorders.slow_log(source.filter.time_range("Time")).await;
        super::read_files(&source, reader).map_ok(move |batch| {
            let batch = batch.inspect_err(|error| source.warn(format!("Skipped a slow log file: {error}")));
            batch
                .into_iter()
                .flatten()
                .filter(|query| source.privileges.sees_process(&query.sample.user))
                .collect()
        })
    };
    stream::once(open).flatten().boxed()
}

fn measure(measure: Measure) -> impl Fn(&SlowQuery) -> u64 {
    move |query| query.measures[measure]
}

fn duration(measure: Measure) -> impl Fn(&SlowQuery, &Source) -> Datum {
    move |query, _| Datum::Duration(Duration::from_micros_clamped((query.measures[measure] / 1000) as i64))
}

fn user_host(user: &str, host: &str) -> Datum {
    text(format!("{user}[{user}] @  [{host}]"))
}

fn server_id<T>(_: &T, source: &Source) -> Datum {
    unsigned(source.node.services.variables.values().by_name("server_id").parse().ok())
}
