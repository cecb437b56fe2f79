//! Subqueries in the branches of IF, CASE, IFNULL, COALESCE, AND and OR.
//!
//! A subquery is joined to every row, but must not fail for a row that does not take its branch. The condition of the
//! branch, its *guard*, therefore becomes a column of the outer rows. Where it is false, the *hazards*, operations
//! that could reject the outer values, give NULL and pass no rows on. Equalities stay, so that the subquery can still
//! become a join. A subquery that runs for each row does not call its stored functions there either.

use std::collections::BTreeSet;

use tidewater_expr::internal::rejects_some_values;
use tidewater_expr::{ColumnRef, Expr, FunctionCall, TableFunction};
use tidewater_types::{TypeCode, deeper};

use super::Binder;
use crate::PlanError;
use crate::expr_tools::{column_ids, conjunction, covered_by, same};
use crate::logical::{Join, Logical};
use crate::rules::is_strict;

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
        let Some(call) = as_branching_call(expr) else { return Ok(()) };
        let name = call.function.name;
        let is_connective = matches!(name, "and" | "or");
        for (position, arg) in call.args.iter().enumerate().take(GUARDED_ARGUMENTS_MAX).skip(1) {
            let mut results = column_ids(arg).split_off(&first_column);
            while let Some(result) = results.pop_last() {
                let Some(join) = join_of(plan, result) else { continue };
                results = &results - &join.right.column_ids();
                let outer = join.left.column_ids();
                let has_inner_hazard = has_hazard_within(&join.right, &outer);
                // In a condition, this alone would turn many uncorrelated subqueries into applies.
                let counts_rows = (has_inner_hazard || !is_connective) && may_have_several_rows(join);
                let may_fail = has_inner_hazard || compared(join).any(|value| has_hazard(value, &outer));
                let has_effects = !is_connective && join.apply && has_calls(&join.right);
                if counts_rows || may_fail || has_effects || self.guard_of(join).is_some() {
                    let guard = self.guard(name, &call.args[..position])?;
                    self.guard_subquery(join, guard, counts_rows)?;
                }
            }
        }
        Ok(())
    }

    /// The condition under which a function evaluates the argument that follows `earlier`.
    pub(super) fn guard(&mut self, function: &str, earlier: &[Expr]) -> Result<Expr, PlanError> {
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
            let beside = Expr::Column(column.clone());
            compared(join).try_for_each(|value| self.mask(value, &beside, &outer))?;
            let within = self.correlated(&column);
            self.guard_plan(&mut join.right, &within, &outer)?;
            // A subquery that runs once would run for each row if its calls read the guard.
            if join.apply || counts_rows {
                self.guard_calls_within(&mut join.right, &within)?;
            }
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

    fn guard_plan(
        &self,
        plan: &mut Logical,
        is_taken: &Expr,
        outer: &BTreeSet<u64>,
    ) -> Result<(), PlanError> {
        plan.children_mut()
            .into_iter()
            .try_for_each(|child| deeper(|| self.guard_plan(child, is_taken, outer)))?;
        if !has_own_hazard(plan, outer) {
            return Ok(());
        }
        match plan {
            Logical::Selection { .. } | Logical::Join(_) => {
                for condition in plan.exprs_mut() {
                    if is_null_with_hazards(condition, outer) {
                        self.mask(condition, is_taken, outer)?;
                    } else {
                        self.null_unless(condition, is_taken)?;
                    }
                }
            }
            Logical::Generate(table) if matches!(table.function, TableFunction::JsonTable(_)) => {
                self.null_unless(&mut table.args[0], is_taken)?;
            }
            // A NULL that the data never had could fail here. The mask holds if a rule moves the filter.
            _ => {
                plan.exprs_mut().into_iter().try_for_each(|expr| self.mask(expr, is_taken, outer))?;
                for child in plan.children_mut() {
                    child.replace_with(|rows| rows.filtered(vec![is_taken.clone()]));
                }
            }
        }
        Ok(())
    }

    fn guard_calls_within(&self, plan: &mut Logical, is_taken: &Expr) -> Result<(), PlanError> {
        plan.children_mut()
            .into_iter()
            .try_for_each(|child| deeper(|| self.guard_calls_within(child, is_taken)))?;
        if let Logical::Generate(call) = plan
            && call.is_call()
        {
            call.args[0] = self.call("and", vec![is_taken.clone(), call.args[0].clone()])?;
            // The NULL of a skipped call could fail above. A filter between two calls would hold a limit back.
            if !is_call(&call.child) {
                call.child.replace_with(|rows| rows.filtered(vec![is_taken.clone()]));
            }
        }
        Ok(())
    }

    /// Makes the outermost hazards of an expression NULL where the branch is not taken.
    fn mask(&self, expr: &mut Expr, is_taken: &Expr, outer: &BTreeSet<u64>) -> Result<(), PlanError> {
        if is_hazard(expr, outer) {
            return self.null_unless(expr, is_taken);
        }
        let Expr::Function(call) = expr else { return Ok(()) };
        call.args.iter_mut().try_for_each(|arg| deeper(|| self.mask(arg, is_taken, outer)))
    }

    fn null_unless(&self, expr: &mut Expr, is_taken: &Expr) -> Result<(), PlanError> {
        *expr = self.call("if", vec![is_taken.clone(), expr.clone(), Expr::null()])?;
        Ok(())
    }
}

