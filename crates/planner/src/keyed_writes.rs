//! Whether an UPDATE or DELETE can find its rows by an index, as `sql_safe_updates` requires.
//!
//! The chosen plan does not tell: it can scan a table because that is cheaper. So the ranges that are available count.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::Expr;
use tidewater_parser::ast;
use tidewater_plan::{JoinKind, Ranges};
use tidewater_stats::KeyRange;
use tidewater_types::deeper;

use crate::binder::{Binder, DmlKind};
use crate::budget::Budget;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, column_ids, has_columns, split_and, substitute};
use crate::logical::{DataSource, Logical};
use crate::optimizer::{Optimizer, Path};
use crate::plan::{rule_context, written_columns};
use crate::rules::rewrite;
use crate::{PlanContext, PlanError};

/// Whether the statement has no LIMIT, and changes a table in which no condition restricts an index.
pub fn writes_without_key(statement: &ast::Statement, cx: &PlanContext<'_>) -> Result<bool, PlanError> {
    let binder = &mut Binder::new(cx);
    let (bound, has_where) = match &*crate::query_blocks::place_hints(statement) {
        ast::Statement::Update(update) if update.limit.is_none() => {
            (binder.bind_update(update)?, update.selection.is_some())
        }
        ast::Statement::Delete(delete) if delete.limit.is_none() => {
            (binder.bind_delete(delete)?, delete.selection.is_some())
        }
        _ => return Ok(false),
    };
    let (DmlKind::Update { plan, targets } | DmlKind::Delete { plan, targets }) = bound.kind else {
        return Ok(false);
    };
    let budget = Budget::new(&cx.vars, cx.eval.clock_for_time_limit());
    let plan = rewrite(plan, &mut rule_context(binder, &budget, written_columns(&targets), Vec::new()))?;
    let search = Search {
        optimizer: Optimizer::of_tables(Estimator::of_finished(&plan, cx.eval), &cx.vars, &budget),
        handles: targets.iter().flat_map(|target| &target.handle).copied().collect(),
        has_where,
    };
    Ok(search.finds_unkeyed_target(&plan, &[]))
}

struct Search<'a> {
    optimizer: Optimizer<'a>,
    /// The columns that identify the rows to change. A subquery of the same table has others.
    handles: BTreeSet<u64>,
    has_where: bool,
}

impl Search<'_> {
    /// `above` are the conditions of the joins and selections that filter the rows of `node`.
    fn finds_unkeyed_target(&self, node: &Logical, above: &[&Expr]) -> bool {
        let search = |child: &Logical, conditions: &[Expr]| {
            let above: Vec<&Expr> = above.iter().copied().chain(conditions).collect();
            deeper(|| self.finds_unkeyed_target(child, &above))
        };
        match node {
            Logical::DataSource(source) => {
                let is_target =
                    source.columns.iter().any(|(_, column)| self.handles.contains(&column.unique_id));
                // Whether MySQL looks a joined table up by its index depends on the costs, so the possibility suffices.
                let is_joined =
                    self.has_where && above.iter().any(|condition| joins_by_index(condition, source));
                is_target && !is_joined && !self.restricts_index(source, with_constants(&source.conditions))
            }
            Logical::Selection { child, conditions } => search(child, conditions),
            Logical::Join(join) => {
                let filtering = |is_filtered: bool| if is_filtered { &join.conditions[..] } else { &[] };
                let filters_left =
                    matches!(join.kind, JoinKind::Inner | JoinKind::Semi | JoinKind::RightOuter);
                search(&join.left, filtering(filters_left))
                    || search(&join.right, filtering(join.kind != JoinKind::RightOuter))
            }
            _ => node.children().into_iter().any(|child| search(child, &[])),
        }
    }

    fn restricts_index(&self, source: &DataSource, conditions: Vec<Expr>) -> bool {
        let source = DataSource { conditions, ..source.clone() };
        let restricts = |alternative: &Expr| {
            let mut parts = Vec::new();
            split_and(alternative.clone(), &mut parts);
            deeper(|| self.restricts_index(&source, parts))
        };
        self.optimizer.paths(&source).iter().any(excludes_values)
            || source.conditions.iter().any(|condition| match as_call(condition) {
                Some(("or", alternatives)) => alternatives.iter().all(restricts),
                _ => false,
            })
    }
}

/// A range that only excludes NULL does not count, since `LIKE '%x'` has one.
fn excludes_values(path: &Path) -> bool {
    match &path.ranges {
        Ranges::Static(ranges) => {
            !ranges.iter().any(|range| range.is_full() || *range == KeyRange::not_null())
        }
        _ => path.is_restricted,
    }
}

/// Adds what follows from equalities with constants: MySQL uses the index of `a` for `b = 1 AND a = b`.
fn with_constants(conditions: &[Expr]) -> Vec<Expr> {
    let constant = |condition: &Expr| match as_call(condition)? {
        ("eq", [Expr::Column(column), value] | [value, Expr::Column(column)]) if !has_columns(value) => {
            Some((column.unique_id, value.clone()))
        }
        _ => None,
    };
    let constants: BTreeMap<u64, Expr> = conditions.iter().filter_map(constant).collect();
    let mut all = conditions.to_vec();
    for condition in conditions.iter().filter(|condition| column_ids(condition).len() > 1) {
        let mut derived = condition.clone();
        substitute(&mut derived, &constants);
        all.push(derived);
    }
    all
}

/// Whether the condition compares the first column of an index with values that do not come from its table.
fn joins_by_index(condition: &Expr, source: &DataSource) -> bool {
    let is_own = |id: &u64| source.all_columns.iter().any(|(_, column)| column.unique_id == *id);
    let looks_up = |key: &Expr, value: &Expr| {
        let (key, value) = (column_ids(key), column_ids(value));
        key.len() == 1
            && key.iter().all(|id| source.is_indexed_by(*id))
            && !value.is_empty()
            && !value.iter().any(is_own)
    };
    match as_call(condition) {
        Some(("eq" | "nulleq" | "lt" | "le" | "gt" | "ge", [left, right])) => {
            looks_up(left, right) || looks_up(right, left)
        }
        Some(("in", [key, values @ ..])) => values.iter().any(|value| looks_up(key, value)),
        Some(("and", parts)) => parts.iter().any(|part| deeper(|| joins_by_index(part, source))),
        Some(("or", parts)) => parts.iter().all(|part| deeper(|| joins_by_index(part, source))),
        _ => false,
    }
}
