//! The types of results that are chosen from several operands, and the lengths of integers.
//!
//! The length of a stored integer is only a display width: `TINYINT(1)` holds 127, and `BIGINT(5)` any `BIGINT`. The
//! length of a computed integer limits its values, and decides the precision of a decimal that is derived from it.
//! [`value_type`] converts the first kind to the second.

use tidewater_types::internal::own_collation;
use tidewater_types::{
    Collation, Datum, EvalType, FieldType, GeometryKind, MAX_PRECISION, TypeCode, TypeFlags,
};

use crate::expr::Expr;
use crate::fixed_real::{self, rounds};
use crate::infer::text_length;

/// The length that MySQL declares for a BIGINT whose values it knows nothing about.
pub const WIDE_INTEGER_LENGTH: i32 = 21;

/// From narrow to wide.
const INTEGERS: [TypeCode; 5] =
    [TypeCode::Tiny, TypeCode::Short, TypeCode::Int24, TypeCode::Long, TypeCode::LongLong];

/// The flags that describe a stored column and not its values.
const COLUMN_FLAGS: TypeFlags = TypeFlags::PRI_KEY
    .union(TypeFlags::UNIQUE_KEY)
    .union(TypeFlags::MULTIPLE_KEY)
    .union(TypeFlags::AUTO_INCREMENT)
    .union(TypeFlags::ON_UPDATE_NOW)
    .union(TypeFlags::NO_DEFAULT_VALUE)
    .union(TypeFlags::ZEROFILL);

/// Whether this is the type of truth values, which JSON writes as `true` and `false`.
pub fn is_boolean(field_type: &FieldType) -> bool {
    field_type.code == TypeCode::LongLong && field_type.length == 1
}

/// The type of an expression, with a length that holds all its values if it is an integer.
pub fn value_type(expr: &Expr) -> FieldType {
    FieldType { length: value_length(expr), ..expr.field_type() }
}

fn value_length(expr: &Expr) -> i32 {
    let own = expr.field_type_ref();
    let digits = |magnitude: u64| magnitude.checked_ilog10().map_or(1, |log| log as i32 + 1);
    match expr {
        _ if own.code != TypeCode::LongLong => full_length(own),
        Expr::Literal { value: Datum::Int(0 | 1), .. } if is_boolean(own) => 1,
        Expr::Literal { value: Datum::Int(value), .. } => own.length.max(digits(value.unsigned_abs()) + 1),
        Expr::Literal { value: Datum::UInt(value), .. } => own.length.max(digits(*value)),
        Expr::Function(call) => match call.function.name {
            "plus" | "minus" | "mul" | "intdiv" | "mod" | "unaryminus" | "abs" | "if" | "case"
            | "case_value" | "ifnull" | "coalesce" | "nullif" | "greatest" | "least" => own.length,
            "cast" | "getvar" | "column_value" => full_length(own),
            _ if is_boolean(own) => 1,
            _ => full_length(own),
        },
        _ => full_length(own),
    }
}

/// The length that holds every value of a type, whatever its display width.
fn full_length(field_type: &FieldType) -> i32 {
    if !field_type.is_integer() {
        return field_type.length;
    }
    let digits = field_type.integer_max().ilog10() as i32 + 1;
    // MySQL counts one more digit for MEDIUMINT than it needs.
    let spare = i32::from(field_type.code == TypeCode::Int24 && !field_type.is_unsigned());
    field_type.length.max(digits + spare + i32::from(!field_type.is_unsigned()))
}

/// The most digits of an integer, YEAR or BIT of this type and length.
fn digits_in(field_type: &FieldType, length: i32) -> i32 {
    match field_type.code {
        TypeCode::Year => 4,
        TypeCode::Bit => length.clamp(1, 20),
        _ if field_type.is_integer() => {
            (length - i32::from(!field_type.is_unsigned())).clamp(1, MAX_PRECISION.into())
        }
        _ => 20,
    }
}

/// The most digits of an expression that is evaluated as an integer.
pub(crate) fn integer_digits(expr: &Expr) -> i32 {
    digits_in(expr.field_type_ref(), value_length(expr))
}

/// The same for a [`value_type`].
pub(crate) fn digits(field_type: &FieldType) -> i32 {
    digits_in(field_type, field_type.length)
}

/// A BIGINT with at most the given number of digits.
pub(crate) fn integer_of(digits: i32, is_unsigned: bool) -> FieldType {
    let length = digits.clamp(1, MAX_PRECISION.into()) + i32::from(!is_unsigned);
    not_boolean(FieldType { length, ..if is_unsigned { FieldType::uint() } else { FieldType::int() } })
}

/// The result of a function that passes a truth value on is an ordinary integer, which shows in JSON.
pub fn not_boolean(field_type: FieldType) -> FieldType {
    if is_boolean(&field_type) { FieldType { length: 2, ..field_type } } else { field_type }
}

