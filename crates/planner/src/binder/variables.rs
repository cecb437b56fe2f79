//! User variables and `LAST_INSERT_ID()`. In a condition they are constants, by which an index can be searched, unless
//! the statement may change them between two rows.

use std::collections::BTreeSet;

use tidewater_expr::{Coercibility, Expr};
use tidewater_parser::ast;

use super::{Binder, Env};
use crate::PlanError;

/// What a statement does with user variables, by their lower-case names.
#[derive(Clone, Default)]
pub(crate) struct Variables {
    /// Bound as constants.
    settled: BTreeSet<String>,
    assigned: BTreeSet<String>,
    /// A stored function is called, which may assign any.
    pub(super) calls_function: bool,
}

impl Variables {
    /// Whether one was taken for a constant that is none.
    pub(crate) fn are_stale(&self) -> bool {
        self.settled.iter().any(|name| self.may_change(name))
    }

    /// What to know from the start when the statement is bound again.
    pub(crate) fn for_next_try(&self) -> Self {
        Self { settled: BTreeSet::new(), ..self.clone() }
    }

    fn may_change(&self, name: &str) -> bool {
        self.calls_function || self.assigned.contains(name)
    }
}

impl Binder<'_> {
    pub(super) fn bind_user_variable(&mut self, env: &Env<'_>, name: &str) -> Result<Expr, PlanError> {
        self.cacheable = false;
        let text = self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(name)))?;
        let (read, name) = (self.call("getvar", vec![text])?, name.to_lowercase());
        if !env.is_condition() || self.variables.may_change(&name) {
            return Ok(read);
        }
        self.variables.settled.insert(name);
        self.settle(read)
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
        let name = self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(name)))?;
        self.call("setvar", vec![name, value])
    }

    /// The value that an expression has now.
    pub(super) fn settle(&self, expr: Expr) -> Result<Expr, PlanError> {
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
