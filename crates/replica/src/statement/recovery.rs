//! Finds out whether a statement ran before a crash.
//!
//! Schema changes are durable jobs that continue after a restart, and their history has the statement's text. An
//! account statement commits together with the channel's progress. Only one that release 0.1.1 began can be repeated.

use std::time::Duration;

use tidewater_catalog::{Job, JobState};
use tidewater_ddl::Meta;
use tidewater_parser::ast::{AlterAction, AlterTable, ColumnOption, Statement, TableConstraint};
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
    let jobs = finished_jobs(cx, intent, &sql).await?;
    let is_done = |job: &Job| matches!(job.state, JobState::Done | JobState::Synced);
    match &mut local.statement {
        // These have one job for each name.
        Statement::DropTable(drop) => drop.if_exists = true,
        Statement::DropView(drop) => drop.if_exists = true,
        Statement::DropSequence(drop) => drop.if_exists = true,
        Statement::AlterTable(alter) if jobs.iter().any(is_done) && may_have_several_jobs(alter) => {
            let message = "the statement was interrupted and may be partly applied; make the table's definition \
                           equal to the source's, then skip the transaction";
            return Err(fatal(message).into());
        }
        _ => return Ok(jobs.iter().any(is_done)),
    }
    local.print();
    Ok(false)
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
        cx.control
            .stop
            .run_until_cancelled(tokio::time::sleep(POLL_INTERVAL))
            .await
            .ok_or(Failure::Superseded)?;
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
