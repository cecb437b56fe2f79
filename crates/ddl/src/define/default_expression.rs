//! What `DEFAULT (expression)` may contain.

use tidewater_catalog::{CiName, ColumnInfo, DefaultValue, TableInfo};
use tidewater_parser::ast::Expr;
use tidewater_types::{ErrorCode, deeper};

use super::generated::{check_single_row, dependencies};
use super::{parse_expression, refuse};
use crate::codes;
use crate::error::{DdlError, raise};

/// Unlike a generated column, a default may depend on the time, the user or chance, but not on these.
pub(super) const DISALLOWED: &[&str] = &[
    "benchmark",
    "found_rows",
    "get_lock",
    "is_free_lock",
    "is_used_lock",
    "last_insert_id",
    "load_file",
    "release_all_locks",
    "release_lock",
    "row_count",
    "sleep",
    "version",
];

/// The rules that do not depend on other columns.
pub(super) fn check_expression(column: &CiName, expr: &Expr) -> Result<(), DdlError> {
    match expr {
        Expr::Row(_) => Err(raise(codes::DEFAULT_ROW_VALUE, &[column])),
        _ => check_node(column, expr),
    }
}

fn check_node(column: &CiName, expr: &Expr) -> Result<(), DdlError> {
    let disallowed =
        |name: &str| refuse(ErrorCode::DefValGeneratedNamedFunctionIsNotAllowed, &[column, &name]);
    check_single_row(expr)?;
    match expr {
        Expr::Function(call) => {
            let name = call.name.to_ascii_lowercase();
            let is_built_in = tidewater_expr::function(&name).is_some();
            if DISALLOWED.contains(&name.as_str()) || call.schema.is_some() || !is_built_in {
                return Err(disallowed(&name));
            }
        }
        Expr::Values(_) => return Err(disallowed("values")),
        Expr::UserVariable(_) | Expr::SystemVariable(_) | Expr::Assign { .. } => {
            return Err(raise(codes::DEFAULT_VARIABLES, &[column]));
        }
        Expr::Exists(_)
        | Expr::Subquery(_)
        | Expr::InSubquery { .. }
        | Expr::Quantified { .. }
        | Expr::Parameter(_)
        | Expr::Match { .. } => return Err(raise(codes::DEFAULT_FUNCTION, &[column])),
        _ => {}
    }
    expr.children().into_iter().try_for_each(|child| deeper(|| check_node(column, child)))
}

/// The text of a default that is computed from the row.
pub(super) fn text(column: &ColumnInfo) -> Option<&str> {
    match column.default() {
        DefaultValue::Expression(text) if column.default_sequence.is_none() => Some(text),
        _ => None,
    }
}

/// The lower-case names of the columns that a column's default reads.
pub fn default_inputs(column: &ColumnInfo) -> Vec<String> {
    text(column).and_then(parse_expression).iter().flat_map(|expr| dependencies(expr).into_keys()).collect()
}

/// A default may read only columns whose values are known by the time it is computed.
pub(super) fn check_references(table: &TableInfo) -> Result<(), DdlError> {
    for column in table.public_columns() {
        for name in &default_inputs(column) {
            let source = table
                .public_column(name)
                .ok_or_else(|| refuse(ErrorCode::BadFieldError, &[name, &"default value expression"]))?;
            if source.is_auto_increment() {
                return Err(raise(codes::DEFAULT_AUTO_INCREMENT, &[&column.name]));
            }
            if source.offset >= column.offset && (source.is_generated() || source.default_is_expr) {
                return Err(raise(codes::DEFAULT_NON_PRIOR, &[&column.name]));
            }
        }
    }
    Ok(())
}
