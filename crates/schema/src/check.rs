//! Questions about the stored rows that a schema change asks before or after it.

use std::sync::Arc;

use tidewater_catalog::{CheckInfo, CiName, ForeignKeyInfo, InfoSchema, TableInfo, quote_identifier};
use tidewater_codec::TableId;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::StatementContext;
use tidewater_types::{Datum, ErrorCode, SqlError, TypeCode, Warning};

use crate::host::SchemaHost;

/// The warnings of a query that are errors for a write in strict mode.
const STRICT_ERRORS: [ErrorCode; 8] = [
    ErrorCode::WarnDataOutOfRange,
    ErrorCode::TruncatedWrongValue,
    ErrorCode::DivisionByZero,
    ErrorCode::WrongValueForType,
    ErrorCode::DatetimeFunctionOverflow,
    ErrorCode::InvalidArgumentForLogarithm,
    ErrorCode::NumericJsonValueOutOfRange,
    ErrorCode::InvalidJsonValueForCast,
];

/// 3819 if a stored row breaks the constraint, or if strict mode would reject it while evaluating the condition.
/// Writers obey it already: rows that are committed later keep it.
pub(crate) async fn verify_check(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: TableId,
    check: &CheckInfo,
) -> Result<(), SqlError> {
    let schema = cx.schema();
    // Earlier steps of the statement may have renamed the table; one that is gone has no rows.
    let Some((database, table)) = schema.located_table(table) else { return Ok(()) };
    let text = violation_query(database, table, check);
    let earlier = cx.eval.warnings.count();
    let is_broken = !first_value_now(host, &schema, &text).await?.is_null();
    let is_error = |warning: &Warning| STRICT_ERRORS.iter().any(|code| code.number() == warning.code);
    let has_error = cx.eval.warnings.kept().iter().skip(earlier).any(is_error);
    if is_broken || (has_error && cx.eval.sql_mode.is_strict()) {
        return Err(SqlError::with(ErrorCode::CheckConstraintViolated, &[&check.name]));
    }
    Ok(())
}

/// Returns a query that finds a row if one breaks the constraint.
pub(crate) fn violation_query(database: &CiName, table: &TableInfo, check: &CheckInfo) -> String {
    let [database, table] = [database, &table.name].map(|name| quote_identifier(name.as_str(), '`'));
    // The planner would split a negation and reorder its parts, which then warn for other rows than in a write.
    format!("SELECT 1 FROM {database}.{table} WHERE ({}) IS FALSE LIMIT 1", check.expr)
}

/// 1737 if a row would come into a table whose CHECK constraints it breaks.
pub(crate) async fn verify_exchange(
    host: &mut dyn SchemaHost,
    schema: &Arc<InfoSchema>,
    table: &TableInfo,
    partition: &CiName,
    other: TableId,
) -> Result<(), SqlError> {
    let quoted = |name: &CiName| quote_identifier(name.as_str(), '`');
    for (from, part, to) in
        [(table.id, format!("PARTITION ({})", quoted(partition)), other), (other, String::new(), table.id)]
    {
        let (Some((home, from)), Some(to)) = (schema.located_table(from), schema.table_by_id(to)) else {
            continue;
        };
        for check in to.checks.iter().filter(|check| check.is_enforced()) {
            let text = format!(
                "SELECT 1 FROM {}.{} {part} WHERE NOT {} LIMIT 1",
                quoted(home),
                quoted(&from.name),
                check.expr
            );
            if !first_value_now(host, schema, &text).await?.is_null() {
                return Err(SqlError::with(ErrorCode::RowDoesNotMatchPartition, &[]));
            }
        }
    }
    Ok(())
}

/// 1452 if a stored row has no parent.
pub(crate) async fn verify_foreign_key(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: TableId,
    key: &ForeignKeyInfo,
) -> Result<(), SqlError> {
    verify_foreign_key_in(host, cx.schema(), table, key).await
}

pub(crate) async fn verify_foreign_key_in(
    host: &mut dyn SchemaHost,
    schema: Arc<InfoSchema>,
    table: TableId,
    key: &ForeignKeyInfo,
) -> Result<(), SqlError> {
    let Some((database, table)) = schema.located_table(table) else { return Ok(()) };
    // Other changes of the statement may have renamed what the key refers to.
    let key = table.foreign_keys.iter().find(|own| own.id == key.id).unwrap_or(key);
    let text = orphan_query(database, table, key);
    match first_value_now(host, &schema, &text).await? {
        Datum::Null => Ok(()),
        _ => Err(SqlError::with(ErrorCode::NoReferencedRow2, &[&key.describe(database, &table.name)])),
    }
}

/// Returns a query that finds a row if one has no parent.
pub(crate) fn orphan_query(database: &CiName, table: &TableInfo, key: &ForeignKeyInfo) -> String {
    let quoted = |name: &CiName| quote_identifier(name.as_str(), '`');
    let given: Vec<_> =
        key.columns.iter().map(|column| format!("c.{} IS NOT NULL", quoted(column))).collect();
    let pairs = key.columns.iter().zip(&key.ref_columns);
    let equal = pairs.map(|(own, parent)| {
        // Writes match these types by number, and SQL compares them by name.
        let code = table.column(own.lower()).map(|column| column.field_type.code);
        let number = if matches!(code, Some(TypeCode::Enum | TypeCode::Set)) { " | 0" } else { "" };
        format!("c.{}{number} = p.{}{number}", quoted(own), quoted(parent))
    });
    let equal: Vec<_> = equal.collect();
    format!(
        "SELECT 1 FROM {}.{} c WHERE {} AND NOT EXISTS (SELECT 1 FROM {}.{} p WHERE {}) LIMIT 1",
        quoted(database),
        quoted(&table.name),
        given.join(" AND "),
        quoted(&key.ref_schema),
        quoted(&key.ref_table),
        equal.join(" AND ")
    )
}

/// The first value of a query's first row, as things are; NULL if it has no rows.
pub(crate) async fn first_value_now(
    host: &mut dyn SchemaHost,
    schema: &Arc<InfoSchema>,
    text: &str,
) -> Result<Datum, SqlError> {
    let parsed = parse_one(text, &ParserOptions::default()).map_err(|error| error.to_sql_error())?;
    host.first_value(schema, &parsed.statement).await
}
