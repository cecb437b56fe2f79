//! Shows what a node knows of a table that was written but never analyzed.
//!
//! ```text
//! cargo run -p tidewater-analyze --example modified_rows
//! ```

use tidewater_analyze::Statistics;
use tidewater_codec::TableId;
use tidewater_stats::StatsProvider;

fn main() {
    let (statistics, table) = (Statistics::default(), TableId(1));
    for committed_rows in [700, 500] {
        statistics.count_modified(&[(table.into(), committed_rows)].into());
    }
    println!("rows changed: {}", statistics.modified_rows(table.into()));
    println!("rows that the planner assumes: {}", statistics.table_stats(table).row_count);
}
