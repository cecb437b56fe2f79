//! Conditions move towards the tables.
//!
//! Through a projection the columns are replaced by what they show; through an aggregation only conditions that keep
//! or drop whole groups pass; below an outer join only those on the preserved side, and ON conditions on the other. On
//! the way down an inner join's conditions give new ones: `a = b and b = 5` also restricts `a`, and
//! `(x and p) or (y and q)`, where `x` and `y` speak of one side, restricts that side to `x or y`.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::{Datum, FieldType, deeper};

use super::outer_to_inner::{convert, convert_below};
use super::simplify::simplify_expr;
use super::{RuleContext, empty};
use crate::PlanError;
use crate::equality::{compares_as_grouped, equal_columns, keeps_groups_whole};
use crate::expr_tools::{
    COPIED_CALLS_MAX, ExprSet, as_call, call, call_count, conjunction, covered_by, disjunction, distinct,
    is_constant, is_safe_on_any_row, same, split_and, substitute, truth,
};
use crate::logical::{Join, Logical};
use crate::ranges::{RangeColumn, derive};

pub(crate) fn apply(plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    push(plan, Vec::new(), cx.eval)
}

/// The plan with the conditions as far down as they go.
fn push(plan: Logical, conditions: Vec<Expr>, ctx: &EvalContext) -> Result<Logical, PlanError> {
    ctx.check_killed()?;
    deeper(|| push_here(plan, conditions, ctx))
}

