//! ANY_VALUE: its argument, exempt from ONLY_FULL_GROUP_BY.
//!
//! Under a plain GROUP BY it is an aggregate. Where a group's row is not simply one of its input rows, it is computed
//! from that row like any other expression, and a call of `any_value` tells the check to pass it.

use std::rc::Rc;

use tidewater_expr::Expr;
use tidewater_expr::internal::displayed_as;
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::merged_digits::exact_form;
use super::select::has_subquery;
use super::{Binder, Env};
use crate::PlanError;

impl Binder<'_> {
    /// A call that is not among the aggregates of its block.
    pub(super) fn bind_any_value(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::AggregateCall,
        value: &ast::Expr,
    ) -> Result<Expr, PlanError> {
        let is_grouped = env.aggregates.is_some();
        // Like an aggregate, it sees the columns that HAVING hides.
        let scope = Rc::clone(env.scope_of_subqueries.as_ref().filter(|_| is_grouped).unwrap_or(&env.scope));
        if let Some(level) = self.home_of(call, &scope, true)
            && self.outer[level].is_grouped()
        {
            return self.bind_outer_aggregate(level, call);
        }
        let around = std::mem::replace(&mut env.scope, scope);
        let value = self.bind_expr(env, value);
        env.scope = around;
        let value = self.passed_on(value?);
        if !is_grouped {
            return Ok(value);
        }
        match exact_form(&value) {
            Some(exact) => Ok(displayed_as(self.call("any_value", vec![exact])?, value.field_type_ref())),
            None => self.call("any_value", vec![value]),
        }
    }
}

/// The argument, if this is a call of ANY_VALUE.
pub(super) fn argument(call: &ast::AggregateCall) -> Option<&ast::Expr> {
    match (call.function, &call.args[..]) {
        (ast::AggregateFunction::AnyValue, [value]) => Some(value),
        _ => None,
    }
}

/// Whether this is a call of ANY_VALUE that must be computed after the block is grouped. The totals of ROLLUP have
/// NULL for their keys, and the one group of a block without keys may have no rows.
pub(super) fn follows_grouping(call: &ast::AggregateCall, select: &ast::Select) -> bool {
    argument(call).is_some_and(|value| {
        needs_groups(value) || ((select.rollup || select.group_by.is_empty()) && !has_subquery(value))
    })
}

fn needs_groups(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Window(_) => true,
        ast::Expr::Function(call) if call.name == "grouping" => true,
        other => other.children().into_iter().any(|child| deeper(|| needs_groups(child))),
    }
}
