//! The columns of a view as they are now. The catalog holds only their types at the time of `CREATE VIEW`.

use std::borrow::Cow;

use tidewater_catalog::{ColumnInfo, InfoSchema, TableInfo};
use tidewater_expr::EvalContext;
use tidewater_planner::PlanError;
use tidewater_planner::internal::view_output;
use tidewater_statement::error::from_plan;
use tidewater_types::{SqlError, TypeCode, TypeFlags};

use crate::selected::{declared_type, inherit_attributes, stored_type};

/// Returns a view with the current types, defaults and comments of its columns, and any other table unchanged.
///
/// Fails with error 1356 if the view names something that no longer exists.
pub fn with_current_columns<'t>(
    schema: &InfoSchema,
    database: &str,
    table: &'t TableInfo,
    reader: &EvalContext,
) -> Result<Cow<'t, TableInfo>, SqlError> {
    if !table.is_view() || table.is_virtual() {
        return Ok(Cow::Borrowed(table));
    }
    let (query, fields) = match view_output(schema, database, table, reader) {
        Ok(output) => output,
        Err(error @ PlanError::InvalidView { .. }) => return Err(from_plan(&error)),
        // Reading the view, or CHECK TABLE, reports the cause.
        Err(_) => return Ok(Cow::Borrowed(table)),
    };
    let mut view = table.clone();
    for (column, field) in view.columns.iter_mut().zip(&fields) {
        let mut field_type = declared_type(&query, field, field.field_type.clone());
        // No column can be declared with the type of NULL, so drivers do not know its name.
        if field_type.code == TypeCode::Null {
            field_type = stored_type(&field_type);
        }
        // A join or grouping need not keep the keys of a table.
        field_type.flags.remove(TypeFlags::PRI_KEY | TypeFlags::UNIQUE_KEY | TypeFlags::MULTIPLE_KEY);
        *column = ColumnInfo::new(column.id, column.name.as_str(), column.offset, field_type);
        inherit_attributes(column, schema, field, |origin| origin.default_sequence.is_none());
    }
    Ok(Cow::Owned(view))
}
