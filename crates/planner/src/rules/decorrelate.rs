//! An apply becomes a join where its inner side can be computed once for all outer rows.
//!
//! After Galindo-Legaria, Joshi: "Orthogonal optimization of subqueries and aggregation" (SIGMOD 2001). The inner side
//! is taken apart from the top: conditions with outer columns move into the join; a projection moves above it; a scalar
//! aggregation is grouped by the inner columns that the outer ones are equal to. What is left over stays an apply.

mod first_row;

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{AggregateFunction, ColumnRef, EvalContext, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::{FieldType, TypeFlags, deeper};

use super::outer_to_inner::{is_null_with, rejects_nulls};
use super::push_down_filter::factor_alternatives;
use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::equality::{in_collation, matches_one_value, matches_one_value_in_zone};
use crate::estimate::source_ndv;
use crate::expr_tools::{
    call, correlated_ids, covered_by, has_columns, is_safe_on_any_row, substitute, truth,
};
use crate::hints::SubqueryHint;
use crate::logical::{Aggregation, DataSource, Join, Logical, make_nullable};

/// Reading this many rows costs about as much as starting the reader.
const ROWS_PER_KEY_MAX: f64 = 100.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    match plan {
        Logical::Join(join)
            if join.apply
                && !matches!(join.subquery, Some(SubqueryHint::Apply | SubqueryHint::Uncacheable)) =>
        {
            decorrelate(*join, cx)
        }
        // An equality with an outer column that every alternative repeats can become a join key.
        Logical::Selection { child, mut conditions }
            if conditions.iter().any(|own| own.as_call("or").is_some() && own.is_correlated())
                && conditions.iter().all(Expr::is_deterministic) =>
        {
            factor_alternatives(&mut conditions, cx.eval)?;
            Ok(child.filtered(conditions))
        }
        other => Ok(other),
    }
}

