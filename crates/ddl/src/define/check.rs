//! CHECK constraints, checked as MySQL checks them.

use tidewater_catalog::{CheckInfo, CiName, SchemaState, TableInfo};
use tidewater_expr::FunctionDef;
use tidewater_parser::ast::{BinaryOp, CheckConstraint, Expr, Literal, UnaryOp};
use tidewater_types::{ErrorCode, SqlError, SqlMode, Time, TimeError, TypeCode};

use super::check_text::Condition;
use super::column::check_identifier;
use crate::error::{DdlError, reject};

/// Functions of the session that MySQL or TiDB accept nevertheless.
const TOLERATED: &[&str] = &["tidb_parse_tso", "validate_password_strength"];

/// Functions that are true or false.
const BOOLEAN: &[&str] = &[
    "isnull",
    "json_contains",
    "json_contains_path",
    "json_overlaps",
    "json_schema_valid",
    "json_valid",
    "is_ipv4",
    "is_ipv6",
    "is_uuid",
    "regexp_like",
    "strcmp",
    "st_contains",
    "st_crosses",
    "st_disjoint",
    "st_equals",
    "st_intersects",
    "st_overlaps",
    "st_touches",
    "st_within",
];

/// The constraint a CHECK clause of `table` describes; at a column's definition it may read that `column` only.
pub fn build_check(
    table: &TableInfo,
    check: &CheckConstraint,
    column: Option<&str>,
) -> Result<CheckInfo, DdlError> {
    let name = match &check.name {
        Some(name) => CiName::new(name.as_str()),
        None => free_name(table),
    };
    // Unlike that of a column, the name may end in blanks.
    check_identifier(name.as_str().trim_end_matches(' '))?;
    if table.checks.iter().any(|other| other.name == name) {
        return Err(refuse(ErrorCode::CheckConstraintDupName, &[&name]));
    }
    if !is_boolean(&check.expr) {
        return Err(refuse(ErrorCode::NonBooleanExprForCheckConstraint, &[&name]));
    }

    if let Some(own) = column
        && super::dependencies(&check.expr).keys().any(|other| *other != own.to_lowercase())
    {
        return Err(refuse(ErrorCode::ColumnCheckConstraintReferencesOtherColumn, &[&name]));
    }
    let mut columns = Vec::new();
    read(table, &name, &check.expr, &mut columns)?;
    let expr = Condition(&super::default_text::unqualified(&check.expr)).to_string();
    Ok(CheckInfo { name, columns, enforced: check.enforced, expr, state: SchemaState::Public })
}

/// [`build_check`] for a session whose SQL mode may forbid zero dates. The stored constraint is read in any mode.
pub(crate) fn build_check_in_mode(
    sql_mode: SqlMode,
    table: &TableInfo,
    check: &CheckConstraint,
    column: Option<&str>,
) -> Result<CheckInfo, DdlError> {
    super::generated::check_date_literals(sql_mode, &check.expr)?;
    let built = build_check(table, check, column)?;
    let mut pending = vec![&check.expr];
    while let Some(expr) = pending.pop() {
        let operands = expr.children();
        if matches!(expr, Expr::InList { .. })
            || matches!(expr, Expr::Binary { op, .. } if op.is_comparison())
        {
            check_compared_dates(sql_mode, table, &operands)?;
        }
        pending.extend(operands);
    }
    Ok(built)
}

/// A string that is compared with a date column is a date literal too.
fn check_compared_dates(sql_mode: SqlMode, table: &TableInfo, operands: &[&Expr]) -> Result<(), DdlError> {
    let column = operands.iter().find_map(|operand| match operand {
        Expr::Column(column) => table.public_column(&column.name),
        _ => None,
    });
    let Some(column) = column.filter(|column| column.field_type.is_time()) else { return Ok(()) };
    for operand in operands {
        let Expr::Literal(Literal::String(string)) = operand else { continue };
        let text = String::from_utf8_lossy(&string.value);
        if matches!(Time::parse(&text, 0, sql_mode), Err(TimeError::Zero)) {
            let kind = if column.field_type.code == TypeCode::Date { "date" } else { "datetime" };
            let message = format!("Incorrect {kind} value: '{text}' for column '{}' at row 1", column.name);
            return Err(reject(ErrorCode::TruncatedWrongValue, message));
        }
    }
    Ok(())
}

