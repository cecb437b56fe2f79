//! User variables and `LAST_INSERT_ID()`. In a condition they are constants, by which an index can be searched, unless
//! the statement may change them between two rows.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::internal::not_boolean;
use tidewater_expr::{Coercibility, Expr};
use tidewater_parser::ast;
use tidewater_plan::JoinKind;
use tidewater_types::{EvalType, FieldType, MAX_PRECISION, MAX_SCALE, deeper};

use super::select_list::listed_exprs;
use super::subquery::split_ast_and;
use super::{Binder, Bound, Env, Scope};
use crate::PlanError;
use crate::hints::SubqueryHint;
use crate::logical::Logical;

/// What a statement does with user variables, by their lower-case names.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    /// Bound as constants.
    settled: BTreeSet<String>,
    /// Taken to keep their values between two operators. Stored functions are trusted not to change them.
    relied_on: BTreeSet<String>,
    assigned: BTreeSet<String>,
    /// The types in which to read those whose present types cannot hold what is assigned.
    widened: BTreeMap<String, FieldType>,
    /// The same when this try began.
    widened_before: BTreeMap<String, FieldType>,
    /// A stored function is called, which may assign any.
    pub(crate) calls_function: bool,
}

impl Variables {
    /// Whether one was taken for a constant that is none, or read in a type that is too narrow.
    pub(crate) fn are_stale(&self) -> bool {
        self.settled.iter().any(|name| self.may_change(name))
            || !self.relied_on.is_disjoint(&self.assigned)
            || self.widened != self.widened_before
    }

    /// What to know from the start when the statement is bound again.
    pub(crate) fn for_next_try(&self) -> Self {
        Self {
            settled: BTreeSet::new(),
            relied_on: BTreeSet::new(),
            widened_before: self.widened.clone(),
            ..self.clone()
        }
    }

    /// Notes that `value` is assigned to a variable that is read as `held`. MySQL's functions see such a value whole.
    fn widen(&mut self, name: String, held: &FieldType, value: &Expr) {
        let reads_itself = value.contains(&|part| variable_read(part).is_some_and(|read| read == name));
        let given = value.field_type_ref();
        let wider = match (held.eval_type(), given.eval_type()) {
            (EvalType::Int | EvalType::Decimal, EvalType::Real) => FieldType::double(),
            (EvalType::Int | EvalType::Decimal, EvalType::Decimal)
                if given.decimals > held.decimals.max(0) =>
            {
                // A product or quotient of the variable gains digits in each row.
                let grows = reads_itself && self.widened_before.contains_key(&name);
                let scale = if grows { MAX_SCALE } else { given.decimals.min(MAX_SCALE.into()) as u8 };
                FieldType::decimal(MAX_PRECISION, scale)
            }
            (EvalType::Int | EvalType::Decimal | EvalType::Real, EvalType::String)
                if reads_itself && given.is_text() =>
            {
                FieldType::string().with_collation(given.collation)
            }
            _ => return,
        };
        self.widened.insert(name, wider);
    }

    pub(super) fn assigns_any(&self) -> bool {
        !self.assigned.is_empty()
    }

    fn may_change(&self, name: &str) -> bool {
        self.calls_function || self.assigned.contains(name)
    }
}

