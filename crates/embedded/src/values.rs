//! SQL values as Rust types.

use tidewater_types::internal::local_part;
use tidewater_types::{Datum, Decimal, Duration, FieldType, Json, Time};

use crate::{Error, Row};

/// A value that does not fit the Rust type; [`Row`] adds the column's name.
#[derive(Debug)]
pub struct Mismatch {
    /// The value that was there.
    pub found: Datum,
    /// The type that was asked for.
    pub wanted: &'static str,
}

/// A Rust type that can be read from a column.
///
/// Numbers convert when nothing is lost, so the DECIMAL of `SUM(n)` is read as `i64`; all values are read as `String`.
/// NULL needs an `Option`.
pub trait FromValue: Sized {
    /// Reads a value of this SQL type.
    fn from_value(value: Datum, field_type: &FieldType) -> Result<Self, Mismatch>;
}

impl FromValue for Datum {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        Ok(value)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Datum, field_type: &FieldType) -> Result<Self, Mismatch> {
        if value.is_null() { Ok(None) } else { T::from_value(value, field_type).map(Some) }
    }
}

impl FromValue for bool {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Int(number) => Ok(number != 0),
            Datum::UInt(number) => Ok(number != 0),
            found => Err(Mismatch { found, wanted: "a bool" }),
        }
    }
}

/// The whole number that a value is, if it is one.
fn integer(value: &Datum) -> Option<i128> {
    match value {
        Datum::Int(number) => Some(i128::from(*number)),
        Datum::UInt(number) => Some(i128::from(*number)),
        Datum::Decimal(number) => {
            let whole = number.truncate(0);
            let rest = number.checked_sub(whole).ok()?;
            rest.is_zero().then(|| whole.to_i128()).flatten()
        }
        _ => None,
    }
}

macro_rules! integers {
    ($($rust:ty),* $(,)?) => {
        $(impl FromValue for $rust {
            fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
                let number = integer(&value).and_then(|number| Self::try_from(number).ok());
                number.ok_or(Mismatch { found: value, wanted: concat!("an ", stringify!($rust)) })
            }
        })*
    };
}

integers!(i8, i16, i32, i64, u8, u16, u32, u64);

impl FromValue for f64 {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Double(number) => Ok(number),
            Datum::Float(number) => Ok(Self::from(number)),
            Datum::Int(number) => Ok(number as Self),
            Datum::UInt(number) => Ok(number as Self),
            Datum::Decimal(number) => Ok(number.to_f64()),
            found => Err(Mismatch { found, wanted: "an f64" }),
        }
    }
}

impl FromValue for f32 {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Float(number) => Ok(number),
            found => Err(Mismatch { found, wanted: "an f32" }),
        }
    }
}

impl FromValue for Vec<u8> {
    fn from_value(value: Datum, field_type: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Bytes(bytes) if !field_type.is_vector() => Ok(bytes),
            Datum::Null => Err(Mismatch { found: value, wanted: "a Vec<u8>" }),
            value => {
                let mut text = Self::new();
                field_type.write_text(&value, &mut text);
                Ok(text)
            }
        }
    }
}

impl FromValue for String {
    fn from_value(value: Datum, field_type: &FieldType) -> Result<Self, Mismatch> {
        let wanted = "a String";
        let bytes = Vec::from_value(value, field_type).map_err(|error| Mismatch { wanted, ..error })?;
        Self::from_utf8(bytes)
            .map_err(|error| Mismatch { found: Datum::Bytes(error.into_bytes()), wanted: "UTF-8 text" })
    }
}

impl FromValue for Decimal {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Decimal(number) => Ok(number),
            Datum::Int(number) => Ok(Self::from_i64(number)),
            Datum::UInt(number) => Ok(Self::from_u64(number)),
            found => Err(Mismatch { found, wanted: "a Decimal" }),
        }
    }
}

macro_rules! exactly {
    ($($rust:ident => $wanted:literal),* $(,)?) => {
        $(impl FromValue for $rust {
            fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
                match value {
                    Datum::$rust(value) => Ok(value),
                    found => Err(Mismatch { found, wanted: $wanted }),
                }
            }
        })*
    };
}

impl FromValue for Time {
    fn from_value(value: Datum, _: &FieldType) -> Result<Self, Mismatch> {
        match value {
            Datum::Time(time) => Ok(local_part(time)),
            found => Err(Mismatch { found, wanted: "a Time" }),
        }
    }
}

exactly!(Duration => "a Duration", Json => "a Json");

/// A Rust type that can be read from a whole row: a tuple with a member for each column, or the type of the only
/// column.
pub trait FromRow: Sized {
    /// Reads a row.
    fn from_row(row: &Row) -> Result<Self, Error>;
}

impl<T: FromValue> FromRow for T {
    fn from_row(row: &Row) -> Result<Self, Error> {
        row.expect_columns(1)?;
        row.column(0)
    }
}

macro_rules! tuples {
    ($count:literal: $($name:ident $index:literal)+) => {
        impl<$($name: FromValue),+> FromRow for ($($name,)+) {
            fn from_row(row: &Row) -> Result<Self, Error> {
                row.expect_columns($count)?;
                Ok(($(row.column::<$name>($index)?,)+))
            }
        }
    };
}

tuples!(1: A 0);
tuples!(2: A 0 B 1);
tuples!(3: A 0 B 1 C 2);
tuples!(4: A 0 B 1 C 2 D 3);
tuples!(5: A 0 B 1 C 2 D 3 E 4);
tuples!(6: A 0 B 1 C 2 D 3 E 4 F 5);
tuples!(7: A 0 B 1 C 2 D 3 E 4 F 5 G 6);
tuples!(8: A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7);
tuples!(9: A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8);
tuples!(10: A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9);
tuples!(11: A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9 K 10);
tuples!(12: A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9 K 10 L 11);
