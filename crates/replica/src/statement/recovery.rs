//! Finds out whether a statement ran before a crash.
//!
//! Schema changes are durable jobs that continue after a restart, and their history has the statement's text. An
//! account statement commits together with the channel's progress. Only one that release 0.1.1 began can be repeated.

use std::time::Duration;

use tidewater_catalog::{Job, JobKind, JobState, TableInfo};
use tidewater_ddl::Meta;
use tidewater_parser::ast::{AlterAction, AlterTable, ColumnOption, Statement, TableConstraint, TableOption};
use tidewater_statement::error::from_ddl;
use tidewater_txn::TxnKind;
use tidewater_types::SqlError;

use super::accounts::is_on_accounts;
use super::local::Local;
use crate::failure::{Failure, fatal};
use crate::progress::Intent;
use crate::run::Context;
use crate::store;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The number of most recent jobs that are searched.
const HISTORY_JOBS: usize = 10_000;

/// If this returns false, `local` is safe to run.
pub(super) async fn has_completed(cx: &Context, intent: &Intent, local: &mut Local) -> Result<bool, Failure> {
    let sql = intent.sql.clone().unwrap_or_else(|| String::from_utf8_lossy(&local.sql).into_owned());
    let mut jobs = finished_jobs(cx, intent, &sql).await?;
    jobs.retain(|job| matches!(job.state, JobState::Done | JobState::Synced));
    match &mut local.statement {
        // These have one job for each name.
        Statement::DropTable(drop) => drop.if_exists = true,
        Statement::DropView(drop) => drop.if_exists = true,
        Statement::DropSequence(drop) => drop.if_exists = true,
        Statement::AlterTable(alter) => return has_altered(cx, alter, &jobs).await,
        _ => return Ok(!jobs.is_empty()),
    }
    local.print();
    Ok(false)
}

/// Like [`has_completed`]. `jobs` are those of the statement that succeeded, which includes one that undid the others.
async fn has_altered(cx: &Context, alter: &AlterTable, jobs: &[Job]) -> Result<bool, Failure> {
    let Some(last) = jobs.iter().max_by_key(|job| job.finish_ts) else { return Ok(false) };
    let ends_with_copy = matches!(last.kind, JobKind::RebuildTable { .. });
    if may_have_several_jobs(alter) || (ends_with_copy && alter.actions.iter().any(follows_copy)) {
        return Err(partly_applied());
    }
    let added: Vec<_> = jobs.iter().flat_map(hidden_constraints).collect();
    if added.is_empty() {
        return Ok(true);
    }
    let outcomes = await_validation(cx, last, &added).await?;
    let are_all = |outcome| outcomes.iter().all(|own| *own == outcome);
    match &alter.actions[..] {
        [AlterAction::AlterCheck { .. }] => Ok(are_all(Outcome::Enforced)),
        [AlterAction::AddConstraint(_)] if are_all(Outcome::Enforced) => Ok(true),
        [AlterAction::AddConstraint(_)] if are_all(Outcome::Absent) => Ok(false),
        // A column can have further constraints, each of which is added after the previous one is validated.
        _ if are_all(Outcome::Enforced) && hidden_constraints(last).is_empty() => Ok(true),
        _ => Err(partly_applied()),
    }
}

fn partly_applied() -> Failure {
    let message = "the statement was interrupted and may be partly applied; make the table's definition equal to \
                   the source's, then skip the transaction";
    fatal(message).into()
}

/// What has become of a constraint that was added hidden.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Enforced,
    NotEnforced,
    Absent,
}

/// Returns the changes of a job that add a constraint whose validation comes afterward.
fn hidden_constraints(job: &Job) -> Vec<&JobKind> {
    let mut kinds = match &job.kind {
        JobKind::MultiSchemaChange { changes } => changes.iter().map(|change| &change.kind).collect(),
        kind => vec![kind],
    };
    kinds.retain(|kind| match kind {
        JobKind::PutCheck { check } => !check.state.is_public(),
        JobKind::AddForeignKey { foreign_key } => !foreign_key.state.is_public(),
        _ => false,
    });
    kinds
}

