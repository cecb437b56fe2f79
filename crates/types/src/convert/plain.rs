//! The short way for values that fit their columns as they are written: nearly all fields of files and dumps.
//!
//! HOT: once per value. Whatever could need rounding, a warning or an error is left to the general conversion.

use crate::{Datum, Decimal, FieldType, Time, TypeCode};

/// So many digits fit an `i64`.
const DIGITS_MAX: usize = 18;

/// What the general conversion would store, if that is plain to see.
#[inline]
pub(super) fn convert(value: &Datum, from: Option<&FieldType>, to: &FieldType) -> Option<Datum> {
    use TypeCode as T;
    match (value, to.code) {
        (Datum::Int(number), T::Tiny | T::Short | T::Int24 | T::Long | T::LongLong) => integer(*number, to),
        (Datum::UInt(number), T::LongLong) if to.is_unsigned() => Some(Datum::UInt(*number)),
        (Datum::Bytes(text), T::VarChar) => ascii(text, to),
        (Datum::Bytes(text), code) if from.is_none_or(FieldType::is_text) => match code {
            T::Tiny | T::Short | T::Int24 | T::Long | T::LongLong => integer(scaled(text, 0)?, to),
            T::NewDecimal => decimal(text, to),
            T::Date => date(text),
            T::String if !text.ends_with(b" ") => ascii(text, to),
            _ => None,
        },
        _ => None,
    }
}

fn integer(number: i64, to: &FieldType) -> Option<Datum> {
    let fits = (i128::from(to.integer_min())..=i128::from(to.integer_max())).contains(&i128::from(number));
    fits.then(|| if to.is_unsigned() { Datum::UInt(number as u64) } else { Datum::Int(number) })
}

fn ascii(text: &[u8], to: &FieldType) -> Option<Datum> {
    let fits = to.length < 0 || text.len() <= to.length as usize;
    (fits && to.is_text() && !to.charset().is_wide() && text.is_ascii()).then(|| Datum::Bytes(text.to_vec()))
}

fn decimal(text: &[u8], to: &FieldType) -> Option<Datum> {
    let (precision, scale) = (u8::try_from(to.length).ok()?, u8::try_from(to.decimals).ok()?);
    let digits = scaled(text, usize::from(scale))?;
    let limit = 10i64.pow(u32::from(precision).min(DIGITS_MAX as u32));
    let fits = precision >= scale.max(1) && digits.abs() < limit && (digits >= 0 || !to.is_unsigned());
    fits.then(|| Datum::Decimal(Decimal::from_i128(i128::from(digits), scale)))
}

/// `-12.5` times ten to the `scale`, if it has no more digits behind its point.
fn scaled(text: &[u8], scale: usize) -> Option<i64> {
    let (sign, text) = text.strip_prefix(b"-").map_or((1, text), |rest| (-1, rest));
    let point = text.iter().position(|byte| *byte == b'.');
    let (whole, fraction) = point.map_or((text, &[][..]), |point| (&text[..point], &text[point + 1..]));
    if whole.is_empty() || whole.len() + scale > DIGITS_MAX || fraction.len() > scale {
        return None;
    }
    let zeros = 10i64.pow((scale - fraction.len()) as u32);
    Some(sign * append_digits(append_digits(0, whole)?, fraction)? * zeros)
}

fn append_digits(number: i64, digits: &[u8]) -> Option<i64> {
    digits.iter().try_fold(number, |number, digit| {
        digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0'))
    })
}

/// `2024-02-29`: a day of the calendar, which every mode takes.
fn date(text: &[u8]) -> Option<Datum> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let part = |digits| append_digits(0, digits).filter(|part| *part > 0).map(|part| part as u32);
    let date = Time::from_parts(part(&text[..4])?, part(&text[5..7])?, part(&text[8..])?, 0, 0, 0, 0)?;
    date.check(crate::SqlMode::DEFAULT).ok().map(Datum::Time)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{ConvertContext, convert_generally};
    use super::*;
    use crate::TypeFlags;

    fn types() -> Vec<FieldType> {
        let of = |code, length, decimals| FieldType { length, decimals, ..FieldType::new(code) };
        let signed =
            [TypeCode::Tiny, TypeCode::Long, TypeCode::LongLong].map(FieldType::new).into_iter().chain(
                [(1, 0), (2, 2), (5, 2), (18, 0), (20, 4), (40, 20)]
                    .map(|(length, decimals)| of(TypeCode::NewDecimal, length, decimals)),
            );
        let unsigned = signed.clone().map(|to| FieldType { flags: to.flags | TypeFlags::UNSIGNED, ..to });
        let fixed = FieldType { code: TypeCode::String, ..FieldType::varchar(4) };
        signed.chain(unsigned).chain([FieldType::new(TypeCode::Date), FieldType::varchar(4), fixed]).collect()
    }

    #[test]
    fn the_usual_values_take_it() {
        let taken = |text: &str| types().iter().filter_map(|to| convert(&text.into(), None, to)).count();
        assert_eq!(["7", "-1.25", "2024-02-29", "2023-02-29", "1e2", "a "].map(taken), [16, 2, 1, 0, 2, 1]);
    }

    proptest! {
        #[test]
        fn it_stores_what_the_general_conversion_stores(
            text in r"-?[0-9]{0,4}(\.[0-9]{0,3})?|-?[0-9]{16,20}|[0-2]0[0-9]{2}-[01][0-9]-[0-3][0-9]|[-+.0-9e a]{0,5}",
            number in prop_oneof![-300..300i64, any::<i64>()],
        ) {
            let ctx = ConvertContext::default();
            for (value, to) in types().iter().flat_map(|to| [(Datum::from(&*text), to), (Datum::Int(number), to)]) {
                if let Some(plain) = convert(&value, None, to) {
                    let general = convert_generally(&value, None, to, &ctx);
                    prop_assert_eq!(format!("{general:?}"), format!("Ok({plain:?})"), "{:?} to {:?}", value, to);
                }
            }
            prop_assert_eq!(ctx.warnings.count(), 0);
        }
    }
}
