//! Branches: `CREATE DATABASE .. CLONE`, `ALTER DATABASE .. RESET`, `DETACH` and `EXPIRE`, and `DIFF`.

mod adapt;
mod diff;
mod expiry;
mod qualifiers;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::internal::Branch;
use tidewater_catalog::{DbInfo, InfoSchema, JobKind};
use tidewater_codec::StartTs;
use tidewater_ddl::internal::{BranchChange, DatabaseClone, Source, change_branch, has_base, plan_detach};
use tidewater_ddl::{AlterContext, JobOptions, foreign_keys};
use tidewater_parser::ast::{BranchCommand, CloneDatabase};
use tidewater_statement::error::{from_ddl, sql_error, unknown_database, unsupported, wrong_object};
use tidewater_statement::internal::{after_commit, partly_applied};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_types::{ErrorCode, SqlError};

pub use self::expiry::{drop_expired_branches, until_next_expiry};
use crate::define::Plans;
use crate::host::SchemaHost;
use crate::jobs::{run_job_with, run_planned_job};
use crate::lookup::{SYSTEM_DATABASE, define_context, writable_database};
use crate::policy::check_policies;
use crate::view_text::check_name;

/// What a statement on a branch leaves to its session.
pub enum BranchOutcome {
    /// Nothing.
    Done,
    /// These tables were created, and need the statistics of their origins.
    Cloned(Arc<DatabaseClone>),
    /// The result of `DIFF`.
    Rows(ResultTable),
}

/// Runs a statement on a branch. The caller has done the implicit commit and evaluated `AS OF TIMESTAMP`.
pub fn run_branch<'a>(
    cx: &'a StatementContext,
    host: &'a mut dyn SchemaHost,
    command: &'a BranchCommand,
    as_of: Option<StartTs>,
    sql: &'a str,
) -> BoxFuture<'a, Result<BranchOutcome, SqlError>> {
    Box::pin(async move {
        let mut plans = Plans::default();
        loop {
            let done = |()| BranchOutcome::Done;
            let outcome = match command {
                BranchCommand::Clone(clone) => create(cx, host, clone, as_of, sql).await,
                BranchCommand::Reset(name, _) => reset(cx, host, name, as_of, sql).await,
                BranchCommand::Detach(name) => detach(cx, host, name, sql).await.map(done),
                BranchCommand::Expire(name, lifetime) => set_expiry(cx, name, *lifetime).await.map(done),
                BranchCommand::DiffDatabase(name) => {
                    diff::of_database(cx, name).await.map(BranchOutcome::Rows)
                }
                BranchCommand::DiffTable(name, limit) => {
                    diff::of_table(cx, name, *limit).await.map(BranchOutcome::Rows)
                }
                _ => Err(unsupported("this command")),
            };
            match outcome {
                Err(error) if plans.again(&error) => {
                    _ = cx.services.ddl.load_latest().await.map_err(from_ddl)?
                }
                outcome => return outcome,
            }
        }
    })
}

async fn create(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    command: &CloneDatabase,
    as_of: Option<StartTs>,
    sql: &str,
) -> Result<BranchOutcome, SqlError> {
    let name = command.name.as_str();
    cx.privileges.check_database(&name.to_lowercase(), Rights::CREATE)?;
    check_name(name, ErrorCode::WrongDbName)?;
    let is_taken = cx.services.schema().database(name).is_some();
    let created = if is_taken {
        Err(SqlError::with(ErrorCode::DbCreateExists, &[&name]))
    } else {
        let (_source, mut clone) = prepare(cx, &command.parent, name, as_of).await?;
        clone.branch.expire_micros = expiry::after(&cx.services, command.lifetime);
        let database = clone.database.clone();
        publish(cx, host, JobKind::CreateDatabase { database: database.clone() }, &database, clone, sql).await
    };
    match created {
        Err(error) if command.if_not_exists && error.code == ErrorCode::DbCreateExists.number() => {
            cx.warnings.push_note(error.code, error.message);
            Ok(BranchOutcome::Done)
        }
        created => created,
    }
}

async fn reset(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &str,
    as_of: Option<StartTs>,
    sql: &str,
) -> Result<BranchOutcome, SqlError> {
    cx.privileges.check_database(&name.to_lowercase(), Rights::CREATE | Rights::DROP)?;
    let schema = cx.services.schema();
    let (database, branch) = find(cx, &schema, name)?;
    expiry::check_alive(&cx.services, &database, &branch)?;
    for table in schema.tables(name).filter(|_| cx.vars.hot.foreign_key_checks) {
        foreign_keys::check_drop(&schema, &database, table, |home, _| home.id == database.id)
            .map_err(from_ddl)?;
    }
    let (_source, clone) = prepare(cx, branch.parent.as_str(), database.name.as_str(), as_of).await?;
    let outcome = publish(cx, host, JobKind::DropDatabase, &database, clone, sql).await;
    // Another reset may have replaced the database under the same name.
    outcome.map_err(|error| match error.code == ErrorCode::DbDropExists.number() {
        true => sql_error(ErrorCode::InfoSchemaChanged, error.message),
        false => error,
    })
}

