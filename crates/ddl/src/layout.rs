//! Row layouts for code that reads a table without a plan.

use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_table::{GeneratedColumns, TableLayout};
use tidewater_types::TimeZone;

/// The layout of a table whose rows no statement describes. TIMESTAMPs are in `time_zone`.
pub fn table_layout(info: &Arc<TableInfo>, time_zone: &TimeZone) -> TableLayout {
    let layout = TableLayout::new(Arc::clone(info), time_zone.clone());
    // An expression that cannot be read leaves its column NULL.
    let generated = tidewater_planner::generated_columns(info).unwrap_or_default();
    if generated.is_empty() {
        return layout;
    }
    let exprs = generated.into_iter().filter_map(|column| Some((column.column, column.value?)));
    layout.with_generated(Arc::new(GeneratedColumns::new(info, exprs, time_zone)))
}
