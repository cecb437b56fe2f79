//! The hidden digits of quotients in views, derived tables and common tables.
//!
//! MySQL merges a simple query into the one that reads it, so a column `a / b` has all its digits there. Such a query
//! gets a second column with those digits. Whichever of the two is not read is pruned.

use tidewater_expr::{ColumnRef, Expr, build_cast, keep_hidden_digits};
use tidewater_parser::ast;
use tidewater_types::TypeCode;

use super::select::has_subquery;
use super::select_list::listed_exprs;
use super::updatable_view::{is_mergeable_query, unparenthesized};
use super::{Binder, Bound};
use crate::expr_tools::same;
use crate::logical::Logical;

impl Binder<'_> {
    /// Sets [`super::ScopeColumn::exact`] for the columns of `query`, if MySQL merges it.
    pub(super) fn add_exact_columns(&mut self, query: &ast::Query, bound: &mut Bound) {
        let is_decimal = |column: &ColumnRef| column.field_type.code == TypeCode::NewDecimal;
        if !bound.columns.iter().any(|own| is_decimal(&own.column)) || !is_merged(query) {
            return;
        }
        let mut list = &mut bound.plan;
        let (exprs, schema) = loop {
            list = match list {
                Logical::Sort { child, .. } => child,
                Logical::With(with) => &mut with.child,
                Logical::Projection { exprs, schema, .. } => break (exprs, schema),
                _ => return,
            };
        };
        for selected in bound.columns.iter_mut().filter(|own| is_decimal(&own.column)) {
            let position = schema.iter().position(|own| own.unique_id == selected.column.unique_id);
            // Both columns must show the same value.
            let value = position.map(|at| &exprs[at]).filter(|value| value.is_deterministic());
            if let Some(exact) = value.and_then(exact_form) {
                let column = self.new_column(selected.column.name.clone(), exact.field_type());
                exprs.push(exact);
                schema.push(column.clone());
                selected.exact = Some(Box::new(column));
            }
        }
    }
}

/// MySQL avoids evaluating a subquery or an assignment once for each reference to its column.
pub(super) fn is_merged(query: &ast::Query) -> bool {
    let is_costly = |expr: &ast::Expr| has_subquery(expr) || matches!(expr, ast::Expr::Assign { .. });
    is_mergeable_query(query)
        && unparenthesized(query).as_select().is_none_or(|select| !listed_exprs(select).any(is_costly))
}

/// Returns the value with its hidden digits, if it has any.
pub(super) fn exact_form(value: &Expr) -> Option<Expr> {
    let Expr::Function(call) = value else { return None };
    if call.field_type.code != TypeCode::NewDecimal {
        return None;
    }
    let mut exact = value.clone();
    keep_hidden_digits(&mut exact);
    (*exact.field_type_ref() != call.field_type).then_some(exact)
}

/// Whether `operand` is `displayed` with its hidden digits.
pub(super) fn is_exact_form(operand: &Expr, displayed: &Expr) -> bool {
    operand.field_type_ref() != displayed.field_type_ref()
        && exact_form(displayed).is_some_and(|exact| same(&exact, operand))
}

/// Replaces an operand that has hidden digits by the column that holds its displayed value, if `shown` has one.
pub(super) fn from_displayed<'a>(
    operand: Expr,
    shown: impl IntoIterator<Item = (&'a Expr, &'a ColumnRef)>,
) -> Expr {
    match shown.into_iter().find(|(displayed, _)| is_exact_form(&operand, displayed)) {
        Some((_, column)) => build_cast(Expr::Column(column.clone()), operand.field_type()),
        None => operand,
    }
}
