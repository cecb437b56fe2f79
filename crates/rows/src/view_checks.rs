//! Rows that must be visible in a view: those written WITH CHECK OPTION, and those that REPLACE deletes through it.

use std::sync::Arc;

use tidewater_expr::Expr;
use tidewater_planner::{DuplicateReads, Plan, TableAccess, WriteTable};
use tidewater_statement::Planned;
use tidewater_statement::error::sql_error;
use tidewater_types::{Datum, ErrorCode, ErrorDefinition, FieldType};

use crate::error::DmlError;
use crate::layout::column_types;
use crate::operators::RowReads;
use crate::row::RowMaker;
use crate::row_locks::ReadLocks;
use crate::session::{WriteContext, WriteSession};

const REPLACES_HIDDEN_ROW: ErrorDefinition = ErrorDefinition::new(
    3059,
    b"HY000",
    "REPLACE cannot be executed as it requires deleting rows that are not in the view",
);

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
                Some(query) => Check::Query(open_query(session, query, write, context, &types)?),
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

/// The view through which a REPLACE deletes rows.
pub(crate) struct ReplacedView(Box<RowReads>);

impl ReplacedView {
    /// `None` if the statement names the table itself.
    pub(crate) fn of(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        plan: &Plan,
        write: Option<&Planned>,
        context: &WriteContext<'_>,
    ) -> Result<Option<Self>, DmlError> {
        // The view that the statement names precedes those below it.
        let mut deleted = plan.tables.iter().filter(|own| own.access == TableAccess::Delete);
        let (Some(named), Some(_)) = (deleted.next(), deleted.next()) else { return Ok(None) };
        let schema = session.shared_schema();
        let missing = || sql_error(ErrorCode::UnknownError, "the view of a REPLACE has changed");
        let view = schema.table(&named.database, &named.table).ok_or_else(missing)?;
        let query = session.plan_view_filter(view.id, context)?;
        Ok(Some(Self(open_query(session, query, write, context, &column_types(&table.source.info))?)))
    }

    /// Fails if the view does not show a row that is about to be deleted.
    pub(crate) async fn check(
        &mut self,
        session: &mut dyn WriteSession,
        row: &[Datum],
    ) -> Result<(), DmlError> {
        if self.0.of(session, row).await? != [Datum::Int(1)] {
            return Err(REPLACES_HIDDEN_ROW.with(&[]).into());
        }
        Ok(())
    }
}

/// Prepares a query over the working table `row`, which locks as a subquery of `write` would.
fn open_query(
    session: &mut dyn WriteSession,
    (planned, row): (Planned, u64),
    write: Option<&Planned>,
    context: &WriteContext<'_>,
    types: &[FieldType],
) -> Result<Box<RowReads>, DmlError> {
    ReadLocks::inherit(&planned, write, session.writing()?.isolation);
    let reads = DuplicateReads { row, plan: Arc::clone(&planned.plan.root) };
    RowReads::new(session, &reads, &planned, context, types)
}
