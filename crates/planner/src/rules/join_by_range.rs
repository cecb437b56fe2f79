//! `t.id > (SELECT ..)`, `t.id BETWEEN u.low AND u.high` and `t.a = u.x OR t.b = u.x` have no key to hash. The
//! alternative to comparing all pairs is an apply, whose table reads ranges for each outer row.
//!
//! `IN (SELECT .. FOR UPDATE)` has a key, but no index join reaches through its lock. An apply then locks only the rows
//! that the outer ones refer to.
//!
//! The ranges of an apply are derived as those of constants are, so it also serves keys that an index join cannot use:
//! prefixes, `<=>`, values of another type, and ranges behind the joined columns.
//!
//! An index join reads all matches of a key. An apply can stop at the first, which answers `EXISTS`. If there is only
//! one outer row, it can also stop at a limit, in the order of an index, whether or not the join has a key.

use std::collections::BTreeSet;

use tidewater_catalog::IndexColumn;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{JoinKind, LockWait, ScanColumn};
use tidewater_types::TypeCode;

use super::{Alternative, Benefit, RuleContext, outer_instants};
use crate::equality::matches_one_value;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, column_ids, covered_by, is_between};
use crate::logical::{DataSource, Join, Logical};
use crate::optimizer::LOCKED_LOOKUPS_MAX;
use crate::ranges::integer_below_cast;

/// Building a reader and waiting for its response costs about as much as comparing 10,000 pairs.
const RESTART_COST: f64 = 2700.0;
/// The number of restarts that are not counted for a locking read, because an apply locks fewer rows than a join.
const RESTARTS_FOR_LOCKS: f64 = 100.0;
/// Each join of a chain copies the subqueries below it.
const SUBQUERIES_MAX: usize = 8;

pub(super) fn offer<'p>(
    plan: &'p Logical,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let Logical::Join(join) = plan else { return Vec::new() };
    if join.kind == JoinKind::RightOuter
        || !join.null_aware.is_empty()
        || join.apply
        || !join.conditions.iter().all(Expr::is_deterministic)
    {
        return Vec::new();
    }
    if join.kind.is_semi() && is_locked_by_key(join) {
        // Restarts are not counted, because the other plans lock rows that the statement does not need.
        let (plan, inputs) =
            (as_apply(join, &join.conditions, &join.left, &join.right, cx), vec![(vec![0], &join.left)]);
        return vec![Alternative::new(plan, inputs)];
    }
    if let Some(plan) = with_all_subqueries(join, cx) {
        return vec![Alternative::new(plan, Vec::new())];
    }
    let swapped = (join.kind == JoinKind::Inner && !join.straight).then_some((&join.right, &join.left));
    let sides = [(&join.left, &join.right)].into_iter().chain(swapped);
    sides
        .filter_map(|(outer, inner)| {
            let restarts = (estimator.rows(outer) - 1.0).max(0.0);
            let for_locks = if inner.locks_ranges() { RESTARTS_FOR_LOCKS } else { 0.0 };
            let beyond_locks = (restarts - for_locks).max(0.0);
            let has_keys = !join.equalities().is_empty();
            let has_index = has_keys && joins_indexed_column(inner, &join.conditions);
            let has_band = !has_keys && has_band(outer, inner, &join.conditions);
            let avoids_table_lock = has_band && locks_all_rows(inner) && restarts < LOCKED_LOOKUPS_MAX;
            let (counted, benefit, is_looked_up) = if avoids_table_lock {
                (0.0, Benefit::FewerLocks, true)
            } else if is_beyond_index_join(outer, inner, &join.conditions) {
                (beyond_locks, Benefit::Cost, false)
            } else if !has_keys && has_key_ranges(outer, inner, &join.conditions) {
                (restarts, Benefit::Cost, false)
            } else if has_band {
                (beyond_locks, Benefit::Cost, true)
            } else if has_index && join.kind.is_semi() && !join.has_one_match(cx.eval) {
                let (counted, benefit) = first_match(outer, inner, restarts);
                (counted, benefit, true)
            } else if join.kind == JoinKind::Inner
                && outer.has_at_most_one_row()
                && matches!(inner, Logical::DataSource(source) if source.hints.joins.is_empty())
            {
                (0.0, Benefit::EarlyEnd, has_index)
            } else {
                return None;
            };
            let mut inner = inner.clone();
            if let Logical::DataSource(source) = &mut inner {
                source.is_looked_up = is_looked_up;
            }
            let (plan, inputs) =
                (as_apply(join, &join.conditions, outer, &inner, cx), vec![(vec![0], outer)]);
            Some(Alternative { plan, inputs, overhead: counted * RESTART_COST, benefit })
        })
        .collect()
}

