//! What a SQL node and a store agree on about the large column values that the store keeps apart from their rows.
//!
//! A request can carry a hint, which TiKV and older stores ignore. The hint lists columns:
//! * A read may return [`PLACEHOLDER`] instead of a large value of these columns.
//! * A prewrite keeps the previous value where one of these columns is [`PLACEHOLDER`]. Any hint, even an empty one,
//!   also permits the store to separate large values.

use crate::ColumnId;

/// Shorter values always stay in their rows, so `TEXT` and `BLOB` columns are never separated.
pub const LEN_MIN: usize = 1 << 16;

/// Stands for a value that was not read. It is valid both as text and as binary JSON.
pub const PLACEHOLDER: &[u8] = b"\x0c\x16large value not loaded";

const HINT: &str = "_omitting";

/// Formats a hint, which goes at the end of a request source.
#[deprecated(since = "0.1.2", note = "use `Snapshot::omitting_large_values` of `tidewater-txn`")]
pub fn hint(columns: &[ColumnId]) -> String {
    columns.iter().fold(HINT.to_owned(), |hint, column| hint + "_" + &column.0.to_string())
}

/// Returns the columns of the hint in a request source, if it has one.
#[inline]
#[deprecated(since = "0.1.2", note = "stores decode the hint themselves")]
pub fn parse_hint(source: &str) -> Option<Vec<ColumnId>> {
    if source.is_empty() {
        return None;
    }
    let (_, columns) = source.split_once(HINT)?;
    columns.split('_').skip(1).map(|id| id.parse().ok().map(ColumnId)).collect()
}

/// Whether the type admits values of [`LEN_MIN`] bytes, and [`PLACEHOLDER`].
pub fn may_be_omitted(field_type: &tidewater_types::FieldType) -> bool {
    use tidewater_types::TypeCode::{Json, LongBlob, MediumBlob};
    matches!(field_type.code, MediumBlob | LongBlob | Json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "released functions must keep working")]
    fn hints_round_trip() {
        for columns in [vec![], vec![ColumnId(3), ColumnId(400)]] {
            assert_eq!(parse_hint(&format!("external{}", hint(&columns))), Some(columns));
        }
        assert_eq!(parse_hint("external"), None);
        assert_eq!(parse_hint("_omitting_x"), None);
    }
}
