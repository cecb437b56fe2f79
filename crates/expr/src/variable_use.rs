//! The user variables that expressions read and assign.

use std::collections::BTreeSet;

use tidewater_types::deeper;

use crate::Expr;
use crate::functions::variable_name;

/// The lower-case names of the user variables in some expressions.
#[derive(Debug, Default)]
pub struct VariableUse {
    read: BTreeSet<String>,
    assigned: BTreeSet<String>,
}

impl VariableUse {
    /// Collects the variables of `exprs`.
    pub fn of(exprs: &[Expr]) -> Self {
        let mut found = Self::default();
        found.add(exprs);
        found
    }

    fn add(&mut self, exprs: &[Expr]) {
        for expr in exprs {
            let Expr::Function(call) = expr else { continue };
            match call.function.name {
                "getvar" => self.read.extend(variable_name(&call.args)),
                "setvar" => self.assigned.extend(variable_name(&call.args)),
                _ => {}
            }
            deeper(|| self.add(&call.args));
        }
    }

    /// Whether the expressions use no variable.
    pub fn is_empty(&self) -> bool {
        self.read.is_empty() && self.assigned.is_empty()
    }

    /// Whether the order of evaluation matters, because one side assigns a variable that the other uses.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        !self.assigned.is_disjoint(&other.read)
            || !self.read.is_disjoint(&other.assigned)
            || !self.assigned.is_disjoint(&other.assigned)
    }
}
