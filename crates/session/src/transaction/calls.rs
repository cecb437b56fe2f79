//! The writes of the stored functions that one `SET`, `DO`, `SELECT .. INTO` or list of arguments calls.
//!
//! Each expression is a query of its own, and the statement can still fail after it. So the first such query leaves its
//! transaction or undo point to the end of the statement.

use tidewater_rows::UndoPoint;
use tidewater_types::{SqlError, on_heap};

use super::TransactionState;
use crate::environment::Environment;

/// What ends together with the current statement.
#[derive(Default)]
pub(super) enum CallScope {
    /// A query ends its own writes.
    #[default]
    Closed,
    /// No function has been called yet.
    Open,
    /// The transaction of a statement under autocommit.
    Transaction,
    /// The writes since this point of a longer transaction.
    Since(UndoPoint),
}

impl TransactionState {
    /// Begins a statement that [`Self::end_calls`] must end. Within a function or trigger, both do nothing.
    pub(crate) fn begin_calls(&mut self, env: &Environment) {
        if env.statement.host.is_none() {
            self.calls = CallScope::Open;
        }
    }

    /// Keeps the writes of the statement's functions if `result` is a success, and otherwise undoes them.
    pub(crate) async fn end_calls<T>(
        &mut self,
        env: &Environment,
        result: Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        if env.statement.host.is_some() {
            return result;
        }
        match std::mem::take(&mut self.calls) {
            CallScope::Closed | CallScope::Open => result,
            CallScope::Transaction => on_heap(|| self.end_query(env, None, result)).await,
            CallScope::Since(point) => on_heap(|| self.end_query(env, Some(point), result)).await,
        }
    }

    /// Ends a query that has called functions, or leaves that to its statement. Without a `point`, the query began the
    /// transaction.
    pub(crate) async fn end_query<T>(
        &mut self,
        env: &Environment,
        point: Option<UndoPoint>,
        result: Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let is_left = matches!(self.calls, CallScope::Open) && env.statement.host.is_none() && result.is_ok();
        match point {
            _ if is_left => self.calls = point.map_or(CallScope::Transaction, CallScope::Since),
            None if result.is_ok() => self.commit(env).await?,
            None => self.rollback(env).await,
            Some(point) => {
                if let Some(open) = &mut self.current {
                    open.keep_if_ok(point, &result);
                }
            }
        }
        result
    }

    /// Undoes the calls of a statement whose future was dropped.
    pub(crate) fn abandon_calls(&mut self, env: &Environment) {
        match std::mem::take(&mut self.calls) {
            CallScope::Closed | CallScope::Open => {}
            CallScope::Transaction | CallScope::Since(_) => self.abandon(env),
        }
    }
}
