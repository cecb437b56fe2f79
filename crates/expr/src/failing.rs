//! Which expressions fail for ordinary stored values, so that it matters on which rows they are evaluated.

use tidewater_types::{EvalType, TypeFlags};

use crate::context::EvalContext;
use crate::expr::Expr;

/// Whether the value of a column can make the expression fail in this statement. A query only warns of most values that
/// a write rejects.
pub fn may_fail(expr: &Expr, ctx: &EvalContext) -> bool {
    let warnings_fail = ctx.in_dml && !ctx.ignore_errors;
    expr.contains(&|part| {
        rejects_some_values(part)
            && (warnings_fail || never_only_warns(part))
            && part.contains(&|leaf| matches!(leaf, Expr::Column(_) | Expr::Correlated { .. }))
    })
}

fn never_only_warns(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    match call.function.name {
        "cast" | "cast_compared" => call.field_type.eval_type() == EvalType::Json,
        "bin_to_uuid" | "convert_json" | "exp" | "minus" | "pow" | "uuid_to_bin" => true,
        name => name.starts_with("json_"),
    }
}

/// Whether the outermost function parses text, divides by a variable, or computes near the limits of its type.
pub fn rejects_some_values(expr: &Expr) -> bool {
    let is_text = |expr: &Expr| expr.field_type_ref().eval_type() == EvalType::String;
    let is_json = |expr: &Expr| expr.field_type_ref().eval_type() == EvalType::Json;
    let Expr::Function(call) = expr else { return false };
    match (call.function.name, &call.args[..]) {
        ("cast" | "cast_compared", [from, ..]) => (is_text(from) || is_json(from)) && !is_text(expr),
        ("minus", _) => expr.field_type_ref().flags.contains(TypeFlags::UNSIGNED),
        ("div" | "intdiv" | "mod", [_, divisor]) => {
            divisor.contains(&|part| matches!(part, Expr::Column(_) | Expr::Correlated { .. }))
        }
        ("json_array" | "json_object" | "json_valid" | "json_quote" | "json_unquote", _) => false,
        ("json_contains" | "json_memberof" | "json_overlaps", args) => args
            .iter()
            .take(2)
            .any(|arg| is_text(arg) && !matches!(arg, Expr::Literal { .. } | Expr::Parameter { .. })),
        (name, args) if name.starts_with("json_") => args.first().is_some_and(is_text),
        (name, _) => PARTIAL_FUNCTIONS.contains(&name),
    }
}

/// Functions that fail or warn for much of what their argument types admit.
const PARTIAL_FUNCTIONS: &[&str] = &[
    "bin_to_uuid",
    "conv",
    "convert_json",
    "exp",
    "inet6_aton",
    "inet6_ntoa",
    "inet_aton",
    "inet_ntoa",
    "ln",
    "log",
    "log10",
    "log2",
    "pow",
    "str_to_date",
    "uncompress",
    "unhex",
    "uuid_to_bin",
];
