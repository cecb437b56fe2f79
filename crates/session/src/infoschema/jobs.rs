//! Schema changes, for `information_schema.ddl_jobs` and ADMIN SHOW DDL JOBS.

use tidewater_catalog::Job;
use tidewater_types::{Datum, SqlError, TimeZone};

use super::definitions::DDL_JOBS;
use super::{Row, Source, table_time, text};
use crate::database::Database;
use crate::error::from_ddl;
use crate::privileges::Rights;
use crate::show::Table;

/// Finished jobs that the table shows.
const HISTORY_MAX: usize = 10_000;

/// Statements show the bodies of views and routines, so the rows are for administrators.
pub(super) async fn rows(source: &Source, database: &Database) -> Result<Vec<Row>, SqlError> {
    if !source.privileges.has_global(Rights::SUPER) {
        return Ok(Vec::new());
    }
    let jobs = database.ddl().jobs(HISTORY_MAX).await.map_err(from_ddl)?;
    Ok(jobs.iter().map(|job| [row(job, &source.time_zone), vec![text(&job.query)]].concat()).collect())
}

/// All columns but the statement.
pub(crate) fn listed(jobs: &[Job], zone: &TimeZone) -> Table {
    let columns: Vec<_> =
        DDL_JOBS[..DDL_JOBS.len() - 1].iter().map(|(name, kind)| (*name, kind.field_type())).collect();
    Table::new(&columns, jobs.iter().map(|job| row(job, zone)).collect())
}

fn row(job: &Job, zone: &TimeZone) -> Row {
    vec![
        Datum::Int(job.id),
        text(&job.schema_name),
        text(&job.table_name),
        text(job.kind.name()),
        text(job.schema_state.name()),
        Datum::Int(job.schema_id.0),
        Datum::Int(job.table_id.0),
        Datum::Int(job.row_count as i64),
        table_time(job.start_ts, zone),
        table_time(job.start_ts, zone),
        table_time(job.finish_ts, zone),
        text(job.state.name()),
    ]
}
