//! How the SQL mode of a session makes an expression differ from its index entries, which are computed without a mode.
//!
//! `registry_tests` checks these rules against every function.

use tidewater_expr::{Expr, FunctionCall, FunctionTraits};
use tidewater_types::internal::is_bytes;
use tidewater_types::{EvalType, FieldType, SqlMode, TypeCode, deeper};

use crate::rules::is_strict;

/// In ascending order of severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ModeEffect {
    /// The session computes the indexed value.
    Unchanged,
    /// The session computes the indexed value or NULL.
    MoreNulls,
    /// The session may compute any value.
    OtherValues,
}

impl ModeEffect {
    pub(super) fn of(expr: &Expr, mode: SqlMode) -> Self {
        let Expr::Function(call) = expr else { return Self::Unchanged };
        let of_args = call.args.iter().map(|arg| deeper(|| Self::of(arg, mode))).max();
        match of_args.unwrap_or(Self::Unchanged) {
            Self::MoreNulls if !passes_null_on(call.function.name) => Self::OtherValues,
            effect => effect.max(Self::of_call(call, mode)),
        }
    }

    fn of_call(call: &FunctionCall, mode: SqlMode) -> Self {
        let Some(first) = call.args.first().map(Expr::field_type_ref) else { return Self::Unchanged };
        let has_date = call.args.iter().any(|arg| arg.field_type_ref().is_time());
        let result = &call.field_type;
        let rejects_zeros = mode.intersects(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
        let accepts_invalid = mode.contains(SqlMode::ALLOW_INVALID_DATES);
        let is_varying_text = |arg: &Expr| arg.field_type_ref().is_string() && !arg.is_constant();
        let parses_times = || {
            call.function.traits.contains(FunctionTraits::PARSES_TIMES)
                && call.args.iter().any(is_varying_text)
        };
        match call.function.name {
            _ if mode.contains(SqlMode::TIME_TRUNCATE_FRACTIONAL) && may_round_seconds(call) => {
                Self::OtherValues
            }
            "str_to_date" if rejects_zeros && result.is_time() => Self::MoreNulls,
            // These do not read a date that the mode could accept.
            "str_to_date" | "column_value" => Self::Unchanged,
            "date" if mode.contains(SqlMode::NO_ZERO_IN_DATE) && first.code != TypeCode::Timestamp => {
                Self::MoreNulls
            }
            // Dates mixed with strings are compared as strings if the mode rejects the result.
            "greatest" | "least" if (rejects_zeros || accepts_invalid) && has_date && !result.is_time() => {
                Self::OtherValues
            }
            // Bytes that are not valid text.
            "cast" | "convert_using" if mode.is_strict() && is_bytes(first) && result.is_text() => {
                Self::MoreNulls
            }
            // It also reads numbers as dates.
            "timediff" if accepts_invalid => Self::OtherValues,
            _ if accepts_invalid && result.is_time() && !has_date => Self::OtherValues,
            _ if accepts_invalid && parses_times() => Self::OtherValues,
            _ => Self::Unchanged,
        }
    }
}

/// Whether a call may drop digits from a fraction of a second.
fn may_round_seconds(call: &FunctionCall) -> bool {
    let is_temporal = |own: &FieldType| matches!(own.eval_type(), EvalType::DateTime | EvalType::Duration);
    let mut types = call.args.iter().map(Expr::field_type_ref);
    let handles_times = call.function.traits.contains(FunctionTraits::PARSES_TIMES)
        || is_temporal(&call.field_type)
        || types.clone().any(is_temporal);
    let has_fraction = |own: &FieldType| if is_temporal(own) { own.fsp() > 0 } else { !own.is_integer() };
    handles_times && types.any(has_fraction)
}

fn passes_null_on(name: &str) -> bool {
    is_strict(name)
        || matches!(name, "column_value" | "convert_using" | "collate" | "str_to_date" | "date_format")
}