/// The restarts that count against an apply that stops at the first match of a key, and its benefit.
fn first_match(outer: &Logical, inner: &Logical, restarts: f64) -> (f64, Benefit) {
    let mut is_guess = false;
    outer.for_each(&mut |node| is_guess |= matches!(node, Logical::DataSource(own) if own.stats.pseudo));
    match (outer.has_at_most_one_row(), inner.locks_ranges()) {
        (true, true) => (0.0, Benefit::FewerLocks),
        (true, false) => (0.0, Benefit::Cost),
        (false, true) if !is_guess => ((restarts - RESTARTS_FOR_LOCKS).max(0.0), Benefit::Cost),
        // An estimate of one outer row is often far too low.
        (false, _) => (restarts + 1.0, Benefit::Cost),
    }
}

/// Reads a table after several scalar subqueries, which all restrict it: `id BETWEEN (SELECT ..) AND (SELECT ..)`.
fn with_all_subqueries(join: &Join, cx: &mut RuleContext<'_>) -> Option<Logical> {
    let is_plain = |join: &Join| join.kind == JoinKind::Inner && !join.apply && !join.straight;
    let (mut pending, mut conditions) = (vec![Some(join).filter(|join| is_plain(join))?], Vec::new());
    let (mut subqueries, mut tables) = (Vec::new(), Vec::new());
    while let Some(next) = pending.pop() {
        conditions.extend(next.conditions.iter().cloned());
        for side in [&next.left, &next.right] {
            match side {
                Logical::Join(below) if is_plain(below) => pending.push(below),
                _ if matches!(side, Logical::MaxOneRow { .. }) || side.gives_one_row() => {
                    subqueries.push(side)
                }
                _ => tables.push(side),
            }
        }
    }
    let ([table], 2..=SUBQUERIES_MAX) = (&tables[..], subqueries.len()) else { return None };
    let outer = subqueries.into_iter().cloned().reduce(|left, right| Join::inner(left, right, Vec::new()))?;
    let is_useful =
        conditions.iter().all(Expr::is_deterministic) && has_key_ranges(&outer, table, &conditions);
    is_useful.then(|| as_apply(join, &conditions, &outer, table, cx))
}

fn as_apply(
    join: &Join,
    conditions: &[Expr],
    outer: &Logical,
    inner: &Logical,
    cx: &mut RuleContext<'_>,
) -> Logical {
    let (outer_ids, mut right) = (outer.column_ids(), inner.clone());
    let rows = match &mut right {
        Logical::Lock { child, .. } => &mut **child,
        rows => rows,
    };
    let mut correlate = |column: ColumnRef| {
        if !outer_ids.contains(&column.unique_id) {
            return Expr::Column(column);
        }
        let ColumnRef { unique_id, field_type, name, .. } = column;
        cx.slot_count += 1;
        Expr::Correlated { unique_id, slot: cx.slot_count - 1, field_type, name }
    };
    if let Logical::DataSource(source) = rows {
        source.has_one_outer_row = outer.has_at_most_one_row();
        let mut filters: Vec<Expr> =
            conditions.iter().map(|own| own.clone().map_columns(&mut correlate)).collect();
        outer_instants::add_to(&mut filters, cx.eval);
        source.conditions.extend(filters);
    }
    if join.kind.is_semi() {
        rows.replace_with(|rows| Logical::Limit { child: Box::new(rows), offset: 0, count: 1 });
    }
    let mut plan = Join::inner(outer.clone(), right, Vec::new());
    if let Logical::Join(apply) = &mut plan {
        (apply.apply, apply.kind, apply.subquery) = (true, join.kind, join.subquery);
        apply.mark.clone_from(&join.mark);
    }
    plan
}

