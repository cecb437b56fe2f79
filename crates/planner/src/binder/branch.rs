//! Subqueries in the branches of IF, CASE, IFNULL, COALESCE, AND and OR.
//!
//! A subquery is joined to every row, but must not fail for a row that does not take its branch. The condition of the
//! branch, its *guard*, therefore becomes a column of the outer rows. Where it is false, operations that could reject
//! the outer values give NULL, and a scalar subquery has no rows to count. The subquery can still become a join.

use std::collections::BTreeSet;

use tidewater_expr::{ColumnRef, Expr, TableFunction};
use tidewater_types::{TypeCode, deeper};

use super::Binder;
use crate::PlanError;
use crate::expr_tools::{column_ids, conjunction, covered_by, rejects_some_values, same};
use crate::logical::{Join, Logical};

/// The condition of a branch repeats those before it, so later branches of a long CASE stay unguarded.
const GUARDED_ARGUMENTS_MAX: usize = 64;

impl Binder<'_> {
    /// Guards the subqueries in the branches of `expr`. The columns that were made for it begin at `first_column`.
    pub(super) fn guard_subqueries(
        &mut self,
        plan: &mut Logical,
        expr: &Expr,
        first_column: u64,
    ) -> Result<(), PlanError> {
        let expr = expr.as_call("cast_displayed").map_or(expr, |call| &call.args[0]);
        let Expr::Function(call) = expr else { return Ok(()) };
        let name = call.function.name;
        if !matches!(name, "if" | "case" | "ifnull" | "coalesce" | "and" | "or") {
            return Ok(());
        }
        for (position, arg) in call.args.iter().enumerate().take(GUARDED_ARGUMENTS_MAX).skip(1) {
            let mut results = column_ids(arg).split_off(&first_column);
            while let Some(result) = results.pop_last() {
                let Some(join) = join_of(plan, result) else { continue };
                results = &results - &join.right.column_ids();
                // In a condition, this would turn many uncorrelated subqueries into applies.
                let counts_rows = !matches!(name, "and" | "or") && may_have_several_rows(join);
                if counts_rows || self.guard_of(join).is_some() || may_reject_outer_values(join) {
                    let guard = self.guard(name, &call.args[..position])?;
                    self.guard_subquery(join, guard, counts_rows)?;
                }
            }
        }
        Ok(())
    }

    /// The condition under which a function evaluates the argument that follows `earlier`.
    fn guard(&mut self, function: &str, earlier: &[Expr]) -> Result<Expr, PlanError> {
        let has_conditions = matches!(function, "if" | "case");
        let mut tests = Vec::new();
        for (at, before) in earlier.iter().enumerate().step_by(1 + usize::from(has_conditions)) {
            let (test, is_negated) = match function {
                "if" | "case" => ("istrue", at + 1 < earlier.len()),
                "and" => ("isfalse", true),
                "or" => ("istrue", true),
                _ => ("isnull", false),
            };
            let test = self.call(test, vec![before.clone()])?;
            tests.push(self.negate_if(test, is_negated)?);
        }
        conjunction(tests, self.cx.eval)
    }

    /// The guard that an inner branch has given to a subquery.
    fn guard_of<'j>(&self, join: &'j mut Join) -> Option<(&'j mut Expr, &'j ColumnRef)> {
        let Logical::Projection { exprs, schema, .. } = &mut join.left else { return None };
        exprs.last_mut().zip(schema.last().filter(|column| self.guards.contains(&column.unique_id)))
    }

    fn guard_subquery(&mut self, join: &mut Join, guard: Expr, counts_rows: bool) -> Result<(), PlanError> {
        let outer = join.left.column_ids();
        if !self.is_repeatable(&guard) || !covered_by(&guard, &outer) {
            return Ok(());
        }
        let is_taken = if let Some((inner, column)) = self.guard_of(join) {
            // The inner guard is itself in the branch.
            *inner = self.call("and", vec![guard, inner.clone()])?;
            column.clone()
        } else {
            // As a column the guard has two values, so the runs of the subquery can still be cached.
            let column = self.compute_once(&mut join.left, guard);
            self.guards.insert(column.unique_id);
            let (beside, within) = (Expr::Column(column.clone()), self.correlated(&column));
            for_each_hazard(join, &outer, &mut |hazard, is_within| {
                let is_taken = if is_within { within.clone() } else { beside.clone() };
                *hazard = self.call("if", vec![is_taken, hazard.clone(), Expr::null()])?;
                Ok(())
            })?;
            column
        };
        if counts_rows && let Logical::MaxOneRow { child } = &mut join.right {
            let is_taken = self.correlated(&is_taken);
            if !child.exprs().into_iter().any(|own| same(own, &is_taken)) {
                child.replace_with(|rows| rows.filtered(vec![is_taken]));
            }
            join.apply = true;
        }
        Ok(())
    }
}

