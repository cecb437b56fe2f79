//! Schema changes, for `information_schema.ddl_jobs` and ADMIN SHOW DDL JOBS.

use futures::{StreamExt, stream};
use tidewater_accounts::Rights;
use tidewater_catalog::Job;
use tidewater_ddl::internal::history_before;
use tidewater_parser::mask_passwords;
use tidewater_statement::error::from_ddl;
use tidewater_statement::{ResultTable, Services, text_type};
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};

use super::definitions::DDL_JOBS;
use super::{Row, Source, optional, table_time, text};
use crate::Batches;

/// Finished jobs that the table shows.
const HISTORY_MAX: usize = 10_000;
const JOBS_PER_BATCH: usize = 64;

/// Statements show the bodies of views and routines, so the rows are for administrators.
pub(super) fn rows(source: Source) -> Batches {
    if !source.privileges.has_global(Rights::SUPER) {
        return stream::empty().boxed();
    }
    let reader = Reader { source, queued: None, before: i64::MAX, left: HISTORY_MAX };
    stream::try_unfold(reader, Reader::next_batch).boxed()
}

/// Reads the queue, and then the history in batches: a job can hold whole table definitions.
struct Reader {
    source: Source,
    /// The ids in the first batch. These jobs may reach the history before it is read.
    queued: Option<Vec<i64>>,
    before: i64,
    left: usize,
}

impl Reader {
    async fn next_batch(mut self) -> Result<Option<(Vec<Row>, Self)>, SqlError> {
        let ddl = &self.source.node.services.ddl;
        let jobs = if self.queued.is_none() {
            let jobs = ddl.jobs(0).await.map_err(from_ddl)?;
            self.queued = Some(jobs.iter().map(|job| job.id).collect());
            jobs
        } else {
            let count = self.left.min(JOBS_PER_BATCH);
            let mut jobs = history_before(ddl, self.before, count).await.map_err(from_ddl)?;
            let Some(last) = jobs.last() else { return Ok(None) };
            self.before = last.id;
            self.left -= jobs.len();
            jobs.retain(|job| !self.queued.iter().flatten().any(|id| *id == job.id));
            jobs
        };
        let mut rows = Vec::new();
        for job in &jobs {
            let query = text(mask_passwords(&job.query, Default::default()));
            rows.push([row(job, &self.source.time_zone), vec![query]].concat());
        }
        Ok(Some((rows, self)))
    }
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
