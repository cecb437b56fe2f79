//! Rules for a table as a whole. CREATE TABLE and ALTER TABLE check their result against the same list.

use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, FULL_LENGTH, IndexColumn, TableInfo};
use tidewater_types::{ErrorCode, FieldType, TypeCode};

use super::index::{check_searched_column, part_bytes};
use super::{check_auto_increment, default_expression, refuse};
use crate::error::DdlError;

const ROW_BYTES_MAX: usize = 65_535;

type Rule = fn(&TableInfo) -> Result<(), DdlError>;

const RULES: &[Rule] = &[
    check_visible_column,
    check_auto_increment,
    check_auto_increment_readers,
    check_implicit_primary_key,
    default_expression::check_references,
    check_expressions,
    check_fulltext,
    super::partition::check_implied_key,
    crate::foreign_keys::check_own_columns,
];

pub(super) fn check_table(table: &TableInfo) -> Result<(), DdlError> {
    RULES.iter().try_for_each(|rule| rule(table))
}

/// A rule that the table already violates is skipped, so that tables created by earlier releases can still be altered.
pub(crate) fn check_changed_table(old: &TableInfo, new: &TableInfo) -> Result<(), DdlError> {
    let mut rules = RULES.iter().copied().chain([check_row_size as Rule]);
    rules.find_map(|rule| rule(new).err().filter(|_| rule(old).is_ok())).map_or(Ok(()), Err)
}

pub(super) fn check_visible_column(table: &TableInfo) -> Result<(), DdlError> {
    table.visible_columns().next().map(drop).ok_or_else(|| refuse(ErrorCode::TableWithoutVisibleColumn, &[]))
}

fn check_auto_increment_readers(table: &TableInfo) -> Result<(), DdlError> {
    let Some(auto) = table.auto_increment_column() else { return Ok(()) };
    if let Some(check) = table.checks.iter().find(|check| check.columns.contains(&auto.name)) {
        return Err(refuse(ErrorCode::CheckConstraintRefersAutoIncrementColumn, &[&check.name]));
    }
    match table.columns.iter().find(|column| crate::alter::depends(column, &auto.name)) {
        Some(column) => Err(refuse(ErrorCode::GeneratedColumnRefAutoInc, &[&column.name])),
        None => Ok(()),
    }
}

/// Without a primary key, the first unique index on NOT NULL columns acts as one and must be visible.
fn check_implicit_primary_key(table: &TableInfo) -> Result<(), DdlError> {
    let is_not_null = |part: &IndexColumn| {
        table.column(part.name.lower()).is_some_and(|column| column.field_type.is_not_null())
    };
    let first = table.public_indices().find(|index| index.unique && index.columns.iter().all(is_not_null));
    if !table.pk_is_handle && table.primary_index().is_none() && first.is_some_and(|index| index.invisible) {
        return Err(refuse(ErrorCode::PkIndexCantBeInvisible, &[]));
    }
    Ok(())
}

fn check_fulltext(table: &TableInfo) -> Result<(), DdlError> {
    for index in table.indices.iter().filter(|index| index.fulltext.is_some()) {
        let mut collation = None;
        for column in index.columns.iter().filter_map(|part| table.column(part.name.lower())) {
            check_searched_column(column, &mut collation)?;
        }
    }
    Ok(())
}

/// Binds every stored expression, so that a wrong call fails the definition instead of each later write.
fn check_expressions(table: &TableInfo) -> Result<(), DdlError> {
    let mut probe = table.clone();
    let defaults = table.public_columns().filter_map(default_expression::text);
    for (number, text) in defaults.chain(table.checks.iter().map(|check| check.expr.as_str())).enumerate() {
        probe.add_column(format!("_Probe$_{number}").as_str(), FieldType::int()).generated_expr =
            text.to_owned();
    }
    tidewater_planner::generated_columns(&Arc::new(probe))
        .map(drop)
        .map_err(|error| DdlError::Rejected(error.to_sql_error()))
}

/// MySQL's limit on the declared size of a row.
pub(super) fn check_row_size(table: &TableInfo) -> Result<(), DdlError> {
    let nullable = table.public_columns().filter(|column| !column.field_type.is_not_null()).count();
    if table.public_columns().map(row_bytes).sum::<usize>() + nullable.div_ceil(8) > ROW_BYTES_MAX {
        return Err(refuse(ErrorCode::TooBigRowsize, &[&ROW_BYTES_MAX]));
    }
    Ok(())
}

/// Returns the bytes that a column takes in a MySQL row.
pub fn row_bytes(column: &ColumnInfo) -> usize {
    let field_type = &column.field_type;
    let fraction = || usize::from(field_type.fsp()).div_ceil(2);
    let value = || part_bytes(field_type, FULL_LENGTH);
    match field_type.code {
        // The row holds only a length and a pointer.
        TypeCode::TinyBlob => 9,
        TypeCode::Blob => 10,
        TypeCode::MediumBlob => 11,
        TypeCode::LongBlob | TypeCode::Json | TypeCode::Geometry => 12,
        TypeCode::VarChar => value() + 1 + usize::from(value() > 255),
        TypeCode::Enum => 1 + usize::from(field_type.elements.len() > 255),
        TypeCode::Set if field_type.elements.len() <= 32 => field_type.elements.len().div_ceil(8),
        TypeCode::DateTime => 5 + fraction(),
        TypeCode::Timestamp | TypeCode::Duration => value() + fraction(),
        _ => value(),
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::TableId;

    use super::*;

    #[test]
    fn a_table_that_already_violates_a_rule_can_be_altered() {
        let with_column = |table: &TableInfo, name: &str| {
            let mut table = table.clone();
            table.add_column(name, FieldType { code: TypeCode::VarChar, ..FieldType::varchar(10_000) });
            table
        };
        let valid = with_column(&TableInfo::new(TableId(1), "t"), "a");
        let too_wide = with_column(&valid, "b");
        assert!(
            matches!(check_changed_table(&valid, &too_wide), Err(DdlError::Rejected(error)) if error.code == 1118)
        );
        assert!(check_changed_table(&too_wide, &with_column(&too_wide, "c")).is_ok());
    }
}
