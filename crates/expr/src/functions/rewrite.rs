//! Calls that are other calls in disguise: BETWEEN, comparisons of rows, IN over a list of mixed types.

use tidewater_types::{Datum, ErrorCode, EvalType, FieldType, IntervalUnit, SqlError, TypeCode};

use super::compare::{beside_date, compare_type, times_beside_dates, times_between};
use super::in_list::common_compare_type;
use super::offset_literal::{self, repeated_instant};
use super::refine::refined_list;
use super::shared_collation::{in_shared_collation, shared_collation};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{build_function, cast_to};

/// The call as other calls, if it is one of these.
pub(crate) fn rewrite(name: &str, args: &[Expr], ctx: &EvalContext) -> Result<Option<Expr>, ExprError> {
    let rows = args.iter().any(|arg| row(arg).is_some());
    if !rows
        && args.iter().any(|arg| arg.field_type_ref().is_vector())
        && let Some(rewritten) = super::vector::rewrite(name, args, ctx)?
    {
        return Ok(Some(rewritten));
    }
    if let Some(known) = super::computed_constant::as_literals(name, args, ctx) {
        return build_function(name, known, ctx).map(Some);
    }
    let converted = match name {
        "between" | "not_between" => times_between(args, ctx),
        // With one item, IN is `=`.
        "in" if args.len() > 2 => times_beside_dates(args, ctx),
        _ => None,
    };
    if let Some(converted) = converted {
        return build_function(name, converted, ctx).map(Some);
    }
    if name == "in"
        && let Some(refined) = refined_list(args)
    {
        return build_function("in", refined, ctx).map(Some);
    }
    Ok(match name {
        "between" | "not_between" => {
            let [value, low, high] = args else {
                return Err(ExprError::WrongArgumentCount { name: name.to_owned() });
            };
            if (!value.is_deterministic() || shared_collation(args).is_some()) && !rows {
                // Its own kernel evaluates the operand once, and uses one collation for both bounds.
                return match name {
                    "between" => Ok(None),
                    _ => {
                        let inside = build_function("between", args.to_vec(), ctx)?;
                        build_function("not", vec![inside], ctx).map(Some)
                    }
                };
            }
            check_copyable(value)?;
            let value = &beside_date(&beside_date(value, low, ctx), high, ctx);
            // All three are compared alike: one bound that is a number makes numbers of the texts.
            let is_text = |arg: &Expr| arg.field_type_ref().is_string();
            let is_number = |arg: &Expr| !is_text(arg) && compare_type(value, arg) == EvalType::Real;
            let as_numbers = is_text(value) && (is_number(low) || is_number(high));
            let bound = |own: &Expr| {
                if as_numbers {
                    cast_to(own.clone(), EvalType::Real, ctx)
                } else {
                    beside_date(own, value, ctx)
                }
            };
            let above = build_function("ge", vec![value.clone(), bound(low)], ctx)?;
            let below = build_function("le", vec![value.clone(), bound(high)], ctx)?;
            let inside = build_function("and", vec![above, below], ctx)?;
            Some(if name == "between" { inside } else { build_function("not", vec![inside], ctx)? })
        }
        "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq" if rows => {
            Some(compare_rows(name, &args[0], &args[1], ctx)?)
        }
        "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq" => offset_literal::rewrite(name, args, ctx)?,
        // Two digits are a year to `=`.
        "in" if rows
            || args.iter().any(|item| repeated_instant(item, &args[0], ctx).is_some())
            || (args.len() >= 2 && (has_short_year(args) || common_compare_type(args).is_none())) =>
        {
            check_copyable(&args[0])?;
            let shared = shared_collation(args);
            let equal = |item: &Expr| {
                let pair = vec![beside_date(&args[0], item, ctx), beside_date(item, &args[0], ctx)];
                build_function("eq", in_shared_collation(pair, shared), ctx)
            };
            let tests = args[1..].iter().map(equal).collect::<Result<Vec<_>, _>>()?;
            join("or", tests, ctx)?
        }
        // timestampadd(unit, count, date) is date + INTERVAL count unit.
        "timestampadd" if args.len() == 3 => {
            Some(build_function("date_add", vec![args[2].clone(), args[1].clone(), args[0].clone()], ctx)?)
        }
        // A store does not know `default_week_format`; WEEK() takes it as an argument.
        "extract"
            if args.len() == 2
                && super::time::unit_at(args, 0) == Some(IntervalUnit::Week)
                && ctx.default_week_format() != 0 =>
        {
            Some(build_function("week", vec![args[1].clone()], ctx)?)
        }
        "from_unixtime" if args.len() == 2 => {
            let time = build_function("from_unixtime", vec![args[0].clone()], ctx)?;
            Some(build_function("date_format", vec![time, args[1].clone()], ctx)?)
        }
        _ if super::bit_string::applies(name, args) => {
            Some(build_function("bitwise_bytes", [&[Expr::string(name)], args].concat(), ctx)?)
        }
        "row" => None,
        _ if rows => return Err(ExprError::OperandColumns { columns: 1 }),
        _ => None,
    })
}

