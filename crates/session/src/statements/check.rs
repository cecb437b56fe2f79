//! Questions about the stored rows that a schema change asks before or after it.

use std::sync::Arc;

use tidewater_catalog::{CheckInfo, CiName, ForeignKeyInfo, InfoSchema, TableInfo, quote_identifier};
use tidewater_chunk::Chunk;
use tidewater_codec::{StartTs, TableId};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner as planner;
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::dispatch::from_parse;
use crate::error::{from_exec, from_plan};
use crate::session::Session;

impl Session {
    /// 3819 if a stored row breaks the constraint. Writers obey it already: rows that are committed later keep it.
    pub(super) async fn verify_check(&mut self, table: TableId, check: &CheckInfo) -> Result<(), SqlError> {
        let schema = self.env.db.schema();
        // Earlier steps of the statement may have renamed the table; one that is gone has no rows.
        let Some((database, table)) = schema.located_table(table) else { return Ok(()) };
        let [database, table] = [database, &table.name].map(|name| quote_identifier(name.as_str(), '`'));
        let text = format!("SELECT 1 FROM {database}.{table} WHERE NOT {} LIMIT 1", check.expr);
        match self.first_value_now(&schema, &text).await? {
            Datum::Null => Ok(()),
            _ => Err(SqlError::with(ErrorCode::CheckConstraintViolated, &[&check.name])),
        }
    }

    /// 1737 if a row would come into a table whose CHECK constraints it breaks.
    pub(super) async fn verify_exchange(
        &mut self,
        schema: &Arc<InfoSchema>,
        table: &TableInfo,
        partition: &CiName,
        other: TableId,
    ) -> Result<(), SqlError> {
        let quoted = |name: &CiName| quote_identifier(name.as_str(), '`');
        for (from, part, to) in [
            (table.id, format!("PARTITION ({})", quoted(partition)), other),
            (other, String::new(), table.id),
        ] {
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
                if !self.first_value_now(schema, &text).await?.is_null() {
                    return Err(SqlError::with(ErrorCode::RowDoesNotMatchPartition, &[]));
                }
            }
        }
        Ok(())
    }

    /// 1452 if a stored row has no parent.
    pub(super) async fn verify_foreign_key(
        &mut self,
        table: TableId,
        key: &ForeignKeyInfo,
    ) -> Result<(), SqlError> {
        let schema = self.env.db.schema();
        let Some((database, table)) = schema.located_table(table) else { return Ok(()) };
        // Other changes of the statement may have renamed what the key refers to.
        let key = table.foreign_keys.iter().find(|own| own.id == key.id).unwrap_or(key);
        let quoted = |name: &CiName| quote_identifier(name.as_str(), '`');
        let given: Vec<_> =
            key.columns.iter().map(|column| format!("c.{} IS NOT NULL", quoted(column))).collect();
        let pairs = key.columns.iter().zip(&key.ref_columns);
        let equal: Vec<_> =
            pairs.map(|(own, parent)| format!("c.{} = p.{}", quoted(own), quoted(parent))).collect();
        let text = format!(
            "SELECT 1 FROM {}.{} c WHERE {} AND NOT EXISTS (SELECT 1 FROM {}.{} p WHERE {}) LIMIT 1",
            quoted(database),
            quoted(&table.name),
            given.join(" AND "),
            quoted(&key.ref_schema),
            quoted(&key.ref_table),
            equal.join(" AND ")
        );
        match self.first_value_now(&schema, &text).await? {
            Datum::Null => Ok(()),
            _ => Err(SqlError::with(ErrorCode::NoReferencedRow2, &[&key.describe(database, &table.name)])),
        }
    }

    /// The first value of a query's first row, as things are; NULL if it has no rows.
    pub(super) async fn first_value_now(
        &mut self,
        schema: &Arc<InfoSchema>,
        text: &str,
    ) -> Result<Datum, SqlError> {
        let parsed = parse_one(text, &ParserOptions::default()).map_err(|error| from_parse(&error))?;
        let context = self.env.statement(&self.transaction, Vec::new());
        let plan = self
            .with_plan_context(schema, &context, false, |cx| planner::plan(&parsed.statement, cx))
            .map_err(|error| from_plan(&error))?;
        let snapshot = self.env.db.client().snapshot(StartTs(self.env.db.services.current_ts().await?));
        let builder = self.builder(&plan, snapshot, schema, &context);
        let mut operator = builder.build(&plan.root).map_err(from_exec)?;
        let types = plan.root.field_types();
        let found = tidewater_executor::collect(&mut *operator).await.map_err(from_exec)?;
        let first = found.iter().find(|chunk: &&Chunk| chunk.num_rows() > 0);
        Ok(first.map_or(Datum::Null, |chunk| chunk.datum(0, 0, &types[0])))
    }
}
