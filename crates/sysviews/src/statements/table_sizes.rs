//! The estimated sizes of tables and their indexes. Unlike in `TABLES`, what is unknown is NULL.

use std::sync::Arc;

use tidewater_catalog::{DbInfo, TableInfo};
use tidewater_codec::TimeStamp;
use tidewater_stats::{StatsProvider, TableStats};

use super::layout::Layout;
use crate::cells::unsigned;
use crate::{Column, INFORMATION_SCHEMA, Source, VirtualTable};

struct Size {
    database: Arc<DbInfo>,
    table: Arc<TableInfo>,
    /// Empty for the rows.
    index: String,
    rows: Option<u64>,
    bytes: Option<u64>,
    analyze_micros: i64,
    modified_rows: u64,
}

pub(super) fn table() -> VirtualTable {
    Layout::<Size>::new()
        .name("TABLE_SCHEMA", |size| size.database.name.as_str())
        .name("TABLE_NAME", |size| size.table.name.as_str())
        .name("INDEX_NAME", |size| &size.index)
        .column("ESTIMATED_ROWS", Column::UInt, |size, _| unsigned(size.rows))
        .column("ESTIMATED_BYTES", Column::UInt, |size, _| unsigned(size.bytes))
        .time("ANALYZE_TIME", |size| size.analyze_micros)
        .number("MODIFIED_ROWS", |size| size.modified_rows)
        .table(INFORMATION_SCHEMA, "TABLE_SIZES", sizes)
}

fn sizes(source: &Source) -> Vec<Size> {
    let (statistics, mut sizes) = (&source.node.statistics, Vec::new());
    for (database, table) in source.tables(["TABLE_SCHEMA", "TABLE_NAME"]) {
        if !table.is_base_table() {
            continue;
        }
        let (rows, stats) = (statistics.row_count(table.id), statistics.table_stats(table.id));
        let mut push = |index: &str, offsets: Vec<usize>| {
            sizes.push(Size {
                database: Arc::clone(database),
                table: Arc::clone(table),
                index: index.to_owned(),
                rows,
                bytes: rows.and_then(|rows| bytes(table, &stats, &offsets, rows)),
                analyze_micros: rows.map_or(0, |_| TimeStamp::new(stats.version).physical_ms() as i64 * 1000),
                modified_rows: statistics.modified_rows(table.id.into()),
            });
        };
        let stored = table.public_columns().filter(|column| !column.is_virtual_generated());
        push("", stored.map(|column| column.offset).collect());
        for index in table.public_indices().filter(|index| !(index.primary && table.is_clustered())) {
            // The other kinds do not have one entry for each row.
            let parts = index.columns.iter().filter(|_| index.is_ordered());
            push(index.name.as_str(), parts.map(|part| part.offset).collect());
        }
    }
    sizes
}

/// The values of these columns, as `TABLES` counts them. `None` if none of them has statistics.
fn bytes(table: &TableInfo, stats: &TableStats, offsets: &[usize], rows: u64) -> Option<u64> {
    let widths = offsets.iter().filter_map(|offset| stats.columns.get(&table.columns[*offset].id));
    widths.map(|column| column.avg_size).reduce(|sum, width| sum + width).map(|width| width as u64 * rows)
}
