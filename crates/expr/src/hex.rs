//! Hexadecimal and bit literals: `0xFF`, `x'41'`, `b'101'`.
//!
//! They are binary strings, and numbers wherever a number is wanted (`0xFF + 0` is 255). The binder marks their type
//! with MySQL's own mark, UNSIGNED at a string.

use tidewater_types::{Datum, EvalType, FieldType, TypeFlags};

use crate::expr::{Expr, FunctionCall};
use crate::infer::conversion;
use crate::registry::function;

/// Bytes of a number; a longer literal is the largest one.
const NUMBER_BYTES: usize = 8;

/// A hexadecimal or bit literal as the number it spells, and likewise a date that a function returns as text. Any
/// other expression is returned as it is.
pub fn hex_as_number(expr: Expr) -> Expr {
    match &expr {
        Expr::Literal { value: Datum::Bytes(bytes), field_type }
            if field_type.is_string() && field_type.is_unsigned() =>
        {
            let digits = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
            let number = if digits.len() > NUMBER_BYTES {
                u64::MAX
            } else {
                digits.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
            };
            // No bits at all are a zero that may become negative.
            if bytes.is_empty() {
                return Expr::int(0);
            }
            Expr::Literal {
                value: Datum::UInt(number),
                field_type: FieldType::uint().with_flags(field_type.flags & TypeFlags::NOT_NULL),
            }
        }
        Expr::Function(call) if returns_time_as_text(call) => {
            conversion("cast_temporal_number", expr, FieldType::double())
        }
        // MySQL's DAYNAME() is a number of its own where one is wanted: Monday is 0.
        Expr::Function(call) if call.function.name == "dayname" => match function("weekday") {
            Some(weekday) => {
                let mut call = call.clone();
                call.function = weekday;
                call.args.truncate(1);
                call.field_type = FieldType::int();
                Expr::Function(call)
            }
            None => expr,
        },
        _ => expr,
    }
}

fn returns_time_as_text(call: &FunctionCall) -> bool {
    call.field_type.is_string()
        && match call.function.name {
            "date_add" | "date_sub" | "addtime" | "subtime" => true,
            "greatest" | "least" => call.args.iter().any(|arg| arg.field_type_ref().is_time()),
            _ => false,
        }
}

/// The literal as a number where `wanted` is one.
pub(crate) fn hex_for(expr: Expr, wanted: EvalType) -> Expr {
    match wanted {
        EvalType::Int | EvalType::Real | EvalType::Decimal => hex_as_number(expr),
        _ => expr,
    }
}
