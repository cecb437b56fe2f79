//! A condition above an outer join that no NULL-padded row fulfils makes the join an inner one.
//!
//! Galindo-Legaria, Rosenthal: "Outerjoin simplification and reordering for query optimization" (TODS 1997), section
//! 2.2. Called from filter push-down, which knows the conditions above each join.

use std::collections::BTreeSet;

use tidewater_expr::{Expr, Kernel};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use crate::expr_tools::{as_call, column_ids, truth};
use crate::logical::{Join, Logical};

/// Makes an outer join an inner one if these conditions above it reject its padded rows.
pub(super) fn convert(join: &mut Join, conditions: &[Expr]) {
    let padded = match join.kind {
        _ if conditions.is_empty() => return,
        JoinKind::LeftOuter => join.right.column_ids(),
        JoinKind::RightOuter => join.left.column_ids(),
        _ => return,
    };
    if conditions.iter().any(|condition| rejects_nulls(condition, &padded))
        || (never_pads(join)
            && conditions.iter().any(|condition| !column_ids(condition).is_disjoint(&padded)))
    {
        join.kind = JoinKind::Inner;
    }
}

/// Whether it joins an uncorrelated scalar subquery, which has a row of NULLs if it finds none. As a condition of an
/// inner join, `a = 1 OR b = (SELECT ..)` can then use indexes.
fn never_pads(join: &Join) -> bool {
    join.kind == JoinKind::LeftOuter
        && !join.apply
        && join.conditions.is_empty()
        && (matches!(join.right, Logical::MaxOneRow { .. }) || join.right.gives_one_row())
}

/// The same for the joins in one side of an inner join, whose conditions cannot move there.
pub(super) fn convert_below(side: &mut Logical, conditions: &[Expr]) {
    if let Logical::Join(join) = side
        && !join.apply
    {
        convert(join, conditions);
        if join.kind != JoinKind::RightOuter {
            deeper(|| convert_below(&mut join.left, conditions));
        }
        if matches!(join.kind, JoinKind::Inner | JoinKind::RightOuter) {
            deeper(|| convert_below(&mut join.right, conditions));
        }
    }
}

/// Whether the condition is false or NULL when all `columns` are NULL.
pub(crate) fn rejects_nulls(condition: &Expr, columns: &BTreeSet<u64>) -> bool {
    deeper(|| rejects_nulls_here(condition, columns))
}

fn rejects_nulls_here(condition: &Expr, columns: &BTreeSet<u64>) -> bool {
    if truth(condition) == Some(false) || is_null_with(condition, columns) {
        return true;
    }
    match as_call(condition) {
        Some(("and", args)) => args.iter().any(|arg| rejects_nulls(arg, columns)),
        Some(("or", args)) => args.iter().all(|arg| rejects_nulls(arg, columns)),
        Some(("not", [inner])) => match as_call(inner) {
            Some(("isnull", [arg])) => is_null_with(arg, columns),
            Some(("or", args)) => args.iter().any(|arg| is_null_with(arg, columns)),
            _ => false,
        },
        Some(("istrue", [arg])) => rejects_nulls(arg, columns),
        Some(("isfalse", [arg])) => is_null_with(arg, columns),
        _ => false,
    }
}

/// Whether the value is NULL when all `columns` are NULL.
pub(crate) fn is_null_with(expr: &Expr, columns: &BTreeSet<u64>) -> bool {
    match expr {
        Expr::Column(column) => columns.contains(&column.unique_id),
        Expr::Literal { value, .. } => value.is_null(),
        Expr::Function(call)
            if matches!(call.function.kernel, Kernel::Strict(_)) || is_strict(call.function.name) =>
        {
            deeper(|| call.args.iter().any(|arg| is_null_with(arg, columns)))
        }
        // IN is NULL when what is looked for is.
        Expr::Function(call) if call.function.name == "in" => is_null_with(&call.args[0], columns),
        _ => false,
    }
}

/// Functions that give NULL as soon as one argument is NULL.
pub(crate) fn is_strict(name: &str) -> bool {
    matches!(
        name,
        "eq" | "ne"
            | "lt"
            | "le"
            | "gt"
            | "ge"
            | "plus"
            | "minus"
            | "mul"
            | "div"
            | "intdiv"
            | "mod"
            | "unaryminus"
            | "not"
            | "like"
            | "regexp"
            | "cast"
            | "cast_compared"
            | "cast_displayed"
            | "year"
            | "month"
            | "day"
            | "date"
            | "extract"
            | "substring"
            | "lower"
            | "upper"
            | "length"
            | "concat"
            | "abs"
            | "date_add"
            | "date_sub"
            | "xor"
            | "bitand"
            | "bitor"
    )
}
