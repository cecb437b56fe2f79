//! WITH CHECK OPTION: rows that are written through a view must be visible in it.

use std::sync::Arc;

use tidewater_expr::Expr;
use tidewater_planner::{self as planner, DuplicateReads, WriteTable};
use tidewater_types::{Datum, ErrorCode, FieldType};

use super::insert::RowReads;
use super::{DmlError, RowMaker, column_types};
use crate::context::Statement;
use crate::error::{from_plan, sql_error, unsupported};
use crate::query::Planned;
use crate::session::Session;

/// The checks on the rows that one statement writes to one table.
#[derive(Default)]
pub(super) struct ViewChecks {
    /// Each with the full name of its view.
    checks: Vec<(Arc<str>, Check)>,
    /// The types of the table's row, followed by those of the row that it is joined with.
    types: Vec<FieldType>,
}

enum Check {
    Condition(Expr),
    Query(Box<RowReads>),
}

impl ViewChecks {
    pub(super) fn new(
        session: &Session,
        table: &WriteTable,
        joined: &[FieldType],
        context: &Statement,
    ) -> Result<Self, DmlError> {
        if table.view_checks.is_empty() {
            return Ok(Self::default());
        }
        let (schema, mut types, mut checks) =
            (session.transaction.schema(&session.env), column_types(&table.source.info), Vec::new());
        for (view, condition) in &table.view_checks {
            let query =
                session.with_plan_context(&schema, context, false, |cx| planner::view_check(condition, cx));
            let check = match query.map_err(|error| from_plan(&error))? {
                None => Check::Condition(condition.clone()),
                Some(query) => {
                    let reads = DuplicateReads { row: query.row, plan: Arc::clone(&query.plan.root) };
                    let planned = Planned::new(query.plan, Arc::clone(&schema));
                    let reads = RowReads::new(session, &reads, &planned, context, &types);
                    Check::Query(Box::new(
                        reads.ok_or_else(|| unsupported("CHECK OPTION in this statement"))?,
                    ))
                }
            };
            checks.push((Arc::clone(view), check));
        }
        types.extend_from_slice(joined);
        Ok(Self { checks, types })
    }

    /// Returns whether a finished row passes. One that does not is an error, or with IGNORE a warning.
    pub(super) async fn accept(
        &mut self,
        session: &mut Session,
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
