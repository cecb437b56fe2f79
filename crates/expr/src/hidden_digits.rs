//! Digits that a result has but does not display.
//!
//! MySQL displays `2 / 3` as 0.6667 and computes on with 0.666666666. Here all values of a column have the scale of its
//! type, so an expression has its display type until a consumer asks for the rest with [`keep_hidden_digits`].
//! Arithmetic rounds to its own type, which is simply widened. A function that returns one of its arguments is built
//! with all digits, inside a call of [`DISPLAYED`] that the consumer removes. An aggregate or scalar subquery that may
//! have a consumer is wrapped in the same way.

use tidewater_types::{FieldType, MAX_PRECISION, MAX_SCALE, TypeCode};

use crate::aggregate::{AggregateCall, AggregateFunction};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall};
use crate::infer::{build_call, build_cast, conversion};
use crate::registry::FunctionDef;

/// The function that rounds a value to its display type.
pub(crate) const DISPLAYED: &str = "cast_displayed";

/// MySQL computes the fraction of a quotient in words of this many digits.
const WORD_DIGITS: i32 = 9;
/// The default of `div_precision_increment`.
const DEFAULT_INCREMENT: i32 = 4;

/// Makes an expression return the digits that it does not display: `1 / 3 * 100` is stored from 33.333333300.
pub fn keep_hidden_digits(expr: &mut Expr) {
    let Expr::Function(call) = expr else { return };
    if call.function.name == DISPLAYED {
        *expr = call.args.remove(0);
    } else if let more @ 1.. = hidden_scale(call) {
        call.field_type.length = (call.field_type.length + more).min(MAX_PRECISION.into());
        call.field_type.decimals += more;
    }
}

/// Makes an aggregate return the digits that it does not display. Its result then needs [`displayed_as`].
pub fn keep_aggregate_digits(call: &mut AggregateCall, ctx: &EvalContext) {
    let (TypeCode::NewDecimal, [arg]) = (call.field_type.code, &call.args[..]) else { return };
    let mut arg = arg.clone();
    keep_hidden_digits(&mut arg);
    let exact = match call.function {
        AggregateFunction::Avg => whole_words(scale(&arg) + i32::from(ctx.div_precision_increment())),
        AggregateFunction::Sum | AggregateFunction::Min | AggregateFunction::Max => scale(&arg),
        _ => return,
    };
    let more = exact.min(MAX_SCALE.into()) - call.field_type.decimals;
    if more > 0 && call.field_type.length + more <= MAX_PRECISION.into() {
        call.args = vec![arg];
        call.field_type.length += more;
        call.field_type.decimals += more;
    }
}

/// Rounds a value to a type with fewer decimal places, except for consumers that ask for its hidden digits.
pub fn displayed_as(value: Expr, shown: &FieldType) -> Expr {
    if scale(&value) > shown.decimals && shown.code == TypeCode::NewDecimal {
        conversion(DISPLAYED, value, shown.clone())
    } else {
        value
    }
}

/// The expression as a condition. A quotient is true unless it is zero, also where it shows nothing but zeros.
pub fn as_condition(expr: Expr) -> Expr {
    let mut expr = crate::member_numbers::in_numeric_context(expr);
    keep_hidden_digits(&mut expr);
    // The cast reports text that is not a number. MySQL does not for the results of many functions.
    if expr.field_type_ref().is_string() && !matches!(expr, Expr::Function(_)) {
        return crate::build_cast(expr, tidewater_types::FieldType::double());
    }
    expr
}

/// Compares with all digits, unless an operand may be the same quotient after a subquery has rounded it.
pub(crate) fn keep_in_comparison(operands: &mut [Expr]) {
    let Some(displayed) = operands.iter().find(|operand| has_hidden_digits(operand)).map(scale) else {
        return;
    };
    let is_column = |part: &Expr| matches!(part, Expr::Column(_) | Expr::Correlated { .. });
    let may_be_rounded = |operand: &Expr| {
        !has_hidden_digits(operand) && scale(operand) == displayed && operand.contains(&is_column)
    };
    if !operands.iter().any(may_be_rounded) {
        operands.iter_mut().for_each(keep_hidden_digits);
    }
}

