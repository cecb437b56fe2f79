//! The statements of a concurrent case. Tables have few rows, so that clients often use the same ones.

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::Value;

pub(super) const TABLES: &[&str] = &["account", "parent", "child", "total"];

const STEPS_PER_CLIENT: usize = 15;

/// In any order, and each at most once.
const SCHEMA_CHANGES: [&str; 10] = [
    "ALTER TABLE account ADD COLUMN added INT NOT NULL DEFAULT 7",
    "ALTER TABLE account ADD INDEX by_rate (rate)",
    "ALTER TABLE account COMMENT 'changed'",
    "ALTER TABLE account MODIFY rate DECIMAL(14,5)",
    "ALTER TABLE account ALTER note SET DEFAULT 'none'",
    "ALTER TABLE account ADD CHECK (n > 0)",
    "ALTER TABLE total MODIFY n BIGINT NOT NULL",
    "ALTER TABLE total ADD COLUMN added INT",
    "CREATE TRIGGER stamp BEFORE UPDATE ON account FOR EACH ROW SET NEW.note = CONCAT('was ', OLD.n)",
    "CREATE OR REPLACE VIEW balance AS SELECT id, n FROM account WHERE n < 900 WITH CHECK OPTION",
];

/// A statement for one client. It is prepared if it has parameters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Step {
    pub client: usize,
    pub sql: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parameters: Vec<Value>,
}

impl Step {
    pub fn new(client: usize, sql: impl Into<String>) -> Self {
        Self { client, sql: sql.into(), parameters: Vec::new() }
    }
}

