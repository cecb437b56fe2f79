//! An order workload with foreign keys, beside schema changes and full-table updates.
//!
//! Order lines refer to products in any order, which takes shared locks only, and stock is updated in key order.
//! The row locks therefore cannot deadlock, and every error is a failure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::future::{join_all, join3, select};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use crate::{Connection, Rows};

const CUSTOMERS: u64 = 10;
/// The pause after an order or a schema change. It also lets a paused clock advance.
const THINK_TIME: Duration = Duration::from_millis(20);
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

const SCHEMA: [&str; 5] = [
    "CREATE TABLE customer (id INT PRIMARY KEY, name VARCHAR(20) DEFAULT 'new customer')",
    "CREATE TABLE product (id INT PRIMARY KEY, name VARCHAR(20) DEFAULT 'new product')",
    "CREATE TABLE stock (id INT PRIMARY KEY, site INT NOT NULL DEFAULT 0, sold INT DEFAULT 0, audits INT DEFAULT 0)",
    "CREATE TABLE orders (id BIGINT AUTO_INCREMENT PRIMARY KEY, customer INT NOT NULL, items INT NOT NULL, \
     note VARCHAR(20) DEFAULT 'web order', FOREIGN KEY (customer) REFERENCES customer (id))",
    "CREATE TABLE line (order_id BIGINT, product INT, quantity INT NOT NULL, PRIMARY KEY (order_id, product), \
     FOREIGN KEY (order_id) REFERENCES orders (id), CONSTRAINT sells FOREIGN KEY (product) REFERENCES product (id))",
];

/// A full cycle restores the original schema.
const SCHEMA_CHANGES: &[&str] = &[
    "ALTER TABLE orders ADD COLUMN extra INT NOT NULL DEFAULT 3",
    "ALTER TABLE stock ADD INDEX by_sold (sold)",
    "ALTER TABLE orders ADD UNIQUE INDEX once (id, customer)",
    "ALTER TABLE product COMMENT 'for sale'",
    "ALTER TABLE line MODIFY quantity DECIMAL(9,0) NOT NULL",
    "ALTER TABLE orders ADD FULLTEXT INDEX words (note)",
    "ALTER TABLE stock DROP PRIMARY KEY, ADD PRIMARY KEY (id, site)",
    "ALTER TABLE orders RENAME COLUMN extra TO spare",
    "ALTER TABLE orders ALTER spare SET DEFAULT 4",
    "ALTER TABLE line ADD CONSTRAINT positive CHECK (quantity > 0)",
    "ALTER TABLE stock PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (9), PARTITION b VALUES LESS THAN MAXVALUE)",
    "ALTER TABLE line DROP FOREIGN KEY sells",
    "ALTER TABLE line ADD CONSTRAINT sells FOREIGN KEY (product) REFERENCES product (id)",
    "CREATE TRIGGER stamp BEFORE INSERT ON orders FOR EACH ROW SET NEW.note = 'stamped order'",
    "ALTER TABLE customer CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci",
    "ALTER TABLE stock ADD COLUMN twice INT AS (sold * 2) STORED",
    "ALTER TABLE product FORCE",
    "ALTER TABLE stock REMOVE PARTITIONING",
    "DROP TRIGGER stamp",
    "ALTER TABLE line DROP CHECK positive",
    "ALTER TABLE stock DROP PRIMARY KEY, ADD PRIMARY KEY (id)",
    "ALTER TABLE orders DROP INDEX words, DROP INDEX once, DROP COLUMN spare",
    "ALTER TABLE line MODIFY quantity INT NOT NULL",
    "ALTER TABLE stock DROP INDEX by_sold, DROP COLUMN twice",
    "ALTER TABLE customer CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
];

/// What [`run_orders`] completed, and what went wrong.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct OrderReport {
    /// Committed orders.
    pub orders: u64,
    /// The sum of their quantities.
    pub items: u64,
    /// The duration of the slowest committed order.
    pub slowest_order: Duration,
    /// Completed schema changes.
    pub schema_changes: u64,
    /// Completed full-table updates.
    pub table_updates: u64,
    /// Each kind of error or wrong result, with the number of its occurrences.
    pub failures: BTreeMap<String, u64>,
}

