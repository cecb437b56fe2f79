//! Building the values of rows.

pub(crate) use tidewater_statement::{optional, text};
use tidewater_types::Datum;

use crate::{Columns, Row};

pub(crate) fn unsigned(value: Option<u64>) -> Datum {
    value.map_or(Datum::Null, Datum::UInt)
}

pub(crate) fn double(value: Option<f64>) -> Datum {
    value.filter(|value| value.is_finite()).map_or(Datum::Null, Datum::Double)
}

/// Builds a row in which every column that is not named is NULL.
pub(crate) fn sparse<const N: usize>(columns: Columns, values: [(&str, Datum); N]) -> Row {
    let mut row = vec![Datum::Null; columns.len()];
    for (name, value) in values {
        row[columns.iter().position(|(own, _)| *own == name).expect("the column is declared")] = value;
    }
    row
}

/// Estimates the memory of a value.
pub(crate) fn size(value: &Datum) -> usize {
    size_of::<Datum>() + if let Datum::Bytes(bytes) = value { bytes.len() } else { 0 }
}

/// The `character_set_client` of a view, in which dumps reload it. Its text is UTF-8 whatever its creator used.
pub(crate) fn definition_charset(view: &tidewater_catalog::TableInfo) -> &'static str {
    Some(view.default_collation().charset()).filter(|own| own.is_utf8()).map_or("utf8mb4", |own| own.name())
}
