//! The expressions that TiKV may evaluate for us.
//!
//! TiKV has a signature for most functions, but follows TiDB in their edge cases, evaluates every branch of `AND`,
//! `OR` and `CASE`, and has its own time zone database. So it receives only calls that give our result for every input,
//! and that can neither warn nor fail. Their results depend on no time zone and no `sql_mode`.

use tidewater_types::{Collation, Datum, EvalType, FieldType, TypeCode};

use super::public::{has_form, has_form_as_aggregate, is_null};
use crate::aggregate::{AggregateCall, AggregateFunction};
use crate::expr::{Expr, FunctionCall};

/// TiKV keeps 81 digits, in words of nine on each side of the point. A product of this length always fits.
const DECIMAL_DIGITS_MAX: i32 = 45;
/// A result with this scale may have been rounded.
const DECIMAL_SCALE_MAX: i32 = 30;

/// Whether TiKV evaluates the expression as we do. Parameters and outer columns count as the constants they will be.
pub fn is_public(expr: &Expr) -> bool {
    // The expression may be a key for sorting or grouping.
    has_form(expr) && is_exact(expr) && has_our_order(expr, expr.field_type_ref().collation)
}

/// Whether TiKV evaluates the aggregate's partial part as we do.
pub fn is_public_aggregate(call: &AggregateCall) -> bool {
    use AggregateFunction as F;
    has_form_as_aggregate(call)
        && is_exact(&call.args[0])
        && match (call.function, call.args[0].field_type_ref().eval_type()) {
            (F::Sum | F::Avg, arg) => matches!(arg, EvalType::Int | EvalType::Real | EvalType::Decimal),
            (F::BitAnd | F::BitOr | F::BitXor, arg) => arg == EvalType::Int,
            (F::Min | F::Max, _) => is_public(&call.args[0]),
            _ => true,
        }
}

/// TiKV's `utf8mb4_0900_ai_ci` has other weights for 891 characters, such as the variation selectors from U+E0100 on,
/// and its table ends one short of U+2CEA1. The weights of its other public collations are ours.
fn has_our_order(operand: &Expr, collation: Collation) -> bool {
    !operand.field_type_ref().is_string() || collation != Collation::Utf8mb4_0900AiCi
}

fn is_exact(expr: &Expr) -> bool {
    match expr {
        Expr::Function(call) => {
            is_exact_type(&call.field_type) && is_exact_call(call) && call.args.iter().all(is_exact)
        }
        _ => is_null(expr) || is_exact_type(expr.field_type_ref()),
    }
}

fn is_exact_type(field_type: &FieldType) -> bool {
    !matches!(field_type.code, TypeCode::Timestamp | TypeCode::Json | TypeCode::Geometry)
}

fn is_exact_call(call: &FunctionCall) -> bool {
    let (args, result) = (&call.args[..], &call.field_type);
    let is_ordered = args.iter().all(|arg| has_our_order(arg, call.collation));
    match call.function.name {
        "lt" | "le" | "gt" | "ge" | "eq" | "ne" | "nulleq" => is_ordered,
        "and" | "or" | "xor" | "not" | "isnull" | "is_not_null" | "istrue" | "isfalse" => true,
        "bitand" | "bitor" | "bitxor" | "year" | "month" | "dayofmonth" => true,
        // TiKV keys the list by the bits of its integers, and remembers one sign for each.
        "in" => is_ordered && have_one_sign(&args[1..], None),
        "like" => is_exact_like(call),
        "ifnull" | "coalesce" => have_one_sign(args, Some(result)),
        "if" => have_one_sign(&args[1..], Some(result)),
        "case" => {
            let otherwise = args.last().filter(|_| args.len() % 2 == 1);
            have_one_sign(args.iter().skip(1).step_by(2).chain(otherwise), Some(result))
        }
        "plus" | "minus" | "mul" => match result.eval_type() {
            EvalType::Int => {
                !result.is_unsigned()
                    && args.iter().all(|arg| !arg.field_type_ref().is_unsigned())
                    && largest_result(call).is_some_and(|largest| i64::try_from(largest).is_ok())
            }
            EvalType::Decimal => {
                (1..=DECIMAL_DIGITS_MAX).contains(&result.length)
                    && (0..DECIMAL_SCALE_MAX).contains(&result.decimals)
            }
            _ => false,
        },
        "cast" => is_widening(&args[0], result),
        _ => false,
    }
}