/// Runs the workload in an empty database for `duration`, but at least until every schema change has run once, and
/// then verifies sums and indexes. One connection changes the schema, one updates all rows, and the others order.
///
/// Every ten seconds, `progress` receives the totals and the current schema change. If no order, no schema change or no
/// full-table update has completed for `stall_limit`, the run fails at once, with statements still in progress.
///
/// # Panics
/// If there are fewer than two connections, or no products.
pub async fn run_orders<C: Connection>(
    connections: &mut [C],
    products: u64,
    duration: Duration,
    stall_limit: Duration,
    progress: impl FnMut(&OrderReport, &str),
) -> OrderReport {
    let [migrator, auditor, buyers @ ..] = connections else { panic!("the workload needs two connections") };
    let workload =
        Workload { products, report: RefCell::default(), current_change: RefCell::new(Some("setup")) };
    let work = async {
        if workload.create_tables(migrator).await.is_some() {
            let buyers = join_all(buyers.iter_mut().zip(1..).map(|(buyer, seed)| workload.buy(buyer, seed)));
            join3(workload.migrate(migrator, duration), workload.audit(auditor), buyers).await;
            workload.verify(auditor).await;
        }
    };
    select(pin!(work), pin!(workload.watch(stall_limit, progress))).await;
    workload.report.into_inner()
}

struct Workload {
    products: u64,
    report: RefCell<OrderReport>,
    /// The latest schema change; `None` once the run is over.
    current_change: RefCell<Option<&'static str>>,
}

impl Workload {
    fn is_running(&self) -> bool {
        self.current_change.borrow().is_some()
    }

    fn fail(&self, failure: String) {
        *self.report.borrow_mut().failures.entry(failure).or_default() += 1;
    }