/// The statements that create the tables, followed by the workload.
pub(super) fn generate(seed: u64, clients: usize) -> Vec<Step> {
    let mut generator = Generator { random: Xoshiro256PlusPlus::seed_from_u64(seed), last_id: 10 };
    let mut steps: Vec<_> = generator.schema().into_iter().map(|sql| Step::new(0, sql)).collect();
    let level = generator.pick(&["REPEATABLE READ", "REPEATABLE READ", "READ COMMITTED"]);
    for client in 0..clients {
        steps.push(Step::new(client, format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}")));
    }
    let mut changes = SCHEMA_CHANGES.to_vec();
    changes.shuffle(&mut generator.random);
    let mut in_transaction = vec![false; clients];
    for _ in 0..STEPS_PER_CLIENT * clients {
        let client = generator.random.random_range(0..clients);
        let step = |sql: &str| Step::new(client, sql);
        match (in_transaction[client], generator.random.random_range(0..20)) {
            (false, 0..12) => {
                in_transaction[client] = true;
                steps.push(step("BEGIN"));
            }
            (false, 12..14) => steps.extend(changes.pop().map(step)),
            (true, 0..4) => {
                in_transaction[client] = false;
                steps.push(step(generator.pick(&["COMMIT", "COMMIT", "ROLLBACK"])));
            }
            (_, 16..) => steps.push(generator.prepared(client)),
            _ => steps.push(step(&generator.statement())),
        }
    }
    steps
}

/// The queries that read the final rows.
pub(super) fn final_reads(tables: &[&str]) -> Vec<Step> {
    tables.iter().map(|table| Step::new(0, format!("SELECT * FROM {table}"))).collect()
}

struct Generator {
    random: Xoshiro256PlusPlus,
    last_id: u32,
}

impl Generator {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())].clone()
    }

    fn schema(&mut self) -> Vec<String> {
        let action = self.pick(&["RESTRICT", "CASCADE", "SET NULL"]);
        [
            "CREATE TABLE account (id INT PRIMARY KEY, n INT NOT NULL, rate DECIMAL(9,4), note VARCHAR(20))",
            "CREATE TABLE total (id INT PRIMARY KEY, n INT NOT NULL)",
            "CREATE TABLE parent (id INT PRIMARY KEY, n INT NOT NULL)",
            &format!(
                "CREATE TABLE child (id INT PRIMARY KEY, parent INT, n INT NOT NULL, \
                 FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE {action})"
            ),
            "CREATE VIEW balance AS SELECT id, n FROM account WHERE n < 1000 WITH CHECK OPTION",
            "CREATE TRIGGER keep_total AFTER UPDATE ON parent FOR EACH ROW \
             UPDATE total SET n = n + NEW.n - OLD.n WHERE id = NEW.id % 2",
            "INSERT INTO account (id, n, rate) VALUES (1, 10, 12.3456), (2, 20, 0.5), (3, 30, -7.125), (4, 40, NULL)",
            "INSERT INTO total VALUES (0, 0), (1, 0)",
            "INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0), (4, 0)",
            "INSERT INTO child VALUES (1, 1, 0), (2, 1, 0), (3, 2, 0), (4, 3, 0)",
        ]
        .map(str::to_owned)
        .into()
    }

    fn statement(&mut self) -> String {
        let [id, other] = [(); 2].map(|()| self.random.random_range(1..=4));
        let amount = self.random.random_range(1..10);
        let table = self.pick(&["account", "balance", "parent", "child"]);
        let accounts = self.pick(&["account", "balance"]);
        let lock = self.pick(&["FOR UPDATE", "FOR SHARE"]);
        let wait = self.pick(&["", "", "", " NOWAIT", " SKIP LOCKED"]);
        self.last_id += 1;
        let new = self.last_id;
        match self.random.random_range(0..25) {
            0..2 => format!("SELECT * FROM {table}"),
            2 => "SELECT p.id, p.n, COUNT(c.id) FROM parent p LEFT JOIN child c ON c.parent = p.id GROUP BY p.id".into(),
            3 => "SELECT (SELECT SUM(n) FROM parent), (SELECT SUM(n) FROM total)".into(),
            4..9 => format!("SELECT id, n FROM {table} WHERE id = {id} {lock}{wait}"),
            9 => format!("SELECT id, n FROM {accounts} ORDER BY id LIMIT 1 {lock} SKIP LOCKED"),
            10..14 => format!("UPDATE {table} SET n = n + {amount} WHERE id = {id}"),
            14 => format!("UPDATE {accounts} SET n = n + {amount}"),
            15 => format!("UPDATE balance SET n = n * 30 WHERE id = {id}"),
            16..19 => format!("INSERT INTO child (id, parent, n) VALUES ({new}, {id}, {amount})"),
            19 => format!("UPDATE child SET parent = {other}, n = n + 1 WHERE id = {id}"),
            20 => format!("DELETE FROM {} WHERE id = {id}", self.pick(&["parent", "child"])),
            21 => format!("INSERT INTO parent (id, n) VALUES ({}, 0)", id + 2),
            22 => format!("INSERT INTO account (id, n) VALUES ({id}, 1) ON DUPLICATE KEY UPDATE n = n + {amount}"),
            23 => format!("REPLACE INTO account (id, n, rate) VALUES ({id}, {new}, {amount} / 7)"),
            _ => format!("SELECT id, n FROM {accounts} {lock}"),
        }
    }

    /// There are few texts, so that a client runs the same one with parameters of different types.
    fn prepared(&mut self, client: usize) -> Step {
        let [value, id] = [(); 2].map(|()| {
            let number = self.random.random_range(1..=4);
            self.pick(&[Value::Int(number), Value::Text(number.to_string())])
        });
        let value = if self.random.random_ratio(1, 8) { Value::Null } else { value };
        let sql = self.pick(&[
            "SELECT CAST(ROUND(rate, ?) AS DECIMAL(12,4)) FROM account WHERE id = ?",
            "SELECT * FROM account WHERE id > ? OR id = ?",
            "SELECT n, id <=> ? FROM balance WHERE id = ? FOR UPDATE",
            "UPDATE account SET n = n + ? WHERE id = ?",
        ]);
        Step { parameters: vec![value, id], ..Step::new(client, sql) }
    }
}

#[cfg(test)]
mod tests {
    use super::generate;

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(generate(1, 3), generate(1, 3));
        assert_ne!(generate(1, 3), generate(2, 3));
    }
}
