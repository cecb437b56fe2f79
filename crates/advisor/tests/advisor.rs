//! The search, without a server.

mod fixture;

use fixture::advice_for;
use tidewater_advisor::Options;

fn indexes(sql: &str, options: &Options) -> String {
    let found = advice_for(sql, options).recommendations;
    let mut columns: Vec<_> = found.iter().map(|found| found.index.column_names().join(",")).collect();
    columns.sort();
    columns.join(" ")
}

#[test]
fn indexes_follow_from_conditions_joins_and_orders() {
    let cases = [
        ("SELECT * FROM orders WHERE customer = 1", "customer"),
        ("SELECT * FROM orders WHERE customer = ?", "customer"),
        ("SELECT * FROM orders WHERE day > 5 AND total = 1", "total,day"),
        ("SELECT * FROM orders ORDER BY day DESC LIMIT 3", "day"),
        ("SELECT MAX(total) FROM orders", "total"),
        ("SELECT * FROM orders WHERE customer = 1 OR day = 2", "customer day"),
        ("SELECT * FROM orders o JOIN items i ON i.order_id = o.id WHERE customer = 7", "customer order_id"),
        ("UPDATE orders SET total = 0 WHERE day BETWEEN 1 AND 2", "day"),
        ("DELETE FROM items WHERE sku IN (1, 2)", "sku"),
        (
            "DELETE FROM orders WHERE status = 1; DELETE FROM orders WHERE status = 1 AND day = 2",
            "status,day",
        ),
        ("SELECT * FROM orders WHERE id = 1", ""),
        // The invisible index is not duplicated.
        ("SELECT * FROM items WHERE id = 1", ""),
        ("SELECT * FROM orders WHERE total + 1 = day AND note LIKE '%x'", ""),
        ("SELECT * FROM missing WHERE a = 1", ""),
    ];
    let found = cases.map(|(sql, _)| (sql, indexes(sql, &Options::default())));
    assert_eq!(found, cases.map(|(sql, expected)| (sql, expected.to_owned())));
}

#[test]
fn statements_have_quoted_names_free_index_names_and_prefixes() {
    let statement = |sql| {
        let found = advice_for(sql, &Options::default()).recommendations.remove(0);
        found.index.create_statement(&found.name)
    };
    assert_eq!(
        statement("DELETE FROM items WHERE `a``b` = 1"),
        "CREATE INDEX `idx_a``b` ON `shop`.`items` (`a``b`)"
    );
    assert_eq!(
        statement("DELETE FROM items WHERE note = 'x'"),
        "CREATE INDEX `idx_note_2` ON `shop`.`items` (`note`(191))"
    );
}

#[test]
fn limits_apply() {
    let sql = "DELETE FROM items WHERE sku = 1; DELETE FROM orders WHERE day = 1 AND total > 2; \
               DELETE FROM orders WHERE day = 2";
    let mut options = Options::default();
    (options.indexes_max, options.columns_max) = (1, 1);
    assert_eq!(indexes(sql, &options), "day");
    options.timeout = std::time::Duration::ZERO;
    let advice = advice_for(sql, &options);
    assert!(advice.timed_out && advice.recommendations.is_empty());
}
