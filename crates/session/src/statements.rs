//! Statements that change the state of the session itself, one family per file.

pub(crate) mod accounts;
pub(crate) mod handler;
pub(crate) mod set;
pub(crate) mod transactions;

use futures::future::BoxFuture;
use tidewater_checks::SessionView;
use tidewater_parser::ast::Expr;
use tidewater_tuning::StatementKey;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::environment::Environment;
use crate::transaction::TransactionState;

/// Lends the state that nested statements also change, so that it cannot be held while they run.
pub(crate) trait SessionState: Send + 'static {
    fn state(&mut self) -> (&mut Environment, &mut TransactionState);
}

/// What a statement needs whose operands are expressions, which may contain queries and stored functions.
pub(crate) trait Evaluator: SessionState + SessionView {
    /// Evaluates an expression with the current statement's parameters.
    fn evaluate_expr<'a>(
        &'a mut self,
        expr: &'a Expr,
    ) -> BoxFuture<'a, Result<(Datum, FieldType), SqlError>> {
        self.evaluate_cached(expr, None)
    }

    /// The same with a cached plan, if a key identifies the expression.
    fn evaluate_cached<'a>(
        &'a mut self,
        expr: &'a Expr,
        key: Option<StatementKey>,
    ) -> BoxFuture<'a, Result<(Datum, FieldType), SqlError>>;
}
