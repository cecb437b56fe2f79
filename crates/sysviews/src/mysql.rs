//! Tables that TiDB stores in the `mysql` database. Here they are computed and read-only.

use tidewater_codec::physical_key;
use tidewater_ddl::DeleteRange;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_sysvars::Scope;
use tidewater_txn::TxnError;
use tidewater_types::{Datum, SqlError, TimeZone};

use crate::cells::text;
use crate::table::columns;
use crate::transactions::micros_of;
use crate::{Columns, MYSQL, Row, Rows, Source, VirtualTable, cluster};

/// The name of the background job that collects garbage.
const GC_JOB: &str = "gc";

/// The number of finished DDL jobs that are searched for the one that dropped a range.
const DDL_HISTORY: usize = 1024;

const TIDB: Columns = columns! { VARIABLE_NAME: Text(64), VARIABLE_VALUE COMMENT: Text(1024) };
const DELETE_RANGES: Columns = columns! { job_id element_id: Int, start_key end_key: Text(255), ts: Int };
const GLOBAL_PRIV: Columns = columns! { Host: Text(255), User: Text(80), Priv: Long };

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns, rows| VirtualTable::new(MYSQL, name, columns, rows);
    vec![
        table("tidb", TIDB, Rows::fetched(tidb)).without_lease(),
        table("global_variables", &TIDB[..2], Rows::computed(global_variables)).without_lease(),
        table(
            "global_priv",
            GLOBAL_PRIV,
            Rows::computed(|source| source.node.host.accounts().global_priv_rows()),
        ),
        table("gc_delete_range", DELETE_RANGES, Rows::fetched(pending_ranges)),
        table("gc_delete_range_done", DELETE_RANGES, Rows::fetched(deleted_ranges)).across_nodes(),
    ]
}

async fn tidb(source: Source) -> Result<Vec<Row>, SqlError> {
    let services = &source.node.services;
    let variable = |name| services.global_variable(name);
    let owner = services.ddl.owner().await.map_err(from_ddl)?;
    let leader = cluster::nodes(services).await?.into_iter().find(|(id, _)| Some(*id) == owner);
    let safe_point = services.client.pd().get_gc_safe_point(Default::default()).await;
    let safe_point = safe_point.map_err(|error| from_txn(&TxnError::Pd(error)))?.safe_point;
    let job = source.node.host.jobs().into_iter().find(|job| job.name == GC_JOB && services.ddl.is_owner());
    let is_enabled = services.variables.is_on("tidb_gc_enable");
    let entries = [
        ("bootstrapped", Some("True".to_owned()), "The system tables exist."),
        ("system_tz", variable("system_time_zone"), "The system time zone of this node."),
        ("new_collation_enabled", Some("True".to_owned()), "Strings are compared by their collations."),
        ("tikv_gc_leader_uuid", owner.map(|id| id.to_string()), "The SQL node that collects garbage."),
        ("tikv_gc_leader_desc", leader.map(|(_, node)| node.address), "The address of that node."),
        ("tikv_gc_enable", Some(is_enabled.to_string()), "Set with tidb_gc_enable."),
        ("tikv_gc_run_interval", variable("tidb_gc_run_interval"), "Set with tidb_gc_run_interval."),
        ("tikv_gc_life_time", variable("tidb_gc_life_time"), "Set with tidb_gc_life_time."),
        ("tikv_gc_last_run_time", job.and_then(|job| gc_time(job.last_start_micros)), "When GC last began."),
        ("tikv_gc_safe_point", gc_time(micros_of(safe_point)), "Older snapshots cannot be read."),
    ];
    let rows = entries
        .into_iter()
        .filter_map(|(name, value, comment)| Some(vec![text(name), text(value?), text(comment)]));
    Ok(rows.collect())
}

/// Formats a time as TiDB's GC worker does.
fn gc_time(micros: i64) -> Option<String> {
    let time = (micros != 0).then(|| TimeZone::utc().local_time(micros))?;
    let date = format!("{}{:02}{:02}", time.year(), time.month(), time.day());
    Some(format!(
        "{date}-{:02}:{:02}:{:02}.{:03} +0000",
        time.hour(),
        time.minute(),
        time.second(),
        micros / 1000 % 1000
    ))
}

fn global_variables(source: &Source) -> Vec<Row> {
    let values = source.node.services.variables.values();
    tidewater_sysvars::all()
        .filter(|(_, variable)| variable.is_listed() && matches!(variable.scope, Scope::Global | Scope::Both))
        .map(|(id, variable)| vec![text(variable.name), text(&**values.get(id))])
        .collect()
}

async fn pending_ranges(source: Source) -> Result<Vec<Row>, SqlError> {
    let ranges =
        source.node.services.ddl.with_meta(|meta| Box::pin(meta.delete_ranges())).await.map_err(from_ddl)?;
    range_rows(&source, ranges.into_iter().map(|(_, range)| range).collect()).await
}

async fn deleted_ranges(source: Source) -> Result<Vec<Row>, SqlError> {
    let ranges = source.node.deleted_ranges.lock().iter().rev().cloned().collect();
    range_rows(&source, ranges).await
}

async fn range_rows(source: &Source, ranges: Vec<DeleteRange>) -> Result<Vec<Row>, SqlError> {
    let jobs = source.node.services.ddl.jobs(DDL_HISTORY).await.map_err(from_ddl)?;
    let row = |range: DeleteRange| {
        let index = physical_key::decode_index_key(&range.start).ok().map(|(_, index, _)| index.0);
        let element = index.or_else(|| Some(physical_key::table_of(&range.start)?.0));
        // A job records its ranges in the transaction that finishes it.
        let job = jobs.iter().find(|job| job.finish_ts == range.ts).map(|job| job.id);
        let [job, element] = [job, element].map(|id| id.map_or(Datum::Null, Datum::Int));
        vec![
            job,
            element,
            text(hex::encode(range.start)),
            text(hex::encode(range.end)),
            Datum::UInt(range.ts),
        ]
    };
    Ok(ranges.into_iter().map(row).collect())
}