fn free_name(table: &TableInfo) -> CiName {
    let name = table.name.as_str();
    let last = table.checks.iter().filter_map(|check| check.generated_number(name)).max();
    CheckInfo::generated_name(name, last.unwrap_or(0) + 1)
}

fn is_boolean(expr: &Expr) -> bool {
    match expr {
        Expr::Binary { op, .. } => {
            op.is_comparison()
                || matches!(op, BinaryOp::And | BinaryOp::Or | BinaryOp::Xor | BinaryOp::SoundsLike)
        }
        Expr::Unary { op: UnaryOp::Not, .. }
        | Expr::IsNull { .. }
        | Expr::IsTruth { .. }
        | Expr::Between { .. }
        | Expr::InList { .. }
        | Expr::Like { .. }
        | Expr::Regexp { .. }
        | Expr::MemberOf { .. } => true,
        // Refused for a better reason.
        Expr::Exists(_) | Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Quantified { .. } => true,
        Expr::Literal(literal) => matches!(literal, Literal::Bool(_)),
        Expr::Function(call) => {
            let name = call.name.to_ascii_lowercase();
            BOOLEAN.contains(&name.as_str()) || name.starts_with("mbr") || name.starts_with("st_is")
        }
        _ => false,
    }
}

/// Collects the columns of a condition, and refuses what a condition must not contain.
fn read(table: &TableInfo, name: &CiName, expr: &Expr, columns: &mut Vec<CiName>) -> Result<(), DdlError> {
    super::generated::check_single_row(expr)?;
    match expr {
        Expr::Column(column) => {
            let unknown = || {
                let column = column.to_string().replace('`', "");
                refuse(ErrorCode::CheckConstraintRefersUnknownColumn, &[name, &column])
            };

            let found = table
                .public_column(&column.name)
                .filter(|_| column.table.as_ref().is_none_or(|name| table.name.matches(name)))
                .ok_or_else(unknown)?;
            if table.auto_increment_column().is_some_and(|auto| auto.id == found.id) {
                return Err(refuse(ErrorCode::CheckConstraintRefersAutoIncrementColumn, &[name]));
            }
            if !columns.contains(&found.name) {
                columns.push(found.name.clone());
            }
        }
        Expr::UserVariable(_) | Expr::SystemVariable(_) | Expr::Assign { .. } => {
            return Err(refuse(ErrorCode::CheckConstraintVariables, &[name]));
        }
        Expr::Function(call) if is_disallowed(call) => {
            let function = call.name.to_ascii_lowercase();
            return Err(refuse(ErrorCode::CheckConstraintNamedFunctionIsNotAllowed, &[name, &function]));
        }
        Expr::Exists(_)
        | Expr::Subquery(_)
        | Expr::InSubquery { .. }
        | Expr::Quantified { .. }
        | Expr::Parameter(_)
        | Expr::Default(_)
        | Expr::Values(_)
        | Expr::Match { .. } => return Err(refuse(ErrorCode::CheckConstraintFunctionIsNotAllowed, &[name])),
        _ => {}
    }
    expr.children().into_iter().try_for_each(|child| read(table, name, child, columns))
}

pub(crate) fn refuse(code: ErrorCode, args: &[&dyn std::fmt::Display]) -> DdlError {
    DdlError::Rejected(SqlError::with(code, args))
}

/// Whether a function's value depends on more than its arguments, as that of any stored function may.
pub(super) fn is_disallowed(call: &tidewater_parser::ast::FunctionCall) -> bool {
    let name = call.name.to_ascii_lowercase();
    let is_pure = |function: &FunctionDef| function.is_pushable() || TOLERATED.contains(&function.name);
    super::default_expression::DISALLOWED.contains(&name.as_str())
        || call.schema.is_some()
        || !tidewater_expr::function(&name).is_some_and(is_pure)
}
