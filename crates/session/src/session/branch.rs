//! The session's part in statements on branches.

use tidewater_parser::ast::BranchCommand;
use tidewater_schema::internal::{BranchOutcome, run_branch};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_txn::internal::Feature;
use tidewater_types::{ErrorCode, SqlError, Warning, on_heap};

use super::{Session, schema};

/// Whether a command changes nothing.
pub(super) fn is_diff(command: &BranchCommand) -> bool {
    matches!(command, BranchCommand::DiffDatabase(_) | BranchCommand::DiffTable(..))
}

pub(super) async fn run(
    session: &mut Session,
    cx: &StatementContext,
    command: &BranchCommand,
    sql: &str,
) -> Result<Option<ResultTable>, SqlError> {
    Feature::Branches.require(session.env.db.client())?;
    let as_of = match command {
        BranchCommand::Clone(clone) => clone.as_of.as_ref(),
        BranchCommand::Reset(_, as_of) => as_of.as_ref(),
        _ => None,
    };
    let mut past = None;
    if let Some(time) = as_of {
        let (value, _) = on_heap(|| session.evaluate(time, None)).await?;
        if value.is_null() {
            return Err(SqlError::with(ErrorCode::AsOf, &[&"as of timestamp cannot be NULL"]));
        }
        let ts = session.transaction.past_named(&session.env, &crate::stale_read::exact_text(&value))?;
        past = Some(session.transaction.stale_snapshot(&session.env, ts).await?);
    }
    if !is_diff(command) {
        session.transaction.refuse_writes_in_stale_read()?;
        on_heap(|| session.transaction.commit(&session.env)).await?;
        on_heap(|| crate::upgrade::require_finalized(&session.env.db, "Branches")).await?;
    }
    let ts = past.as_ref().map(|snapshot| snapshot.ts());
    let outcome = run_branch(cx, &mut schema::Host::new(session), command, ts, sql).await?;
    Ok(match outcome {
        BranchOutcome::Done => schema::Host::new(session).await_other_nodes().await.map(|()| None)?,
        BranchOutcome::Rows(table) => Some(table),
        BranchOutcome::Cloned(clone) => {
            let statistics = &session.env.db.stats;
            // The branch exists, so the statement has succeeded.
            if let Err(error) =
                tidewater_analyze::internal::copy_statistics(&cx.services, statistics, &clone).await
            {
                let message = format!("The statistics were not copied: {}", error.message);
                cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
            }
            None
        }
    })
}