/// The call of a function that evaluates only some of its arguments.
pub(super) fn as_branching_call(expr: &Expr) -> Option<&FunctionCall> {
    let expr = expr.as_call("cast_displayed").map_or(expr, |call| &call.args[0]);
    ["if", "case", "ifnull", "coalesce", "and", "or"].into_iter().find_map(|name| expr.as_call(name))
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

/// The comparisons of IN, or their outer operands.
fn compared(join: &mut Join) -> impl Iterator<Item = &mut Expr> {
    join.conditions.iter_mut().chain(join.null_aware.iter_mut().map(|(left, _)| left))
}

fn is_call(plan: &Logical) -> bool {
    matches!(plan, Logical::Generate(call) if call.is_call())
}

fn has_calls(plan: &Logical) -> bool {
    let mut found = false;
    plan.for_each(&mut |node| found = found || is_call(node));
    found
}

fn has_hazard_within(plan: &Logical, outer: &BTreeSet<u64>) -> bool {
    let mut found = false;
    plan.for_each(&mut |node| found = found || has_own_hazard(node, outer));
    found
}

fn has_own_hazard(plan: &Logical, outer: &BTreeSet<u64>) -> bool {
    let parses_outer_text = matches!(plan, Logical::Generate(table)
        if matches!(table.function, TableFunction::JsonTable(_))
            && table.args[0].field_type_ref().code != TypeCode::Json
            && reads(&table.args[0], outer));
    parses_outer_text || plan.exprs().into_iter().any(|expr| has_hazard(expr, outer))
}

fn has_hazard(expr: &Expr, outer: &BTreeSet<u64>) -> bool {
    expr.contains(&|part| is_hazard(part, outer))
}

fn is_hazard(expr: &Expr, outer: &BTreeSet<u64>) -> bool {
    rejects_some_values(expr) && reads(expr, outer)
}

/// Whether each hazard of an expression makes it NULL by being NULL.
fn is_null_with_hazards(expr: &Expr, outer: &BTreeSet<u64>) -> bool {
    match expr {
        _ if is_hazard(expr, outer) => true,
        Expr::Function(call) if is_strict(call.function.name) => {
            call.args.iter().all(|arg| deeper(|| is_null_with_hazards(arg, outer)))
        }
        _ => !has_hazard(expr, outer),
    }
}

fn reads(expr: &Expr, outer: &BTreeSet<u64>) -> bool {
    expr.contains(&|part| match part {
        Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. } => {
            outer.contains(unique_id)
        }
        _ => false,
    })
}
