//! The expressions of indexes, under the rules of the statement that writes a row.
//!
//! Index entries are computed without an SQL mode, so that every session finds them. The statement also evaluates the
//! expressions itself, only for their warnings and errors.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_expr::{Expr, ExprError};
use tidewater_planner::{Assignment, WriteTable};
use tidewater_table::internal::KEY_PREFIX;
use tidewater_types::{Datum, ErrorDefinition, EvalType, SqlError, TypeCode};

use super::RowMaker;
use crate::error::DmlError;

const KEY_TRUNCATED: ErrorDefinition =
    ErrorDefinition::new(3751, b"01000", "Data truncated for functional index '%s' at row %d");
const KEY_OUT_OF_RANGE: ErrorDefinition =
    ErrorDefinition::new(3752, b"22003", "Value is out of range for functional index '%s' at row %d");

/// The expressions that the indexes of a table hold. Multi-valued indexes check their elements themselves.
pub(super) fn key_expressions(table: &WriteTable) -> Vec<Assignment> {
    let is_key = |column: &ColumnInfo| {
        column.hidden && !column.is_array && column.name.as_str().starts_with(KEY_PREFIX)
    };
    table.generated.iter().filter(|own| is_key(&table.source.info.columns[own.column])).cloned().collect()
}

impl RowMaker {
    /// Evaluates the expressions of indexes for which `applies` holds.
    pub(super) fn check_keys(&self, row: &[Datum], applies: impl Fn(&Expr) -> bool) -> Result<(), DmlError> {
        for key in &self.keys {
            if let Some(expression) = key.value.as_ref().filter(|expression| applies(expression))
                && let Err(error) = expression.eval_row(&self.eval, row, self.types())
                // In MySQL, date functions return NULL for a column with a zero month or day, without a warning.
                && !expression.contains(&|part| is_incomplete_date(part, row))
            {
                self.report_key(key.column, expression, &error)?;
            }
        }
        Ok(())
    }

    #[cold]
    fn report_key(&self, offset: usize, expression: &Expr, error: &ExprError) -> Result<(), SqlError> {
        let definition = match error {
            ExprError::Truncated { .. } | ExprError::IncorrectValue { .. } => KEY_TRUNCATED,
            ExprError::ClampedValue { .. } => KEY_OUT_OF_RANGE,
            other => return Err(other.to_sql_error()),
        };
        let error = definition.with(&[&index_name(&self.table, offset), &self.convert.row]);
        if error.code == KEY_TRUNCATED.number() && expression.contains(&is_lenient_cast) {
            self.eval.warnings.push(error.into());
            return Ok(());
        }
        Err(error)
    }
}

fn index_name(table: &TableInfo, offset: usize) -> &str {
    let index = table.indices.iter().find(|index| index.columns.iter().any(|part| part.offset == offset));
    index.map_or("", |index| index.name.as_str())
}

fn is_incomplete_date(expr: &Expr, row: &[Datum]) -> bool {
    let Expr::Column(column) = expr else { return false };
    matches!(row.get(column.index), Some(Datum::Time(time)) if time.has_zero_part())
}

/// Whether MySQL admits values that this conversion truncates, such as a JSON null where a number is expected.
fn is_lenient_cast(expr: &Expr) -> bool {
    let Some(cast) = expr.as_call("cast") else { return false };
    let (from, to) = (cast.args[0].field_type_ref(), expr.field_type_ref());
    if from.code == TypeCode::Json {
        return !to.is_string();
    }
    // Only CHAR and VARCHAR columns always report the characters after a fractional number, as in '1.5 kg'.
    let is_char_column = matches!(cast.args[0], Expr::Column(_)) && !from.is_blob();
    let is_fractional = matches!(to.eval_type(), EvalType::Decimal | EvalType::Real);
    from.is_string() && (to.code == TypeCode::Year || (is_fractional && !is_char_column))
}
