//! When equal values may stand in for each other.
//!
//! Equal is not identical. Under a collation, 'a', 'A' and 'a ' can be one value to a key, a group or a join, and
//! three to `LENGTH`, `LIKE` or a comparison in another collation. The same holds for 0.0 and -0.0, and for JSON's 1
//! and 1.0. A value also depends on its type: 7 is '0007' in a `ZEROFILL` column.
//!
//! Every rewrite that relies on an equality asks this module:
//!
//! | Question | Function |
//! | --- | --- |
//! | May one value of a group represent the others? | [`equal_is_identical`] |
//! | May a condition be applied before grouping? | [`keeps_groups_whole`] |
//! | Does `=` match at most one value of a key? | [`matches_one_value`] |
//! | May a column replace another in a comparison? | [`equal_columns`] |
//! | May an expression replace one of another type? | [`is_same_form`] |
//! | Are two constants interchangeable? | [`is_same_constant`] |

use std::collections::BTreeMap;

use tidewater_expr::internal::{cast_to_collation, forced_cast, is_boolean};
use tidewater_expr::{ColumnRef, EvalContext, Expr, FunctionCall, build_cast};
use tidewater_types::{Collation, Datum, EvalType, FieldType, TypeCode, TypeFlags, deeper};

use crate::expr_tools::same;

/// Whether no expression can distinguish two equal values of this type.
pub(crate) fn equal_is_identical(field_type: &FieldType) -> bool {
    match field_type.eval_type() {
        // All decimals of one type have the same scale.
        EvalType::Int | EvalType::Decimal | EvalType::DateTime | EvalType::Duration => true,
        EvalType::String => field_type.collation.is_binary_comparable(),
        EvalType::Real | EvalType::Json => false,
    }
}

/// Whether a comparison treats the values of an operand as its keys and groups do. Conversions to another type are
/// explicit casts, so only the collation can differ.
pub(crate) fn compares_as_grouped(comparison: &FunctionCall, operand: &Expr) -> bool {
    let own = operand.field_type_ref();
    !own.is_string() || own.collation == comparison.collation
}

/// Whether `equality`, a comparison of `key` with `value`, holds for at most one group of `key` per value.
pub(crate) fn matches_one_value(equality: &FunctionCall, key: &Expr, value: &Expr) -> bool {
    let is_instant = |side: &Expr| side.field_type_ref().code == TypeCode::Timestamp;
    // Two instants have the same local time when clocks are set back.
    compares_as_grouped(equality, key) && (!is_instant(key) || is_instant(value)) && value.is_deterministic()
}

/// Like [`matches_one_value`], for a plan that is used only in the session's time zone.
pub(crate) fn matches_one_value_in_zone(
    equality: &FunctionCall,
    key: &Expr,
    value: &Expr,
    ctx: &EvalContext,
) -> bool {
    matches_one_value(equality, key, value) || (has_unique_local_time(key, ctx) && value.is_deterministic())
}

/// Whether the expression is a TIMESTAMP in a zone whose clocks are never set, so that a local time is one instant.
pub(crate) fn has_unique_local_time(expr: &Expr, ctx: &EvalContext) -> bool {
    expr.field_type_ref().code == TypeCode::Timestamp && ctx.time_zone().has_one_offset()
}

/// Whether a condition has the same value for all rows whose `keys` are equal.
pub(crate) fn keeps_groups_whole(condition: &Expr, keys: &[Expr]) -> bool {
    let is_key = |expr: &Expr| keys.iter().any(|key| same(key, expr)) && expr.is_deterministic();
    if equal_is_identical(condition.field_type_ref()) && is_key(condition) {
        return true;
    }
    match condition {
        Expr::Column(_) => false,
        Expr::Function(call) => {
            let is_constant_in_group = |(position, arg): (usize, &Expr)| {
                (ignores_spelling(call, position) && is_key(arg)) || deeper(|| keeps_groups_whole(arg, keys))
            };
            call.function.is_deterministic() && call.args.iter().enumerate().all(is_constant_in_group)
        }
        Expr::Literal { .. } | Expr::Parameter { .. } | Expr::Correlated { .. } => true,
    }
}

