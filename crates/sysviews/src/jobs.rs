//! Periodic jobs, and the progress of DDL, ANALYZE and backups.

use tidewater_accounts::Rights;
use tidewater_analyze::AnalyzeJob;
use tidewater_catalog::Job;
use tidewater_statement::error::from_ddl;
use tidewater_types::{Datum, SqlError};

use crate::cells::{double, optional, sparse, text, unsigned};
use crate::table::columns;
use crate::transactions::micros_of;
use crate::{BackgroundJob, Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable};

/// The number of finished DDL jobs in `tidewater_jobs`.
const DDL_HISTORY: usize = 256;

const BACKGROUND_JOBS: Columns = columns! {
    NAME SCOPE: Text(64), INTERVAL_SECONDS: Double, STATE: Text(16), RUNS FAILURES: UInt, LAST_START_TIME: DateTime6,
    LAST_DURATION_SECONDS: Double, LAST_ERROR: Long,
};

const ANALYZE_STATUS: Columns = columns! {
    TABLE_SCHEMA TABLE_NAME PARTITION_NAME: Text(64), JOB_INFO: Long, PROCESSED_ROWS: UInt,
    START_TIME END_TIME: DateTime, STATE: Text(64), FAIL_REASON: Long, INSTANCE: Text(512),
    PROCESS_ID REMAINING_SECONDS: UInt, PROGRESS: Double, ESTIMATED_TOTAL_ROWS: UInt,
};

const JOBS: Columns = columns! {
    KIND: Text(16), JOB_ID: UInt, INSTANCE DB_NAME TABLE_NAME: Text(64), DESCRIPTION: Long, STATE: Text(64),
    START_TIME END_TIME: DateTime, PROCESSED TOTAL: UInt, UNIT: Text(16), PROGRESS: Double, ERROR: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns, rows| VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows);
    vec![
        table("BACKGROUND_JOBS", BACKGROUND_JOBS, Rows::computed(background))
            .requiring(Privilege::Process)
            .with_cluster_form(),
        table("ANALYZE_STATUS", ANALYZE_STATUS, Rows::computed(analyze_status)).across_nodes(),
        table("TIDEWATER_JOBS", JOBS, Rows::fetched(all_jobs)).requiring(Privilege::Process),
    ]
}

fn background(source: &Source) -> Vec<Row> {
    let is_owner = source.node.services.ddl.is_owner();
    let row = |job: BackgroundJob| {
        let state = match job.is_running {
            true => "running",
            false if job.is_owner_only && !is_owner => "standby",
            false => "waiting",
        };
        vec![
            text(job.name),
            text(if job.is_owner_only { "owner" } else { "every node" }),
            Datum::Double(job.interval.as_secs_f64()),
            text(state),
            Datum::UInt(job.runs),
            Datum::UInt(job.failures),
            source.precise_time(job.last_start_micros),
            double(job.last_duration.map(|duration| duration.as_secs_f64())),
            optional(job.last_error),
        ]
    };
    source.node.host.jobs().into_iter().map(row).collect()
}

fn analyze_status(source: &Source) -> Vec<Row> {
    let is_visible = |job: &&AnalyzeJob| {
        source.privileges.has_table(&job.database.to_lowercase(), &job.table.to_lowercase(), Rights::SELECT)
    };
    let row = |job: &AnalyzeJob| {
        let values = [
            ("TABLE_SCHEMA", text(&job.database)),
            ("TABLE_NAME", text(&job.table)),
            ("PARTITION_NAME", text(&job.partitions)),
            ("JOB_INFO", text(&job.info)),
            ("PROCESSED_ROWS", Datum::UInt(job.rows)),
            ("START_TIME", source.time(job.started_micros)),
            ("END_TIME", source.time(job.end.as_ref().map_or(0, |(micros, _)| *micros))),
            ("STATE", text(job.state())),
            ("FAIL_REASON", optional(job.failure())),
            ("PROCESS_ID", unsigned((job.state() == "running").then_some(job.connection))),
            ("PROGRESS", double(job.progress())),
            ("ESTIMATED_TOTAL_ROWS", unsigned(job.rows_expected)),
        ];
        sparse(ANALYZE_STATUS, values)
    };
    source.node.statistics.jobs().iter().filter(is_visible).map(row).collect()
}