fn push_here(plan: Logical, conditions: Vec<Expr>, ctx: &EvalContext) -> Result<Logical, PlanError> {
    let mut conditions = clean(conditions, ctx);
    if conditions.iter().any(|condition| truth(condition) == Some(false)) {
        return Ok(empty(&plan));
    }
    Ok(match plan {
        Logical::Selection { child, conditions: own } => {
            // What is volatile counts the rows it sees: nothing passes it, and it stays.
            let (fixed, free): (Vec<Expr>, Vec<Expr>) =
                own.into_iter().partition(|own| !own.is_deterministic());
            if fixed.is_empty() {
                // A view's filter guards the outer conditions as far as it cannot fail, and they guard the rest of it.
                let (safe, failing): (Vec<Expr>, Vec<Expr>) = free.into_iter().partition(is_safe_on_any_row);
                conditions.splice(..0, safe);
                conditions.extend(failing);
                push(*child, conditions, ctx)?
            } else {
                push(*child, free, ctx)?.filtered(fixed).filtered(conditions)
            }
        }
        Logical::Projection { mut child, exprs, schema } if conditions.is_empty() => {
            *child = push(*child, conditions, ctx)?;
            Logical::Projection { child, exprs, schema }
        }
        Logical::Projection { child, exprs, schema } => {
            let by: BTreeMap<u64, Expr> = schema
                .iter()
                .zip(&exprs)
                .filter(|(_, expr)| expr.is_deterministic())
                .map(|(column, expr)| (column.unique_id, expr.clone()))
                .collect();
            let known: BTreeSet<u64> = by.keys().copied().collect();
            let all_fixed = exprs.iter().all(Expr::is_deterministic);
            let stays_small = |condition: &Expr| {
                let mut added = 0;
                condition.columns(&mut |column| added += by.get(&column.unique_id).map_or(0, call_count));
                added <= COPIED_CALLS_MAX
            };
            let (mut down, stay): (Vec<_>, Vec<_>) = conditions
                .into_iter()
                .partition(|condition| all_fixed && covered_by(condition, &known) && stays_small(condition));
            down.iter_mut().for_each(|condition| substitute(condition, &by));
            let child = Box::new(push(*child, down, ctx)?);
            Logical::Projection { child, exprs, schema }.filtered(stay)
        }
        Logical::Aggregation(mut agg) => {
            let by: BTreeMap<u64, Expr> =
                agg.group_by.iter().map(|(expr, column)| (column.unique_id, expr.clone())).collect();
            let repeatable = agg.group_by.iter().filter(|(expr, _)| expr.is_deterministic());
            let keys: Vec<Expr> = repeatable.map(|(_, column)| Expr::Column(column.clone())).collect();
            // Without keys there is a row even for no input.
            let (mut down, stay): (Vec<_>, Vec<_>) = conditions
                .into_iter()
                .partition(|condition| !keys.is_empty() && keeps_groups_whole(condition, &keys));
            let bounds = stay.iter().flat_map(|condition| bounds_of_like(condition, ctx));
            down.extend(bounds.filter(|bound| keeps_groups_whole(bound, &keys)));
            down.iter_mut().for_each(|condition| substitute(condition, &by));
            agg.child = push(agg.child, down, ctx)?;
            Logical::Aggregation(agg).filtered(stay)
        }
        Logical::Join(join) => push_join(*join, conditions, ctx)?,
        Logical::Union { children, schema } => {
            let mut pushed = Vec::new();
            for child in children {
                let by: BTreeMap<u64, Expr> = schema
                    .iter()
                    .zip(child.schema())
                    .map(|(column, own)| (column.unique_id, Expr::Column(own)))
                    .collect();
                let mut down = conditions.clone();
                down.iter_mut().for_each(|condition| substitute(condition, &by));
                pushed.push(push(child, down, ctx)?);
            }
            Logical::Union { children: pushed, schema }
        }
        Logical::Expand(mut expand) => {
            expand.child = push(expand.child, Vec::new(), ctx)?;
            Logical::Expand(expand).filtered(conditions)
        }
        Logical::Recursion(mut recursion) => {
            // A row that a condition would leave out may lead to others that it keeps.
            recursion.first = push(recursion.first, Vec::new(), ctx)?;
            recursion.step = push(recursion.step, Vec::new(), ctx)?;
            Logical::Recursion(recursion).filtered(conditions)
        }
        Logical::With(mut with) => {
            // Other places read the same rows.
            for (_, table) in &mut with.tables {
                *table = push(table.take(), Vec::new(), ctx)?;
            }
            with.child = push(with.child, conditions, ctx)?;
            Logical::With(with)
        }
        Logical::Window(mut window) => {
            let (down, stay): (Vec<_>, Vec<_>) = conditions
                .into_iter()
                .partition(|condition| keeps_groups_whole(condition, &window.partition_by));
            window.child = push(window.child, down, ctx)?;
            Logical::Window(window).filtered(stay)
        }
        Logical::Generate(mut generate) => {
            let input = generate.child.column_ids();
            // A stored function in an earlier condition may be the guard of a later one.
            let mut is_guarded = false;
            let (down, stay): (Vec<_>, Vec<_>) = conditions.into_iter().partition(|condition| {
                let is_covered = covered_by(condition, &input);
                is_guarded |= !is_covered && generate.is_call();
                is_covered
                    && condition.is_deterministic()
                    && !is_constant(condition)
                    && (!is_guarded || is_safe_on_any_row(condition))
            });
            generate.child = push(generate.child, down, ctx)?;
            Logical::Generate(generate).filtered(stay)
        }
        Logical::Sort { child, by } => Logical::Sort { child: Box::new(push(*child, conditions, ctx)?), by },
        Logical::Lock { child, targets, wait, shared } => {
            Logical::Lock { child: Box::new(push(*child, conditions, ctx)?), targets, wait, shared }
        }
        Logical::TopN { child, by, offset, count } => {
            let child = Box::new(push(*child, Vec::new(), ctx)?);
            Logical::TopN { child, by, offset, count }.filtered(conditions)
        }
        Logical::Limit { child, offset, count } => {
            let child = Box::new(push(*child, Vec::new(), ctx)?);
            Logical::Limit { child, offset, count }.filtered(conditions)
        }
        Logical::MaxOneRow { child } => {
            Logical::MaxOneRow { child: Box::new(push(*child, Vec::new(), ctx)?) }.filtered(conditions)
        }
        Logical::DataSource(mut source) => {
            let mut all = Vec::new();
            for condition in std::mem::take(&mut source.conditions).into_iter().chain(conditions) {
                split_and(condition, &mut all);
            }
            // MySQL tests these first, wherever they are written.
            if !all.iter().all(is_safe_on_any_row) {
                all.sort_by_key(|condition| !is_equality_with_constant(condition));
            }
            source.conditions = distinct(all);
            Logical::DataSource(source)
        }
        Logical::Dual { rows: 0, schema } => Logical::Dual { rows: 0, schema },
        other => other.filtered(conditions),
    })
}

