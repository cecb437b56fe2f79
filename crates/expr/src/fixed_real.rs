//! FLOAT(M,D) and DOUBLE(M,D): approximate numbers with a fixed number of digits after the point.
//!
//! What is computed from them and from exact numbers is shown with fixed digits, too, but is not rounded: its type has
//! `decimals` and no `length`. Two such numbers are equal if they are so in these digits, which is why
//! `price = 12.34` finds a FLOAT(7,2) and no FLOAT.

use tidewater_types::{Datum, EvalType, FieldType, MAX_SCALE, TypeCode, TypeFlags};

use crate::context::EvalContext;
use crate::dependencies::unrecorded;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{build_cast, build_function};

/// The most digits that a DOUBLE(M,D) may be declared with.
const LENGTH_MAX: i32 = 255;

/// The characters to which MySQL limits a FLOAT and a DOUBLE without fixed digits when they become strings.
const FLOAT_CHARS: usize = 12;
const DOUBLE_CHARS: usize = 23;

/// The length of the longest string that a value of this type converts to.
pub(crate) fn text_length(field_type: &FieldType) -> i32 {
    let digits = match field_type.decimals {
        decimals if !is_fixed(&decimals) => 0,
        _ if field_type.length >= 0 => field_type.length,
        decimals => f64::MAX_10_EXP + 1 + decimals,
    };
    // The sign and the point.
    (digits + 2).max(DOUBLE_CHARS as i32)
}

/// The value in scientific notation, if its usual text, of `length` characters, is too long for a string function.
pub(crate) fn shortened(value: &Datum, field_type: &FieldType, length: usize) -> Option<Vec<u8>> {
    if is_fixed(&field_type.decimals) || field_type.flags.contains(TypeFlags::ZEROFILL) {
        return None;
    }
    let (real, digits) = match *value {
        Datum::Float(real) if length > FLOAT_CHARS => (f64::from(real), f32::DIGITS as usize),
        Datum::Double(real) if length > DOUBLE_CHARS => (real, f64::DIGITS as usize + 2),
        _ => return None,
    };
    let rounded =
        |digits: usize| format!("{real:.digits$e}").parse::<f64>().ok().filter(|real| real.is_finite());
    let mut texts = (0..digits).rev().filter_map(rounded).map(|real| format!("{real:e}").into_bytes());
    texts.find(|text| text.len() <= DOUBLE_CHARS)
}

/// The digits after the point of a value in arithmetic, if they are fixed.
fn digits(field_type: &FieldType) -> Option<i32> {
    match field_type.eval_type() {
        _ if matches!(field_type.code, TypeCode::Enum | TypeCode::Set) => None,
        EvalType::Int => Some(0),
        EvalType::Decimal | EvalType::Real => Some(field_type.decimals).filter(is_fixed),
        EvalType::DateTime | EvalType::Duration => Some(i32::from(field_type.fsp())),
        EvalType::String | EvalType::Json => None,
    }
}

fn is_fixed(digits: &i32) -> bool {
    (0..=i32::from(MAX_SCALE)).contains(digits)
}

/// Whether a cast to this FLOAT or DOUBLE rounds to its digits.
pub(crate) fn rounds(to: &FieldType) -> bool {
    is_fixed(&to.decimals) && to.length > to.decimals
}

/// The value that MySQL stores in a DOUBLE(M,D), where `unit` is 10^D. It rounds the fraction separately, so the last
/// bit may differ from ours, and that bit decides whether a sum is displayed as 0.00 or -0.00.
pub(crate) fn as_stored_by_mysql(value: f64, unit: f64) -> f64 {
    let stored = value.floor() + ((value - value.floor()) * unit).round_ties_even() / unit;
    // A column of a derived table may have more digits than its type displays.
    if (stored - value).abs() <= f64::EPSILON * value.abs().max(1.0) { stored } else { value }
}

/// The DOUBLE that is computed from values of these types, with `more` digits than the one that has most.
pub(crate) fn computed_from<'t>(types: impl IntoIterator<Item = &'t FieldType>, more: u8) -> FieldType {
    let most = types.into_iter().try_fold(0, |most, own| Some(digits(own)?.max(most)));
    match most.map(|most| most + i32::from(more)).filter(is_fixed) {
        Some(decimals) => FieldType { length: -1, decimals, ..FieldType::double() },
        None => FieldType::double(),
    }
}