async fn all_jobs(source: Source) -> Result<Vec<Row>, SqlError> {
    let services = &source.node.services;
    let ddl_jobs = services.ddl.jobs(DDL_HISTORY).await.map_err(from_ddl)?;
    let mut rows: Vec<_> = ddl_jobs.iter().filter_map(|job| ddl_row(&source, job)).collect();
    rows.extend(source.read_all("ANALYZE_STATUS").await?.iter().map(|status| analyze_row(status)));
    match tidewater_backup::internal::jobs_of(&services.client).await {
        Ok(jobs) => rows.extend(jobs.into_iter().map(|job| backup_row(&source, job))),
        Err(error) => source.warn(format!("Backups are missing: {error}")),
    }
    Ok(rows)
}

fn ddl_row(source: &Source, job: &Job) -> Option<Row> {
    // A statement can contain the body of a routine, and an error the values of a row.
    let sees_text = source.privileges.has_global(Rights::SUPER);
    let (database, table) = (job.schema_name.to_lowercase(), job.table_name.to_lowercase());
    if !sees_text && !source.privileges.has_table(&database, &table, Rights::SELECT) {
        return None;
    }
    let is_active = job.finish_ts == 0;
    let total =
        source.node.statistics.row_count(job.table_id).filter(|total| is_active && *total >= job.row_count);
    let progress = match total {
        Some(total) => Some(job.row_count as f64 / total as f64),
        None => (!is_active && job.error.is_none()).then_some(1.0),
    };
    let query = tidewater_parser::mask_passwords(&job.query, Default::default());
    let error = job
        .error
        .as_ref()
        .map(|error| if sees_text { error.message.clone() } else { format!("error {}", error.code) });
    let values = [
        ("KIND", text("DDL")),
        ("JOB_ID", Datum::Int(job.id)),
        ("DB_NAME", text(&job.schema_name)),
        ("TABLE_NAME", text(&job.table_name)),
        ("DESCRIPTION", if sees_text && !query.is_empty() { text(query) } else { text(job.kind.name()) }),
        ("STATE", text(tidewater_ddl::internal::job_state_name(job))),
        ("START_TIME", source.time(micros_of(job.start_ts))),
        ("END_TIME", source.time(micros_of(job.finish_ts))),
        ("PROCESSED", Datum::UInt(job.row_count)),
        ("TOTAL", unsigned(total)),
        ("UNIT", text("rows")),
        ("PROGRESS", double(progress)),
        ("ERROR", optional(error)),
    ];
    Some(sparse(JOBS, values))
}

fn analyze_row(status: &[Datum]) -> Row {
    let value = |name| {
        let position = ANALYZE_STATUS.iter().position(|(own, _)| *own == name);
        position.map_or(Datum::Null, |position| status[position].clone())
    };
    let cells = JOBS.iter().map(|(name, _)| match *name {
        "KIND" => text("ANALYZE"),
        "UNIT" => text("rows"),
        "DB_NAME" => value("TABLE_SCHEMA"),
        "DESCRIPTION" => value("JOB_INFO"),
        "PROCESSED" => value("PROCESSED_ROWS"),
        "TOTAL" => value("ESTIMATED_TOTAL_ROWS"),
        "ERROR" => value("FAIL_REASON"),
        same => value(same),
    });
    cells.collect()
}

fn backup_row(source: &Source, job: tidewater_backup::BackupJob) -> Row {
    let values = [
        ("KIND", text(job.kind.to_uppercase())),
        ("JOB_ID", Datum::UInt(job.id)),
        ("DESCRIPTION", text(job.directory)),
        ("START_TIME", source.time(job.started_micros)),
        ("END_TIME", source.time(if job.state == "running" { 0 } else { job.updated_micros })),
        ("STATE", text(job.state)),
        ("PROCESSED", Datum::UInt(job.done as u64)),
        ("TOTAL", Datum::UInt(job.total as u64)),
        ("UNIT", text("ranges")),
        ("PROGRESS", double(Some(job.done as f64 / job.total as f64))),
        ("ERROR", optional(job.error)),
    ];
    sparse(JOBS, values)
}