/// The source must outlive the job.
async fn prepare(
    cx: &StatementContext,
    parent: &str,
    name: &str,
    as_of: Option<StartTs>,
) -> Result<(Source, DatabaseClone), SqlError> {
    cx.privileges.check_database(&parent.to_lowercase(), Rights::SELECT)?;
    let is_virtual = cx.services.schema().database(parent).is_some_and(|database| database.is_virtual);
    if is_virtual || parent.eq_ignore_ascii_case(SYSTEM_DATABASE) {
        return Err(unsupported("cloning a system database"));
    }
    // The stores look for pins outside any keyspace.
    if cx.services.client.config().keyspace.is_some() {
        return Err(unsupported("branches in a keyspace"));
    }
    let ts = match as_of {
        Some(ts) => ts,
        None => StartTs(cx.services.current_ts().await?),
    };
    let ddl = &cx.services.ddl;
    let source =
        Source::read(ddl, parent, ts).await.map_err(from_ddl)?.ok_or_else(|| unknown_database(parent))?;
    adapt::check_rights(cx, &source, name)?;
    check_policies(cx, source.database.placement_policy.iter())?;
    source.tables().try_for_each(|table| check_policies(cx, table.placement_policies()))?;
    let mut clone = source.clone_as(ddl, name).await.map_err(from_ddl)?;
    adapt::isolate(cx, &source, &mut clone);
    Ok((source, clone))
}

async fn publish(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    clone: DatabaseClone,
    sql: &str,
) -> Result<BranchOutcome, SqlError> {
    let (clone, mut options) = (Arc::new(clone), JobOptions::default());
    options.database_clone = Some(Arc::clone(&clone));
    run_job_with(cx, host, kind, database, None, options, sql).await?;
    Ok(BranchOutcome::Cloned(clone))
}

/// Also accepts an ordinary database into which tables of a branch were renamed or recovered.
async fn detach(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &str,
    sql: &str,
) -> Result<(), SqlError> {
    cx.privileges.check_database(&name.to_lowercase(), Rights::ALTER)?;
    let schema = cx.services.schema();
    let database = writable_database(cx, &schema, Some(name))?;
    let shared = |schema: &InfoSchema| schema.tables(name).filter(|table| has_base(table)).count();
    match schema.branch(database.id) {
        Some(branch) if branch.expire_micros.is_some() => {
            // The database must not expire while it is being copied.
            set_expiry(cx, name, None).await?;
            copy_base(cx, host, &database, sql).await.map_err(|error| partly_applied(after_commit(error)))
        }
        None if shared(&schema) == 0 => Err(not_a_branch(&database)),
        _ => match copy_base(cx, host, &database, sql).await {
            Err(error) if shared(&cx.services.schema()) < shared(&schema) => Err(partly_applied(error)),
            copied => copied,
        },
    }
}

/// Gives each table its own copy of the rows, and makes the database an ordinary one.
async fn copy_base(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let (name, is_branch) = (database.name.lower(), cx.services.schema().branch(database.id).is_some());
    loop {
        let schema = cx.services.schema();
        let Some(table) = schema.tables(name).find(|table| has_base(table)).cloned() else { break };
        host.wait_for_background_job(&table).await?;
        let kind = plan_detach(
            &AlterContext {
                define: define_context(cx, database),
                database_id: &|_| None,
                table: &|_| Err(unsupported("another table")),
            },
            database,
            &table,
        );
        let kind = kind.map_err(from_ddl)?;
        run_planned_job(cx, host, kind, database, Some(&*table), Some(table.update_ts), sql).await?;
    }
    if is_branch {
        change_branch(&cx.services.ddl, database.id, BranchChange::Forget).await.map_err(from_ddl)?;
    }
    Ok(())
}

async fn set_expiry(cx: &StatementContext, name: &str, lifetime: Option<Duration>) -> Result<(), SqlError> {
    let rights = if lifetime.is_some() { Rights::ALTER | Rights::DROP } else { Rights::ALTER };
    cx.privileges.check_database(&name.to_lowercase(), rights)?;
    let (database, branch) = find(cx, &cx.services.schema(), name)?;
    expiry::check_alive(&cx.services, &database, &branch)?;
    let change = BranchChange::Expire(expiry::after(&cx.services, lifetime));
    change_branch(&cx.services.ddl, database.id, change).await.map_err(from_ddl)
}

fn find(
    cx: &StatementContext,
    schema: &InfoSchema,
    name: &str,
) -> Result<(Arc<DbInfo>, Arc<Branch>), SqlError> {
    let database = writable_database(cx, schema, Some(name))?;
    let branch = schema.branch(database.id).cloned().ok_or_else(|| not_a_branch(&database))?;
    Ok((database, branch))
}

fn not_a_branch(database: &DbInfo) -> SqlError {
    wrong_object(format!("Database '{}' is not a branch", database.name))
}
