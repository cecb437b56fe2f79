//! The use of tables and indexes. Every index has a row, so that unused ones can be found.

use std::sync::Arc;

use tidewater_catalog::{DbInfo, TableInfo};
use tidewater_observe::internal::table_usage_since;
use tidewater_observe::{AccessPath, Recorded, TableUsage};

use super::layout::{Layout, joined};
use crate::{INFORMATION_SCHEMA, PERFORMANCE_SCHEMA, Source, VirtualTable};

const OBJECT_COLUMNS: [&str; 2] = ["OBJECT_SCHEMA", "OBJECT_NAME"];

struct Used {
    database: Arc<DbInfo>,
    table: Arc<TableInfo>,
    /// Empty for access without an index.
    index: String,
    usage: TableUsage,
    since_micros: i64,
}

pub(super) fn index_usage() -> VirtualTable {
    let mut table = Layout::<Used>::new()
        .name("TABLE_SCHEMA", |used| used.database.name.as_str())
        .name("TABLE_NAME", |used| used.table.name.as_str())
        .name("INDEX_NAME", |used| &used.index)
        .number("QUERY_TOTAL", |used| used.usage.queries)
        .number("ROWS_ACCESS_TOTAL", |used| used.usage.rows_read)
        .time("LAST_ACCESS_TIME", |used| used.usage.last_micros)
        .time("COUNTED_SINCE", |used| used.since_micros)
        .table(INFORMATION_SCHEMA, "TIDB_INDEX_USAGE", |source| {
            by_index(source, ["TABLE_SCHEMA", "TABLE_NAME"])
                .into_iter()
                .filter(|used| !used.index.is_empty())
                .collect()
        });
    // TiDB's table lacks the last column.
    table.invisible_columns = 1;
    table.with_cluster_form()
}

pub(super) fn io_waits() -> [(VirtualTable, Recorded); 2] {
    let object = || {
        Layout::<Used>::new()
            .name("OBJECT_TYPE", |_| "TABLE")
            .name("OBJECT_SCHEMA", |used| used.database.name.as_str())
            .name("OBJECT_NAME", |used| used.table.name.as_str())
    };
    let tables = with_counts(object()).table(PERFORMANCE_SCHEMA, "table_io_waits_summary_by_table", by_table);
    let indexes = with_counts(object().name("INDEX_NAME", |used| &used.index)).table(
        PERFORMANCE_SCHEMA,
        "table_io_waits_summary_by_index_usage",
        |source| by_index(source, OBJECT_COLUMNS),
    );
    [tables, indexes].map(|table| (table, Recorded::TableUsage))
}

fn with_counts(mut layout: Layout<Used>) -> Layout<Used> {
    type Count = fn(&TableUsage) -> u64;
    let operations: [(&str, Count); 7] = [
        ("STAR", |usage| usage.fetches + usage.inserted + usage.updated + usage.deleted),
        ("READ", |usage| usage.fetches),
        ("WRITE", |usage| usage.inserted + usage.updated + usage.deleted),
        ("FETCH", |usage| usage.fetches),
        ("INSERT", |usage| usage.inserted),
        ("UPDATE", |usage| usage.updated),
        ("DELETE", |usage| usage.deleted),
    ];
    for (operation, count) in operations {
        layout = layout.number(joined("COUNT", operation), move |used| count(&used.usage));
        // Rows are counted but not timed. MySQL shows 0 for an untimed instrument, and its exporter rejects NULL.
        for timer in ["SUM_TIMER", "MIN_TIMER", "AVG_TIMER", "MAX_TIMER"] {
            layout =
                layout.number(joined(timer, if operation == "STAR" { "WAIT" } else { operation }), |_| 0);
        }
    }
    layout
}

fn by_table(source: &Source) -> Vec<Used> {
    let recorded = source.node.recorders.table_usage();
    let mut rows: Vec<_> = stored_tables(source, OBJECT_COLUMNS).collect();
    for Used { table, usage, .. } in &mut rows {
        // This includes dropped indexes, so that the totals never decrease.
        let paths =
            recorded.range((table.id, AccessPath::NoIndex)..).take_while(|((id, _), _)| *id == table.id);
        paths.for_each(|(_, path)| usage.merge(path));
    }
    rows
}

fn by_index(source: &Source, name_columns: [&str; 2]) -> Vec<Used> {
    let recorded = source.node.recorders.table_usage();
    let (mut rows, since_micros) = (Vec::new(), table_usage_since(&source.node.recorders));
    for Used { database, table, .. } in stored_tables(source, name_columns) {
        let usage = |path| recorded.get(&(table.id, path)).copied().unwrap_or_default();
        let mut push = |index: &str, usage| {
            rows.push(Used {
                database: Arc::clone(&database),
                table: Arc::clone(&table),
                index: index.to_owned(),
                usage,
                since_micros,
            });
        };
        let mut without_index = usage(AccessPath::NoIndex);
        if table.is_clustered() {
            push("PRIMARY", usage(AccessPath::Primary));
        } else {
            without_index.merge(&usage(AccessPath::Primary));
        }
        for index in table.public_indices().filter(|index| !(index.primary && table.is_clustered())) {
            push(index.name.as_str(), usage(AccessPath::Index(index.id)));
        }
        push("", without_index);
    }
    rows
}

fn stored_tables(source: &Source, name_columns: [&str; 2]) -> impl Iterator<Item = Used> {
    let tables = source.tables(name_columns).into_iter();
    tables.filter(|(_, table)| !table.is_view() && !table.is_virtual() && table.sequence.is_none()).map(
        |(database, table)| Used {
            database: Arc::clone(database),
            table: Arc::clone(table),
            index: String::new(),
            usage: TableUsage::default(),
            since_micros: 0,
        },
    )
}
