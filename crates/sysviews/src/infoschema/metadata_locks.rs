//! `performance_schema.metadata_locks` and `mysql.tidb_mdl_view`. Both cover all SQL nodes and require PROCESS.
//! `setup_instruments` tells clients that the first is filled.

use tidewater_codec::TableId;
use tidewater_ddl::LockMode;
use tidewater_locks::LockReport;
use tidewater_statement::error::from_ddl;
use tidewater_types::{Datum, SqlError};

use super::{Row, Source, optional, text};
use crate::Column::{self, DateTime, Int, Long, Text, UInt};
use crate::table::columns;
use crate::{Columns, MYSQL, PERFORMANCE_SCHEMA, Privilege, Rows, VirtualTable, peers};

const METADATA_LOCKS: &[(&str, Column)] = &[
    ("OBJECT_TYPE", Text(64)),
    ("OBJECT_SCHEMA", Text(64)),
    ("OBJECT_NAME", Text(64)),
    ("COLUMN_NAME", Text(64)),
    ("OBJECT_INSTANCE_BEGIN", UInt),
    ("LOCK_TYPE", Text(32)),
    ("LOCK_DURATION", Text(32)),
    ("LOCK_STATUS", Text(32)),
    ("SOURCE", Text(64)),
    ("OWNER_THREAD_ID", UInt),
    ("OWNER_EVENT_ID", UInt),
];

const MDL_VIEW: &[(&str, Column)] = &[
    ("job_id", Int),
    ("db_name", Text(64)),
    ("table_name", Text(64)),
    ("query", Long),
    ("session_id", UInt),
    ("start_time", DateTime),
    ("SQL_DIGESTS", Long),
];

const SETUP_INSTRUMENTS: Columns = columns! {
    NAME ENABLED TIMED PROPERTIES FLAGS: Long, VOLATILITY: Int, DOCUMENTATION: Long,
};

pub(super) fn tables() -> Vec<VirtualTable> {
    let tables = [
        VirtualTable::new(PERFORMANCE_SCHEMA, "metadata_locks", METADATA_LOCKS, Rows::fetched(locks)),
        VirtualTable::new(MYSQL, "tidb_mdl_view", MDL_VIEW, Rows::fetched(blockers)),
    ];
    let instruments = VirtualTable::new(
        PERFORMANCE_SCHEMA,
        "setup_instruments",
        SETUP_INSTRUMENTS,
        Rows::computed(instrument),
    );
    let tables = tables.into_iter().map(|table| table.requiring(Privilege::Process));
    tables.chain([instruments.requiring(Privilege::Select)]).collect()
}

/// Tools look for this row before they rely on `metadata_locks`.
fn instrument(_: &Source) -> Vec<Row> {
    let named = ["wait/lock/metadata/sql/mdl", "YES", "YES", ""].map(text);
    vec![[&named[..], &[Datum::Null, Datum::Int(0), Datum::Null]].concat()]
}

/// One row for each lock that is held or waited for.
async fn locks(source: Source) -> Result<Vec<Row>, SqlError> {
    let row = |connection, table: TableId, mode, status: &str| {
        let [schema, name] = names(&source, table);
        let lock_type = match mode {
            Some(LockMode::Read) => "SHARED_READ",
            Some(_) => "SHARED_WRITE",
            None => "EXCLUSIVE",
        };
        let object = [text("TABLE"), schema, name, Datum::Null, Datum::UInt(table.0.unsigned_abs())];
        let lock = [lock_type, "TRANSACTION", status].map(text);
        [&object[..], &lock, &[Datum::Null, Datum::UInt(connection), Datum::Null]].concat()
    };
    let mut rows = Vec::new();
    for LockReport { held, pending, .. } in peers::metadata_locks(&source).await? {
        rows.extend(held.iter().map(|lock| row(lock.connection, lock.table, Some(lock.mode), "GRANTED")));
        rows.extend(pending.iter().map(|lock| row(lock.connection, lock.table, lock.mode, "PENDING")));
    }
    Ok(rows)
}

/// One row for each DDL job and lock that it waits for.
async fn blockers(source: Source) -> Result<Vec<Row>, SqlError> {
    let reports = peers::metadata_locks(&source).await?;
    let mut rows = Vec::new();
    for job in source.node.services.ddl.jobs(0).await.map_err(from_ddl)? {
        let query = text(tidewater_parser::mask_passwords(&job.query, Default::default()));
        let held = reports.iter().flat_map(|report| &report.held);
        for lock in held.filter(|lock| lock.blocked_jobs.contains(&job.id)) {
            let [schema, name] = names(&source, lock.table);
            let (session, since) = (Datum::UInt(lock.connection), source.time(lock.since_micros));
            rows.push(vec![Datum::Int(job.id), schema, name, query.clone(), session, since, Datum::Null]);
        }
    }
    Ok(rows)
}

fn names(source: &Source, table: TableId) -> [Datum; 2] {
    let schema = source.node.services.schema();
    let (home, name) =
        schema.located_table(table).map(|(home, table)| (home.as_str(), table.name.as_str())).unzip();
    [optional(home), optional(name)]
}