fn decorrelate(mut join: Join, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    if makes_rows(&join) {
        return Ok(generated(join));
    }
    if filters_only_its_rows(&join) {
        return Ok(Logical::Join(Box::new(join)));
    }
    // What cannot be finished is better left as it was: conditions inside let the inner side use an index.
    let original = join.clone();
    // Projections pulled out of the inner side, innermost last: they go above the join.
    let mut above: Vec<(Vec<Expr>, Vec<ColumnRef>)> = Vec::new();
    let visible = join_schema(&join);
    loop {
        let outer = join.left.schema();
        let outer_ids: BTreeSet<u64> = outer.iter().map(|column| column.unique_id).collect();
        if !reads(&join.right, &outer_ids) {
            join.apply = false;
            break;
        }
        match join.right.take() {
            Logical::Selection { child, conditions }
                if join.kind == JoinKind::LeftOuter && child.gives_one_row() =>
            {
                // A filter above a scalar aggregation: it decides between one row and none.
                join.right = Logical::Selection { child, conditions };
                break;
            }
            Logical::Selection { child, conditions } => {
                let (outside, inside): (Vec<Expr>, Vec<Expr>) = conditions
                    .into_iter()
                    .partition(|condition| !correlated_ids(condition).is_disjoint(&outer_ids));
                if outside.is_empty() {
                    // The outer columns are further down.
                    join.right = child.filtered(inside);
                    if !lift_selection(&mut join.right, &outer_ids) {
                        break;
                    }
                    continue;
                }
                join.conditions.extend(outside.into_iter().map(|condition| uncorrelated(condition, &outer)));
                join.right = child.filtered(inside);
            }
            Logical::Projection { child, exprs, mut schema } => {
                let inner_ids = child.column_ids();
                let reads_outer = exprs.iter().any(|expr| !correlated_ids(expr).is_disjoint(&outer_ids));
                if reads_outer && !join.null_aware.is_empty() {
                    // A membership test compares with columns of the inner side; an outer one is none.
                    join.right = Logical::Projection { child, exprs, schema };
                    break;
                }
                let original = exprs.clone();
                let exprs: Vec<Expr> = exprs.into_iter().map(|expr| uncorrelated(expr, &outer)).collect();
                if join.kind.is_semi() {
                    let by: BTreeMap<u64, Expr> =
                        schema.iter().map(|column| column.unique_id).zip(exprs).collect();
                    substitute_all(&mut join, &by);
                    join.right = *child;
                    continue;
                }
                let padded_right =
                    exprs.iter().all(|expr| is_null_with(expr, &inner_ids)) || join.kind == JoinKind::Inner;
                // What an ON leaves unmatched is padded with NULL, not with what the projection makes of NULLs.
                let always_matches = child.gives_one_row() && join.conditions.is_empty();
                let mut guarded = None;
                if !padded_right && !always_matches {
                    if reads_outer {
                        guarded = null_unless_matched(&exprs, &schema, &join, &inner_ids, cx.eval)?;
                    }
                    if guarded.is_none() {
                        join.right = Logical::Projection { child, exprs: original, schema };
                        break;
                    }
                }
                let by: BTreeMap<u64, Expr> =
                    schema.iter().map(|column| column.unique_id).zip(exprs.iter().cloned()).collect();
                substitute_all(&mut join, &by);
                if join.kind == JoinKind::LeftOuter && !always_matches {
                    make_nullable(&mut schema);
                }
                above.push((guarded.unwrap_or(exprs), schema));
                join.right = *child;
            }
            Logical::Sort { child, .. } if join.kind.is_semi() => join.right = *child,
            Logical::Limit { child, offset: 0, count }
                if join.kind.is_semi() && count > 0 && !has_in(&join) =>
            {
                join.right = *child;
            }
            Logical::MaxOneRow { child } => {
                if let Some(numbered) = first_row::by_window(&child, &outer_ids, cx) {
                    join.right = numbered;
                    continue;
                }
                if !finds_by_key(&child, &outer_ids) {
                    join.right = Logical::MaxOneRow { child };
                    break;
                }
                join.right = *child;
            }
            Logical::Aggregation(agg)
                if agg.group_by.is_empty()
                    && matches!(join.kind, JoinKind::LeftOuter | JoinKind::Inner)
                    && join.conditions.is_empty() =>
            {
                match group_by_outer(*agg, &mut join, &outer, cx)? {
                    Ok(defaults) => above.extend(defaults),
                    Err(agg) => {
                        join.right = Logical::Aggregation(agg);
                        break;
                    }
                }
            }
            other => {
                join.right = other;
                if !lift_selection(&mut join.right, &outer_ids) {
                    break;
                }
            }
        }
    }
    if join.apply {
        return Ok(Logical::Join(Box::new(original)));
    }
    let mut plan = Logical::Join(Box::new(join));
    while let Some((exprs, schema)) = above.pop() {
        let mut all: Vec<ColumnRef> = plan.schema();
        all.retain(|column| !schema.iter().any(|own| own.unique_id == column.unique_id));
        let mut all_exprs: Vec<Expr> = all.iter().cloned().map(Expr::Column).collect();
        all_exprs.extend(exprs);
        all.extend(schema);
        plan = Logical::Projection { child: Box::new(plan), exprs: all_exprs, schema: all };
    }
    debug_assert!(visible.is_subset(&plan.column_ids()) || visible.is_empty());
    Ok(plan)
}

