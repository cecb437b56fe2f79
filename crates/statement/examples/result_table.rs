//! Builds the result of a utility statement.

use tidewater_statement::{ResultTable, text};

fn main() {
    let table = ResultTable::of_text(&["Table", "Status"], vec![vec![text("shop.orders"), text("OK")]]);
    for chunk in table.chunks() {
        println!("{} columns, {} rows", table.columns.len(), chunk.num_rows());
    }
}
