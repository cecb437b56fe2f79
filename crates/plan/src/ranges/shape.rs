//! What ranges will look like when constants are not known yet.

use tidewater_expr::{EvalContext, Expr, FunctionCall};
use tidewater_types::{Datum, EvalType};

use super::RangeColumn;
use super::condition::{comparable, is_column, is_operand};
use super::members::only_member;

/// What conditions with parameters or outer columns will say about a key.
#[derive(Clone, Debug)]
pub struct Shape {
    /// For each condition: whether it restricts the key.
    pub used: Vec<bool>,
    /// For each condition: whether the ranges will say all it says, whatever the value.
    pub exact: Vec<bool>,
    /// How many leading columns are equal to one value.
    pub equal_columns: usize,
    /// How many conditions bound the column behind those.
    pub bounds: usize,
    /// The value of each of the equal columns.
    pub values: Vec<Expr>,
}

/// The shape of the ranges of a key of `columns`.
pub fn shape(columns: &[RangeColumn], conditions: &[Expr]) -> Shape {
    shape_beside(columns, conditions, |_| None)
}

/// Like [`shape`], but the ranges also continue behind an ENUM column that equals a literal.
pub fn shape_with_members(columns: &[RangeColumn], conditions: &[Expr], ctx: &EvalContext) -> Shape {
    shape_beside(columns, conditions, |column| only_member(column, conditions, ctx))
}

/// `known` gives the value of a column, and the position of the condition that fixes it.
fn shape_beside(
    columns: &[RangeColumn],
    conditions: &[Expr],
    known: impl Fn(&RangeColumn) -> Option<(usize, Expr)>,
) -> Shape {
    let mut shape = Shape {
        used: vec![false; conditions.len()],
        exact: vec![false; conditions.len()],
        equal_columns: 0,
        bounds: 0,
        values: Vec::new(),
    };
    for column in columns {
        let mut equal = known(column).map(|(position, value)| {
            shape.used[position] = true;
            value
        });
        for (position, condition) in conditions.iter().enumerate() {
            match side(condition, column) {
                Some(("eq", value)) if equal.is_none() => {
                    shape.used[position] = true;
                    shape.exact[position] = is_exact(value, column);
                    equal = Some(value.clone());
                }
                Some(("lt" | "le" | "gt" | "ge", value)) if equal.is_none() => {
                    shape.used[position] = true;
                    shape.exact[position] = is_exact(value, column);
                    shape.bounds += 1;
                }
                _ if equal.is_none() && equals_below_cast(condition, column) => {
                    shape.used[position] = true;
                    shape.bounds += 2;
                }
                _ if equal.is_none() && is_list_or_pattern(condition, column) => {
                    shape.used[position] = true;
                    shape.exact[position] = is_exact_list(condition, column);
                    shape.bounds += 1;
                }
                _ if equal.is_none() && is_bounded_by_outer_row(condition, column) => {
                    shape.used[position] = true;
                    shape.bounds += 1;
                }
                _ => {}
            }
        }
        let Some(value) = equal else {
            break;
        };
        shape.bounds = 0;
        shape.equal_columns += 1;
        shape.values.push(value);
        if column.length >= 0 {
            break;
        }
    }
    shape
}

/// `column IN (values)`, the same written with OR, or `column LIKE 'pattern'`. A pattern that is not known yet may
/// begin with a wildcard.
fn is_list_or_pattern(condition: &Expr, column: &RangeColumn) -> bool {
    let Expr::Function(call) = condition else { return false };
    let [operand, values @ ..] = call.args.as_slice() else { return false };
    let restricts = match call.function.name {
        "or" => {
            return condition.operands("or").iter().all(|one| matches!(side(one, column), Some(("eq", _))));
        }
        "in" => true,
        "like" => column.field_type.is_string() && !is_open_like(condition),
        _ => false,
    };
    restricts
        && is_column(operand, column)
        && comparable(call, column)
        && values.iter().all(Expr::is_constant)
}

/// `column <=> outer`, or alternatives that each bound the column, as in the pagination of `(a, b) > (x, y)`. With
/// parameters, the planner derives these ranges from the first values instead.
fn is_bounded_by_outer_row(condition: &Expr, column: &RangeColumn) -> bool {
    let bounds = |part: &Expr| match part {
        Expr::Function(call) if call.function.name == "nulleq" && comparable(call, column) => {
            call.args.iter().any(|arg| is_column(arg, column)) && call.args.iter().any(Expr::is_constant)
        }
        _ => side(part, column).is_some(),
    };
    // Merged ranges of a TIMESTAMP could omit one pass of a repeated hour.
    column.field_type.code != tidewater_types::TypeCode::Timestamp
        && condition.is_correlated()
        && condition.operands("or").into_iter().all(|one| one.operands("and").into_iter().any(bounds))
}

/// Whether the condition is an IN list of which each value will become one point.
fn is_exact_list(condition: &Expr, column: &RangeColumn) -> bool {
    let Some([_, values @ ..]) = condition.as_call("in").map(|call| &call.args[..]) else { return false };
    (column.field_type.is_integer() || column.field_type.is_string())
        && values.len() <= super::derive::RANGES_MAX
        && values.iter().all(|value| is_exact(value, column))
}

/// An integer column that equals a value of another type, as in `id = text`. It has a lower and an upper bound.
fn equals_below_cast(condition: &Expr, column: &RangeColumn) -> bool {
    let Some([left, right]) = condition.as_call("eq").map(|call| &call.args[..]) else { return false };
    [(left, right), (right, left)]
        .into_iter()
        .any(|(own, value)| !is_column(own, column) && is_operand(own, column) && value.is_constant())
}

/// `column op value`, from either side.
fn side<'e>(condition: &'e Expr, column: &RangeColumn) -> Option<(&'static str, &'e Expr)> {
    let Expr::Function(call) = condition else {
        return None;
    };
    let call: &FunctionCall = call;
    let name = call.function.name;
    if !matches!(name, "eq" | "lt" | "le" | "gt" | "ge") || !comparable(call, column) {
        return None;
    }
    let [left, right] = call.args.as_slice() else {
        return None;
    };
    // A large double equals several integers, so a column below a cast is never known to have one value.
    let is_own = |side| if name == "eq" { is_column(side, column) } else { is_operand(side, column) };
    if is_own(left) && right.is_constant() {
        Some((name, right))
    } else if is_own(right) && left.is_constant() {
        Some((super::condition::flip(name), left))
    } else {
        None
    }
}

/// Whether every value of the constant's type has an exact place among the column's.
fn is_exact(value: &Expr, column: &RangeColumn) -> bool {
    let (from, to) = (value.field_type(), &column.field_type);
    column.length < 0
        && match (from.eval_type(), to.eval_type()) {
            (EvalType::Int, EvalType::Int) | (EvalType::String, EvalType::String) => true,
            (EvalType::DateTime, EvalType::DateTime) => {
                let date = tidewater_types::TypeCode::Date;
                from.code == date || (to.code != date && from.fsp() <= to.fsp())
            }
            _ => false,
        }
}

/// Whether a condition is `LIKE '%..'`, of which no range says anything.
pub fn is_open_like(condition: &Expr) -> bool {
    matches!(
        condition.as_call("like").and_then(|call| call.args.get(1)),
        Some(Expr::Literal { value: Datum::Bytes(pattern), .. }) if matches!(pattern.first(), Some(b'%' | b'_'))
    )
}
