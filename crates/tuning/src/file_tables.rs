//! The files of one statement, as the planner sees them.

use std::sync::Arc;

use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo, VirtualKind};
use tidewater_codec::{DbId, TableId};
use tidewater_parser::ast::FILE_DATABASE;
use tidewater_planner::internal::file_table_name;
use tidewater_stats::{ColumnStats, StatsProvider, TableStats};
use tidewater_types::FieldType;

/// Lies between the IDs of temporary tables and those of system views.
const FIRST_ID: i64 = 1 << 59;

/// The virtual tables of the files that have been examined, numbered from zero.
#[derive(Clone, Default)]
pub struct FileTables(Vec<(Arc<TableInfo>, Arc<TableStats>)>);

impl FileTables {
    /// Adds a table with estimates of its rows and of the distinct values of its columns.
    pub fn add(
        &mut self,
        location: &str,
        columns: &[(String, FieldType)],
        rows: f64,
        distinct_values: &dyn Fn(usize) -> Option<u64>,
    ) {
        let mut info =
            TableInfo::new(TableId(FIRST_ID + self.0.len() as i64), file_table_name(location).as_str());
        let mut stats = TableStats::pseudo_with_rows(rows.max(1.0));
        for (position, (name, field_type)) in columns.iter().enumerate() {
            let id = info.add_column(name.as_str(), field_type.clone()).id;
            if let Some(count) = distinct_values(position) {
                stats.columns.insert(id, ColumnStats { ndv: count as f64, ..ColumnStats::default() });
            }
        }
        info.virtual_kind = Some(VirtualKind::System);
        self.0.push((Arc::new(info), Arc::new(stats)));
    }

    /// Returns the number of a table, if it is one of these.
    pub fn position(&self, table: TableId) -> Option<usize> {
        self.0.iter().position(|(info, _)| info.id == table)
    }

    /// Returns `schema` with these tables.
    pub(crate) fn over(&self, schema: &InfoSchema) -> InfoSchema {
        let mut builder = InfoSchemaBuilder::from_schema(schema);
        let database = schema.database(FILE_DATABASE).map_or(DbId(FIRST_ID), |stored| stored.id);
        if database == DbId(FIRST_ID) {
            builder.put_database(DbInfo { is_virtual: true, ..DbInfo::new(database, FILE_DATABASE) });
        }
        for (info, _) in &self.0 {
            builder.put_table(database, Arc::clone(info));
        }
        builder.build(schema.version())
    }
}

/// The statistics of files and stored tables.
pub(crate) struct WithFiles<'a>(pub(crate) &'a FileTables, pub(crate) &'a dyn StatsProvider);

impl StatsProvider for WithFiles<'_> {
    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        self.0.position(table).map_or_else(|| self.1.table_stats(table), |file| Arc::clone(&self.0.0[file].1))
    }

    fn is_unchanged(&self, table: TableId) -> bool {
        self.1.is_unchanged(table)
    }

    fn written_rows(&self, table: TableId) -> u64 {
        self.1.written_rows(table)
    }
}
