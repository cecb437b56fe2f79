//! Left-to-right evaluation of the assignments of UPDATE and ON DUPLICATE KEY UPDATE.
//!
//! The writer evaluates assignments in order, so a plain expression sees the values assigned before it. Subqueries and
//! stored functions are operators below the writer. The assignments that precede them are therefore computed by
//! projections, and the names of their columns are redirected to the results.

use std::rc::Rc;

use tidewater_catalog::ColumnInfo;
use tidewater_expr::{Expr, function};
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::select::has_subquery;
use super::select_list::listed_exprs;
use super::{Binder, Env, Scope};

/// The state of one list of assignments while it is bound.
pub(super) struct AssignmentOrder {
    /// The scope in which names mean the stored row.
    pub(super) scope: Rc<Scope>,
    /// The position of the last assignment that needs an operator.
    last_operator: usize,
}

/// An assignment that has just been bound.
pub(super) struct Assigned<'a> {
    pub(super) position: usize,
    pub(super) column: &'a ColumnInfo,
    /// The id of the column in [`AssignmentOrder::scope`].
    pub(super) id: u64,
    /// `None` is DEFAULT.
    pub(super) value: Option<Expr>,
}

impl AssignmentOrder {
    pub(super) fn new(env: &Env<'_>, assignments: &[ast::Assignment]) -> Self {
        let last_operator = assignments.iter().rposition(needs_operator).unwrap_or(0);
        Self { scope: Rc::clone(&env.scope), last_operator }
    }

    /// Makes the value visible to later assignments, and returns the expression for the writer.
    pub(super) fn publish(
        &self,
        binder: &mut Binder<'_>,
        env: &mut Env<'_>,
        assigned: Assigned<'_>,
    ) -> Option<Expr> {
        let Assigned { position, column, id, mut value } = assigned;
        if self.last_operator == 0 {
            return value;
        }
        let mut computed = None;
        if position < self.last_operator {
            // The writer converts the original value itself, since it must report truncation.
            value = value.map(|value| Expr::Column(binder.compute_once(&mut env.plan, value)));
            let visible =
                value.clone().or_else(|| binder.default_value(column).ok().filter(Expr::is_constant));
            computed = visible.map(|visible| binder.compute_as_column(&mut env.plan, visible, column));
        }
        for (current, original) in Rc::make_mut(&mut env.scope).columns.iter_mut().zip(&self.scope.columns) {
            if original.column.unique_id == id {
                current.column = computed.as_ref().unwrap_or(&original.column).clone();
            }
        }
        value
    }
}

/// Whether an operator below the writer assigns a user variable, as in `SET n = (SELECT @n := @n + 1)`.
pub(super) fn numbers_rows_early(assignments: &[ast::Assignment]) -> bool {
    let last = assignments.iter().rposition(needs_operator);
    last.is_some_and(|last| assignments[..=last].iter().any(|own| assigns_variable(&own.value)))
}

fn needs_operator(assignment: &ast::Assignment) -> bool {
    has_subquery(&assignment.value) || may_call_program(&assignment.value)
}

fn assigns_variable(expr: &ast::Expr) -> bool {
    let listed = expr.query().and_then(ast::Query::as_select).into_iter().flat_map(listed_exprs);
    matches!(expr, ast::Expr::Assign { .. })
        || expr.children().into_iter().chain(listed).any(|child| deeper(|| assigns_variable(child)))
}

fn may_call_program(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Function(call) if call.schema.is_some() || function(&call.name).is_none())
        || expr.children().into_iter().any(|child| deeper(|| may_call_program(child)))
}
