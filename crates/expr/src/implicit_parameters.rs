//! Functions such as `NOW()` in a plan that runs more than once.
//!
//! Their value is fixed for one statement, so they would be folded into the plan. As parameters they are instead
//! evaluated when the plan runs, and still yield key ranges and pushed-down filters. They are numbered downwards from
//! `usize::MAX`, by function and precision.

use tidewater_types::Datum;

use crate::context::EvalContext;
use crate::dependencies::unrecorded;
use crate::error::ExprError;
use crate::expr::Expr;

const FUNCTIONS: [&str; 8] =
    ["now", "utc_timestamp", "curdate", "utc_date", "curtime", "utc_time", "unix_timestamp", "found_rows"];
/// From 0 to 6 fractional digits.
const PRECISIONS: usize = 7;

impl Expr {
    /// Returns a parameter that stands for this call, if it reads the statement's time or `FOUND_ROWS()`.
    pub fn to_implicit_parameter(&self) -> Option<Self> {
        let Self::Function(call) = self else { return None };
        let function = FUNCTIONS.iter().position(|name| *name == call.function.name)?;
        let precision = match &call.args[..] {
            [] => 0,
            [Self::Literal { .. }] if call.function.name != "unix_timestamp" => {
                usize::from(call.field_type.fsp())
            }
            _ => return None,
        };
        let index = usize::MAX - function * PRECISIONS - precision;
        Some(Self::Parameter { index, field_type: call.field_type.clone() })
    }

    /// Whether this is a result of [`Self::to_implicit_parameter`].
    pub fn is_implicit_parameter(&self) -> bool {
        matches!(self, Self::Parameter { index, .. } if function_of(*index).is_some())
    }
}

/// The name and precision of the function behind a parameter.
pub(crate) fn function_of(index: usize) -> Option<(&'static str, usize)> {
    let number = usize::MAX - index;
    Some((*FUNCTIONS.get(number / PRECISIONS)?, number % PRECISIONS))
}

/// The value of a parameter of either kind.
pub(crate) fn parameter_value(index: usize, ctx: &EvalContext) -> Result<Datum, ExprError> {
    if let Some(value) = ctx.params.get(index) {
        return Ok(value.clone());
    }
    let (name, precision) = function_of(index).ok_or(ExprError::Unbound { what: "parameter", index })?;
    let args = if precision == 0 { Vec::new() } else { vec![Expr::int(precision as i64)] };
    // The planner treats it like any parameter: it uses the value for estimates, and does not keep it.
    unrecorded(|| crate::build_function(name, args, ctx)?.eval_datum(ctx))
}