    fn phase(&self) -> &'static str {
        self.current_change.borrow().unwrap_or("verification")
    }

    /// Reports progress, and returns only after a stall.
    async fn watch(&self, stall_limit: Duration, mut progress: impl FnMut(&OrderReport, &str)) {
        let mut last = ["order", "schema change", "full-table update"].map(|kind| (kind, 0, Instant::now()));
        loop {
            sleep(PROGRESS_INTERVAL).await;
            progress(&self.report.borrow(), self.phase());
            let OrderReport { orders, schema_changes, table_updates, .. } = *self.report.borrow();
            for ((kind, seen, since), count) in last.iter_mut().zip([orders, schema_changes, table_updates]) {
                if count > *seen {
                    (*seen, *since) = (count, Instant::now());
                } else if since.elapsed() >= stall_limit {
                    self.fail(format!("no {kind} completed for {stall_limit:?} during `{}`", self.phase()));
                    return;
                }
            }
        }
    }

    async fn run(&self, connection: &mut impl Connection, sql: &str) -> Option<Rows> {
        let report = |code| {
            let shape: String = sql.chars().filter(|c| !c.is_ascii_digit()).take(80).collect();
            self.fail(format!("error {code} from `{shape}` during `{}`", self.phase()));
        };
        connection.run(sql).await.map_err(report).ok()
    }

    async fn create_tables(&self, connection: &mut impl Connection) -> Option<()> {
        for sql in SCHEMA {
            self.run(connection, sql).await?;
        }
        for (table, rows) in [("customer", CUSTOMERS), ("product", self.products), ("stock", self.products)] {
            let ids: Vec<_> = (0..rows).map(|id| format!("({id})")).collect();
            self.run(connection, &format!("INSERT INTO {table} (id) VALUES {}", ids.join(","))).await?;
        }
        Some(())
    }

    async fn migrate(&self, connection: &mut impl Connection, duration: Duration) {
        let end = Instant::now() + duration;
        for (done, change) in SCHEMA_CHANGES.iter().cycle().enumerate() {
            if done >= SCHEMA_CHANGES.len() && Instant::now() >= end {
                break;
            }
            self.current_change.replace(Some(change));
            if self.run(connection, change).await.is_some() {
                self.report.borrow_mut().schema_changes += 1;
            }
            sleep(THINK_TIME).await;
        }
        self.current_change.take();
    }

    async fn audit(&self, connection: &mut impl Connection) {
        while self.is_running() {
            if self.run(connection, "UPDATE stock SET audits = audits + 1").await.is_some() {
                self.report.borrow_mut().table_updates += 1;
            }
            sleep(UPDATE_INTERVAL).await;
        }
    }

    async fn buy(&self, connection: &mut impl Connection, seed: u64) {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        while self.is_running() {
            if self.order(connection, &mut random).await.is_none() {
                self.run(connection, "ROLLBACK").await;
            }
            sleep(THINK_TIME).await;
        }
    }

    async fn order(&self, connection: &mut impl Connection, random: &mut Xoshiro256PlusPlus) -> Option<()> {
        // Two lines are for popular products, so that orders conflict.
        let lines: BTreeMap<u64, u64> = [20, 20, self.products]
            .map(|range| (random.random_range(0..range.min(self.products)), random.random_range(1..10)))
            .into();
        let (customer, items) = (random.random_range(0..CUSTOMERS), lines.values().sum::<u64>());
        let started = Instant::now();
        self.run(connection, "BEGIN").await?;
        self.run(connection, &format!("INSERT INTO orders (customer, items) VALUES ({customer}, {items})"))
            .await?;
        let first = random.random_range(0..lines.len());
        for (product, quantity) in lines.iter().cycle().skip(first).take(lines.len()) {
            self.run(
                connection,
                &format!("INSERT INTO line VALUES (LAST_INSERT_ID(), {product}, {quantity})"),
            )
            .await?;
        }
        for (product, quantity) in &lines {
            self.run(connection, &format!("UPDATE stock SET sold = sold + {quantity} WHERE id = {product}"))
                .await?;
        }
        self.run(connection, "COMMIT").await?;
        let mut report = self.report.borrow_mut();
        report.orders += 1;
        report.items += items;
        report.slowest_order = report.slowest_order.max(started.elapsed());
        Some(())
    }

    async fn verify(&self, connection: &mut impl Connection) {
        let OrderReport { orders, items, table_updates, .. } = *self.report.borrow();
        for (query, expected) in [
            ("SELECT COUNT(*) FROM orders", orders),
            ("SELECT SUM(items) FROM orders", items),
            ("SELECT SUM(quantity) FROM line JOIN orders ON id = order_id", items),
            ("SELECT SUM(sold) FROM stock", items),
            ("SELECT MIN(audits) FROM stock", table_updates),
            ("SELECT SUM(audits) FROM stock", table_updates * self.products),
        ] {
            let found = self.run(connection, query).await;
            if found != Some(vec![vec![Some(expected.to_string())]]) {
                self.fail(format!("`{query}` returned {found:?} instead of {expected}"));
            }
        }
        for table in ["customer", "product", "stock", "orders", "line"] {
            self.run(connection, &format!("ADMIN CHECK TABLE {table}")).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Outcome, Value};

    /// Never responds to statements with this prefix.
    struct HangsAt(&'static str);

    impl Connection for HangsAt {
        async fn run(&mut self, sql: &str) -> Outcome {
            if sql.starts_with(self.0) { std::future::pending().await } else { Ok(Vec::new()) }
        }

        async fn run_prepared(&mut self, sql: &str, _: &[Value]) -> Outcome {
            self.run(sql).await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_of_one_activity_fails_the_run() {
        for (prefix, kind) in [
            ("COMMIT", "order"),
            ("ALTER", "schema change"),
            ("UPDATE stock SET audits", "full-table update"),
        ] {
            let (limit, mut calls) = (PROGRESS_INTERVAL * 2, 0);
            let report =
                run_orders(&mut [prefix; 3].map(HangsAt), 5, limit * 2, limit, |_, _| calls += 1).await;
            assert_eq!((calls, report.failures.len()), (2, 1));
            assert!(
                report.failures.keys().all(|text| text.starts_with(&format!("no {kind} "))),
                "{report:?}"
            );
        }
    }
}
