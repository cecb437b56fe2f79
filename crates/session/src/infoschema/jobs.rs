//! Schema changes, for `information_schema.ddl_jobs` and ADMIN SHOW DDL JOBS.

use tidewater_catalog::Job;
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};

use super::definitions::DDL_JOBS;
use super::{Row, Source, optional, table_time, text};
use crate::database::Database;
use crate::error::from_ddl;
use crate::privileges::Rights;
use crate::show::{Table, text_type};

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

/// ADMIN SHOW DDL. The node ids are those of `information_schema.cluster_info`.
pub(crate) async fn status(database: &Database) -> Result<Table, SqlError> {
    let (ddl, nodes) = (database.ddl(), database.cluster_nodes().await?);
    let ids = [ddl.owner().await.map_err(from_ddl)?, Some(ddl.node())];
    let address =
        |id| nodes.iter().find(|(node, _)| Some(*node) == id).map(|(_, info)| info.address.as_str());
    let mut columns = vec![("SCHEMA_VER", FieldType::int())];
    columns.extend(["OWNER_ID", "SELF_ID", "OWNER_ADDRESS", "SELF_ADDRESS"].map(|name| (name, text_type())));
    let mut row = vec![Datum::Int(database.schema().version())];
    row.extend(ids.map(|id| optional(id.map(|id| id.to_string()))));
    row.extend(ids.map(|id| optional(address(id))));
    Ok(Table::new(&columns, vec![row]))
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
