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
    /// Assigned a value that does not depend on their own.
    replaced: BTreeSet<String>,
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
                "setvar" => {
                    let (name, value) = (variable_name(&call.args), deeper(|| Self::of(&call.args)));
                    self.replaced.extend(name.clone().filter(|name| !value.read.contains(name)));
                    self.replaced.extend(value.replaced);
                    self.assigned.extend(name.into_iter().chain(value.assigned));
                    self.read.extend(value.read);
                }
                _ => deeper(|| self.add(&call.args)),
            }
        }
    }

    /// Whether the expressions use no variable.
    pub fn is_empty(&self) -> bool {
        self.read.is_empty() && self.assigned.is_empty()
    }

    /// Whether the filter with these variables must alternate with `list`, because one assigns what the other uses.
    pub fn alternates_with(&self, list: &Self) -> bool {
        let is_shared = !self.assigned.is_disjoint(&list.read)
            || !self.read.is_disjoint(&list.assigned)
            || !self.assigned.is_disjoint(&list.assigned);
        // `SELECT @n := @n + 1 ... WHERE (@n := 0) = 0` initializes a counter: MySQL evaluates constants only once.
        is_shared && self.replaced.is_disjoint(&list.assigned)
    }
}