/// Whether the right side locks one table, in which each left row names a key.
fn is_locked_by_key(join: &Join) -> bool {
    let Logical::Lock { child, wait, .. } = &join.right else { return false };
    let Logical::DataSource(source) = &**child else { return false };
    let outer_ids = join.left.column_ids();
    let is_key = |id| {
        source.is_indexed_by(id)
            || source.handle_columns().first().is_some_and(|(_, own)| own.unique_id == id)
    };
    let names_key = |condition: &Expr| {
        let Some(call) = condition.as_call("eq") else { return false };
        let [one, other] = &call.args[..] else { return false };
        [(one, other), (other, one)].into_iter().any(|(key, value)| {
            matches!(key, Expr::Column(key) if is_key(key.unique_id))
                && covered_by(value, &outer_ids)
                && matches_one_value(call, key, value)
        })
    };
    // A limit below SKIP LOCKED would end at a row that is skipped.
    *wait != LockWait::SkipLocked && source.hints.joins.is_empty() && join.conditions.iter().any(names_key)
}

/// Whether an equality names a column of a key of the inner table. Constants may fix the columns before it.
fn joins_indexed_column(inner: &Logical, conditions: &[Expr]) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let parts = source.table.info.ordered_indices().flat_map(|index| &index.columns);
    let mut columns = parts.filter_map(|part| source.column(&ScanColumn::Column(part.offset)));
    let operands = || conditions.iter().filter_map(|own| own.as_call("eq")).flat_map(|call| &call.args);
    source.hints.joins.is_empty()
        && columns.any(|key| {
            operands().any(|own| matches!(own, Expr::Column(own) if own.unique_id == key.unique_id))
        })
}

/// Whether each outer row restricts a key of the inner table.
fn has_key_ranges(outer: &Logical, inner: &Logical, conditions: &[Expr]) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let outer_ids = outer.column_ids();
    let restricts = |key: &Expr, value: &Expr, is_readable: &dyn Fn(u64) -> bool| {
        matches!(key, Expr::Column(key) if is_readable(key.unique_id)) && covered_by(value, &outer_ids)
    };
    let is_handle = |id| source.handle_columns().first().is_some_and(|(_, first)| first.unique_id == id);
    let has_points = |id| is_handle(id) || source.is_indexed_by(id);
    let finds = |key: &Expr, value: &Expr| restricts(key, value, &has_points);
    // A range of an index may lose against a scan of all rows, which must not be repeated.
    let has_one_row = outer.has_at_most_one_row();
    let has_ranges = |id| is_handle(id) || (source.is_indexed_by(id) && has_one_row);
    let bounds =
        |key: &Expr, value: &Expr| restricts(integer_below_cast(key).unwrap_or(key), value, &has_ranges);
    let is_range = |condition: &Expr| match as_call(condition) {
        Some(("lt" | "le" | "gt" | "ge", [one, other])) => bounds(one, other) || bounds(other, one),
        // The pattern may begin with a wildcard.
        Some(("like", [key, pattern, ..])) => has_one_row && bounds(key, pattern),
        _ => false,
    };
    let is_points = |condition: &Expr| match as_call(condition) {
        Some(("eq", [one, other])) => finds(one, other) || finds(other, one),
        Some(("in", [key, values @ ..])) => values.iter().all(|value| finds(key, value)),
        _ => false,
    };
    let has_key = |alternative: &Expr| {
        alternative.operands("and").into_iter().any(|part| is_points(part) || (has_one_row && is_range(part)))
    };
    let is_restriction = |condition: &Expr| match as_call(condition) {
        Some(("or", _)) => condition.operands("or").into_iter().all(has_key),
        _ => is_range(condition) || is_points(condition),
    };
    source.hints.joins.is_empty() && conditions.iter().any(is_restriction)
}