impl Binder<'_> {
    pub(super) fn bind_user_variable(&mut self, env: &Env<'_>, name: &str) -> Result<Expr, PlanError> {
        let text = self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(name)))?;
        let (mut read, name) = (self.call("getvar", vec![text])?, name.to_lowercase());
        if let Expr::Function(call) = &mut read {
            call.field_type =
                not_boolean(self.variables.widened.get(&name).unwrap_or(&call.field_type).clone());
        }
        if !env.is_condition() || self.variables.may_change(&name) {
            return Ok(read);
        }
        self.variables.settled.insert(name);
        self.settle(read)
    }

    /// Replaces the user variables that the statement does not assign by their values.
    pub(super) fn settle_variables(&mut self, expr: &mut Expr) -> Result<(), PlanError> {
        let Expr::Function(call) = expr else { return Ok(()) };
        let ("getvar", [Expr::Literal { value, .. }]) = (call.function.name, &call.args[..]) else {
            return call
                .args
                .iter_mut()
                .try_for_each(|arg| tidewater_types::deeper(|| self.settle_variables(arg)));
        };
        let name = String::from_utf8_lossy(&value.to_text()).to_lowercase();
        if !self.variables.may_change(&name) {
            self.variables.settled.insert(name);
            *expr = self.settle(expr.clone())?;
        }
        Ok(())
    }

    /// Whether an expression may be computed twice for a row. It may read variables that the statement does not assign.
    pub(super) fn is_repeatable(&mut self, expr: &Expr) -> bool {
        let mut read = BTreeSet::new();
        crate::expr_tools::visit(expr, &mut |part| read.extend(variable_read(part)));
        let is_repeatable = !varies_by_itself(expr) && read.is_disjoint(&self.variables.assigned);
        if is_repeatable {
            self.variables.relied_on.append(&mut read);
        }
        is_repeatable
    }

    pub(super) fn bind_assignment(
        &mut self,
        env: &mut Env<'_>,
        name: &str,
        value: &ast::Expr,
    ) -> Result<Expr, PlanError> {
        self.cacheable = false;
        self.variables.assigned.insert(name.to_lowercase());
        let value = self.bind_expr(env, value)?;
        let held = self.bind_user_variable(env, name)?;
        self.variables.widen(name.to_lowercase(), held.field_type_ref(), &value);
        let name = self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(name)))?;
        self.call("setvar", vec![name, value])
    }

    /// Binds a block for which [`carries_variables`] holds. Operators work on batches, so the select list and the
    /// conditions on variables become the inner side of an apply, which finishes one row before it starts the next.
    pub(super) fn bind_row_by_row(
        &mut self,
        mut env: Env<'_>,
        select: &ast::Select,
        order_by: &[ast::OrderItem],
        locks: &[ast::Locking],
        sources: &[super::written::SourceNote],
    ) -> Result<Bound, PlanError> {
        let (mut scope, mut exprs, mut schema) = (Scope::clone(&env.scope), Vec::new(), Vec::new());
        for own in &mut scope.columns {
            exprs.push(self.correlated(&own.column));
            own.column = self.new_column(own.column.name.clone(), own.column.field_type.clone());
            own.exact = None;
            schema.push(own.column.clone());
        }
        let mut row = Env { scope: scope.into(), ..Env::empty("where clause") };
        row.plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
        let mut conditions = Vec::new();
        select.selection.iter().for_each(|condition| split_ast_and(condition, &mut conditions));
        for condition in conditions {
            self.bind_filter(if reads_variable(condition) { &mut row } else { &mut env }, condition)?;
        }
        self.bind_locks(&mut env, locks, sources)?;
        let mut bound = self.bind_output(row, select, order_by)?;
        // DISTINCT and ORDER BY apply to all rows.
        let mut list = &mut bound.plan;
        while matches!(list, Logical::Sort { .. } | Logical::Aggregation(_)) {
            list = list.children_mut().swap_remove(0);
        }
        self.subquery_hint = Some(SubqueryHint::Uncacheable);
        self.attach(&mut env, list.take(), JoinKind::Inner, Vec::new(), Vec::new());
        *list = env.plan;
        Ok(bound)
    }

    /// The value that an expression has now.
    pub(super) fn settle(&mut self, expr: Expr) -> Result<Expr, PlanError> {
        let value = expr.eval_datum(self.cx.eval)?;
        let is_text = expr.field_type_ref().is_string() && !value.is_null();
        let literal = Expr::Literal { value, field_type: expr.field_type() };
        if !is_text {
            return Ok(literal);
        }
        // The collation of a variable is as strong as that of a column. A literal cannot say so.
        let mut text = self.call("coalesce", vec![literal])?;
        if let Expr::Function(call) = &mut text {
            call.coercibility = Coercibility::Implicit;
        }
        Ok(text)
    }
}

impl Env<'_> {
    pub(super) fn is_condition(&self) -> bool {
        matches!(self.clause, "where clause" | "on clause")
    }
}

/// Whether the select list shows a variable that one of its subqueries assigns for the next row, as in
/// `SELECT @r AS node, (SELECT @r := parent FROM tree WHERE id = node) FROM ..`.
pub(super) fn carries_variables(select: &ast::Select) -> bool {
    let assigns =
        |inner: &ast::Select| listed_exprs(inner).any(|expr| matches!(expr, ast::Expr::Assign { .. }));
    listed_exprs(select).filter_map(|expr| expr.query()?.as_select()).any(assigns)
        && listed_exprs(select).any(|expr| matches!(expr, ast::Expr::UserVariable(_)))
        && !super::aggregate::is_aggregated(select)
        && !listed_exprs(select).any(super::window::has_window)
}

/// Whether an expression is volatile for another reason than that it reads user variables.
pub(super) fn varies_by_itself(expr: &Expr) -> bool {
    expr.contains(&|part| {
        matches!(part, Expr::Function(call) if !call.function.is_deterministic() && call.function.name != "getvar")
    })
}

/// The lower-case name of the user variable that an expression is.
fn variable_read(expr: &Expr) -> Option<String> {
    let [Expr::Literal { value, .. }] = &expr.as_call("getvar")?.args[..] else { return None };
    Some(String::from_utf8_lossy(&value.to_text()).to_lowercase())
}

fn reads_variable(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::UserVariable(_))
        || expr.children().into_iter().any(|child| deeper(|| reads_variable(child)))
}
