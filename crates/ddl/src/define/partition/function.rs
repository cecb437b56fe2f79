//! The expression that assigns rows to partitions: it must give the same integer for a row at any time, in any session.

use std::sync::Arc;

use tidewater_catalog::{CiName, PartitionInfo, TableInfo, quote_identifier};
use tidewater_parser::ast::{BinaryOp, Expr, Literal, SelectItem, Statement, UnaryOp};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::partition_values;
use tidewater_types::{ErrorCode, EvalType, FieldType, IntervalUnit, TypeCode, deeper};

use super::super::check::refuse;
use crate::codes;
use crate::error::{DdlError, raise, reject};

/// Refuses an expression that may not assign rows.
pub(super) fn check(table: &TableInfo, expr: &Expr) -> Result<(), DdlError> {
    check_repeatable(expr)?;
    check_node(table, expr)?;
    let mut columns = Vec::new();
    collect(expr, &mut columns);
    if columns.is_empty() { Err(wrong_expression()) } else { Ok(()) }
}

/// Refuses an expression that gives no integer; tells whether its numbers are unsigned.
pub(super) fn check_type(table: &TableInfo, info: &PartitionInfo, expr: &Expr) -> Result<bool, DdlError> {
    let values = partition_values(&Arc::new(table.clone()), info)
        .map_err(|error| DdlError::Rejected(error.to_sql_error()))?;
    let field_type = values.first().map_or_else(FieldType::null, |value| value.field_type());
    if field_type.eval_type() == EvalType::Int {
        return Ok(field_type.is_unsigned());
    }
    Err(match expr {
        Expr::Column(column) => {
            refuse(ErrorCode::FieldTypeNotAllowedAsPartitionField, &[&column.name.as_str()])
        }
        _ => refuse(ErrorCode::PartitionFuncNotAllowedError, &[&"PARTITION"]),
    })
}

/// The columns that assign rows to partitions.
pub(crate) fn partition_columns(info: &PartitionInfo) -> Vec<CiName> {
    if info.expr.is_empty() {
        return info.columns.clone();
    }
    let mut columns = Vec::new();
    if let Ok(parsed) = parse_one(&format!("SELECT {}", info.expr), &ParserOptions::default())
        && let Statement::Query(query) = &parsed.statement
        && let Some(SelectItem::Expr { expr, .. }) = query.as_select().and_then(|select| select.items.first())
    {
        collect(expr, &mut columns);
    }
    columns
}

fn collect(expr: &Expr, columns: &mut Vec<CiName>) {
    if let Expr::Column(column) = expr {
        let name = CiName::new(column.name.as_str());
        if !columns.contains(&name) {
            columns.push(name);
        }
    }
    expr.children().into_iter().for_each(|child| deeper(|| collect(child, columns)));
}

fn check_node(table: &TableInfo, expr: &Expr) -> Result<(), DdlError> {
    match expr {
        Expr::Column(column) => {
            let found = table
                .public_column(&column.name)
                .filter(|_| column.table.as_ref().is_none_or(|name| table.name.matches(name)));
            if found.is_some_and(|found| found.field_type.is_blob()) {
                return Err(raise(codes::BLOB_IN_PARTITION_FUNCTION, &[]));
            }
            if found.is_none() {
                let name = column.name.as_str();
                let message = format!("Unknown column '{name}' in 'partition function'");
                return Err(reject(ErrorCode::BadFieldError, message));
            }
        }
        Expr::Literal(
            Literal::Int(_) | Literal::UInt(_) | Literal::Decimal(_) | Literal::Double(_) | Literal::Null,
        )
        | Expr::Unit(_) => {}
        Expr::Function(call) => {
            let types = types_of(table, &call.args)?;
            let unit = call.args.iter().find_map(|arg| match arg {
                Expr::Unit(unit) => Some(*unit),
                _ => None,
            });
            check_function(&call.name.to_ascii_lowercase(), unit, &types)?;
        }
        Expr::Binary { left, op, right } if word(*op).is_some() => {
            check_no_timestamp(table, left)?;
            check_no_timestamp(table, right)?;
        }
        Expr::Unary { op: UnaryOp::Minus | UnaryOp::Plus, expr } => check_no_timestamp(table, expr)?,
        _ => return Err(refuse(ErrorCode::PartitionFunctionIsNotAllowed, &[])),
    }
    expr.children().into_iter().try_for_each(|child| deeper(|| check_node(table, child)))
}

