//! The surroundings of a statement: for expressions, operators and the planner.

use std::sync::Arc;

use tidewater_expr::EvalContext;
use tidewater_tuning::StatementKey;
use tidewater_types::FieldType;

use crate::prepared::Parameter;

/// What a statement is executed with.
#[derive(Default)]
pub(crate) struct Arguments {
    /// The values of `?`, in order.
    pub(crate) values: Vec<Parameter>,
    /// What the plan cache knows the statement by.
    pub(crate) key: Option<StatementKey>,
}

/// The surroundings of a statement: what it is planned and run with.
#[derive(Clone)]
pub(crate) struct Statement {
    pub(crate) eval: EvalContext,
    pub(crate) param_types: Arc<[FieldType]>,
    /// Whether kept answers of stores may serve it: not with SQL_NO_CACHE.
    pub(crate) uses_result_cache: bool,
    pub(crate) key: Option<StatementKey>,
}

impl Statement {
    /// Returns copies of the values of `?`.
    pub(crate) fn parameters(&self) -> Vec<Parameter> {
        let pairs = self.eval.params.iter().cloned().zip(self.param_types.iter().cloned());
        pairs.map(|(value, field_type)| Parameter { value, field_type }).collect()
    }
}
