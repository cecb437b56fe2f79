//! Evaluates the expressions of a loop without setting up a query in each iteration.
//!
//! Only a statement or a stored function can change the settings of a session. Until one runs, an expression of nothing
//! but variables can keep the plan and the context of its last evaluation.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_chunk::{Chunk, datum_at};
use tidewater_expr::internal::Dependencies;
use tidewater_expr::{EvalContext, Expr};
use tidewater_planner::PhysicalPlan;
use tidewater_statement::WarningList;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::context::Statement;
use crate::error::from_expr;
use crate::planned::Planned;
use crate::prepared::Parameter;

/// `SELECT expr` that needs no operators.
pub(crate) struct Formula {
    planned: Planned,
    context: Statement,
}

impl Formula {
    /// The expression of a plan, if it reads no table and never waits.
    pub(crate) fn expr_of(planned: &Planned) -> Option<&Expr> {
        let PhysicalPlan::Projection(node) = &*planned.plan.root else { return None };
        let PhysicalPlan::TableDual(dual) = &*node.child else { return None };
        let is_plain = !planned.plan.traits.may_wait && dual.count == 1 && dual.base.schema.is_empty();
        node.exprs.first().filter(|_| is_plain)
    }

    pub(crate) fn new(planned: Planned, context: Statement) -> Self {
        Self { planned, context }
    }

    pub(crate) fn value(&self) -> Result<Parameter, SqlError> {
        let expr = Self::expr_of(&self.planned).expect("a formula is made of such a plan");
        let values =
            expr.eval(&self.context.eval, &Chunk::rows_only(1)).map_err(|error| from_expr(&error))?;
        let field_type =
            self.planned.fields.first().map_or_else(FieldType::null, |field| field.field_type.clone());
        Ok(Parameter { value: datum_at(&values, 0, expr.field_type_ref()), field_type })
    }

    /// Whether its value depends only on its parameters and on settings.
    fn is_reusable(&self) -> bool {
        let is_pure = |expr: &Expr| {
            Dependencies::STORE_SETTINGS.contains(Dependencies::of(expr))
                && !expr.contains(&Expr::is_implicit_parameter)
        };
        self.planned.suits_all_values && Self::expr_of(&self.planned).is_some_and(is_pure)
    }

    /// Keeps no copy of a variable, which may be large.
    fn clear_parameters(&mut self) {
        Arc::make_mut(&mut self.context.eval.params).fill(Datum::Null);
    }
}

/// The formulas of one run of a program, by their addresses.
#[derive(Default)]
pub(super) struct Formulas {
    known: BTreeMap<usize, Formula>,
    /// The program has jumped back since its last statement.
    is_in_loop: bool,
}

impl Formulas {
    /// Returns `None` unless the instruction has a formula for variables of these types. It reads those of `numbers`.
    pub(super) fn evaluate(
        &mut self,
        address: usize,
        numbers: &[usize],
        variables: &[Parameter],
        warnings: &WarningList,
    ) -> Option<Result<Parameter, SqlError>> {
        let formula = self.known.get_mut(&address)?;
        let Statement { eval: EvalContext { params, warnings: own, .. }, param_types, .. } =
            &mut formula.context;
        // The operand of CASE has the type of its last value.
        if numbers.iter().any(|&number| variables[number].field_type != param_types[number]) {
            return None;
        }
        let values = Arc::make_mut(params);
        numbers.iter().for_each(|&number| values[number] = variables[number].value.clone());
        *own = warnings.shared();
        let value = formula.value();
        formula.clear_parameters();
        Some(value)
    }

    /// Notes how an instruction was evaluated. Without a formula, it may have called a stored function.
    pub(super) fn note(&mut self, address: usize, formula: Option<Formula>) {
        match formula {
            Some(mut formula) if self.is_in_loop && formula.is_reusable() => {
                formula.clear_parameters();
                self.known.insert(address, formula);
            }
            Some(_) => {}
            None => self.forget(),
        }
    }

    pub(super) fn note_jump_back(&mut self) {
        self.is_in_loop = true;
    }

    /// Must be called whenever settings may change.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }
}