/// The comparisons that `column LIKE 'abc%'` implies. Unlike the pattern, they have one result for all equal texts.
fn bounds_of_like(condition: &Expr, ctx: &EvalContext) -> Vec<Expr> {
    let Some(("like", [operand @ Expr::Column(column), pattern @ ..])) = as_call(condition) else {
        return Vec::new();
    };
    if !pattern.iter().all(|arg| matches!(arg, Expr::Literal { .. })) {
        return Vec::new();
    }
    let key =
        [RangeColumn { unique_id: column.unique_id, field_type: column.field_type.clone(), length: -1 }];
    let derived = derive(&key, std::slice::from_ref(condition), ctx);
    let [range] = &derived.ranges[..] else { return Vec::new() };
    let collation = column.field_type.collation;
    let compare = |name: &str, bound: &[Datum]| {
        let [Datum::Bytes(text)] = bound else { return None };
        // The end of a range need not be valid text.
        collation.charset().accepts(text).ok()?;
        let value = Expr::literal(Datum::Bytes(text.clone()), FieldType::string().with_collation(collation));
        call(name, vec![operand.clone(), value], ctx).ok()
    };
    let low = compare("ge", &range.low);
    let high = compare(if range.high_inclusive { "le" } else { "lt" }, &range.high);
    low.into_iter().chain(high).collect()
}

fn is_equality_with_constant(condition: &Expr) -> bool {
    matches!(
        as_call(condition),
        Some(("eq", [Expr::Column(_), other] | [other, Expr::Column(_)])) if is_constant(other)
    )
}

/// Splits, simplifies, and drops what is always true.
fn clean(conditions: Vec<Expr>, ctx: &EvalContext) -> Vec<Expr> {
    let mut all = Vec::new();
    for mut condition in conditions {
        simplify_expr(&mut condition, ctx);
        split_and(condition, &mut all);
    }
    all.retain(|condition| truth(condition) != Some(true));
    distinct(all)
}