/// The columns of the handle and of all ordered indexes.
fn key_columns(source: &DataSource) -> BTreeSet<u64> {
    let parts = source.table.info.ordered_indices().flat_map(|index| &index.columns);
    let indexed = parts.filter_map(|part| Some(source.column(&ScanColumn::Column(part.offset))?.unique_id));
    indexed.chain(source.handle_columns().iter().map(|(_, own)| own.unique_id)).collect()
}

/// Whether each outer row bounds a column of a key from both sides.
fn has_band(outer: &Logical, inner: &Logical, conditions: &[Expr]) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let outer_ids = outer.column_ids();
    let is_bounded = |key| is_between(key, conditions, |bound| covered_by(bound, &outer_ids));
    source.hints.joins.is_empty() && key_columns(source).into_iter().any(is_bounded)
}

/// Whether a join that reads the table once would lock all of it.
fn locks_all_rows(inner: &Logical) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let keys = key_columns(source);
    source.locks_ranges && source.conditions.iter().all(|own| column_ids(own).is_disjoint(&keys))
}

/// Whether an apply would read fewer rows of the inner table than an index join can.
fn is_beyond_index_join(outer: &Logical, inner: &Logical, conditions: &[Expr]) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let outer_ids = outer.column_ids();
    let is_part = |key: &ColumnRef, test: &dyn Fn(usize, &IndexColumn) -> bool| {
        let mut parts =
            source.table.info.ordered_indices().flat_map(|index| index.columns.iter().enumerate());
        parts.any(|(position, part)| {
            test(position, part)
                && source
                    .column(&ScanColumn::Column(part.offset))
                    .is_some_and(|own| own.unique_id == key.unique_id)
        })
    };
    let is_inexact_key = |key: &Expr, value: &Expr| {
        let Expr::Column(key) = integer_below_cast(key).unwrap_or(key) else { return false };
        let (own, other) = (&key.field_type, value.field_type_ref());
        let is_other_decimal =
            other.code == TypeCode::NewDecimal && (own.code, own.decimals) != (other.code, other.decimals);
        covered_by(value, &outer_ids)
            && (is_part(key, &|_, part| part.is_prefix())
                || (is_other_decimal && source.is_indexed_by(key.unique_id)))
    };
    // An apply derives no ranges of a TIMESTAMP from `<=>`.
    let finds = |key: &Expr, value: &Expr| {
        matches!(key, Expr::Column(key) if source.is_indexed_by(key.unique_id))
            && key.field_type_ref().code != TypeCode::Timestamp
            && covered_by(value, &outer_ids)
    };
    let has_key_by = |operator: &str| {
        let mut calls = conditions.iter().filter_map(|own| own.as_call(operator));
        calls.any(|call| matches!(&call.args[..], [a, b] if finds(a, b) || finds(b, a)))
    };
    let is_inexact = |condition: &Expr| match as_call(condition) {
        Some(("eq", [one, other])) => is_inexact_key(one, other) || is_inexact_key(other, one),
        _ => false,
    };
    let bounds_later_part = |condition: &Expr| match as_call(condition) {
        Some(("lt" | "le" | "gt" | "ge" | "in", args)) => args
            .iter()
            .any(|arg| matches!(arg, Expr::Column(key) if is_part(key, &|position, _| position > 0))),
        _ => false,
    };
    let is_joined = |condition: &Expr| {
        let mut is_key = false;
        condition.columns(&mut |column| is_key |= is_part(column, &|_, _| true));
        is_key
    };
    let is_narrower = || {
        conditions.iter().any(is_joined) && conditions.iter().chain(&source.conditions).any(bounds_later_part)
    };
    source.hints.joins.is_empty()
        && (conditions.iter().any(is_inexact)
            || (has_key_by("nulleq") && !has_key_by("eq"))
            || (source.locks_ranges && is_narrower()))
}
