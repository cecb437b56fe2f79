//! Scalar subqueries in the branches of IF, CASE, IFNULL and COALESCE.
//!
//! A subquery is joined to every row, but must not fail for having several rows where its branch is not taken. Its rows
//! are therefore filtered by the condition of the branch before they are counted.

use tidewater_expr::Expr;

use super::Binder;
use crate::PlanError;
use crate::expr_tools::{column_ids, covered_by};
use crate::logical::Logical;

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
        let has_conditions = match call.function.name {
            "if" | "case" => true,
            "ifnull" | "coalesce" => false,
            _ => return Ok(()),
        };
        for (position, arg) in call.args.iter().enumerate().take(GUARDED_ARGUMENTS_MAX).skip(1) {
            for result in column_ids(arg).split_off(&first_column) {
                let mut tests = Vec::new();
                for (at, before) in
                    call.args[..position].iter().enumerate().step_by(1 + usize::from(has_conditions))
                {
                    let test =
                        self.call(if has_conditions { "istrue" } else { "isnull" }, vec![before.clone()])?;
                    tests.push(self.negate_if(test, has_conditions && at + 1 < position)?);
                }
                let guard = crate::expr_tools::conjunction(tests, self.cx.eval)?;
                self.guard_subquery(plan, result, guard);
            }
        }
        Ok(())
    }

    fn guard_subquery(&mut self, mut plan: &mut Logical, result: u64, guard: Expr) {
        let is_repeatable = self.is_repeatable(&guard);
        let join = loop {
            plan = match plan {
                Logical::Join(join) => {
                    if join.right.column_ids().contains(&result) {
                        break join;
                    }
                    &mut join.left
                }
                Logical::Projection { child, .. } => child,
                Logical::Generate(call) => &mut call.child,
                _ => return,
            };
        };
        if let Logical::MaxOneRow { child } = &mut join.right
            && !matches!(**child, Logical::Limit { count: 0 | 1, .. })
            && is_repeatable
            && covered_by(&guard, &join.left.column_ids())
        {
            // As a column the guard has two values, so the runs of the subquery can still be cached.
            let is_taken = self.compute_once(&mut join.left, guard);
            let is_taken = self.correlated(&is_taken);
            child.replace_with(|rows| rows.filtered(vec![is_taken]));
            join.apply = true;
        }
    }
}
