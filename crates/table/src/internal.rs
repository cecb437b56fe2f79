//! Not part of the public API.
//!
//! Generated values are computed leniently (see `generated`), and an expression that fails gives NULL. These checks
//! keep such a row from being stored in the first place.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_types::{Datum, SqlError, SqlMode};

pub use crate::defaults::null_replacement;
pub use crate::generated::KEY_PREFIX;
pub use crate::key_faults::{is_key_expression, judge_key_error};
pub use crate::layout::entry_value::is_same_entry_value;
use crate::{GeneratedColumns, RowConverter, TableLayout};

/// Fails if the entries of a row in the chosen indexed columns would not be the values of their expressions.
pub fn check_indexed_values(
    generated: &GeneratedColumns,
    table: &TableInfo,
    row: &[Datum],
    is_chosen: impl Fn(&ColumnInfo) -> bool,
) -> Result<(), SqlError> {
    generated.check_indexed(table, row, &is_chosen)
}

/// Fails if `sql_mode` is strict and rejects a stored row in one of the chosen expressions of a new index.
pub fn check_new_keys(
    layout: &TableLayout,
    row: &[Datum],
    sql_mode: SqlMode,
    is_chosen: impl Fn(&ColumnInfo) -> bool,
) -> Result<(), SqlError> {
    let Some(generated) = layout.generated().filter(|_| sql_mode.is_strict()) else { return Ok(()) };
    generated.check_keys(&layout.info, row, sql_mode, &is_chosen)
}

/// Fails if the new expression of a column that is being changed fails for a row, by the rules of that change.
pub fn check_changing_values(layout: &TableLayout, row: &[Datum]) -> Result<(), SqlError> {
    let Some(generated) = layout.generated() else { return Ok(()) };
    layout.changing_rules().try_for_each(|(offset, rules)| generated.check(offset, row, rules))
}

/// Fails if a generated column at one of these offsets fails for a converted row, by the rules of the conversion.
pub fn check_converted_values(
    converter: &RowConverter,
    new: &TableLayout,
    row: &[Datum],
    offsets: &[usize],
) -> Result<(), SqlError> {
    let Some(generated) = new.generated() else { return Ok(()) };
    offsets.iter().try_for_each(|offset| generated.check(*offset, row, converter.rules()))
}
