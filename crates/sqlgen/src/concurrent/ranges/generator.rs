//! The tables and statements of a schedule.
//!
//! Both tables have the columns `id`, `a`, `b` and `n`, with random indexes. Initial values are multiples of ten, and
//! statements also use the values between them. `id` identifies a row even where no index enforces that, and no
//! condition reads `n`; the oracle relies on both. In a template, `#` precedes a number that can become a parameter.

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::Value;
use crate::concurrent::schedule::Step;

pub(super) const TABLES: [&str; 2] = ["t", "u"];
pub(super) const COLUMNS: usize = 4;
pub(super) const SET_LEVEL: &str = "SET SESSION TRANSACTION ISOLATION LEVEL ";

const STEPS_PER_CLIENT: usize = 8;
const PRIMARY_KEYS: [&str; 8] = ["id", "id", "id", "id", "id DESC", "b, id", "", ""];
const INDEXES: [&str; 10] = [
    "",
    ", KEY k (a)",
    ", KEY k (a)",
    ", KEY k (a DESC)",
    ", KEY k (a, b)",
    ", KEY k (a, b DESC)",
    ", KEY k (a), KEY l (b)",
    ", UNIQUE KEY k (a)",
    ", UNIQUE KEY k (a DESC)",
    ", UNIQUE KEY k (a, b)",
];
const PARTITIONS: [&str; 2] = [
    " PARTITION BY HASH (id) PARTITIONS 3",
    " PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (28), PARTITION p1 VALUES LESS THAN MAXVALUE)",
];

/// The setup, the workload, enough commits to end every wait, and the queries that read the final rows.
pub(super) fn generate(seed: u64, clients: usize) -> Vec<Step> {
    let mut generator = Generator::new(seed);
    let mut steps: Vec<_> = generator.setup().into_iter().map(|sql| Step::new(0, sql)).collect();
    for client in 0..clients {
        let level = generator.pick(&["", "", "", "", "", "SERIALIZABLE", "SERIALIZABLE", "READ COMMITTED"]);
        steps.extend((!level.is_empty()).then(|| Step::new(client, format!("{SET_LEVEL}{level}"))));
    }
    let mut in_transaction = vec![false; clients];
    for _ in 0..STEPS_PER_CLIENT * clients {
        let client = generator.random.random_range(0..clients);
        if in_transaction[client] && generator.one_in(4) {
            in_transaction[client] = false;
            steps.push(Step::new(client, generator.pick(&["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"])));
            continue;
        }
        if !in_transaction[client] && !generator.one_in(3) {
            in_transaction[client] = true;
            steps.push(Step::new(client, "BEGIN"));
        }
        let step = prepared(client, &generator.statement());
        steps.push(if generator.one_in(4) { step } else { as_text(&step) });
    }
    steps.extend((0..clients * clients).map(|index| Step::new(index % clients, "COMMIT")));
    steps.extend(generator.tables.iter().map(|table| Step::new(0, format!("SELECT * FROM {}", table.name))));
    steps
}

/// Whether the step creates a table or inserts its initial rows.
pub(super) fn is_setup(step: &Step) -> bool {
    created_table(step).is_some() || step.sql.contains(" (id, a, b, n) VALUES ")
}

pub(super) fn created_table(step: &Step) -> Option<&str> {
    step.sql.strip_prefix("CREATE TABLE ")?.split(' ').next()
}

/// Tidewater's statements that put region boundaries among the rows and index entries of the table that `step` creates.
pub(super) fn splits(step: &Step) -> Vec<String> {
    let Some(table) = created_table(step) else { return Vec::new() };
    let has = |text| step.sql.contains(text);
    let row = if has("PRIMARY KEY (b, id)") {
        "20, 25"
    } else if has("PRIMARY KEY") {
        "25"
    } else {
        "3"
    };
    let entry = if has("KEY k (a, b") { "25, 20" } else { "25" };
    let index = has("KEY k").then(|| format!("SPLIT TABLE {table} INDEX k BY ({entry})"));
    index.into_iter().chain([format!("SPLIT TABLE {table} BY ({row})")]).collect()
}

