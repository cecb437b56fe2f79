//! When a change of a column's type is only words, and when every row must be rewritten.

use std::sync::Arc;

use tidewater_catalog::{ColumnChange, ColumnInfo, IndexInfo, JobKind, TableInfo};
use tidewater_expr::internal::Dependencies;
use tidewater_types::{FieldType, TypeCode};

pub(crate) use tidewater_table::CHANGING_PREFIX;

/// Whether an index will take the place of another at the end of a change.
pub(crate) fn is_copy(index: &IndexInfo) -> bool {
    index.name.lower().starts_with(CHANGING_PREFIX)
}

/// Whether values of a generated column are anywhere but in the eyes of readers: in rows or in index entries.
pub(crate) fn is_kept(table: &TableInfo, column: &ColumnInfo) -> bool {
    let is_indexed = |index: &IndexInfo| index.columns.iter().any(|part| part.name == column.name);
    column.generated_stored || table.indices.iter().any(is_indexed)
}

/// Whether rows or index entries must be written anew for a column's new description.
pub(crate) fn rewrites(table: &TableInfo, old: &ColumnInfo, new: &ColumnInfo) -> bool {
    if !old.is_generated() {
        return needs_reorganization(&old.field_type, &new.field_type);
    }
    let is_same = !recomputes(old, new)
        && old.generated_stored == new.generated_stored
        && !needs_reorganization(&old.field_type, &new.field_type);
    !is_same && (new.generated_stored || is_kept(table, old))
}

/// Whether a generated column may get other values. A wider type keeps what the old one has cut or rounded.
pub(crate) fn recomputes(old: &ColumnInfo, new: &ColumnInfo) -> bool {
    let (from, to) = (&old.field_type, &new.field_type);
    let has_same_range = from.code == to.code
        && from.elements == to.elements
        && (from.is_integer() || (from.length, from.decimals.max(0)) == (to.length, to.decimals.max(0)));
    old.generated_expr != new.generated_expr || (new.is_generated() && !has_same_range)
}

/// The offsets of the generated columns whose values may depend on the time zone in which they are computed.
pub(crate) fn zoned_columns(table: &TableInfo) -> Vec<usize> {
    let generated = tidewater_planner::generated_columns(&Arc::new(table.clone())).unwrap_or_default();
    let zoned = generated.iter().filter(|column| {
        column.value.as_ref().is_some_and(|value| {
            let codes = [value.field_type_ref().code, table.columns[column.column].field_type.code];
            codes.contains(&TypeCode::Timestamp) || Dependencies::of(value).contains(Dependencies::TIME_ZONE)
        })
    });
    zoned.map(|column| column.column).collect()
}

/// [`zoned_columns`] and the columns that read a virtual one of them.
pub(crate) fn zoned_values(table: &TableInfo) -> Vec<usize> {
    let mut zoned = zoned_columns(table);
    for column in &table.columns {
        let mut inputs = zoned.iter().map(|&at| &table.columns[at]);
        if inputs.any(|input| input.is_virtual_generated() && crate::alter::depends(column, &input.name)) {
            zoned.push(column.offset);
        }
    }
    zoned
}

