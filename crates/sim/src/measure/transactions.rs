//! The tables and transactions whose costs are measured.

use tidewater_session::Session;

use super::MeasureError;
use super::accounts::{Account, charged};
use crate::sql::say;

const SYSBENCH_ROWS: usize = 40;
/// Each delivery takes one. With their lines they stay below the size at which tables are analyzed.
const ORDERS: usize = 400;
const CUSTOMERS: usize = 10;

/// In the order of their creation.
pub(super) const ORDER_TABLES: [&str; 4] = ["new_orders", "order_lines", "customers", "payments"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    PointRead,
    /// Of an indexed column, in autocommit mode.
    Update,
    Insert,
    /// The 18 statements of sysbench's `oltp_read_write`.
    Sysbench,
    /// Like TPC-C's delivery, which locks ranges in two tables.
    Delivery,
    /// Inserts a child row, which takes a shared lock on its parent.
    ForeignKey,
    /// Like TPC-C's new order. For each of three items, it reads a row, locks and updates another, and inserts one.
    NewOrder,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::PointRead,
        Self::Update,
        Self::Insert,
        Self::Sysbench,
        Self::Delivery,
        Self::ForeignKey,
        Self::NewOrder,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::PointRead => "point read",
            Self::Update => "update",
            Self::Insert => "insert",
            Self::Sysbench => "sysbench",
            Self::Delivery => "range locks",
            Self::ForeignKey => "foreign key",
            Self::NewOrder => "new order",
        }
    }

    /// The statements of a transaction. Those of one kind are numbered from 1. `table` is a sysbench table.
    pub(super) fn statements(self, table: &str, number: usize) -> Vec<String> {
        let id = |offset: usize| (number * 7 + offset) % SYSBENCH_ROWS + 1;
        let point_read = |offset| format!("SELECT c FROM {table} WHERE id = {}", id(offset));
        let update = format!("UPDATE {table} SET k = k + 1 WHERE id = {}", id(1));
        let insert = |id: usize| format!("INSERT INTO {table} VALUES ({id}, {number}, 'c', 'pad')");
        let customer = number % CUSTOMERS + 1;
        let body = match self {
            Self::PointRead => return vec![point_read(0)],
            Self::Update => return vec![update],
            Self::Insert => return vec![insert(SYSBENCH_ROWS + number)],
            Self::Sysbench => {
                let range = format!("FROM {table} WHERE id BETWEEN {} AND {}", id(0), id(0) + 9);
                let rest = [
                    format!("SELECT c {range}"),
                    format!("SELECT SUM(k) {range}"),
                    format!("SELECT c {range} ORDER BY c"),
                    format!("SELECT DISTINCT c {range} ORDER BY c"),
                    update,
                    format!("UPDATE {table} SET c = 'c{number}' WHERE id = {}", id(2)),
                    format!("DELETE FROM {table} WHERE id = {}", id(3)),
                    insert(id(3)),
                ];
                (10..20).map(point_read).chain(rest).collect()
            }
            Self::Delivery => vec![
                "SELECT o FROM new_orders WHERE d = 1 ORDER BY o LIMIT 1 FOR UPDATE".to_owned(),
                format!("DELETE FROM new_orders WHERE d = 1 AND o = {number}"),
                format!("UPDATE order_lines SET is_delivered = 1 WHERE d = 1 AND o = {number}"),
                format!("SELECT SUM(amount) FROM order_lines WHERE d = 1 AND o = {number}"),
                format!("UPDATE customers SET balance = balance + 10 WHERE id = {customer}"),
            ],
            Self::ForeignKey => vec![format!("INSERT INTO payments VALUES ({number}, {customer})")],
            Self::NewOrder => {
                let item = |line: usize| {
                    [
                        point_read(10 + line),
                        format!("SELECT k FROM {table} WHERE id = {} FOR UPDATE", id(line)),
                        format!("UPDATE {table} SET pad = 'p{number}' WHERE id = {}", id(line)),
                        format!("INSERT INTO new_orders VALUES ({}, {number})", 2 + line),
                    ]
                };
                (0..3).flat_map(item).collect()
            }
        };
        [vec!["BEGIN".to_owned()], body, vec!["COMMIT".to_owned()]].concat()
    }
}

fn values(count: usize, row: impl Fn(usize) -> String) -> String {
    (1..=count).map(row).collect::<Vec<_>>().join(", ")
}

pub(super) fn create_sysbench_table(name: &str) -> Vec<String> {
    vec![
        format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120), pad CHAR(60), KEY (k))"
        ),
        format!("INSERT INTO {name} VALUES {}", values(SYSBENCH_ROWS, |id| format!("({id}, 0, 'c', 'pad')"))),
    ]
}

pub(super) fn create_order_tables() -> Vec<String> {
    let lines = values(ORDERS, |order| format!("(1, {order}, 1, 5, 0), (1, {order}, 2, 5, 0)"));
    vec![
        "CREATE TABLE new_orders (d INT, o INT, PRIMARY KEY (d, o))".to_owned(),
        "CREATE TABLE order_lines (d INT, o INT, n INT, amount INT, is_delivered INT, PRIMARY KEY (d, o, n))"
            .to_owned(),
        "CREATE TABLE customers (id INT PRIMARY KEY, balance INT)".to_owned(),
        "CREATE TABLE payments (id INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES customers (id))"
            .to_owned(),
        format!("INSERT INTO new_orders VALUES {}", values(ORDERS, |order| format!("(1, {order})"))),
        format!("INSERT INTO order_lines VALUES {lines}"),
        format!("INSERT INTO customers VALUES {}", values(CUSTOMERS, |id| format!("({id}, 0)"))),
    ]
}

/// Runs statements as a client of a node. Each query must return a row, and each write must change one.
pub(super) async fn execute(
    session: &mut Session,
    node: usize,
    statements: &[String],
) -> Result<(), MeasureError> {
    for sql in statements {
        let result = charged(Account::Client(node), say(session, sql)).await;
        let result = result.map_err(|error| MeasureError(format!("{sql}: {error}")))?;
        let is_dml = ["SELECT", "INSERT", "UPDATE", "DELETE"].iter().any(|verb| sql.starts_with(verb));
        if is_dml && result.affected == 0 && result.rows.is_empty() {
            return Err(MeasureError(format!("{sql}: no row matched")));
        }
    }
    Ok(())
}
