//! What stored programs, and statements such as SET, may ask of their session.

use std::vec::IntoIter;

use tidewater_observe::StatementKind;
use tidewater_parser::ast::{Expr, Statement};
use tidewater_tuning::StatementKey;
use tidewater_types::{Datum, FieldType, SqlError, on_heap};

use super::Session;
use super::lifecycle::Work;
use crate::context::Arguments;
use crate::environment::Environment;
use crate::prepared::Parameter;
use crate::programs::locked_tables::Caller;
use crate::programs::{Formula, ProgramSession, ProgramState, Running};
use crate::result::{OkResult, RecordSet, StatementResult};
use crate::statement::Request;
use crate::statements::{Evaluator, SessionState};
use crate::transaction::TransactionState;

impl ProgramSession for Session {
    fn program_state(&mut self) -> ProgramState<'_> {
        ProgramState { programs: &mut self.programs, env: &mut self.env, transaction: &mut self.transaction }
    }

    fn run_nested<'a>(
        &'a mut self,
        statement: &'a Statement,
        text: &'a str,
        arguments: Arguments,
    ) -> Running<'a, StatementResult> {
        let request = Request::new(text.into(), StatementKind::of(statement));
        self.run(
            Request { nesting_level: self.programs.depth(), ..request },
            Work::Statement(statement),
            arguments,
        )
    }

    fn open_cursor<'a>(
        &'a mut self,
        query: &'a Statement,
        arguments: Arguments,
    ) -> Running<'a, StatementResult> {
        self.env.statement.set_caller(Caller::Query);
        on_heap(|| self.run_query(query, None, arguments))
    }

    fn select_value<'a>(
        &'a mut self,
        query: &'a Statement,
        arguments: Arguments,
    ) -> Running<'a, (Parameter, Option<Formula>)> {
        on_heap(|| async move {
            if self.transaction.named_snapshot.is_some() || self.env.statement.callers_read.is_some() {
                self.transaction.choose_stale_read(&mut self.env).await?;
            }
            self.value_of(query, arguments).await
        })
    }

    fn chain_results(
        &mut self,
        first: RecordSet,
        rest: IntoIter<RecordSet>,
        outcome: Result<OkResult, SqlError>,
    ) -> RecordSet {
        first.followed_by(rest, outcome, self.status_flags())
    }
}

impl SessionState for Session {
    fn state(&mut self) -> (&mut Environment, &mut TransactionState) {
        (&mut self.env, &mut self.transaction)
    }
}

impl Evaluator for Session {
    fn evaluate_cached<'a>(
        &'a mut self,
        expr: &'a Expr,
        key: Option<StatementKey>,
    ) -> Running<'a, (Datum, FieldType)> {
        on_heap(move || self.evaluate(expr, key))
    }
}
