//! Rows are joined before they are grouped, where the join wants few of the groups (Yan, Larson: "Eager aggregation and
//! lazy aggregation", VLDB 1995).
//!
//! A correlated aggregate over several tables is computed for all keys once it is decorrelated. If the other side has
//! few rows, these had better look their keys up. The joined rows are grouped by a key of that side, too, so that each
//! of its rows gets groups of its own. Groups of a single table need none of this: an index join asks for them by key.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::equality::equal_is_identical;
use crate::estimate::Estimator;
use crate::expr_tools::{covered_by, substitute};
use crate::logical::{Aggregation, Join, Logical};

/// So many groups must be expected for each row of the other side.
const GROUPS_PER_ROW_MIN: f64 = 16.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Join(join) = &plan else { return Ok(plan) };
    if join.kind != JoinKind::Inner
        || join.apply
        || join.straight
        || !join.conditions.iter().all(Expr::is_deterministic)
    {
        return Ok(plan);
    }
    let found =
        [true, false].into_iter().find_map(|is_right| Some((is_right, key_of_other(join, is_right, cx)?)));
    let Some((is_right, key)) = found else { return Ok(plan) };
    let schema = plan.schema();
    let Logical::Join(join) = plan else { unreachable!("it was one above") };
    let Join { left, right, mut conditions, .. } = *join;
    let (grouped, other) = if is_right { (right, left) } else { (left, right) };
    let (agg, renamed) = groups_of(&grouped).expect("only groups have another side");
    conditions.iter_mut().for_each(|condition| substitute(condition, &renamed));
    let shown =
        |column: &ColumnRef| renamed.get(&column.unique_id).cloned().unwrap_or(Expr::Column(column.clone()));
    let pulled = pull_up(agg.clone(), other, &key, conditions, cx)?;
    if renamed.is_empty() {
        return Ok(pulled);
    }
    Ok(Logical::Projection { child: Box::new(pulled), exprs: schema.iter().map(shown).collect(), schema })
}

/// The groups of a side, and for a derived table that only renames their columns, which one each of its own is.
fn groups_of(side: &Logical) -> Option<(&Aggregation, BTreeMap<u64, Expr>)> {
    match side {
        Logical::Aggregation(agg) => Some((agg, BTreeMap::new())),
        Logical::Projection { child, exprs, schema }
            if exprs.iter().all(|own| matches!(own, Expr::Column(_))) =>
        {
            let (agg, below) = deeper(|| groups_of(child))?;
            let mut renamed: BTreeMap<_, _> =
                schema.iter().map(|column| column.unique_id).zip(exprs.clone()).collect();
            renamed.values_mut().for_each(|expr| substitute(expr, &below));
            Some((agg, renamed))
        }
        _ => None,
    }
}

/// A key of the side that is not grouped, if the groups of the other are better made above the join.
fn key_of_other(join: &Join, is_right: bool, cx: &RuleContext<'_>) -> Option<BTreeSet<u64>> {
    let (grouped, other) = if is_right { (&join.right, &join.left) } else { (&join.left, &join.right) };
    let (agg, renamed) = groups_of(grouped)?;
    let inputs = agg.aggregates.iter().flat_map(|(call, _)| call.inputs());
    if !matches!(agg.child, Logical::Join(_))
        || !inputs.chain(agg.group_by.iter().map(|(key, _)| key)).all(Expr::is_deterministic)
    {
        return None;
    }
    let (stored, mut is_indexed) = (stored_keys(agg), false);
    for (left, right, ..) in join.equalities() {
        let mut own = if is_right { right } else { left };
        substitute(&mut own, &renamed);
        let Expr::Column(shown) = own else { continue };
        let Some(Expr::Column(column)) = stored.get(&shown.unique_id) else { continue };
        agg.child.for_each(&mut |node| {
            is_indexed |=
                matches!(node, Logical::DataSource(source) if source.is_indexed_by(column.unique_id));
        });
    }
    let rows = |plan| Estimator::of_finished(plan, cx.eval).rows(plan).max(1.0);
    if !is_indexed || rows(other) * GROUPS_PER_ROW_MIN > rows(grouped) {
        return None;
    }
    let exact: BTreeSet<u64> = other
        .schema()
        .iter()
        .filter(|own| equal_is_identical(&own.field_type))
        .map(|own| own.unique_id)
        .collect();
    other.unique_keys().into_iter().find(|key| key.is_subset(&exact))
}

/// The keys on which a condition holds for all rows of a group or for none, by the columns that show them.
fn stored_keys(agg: &Aggregation) -> BTreeMap<u64, Expr> {
    let plain = agg
        .group_by
        .iter()
        .filter(|(key, _)| matches!(key, Expr::Column(key) if equal_is_identical(&key.field_type)));
    plain.map(|(key, shown)| (shown.unique_id, key.clone())).collect()
}

fn pull_up(
    mut agg: Aggregation,
    other: Logical,
    key: &BTreeSet<u64>,
    conditions: Vec<Expr>,
    cx: &RuleContext<'_>,
) -> Result<Logical, PlanError> {
    let stored = stored_keys(&agg);
    let mut known = other.column_ids();
    known.extend(stored.keys());
    let (mut below, above): (Vec<_>, Vec<_>) =
        conditions.into_iter().partition(|own| covered_by(own, &known));
    below.iter_mut().for_each(|condition| substitute(condition, &stored));
    for column in other.schema() {
        let value = Expr::Column(column.clone());
        if key.contains(&column.unique_id) {
            agg.group_by.push((value, column));
        } else {
            agg.aggregates.push((
                AggregateCall::new(AggregateFunction::FirstRow, vec![value], false, cx.eval)?,
                column,
            ));
        }
    }
    agg.child.replace_with(|rows| Join::inner(other, rows, below));
    Ok(Logical::Aggregation(Box::new(agg)).filtered(above))
}