/// Makes the sides of a comparison of doubles equal where MySQL takes them for equal. A column stays as it is beside a
/// constant and beside a column of its own kind, so that an index can serve it.
pub(crate) fn align(sides: &mut [Expr]) {
    let decimals = computed_from(sides.iter().map(Expr::field_type_ref), 0).decimals;
    if !is_fixed(&decimals) {
        return;
    }
    let is_single = |side: &Expr| side.field_type_ref().code == TypeCode::Float;
    if let [single, constant @ Expr::Literal { .. }] | [constant @ Expr::Literal { .. }, single] = sides
        && is_single(single)
        && let Some(nearest) = nearest_single(constant, decimals)
    {
        *constant = nearest;
        return;
    }
    if sides.iter().all(is_single) {
        return;
    }
    for side in sides {
        let own = side.field_type_ref();
        if own.code == TypeCode::Float || (own.code == TypeCode::Double && own.length < 0) {
            let rounded = FieldType { length: LENGTH_MAX, decimals, ..FieldType::double() };
            *side = build_cast(std::mem::replace(side, Expr::null()), rounded);
        }
    }
}

/// In a condition, MySQL also lets a string or a DOUBLE equal a FLOAT(M,D) column: `price = '12.34'`.
///
/// The comparison must not have been evaluated yet.
pub fn align_in_condition(comparison: &mut Expr) {
    let Expr::Function(call) = comparison else { return };
    if !matches!(call.function.name, "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "nulleq") {
        return;
    }
    for (column, constant) in [(0, 1), (1, 0)] {
        if let Some(decimals) = single_digits(&call.args[column])
            && is_given(&call.args[constant])
            && let Ok(nearest) = unrecorded(|| nearest_single_of(&call.args[constant], decimals))
        {
            call.args[constant] = nearest;
        }
    }
}

/// The digits of a FLOAT(M,D) column that is converted to a DOUBLE without rounding.
fn single_digits(side: &Expr) -> Option<i32> {
    let cast = side.as_call("cast")?;
    let Some(column @ Expr::Column(_)) = cast.args.first() else { return None };
    let (from, to) = (column.field_type_ref(), &cast.field_type);
    (from.code == TypeCode::Float && is_fixed(&from.decimals) && to.code == TypeCode::Double && !rounds(to))
        .then_some(from.decimals)
}

/// Whether this is a literal or a parameter, as a DOUBLE.
fn is_given(side: &Expr) -> bool {
    let value = side.as_call("cast").and_then(|cast| cast.args.first());
    side.field_type_ref().code == TypeCode::Double
        && (matches!(side, Expr::Literal { .. }) || matches!(value.unwrap_or(side), Expr::Parameter { .. }))
}

/// An expression for the FLOAT that rounds to `value` at `decimals` places, or for `value` if there is none.
fn nearest_single_of(value: &Expr, decimals: i32) -> Result<Expr, ExprError> {
    // These functions of doubles depend on no setting.
    let ctx = EvalContext::default();
    let call = |name: &str, args: Vec<Expr>| build_function(name, args, &ctx);
    let limit = |own: f32| Expr::literal(Datum::Double(own.into()), FieldType::double().not_null());
    let bounded =
        call("least", vec![call("greatest", vec![value.clone(), limit(f32::MIN)])?, limit(f32::MAX)])?;
    let single = build_cast(build_cast(bounded, FieldType::float()), FieldType::double());
    let rounded =
        build_cast(single.clone(), FieldType { length: LENGTH_MAX, decimals, ..FieldType::double() });
    let is_equal = call("eq", vec![rounded, value.clone()])?;
    Ok(call("if", vec![is_equal, single, value.clone()])?.fold(&ctx))
}

/// An exact constant as the FLOAT that equals it in so many digits, if there is one.
fn nearest_single(constant: &Expr, decimals: i32) -> Option<Expr> {
    let exact = match constant {
        Expr::Literal { value: Datum::Decimal(value), .. } => value.to_f64(),
        Expr::Literal { value: Datum::Int(value), .. } => *value as f64,
        _ => return None,
    };
    let single = f64::from(exact as f32);
    let value = if (single - exact).abs() < 0.5 / 10_f64.powi(decimals) { single } else { exact };
    Some(Expr::literal(Datum::Double(value), FieldType::double().not_null()))
}