/// The expressions of an inner projection for use above its outer join: NULL in padded rows, which are told by an inner
/// column that ON compares. `None` without such a column.
fn null_unless_matched(
    exprs: &[Expr],
    schema: &[ColumnRef],
    join: &Join,
    inner_ids: &BTreeSet<u64>,
    ctx: &EvalContext,
) -> Result<Option<Vec<Expr>>, PlanError> {
    let compared = exprs.iter().zip(schema).find_map(|(expr, shown)| {
        let Expr::Column(column) = expr else { return None };
        let ids = BTreeSet::from([shown.unique_id]);
        let is_compared = join.conditions.iter().any(|condition| rejects_nulls(condition, &ids));
        (is_compared && inner_ids.contains(&column.unique_id)).then(|| column.clone())
    });
    let Some(mut compared) = compared.filter(|_| exprs.iter().all(Expr::is_deterministic)) else {
        return Ok(None);
    };
    make_nullable(std::slice::from_mut(&mut compared));
    let is_padded = call("isnull", vec![Expr::Column(compared)], ctx)?;
    let kind = |own: &FieldType| (own.code, own.is_string().then_some(own.collation), own.is_unsigned());
    let mut guarded = exprs.to_vec();
    for expr in guarded.iter_mut().filter(|expr| !is_null_with(expr, inner_ids)) {
        let value = call("if", vec![is_padded.clone(), Expr::null(), expr.clone()], ctx)?;
        // IF turns an ENUM into a text, for example.
        if kind(&value.field_type()) != kind(&expr.field_type()) {
            return Ok(None);
        }
        *expr = value;
    }
    Ok(Some(guarded))
}

/// Whether a subquery that is a value could fail on rows that belong to no outer row, and an index finds its own.
///
/// A join would evaluate it on the whole table. Without a selective index an apply would take quadratic time.
fn filters_only_its_rows(join: &Join) -> bool {
    if join.kind != JoinKind::LeftOuter && !join.kind.has_mark() {
        return false;
    }
    let (outer, mut may_fail, mut keys) = (join.left.column_ids(), false, Vec::new());
    join.right.for_each(&mut |node| {
        for expr in node.exprs() {
            may_fail |= !is_safe_on_any_row(expr);
            if let Some([one, other]) = expr.as_call("eq").map(|call| &call.args[..]) {
                keys.extend([(one, other), (other, one)].into_iter().filter_map(|(key, value)| match key {
                    Expr::Column(key)
                        if !has_columns(value) && !correlated_ids(value).is_disjoint(&outer) =>
                    {
                        Some(key.unique_id)
                    }
                    _ => None,
                }));
            }
        }
    });
    let finds_few = |table: &DataSource| {
        table.columns.iter().any(|(scan, column)| {
            keys.contains(&column.unique_id)
                && table.is_indexed_by(column.unique_id)
                && table.stats.row_count <= source_ndv(table, scan) * ROWS_PER_KEY_MAX
        })
    };
    let mut is_indexed = false;
    join.right
        .for_each(&mut |node| is_indexed |= matches!(node, Logical::DataSource(table) if finds_few(table)));
    may_fail && is_indexed
}

/// Whether the inner side is nothing but the rows that a function makes of the outer one.
fn makes_rows(join: &Join) -> bool {
    let Logical::Generate(generate) = &join.right else { return false };
    let is_free = join.conditions.iter().all(|condition| truth(condition) == Some(true));
    matches!(&generate.child, Logical::Dual { rows: 1, schema } if schema.is_empty())
        && !generate.outer
        && (join.kind == JoinKind::Inner || (join.kind == JoinKind::LeftOuter && is_free))
}

/// `t JOIN JSON_TABLE(t.document, ..)`: the function works on the rows of t.
fn generated(join: Join) -> Logical {
    let Logical::Generate(mut generate) = join.right else { return Logical::Join(Box::new(join)) };
    let outer = join.left.schema();
    generate.args = generate.args.into_iter().map(|arg| uncorrelated(arg, &outer)).collect();
    generate.child = join.left;
    generate.outer = join.kind == JoinKind::LeftOuter;
    if generate.outer {
        make_nullable(&mut generate.columns);
    }
    Logical::Generate(generate).filtered(join.conditions)
}

fn join_schema(join: &Join) -> BTreeSet<u64> {
    let mut ids = join.left.column_ids();
    if let Some(mark) = &join.mark {
        ids.insert(mark.unique_id);
    } else if !join.kind.is_semi() {
        ids.extend(join.right.column_ids());
    }
    ids
}

/// Whether the membership test needs the inner side's values, so that cutting rows off matters.
fn has_in(join: &Join) -> bool {
    !join.conditions.is_empty() || !join.null_aware.is_empty()
}

