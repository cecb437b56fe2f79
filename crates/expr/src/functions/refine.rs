//! Constants that are compared with a number take its type where that changes no result. The comparison then needs no
//! cast of the other side, and an index can serve it. Drivers send numbers as text (PDO) or as doubles (JavaScript).

use tidewater_types::{Datum, Decimal, Duration, EvalType, FieldType, TypeCode};

use super::compare::{Op, varies};
use crate::expr::Expr;

/// Decimals of so many digits have a double of their own.
const DOUBLE_DIGITS: i32 = 15;

/// The constant of `other op constant` as an integer or a decimal: `int_column < 1.5` is `int_column < 2`.
pub(super) fn refined(other: &Expr, op: Op, constant: &Expr) -> Option<Expr> {
    let Expr::Literal { value, field_type } = constant else { return None };
    let to = other.field_type_ref();
    let is_column = |code| to.code == code && matches!(other, Expr::Column(_) | Expr::Correlated { .. });
    match field_type.eval_type() {
        // A hexadecimal literal: its bytes are a number, not its digits.
        EvalType::String if field_type.is_unsigned() => {
            (to.is_integer() && field_type.is_string() && matches!(value, Datum::Bytes(_)))
                .then(|| crate::hex_as_number(constant.clone()))
        }
        // MySQL converts the constant as if it were stored in the column, which may round it.
        EvalType::Decimal | EvalType::Real | EvalType::String if is_column(TypeCode::Year) => {
            // As a string, zero is the year 2000 unless it has four characters.
            let is_short_text =
                matches!(value, Datum::Bytes(text) if text.len() != 4 && text.contains(&b'0'));
            match exact(value)?.to_i64()? {
                0 if is_short_text => Some(Expr::int(2000)),
                year => (year > 0).then(|| Expr::int(year)),
            }
        }
        EvalType::Decimal | EvalType::String | EvalType::DateTime if is_column(TypeCode::Duration) => {
            // Only a cast can convert an offset to the session's zone.
            let text = Some(value.to_string()).filter(|text| !super::ends_with_offset(text.as_bytes()))?;
            let parsed =
                Duration::parse(&text, to.fsp()).ok().filter(|own| !own.truncated && !own.clamped)?;
            Some(Expr::literal(Datum::Duration(parsed.duration), FieldType::duration(to.fsp()).not_null()))
        }
        EvalType::Decimal | EvalType::Real | EvalType::String if to.is_integer() && varies(other) => {
            let exact = exact(value)?;
            // As a double, a number just outside the range of BIGINT would equal the values at the end of the range.
            let needs_all_digits =
                field_type.is_string() && exact.abs().to_f64() >= 10_f64.powi(DOUBLE_DIGITS);
            integer(exact, op, to).or_else(|| needs_all_digits.then(|| decimal(exact)))
        }
        EvalType::Real | EvalType::String if to.eval_type() == EvalType::Decimal && varies(other) => {
            // Several values of the column may be the same double.
            let limit = 10_f64.powi(DOUBLE_DIGITS - to.decimals);
            let is_too_long = matches!(value, Datum::Double(value) if value.abs() >= limit);
            exact(value).filter(|_| !is_too_long).map(decimal)
        }
        _ => None,
    }
}

/// The arguments of IN with their constants refined; `None` if none is.
pub(super) fn refined_list(args: &[Expr]) -> Option<Vec<Expr>> {
    let (operand, items) = args.split_first()?;
    let refine = |item: &Expr| refined(operand, Op::Eq, item);
    items.iter().find_map(refine)?;
    let items = items.iter().map(|item| refine(item).unwrap_or_else(|| item.clone()));
    Some(std::iter::once(operand.clone()).chain(items).collect())
}

fn decimal(exact: Decimal) -> Expr {
    Expr::literal(
        Datum::Decimal(exact),
        FieldType::decimal(tidewater_types::MAX_PRECISION, exact.scale()).not_null(),
    )
}

fn exact(value: &Datum) -> Option<Decimal> {
    match value {
        Datum::Decimal(value) => Some(*value),
        // A double that is too small for a decimal is not 0.
        Datum::Double(value) => Decimal::from_f64(*value).filter(|exact| exact.to_f64() == *value),
        Datum::Bytes(text) => {
            let read = tidewater_types::number::parse_decimal(text);
            (!read.truncated && !read.overflow).then_some(read.value)
        }
        _ => None,
    }
}

fn integer(exact: Decimal, op: Op, to: &FieldType) -> Option<Expr> {
    let whole = match op {
        _ if exact == exact.truncate(0) => exact,
        Op::Lt | Op::Ge => exact.ceil().ok()?,
        Op::Gt | Op::Le => exact.floor().ok()?,
        Op::Eq | Op::Ne | Op::NullEq => return None,
    };
    let (value, field_type) = if to.is_unsigned() && !whole.is_negative() {
        (Datum::UInt(whole.to_u64()?), FieldType::uint())
    } else {
        (Datum::Int(whole.to_i64()?), FieldType::int())
    };
    Some(Expr::Literal { value, field_type: field_type.not_null() })
}