/// Whether a call has the same result for all equal values of the argument at `position`.
fn ignores_spelling(call: &FunctionCall, position: usize) -> bool {
    match call.function.name {
        "isnull" | "is_not_null" => true,
        "eq" | "ne" | "lt" | "le" | "gt" | "ge" | "in" | "nulleq" => {
            compares_as_grouped(call, &call.args[position])
        }
        // Under a `_bin` collation, equal strings differ only in trailing spaces.
        "like" => {
            position == 0
                && call.collation.is_bin()
                && compares_as_grouped(call, &call.args[0])
                && matches!(&call.args[1..], [Expr::Literal { value: Datum::Bytes(pattern), .. }]
                    if ignores_trailing_spaces(pattern))
        }
        _ => false,
    }
}

/// Whether the final `%` of a pattern is the only part of it that can match trailing spaces.
fn ignores_trailing_spaces(pattern: &[u8]) -> bool {
    matches!(pattern, [.., last, b'%'] if !b" _%\\".contains(last))
}

/// The classes of columns that the conditions make equal, by column ID. A comparison that holds for one member, in
/// its own collation, holds for all.
pub(crate) fn equal_columns<'e>(
    conditions: impl IntoIterator<Item = &'e Expr>,
) -> Vec<BTreeMap<u64, ColumnRef>> {
    let mut classes: Vec<BTreeMap<u64, ColumnRef>> = Vec::new();
    for [left, right] in conditions.into_iter().filter_map(equated_columns) {
        let mut class = BTreeMap::from([(left.unique_id, left.clone()), (right.unique_id, right.clone())]);
        classes.retain_mut(|other| {
            let is_apart = !other.contains_key(&left.unique_id) && !other.contains_key(&right.unique_id);
            if !is_apart {
                class.append(other);
            }
            is_apart
        });
        classes.push(class);
    }
    classes
}

/// The two columns that a condition puts into one class of [`equal_columns`].
pub(crate) fn equated_columns(condition: &Expr) -> Option<[&ColumnRef; 2]> {
    let call = condition.as_call("eq")?;
    let [Expr::Column(left), Expr::Column(right)] = &call.args[..] else { return None };
    let (one, other) = (&left.field_type, &right.field_type);
    let is_alike = (one.code == other.code || (one.is_integer() && other.is_integer()))
        && one.is_unsigned() == other.is_unsigned()
        && call.args.iter().all(|side| compares_as_grouped(call, side));
    is_alike.then_some([left, right])
}

/// Converts one side of a comparison to its collation. The side can then be grouped, looked up or compared again,
/// even with a constant, which loses its coercibility when it is folded.
pub(crate) fn in_collation(side: Expr, collation: Collation) -> Expr {
    let own = side.field_type_ref();
    if !own.is_string() || own.collation == collation {
        return side;
    }
    cast_to_collation(side, collation)
}

/// Whether every expression treats a value of one type like the same value of the other.
pub(crate) fn is_same_form(one: &FieldType, other: &FieldType) -> bool {
    // The number of digits or bytes to which the text of a value is padded.
    let padding = |own: &FieldType| match own.code {
        TypeCode::Bit => own.bit_bytes() as i32,
        TypeCode::Year => own.length,
        _ if own.flags.contains(TypeFlags::ZEROFILL) => own.length,
        _ => 0,
    };
    let is_geometry = |own: &FieldType| own.code == TypeCode::Geometry;
    let is_alike = match one.eval_type() {
        EvalType::String => {
            other.is_string()
                && (is_geometry(one), one.is_vector()) == (is_geometry(other), other.is_vector())
        }
        _ if one.is_integer() => other.is_integer() && one.is_unsigned() == other.is_unsigned(),
        EvalType::Real => (one.code, one.decimals) == (other.code, other.decimals),
        _ => {
            (one.code, one.decimals.max(0), &one.elements)
                == (other.code, other.decimals.max(0), &other.elements)
        }
    };
    is_alike
        && (!one.has_charset() || one.collation == other.collation)
        && (padding(one), is_boolean(one)) == (padding(other), is_boolean(other))
}