pub(super) fn creates_its_tables(steps: &[Step]) -> bool {
    TABLES.into_iter().all(|table| {
        let first_use = steps.iter().find(|step| step.sql.split(' ').any(|word| word == table));
        first_use.is_none_or(|step| created_table(step) == Some(table))
    })
}

/// The same statement with literals for its parameters.
pub(super) fn as_text(step: &Step) -> Step {
    let insert = |sql: String, value: &Value| sql.replacen('?', &value.literal(), 1);
    Step::new(step.client, step.parameters.iter().fold(step.sql.clone(), insert))
}

fn prepared(client: usize, template: &str) -> Step {
    let mut parts = template.split('#');
    let mut step = Step::new(client, parts.next().unwrap_or_default());
    for part in parts {
        let (number, rest) = part.split_at(part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len()));
        step.parameters.push(Value::Int(number.parse().expect("a number follows each mark")));
        step.sql.extend(["?", rest]);
    }
    step
}

#[derive(Clone, Copy)]
struct Table {
    name: &'static str,
    primary_key: &'static str,
    indexes: &'static str,
}

impl Table {
    fn has_unique_id(self) -> bool {
        self.primary_key.starts_with("id")
    }
}

struct Generator {
    random: Xoshiro256PlusPlus,
    tables: Vec<Table>,
    /// For tables that would accept a duplicate.
    unused_ids: Vec<u32>,
    statement_count: u32,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut unused_ids: Vec<_> = (1..60).filter(|id| id % 10 != 0).collect();
        unused_ids.shuffle(&mut random);
        Self { random, tables: Vec::new(), unused_ids, statement_count: 0 }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())]
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.random.random_ratio(1, count)
    }

    fn setup(&mut self) -> Vec<String> {
        let count = self.random.random_range(1..=TABLES.len());
        let has_foreign_key = count > 1 && self.one_in(2);
        let mut statements = Vec::new();
        for &name in &TABLES[..count] {
            let is_parent = has_foreign_key && self.tables.is_empty();
            let primary_key = if is_parent { "id" } else { self.pick(&PRIMARY_KEYS) };
            let table = Table { name, primary_key, indexes: self.pick(&INDEXES) };
            let mut sql =
                format!("CREATE TABLE {name} (id INT NOT NULL, a INT, b INT NOT NULL, n INT NOT NULL");
            if !primary_key.is_empty() {
                sql += &format!(", PRIMARY KEY ({primary_key})");
            }
            sql += table.indexes;
            if has_foreign_key && !is_parent {
                let action = self.pick(&["RESTRICT", "CASCADE", "SET NULL"]);
                sql += &format!(", FOREIGN KEY (a) REFERENCES t (id) ON DELETE {action} ON UPDATE {action}");
            }
            sql += ")";
            if !has_foreign_key && !table.indexes.contains("UNIQUE") && self.one_in(3) {
                sql += self.pick(&PARTITIONS);
            }
            statements.push(sql);
            if is_parent || !self.one_in(12) {
                statements.push(self.initial_rows(table));
            }
            self.tables.push(table);
        }
        statements
    }

    fn initial_rows(&mut self, table: Table) -> String {
        let mut values = [10, 20, 30, 40, 50];
        if !table.indexes.contains("UNIQUE") {
            values = values.map(|_| self.pick(&values));
        }
        values.shuffle(&mut self.random);
        let row = |(id, a)| format!("({}, {a}, {}, 0)", id * 10, self.pick(&[10, 20, 30]));
        let rows: Vec<_> = (1..).zip(values).map(row).collect();
        format!("INSERT INTO {} (id, a, b, n) VALUES {}", table.name, rows.join(", "))
    }

    fn statement(&mut self) -> String {
        self.statement_count += 1;
        let index = self.random.random_range(0..self.tables.len());
        let (table, other) = (self.tables[index], self.tables[self.tables.len() - 1 - index]);
        match self.random.random_range(0..if self.tables.len() > 1 { 24 } else { 20 }) {
            0..7 => self.query(table),
            7..13 => self.insert(table),
            13..18 => self.update_or_delete(table),
            18..20 => self.insert_select(table, other),
            _ => self.with_two_tables(table, other),
        }
    }

    fn query(&mut self, table: Table) -> String {
        let (name, column) = (table.name, self.column());
        let filter = format!("WHERE {}", self.condition(column, ""));
        let lock = self.pick(&["FOR UPDATE", "FOR UPDATE", "FOR SHARE"]);
        let nowait = self.pick(&["", "", "", "", " NOWAIT"]);
        let is_forced = column == "a" && !table.indexes.is_empty() && self.one_in(2);
        let rows = format!("SELECT {name}.* FROM {name}{}", if is_forced { " FORCE INDEX (k)" } else { "" });
        let extreme = format!("SELECT {}({column}) FROM {name}", self.pick(&["MAX", "MIN"]));
        match self.random.random_range(0..16) {
            0..4 => format!("{rows} {filter} {lock}{nowait}"),
            4..6 => format!("{rows} {filter} {} {lock}{nowait}", self.limit(column)),
            6 => format!("{rows} {} {lock}{nowait}", self.limit(column)),
            7 => format!("{rows} {filter} {lock} SKIP LOCKED"),
            8 => format!("{rows} {filter} {} {lock} SKIP LOCKED", self.limit(column)),
            9 => format!("{extreme} {lock}"),
            10 => format!("{extreme} {filter} {lock}"),
            11 => format!("SELECT COUNT(*) FROM {name} {filter} {lock}{nowait}"),
            12 => format!("SELECT {column} FROM {name} {filter} {lock}{nowait}"),
            _ => format!("{rows} {filter}"),
        }
    }

    fn insert(&mut self, table: Table) -> String {
        let (name, row) = (table.name, self.row(table));
        match self.random.random_range(0..12) {
            0 => format!("INSERT IGNORE INTO {name} VALUES ({row})"),
            1 => format!("INSERT INTO {name} VALUES ({row}) ON DUPLICATE KEY UPDATE n = n + 1"),
            2 => format!("REPLACE INTO {name} VALUES ({row})"),
            3 => format!("INSERT INTO {name} VALUES ({row}), ({})", self.row(table)),
            _ => format!("INSERT INTO {name} VALUES ({row})"),
        }
    }

    fn update_or_delete(&mut self, table: Table) -> String {
        let (name, column, row) = (table.name, self.column(), self.pick(&[10, 20, 30, 40, 50]));
        let mut filter = format!("WHERE {}", self.condition(column, ""));
        if self.one_in(4) {
            filter = format!("{filter} {}", self.limit(column));
        }
        match self.random.random_range(0..10) {
            0..3 => format!("UPDATE {name} SET n = n + #{} {filter}", self.statement_count),
            3 => format!("UPDATE {name} SET {0} = {0} + #7 {filter}", self.pick(&["a", "b"])),
            4..6 => format!(
                "UPDATE {name} SET {} = {} WHERE id = #{row}",
                self.pick(&["a", "a", "b"]),
                self.value()
            ),
            6 => format!("UPDATE {name} SET id = {} WHERE id = #{row}", self.id(table)),
            _ => format!("DELETE FROM {name} {filter}"),
        }
    }

    fn insert_select(&mut self, table: Table, source: Table) -> String {
        let (name, from, column) = (table.name, source.name, self.column());
        let filter = format!("FROM {from} WHERE {}", self.condition(column, ""));
        let query = match self.random.random_range(0..4) {
            0 if table.has_unique_id() => format!("COALESCE(MAX(id), 0) + 1, NULL, #10, 0 FROM {from}"),
            0 | 1 => format!("{} FROM DUAL WHERE NOT EXISTS (SELECT 1 {filter})", self.row(table)),
            _ => {
                // Squares of different statements rarely have equal sums, so copies of copies stay distinct.
                let offset = if table.has_unique_id() { 3 } else { 100 * (self.statement_count + 30).pow(2) };
                let a = if table.indexes.contains("UNIQUE") { "NULL" } else { "a" };
                format!("id + #{offset}, {a}, b, n {filter}")
            }
        };
        format!("INSERT INTO {name} SELECT {query}")
    }

    fn with_two_tables(&mut self, table: Table, other: Table) -> String {
        let (name, other, column) = (table.name, other.name, self.column());
        let [own, others] = [name, other].map(|name| self.condition(column, &format!("{name}.")));
        let (left, right) = self.pick(&[("a", "id"), ("id", "a")]);
        let on = format!("{other}.{right} = {name}.{left}");
        let join = format!("{name} {} {other} ON {on}", self.pick(&["JOIN", "STRAIGHT_JOIN", "LEFT JOIN"]));
        let (lock, not) = (self.pick(&["FOR UPDATE", "FOR SHARE"]), self.pick(&["", "NOT "]));
        let row = self.pick(&[10, 20, 30, 40, 50]);
        let update = format!("UPDATE {name} SET n = n + 1");
        match self.random.random_range(0..7) {
            0..2 => format!("SELECT {name}.*, {other}.* FROM {join} WHERE {own} {lock}"),
            2 => format!("UPDATE {join} SET {name}.n = {name}.n + 1 WHERE {own}"),
            3 => format!("{update} + (SELECT COUNT(*) FROM {other} WHERE {others}) WHERE id = #{row}"),
            4 => format!("{update} WHERE {left} IN (SELECT {right} FROM {other} WHERE {others})"),
            5 => format!("{update} WHERE {own} AND {not}EXISTS (SELECT 1 FROM {other} WHERE {on})"),
            _ => format!(
                "DELETE FROM {name} WHERE id = #{row} AND {not}EXISTS (SELECT 1 FROM {other} WHERE {on})"
            ),
        }
    }

    fn column(&mut self) -> &'static str {
        self.pick(&["id", "id", "id", "a", "a", "a", "a", "b"])
    }

    fn condition(&mut self, column: &str, qualifier: &str) -> String {
        let low = 5 * self.random.random_range(1..=11);
        let high = low + 5 * self.random.random_range(1..=4);
        let second = format!("{qualifier}{}", if column == "a" { "b" } else { "id" });
        let (is_id, is_nullable, column) = (column == "id", column == "a", format!("{qualifier}{column}"));
        match self.random.random_range(0..13) {
            0..3 => format!("{column} = #{low}"),
            3..5 => format!("{column} BETWEEN #{low} AND #{high}"),
            5 => format!("{column} > #{low} AND {column} < #{high}"),
            6..8 => format!("{column} {} #{low}", self.pick(&["<", "<=", ">", ">="])),
            8 => format!("{column} IN (#{low}, #{high}, {})", self.value()),
            9 => format!("({column} < #{low} OR {column} > #{high})"),
            10 if is_nullable => format!("{column} IS NULL"),
            11.. if !is_id => {
                let (first, operator) = (self.pick(&[10, 20, 30]), self.pick(&["=", "<", ">="]));
                format!("{column} = #{first} AND {second} {operator} #{}", self.pick(&[10, 15, 20, 30]))
            }
            _ => format!("{column} >= #{low} AND {column} < #{high}"),
        }
    }

    /// The order has no ties.
    fn limit(&mut self, column: &str) -> String {
        let (direction, count) = (self.pick(&["", " DESC"]), self.pick(&[1, 1, 2]));
        let first = if column == "id" { String::new() } else { format!("{column}{direction}, ") };
        format!("ORDER BY {first}id{direction} LIMIT {count}")
    }

    fn row(&mut self, table: Table) -> String {
        let a = if self.one_in(10) { "NULL".to_owned() } else { self.value() };
        format!("{}, {a}, #{}, 0", self.id(table), self.pick(&[10, 15, 20, 25, 30]))
    }

    fn id(&mut self, table: Table) -> String {
        if table.has_unique_id() && !self.one_in(3) {
            return self.value();
        }
        let beyond = self.statement_count * 100 + self.random.random_range(0..100);
        format!("#{}", self.unused_ids.pop().unwrap_or(beyond))
    }

    fn value(&mut self) -> String {
        format!("#{}", 5 * self.random.random_range(1..=11))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(generate(1, 3), generate(1, 3));
        assert_ne!(generate(1, 3), generate(2, 3));
    }

    #[test]
    fn schedules_create_their_tables_and_bind_every_parameter() {
        for seed in 0..100 {
            let steps = generate(seed, 4);
            assert!(creates_its_tables(&steps) && !creates_its_tables(&steps[1..]));
            for step in steps {
                assert_eq!(step.sql.matches('?').count(), step.parameters.len());
                assert!(!as_text(&step).sql.contains(['?', '#']), "{}", step.sql);
            }
        }
    }
}
