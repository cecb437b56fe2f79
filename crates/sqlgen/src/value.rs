//! Types of columns, and values worth trying for each: few, so that they meet, with those at which types end.

use rand::{Rng, RngExt};
use serde::{Deserialize, Serialize};

/// A value of a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// No value.
    Null,
    /// A whole number.
    Int(i64),
    /// Text, also for dates and decimals.
    Text(String),
}

impl Value {
    /// As it stands in a statement.
    pub fn literal(&self) -> String {
        match self {
            Self::Null => "NULL".to_owned(),
            Self::Int(value) => value.to_string(),
            Self::Text(text) => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''")),
        }
    }
}

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Int,
    Unsigned,
    Decimal,
    /// Text that is compared without case, or byte for byte.
    Text {
        ignores_case: bool,
    },
    Date,
    DateTime,
    Other(&'static OtherType),
}

/// A type that is only compared within Tidewater, because its details differ between servers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OtherType {
    pub(crate) class: Class,
    pub(crate) definition: &'static str,
    /// An expression that maps the number `?` to a value.
    pub(crate) series: &'static str,
    pub(crate) values: &'static [&'static str],
}

/// Which kinds an expression may stand beside without a conversion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Number,
    Text,
    Time,
}

const KINDS: &[Kind] = &[
    Kind::Int,
    Kind::Int,
    Kind::Unsigned,
    Kind::Decimal,
    Kind::Text { ignores_case: true },
    Kind::Text { ignores_case: false },
    Kind::Date,
    Kind::DateTime,
];

const INTS: &[i64] = &[-2_147_483_648, -7, -1, 0, 1, 2, 3, 5, 8, 100, 2_147_483_647];
pub(crate) const UNSIGNED: &[&str] = &["0", "1", "2", "3", "9223372036854775808", "18446744073709551615"];
pub(crate) const DECIMALS: &[&str] = &["-999.99", "-1.50", "0.00", "0.01", "1.00", "1.50", "2.00", "999.99"];
pub(crate) const TEXTS: &[&str] =
    &["", "a", "A", "b", "b ", "ab", "Ab", "é", "e", "z", "10", "9", "it's", "a%b", "雪"];
pub(crate) const DATES: &[&str] =
    &["1000-01-01", "1999-12-31", "2000-02-29", "2024-02-29", "2024-03-01", "9999-12-31"];
pub(crate) const TIMES: &[&str] =
    &["1999-12-31 23:59:59", "2000-01-01 00:00:00", "2024-02-29 12:30:00", "2024-03-01 00:00:00"];

impl Kind {
    pub(crate) fn any(random: &mut impl Rng) -> Self {
        *pick(random, KINDS)
    }

    pub(crate) fn class(self) -> Class {
        match self {
            Self::Int | Self::Unsigned | Self::Decimal => Class::Number,
            Self::Text { .. } => Class::Text,
            Self::Date | Self::DateTime => Class::Time,
            Self::Other(other) => other.class,
        }
    }

    /// The type in CREATE TABLE.
    pub(crate) fn definition(self) -> &'static str {
        match self {
            Self::Int => "INT",
            Self::Unsigned => "BIGINT UNSIGNED",
            Self::Decimal => "DECIMAL(8,2)",
            Self::Text { ignores_case: true } => {
                "VARCHAR(12) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci"
            }
            Self::Text { ignores_case: false } => "VARCHAR(12) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
            Self::Date => "DATE",
            Self::DateTime => "DATETIME",
            Self::Other(other) => other.definition,
        }
    }

    /// A value that a column of this type takes; never NULL.
    pub(crate) fn value(self, random: &mut impl Rng) -> Value {
        let texts = match self {
            Self::Int => return Value::Int(*pick(random, INTS)),
            Self::Unsigned => UNSIGNED,
            Self::Decimal => DECIMALS,
            Self::Text { .. } => TEXTS,
            Self::Date => DATES,
            Self::DateTime => TIMES,
            Self::Other(other) => other.values,
        };
        Value::Text((*pick(random, texts)).to_owned())
    }
}

/// One of these.
pub(crate) fn pick<'a, T>(random: &mut impl Rng, choices: &'a [T]) -> &'a T {
    &choices[random.random_range(0..choices.len())]
}

/// Whether something happens that happens `percent` times in a hundred.
pub(crate) fn chance(random: &mut impl Rng, percent: u32) -> bool {
    random.random_range(0..100) < percent
}
