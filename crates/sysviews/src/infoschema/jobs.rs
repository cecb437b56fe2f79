//! Schema changes, for `information_schema.ddl_jobs` and ADMIN SHOW DDL JOBS.

use tidewater_accounts::Rights;
use tidewater_catalog::Job;
use tidewater_parser::mask_passwords;
use tidewater_statement::error::from_ddl;
use tidewater_statement::{ResultTable, Services, text_type};
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};

use super::definitions::DDL_JOBS;
use super::{Row, Source, optional, table_time, text};

/// Finished jobs that the table shows.
const HISTORY_MAX: usize = 10_000;

/// Statements show the bodies of views and routines, so the rows are for administrators.
pub(super) async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    if !source.privileges.has_global(Rights::SUPER) {
        return Ok(Vec::new());
    }
    let jobs = source.node.services.ddl.jobs(HISTORY_MAX).await.map_err(from_ddl)?;
    Ok(jobs
        .iter()
        .map(|job| {
            [row(job, &source.time_zone), vec![text(mask_passwords(&job.query, Default::default()))]].concat()
        })
        .collect())
}

/// ADMIN SHOW DDL. The node ids are those of `information_schema.cluster_info`.
pub async fn ddl_status(services: &Services) -> Result<ResultTable, SqlError> {
    let (ddl, nodes) = (&services.ddl, crate::cluster::nodes(services).await?);
    let ids = [ddl.owner().await.map_err(from_ddl)?, Some(ddl.node())];
    let address =
        |id| nodes.iter().find(|(node, _)| Some(*node) == id).map(|(_, info)| info.address.as_str());
    let mut columns = vec![("SCHEMA_VER", FieldType::int())];
    columns.extend(["OWNER_ID", "SELF_ID", "OWNER_ADDRESS", "SELF_ADDRESS"].map(|name| (name, text_type())));
    let mut row = vec![Datum::Int(services.schema().version())];
    row.extend(ids.map(|id| optional(id.map(|id| id.to_string()))));
    row.extend(ids.map(|id| optional(address(id))));
    Ok(ResultTable::new(&columns, vec![row]))
}

/// ADMIN SHOW DDL JOBS: all columns of `ddl_jobs` except the statement.
pub fn ddl_jobs(jobs: &[Job], zone: &TimeZone) -> ResultTable {
    let columns: Vec<_> =
        DDL_JOBS[..DDL_JOBS.len() - 1].iter().map(|(name, kind)| (*name, kind.field_type())).collect();
    ResultTable::new(&columns, jobs.iter().map(|job| row(job, zone)).collect())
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
        text(tidewater_ddl::internal::job_state_name(job)),
    ]
}