/// Whether all integers among the values, and the result if there is one, are signed, or all unsigned.
fn have_one_sign<'e>(values: impl IntoIterator<Item = &'e Expr>, result: Option<&'e FieldType>) -> bool {
    let types = values.into_iter().filter(|value| !is_null(value)).map(Expr::field_type_ref).chain(result);
    let mut signs = types.filter(|each| each.eval_type() == EvalType::Int).map(FieldType::is_unsigned);
    signs.next().is_none_or(|first| signs.all(|sign| sign == first))
}

/// TiKV's releases disagree on how `LIKE` matches under other collations, and on an escape that is a wildcard.
fn is_exact_like(call: &FunctionCall) -> bool {
    let is_plain = |collation: Collation| match call.collation {
        Collation::Binary => collation == Collation::Binary,
        _ => matches!(collation.id(), 46 | 65 | 83 | 309),
    };
    let is_wildcard = |escape: &Expr| match escape {
        Expr::Literal { value: Datum::Bytes(text), .. } => matches!(text[..], [b'%' | b'_']),
        _ => false,
    };
    is_plain(call.collation)
        && is_plain(call.args[0].field_type_ref().collation)
        && (call.args[1].field_type_ref().collation == Collation::Binary)
            == (call.collation == Collation::Binary)
        && !call.args.get(2).is_some_and(is_wildcard)
}

/// Whether a cast between numbers keeps every value, or rounds it to the nearest double.
fn is_widening(arg: &Expr, to: &FieldType) -> bool {
    let from = arg.field_type_ref();
    if to.is_unsigned() && !from.is_unsigned() {
        return false;
    }
    let holds = |whole_digits: i32, scale: i32| {
        scale >= 0 && to.decimals >= scale && to.length - to.decimals >= whole_digits
    };
    match (from.eval_type(), to.code) {
        (EvalType::Int | EvalType::Real | EvalType::Decimal, TypeCode::Double) => {
            !(0..=DECIMAL_SCALE_MAX).contains(&to.decimals)
        }
        (EvalType::Int, TypeCode::NewDecimal) => holds(largest(arg).max(1).ilog10() as i32 + 1, 0),
        (EvalType::Decimal, TypeCode::NewDecimal) => {
            from.length > 0 && holds(from.length - from.decimals, from.decimals)
        }
        _ => false,
    }
}

/// An upper bound of the absolute value of an integer expression.
fn largest(expr: &Expr) -> u64 {
    let field_type = expr.field_type_ref();
    let any = if field_type.is_unsigned() { u64::MAX } else { i64::MIN.unsigned_abs() };
    match expr {
        Expr::Literal { value: Datum::Int(value), .. } if !field_type.is_unsigned() => value.unsigned_abs(),
        Expr::Literal { value: Datum::UInt(value), .. } => *value,
        Expr::Column(_) if field_type.is_integer() => {
            field_type.integer_max().max(field_type.integer_min().unsigned_abs())
        }
        Expr::Function(call) => largest_result(call).unwrap_or(any),
        _ => any,
    }
}

fn largest_result(call: &FunctionCall) -> Option<u64> {
    match (call.function.name, &call.args[..]) {
        ("plus" | "minus", [left, right]) => largest(left).checked_add(largest(right)),
        ("mul", [left, right]) => largest(left).checked_mul(largest(right)),
        _ => None,
    }
}
