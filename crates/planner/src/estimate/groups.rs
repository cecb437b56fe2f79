//! How many distinct combinations of some expressions the rows of a plan have.
//!
//! The expressions are followed down to their tables. Ten columns of one customer have no more combinations than there
//! are customers, and a year has no more values than the filter on it leaves.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::Expr;
use tidewater_types::deeper;

use super::{Estimator, damped_product, source_selectivity};
use crate::expr_tools::{as_call, collect_columns, column_ids, covered_by, has_columns, substitute};
use crate::logical::{DataSource, Expand, Join, Logical};

/// For fewer rows no choice depends on the exact number.
const FOLLOWED_ROWS_MIN: f64 = 1000.0;

impl Estimator<'_> {
    /// The groups that the rows of a plan fall into.
    pub(crate) fn groups(&self, plan: &Logical, keys: &[&Expr]) -> f64 {
        let rows = self.rows(plan);
        if rows < FOLLOWED_ROWS_MIN || keys.is_empty() || matches!(plan, Logical::DataSource(_)) {
            return self.group_rows(keys, rows);
        }
        self.combinations_in(plan, keys.iter().copied().cloned().collect())
    }

    fn combinations_in(&self, plan: &Logical, mut keys: Vec<Expr>) -> f64 {
        keys.retain(has_columns);
        if keys.is_empty() {
            return 1.0;
        }
        let rows = self.rows(plan);
        let followed = deeper(|| self.follow(plan, &keys));
        followed.unwrap_or_else(|| self.group_rows(&Vec::from_iter(&keys), rows)).min(rows).max(1.0)
    }

    fn follow(&self, plan: &Logical, keys: &[Expr]) -> Option<f64> {
        match plan {
            Logical::DataSource(source) => self.in_table(source, keys),
            Logical::Selection { child, .. } | Logical::Sort { child, .. } => {
                Some(self.combinations_in(child, keys.to_vec()))
            }
            Logical::Projection { child, exprs, schema } => {
                self.below(child, keys, schema.iter().map(|own| own.unique_id).zip(exprs).collect())
            }
            Logical::Aggregation(agg) => self.below(
                &agg.child,
                keys,
                agg.group_by.iter().map(|(key, own)| (own.unique_id, key)).collect(),
            ),
            Logical::Union { children, schema } => {
                let of_operand = |child: &Logical| {
                    let own = Vec::from_iter(child.schema().into_iter().map(Expr::Column));
                    self.below(child, keys, schema.iter().map(|own| own.unique_id).zip(&own).collect())
                };
                let sum = children.iter().map(of_operand).sum::<Option<f64>>()?;
                Some(sum.min(keys.iter().map(|key| self.expr_ndv(key).unwrap_or(sum)).product()))
            }
            Logical::Expand(expand) => self.in_levels(expand, keys),
            Logical::Join(join) if !join.apply => self.in_join(join, keys),
            _ => None,
        }
    }

    /// Follows keys through an operator whose columns have these values.
    fn below(&self, child: &Logical, keys: &[Expr], values: BTreeMap<u64, &Expr>) -> Option<f64> {
        let rewritten = |key: &Expr| {
            // Expressions are not nested, because they could double with each operator.
            let value = |id| {
                let value =
                    values.get(&id).filter(|value| as_call(key).is_none() || as_call(value).is_none())?;
                Some((id, Expr::clone(value)))
            };
            let (by, mut key) = (column_ids(key).into_iter().map(value).collect::<Option<_>>()?, key.clone());
            substitute(&mut key, &by);
            Some(key)
        };
        Some(self.combinations_in(child, keys.iter().map(rewritten).collect::<Option<_>>()?))
    }

    /// Returns `None` if no condition restricts a key.
    fn in_table(&self, source: &DataSource, keys: &[Expr]) -> Option<f64> {
        let mut read = BTreeSet::new();
        keys.iter().for_each(|key| collect_columns(key, &mut read));
        source.conditions.iter().find(|own| covered_by(own, &read))?;
        let values = |key: &Expr| {
            let ids = column_ids(key);
            let own = Vec::from_iter(source.conditions.iter().filter(|own| covered_by(own, &ids)).cloned());
            Some((self.expr_ndv(key)? * source_selectivity(source, &own, self)).max(1.0))
        };
        let mut values = keys.iter().map(values).collect::<Option<Vec<_>>>()?;
        values.sort_by(|one, other| other.total_cmp(one));
        Some(damped_product(values))
    }

    fn in_join(&self, join: &Join, keys: &[Expr]) -> Option<f64> {
        let (left_ids, right_ids) = (join.left.column_ids(), join.right.column_ids());
        let (left, right): (Vec<_>, Vec<_>) =
            keys.iter().cloned().partition(|key| covered_by(key, &left_ids));
        let is_divided = right.iter().all(|key| covered_by(key, &right_ids));
        is_divided.then(|| self.combinations_in(&join.left, left) * self.combinations_in(&join.right, right))
    }

    /// Each level of a ROLLUP has fewer groups than the one before.
    fn in_levels(&self, expand: &Expand, keys: &[Expr]) -> Option<f64> {
        keys.iter().find(|key| matches!(key, Expr::Column(own) if own.unique_id == expand.kept.unique_id))?;
        let finest =
            self.combinations_in(&expand.child, expand.keys.iter().map(|(key, _)| key.clone()).collect());
        let all = Vec::from_iter(expand.keys.iter().map(|(key, _)| key));
        Some(finest + (0..all.len()).map(|kept| self.group_rows(&all[..kept], finest)).sum::<f64>())
    }
}