fn reads(plan: &Logical, outer: &BTreeSet<u64>) -> bool {
    let mut reads = false;
    plan.for_each(&mut |node| {
        reads |= node.exprs().iter().any(|expr| !correlated_ids(expr).is_disjoint(outer));
    });
    reads
}

/// Outer columns as plain columns: the expression now stands where they can be seen.
fn uncorrelated(mut expr: Expr, outer: &[ColumnRef]) -> Expr {
    expr.rewrite(&mut |expr| {
        if let Expr::Correlated { unique_id, .. } = expr
            && let Some(column) = outer.iter().find(|column| column.unique_id == *unique_id)
        {
            *expr = Expr::Column(column.clone());
        }
    });
    expr
}

fn substitute_all(join: &mut Join, by: &BTreeMap<u64, Expr>) {
    join.conditions.iter_mut().for_each(|condition| substitute(condition, by));
    for (left, right) in &mut join.null_aware {
        substitute(left, by);
        substitute(right, by);
    }
}

/// Brings a filter with outer columns to the top of inner joins (and through a left join's preserved side, and through
/// semi joins), where the next round finds it.
fn lift_selection(plan: &mut Logical, outer: &BTreeSet<u64>) -> bool {
    let mut lifted = Vec::new();
    lift(plan, outer, &mut lifted);
    if lifted.is_empty() {
        return false;
    }
    plan.replace_with(|plan| plan.filtered(lifted));
    true
}

fn lift(plan: &mut Logical, outer: &BTreeSet<u64>, lifted: &mut Vec<Expr>) {
    let is_outer = |condition: &Expr| !correlated_ids(condition).is_disjoint(outer);
    match plan {
        Logical::Selection { child, conditions } => {
            let (outside, inside): (Vec<Expr>, Vec<Expr>) =
                std::mem::take(conditions).into_iter().partition(|condition| is_outer(condition));
            *conditions = inside;
            lifted.extend(outside);
            deeper(|| lift(child, outer, lifted));
            if conditions.is_empty() {
                let child = child.take();
                *plan = child;
            }
        }
        Logical::Join(join) if !join.apply => match join.kind {
            JoinKind::Inner => {
                let (outside, inside): (Vec<Expr>, Vec<Expr>) = std::mem::take(&mut join.conditions)
                    .into_iter()
                    .partition(|condition| is_outer(condition));
                join.conditions = inside;
                lifted.extend(outside);
                deeper(|| lift(&mut join.left, outer, lifted));
                deeper(|| lift(&mut join.right, outer, lifted));
            }
            JoinKind::RightOuter => deeper(|| lift(&mut join.right, outer, lifted)),
            _ => deeper(|| lift(&mut join.left, outer, lifted)),
        },
        _ => {}
    }
}

/// Whether equalities with outer columns (or constants) cover a key of the plan: then one outer row meets one inner
/// row.
fn finds_by_key(plan: &Logical, outer: &BTreeSet<u64>) -> bool {
    let mut bound = BTreeSet::new();
    let mut below = plan;
    loop {
        match below {
            Logical::Selection { child, conditions } => {
                for call in conditions.iter().filter_map(|condition| condition.as_call("eq")) {
                    let [left, right] = &call.args[..] else { continue };
                    for (one, other) in [(left, right), (right, left)] {
                        let known = !has_columns(other) && correlated_ids(other).is_subset(outer);
                        if let Expr::Column(column) = one
                            && known
                            && matches_one_value(call, one, other)
                        {
                            bound.insert(column.unique_id);
                        }
                    }
                }
                below = child;
            }
            Logical::Projection { child, exprs, .. }
                if exprs.iter().all(|expr| matches!(expr, Expr::Column(_))) =>
            {
                below = child;
            }
            Logical::Sort { child, .. } => below = child,
            _ => return below.unique_keys().iter().any(|key| key.is_subset(&bound)),
        }
    }
}

type Defaults = Vec<(Vec<Expr>, Vec<ColumnRef>)>;

