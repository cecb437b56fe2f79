//! An OR whose alternatives have different keys: `a = 1 OR b = 2` is the rows with `a = 1`, and those with `b = 2` for
//! which `a = 1` is not true. Each part takes its own path, and no row is in two of them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{PhysicalPlan, Ranges, UnionAll};

use super::paths::Path;
use super::reader::Task;
use super::{Optimizer, Required, base};
use crate::PlanError;
use crate::expr_tools::{call, column_ids, disjunction, split_and};
use crate::logical::DataSource;

/// Most parts of one read: each checks the conditions of all before it.
const PARTS_MAX: usize = 8;
/// Most conditions of one table that are tried.
const CANDIDATES_MAX: usize = 4;

impl Optimizer<'_> {
    /// `best`, which reads the table by one path, or something cheaper that reads it by several.
    pub(super) fn or_index_merge(
        &mut self,
        source: &DataSource,
        required: &Required,
        mut best: Task,
    ) -> Result<Task, PlanError> {
        if !source.hints.merge.unwrap_or(self.vars.index_merge)
            || source.table.info.is_virtual()
            || !source.conditions.iter().all(Expr::is_deterministic)
        {
            return Ok(best);
        }
        let candidates = source
            .conditions
            .iter()
            .enumerate()
            .filter_map(|(position, condition)| Some((position, parts(condition)?)));
        for (position, parts) in candidates.take(CANDIDATES_MAX) {
            if source.hints.merge.is_none() && self.paths(source).iter().any(|path| serves_all(path, &parts))
            {
                continue;
            }
            // The parts exclude each other by negations, which no value turns into ranges.
            let wants_values = self.wants_values.get();
            let merged = self.index_merge(source, position, parts)?;
            self.wants_values.set(wants_values);
            if let Some(merged) = merged {
                let merged = self.enforce(merged, required)?;
                if merged.cost < best.cost_at_root() || source.hints.merge == Some(true) {
                    best = merged;
                }
            }
        }
        Ok(best)
    }

    fn index_merge(
        &mut self,
        source: &DataSource,
        position: usize,
        parts: Vec<Vec<&Expr>>,
    ) -> Result<Option<Task>, PlanError> {
        let schema: Vec<ColumnRef> = source.columns.iter().map(|(_, column)| column.clone()).collect();
        let mut rest = source.clone();
        rest.conditions.remove(position);
        let (mut children, mut cost) = (Vec::new(), 0.0);
        for alternatives in parts {
            let condition = disjunction(alternatives.into_iter().cloned().collect(), self.eval)?;
            let mut part = rest.clone();
            split_and(condition.clone(), &mut part.conditions);
            if !self.paths(&part).iter().any(|path| path.is_restricted) {
                return Ok(None);
            }
            let task = self.best_access(&part, &Required::none())?;
            cost += task.cost_at_root();
            let columns = schema.iter().cloned().map(Expr::Column).collect();
            children.push(Arc::new(self.project_task(task, columns, schema.clone()).close()));
            rest.conditions.push(call("not", vec![call("istrue", vec![condition], self.eval)?], self.eval)?);
        }
        let rows = crate::estimate::source_selectivity(source, &source.conditions, &self.estimator)
            * source.stats.row_count;
        Ok(Some(Task::root(
            PhysicalPlan::UnionAll(UnionAll { base: base(rows, schema), children }),
            cost * self.factor(crate::cost_factors::Priced::IndexMerge),
        )))
    }
}

/// Whether the ranges of one key already express every part, as for `a > 1 OR (a = 1 AND b > 5)` on `(a, b)`.
fn serves_all(path: &Path, parts: &[Vec<&Expr>]) -> bool {
    let Ranges::Static(ranges) = &path.ranges else { return false };
    let width = ranges.iter().map(|range| range.low.len().max(range.high.len())).max().unwrap_or(0);
    parts.iter().map(|part| column_ids(part[0])).all(|columns| {
        let leading = path.key.get(..columns.len()).filter(|_| columns.len() <= width);
        leading.is_some_and(|key| key.iter().all(|(_, column)| columns.contains(&column.unique_id)))
    })
}

/// The table with only the paths that `USE_INDEX_MERGE` lists.
pub(super) fn with_hinted_paths(source: &DataSource) -> Cow<'_, DataSource> {
    if source.hints.merged.is_empty() {
        return Cow::Borrowed(source);
    }
    let mut hinted = source.clone();
    (hinted.hints.only, hinted.hints.force) = (Some(source.hints.merged.clone()), true);
    Cow::Owned(hinted)
}

/// The alternatives of a condition by the columns that they read, if there are a few such sets.
fn parts(condition: &Expr) -> Option<Vec<Vec<&Expr>>> {
    condition.as_call("or")?;
    let mut parts: Vec<(BTreeSet<u64>, Vec<&Expr>)> = Vec::new();
    for alternative in condition.operands("or") {
        let columns = column_ids(alternative);
        match parts.iter().position(|(known, _)| *known == columns) {
            Some(position) => parts[position].1.push(alternative),
            None if parts.len() == PARTS_MAX => return None,
            None => parts.push((columns, vec![alternative])),
        }
    }
    (parts.len() > 1).then(|| parts.into_iter().map(|(_, alternatives)| alternatives).collect())
}
