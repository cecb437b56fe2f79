//! The order of joins, by cost.
//!
//! A [`Chain`] of joins is taken apart into its leaves and their conditions. The right side of an outer, semi or anti
//! join is a leaf, too, which can only be *attached* to a tree that has the leaves its conditions name. [`Graph`] tells
//! the rows of any set of leaves and what a join of two sets costs, by the optimizer's own prices; [`memo`] searches
//! the trees; the cheapest is built. A projection between joins, as views and decorrelation leave them, moves above
//! the chain.
//!
//! Sets without a condition between them are joined last, however few rows they are expected to have: where that
//! estimate is wrong, a product grows with its square.

mod chain;
mod graph;
mod memo;
mod used_keys;

use tidewater_expr::Expr;
use tidewater_types::deeper;

use self::chain::Chain;
use self::graph::Graph;
use super::RuleContext;
use crate::PlanError;
use crate::estimate::Estimator;
use crate::logical::{Logical, With};
use crate::optimizer::Required;
use crate::trace::TraceStep;

/// A set of leaves is a bit mask, so there are at most this many. In a longer chain the last joins stay as they are.
const LEAVES_MAX: usize = 60;

/// Leaves, by their positions in the chain.
type Set = u64;

pub(crate) fn apply(plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    reorder(plan, None, cx)
}

/// `wanted` tells that a limit takes only the first rows.
fn reorder(
    mut plan: Logical,
    wanted: Option<Required>,
    cx: &mut RuleContext<'_>,
) -> Result<Logical, PlanError> {
    cx.eval.check_killed()?;
    if let Logical::With(with) = &mut plan {
        deeper(|| reorder_with(with, cx))?;
        return Ok(plan);
    }
    let Some(mut chain) = Chain::of(&mut plan, cx.vars) else {
        let wanted = wanted_below(&plan, wanted);
        for child in plan.children_mut() {
            *child = deeper(|| reorder(child.take(), wanted.clone(), cx))?;
        }
        return Ok(plan);
    };
    for leaf in &mut chain.leaves {
        leaf.plan = deeper(|| reorder(leaf.plan.take(), None, cx))?;
    }
    let graph = Graph::new(&chain, wanted, cx)?;
    let found = memo::search(&graph, &chain.leading(), cx.vars.join_reorder_threshold, cx.budget);
    if let Some(trace) = &mut cx.trace {
        let (leaves, groups, joins, cost) = (chain.leaves.len(), found.groups, found.joins, found.cost);
        let end = if cx.budget.is_spent() { ", out of budget" } else { "" };
        let text = format!("{leaves} inputs, {groups} groups, {joins} joins priced, cost {cost:.2}{end}\n");
        trace.push(TraceStep { name: "join_order", text });
    }
    chain.build(&found.tree, &graph, cx.eval)
}

/// The readers of a shared table are ordered by its final estimates. The binder's were made before any rewriting.
fn reorder_with(with: &mut With, cx: &mut RuleContext<'_>) -> Result<(), PlanError> {
    let mut rest = &mut with.tables[..];
    while let Some(((number, table), later)) = rest.split_first_mut() {
        *table = reorder(table.take(), None, cx)?;
        let estimator = Estimator::of_finished(table, cx.eval);
        let values = Vec::from_iter(
            table.schema().into_iter().map(|own| estimator.groups(table, &[&Expr::Column(own)])),
        );
        for reader in later.iter_mut().map(|(_, reader)| reader).chain([&mut with.child]) {
            set_estimates(reader, *number, estimator.rows(table), &values);
        }
        rest = later;
    }
    with.child = reorder(with.child.take(), None, cx)?;
    Ok(())
}

/// Updates the scans of a shared table. `values` has the number of distinct values of each of its columns.
fn set_estimates(plan: &mut Logical, number: u64, row_count: f64, values: &[f64]) {
    if let Logical::WorkingTable { table, schema, positions, rows, ndv, .. } = plan
        && *table == number
    {
        *rows = row_count;
        *ndv = schema.iter().zip(positions).map(|(column, at)| (column.unique_id, values[*at])).collect();
    }
    plan.children_mut()
        .into_iter()
        .for_each(|child| deeper(|| set_estimates(child, number, row_count, values)));
}

/// What a limit at or above a node wants of its input.
fn wanted_below(plan: &Logical, wanted: Option<Required>) -> Option<Required> {
    let rows = |offset: &u64, count: &u64| Some(offset.saturating_add(*count) as f64);
    match plan {
        Logical::Limit { offset, count, .. } => {
            Some(Required { rows_wanted: rows(offset, count), ..Required::none() })
        }
        Logical::TopN { by, offset, count, .. } => Some(Required::ordered(by)?.taking(rows(offset, count))),
        Logical::Sort { by, .. } => Some(Required::ordered(by)?.taking(wanted?.rows_wanted)),
        Logical::Lock { .. } => wanted,
        Logical::Projection { exprs, schema, .. } => wanted?.below_projection(exprs, schema),
        _ => None,
    }
}

/// The positions of a set's leaves.
fn members(mut set: Set) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(lowest)
    })
}