/// `(SELECT sum(v) FROM t WHERE t.k = outer.k)`: groups t by k once and joins the groups. An outer row without a group
/// is padded with NULL, which is what aggregates of nothing are, but for COUNT: a projection above makes that 0.
fn group_by_outer(
    mut agg: Aggregation,
    join: &mut Join,
    outer: &[ColumnRef],
    cx: &mut RuleContext<'_>,
) -> Result<Result<Defaults, Box<Aggregation>>, PlanError> {
    let outer_ids: BTreeSet<u64> = outer.iter().map(|column| column.unique_id).collect();
    let known = agg.aggregates.iter().all(|(aggregate, _)| {
        matches!(
            aggregate.function,
            AggregateFunction::Count
                | AggregateFunction::Sum
                | AggregateFunction::Avg
                | AggregateFunction::Min
                | AggregateFunction::Max
                | AggregateFunction::FirstRow
                | AggregateFunction::AnyValue
        )
    });
    let arguments_outer = agg
        .aggregates
        .iter()
        .any(|(aggregate, _)| aggregate.inputs().any(|arg| !correlated_ids(arg).is_disjoint(&outer_ids)));
    if !known || arguments_outer {
        return Ok(Err(Box::new(agg)));
    }
    let original = agg.child.clone();
    let mut lifted = Vec::new();
    lift(&mut agg.child, &outer_ids, &mut lifted);
    let inner_ids = agg.child.column_ids();
    let is_inner = |expr: &Expr| {
        has_columns(expr) && covered_by(expr, &inner_ids) && correlated_ids(expr).is_disjoint(&outer_ids)
    };
    let is_outer = |expr: &Expr| !has_columns(expr) && !correlated_ids(expr).is_disjoint(&outer_ids);
    let key_of = |condition: &Expr| {
        let call = condition.as_call("eq")?;
        let [left, right] = &call.args[..] else { return None };
        let mut orders = [[left, right], [right, left]].into_iter();
        let sides = orders.find(|[inner, outer]| is_inner(inner) && is_outer(outer))?;
        // Groups are of the texts that the comparison takes for equal.
        let [inner, outer] = sides.map(|side| in_collation(side.clone(), call.collation));
        matches_one_value_in_zone(call, &inner, &outer, cx.eval).then_some((inner, outer))
    };
    let keys: Vec<(Expr, Expr)> = lifted.iter().map(key_of).collect::<Option<_>>().unwrap_or_default();
    if keys.is_empty() || reads(&agg.child, &outer_ids) {
        agg.child = original;
        return Ok(Err(Box::new(agg)));
    }
    for (inner, outer_value) in keys {
        // A fresh id: the child's own column may be shown by a first-row aggregate, too.
        let column = cx.new_column(inner.field_type());
        agg.group_by.push((inner, column.clone()));
        let outer_value = uncorrelated(outer_value, outer);
        join.conditions.push(call("eq", vec![outer_value, Expr::Column(column)], cx.eval)?);
    }
    let (mut exprs, mut schema) = (Vec::new(), Vec::new());
    if join.kind == JoinKind::Inner {
        // Every outer row met the one group before; it still must.
        join.kind = JoinKind::LeftOuter;
    }
    for (aggregate, column) in &mut agg.aggregates {
        if aggregate.function == AggregateFunction::Count {
            let shown = column.clone();
            let mut raw = cx.new_column(column.field_type.clone());
            raw.field_type.flags.remove(TypeFlags::NOT_NULL);
            *column = raw.clone();
            exprs.push(zero_if_null(raw, cx.eval)?);
            schema.push(shown);
        }
    }
    join.right = Logical::Aggregation(Box::new(agg));
    Ok(Ok(if exprs.is_empty() { Vec::new() } else { vec![(exprs, schema)] }))
}

fn zero_if_null(column: ColumnRef, ctx: &EvalContext) -> Result<Expr, PlanError> {
    call("ifnull", vec![Expr::Column(column), Expr::int(0)], ctx)
}