fn push_join(mut join: Join, mut conditions: Vec<Expr>, ctx: &EvalContext) -> Result<Logical, PlanError> {
    let left_ids = join.left.column_ids();
    let right_ids = join.right.column_ids();
    convert(&mut join, &conditions);
    let (mut left, mut right, mut above) = (Vec::new(), Vec::new(), Vec::new());
    match join.kind {
        JoinKind::Inner => {
            let (free, fixed): (Vec<Expr>, Vec<Expr>) =
                conditions.into_iter().partition(Expr::is_deterministic);
            above = fixed;
            conditions = std::mem::take(&mut join.conditions);
            conditions.extend(free);
            let mut conditions = clean(conditions, ctx);
            factor_alternatives(&mut conditions, ctx)?;
            let mut conditions: ExprSet = conditions.into_iter().collect();
            conditions.extend(implied_by_constants(&conditions));
            conditions.extend(implied_per_side(&conditions, &[&left_ids, &right_ids], ctx)?);
            let conditions = conditions.into_vec();
            if conditions.iter().any(|condition| truth(condition) == Some(false)) {
                return Ok(empty(&Logical::Join(Box::new(join))));
            }
            for condition in conditions {
                if covered_by(&condition, &left_ids) && condition.is_deterministic() {
                    left.push(condition);
                } else if covered_by(&condition, &right_ids) && condition.is_deterministic() {
                    right.push(condition);
                } else {
                    join.conditions.push(condition);
                }
            }
        }
        JoinKind::LeftOuter | JoinKind::RightOuter => {
            let preserved_left = join.kind == JoinKind::LeftOuter;
            let (preserved, padded) =
                if preserved_left { (&left_ids, &right_ids) } else { (&right_ids, &left_ids) };
            let mut down_preserved = Vec::new();
            for condition in conditions {
                if covered_by(&condition, preserved)
                    && condition.is_deterministic()
                    && !is_constant(&condition)
                {
                    down_preserved.push(condition);
                } else {
                    above.push(condition);
                }
            }
            let mut on = clean(std::mem::take(&mut join.conditions), ctx);
            // A constant the preserved side is restricted to restricts the padded side through an equality, too.
            let known: ExprSet = on.iter().chain(&down_preserved).cloned().collect();
            for condition in implied_by_constants(&known) {
                if covered_by(&condition, padded) && !is_constant(&condition) {
                    on.push(condition);
                }
            }
            let mut down_padded = Vec::new();
            for condition in on {
                if covered_by(&condition, padded) && !is_constant(&condition) && condition.is_deterministic()
                {
                    down_padded.push(condition);
                } else {
                    join.conditions.push(condition);
                }
            }
            if preserved_left {
                (left, right) = (down_preserved, down_padded);
            } else {
                (left, right) = (down_padded, down_preserved);
            }
        }
        JoinKind::Semi | JoinKind::AntiSemi | JoinKind::LeftOuterSemi | JoinKind::AntiLeftOuterSemi => {
            for condition in conditions {
                if covered_by(&condition, &left_ids) && condition.is_deterministic() {
                    left.push(condition);
                } else {
                    above.push(condition);
                }
            }
            let mut on = clean(std::mem::take(&mut join.conditions), ctx);
            if join.kind == JoinKind::Semi {
                let mut known: ExprSet = on.iter().chain(&left).cloned().collect();
                let before = known.as_slice().len();
                known.extend(implied_by_constants(&known));
                known.extend(implied_per_side(&known, &[&right_ids], ctx)?);
                for condition in known.into_vec().split_off(before) {
                    if covered_by(&condition, &right_ids) && !is_constant(&condition) {
                        on.push(condition);
                    }
                }
            }
            for condition in on {
                let fixed = !condition.is_deterministic() || is_constant(&condition);
                if !fixed && covered_by(&condition, &right_ids) {
                    right.push(condition);
                } else if !fixed && covered_by(&condition, &left_ids) && join.kind == JoinKind::Semi {
                    left.push(condition);
                } else {
                    join.conditions.push(condition);
                }
            }
        }
    }
    if matches!(join.kind, JoinKind::Inner | JoinKind::Semi) && !join.conditions.is_empty() {
        convert_below(&mut join.left, &join.conditions);
        convert_below(&mut join.right, &join.conditions);
    }
    join.left = push(join.left, left, ctx)?;
    join.right = push(join.right, right, ctx)?;
    if join.kind == JoinKind::Inner && (is_empty(&join.left) || is_empty(&join.right)) {
        return Ok(empty(&Logical::Join(Box::new(join))));
    }
    Ok(Logical::Join(Box::new(join)).filtered(above))
}

fn is_empty(plan: &Logical) -> bool {
    matches!(plan, Logical::Dual { rows: 0, .. })
}

