//! The expressions of indexes, under the rules of the statement that writes a row.
//!
//! Index entries are computed without an SQL mode, so that every session finds them. The statement also evaluates the
//! expressions itself, only for their warnings and errors.

use tidewater_expr::Expr;
use tidewater_planner::{Assignment, WriteTable};
use tidewater_table::internal::{is_key_expression, judge_key_error};
use tidewater_types::Datum;

use super::RowMaker;
use crate::error::DmlError;

/// The expressions that the indexes of a table hold.
pub(super) fn key_expressions(table: &WriteTable) -> Vec<Assignment> {
    let columns = &table.source.info.columns;
    table.generated.iter().filter(|own| is_key_expression(&columns[own.column])).cloned().collect()
}

impl RowMaker {
    /// Evaluates the expressions of indexes for which `applies` holds.
    pub(super) fn check_keys(&self, row: &[Datum], applies: impl Fn(&Expr) -> bool) -> Result<(), DmlError> {
        for key in &self.keys {
            if let Some(expression) = key.value.as_ref().filter(|expression| applies(expression))
                && let Err(error) = expression.eval_row(&self.eval, row, self.types())
                && let Some(warning) =
                    judge_key_error(&self.table, key.column, expression, row, self.convert.row, &error)?
            {
                self.eval.warnings.push(warning.into());
            }
        }
        Ok(())
    }
}