/// Like [`build_cast`], but omits the cast only if the expression has the [same form](is_same_form) as the type.
pub(crate) fn in_form_of(expr: Expr, to: &FieldType) -> Expr {
    let own = expr.field_type_ref();
    if (own.code, own.length) == (to.code, to.length) && is_same_form(own, to) {
        return expr;
    }
    let cast = build_cast(expr, to.clone());
    if is_same_form(cast.field_type_ref(), to) { cast } else { forced_cast(cast, to.clone()) }
}

/// Whether two literals are interchangeable. Values that compare as equal, such as 1.0 and 1.00, need not be.
pub(crate) fn is_same_constant(one: (&Datum, &FieldType), other: (&Datum, &FieldType)) -> bool {
    let is_identical = match (one.0, other.0) {
        (Datum::Double(one), Datum::Double(other)) => one.to_bits() == other.to_bits(),
        (Datum::Float(one), Datum::Float(other)) => one.to_bits() == other.to_bits(),
        (Datum::Json(one), Datum::Json(other)) => one.as_bytes() == other.as_bytes(),
        (one, other) => one == other,
    };
    // An unsigned string is a hexadecimal literal, which can be a number.
    is_identical
        && (one.1.code, one.1.is_unsigned()) == (other.1.code, other.1.is_unsigned())
        && is_same_form(one.1, other.1)
}

#[cfg(test)]
mod tests {
    use tidewater_expr::build_function;

    use super::*;

    fn call(name: &str, args: Vec<Expr>) -> Expr {
        build_function(name, args, &EvalContext::default()).unwrap()
    }

    #[test]
    fn only_patterns_that_ignore_padding_keep_groups_whole() {
        let key = Expr::column(0, FieldType::varchar(9).with_collation(Collation::Utf8mb4Bin), "k");
        for (pattern, is_whole) in [
            ("k%", true),
            ("%k%", true),
            ("k", false),
            ("k_", false),
            ("k_%", false),
            ("k %", false),
            ("k\\%", false),
        ] {
            let like = call("like", vec![key.clone(), Expr::string(pattern)]);
            assert_eq!(keeps_groups_whole(&like, std::slice::from_ref(&key)), is_whole, "{pattern}");
        }
    }

    #[test]
    fn functions_of_a_key_are_constant_only_if_its_values_are_identical() {
        for (field_type, is_whole) in [
            (FieldType::int(), true),
            (FieldType::decimal(6, 2), true),
            (FieldType::binary_string(), true),
            (FieldType::varchar(9), false),
            (FieldType::double(), false),
            (FieldType::json(), false),
        ] {
            let keys = [Expr::column(0, field_type, "k")];
            assert_eq!(keeps_groups_whole(&call("length", keys.to_vec()), &keys), is_whole, "{keys:?}");
            assert!(keeps_groups_whole(&call("isnull", keys.to_vec()), &keys));
        }
    }

    #[test]
    fn padding_and_truth_values_are_part_of_the_form() {
        let sized = |code, length| FieldType { length, ..FieldType::new(code) };
        let padded = |length| sized(TypeCode::Long, length).with_flags(TypeFlags::ZEROFILL);
        assert!(is_same_form(&sized(TypeCode::Tiny, 1), &FieldType::int()));
        assert!(is_same_form(&sized(TypeCode::Bit, 3), &sized(TypeCode::Bit, 8)));
        assert!(!is_same_form(&sized(TypeCode::Bit, 8), &sized(TypeCode::Bit, 9)));
        assert!(!is_same_form(&sized(TypeCode::LongLong, 1), &FieldType::int()));
        assert!(!is_same_form(&padded(4), &sized(TypeCode::Long, 4)));
        assert!(!is_same_form(&padded(4), &padded(5)));
        assert!(!is_same_form(&FieldType::decimal(6, 1), &FieldType::decimal(6, 2)));
    }
}
