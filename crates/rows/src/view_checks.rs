//! WITH CHECK OPTION: rows that are written through a view must be visible in it.

use std::sync::Arc;

use tidewater_expr::Expr;
use tidewater_planner::{DuplicateReads, WriteTable};
use tidewater_statement::Planned;
use tidewater_statement::error::sql_error;
use tidewater_types::{Datum, ErrorCode, FieldType};

use crate::error::DmlError;
use crate::layout::column_types;
use crate::operators::RowReads;
use crate::row::RowMaker;
use crate::row_locks::ReadLocks;
use crate::session::{WriteContext, WriteSession};

/// The checks on the rows that one statement writes to one table.
#[derive(Default)]
pub(crate) struct ViewChecks {
    /// Each with the full name of its view.
    checks: Vec<(Arc<str>, Check)>,
    /// The types of the table's row, followed by those of the row that it is joined with.
    types: Vec<FieldType>,
}

enum Check {
    Condition(Expr),
    Query(Box<RowReads>),
}

/// Whether the check of a row that is written to a table runs a query.
pub(crate) fn has_queries(table: &WriteTable) -> bool {
    table.view_checks.iter().any(|(_, condition)| matches!(condition, Expr::Correlated { .. }))
}

impl ViewChecks {
    /// The queries of the checks lock as subqueries of `write` would.
    pub(crate) fn new(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        joined: &[FieldType],
        write: Option<&Planned>,
        context: &WriteContext<'_>,
    ) -> Result<Self, DmlError> {
        if table.view_checks.is_empty() {
            return Ok(Self::default());
        }
        let (mut types, mut checks) = (column_types(&table.source.info), Vec::new());
        for (view, condition) in &table.view_checks {
            let check = match session.plan_view_check(condition, context)? {
                None => Check::Condition(condition.clone()),
                Some((planned, row)) => {
                    ReadLocks::inherit(&planned, write, session.writing()?.isolation);
                    let reads = DuplicateReads { row, plan: Arc::clone(&planned.plan.root) };
                    Check::Query(RowReads::new(session, &reads, &planned, context, &types)?)
                }
            };
            checks.push((Arc::clone(view), check));
        }
        types.extend_from_slice(joined);
        Ok(Self { checks, types })
    }

    /// Returns whether a finished row passes. One that does not is an error, or with IGNORE a warning.
    pub(crate) async fn accept(
        &mut self,
        session: &mut dyn WriteSession,
        maker: &RowMaker,
        row: &[Datum],
        joined: &[Datum],
    ) -> Result<bool, DmlError> {
        for (view, check) in &mut self.checks {
            // The values of an INSERT's query may follow the row.
            let row = &row[..self.types.len() - joined.len()];
            let is_visible = match check {
                Check::Condition(condition) => {
                    condition.eval_row(&maker.eval, &[row, joined].concat(), &self.types)? == Datum::Int(1)
                }
                Check::Query(query) => Box::pin(query.of(session, row)).await? == [Datum::Int(1)],
            };
            if !is_visible {
                return maker.violated(sql_error(
                    ErrorCode::ViewCheckFailed,
                    format!("CHECK OPTION failed '{view}'"),
                ));
            }
        }
        Ok(true)
    }
}
