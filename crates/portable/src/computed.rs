//! What a stored generated column depends on besides the values of its inputs.
//!
//! A schema change either keeps such a column or computes it again. MySQL decides by whether it copies the
//! table, and Tidewater by whether an input changes. The results differ only in the cases that this module
//! describes.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_types::{Charset, Collation, FieldType, TypeCode, TypeFlags};

/// Returns the columns, followed by those from which they are generated, directly or not.
pub fn with_inputs<'t>(table: &'t TableInfo, mut columns: Vec<&'t ColumnInfo>) -> Vec<&'t ColumnInfo> {
    let mut next = 0;
    while let Some(column) = columns.get(next).copied() {
        next += 1;
        for (name, _) in column.dependencies.iter().flatten().filter(|_| column.is_generated()) {
            let input = table.column(name).filter(|input| columns.iter().all(|known| known.id != input.id));
            columns.extend(input);
        }
    }
    columns
}

/// Whether the values of a generated column may depend on the time zone.
pub fn may_use_zone(table: &TableInfo, column: &ColumnInfo) -> bool {
    with_inputs(table, vec![column]).iter().any(|own| {
        let text = own.generated_expr.to_lowercase();
        own.field_type.code == TypeCode::Timestamp
            || ["from_unixtime", "unix_timestamp"].into_iter().any(|name| text.contains(name))
    })
}

/// Whether a generated column may drop fractional seconds, which `sql_mode` either rounds or truncates.
pub fn may_round_time(table: &TableInfo, column: &ColumnInfo) -> bool {
    let own = &column.field_type;
    let may_be_finer =
        |input: &FieldType| !(input.is_time() || input.code == TypeCode::Duration) || input.fsp() > own.fsp();
    matches!(own.code, TypeCode::DateTime | TypeCode::Timestamp | TypeCode::Duration)
        && with_inputs(table, vec![column]).iter().any(|input| may_be_finer(&input.field_type))
}

/// Whether the collations differ in a way that MySQL or MariaDB may apply without copying the table.
pub fn is_recollated_in_place(from: Collation, to: Collation) -> bool {
    let (old, new) = (from.charset(), to.charset());
    let keeps_bytes = old == new
        || matches!((old, new), (_, Charset::Binary) | (Charset::Ascii | Charset::Utf8, Charset::Utf8mb4));
    from != to && keeps_bytes
}

/// The width to which `ZEROFILL` pads the text of a number. MySQL changes it without copying the table.
pub fn zerofill_width(column: &FieldType) -> Option<i64> {
    column.flags.contains(TypeFlags::ZEROFILL).then_some(i64::from(column.length))
}
