//! How strict mode treats a row for which the expression of an index fails.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_expr::{Expr, ExprError};
use tidewater_types::{Datum, ErrorDefinition, EvalType, SqlError, TypeCode};

use crate::generated::KEY_PREFIX;

const KEY_TRUNCATED: ErrorDefinition =
    ErrorDefinition::new(3751, b"01000", "Data truncated for functional index '%s' at row %d");
const KEY_OUT_OF_RANGE: ErrorDefinition =
    ErrorDefinition::new(3752, b"22003", "Value is out of range for functional index '%s' at row %d");

/// Whether a column holds an expression of an index. Multi-valued indexes check their elements themselves.
pub fn is_key_expression(column: &ColumnInfo) -> bool {
    column.hidden && !column.is_array && column.name.as_str().starts_with(KEY_PREFIX)
}

/// Converts an error of the expression of the column at `offset`, in the row with this `number`. Returns `Ok` if the
/// row is admitted, with a warning if there is one.
#[cold]
pub fn judge_key_error(
    table: &TableInfo,
    offset: usize,
    expression: &Expr,
    row: &[Datum],
    number: u64,
    error: &ExprError,
) -> Result<Option<SqlError>, SqlError> {
    // In MySQL, date functions return NULL for a column with a zero month or day, without a warning.
    if expression.contains(&|part| is_incomplete_date(part, row)) {
        return Ok(None);
    }
    let definition = match error {
        ExprError::Truncated { .. } | ExprError::IncorrectValue { .. } => KEY_TRUNCATED,
        ExprError::ClampedValue { .. } => KEY_OUT_OF_RANGE,
        other => return Err(other.to_sql_error()),
    };
    let error = definition.with(&[&index_name(table, offset), &number]);
    if error.code == KEY_TRUNCATED.number() && expression.contains(&is_lenient_cast) {
        return Ok(Some(error));
    }
    Err(error)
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
