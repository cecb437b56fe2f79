//! The layouts of tables, with their generated columns and partitions.

use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_planner::{Assignment, WriteTable};
use tidewater_table::{GeneratedColumns, Partitioner, TableLayout};
use tidewater_types::{FieldType, TimeZone};

/// The layout of a table that a statement writes to.
pub fn layout_of(table: &WriteTable, time_zone: &TimeZone) -> TableLayout {
    let info = &table.source.info;
    let layout = TableLayout::new(Arc::clone(info), time_zone.clone());
    if table.generated.is_empty() && table.source.partitions.is_none() && info.partition_change.is_none() {
        return layout;
    }
    let layout = with_generated(layout, &table.generated, time_zone);
    let own = table.source.partitions.as_ref().and_then(|partitions| {
        Partitioner::new(info, Arc::clone(&partitions.values), partitions.named.clone(), time_zone)
    });
    let copies = Partitioner::of_change(info, table.copy_values.clone().into(), time_zone);
    layout.with_partitioners(own, copies)
}

fn with_generated(layout: TableLayout, generated: &[Assignment], time_zone: &TimeZone) -> TableLayout {
    if generated.is_empty() {
        return layout;
    }
    let exprs = generated.iter().filter_map(|column| Some((column.column, column.value.clone()?)));
    let columns = GeneratedColumns::new(&layout.info, exprs, time_zone);
    layout.with_generated(Arc::new(columns))
}

/// The types of a table's columns, in order.
pub(crate) fn column_types(table: &TableInfo) -> Vec<FieldType> {
    table.columns.iter().map(|column| column.field_type.clone()).collect()
}