/// `(x and p) or (x and q)` is `x and (p or q)`.
pub(super) fn factor_alternatives(conditions: &mut Vec<Expr>, ctx: &EvalContext) -> Result<(), PlanError> {
    let mut all = Vec::new();
    for condition in std::mem::take(conditions) {
        let alternatives = alternatives_of(&condition);
        if alternatives.len() < 2 {
            all.push(condition);
            continue;
        }
        let common: Vec<Expr> = alternatives[0]
            .iter()
            .filter(|part| part.is_deterministic())
            .filter(|part| {
                alternatives[1..].iter().all(|other| other.iter().any(|candidate| same(part, candidate)))
            })
            .cloned()
            .collect();
        if common.is_empty() {
            all.push(condition);
            continue;
        }
        let mut rest = Vec::new();
        for alternative in alternatives {
            let own: Vec<Expr> = alternative
                .into_iter()
                .filter(|part| !common.iter().any(|shared| same(shared, part)))
                .collect();
            rest.push(conjunction(own, ctx)?);
        }
        all.extend(common);
        let mut rest = disjunction(rest, ctx)?;
        simplify_expr(&mut rest, ctx);
        if truth(&rest) != Some(true) {
            all.push(rest);
        }
    }
    *conditions = all;
    Ok(())
}

fn alternatives_of(condition: &Expr) -> Vec<Vec<Expr>> {
    if !matches!(as_call(condition), Some(("or", _))) {
        return Vec::new();
    }
    condition
        .operands("or")
        .into_iter()
        .map(|alternative| alternative.operands("and").into_iter().cloned().collect())
        .collect()
}

/// What ORs over both sides say about each side alone. The ORs stay: they say more.
fn implied_per_side(
    conditions: &ExprSet,
    sides: &[&BTreeSet<u64>],
    ctx: &EvalContext,
) -> Result<Vec<Expr>, PlanError> {
    let mut implied = Vec::new();
    for condition in conditions.as_slice() {
        if sides.iter().all(|side| covered_by(condition, side)) {
            continue;
        }
        let alternatives = alternatives_of(condition);
        if alternatives.len() < 2 {
            continue;
        }
        for side in sides {
            if covered_by(condition, side) {
                continue;
            }
            let mut any = Vec::new();
            for alternative in &alternatives {
                let own: Vec<Expr> = alternative
                    .iter()
                    .filter(|part| covered_by(part, side) && !is_constant(part) && part.is_deterministic())
                    .cloned()
                    .collect();
                if own.is_empty() {
                    break;
                }
                any.push(conjunction(own, ctx)?);
            }
            if any.len() == alternatives.len() {
                implied.push(disjunction(any, ctx)?);
            }
        }
    }
    Ok(implied)
}

/// Longer lists are not copied to other columns.
const COPIED_ARGS_MAX: usize = 1024;

/// From `a = b` and a comparison of `a` with a constant: the same of `b`, however many equalities lie between them.
fn implied_by_constants(conditions: &ExprSet) -> Vec<Expr> {
    let classes = equal_columns(conditions.as_slice());
    if classes.is_empty() {
        return Vec::new();
    }
    let mut implied = ExprSet::default();
    for condition in conditions.as_slice() {
        let Some(column) = compared_column(condition) else {
            continue;
        };
        for other in classes.iter().filter(|class| class.contains_key(&column)).flat_map(BTreeMap::values) {
            let mut copy = condition.clone();
            substitute(&mut copy, &BTreeMap::from([(column, Expr::Column(other.clone()))]));
            if !conditions.contains(&copy) {
                implied.insert(copy);
            }
        }
    }
    implied.into_vec()
}

/// The column that a condition compares with constants and nothing else.
fn compared_column(condition: &Expr) -> Option<u64> {
    let (name, args) = as_call(condition)?;
    if !matches!(name, "eq" | "lt" | "le" | "gt" | "ge" | "in") || args.len() > COPIED_ARGS_MAX {
        return None;
    }
    let mut found = None;
    for arg in args {
        match arg {
            Expr::Column(_) if !compares_as_grouped(condition.as_call(name)?, arg) => return None,
            Expr::Column(column) if found.is_none_or(|own| own == column.unique_id) => {
                found = Some(column.unique_id);
            }
            Expr::Column(_) => return None,
            other if !other.is_constant() => return None,
            _ => {}
        }
    }
    found
}
