//! New columns that would give the stored rows a zero date under `NO_ZERO_DATE`.

use tidewater_catalog::{ColumnInfo, DbInfo, DefaultValue, TableInfo, quote_identifier};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError, SqlMode, TypeCode};

use crate::check::first_value_now;
use crate::host::SchemaHost;

/// A new column that is acceptable only in an empty table.
pub(crate) struct ZeroDate(SqlError);

impl ZeroDate {
    /// Finds the first such column. As in MySQL, a `TIMESTAMP` is exempt.
    pub(crate) fn among<'a>(mode: SqlMode, added: impl Iterator<Item = &'a ColumnInfo>) -> Option<Self> {
        if !mode.contains(SqlMode::NO_ZERO_DATE) {
            return None;
        }
        let lacks_value =
            |column: &&ColumnInfo| !column.is_generated() && column.default() == DefaultValue::Missing;
        added.filter(lacks_value).find_map(|column| {
            let (kind, zero) = match column.field_type.code {
                TypeCode::Date => ("date", "0000-00-00"),
                TypeCode::DateTime => ("datetime", "0000-00-00 00:00:00"),
                _ => return None,
            };
            let message = format!("Incorrect {kind} value: '{zero}' for column '{}' at row 1", column.name);
            Some(Self(SqlError::new(ErrorCode::TruncatedWrongValue, message)))
        })
    }

    /// Reports the column if the stored table has a row.
    pub(crate) async fn check(
        self,
        cx: &StatementContext,
        host: &mut dyn SchemaHost,
        database: &DbInfo,
        table: &TableInfo,
    ) -> Result<(), SqlError> {
        let [database, table] =
            [&database.name, &table.name].map(|name| quote_identifier(name.as_str(), '`'));
        let query = format!("SELECT 1 FROM {database}.{table} LIMIT 1");
        let is_empty = first_value_now(host, &cx.schema(), &query).await?.is_null();
        if is_empty { Ok(()) } else { self.report(cx) }
    }

    /// Fails in strict mode, and warns otherwise.
    pub(crate) fn report(self, cx: &StatementContext) -> Result<(), SqlError> {
        if cx.vars.hot.sql_mode.is_strict() {
            return Err(self.0);
        }
        cx.warnings.push(self.0.into());
        Ok(())
    }
}