/// The type of a result that is one value of a [`value_type`]. Members of an ENUM or SET become text.
pub fn as_result(field_type: FieldType) -> FieldType {
    if matches!(field_type.code, TypeCode::Enum | TypeCode::Set) {
        return merged_type(&[field_type]);
    }
    without_column_traits(field_type)
}

/// As [`as_result`], for a function that returns members as they are.
pub(crate) fn without_column_traits(mut field_type: FieldType) -> FieldType {
    field_type.flags.remove(COLUMN_FLAGS);
    not_boolean(field_type)
}

/// The type that holds the values of all these: results of CASE, IF, COALESCE, UNION.
pub fn common_type(types: &[&FieldType]) -> FieldType {
    let full = |own: &&FieldType| FieldType { length: full_length(own), ..(*own).clone() };
    merged_type(&types.iter().map(full).collect::<Vec<_>>())
}

/// As [`common_type`] for expressions, whose lengths may be less than those of their types.
pub(crate) fn common_type_of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> FieldType {
    merged_type(&exprs.into_iter().map(value_type).collect::<Vec<_>>())
}

/// As [`common_type`] for results of [`value_type`].
pub fn merged_type(types: &[FieldType]) -> FieldType {
    let known: Vec<&FieldType> = types.iter().filter(|own| own.code != TypeCode::Null).collect();
    let Some(first) = known.first() else { return FieldType::null() };
    let all = |test: &dyn Fn(&FieldType) -> bool| known.iter().all(|own| test(own));
    let mut merged = match () {
        () if all(&|own| own.is_vector() && own.elements == first.elements) => same_code(&known),
        () if known.iter().any(|own| own.is_vector()) => FieldType::vector(None),
        () if all(&|own| own.code == TypeCode::Geometry) && !all(&|own| own.elements == first.elements) => {
            FieldType::geometry(GeometryKind::Geometry, None)
        }
        () if known.iter().any(|own| own.has_charset()) => common_string(&known),
        () if all(&|own| own.code == first.code)
            && !first.is_integer()
            && first.code != TypeCode::NewDecimal =>
        {
            same_code(&known)
        }
        () if all(&is_integer_like) => common_integer(&known),
        () if all(&|own| is_integer_like(own) || own.eval_type() == EvalType::Decimal) => {
            common_decimal(&known)
        }
        () if all(&|own| {
            is_integer_like(own) || matches!(own.eval_type(), EvalType::Decimal | EvalType::Real)
        }) =>
        {
            common_real(&known)
        }
        () if all(&|own| own.is_time() || own.code == TypeCode::Duration) => {
            FieldType::datetime(known.iter().map(|own| own.fsp()).max().unwrap_or(0))
        }
        () => common_string(&known),
    };
    merged.flags.set(TypeFlags::NOT_NULL, known.len() == types.len() && all(&FieldType::is_not_null));
    without_column_traits(merged)
}

fn is_integer_like(field_type: &FieldType) -> bool {
    field_type.is_integer() || matches!(field_type.code, TypeCode::Year | TypeCode::Bit)
}

fn same_code(types: &[&FieldType]) -> FieldType {
    let mut merged = types[0].clone();
    for own in &types[1..] {
        // DOUBLE(M,D) needs room for the longest integer part and the longest fraction.
        let more = if rounds(&merged) && rounds(own) && own.eval_type() == EvalType::Real {
            own.decimals - merged.decimals
        } else {
            0
        };
        let longest = (merged.length + more.max(0)).max(own.length - more.min(0));
        merged.length = if merged.length < 0 || own.length < 0 { -1 } else { longest };
        merged.decimals =
            if merged.decimals < 0 || own.decimals < 0 { -1 } else { merged.decimals.max(own.decimals) };
    }
    merged
}

/// The widest of the types. An unsigned one needs the next wider type if the result is signed.
fn common_integer(types: &[&FieldType]) -> FieldType {
    let is_unsigned =
        |own: &FieldType| own.is_unsigned() || matches!(own.code, TypeCode::Bit | TypeCode::Year);
    let has_sign = !types.iter().all(|own| is_unsigned(own));
    let width = |own: &&FieldType| match own.code {
        // A year fits either kind of SMALLINT.
        TypeCode::Year => 1,
        code => {
            let position = INTEGERS.iter().position(|known| *known == code).unwrap_or(INTEGERS.len() - 1);
            position + usize::from(has_sign && is_unsigned(own))
        }
    };
    let Some(code) = INTEGERS.get(types.iter().map(width).max().unwrap_or(0)) else {
        return common_decimal(types);
    };
    let most = types.iter().map(|own| digits(own)).max().unwrap_or(1);
    // Eleven characters suggest an INT, which cannot hold an INT UNSIGNED.
    let exceeds_int = has_sign && types.iter().any(|own| own.code == TypeCode::Long && own.is_unsigned());
    FieldType { code: *code, ..integer_of(if exceeds_int { most.max(11) } else { most }, !has_sign) }
}

