//! Constants are folded; NOT moves inwards to where it vanishes into a comparison. Conditions lose the parts that
//! constants have decided, as optional filters leave them: `(5 IS NULL OR a = 5)` is `a = 5`.

use tidewater_expr::{EvalContext, Expr, FunctionCall};
use tidewater_types::{Datum, TypeCode, deeper};

use super::RuleContext;
use crate::PlanError;
use crate::equality::has_unique_local_time;
use crate::expr_tools::{as_call, call, conjunction, disjunction, split_and, truth};
use crate::logical::Logical;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    simplify(&mut plan, cx.eval);
    Ok(plan)
}

pub(super) fn simplify(plan: &mut Logical, ctx: &EvalContext) {
    for child in plan.children_mut() {
        deeper(|| simplify(child, ctx));
    }
    for expr in plan.exprs_mut() {
        simplify_expr(expr, ctx);
    }
    if let Logical::Selection { conditions, .. } = plan {
        split(conditions);
    } else if let Logical::Join(join) = plan
        // The mark of an outer semi join tells NULL from false.
        && !join.kind.has_mark()
    {
        split(&mut join.conditions);
    }
}

fn split(conditions: &mut Vec<Expr>) {
    for mut condition in std::mem::take(conditions) {
        shorten(&mut condition);
        split_and(condition, conditions);
    }
}

/// An expression of which it only counts whether it is true.
fn shorten(condition: &mut Expr) {
    let Expr::Function(call) = condition else { return };
    let name = call.function.name;
    if matches!(name, "and" | "or") {
        call.args.iter_mut().for_each(|arg| deeper(|| shorten(arg)));
    }
    let kept = match (name, &call.args[..]) {
        ("and" | "or", [left, _]) if truth(left) == Some(name == "and") => Some(1),
        ("and" | "or", [_, right]) if truth(right) == Some(name == "and") => Some(0),
        ("istrue", [inner]) if is_predicate(inner) => Some(0),
        ("eq", [inner, Expr::Literal { value: Datum::Int(1), .. }]) if is_predicate(inner) => Some(0),
        _ => decided_branch(call).filter(|branch| is_predicate(&call.args[*branch])),
    };
    if let Some(kept) = kept {
        *condition = call.args.swap_remove(kept);
        if !matches!(name, "and" | "or") {
            deeper(|| shorten(condition));
        }
    }
}

/// Whether the value is 0, 1 or NULL.
fn is_predicate(expr: &Expr) -> bool {
    let names = ["eq", "nulleq", "ne", "lt", "le", "gt", "ge", "in", "like", "isnull", "and", "or", "not"];
    as_call(expr).is_some_and(|(name, _)| names.contains(&name))
}

/// The argument that is the value of a CASE, IF or COALESCE, if constants decide which it is.
fn decided_branch(call: &FunctionCall) -> Option<usize> {
    match call.function.name {
        "case" | "if" => {
            for (number, pair) in call.args.chunks(2).enumerate() {
                match pair {
                    [when, _] if truth(when)? => return Some(2 * number + 1),
                    [_otherwise] => return Some(2 * number),
                    _ => {}
                }
            }
            None
        }
        "ifnull" | "coalesce" => call
            .args
            .iter()
            .position(|arg| !matches!(arg, Expr::Literal { value: Datum::Null, .. }))
            .filter(|first| matches!(call.args[*first], Expr::Literal { .. })),
        _ => None,
    }
}

/// `IFNULL(5, id)` is 5.
fn decided_value(expr: &Expr) -> Option<Expr> {
    let Expr::Function(call) = expr else { return None };
    let Expr::Literal { value, .. } = &call.args[decided_branch(call)?] else { return None };
    Some(Expr::Literal { value: value.clone(), field_type: call.field_type.clone() })
}

/// One expression, in place.
pub(crate) fn simplify_expr(expr: &mut Expr, ctx: &EvalContext) {
    if !matches!(expr, Expr::Function(_)) {
        return;
    }
    *expr = std::mem::replace(expr, Expr::int(0)).fold(ctx);
    expr.rewrite_calls(&mut |expr| {
        remove_local_casts(expr, ctx);
        if let Some(simpler) = without_not(expr, ctx).or_else(|| decided_value(expr)) {
            *expr = simpler;
        }
    });
}

/// A comparison reads the local time of a TIMESTAMP by itself. A cast, as in a union with a DATETIME, hides its index.
fn remove_local_casts(expr: &mut Expr, ctx: &EvalContext) {
    let Expr::Function(call) = expr else { return };
    if !matches!(call.function.name, "eq" | "nulleq" | "ne" | "lt" | "le" | "gt" | "ge" | "in") {
        return;
    }
    for arg in &mut call.args {
        if let Some(("cast", [instant])) = as_call(arg)
            && arg.field_type_ref().code == TypeCode::DateTime
            && arg.field_type_ref().fsp() >= instant.field_type_ref().fsp()
            && has_unique_local_time(instant, ctx)
        {
            *arg = instant.clone();
        }
    }
}

/// `not (a < b)` is `a >= b`, with NULL where that is NULL; `not (a and b)` is `not a or not b`.
fn without_not(expr: &Expr, ctx: &EvalContext) -> Option<Expr> {
    let ("not", [inner]) = as_call(expr)? else {
        return None;
    };
    let (name, args) = as_call(inner)?;
    let opposite = match name {
        "not" => return args.first().filter(|twice| is_predicate(twice)).cloned(),
        "eq" => "ne",
        "ne" => "eq",
        "lt" => "ge",
        "le" => "gt",
        "gt" => "le",
        "ge" => "lt",
        "and" | "or" => {
            let mut negated = Vec::new();
            for arg in args {
                let not = call("not", vec![arg.clone()], ctx).ok()?;
                negated.push(deeper(|| without_not(&not, ctx)).unwrap_or(not));
            }
            let opposite = if name == "and" { disjunction } else { conjunction };
            return opposite(negated, ctx).ok();
        }
        _ => return None,
    };
    // Not built anew: a folded `BINARY 'a'` has lost the claim by which it decided the collation.
    let mut comparison = inner.as_call(name)?.clone();
    comparison.function = tidewater_expr::function(opposite)?;
    Some(Expr::Function(Box::new(comparison)))
}
