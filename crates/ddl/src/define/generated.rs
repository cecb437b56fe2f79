//! Expressions of generated columns, checked as MySQL checks them.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use tidewater_catalog::TableInfo;
use tidewater_expr::{EvalContext, date_literal, timestamp_literal};
use tidewater_parser::ast::{ColumnDef, ColumnOption, Expr, Literal};
use tidewater_types::{ErrorCode, SqlMode, deeper};

use super::check::{is_disallowed, refuse};
use crate::codes;
use crate::error::{DdlError, raise, reject};

/// The columns that an expression reads, by lower-case name, in the catalog's form.
pub(crate) fn dependencies(expr: &Expr) -> BTreeMap<String, Value> {
    let mut names = BTreeMap::new();
    collect(expr, &mut names);
    names
}

fn collect(expr: &Expr, names: &mut BTreeMap<String, Value>) {
    if let Expr::Column(column) = expr {
        names.insert(column.name.to_lowercase(), Value::Object(Map::new()));
    }
    expr.children().into_iter().for_each(|child| collect(child, names));
}

/// Refuses an expression that `table`, in which the column stands, cannot compute for each row by itself.
pub fn check_generated(table: &TableInfo, definition: &ColumnDef) -> Result<(), DdlError> {
    let expr = definition.options.iter().find_map(|option| match option {
        ColumnOption::Generated { expr, .. } => Some(expr),
        _ => None,
    });
    match expr {
        Some(Expr::Row(_)) => Err(raise(codes::GENERATED_ROW_VALUE, &[&definition.name.as_str()])),
        Some(expr) => check(table, &definition.name, expr),
        None => Ok(()),
    }
}

fn check(table: &TableInfo, own: &str, expr: &Expr) -> Result<(), DdlError> {
    let not_allowed = || refuse(ErrorCode::GeneratedColumnFunctionIsNotAllowed, &[&own]);
    check_single_row(expr)?;
    match expr {
        Expr::Column(name) => {
            let Some(column) = table
                .public_column(&name.name)
                .filter(|_| name.table.as_ref().is_none_or(|own| table.name.matches(own)))
            else {
                let name = name.to_string().replace('`', "");
                let message = format!("Unknown column '{name}' in 'generated column function'");
                return Err(reject(ErrorCode::BadFieldError, message));
            };
            if column.is_auto_increment() {
                return Err(refuse(ErrorCode::GeneratedColumnRefAutoInc, &[&own]));
            }
            let comes_later = table.public_column(own).is_some_and(|own| own.offset <= column.offset);
            if column.name.matches(own) || (column.is_generated() && comes_later) {
                return Err(refuse(ErrorCode::GeneratedColumnNonPrior, &[]));
            }
        }
        Expr::Function(call) => {
            let name = call.name.to_ascii_lowercase();
            // With an argument it is the same at any time.
            let is_fixed = name == "unix_timestamp" && !call.args.is_empty();
            if is_disallowed(call) && !is_fixed {
                return Err(raise(codes::GENERATED_NAMED_FUNCTION, &[&own, &name]));
            }
        }
        Expr::UserVariable(_) | Expr::SystemVariable(_) | Expr::Assign { .. } => {
            return Err(raise(codes::DEFAULT_VARIABLES, &[&own]));
        }
        Expr::Values(_) => return Err(raise(codes::GENERATED_NAMED_FUNCTION, &[&own, &"values"])),
        Expr::Exists(_)
        | Expr::Subquery(_)
        | Expr::InSubquery { .. }
        | Expr::Quantified { .. }
        | Expr::Parameter(_)
        | Expr::Default(_)
        | Expr::Match { .. } => return Err(not_allowed()),
        _ => {}
    }
    expr.children().into_iter().try_for_each(|child| check(table, own, child))
}

/// Date literals must be valid in the SQL mode of the defining session. The stored expression is read in any mode.
pub(super) fn check_date_literals(sql_mode: SqlMode, expr: &Expr) -> Result<(), DdlError> {
    let eval = || EvalContext { sql_mode, ..EvalContext::default() };
    let parsed = match expr {
        Expr::Literal(Literal::Date(text)) => date_literal(text, &eval()),
        Expr::Literal(Literal::Timestamp(text)) => timestamp_literal(text, &eval()),
        _ => {
            return expr
                .children()
                .into_iter()
                .try_for_each(|child| deeper(|| check_date_literals(sql_mode, child)));
        }
    };
    parsed.map(drop).map_err(|error| DdlError::Rejected(error.to_sql_error()))
}

/// Rejects a node that needs more than one row: an aggregate or a window function.
pub(super) fn check_single_row(expr: &Expr) -> Result<(), DdlError> {
    match expr {
        Expr::Aggregate(_) => Err(refuse(ErrorCode::InvalidGroupFuncUse, &[])),
        Expr::Function(call) if call.name == "grouping" => Err(refuse(ErrorCode::InvalidGroupFuncUse, &[])),
        Expr::Window(_) => {
            let call = expr.to_string().to_lowercase();
            Err(refuse(ErrorCode::WindowInvalidWindowFuncUse, &[&call.split('(').next().unwrap_or_default()]))
        }
        _ => Ok(()),
    }
}