/// Whether a quotient has all the digits that MySQL computes. The last of these is truncated, not rounded.
pub(crate) fn is_full_quotient(call: &FunctionCall) -> bool {
    let own = call.field_type.decimals;
    own % WORD_DIGITS == 0 && own >= operand_words(call) && !has_widened_dividend(call)
}

/// Whether the hidden digits of the dividend fill the scale that the quotient displays, as in `1.5 / 4 / 7`.
fn has_widened_dividend(call: &FunctionCall) -> bool {
    let own = call.field_type.decimals;
    own > 0 && own % WORD_DIGITS == 0 && call.args.first().is_some_and(|dividend| scale(dividend) == own)
}

/// Like [`is_full_quotient`], for an average with this scale.
pub(crate) fn is_full_average(scale: u8) -> bool {
    i32::from(scale) % WORD_DIGITS == 0
}

/// Builds a call so that the hidden digits of an argument that it returns remain available.
pub(crate) fn build(
    def: &'static FunctionDef,
    mut args: Vec<Expr>,
    ctx: &EvalContext,
) -> Result<Expr, ExprError> {
    let is_float = |arg: &Expr| arg.field_type_ref().code == TypeCode::Float;
    let returns_argument = matches!(
        def.name,
        "if" | "case"
            | "case_value"
            | "ifnull"
            | "coalesce"
            | "nullif"
            | "greatest"
            | "least"
            | "abs"
            | "unaryminus"
    );
    if !returns_argument || !args.iter().any(|arg| has_hidden_digits(arg) || is_float(arg)) {
        return build_call(def, args, ctx);
    }
    let displayed = build_call(def, args.clone(), ctx)?;
    let field_type = displayed.field_type();
    match field_type.code {
        TypeCode::NewDecimal => args.iter_mut().for_each(keep_hidden_digits),
        // An integer beside a FLOAT is displayed as a FLOAT, but loses no digits.
        TypeCode::Float if def.name != "nullif" && !args.iter().all(is_float) => {
            for arg in args.iter_mut().filter(|arg| is_float(arg)) {
                let double = crate::fixed_real::computed_from([arg.field_type_ref()], 0);
                *arg = build_cast(std::mem::replace(arg, Expr::null()), double);
            }
        }
        _ => return Ok(displayed),
    }
    Ok(conversion(DISPLAYED, build_call(def, args, ctx)?, field_type))
}

fn has_hidden_digits(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if call.function.name == DISPLAYED || hidden_scale(call) > 0)
}

/// How many digits an arithmetic operation rounds away. Its operands already have all of theirs.
fn hidden_scale(call: &FunctionCall) -> i32 {
    let (TypeCode::NewDecimal, [left, right]) = (call.field_type.code, &call.args[..]) else { return 0 };
    let (own, left, right) = (call.field_type.decimals, scale(left), scale(right));
    let room = own + i32::from(MAX_PRECISION) - call.field_type.length;
    let exact = match call.function.name {
        "plus" | "minus" | "mod" => left.max(right).min(room),
        "mul" => (left + right).min(room),
        "div" if !is_full_quotient(call) => {
            let shows_increment = own >= left && !has_widened_dividend(call);
            let increment = if shows_increment { own - left } else { DEFAULT_INCREMENT };
            whole_words(left + right + increment).max(operand_words(call))
        }
        _ => own,
    };
    exact.min(MAX_SCALE.into()) - own
}

fn scale(expr: &Expr) -> i32 {
    expr.field_type_ref().decimals.max(0)
}

fn operand_words(call: &FunctionCall) -> i32 {
    call.args.iter().map(scale).map(whole_words).sum()
}

fn whole_words(digits: i32) -> i32 {
    (digits + WORD_DIGITS - 1) / WORD_DIGITS * WORD_DIGITS
}