/// Whether stored values of the old type must be rewritten (or checked) to be values of the new one.
pub fn needs_reorganization(old: &FieldType, new: &FieldType) -> bool {
    if new.is_not_null() && !old.is_not_null() {
        return true;
    }
    if old.is_vector() || new.is_vector() {
        let keeps_dimensions =
            new.vector_dimensions().is_none() || new.vector_dimensions() == old.vector_dimensions();
        return !(old.is_vector() && new.is_vector() && keeps_dimensions);
    }
    if old.code == new.code && old.is_unsigned() == new.is_unsigned() {
        return match old.code {
            TypeCode::NewDecimal => old.length != new.length || old.decimals != new.decimals,
            TypeCode::DateTime | TypeCode::Timestamp | TypeCode::Duration => new.decimals < old.decimals,
            TypeCode::Enum | TypeCode::Set => {
                old.collation != new.collation || !new.elements.starts_with(&old.elements)
            }
            TypeCode::Bit => new.length < old.length,
            TypeCode::Geometry => old.elements != new.elements,
            TypeCode::Float | TypeCode::Double => {
                new.decimals != old.decimals || (new.decimals >= 0 && new.length < old.length)
            }
            _ if old.is_string() => string_changes(old, new),
            _ => false,
        };
    }
    if old.is_integer() && new.is_integer() {
        // Values are stored as narrow as they are: a wider type changes nothing.
        return old.is_unsigned() != new.is_unsigned() || width(new.code) < width(old.code);
    }
    if old.is_string() && new.is_string() {
        return string_changes(old, new)
            || new.code == TypeCode::Geometry
            || is_fixed_binary(old) != is_fixed_binary(new);
    }
    true
}

/// Whether a value may be another one in the new type. NOT NULL alone only looks at the values.
pub(crate) fn changes_values(old: &FieldType, new: &FieldType) -> bool {
    needs_reorganization(&old.clone().not_null(), new)
}

/// [`changes_values`] under the rules of a statement. Outside strict mode, NOT NULL replaces NULL instead of failing.
pub(crate) fn replaces_values(old: &FieldType, new: &FieldType, rules: Option<&ColumnChange>) -> bool {
    let is_lenient = rules.is_some_and(|rules| !rules.sql_mode.is_strict());
    if is_lenient { needs_reorganization(old, new) } else { changes_values(old, new) }
}

/// Whether a single change drops or converts columns, so that no undo is certain to restore them. `old` is the previous
/// definition of a modified column, unless the same statement has added it.
pub(crate) fn is_lossy(change: &JobKind, old: Option<&ColumnInfo>) -> bool {
    match change {
        JobKind::DropColumn { .. } | JobKind::AlterTableCharset { convert_columns: true, .. } => true,
        JobKind::ModifyColumn { column, .. } => old.is_some_and(|old| {
            replaces_values(&old.field_type, &column.field_type, column.change.as_deref())
        }),
        _ => false,
    }
}

/// BINARY(n) is stored padded.
pub(crate) fn is_fixed_binary(field_type: &FieldType) -> bool {
    field_type.code == TypeCode::String && field_type.is_binary_string()
}

fn string_changes(old: &FieldType, new: &FieldType) -> bool {
    // The length of a TEXT is in bytes, and that of a VARCHAR in characters.
    let unit = if new.is_blob() && !old.is_blob() { old.charset().max_bytes() as i32 } else { 1 };
    old.collation != new.collation
        // CHAR is stored without spaces at the end.
        || (new.code == TypeCode::String && old.code != TypeCode::String)
        || (new.length >= 0 && (old.length < 0 || new.length < old.length.saturating_mul(unit)))
        || (is_fixed_binary(new) && new.length != old.length)
}

fn width(code: TypeCode) -> u8 {
    match code {
        TypeCode::Tiny => 1,
        TypeCode::Short => 2,
        TypeCode::Int24 => 3,
        TypeCode::Long => 4,
        _ => 8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn widening_is_free_and_narrowing_is_not() {
        let int = FieldType::new(TypeCode::Long);
        let big = FieldType::int();
        assert!(!needs_reorganization(&int, &big));
        assert!(needs_reorganization(&big, &int));
        assert!(needs_reorganization(&int, &FieldType::uint()));
        assert!(!needs_reorganization(&FieldType::varchar(10), &FieldType::varchar(20)));
        assert!(needs_reorganization(&FieldType::varchar(20), &FieldType::varchar(10)));
        assert!(needs_reorganization(&FieldType::decimal(10, 2), &FieldType::decimal(12, 2)));
        assert!(needs_reorganization(&int, &FieldType::varchar(20)));
        assert!(needs_reorganization(&int, &int.clone().not_null()));
        assert!(!needs_reorganization(&int.clone().not_null(), &int));
    }
}