/// The join with the subquery that has this result.
fn join_of(mut plan: &mut Logical, result: u64) -> Option<&mut Join> {
    loop {
        plan = match plan {
            Logical::Join(join) => {
                let is_mark = join.mark.as_ref().is_some_and(|mark| mark.unique_id == result);
                if is_mark || join.right.column_ids().contains(&result) {
                    return Some(join);
                }
                &mut join.left
            }
            Logical::Projection { child, .. } => child,
            Logical::Generate(call) => &mut call.child,
            _ => return None,
        };
    }
}

fn may_have_several_rows(join: &Join) -> bool {
    matches!(&join.right, Logical::MaxOneRow { child } if !matches!(**child, Logical::Limit { count: 0 | 1, .. }))
}

fn may_reject_outer_values(join: &mut Join) -> bool {
    let (outer, mut found) = (join.left.column_ids(), false);
    let visited = for_each_hazard(join, &outer, &mut |_, _| {
        found = true;
        Ok(())
    });
    visited.is_ok() && found
}

/// Receives an expression, and whether it is within the subquery's plan.
type Visit<'v> = dyn FnMut(&mut Expr, bool) -> Result<(), PlanError> + 'v;

/// Visits the outermost expressions of a subquery that may fail for values of the `outer` columns.
fn for_each_hazard(join: &mut Join, outer: &BTreeSet<u64>, visit: &mut Visit<'_>) -> Result<(), PlanError> {
    let compared = join.null_aware.iter_mut().map(|(left, _)| left);
    join.conditions.iter_mut().chain(compared).try_for_each(|expr| in_expr(expr, outer, false, visit))?;
    in_plan(&mut join.right, outer, visit)
}

fn in_plan(plan: &mut Logical, outer: &BTreeSet<u64>, visit: &mut Visit<'_>) -> Result<(), PlanError> {
    match plan {
        Logical::Generate(table) if parses_outer_text(&table.function, &table.args, outer) => {
            visit(&mut table.args[0], true)?;
        }
        _ => plan.exprs_mut().into_iter().try_for_each(|expr| in_expr(expr, outer, true, visit))?,
    }
    plan.children_mut().into_iter().try_for_each(|child| deeper(|| in_plan(child, outer, visit)))
}

fn parses_outer_text(function: &TableFunction, args: &[Expr], outer: &BTreeSet<u64>) -> bool {
    matches!(function, TableFunction::JsonTable(_))
        && args[0].field_type_ref().code != TypeCode::Json
        && reads(&args[0], outer)
}

fn in_expr(
    expr: &mut Expr,
    outer: &BTreeSet<u64>,
    is_within: bool,
    visit: &mut Visit<'_>,
) -> Result<(), PlanError> {
    if rejects_some_values(expr) && reads(expr, outer) {
        return visit(expr, is_within);
    }
    let Expr::Function(call) = expr else { return Ok(()) };
    call.args.iter_mut().try_for_each(|arg| deeper(|| in_expr(arg, outer, is_within, visit)))
}

fn reads(expr: &Expr, outer: &BTreeSet<u64>) -> bool {
    expr.contains(&|part| match part {
        Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. } => {
            outer.contains(unique_id)
        }
        _ => false,
    })
}
