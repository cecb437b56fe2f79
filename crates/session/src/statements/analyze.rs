//! ANALYZE TABLE: reads the table once and makes its statistics. As TiDB it answers without rows; with
//! `tidewater_analyze_rows` it tells what became of each table, as MySQL.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::SeedableRng;
use tidewater_codec::TableId;
use tidewater_parser::ast::{self, AnalyzeTable};
use tidewater_stats::{BuildOptions, StatsBuilder, TableStats};
use tidewater_types::{ErrorCode, SqlError, Warning, WarningLevel};

use crate::error::sql_error;
use crate::infoschema::text;
use crate::privileges::Rights;
use crate::result::StatementResult;
use crate::session::Session;
use crate::show::Table;
use crate::statements::rows_of;

impl Session {
    pub(crate) async fn run_analyze(&mut self, analyze: &AnalyzeTable) -> Result<StatementResult, SqlError> {
        let schema = self.db.schema();
        let mut rows = Vec::new();
        for name in &analyze.tables {
            let (database, table) = self.known_table(&schema, name)?;
            let privileges = self.privileges();
            privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
            privileges.check_table(&database, table.name.lower(), Rights::INSERT, "INSERT")?;
            // Statistics are the whole table's: those of its partitions are brought up to date with them.
            table.named_partitions(analyze.partitions.iter().map(|name| name.as_str()))?;
            let status = if !table.is_base_table() {
                "The storage engine for the table doesn't support analyze"
            } else {
                if self.db.locked_stats().contains(&table.id) {
                    let message = format!("skip analyze locked table: {database}.{}", table.name);
                    self.warnings.push(Warning { level: WarningLevel::Warning, code: 1105, message });
                    continue;
                }
                self.analyze_one(&database, &table).await?;
                "OK"
            };
            rows.push(vec![
                text(format!("{database}.{}", table.name)),
                text("analyze"),
                text(if status == "OK" { "status" } else { "note" }),
                text(status),
            ]);
        }
        if self.db.global_variable("tidewater_analyze_rows").as_deref() != Some("ON") {
            return Ok(StatementResult::Ok(self.ok()));
        }
        Ok(StatementResult::Rows(rows_of(
            self,
            Table::of_text(&["Table", "Op", "Msg_type", "Msg_text"], rows),
        )))
    }

    pub(crate) async fn analyze_one(
        &mut self,
        database: &str,
        table: &Arc<tidewater_catalog::TableInfo>,
    ) -> Result<(), SqlError> {
        self.db.stats().modified.lock().remove(&table.id);
        let columns: Vec<_> = table.public_columns().collect();
        let items = columns
            .iter()
            .map(|column| ast::SelectItem::Expr {
                expr: ast::Expr::Column(ast::ColumnName::bare(column.name.as_str())),
                alias: None,
                text: ast::SourceText::default(),
            })
            .collect();
        let mut select = ast::Select { items, ..ast::Select::default() };
        let read: Vec<_> = columns.iter().map(|column| (column.id, column.field_type.clone())).collect();
        let indices = table
            .ordered_indices()
            .map(|index| {
                let positions = index
                    .columns
                    .iter()
                    .filter_map(|part| columns.iter().position(|column| column.offset == part.offset));
                (index.id, positions.collect())
            })
            .collect();
        let random = rand::rngs::StdRng::seed_from_u64(self.db.next_seed());
        let mut builder = StatsBuilder::new(read, indices, BuildOptions::default(), random);
        // Partitions are read one by one, which tells how many rows each of them has.
        let partitions = table.partition.iter().flat_map(|info| &info.definitions);
        let mut parts: Vec<_> =
            partitions.map(|partition| (Some(partition.id), Some(&partition.name))).collect();
        if parts.is_empty() {
            parts.push((None, None));
        }
        let mut partition_rows = BTreeMap::new();
        for (partition, name) in parts {
            let mut factor = ast::TableFactor::new(ast::ObjectName {
                schema: Some(database.into()),
                name: table.name.as_str().into(),
            });
            factor.partitions.extend(name.map(|name| name.as_str().into()));
            select.from = vec![ast::TableRef::Table(Box::new(factor))];
            let query = ast::Query::of(ast::QueryBody::Select(Box::new(select.clone())));
            let statement = ast::Statement::Query(Box::new(query));
            let context = self.statement(Vec::new());
            let planned = self.plan_statement(&statement, &context)?;
            let mut rows = self.run_planned(&planned, &context).await?;
            let mut count = 0;
            while let Some(chunk) = rows.next().await? {
                count += chunk.num_rows() as u64;
                builder
                    .push(&chunk)
                    .map_err(|error| sql_error(ErrorCode::UnknownError, error.to_string()))?;
            }
            partition_rows.extend(partition.map(|partition| (partition, count)));
        }
        let mut stats = builder.finish();
        stats.partition_rows = partition_rows;
        self.store_stats(table.id, stats).await
    }

    /// Makes these the statistics of a table, on all nodes.
    pub(super) async fn store_stats(
        &mut self,
        table: TableId,
        mut stats: TableStats,
    ) -> Result<(), SqlError> {
        let version = self.current_ts().await?.into_inner();
        stats.version = version;
        let json = stats.to_json();
        self.db.stats().put(table, stats);
        let mut session = self.db.internal_session()?;
        let quoted = json.replace('\\', "\\\\").replace('\'', "\\'");
        session
            .query(&format!("REPLACE INTO mysql.table_stats VALUES ({table}, {version}, '{quoted}')"))
            .await?;
        session.close().await;
        self.db.notify(|notices| notices.statistics += 1).await
    }
}