fn common_decimal(types: &[&FieldType]) -> FieldType {
    let (mut whole_digits, mut scale) = (0, 0);
    for own in types {
        let own_scale = if own.eval_type() == EvalType::Decimal { own.decimals.clamp(0, 30) } else { 0 };
        let precision = match own.eval_type() {
            EvalType::Decimal if own.length < 0 => MAX_PRECISION.into(),
            EvalType::Decimal => own.length,
            _ => digits(own),
        };
        whole_digits = whole_digits.max(precision - own_scale);
        scale = scale.max(own_scale);
    }
    FieldType::decimal((whole_digits + scale).clamp(1, MAX_PRECISION.into()) as u8, scale as u8)
}

fn common_real(types: &[&FieldType]) -> FieldType {
    // MySQL widens a FLOAT beside INT and after BIGINT, but not beside the other integer types.
    let keeps_float = |own: &&FieldType| {
        own.code == TypeCode::Float
            || (is_integer_like(own) && !matches!(own.code, TypeCode::Long | TypeCode::Bit))
    };
    let is_float = types[0].code != TypeCode::LongLong && types.iter().all(keeps_float);
    let code = if is_float { TypeCode::Float } else { TypeCode::Double };
    FieldType { code, ..fixed_real::computed_from(types.iter().copied(), 0) }
}

fn common_string(types: &[&FieldType]) -> FieldType {
    let claims: Vec<Collation> = types.iter().copied().filter_map(own_collation).collect();
    let collation = match claims.first() {
        None => Collation::default(),
        Some(first) if claims.iter().all(|own| own == first) => *first,
        Some(_) if claims.contains(&Collation::Binary) => Collation::Binary,
        Some(first) => claims.iter().copied().find(|own| !own.is_case_insensitive()).unwrap_or(*first),
    };
    let length_of = |own: &FieldType| {
        if collation == Collation::Binary { byte_length(own) } else { character_length(own) }
    };
    let length =
        types.iter().map(|own| length_of(own)).try_fold(0, |most, own| (own >= 0).then(|| own.max(most)));
    let merged = match types.iter().filter(|own| own.is_blob()).max_by_key(|own| own.length) {
        _ if types.iter().any(|own| own.code == TypeCode::Json) => FieldType::new(TypeCode::LongBlob),
        Some(blob) => {
            FieldType { length: blob.length.max(length.unwrap_or(-1)), ..FieldType::new(blob.code) }
        }
        None if types.iter().all(|own| own.code == TypeCode::String) => {
            FieldType { length: length.unwrap_or(-1), ..FieldType::new(TypeCode::String) }
        }
        None => FieldType::varchar(length.unwrap_or(-1)),
    };
    merged.with_collation(collation)
}

/// The characters of the longest text of a [`value_type`]; -1 if unknown.
pub fn character_length(field_type: &FieldType) -> i32 {
    if field_type.is_integer() { field_type.length } else { text_length(field_type) }
}

/// The same in bytes.
pub fn byte_length(field_type: &FieldType) -> i32 {
    match character_length(field_type) {
        length @ 0.. if field_type.has_charset() && !field_type.is_blob() => {
            length.saturating_mul(field_type.charset().max_bytes() as i32)
        }
        length => length,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn integer(code: TypeCode, length: i32, is_unsigned: bool) -> FieldType {
        let mut field_type = FieldType { length, ..FieldType::new(code) };
        field_type.flags.set(TypeFlags::UNSIGNED, is_unsigned);
        field_type
    }

    #[test]
    fn a_common_integer_holds_both_operands_whatever_their_display_widths() {
        let all =
            INTEGERS.iter().flat_map(|code| [false, true].map(|is_unsigned| integer(*code, 2, is_unsigned)));
        let all: Vec<_> = all.collect();
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let common = common_type(&[one, other]);
            let (least, greatest) =
                (one.integer_min().min(other.integer_min()), one.integer_max().max(other.integer_max()));
            let digits = if common.is_integer() {
                assert!(
                    common.integer_min() <= least && common.integer_max() >= greatest,
                    "{one:?} {other:?}"
                );
                digits_in(&common, common.length)
            } else {
                common.length
            };
            assert!(digits > greatest.ilog10() as i32, "{one:?} {other:?}");
        }
    }

    #[test]
    fn bytes_need_room_for_the_longest_characters() {
        let bytes = FieldType { length: 7, ..FieldType::binary_string() };
        assert_eq!(common_type(&[&FieldType::varchar(9), &bytes]).to_sql(), "varbinary(36)");
    }
}
