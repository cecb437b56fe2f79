//! Constraints that writers obey, but that are not shown because the stored rows have not been validated.
//!
//! A statement publishes or removes those that it adds. If its node fails first, [`ConstraintRecovery`] does. Before
//! that, it runs the jobs that were to follow a copy of the table, which may add such constraints.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::{CheckInfo, DbInfo, InfoSchema, Job, JobKind, SchemaState, TableInfo};
use tidewater_codec::TableId;
use tidewater_ddl::internal::{
    DefinitionLock, discard_key, due_remainder, forget_remainder, publish_keys, tables_with_remainders,
};
use tidewater_ddl::{AlterStep, Ddl, DdlError, JobOptions, foreign_keys};
use tidewater_statement::error::{SCHEMA_CHANGED, from_ddl};
use tidewater_statement::{Services, StatementContext};
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::Instant;

use crate::check::{orphan_query, violation_query};
use crate::define::Plans;
use crate::host::SchemaHost;
use crate::jobs::run_planned_job;

/// A validation reads the whole table, so one that has failed is not repeated at once.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The statement in the history of jobs.
const RECOVERY_TEXT: &str = "/* an interrupted validation has ended */";

/// Shows the foreign keys with these IDs, which the statement has validated.
pub(crate) async fn publish_foreign_keys(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: TableId,
    ids: &[i64],
    sql: &str,
) -> Result<(), SqlError> {
    let mut plans = Plans::default();
    loop {
        // Other statements may rename what the keys refer to.
        let schema = cx.schema();
        let Some((database, current)) = locate(&schema, table) else { return Ok(()) };
        let keys: Vec<_> = current.foreign_keys.iter().filter(|key| ids.contains(&key.id)).collect();
        if keys.len() < ids.len() {
            return Err(SqlError::new(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED));
        }
        let kind = publish_keys(&keys);
        match run_planned_job(cx, host, kind, database, Some(current), Some(current.update_ts), sql).await {
            Err(error) if plans.again(&error) => {}
            result => return result,
        }
    }
}

/// Completes the copies and validations whose statements have ended, and so hold no [`DefinitionLock`].
#[derive(Debug, Default)]
pub struct ConstraintRecovery {
    /// The last schema version that had nothing to complete.
    clean_version: Option<i64>,
    retry_times: BTreeMap<TableId, Instant>,
}

impl ConstraintRecovery {
    /// The pause between rounds.
    pub const INTERVAL: Duration = Duration::from_secs(2);

    /// Runs one round. It reads nothing from storage unless the schema has changed or something is incomplete.
    pub fn round<'a>(&'a mut self, services: &'a Services) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let mut result = Ok(());
            let schema = services.schema();
            if self.clean_version == Some(schema.version()) {
                return result;
            }
            let recorded = tables_with_remainders(&services.ddl).await.map_err(from_ddl)?;
            for table in self.due_tables(&schema, recorded) {
                let lock = DefinitionLock::try_acquire(&services.ddl, table).await.map_err(from_ddl)?;
                if lock.is_some()
                    && let Err(error) = recover(services, table).await
                {
                    self.retry_times.insert(table, Instant::now() + RETRY_PAUSE);
                    result = Err(error);
                }
            }
            result
        })
    }

    fn due_tables(&mut self, schema: &InfoSchema, mut due: Vec<TableId>) -> Vec<TableId> {
        let tables = schema.databases().flat_map(|database| schema.tables(database.name.lower()));
        due.extend(tables.filter(|table| has_hidden(table)).map(|table| table.id));
        due.sort_unstable();
        due.dedup();
        self.clean_version = due.is_empty().then_some(schema.version());
        self.retry_times.retain(|_, time| *time > Instant::now());
        due.retain(|table| !self.retry_times.contains_key(table));
        due
    }
}

fn has_hidden(table: &TableInfo) -> bool {
    table.foreign_keys.iter().any(|key| !key.state.is_public())
        || table.checks.iter().any(|check| !check.state.is_public())
}

fn locate(schema: &InfoSchema, id: TableId) -> Option<(&DbInfo, &TableInfo)> {
    let (database, table) = schema.located_table(id)?;
    Some((&**schema.database(database.lower())?, &**table))
}

