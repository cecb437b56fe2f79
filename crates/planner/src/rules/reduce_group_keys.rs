//! A grouping key that the other keys determine is not hashed.
//!
//! In `GROUP BY day, YEAR(day)` the expression is computed once for each group. In `GROUP BY c.id, c.name` over a join,
//! the text is taken from the first row of the group.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, Expr};
use tidewater_plan::{FEW_ROWS, JoinKind};
use tidewater_types::deeper;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::equality::equal_is_identical;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, covered_by, substitute};
use crate::logical::{Aggregation, DataSource, Logical};

pub(super) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Aggregation(agg) = &mut plan else { return Ok(plan) };
    if agg.group_by.len() < 2 {
        return Ok(plan);
    }
    let (computed, mut texts) = (computed_keys(agg), dependent_texts(agg));
    if computed.is_empty() && texts.is_empty() {
        return Ok(plan);
    }
    let estimator = Estimator::of_finished(&agg.child, cx.eval);
    let (rows, keys) = (estimator.rows(&agg.child), Vec::from_iter(agg.group_by.iter().map(|(key, _)| key)));
    // Workers merge few groups without an exchange, but not if they keep first rows.
    if estimator.group_rows(&keys, rows) <= FEW_ROWS as f64 {
        texts.clear();
    }
    if rows <= FEW_ROWS as f64 || (computed.is_empty() && texts.is_empty()) {
        return Ok(plan);
    }
    let schema = agg.schema();
    agg.group_by.retain(|(_, shown)| !computed.contains_key(&shown.unique_id));
    for (key, shown) in agg.group_by.extract_if(.., |(_, shown)| texts.contains(&shown.unique_id)) {
        agg.aggregates
            .push((AggregateCall::new(AggregateFunction::FirstRow, vec![key], false, cx.eval)?, shown));
    }
    let value =
        |shown: &ColumnRef| computed.get(&shown.unique_id).cloned().unwrap_or(Expr::Column(shown.clone()));
    Ok(Logical::Projection { child: Box::new(plan), exprs: schema.iter().map(value).collect(), schema })
}

/// The keys that are plain columns, each with the column that shows it.
fn column_keys(agg: &Aggregation) -> impl Iterator<Item = (&ColumnRef, &ColumnRef)> {
    agg.group_by
        .iter()
        .filter_map(|(key, shown)| if let Expr::Column(key) = key { Some((key, shown)) } else { None })
}

/// The keys that can be computed from the output of the others, by the ids that show them.
fn computed_keys(agg: &Aggregation) -> BTreeMap<u64, Expr> {
    // Without any key left, an empty input would have a group.
    let has_column = column_keys(agg).next().is_some();
    let exact = column_keys(agg).filter(|(key, _)| equal_is_identical(&key.field_type));
    let outputs: BTreeMap<_, _> =
        exact.map(|(key, shown)| (key.unique_id, Expr::Column(shown.clone()))).collect();
    let known = outputs.keys().copied().collect();
    let is_computed = |key: &Expr| {
        has_column && !matches!(key, Expr::Column(_)) && key.is_deterministic() && covered_by(key, &known)
    };
    let keys = agg.group_by.iter().filter(|(key, _)| is_computed(key));
    let mut computed: BTreeMap<_, _> = keys.map(|(key, shown)| (shown.unique_id, key.clone())).collect();
    computed.values_mut().for_each(|key| substitute(key, &outputs));
    computed
}

/// The ids that show text keys from tables of which each group has one row.
fn dependent_texts(agg: &Aggregation) -> BTreeSet<u64> {
    let texts = || column_keys(agg).filter(|(key, _)| key.field_type.is_string());
    let mut joined = Joined::default();
    if texts().next().is_some() {
        joined.add(&agg.child);
    }
    // A text must follow from keys that stay, not from itself.
    let exact = column_keys(agg)
        .filter(|(key, _)| !key.field_type.is_string() && equal_is_identical(&key.field_type));
    let known = joined.closure(exact.map(|(key, _)| key.unique_id).collect());
    // An index may provide the order of the groups, or look them up.
    let is_free = |id| known.contains(&id) && !joined.tables.iter().any(|table| table.is_indexed_by(id));
    texts().filter(|(key, _)| is_free(key.unique_id)).map(|(_, shown)| shown.unique_id).collect()
}

/// The tables of a join, and the functional dependencies between their columns.
#[derive(Default)]
struct Joined<'p> {
    tables: Vec<&'p DataSource>,
    /// The first set determines the second. Padding by an outer join makes both NULL, which preserves that.
    dependencies: Vec<[BTreeSet<u64>; 2]>,
}

impl<'p> Joined<'p> {
    fn add(&mut self, plan: &'p Logical) {
        match plan {
            Logical::DataSource(source) => {
                self.tables.push(source);
                self.dependencies.extend(plan.unique_keys().into_iter().map(|key| [key, plan.column_ids()]));
            }
            Logical::Join(join) if join.kind == JoinKind::Inner => {
                join.conditions.iter().for_each(|condition| self.add_equality(condition));
            }
            Logical::Join(_) | Logical::Selection { .. } => {}
            _ => return,
        }
        plan.children().into_iter().for_each(|child| deeper(|| self.add(child)));
    }

    fn add_equality(&mut self, condition: &Expr) {
        if let Some(("eq", [Expr::Column(one), Expr::Column(other)])) = as_call(condition)
            && one.field_type.is_integer()
            && other.field_type.is_integer()
        {
            self.dependencies
                .extend([[one, other], [other, one]].map(|pair| pair.map(|own| [own.unique_id].into())));
        }
    }

    fn closure(&self, mut known: BTreeSet<u64>) -> BTreeSet<u64> {
        while let Some([_, more]) =
            self.dependencies.iter().find(|[from, to]| from.is_subset(&known) && !to.is_subset(&known))
        {
            known.extend(more);
        }
        known
    }
}
