//! Constant arguments that are evaluated while a call is built, because their values decide its types.

use tidewater_types::EvalType;

use super::compare::{is_number, varies};
use crate::context::EvalContext;
use crate::dependencies::note_parameter_values;
use crate::expr::Expr;
use crate::hidden_digits::keep_hidden_digits;

/// The arguments with those constants as literals; `None` if there are none.
pub(super) fn as_literals(name: &str, args: &[Expr], ctx: &EvalContext) -> Option<Vec<Expr>> {
    let is_temporal_operand = |arg: &Expr| {
        matches!(arg.field_type_ref().eval_type(), EvalType::DateTime | EvalType::Duration) && varies(arg)
    };
    let decides: fn(&Expr) -> bool = match name {
        // `CURDATE() - 30` is compared as a date only if it spells one.
        "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq" | "in" | "between" | "not_between"
            if args.iter().any(is_temporal_operand) =>
        {
            is_computed_number
        }
        // The result has as many fractional digits as the text.
        "time" | "timestamp" | "unix_timestamp" | "convert_tz" | "timediff" | "addtime" | "subtime" => {
            is_computed_text
        }
        _ => return None,
    };
    let mut changed: Option<Vec<Expr>> = None;
    for (index, arg) in args.iter().enumerate() {
        if decides(arg)
            && let Some(literal) = evaluated(arg.clone(), ctx)
        {
            changed.get_or_insert_with(|| args.to_vec())[index] = literal;
        }
    }
    changed
}

fn is_computed_number(arg: &Expr) -> bool {
    (matches!(arg, Expr::Function(_)) || arg.is_implicit_parameter())
        && is_number(arg.field_type_ref())
        && !varies(arg)
        // A DOUBLE that is computed from the clock stays a number, as in MySQL.
        && !(arg.field_type_ref().eval_type() == EvalType::Real && arg.contains(&reads_clock))
}

fn reads_clock(part: &Expr) -> bool {
    part.is_implicit_parameter() || part.to_implicit_parameter().is_some()
}

fn is_computed_text(arg: &Expr) -> bool {
    matches!(arg, Expr::Function(_)) && arg.field_type_ref().is_string() && arg.is_literal_only()
}

/// An error is left to the execution, which may never reach the expression.
fn evaluated(mut constant: Expr, ctx: &EvalContext) -> Option<Expr> {
    keep_hidden_digits(&mut constant);
    let value = constant.eval_datum(ctx).ok()?;
    if constant.contains(&|part| matches!(part, Expr::Parameter { .. })) {
        note_parameter_values();
    }
    Some(Expr::literal(value, constant.field_type()))
}