/// Refuses an operand that is too large to be repeated. Nested functions that do so would grow exponentially.
pub fn check_copyable(operand: &Expr) -> Result<(), ExprError> {
    const NODES_MAX: usize = 50_000;
    let nodes = std::cell::Cell::new(0);
    // Literals do not count, because a long list of them is ordinary.
    if operand
        .contains(&|part| matches!(part, Expr::Function(_)) && nodes.replace(nodes.get() + 1) == NODES_MAX)
    {
        let message = format!("The operand of a comparison expands to more than {NODES_MAX} operations");
        return Err(ExprError::Refused(Box::new(SqlError::new(ErrorCode::StackOverrunNeedMore, message))));
    }
    Ok(())
}

fn has_short_year(args: &[Expr]) -> bool {
    args[0].field_type_ref().code == TypeCode::Year
        && args.iter().any(|arg| matches!(arg, Expr::Literal { value: Datum::Int(1..=99), .. }))
}

/// The members of a row constructor.
fn row(expr: &Expr) -> Option<&[Expr]> {
    expr.as_call("row").map(|call| call.args.as_slice())
}

/// Joins tests as a balanced tree, so that long lists do not nest deeply.
fn join(name: &str, mut tests: Vec<Expr>, ctx: &EvalContext) -> Result<Option<Expr>, ExprError> {
    while tests.len() > 1 {
        let mut next = Vec::with_capacity(tests.len().div_ceil(2));
        let mut pairs = tests.into_iter();
        while let Some(left) = pairs.next() {
            next.push(match pairs.next() {
                Some(right) => build_function(name, vec![left, right], ctx)?,
                None => left,
            });
        }
        tests = next;
    }
    Ok(tests.pop())
}

fn compare_rows(name: &str, a: &Expr, b: &Expr, ctx: &EvalContext) -> Result<Expr, ExprError> {
    let (left, right) = match (row(a), row(b)) {
        (Some(left), Some(right)) if left.len() == right.len() => (left, right),
        (Some(left), _) => return Err(ExprError::OperandColumns { columns: left.len() }),
        (None, _) => return Err(ExprError::OperandColumns { columns: 1 }),
    };
    let pair = |name: &str, i: usize| build_function(name, vec![left[i].clone(), right[i].clone()], ctx);
    let joined = match name {
        "eq" | "nulleq" => {
            let tests = (0..left.len()).map(|i| pair(name, i)).collect::<Result<Vec<_>, _>>()?;
            join("and", tests, ctx)?
        }
        "ne" => {
            let tests = (0..left.len()).map(|i| pair("ne", i)).collect::<Result<Vec<_>, _>>()?;
            join("or", tests, ctx)?
        }
        // (a, b) < (c, d): a < c, or a = c and b < d.
        _ => {
            let strict = if name.starts_with('l') { "lt" } else { "gt" };
            let last = left.len() - 1;
            let mut result = pair(name, last)?;
            for i in (0..last).rev() {
                let tied = build_function("and", vec![pair("eq", i)?, result], ctx)?;
                result = build_function("or", vec![pair(strict, i)?, tied], ctx)?;
            }
            Some(result)
        }
    };
    joined.ok_or(ExprError::OperandColumns { columns: 1 })
}

/// The type of a row constructor: it has no values of its own.
pub(crate) fn row_type() -> FieldType {
    FieldType::null()
}