/// Waits until the background job `constraint_validation` has dealt with those constraints that are still hidden.
async fn await_validation(cx: &Context, last: &Job, added: &[&JobKind]) -> Result<Vec<Outcome>, Failure> {
    loop {
        let schema = cx.db.info_schema();
        if schema.version() >= last.schema_version {
            let table = schema.table_by_id(last.table_id).ok_or_else(partly_applied)?;
            let outcomes: Option<Vec<_>> = added.iter().map(|kind| outcome(table, kind)).collect();
            if let Some(outcomes) = outcomes {
                return Ok(outcomes);
            }
        }
        pause(cx).await?;
    }
}

/// Returns `None` while the constraint is hidden.
fn outcome(table: &TableInfo, added: &JobKind) -> Option<Outcome> {
    let found = match added {
        JobKind::PutCheck { check } => {
            table.checks.iter().find(|own| own.name == check.name).map(|own| (own.state, own.enforced))
        }
        JobKind::AddForeignKey { foreign_key } => {
            table.foreign_keys.iter().find(|own| own.id == foreign_key.id).map(|own| (own.state, true))
        }
        _ => None,
    };
    let Some((state, is_enforced)) = found else { return Some(Outcome::Absent) };
    state.is_public().then_some(if is_enforced { Outcome::Enforced } else { Outcome::NotEnforced })
}

/// Whether the error is what an account statement gets when it runs a second time.
pub(super) fn is_due_to_repetition(local: &Local, error: &SqlError) -> bool {
    // The account exists or is gone, the grant is gone, or the password is in the history.
    is_on_accounts(&local.statement) && matches!(error.code, 1396 | 1141 | 1147 | 1403 | 3638)
}

/// Whether the statement's job may continue despite the error: after KILL, or when the run is superseded.
pub(super) fn is_undecided(error: &SqlError) -> bool {
    matches!(error.code, 1105 | 1317)
}

/// Waits for the statement's jobs, and returns them.
async fn finished_jobs(cx: &Context, intent: &Intent, sql: &str) -> Result<Vec<Job>, Failure> {
    // A job has the text without the comments around it.
    let is_ours = |job: &Job| !job.query.is_empty() && sql.contains(job.query.trim());
    loop {
        let mut txn = store::begin(&cx.db.services().client, TxnKind::Optimistic).await?;
        let mut meta = Meta::new(&mut txn);
        if !meta.jobs().await.map_err(from_ddl)?.iter().any(is_ours) {
            let mut jobs = meta.history(HISTORY_JOBS).await.map_err(from_ddl)?;
            jobs.retain(|job| job.finish_ts > intent.timestamp && is_ours(job));
            return Ok(jobs);
        }
        pause(cx).await?;
    }
}

async fn pause(cx: &Context) -> Result<(), Failure> {
    cx.control.stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.ok_or(Failure::Superseded)
}

/// Whether an action has a job of its own if the statement copies the table.
fn follows_copy(action: &AlterAction) -> bool {
    match action {
        AlterAction::RenameTable(_)
        | AlterAction::ConvertCharset { .. }
        | AlterAction::AddConstraint(TableConstraint::ForeignKey(_)) => true,
        AlterAction::Options(options) => options.iter().any(|option| {
            matches!(option, TableOption::Comment(_) | TableOption::Charset(_) | TableOption::Collate(_))
        }),
        _ => false,
    }
}

/// The session validates a new constraint between two jobs, and sets a new counter after the last.
fn may_have_several_jobs(alter: &AlterTable) -> bool {
    let has_others = alter.actions.len() > 1;
    alter.actions.iter().any(|action| match action {
        AlterAction::AddConstraint(TableConstraint::Check(_) | TableConstraint::ForeignKey(_))
        | AlterAction::AlterCheck { .. } => has_others,
        AlterAction::AddColumns { .. } => true,
        AlterAction::AddColumn { column, .. }
        | AlterAction::ModifyColumn { column, .. }
        | AlterAction::ChangeColumn { column, .. } => column.options.iter().any(|option| {
            matches!(option, ColumnOption::AutoIncrement)
                || (has_others && matches!(option, ColumnOption::Check(_)))
        }),
        _ => false,
    })
}
