//! Queries that need a transaction even under autocommit, because they lock rows or call stored functions.

use std::sync::Arc;

use tidewater_rows::internal::{StoredRows, store_locking};
use tidewater_rows::{Calls, DmlError, Hooks, Host, RowsRead};
use tidewater_types::SqlError;

use super::{DmlSession, write_context};
use crate::context::Statement;
use crate::planned::{Planned, reads};
use crate::programs::buffered;
use crate::result::{RecordSet, Source};
use crate::transaction::Reads;

/// Reads and locks all rows of a SELECT .. FOR UPDATE.
pub(crate) async fn read_locking(
    session: &mut dyn DmlSession,
    planned: &Planned,
    context: &Statement,
) -> Result<Source, SqlError> {
    let (env, transaction) = session.state();
    let autocommit = !transaction.locks_reads(env);
    if autocommit {
        transaction.next.pessimistic = Some(true);
    }
    // Only a stored function can write.
    let (may_write, mut point) = (planned.plan.traits.calls_functions, None);
    let rows = async {
        let (env, transaction) = session.state();
        let open = transaction.open(env).await?;
        point = (may_write && !autocommit).then(|| open.undo_point());
        transaction.enter_tables_of(env, planned).await?;
        let context = write_context(env, transaction, context);
        Ok(match store_locking(session, planned, &context).await? {
            StoredRows::InMemory(RowsRead { chunks, memory }) => {
                Source::Held { chunks: chunks.into(), _memory: memory }
            }
            StoredRows::InFile(file) => Source::Inline(file.scan().await?),
        })
    };
    let rows: Result<_, DmlError> = rows.await;
    let (env, transaction) = session.state();
    let rows = transaction.end_statement(env, rows).await;
    if point.is_some() || (may_write && autocommit) {
        return transaction.end_query(env, point, rows).await;
    }
    if autocommit {
        transaction.rollback(env).await;
    }
    rows
}

/// Runs a query that calls stored functions to its end. They may write, so a failure undoes the statement.
pub(crate) async fn read_calling(
    session: &mut dyn DmlSession,
    planned: &Planned,
    context: &Statement,
) -> Result<RecordSet, SqlError> {
    let (env, transaction) = session.state();
    let autocommit = !transaction.locks_reads(env);
    if autocommit {
        transaction.next.pessimistic = Some(true);
    }
    let open = transaction.open(env).await?;
    if autocommit && reads(&planned.plan) == Reads::Nothing {
        open.defer_view();
    }
    let point = (!autocommit).then(|| open.undo_point());
    let rows = serve_calls(session, planned, context).await;
    let (env, transaction) = session.state();
    let rows = transaction.end_statement(env, rows).await;
    transaction.end_query(env, point, rows).await
}

async fn serve_calls(
    session: &mut dyn DmlSession,
    planned: &Planned,
    context: &Statement,
) -> Result<RecordSet, DmlError> {
    let (env, transaction) = session.state();
    // A function may wait for a lock before it reads, so a query without tables must not take the view for it.
    let reads = reads(&planned.plan);
    let snapshot =
        if reads == Reads::Nothing || transaction.locks_reads(env) || env.statement.stale_read.is_some() {
            transaction.read_snapshot(env, reads).await?
        } else {
            transaction.take_view(env).await?
        };
    transaction.check_schema(env, planned, snapshot.ts()).await?;
    let context = write_context(env, transaction, context);
    let (sender, mut calls) = Calls::of(planned, Host::Query);
    let mut hooks = Hooks::default();
    hooks.calls = sender;
    let operators = session.operators(planned, &context, snapshot, hooks);
    let mut operator = operators.build_with(&planned.plan.root, None)?;
    calls.serve_during(session, operator.open()).await??;
    let rows = RecordSet::new(Arc::clone(&planned.fields), Source::Inline(operator), None);
    Ok(calls.serve_during(session, buffered(operators.exec(), rows)).await??)
}