/// Runs the remaining jobs of a table and validates its hidden constraints, one after the other.
async fn recover(services: &Services, id: TableId) -> Result<(), SqlError> {
    let ddl = &services.ddl;
    loop {
        // A job of the statement may still be adding a constraint, or undoing that.
        let jobs = ddl.jobs(0).await.map_err(from_ddl)?;
        if jobs.iter().any(|job| job.table_id == id) {
            return Ok(());
        }
        let schema = ddl.load_latest().await.map_err(from_ddl)?;
        if resume(ddl, &schema, id).await.map_err(from_ddl)? {
            continue;
        }
        forget_remainder(ddl, id).await.map_err(from_ddl)?;
        let Some((database, table)) = locate(&schema, id) else { return Ok(()) };
        ddl.wait_for_peers().await.map_err(from_ddl)?;
        let Some(kind) = validate_next(services, &schema, database, table).await? else { return Ok(()) };
        let job = Job::new(kind, database, Some(table), RECOVERY_TEXT);
        ddl.run_as_planned(job, Some(table.update_ts), std::future::pending()).await.map_err(from_ddl)?;
    }
}

/// Runs the next job of an interrupted statement. Returns false if there is none that can run.
async fn resume(ddl: &Ddl, schema: &InfoSchema, id: TableId) -> Result<bool, DdlError> {
    let Some((last, jobs)) = due_remainder(ddl, id).await? else { return Ok(false) };
    let (Some((database, table)), Some((kind, later_jobs))) = (locate(schema, id), jobs.split_first()) else {
        return Ok(false);
    };
    // Neither the table nor the parents of its new keys have been locked since the statement ended.
    let step = [AlterStep::Job(kind.clone())];
    if table.update_ts > last.finish_ts
        || foreign_keys::check_alter_with(false.into(), schema, database, table, &step).is_err()
    {
        tracing::warn!(
            database = %database.name, table = %table.name, job = last.id,
            "the schema has changed since a statement was interrupted; omitting its remaining clauses"
        );
        return Ok(false);
    }
    let mut options = JobOptions::default();
    (options.planned, options.later_jobs) = (Some(table.update_ts), Some(later_jobs));
    let job = Job::new(kind.clone(), database, Some(table), &last.query);
    Box::pin(ddl.run_with(job, options, std::future::pending())).await?;
    Ok(true)
}

/// Validates the first hidden constraint, and returns the job that records the result.
async fn validate_next(
    services: &Services,
    schema: &InfoSchema,
    database: &DbInfo,
    table: &TableInfo,
) -> Result<Option<JobKind>, SqlError> {
    if let Some(check) = table.checks.iter().find(|check| !check.state.is_public()) {
        let query = violation_query(&database.name, table, check);
        let enforced = finds_nothing(services, &query).await?;
        if !enforced {
            tracing::warn!(
                database = %database.name, table = %table.name, constraint = %check.name,
                "rows violate the CHECK constraint of an interrupted statement; setting it to NOT ENFORCED"
            );
        }
        // It is not dropped, because the statement may have been ALTER CHECK.
        let check = CheckInfo { enforced, state: SchemaState::Public, ..check.clone() };
        return Ok(Some(JobKind::PutCheck { check }));
    }
    let Some(key) = table.foreign_keys.iter().find(|key| !key.state.is_public()) else { return Ok(None) };
    let query = orphan_query(&database.name, table, key);
    let has_parent = schema.table(key.ref_schema.lower(), key.ref_table.lower()).is_some();
    if has_parent && finds_nothing(services, &query).await? {
        return Ok(Some(publish_keys(&[key])));
    }
    tracing::warn!(
        database = %database.name, table = %table.name, constraint = %key.name,
        "rows violate the foreign key of an interrupted statement; dropping it"
    );
    Ok(Some(discard_key(table, key)))
}

async fn finds_nothing(services: &Services, query: &str) -> Result<bool, SqlError> {
    let mut session = services.system_sql()?;
    // Conditions are stored in the default syntax, and the limit for clients does not apply.
    session.query("SET sql_mode = '', max_execution_time = 0").await?;
    Ok(session.query(query).await?.is_empty())
}
