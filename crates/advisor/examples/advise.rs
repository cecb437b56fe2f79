//! Recommends indexes for a statement on a schema in memory.

#[path = "../tests/fixture.rs"]
mod fixture;

fn main() {
    let sql = "SELECT * FROM orders o JOIN items i ON i.order_id = o.id WHERE o.customer = 7";
    for found in fixture::advice_for(sql, &Default::default()).recommendations {
        println!(
            "{}; -- {:.0}% cheaper",
            found.index.create_statement(&found.name),
            found.improvement * 100.0
        );
    }
}