/// Rejects what may have another value at another time: variables and functions such as RAND().
pub(super) fn check_repeatable(expr: &Expr) -> Result<(), DdlError> {
    let varies = match expr {
        Expr::Function(call) if call.name == "unix_timestamp" => call.args.is_empty(),
        Expr::Function(call) => super::super::check::is_disallowed(call),
        Expr::UserVariable(_) | Expr::SystemVariable(_) => true,
        _ => false,
    };
    if varies {
        return Err(super::syntax_error(ErrorCode::WrongExprInPartitionFuncError));
    }
    expr.children().into_iter().try_for_each(|child| deeper(|| check_repeatable(child)))
}

/// The operators that are allowed.
fn word(op: BinaryOp) -> Option<&'static str> {
    Some(match op {
        BinaryOp::Plus => "+",
        BinaryOp::Minus => "-",
        BinaryOp::Multiply => "*",
        BinaryOp::IntDivide => "DIV",
        BinaryOp::Modulo => "%",
        _ => return None,
    })
}

/// What a function may be of. Of a TIMESTAMP only the seconds are the same in all time zones.
fn check_function(name: &str, unit: Option<IntervalUnit>, types: &[TypeCode]) -> Result<(), DdlError> {
    use TypeCode::{Date, DateTime, Duration, Timestamp};
    let has = |wanted: &[TypeCode]| types.iter().any(|code| wanted.contains(code));
    let is_fixed = match name {
        "to_days" | "to_seconds" | "dayofmonth" | "month" | "dayofyear" | "quarter" | "yearweek" | "year"
        | "weekday" | "dayofweek" | "day" => has(&[Date, DateTime]),
        "hour" | "minute" | "second" | "time_to_sec" | "microsecond" => has(&[Duration, DateTime]),
        "unix_timestamp" => has(&[Timestamp]),
        "from_days" => has(&[Date, DateTime, Duration]),
        "datediff" => types.iter().all(|code| matches!(code, Date | DateTime)),
        "extract" => match unit.map(IntervalUnit::name) {
            Some("YEAR" | "YEAR_MONTH" | "QUARTER" | "MONTH" | "DAY") => has(&[Date, DateTime]),
            Some("DAY_MICROSECOND" | "DAY_HOUR" | "DAY_MINUTE" | "DAY_SECOND") => has(&[DateTime]),
            // Which week it is depends on a setting.
            Some("WEEK") | None => false,
            Some(_) => has(&[Duration, DateTime]),
        },
        "abs" | "ceiling" | "ceil" | "floor" | "mod" => !has(&[Timestamp]),
        _ => return Err(refuse(ErrorCode::PartitionFunctionIsNotAllowed, &[])),
    };
    if is_fixed { Ok(()) } else { Err(wrong_expression()) }
}

fn types_of(table: &TableInfo, args: &[Expr]) -> Result<Vec<TypeCode>, DdlError> {
    let mut types = Vec::new();
    for arg in args {
        if let Expr::Column(column) = arg {
            check_node(table, arg)?;
            types.extend(table.public_column(&column.name).map(|column| column.field_type.code));
        }
    }
    Ok(types)
}

fn check_no_timestamp(table: &TableInfo, operand: &Expr) -> Result<(), DdlError> {
    if types_of(table, std::slice::from_ref(operand))?.contains(&TypeCode::Timestamp) {
        return Err(wrong_expression());
    }
    Ok(())
}

fn wrong_expression() -> DdlError {
    refuse(ErrorCode::WrongExprInPartitionFuncError, &[])
}

/// The expression in TiDB's words: functions in upper case, operators in parentheses, names without their table.
pub(super) fn text(expr: &Expr) -> String {
    match expr {
        Expr::Column(column) => quote_identifier(column.name.as_str(), '`'),
        Expr::Binary { left, op, right } => match word(*op) {
            Some(word) => format!("({} {word} {})", text(left), text(right)),
            None => expr.to_string(),
        },
        Expr::Unary { op: UnaryOp::Minus, expr } => format!("-{}", text(expr)),
        Expr::Function(call) => {
            let name = call.name.to_ascii_uppercase();
            match call.args.as_slice() {
                [Expr::Unit(unit), of] => format!("{name}({} FROM {})", unit.name(), text(of)),
                args => format!("{name}({})", args.iter().map(text).collect::<Vec<_>>().join(", ")),
            }
        }
        other => other.to_string(),
    }
}
