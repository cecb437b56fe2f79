//! Tables. All have the same columns, but with different types, collations, keys and partitions.

use super::calendar;
use super::expression::Scope;
use super::generator::{Class, Domain, Generator, Purpose};
use super::template::Statement;

/// The columns after `id`.
const COLUMNS: &[(&str, Class)] = &[
    ("n", Class::Int),
    ("m", Class::Decimal),
    ("s", Class::Text),
    ("c", Class::Text),
    ("d", Class::Date),
    ("dt", Class::DateTime),
    ("ts", Class::Timestamp),
    ("tu", Class::Timestamp),
    ("tm", Class::Time),
];

pub(super) const COLLATIONS: &[&str] = &[
    "utf8mb4_bin",
    "utf8mb4_bin",
    "utf8mb4_general_ci",
    "utf8mb4_unicode_ci",
    "utf8mb4_0900_ai_ci",
    "utf8mb4_0900_as_cs",
    "utf8mb4_0900_bin",
];

const UNIQUE_KEYS: &[&[&str]] = &[
    &[],
    &["id"],
    &["id"],
    &["ts"],
    &["ts"],
    &["n", "ts"],
    &["ts", "id"],
    &["s"],
    &["s"],
    &["s", "id"],
    &["dt"],
];
const INDEXES: &[&str] =
    &["ts", "ts", "tu", "n, ts", "ts, s", "s", "c", "c(1)", "s, n", "n", "m", "d", "dt", "tm"];

/// Lengthens a prefix that would divide `ss` where that equals `ß`. Such an index misses rows, also in MySQL.
fn usable(index: &'static str, columns: &[Column]) -> &'static str {
    let expands = |own: &Column| {
        own.sql == "c" && !own.collation.ends_with("bin") && !own.collation.contains("general")
    };
    if index == "c(1)" && columns.iter().any(expands) { "c(2)" } else { index }
}

pub(super) struct Table {
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    /// The only unique key. With several, the row that an upsert changes would be undefined.
    pub(super) key: &'static [&'static str],
    pub(super) indexes: Vec<String>,
    /// Generated columns and indexed expressions, in which the table's name qualifies each column.
    pub(super) computed: Vec<Column>,
    pub(super) has_range_partitions: bool,
    /// The ids of inserted rows, some of which no longer exist.
    pub(super) ids: Vec<i64>,
}

/// A column, or an expression that is used like one.
#[derive(Clone)]
pub(super) struct Column {
    pub(super) sql: String,
    pub(super) class: Class,
    /// Ignored unless the class is text.
    pub(super) collation: &'static str,
}

impl Generator {
    /// Adds a table, and returns its definition. `ts_type` is the type of the column `ts`.
    pub(super) fn create_table(&mut self, ts_type: &str) -> String {
        let (name, key) = (format!("t{}", self.tables.len()), self.pick(UNIQUE_KEYS));
        let is_primary = self.chance(75);
        let (mut sql, mut columns) = (format!("CREATE TABLE {name} (id INT NOT NULL"), Vec::new());
        for &(column, class) in COLUMNS {
            let collation = self.pick(COLLATIONS);
            let definition =
                if column == "ts" { ts_type.to_owned() } else { self.column_type(class, collation) };
            let null = if is_primary && key.contains(&column) { "NOT NULL" } else { "NULL" };
            sql += &format!("[#{column} , {column} {definition} {null}]");
            columns.push(Column { sql: column.to_owned(), class, collation });
            if column == "tu" && self.chance(30) {
                let now = definition.replace("TIMESTAMP", "CURRENT_TIMESTAMP");
                sql += &format!("[#tu [ DEFAULT {now} ON UPDATE {now}]]");
            }
        }
        if !key.is_empty() {
            // Not optional by itself: without the key, an upsert could duplicate an id.
            let kind = if is_primary { "PRIMARY" } else { "UNIQUE" };
            let definition = format!(", {kind} KEY ({})", key.join(", "));
            sql += &if key == ["id"] { definition } else { format!("[{definition}]") };
        }
        let indexes: Vec<_> = (0..self.below(4)).map(|number| format!("k{number}")).collect();
        for index in &indexes {
            sql += &format!("[, KEY {index} ({})]", usable(self.pick(INDEXES), &columns));
        }
        let partitions = self.optional(35, |this| this.partitions(key, ts_type));
        let has_range_partitions = partitions.contains("RANGE");
        let (computed, ids) = (Vec::new(), Vec::new());
        self.tables.push(Table { name, columns, key, indexes, computed, has_range_partitions, ids });
        format!("{sql}){partitions}")
    }

    fn column_type(&mut self, class: Class, collation: &str) -> String {
        let types: &[&str] = match class {
            Class::Int => {
                &["INT", "TINYINT", "INT UNSIGNED", "BIGINT UNSIGNED", "INT(4) ZEROFILL", "INT(3) ZEROFILL"]
            }
            Class::Decimal => &["DECIMAL(8,2)", "DECIMAL(8,2)", "DECIMAL(7,3)", "DECIMAL(6,2) ZEROFILL"],
            // MySQL's indexes pad CHAR values, which a NO PAD collation then distinguishes from the rows.
            Class::Text if collation.contains("0900") => &["VARCHAR(12)"],
            Class::Text => &["VARCHAR(12)", "VARCHAR(12)", "CHAR(8)"],
            Class::Date => &["DATE"],
            Class::DateTime => &["DATETIME", "DATETIME", "DATETIME(3)"],
            Class::Timestamp => &["TIMESTAMP", "TIMESTAMP", "TIMESTAMP(3)"],
            Class::Time => &["TIME"],
        };
        with_collation(self.pick(types), class, collation)
    }

    /// Partitions by a column of the unique key, as MySQL requires.
    fn partitions(&mut self, key: &[&str], ts_type: &str) -> String {
        let column = self.pick(if key.is_empty() { &["ts", "ts", "dt", "s", "id"] } else { key });
        let (first, second) = (self.instant(), self.instant());
        let (low, high) = (first.min(second), first.max(second) + 1);
        let range = |by: &str, low: String, high: String| {
            format!(
                " PARTITION BY RANGE {by} (PARTITION p0 VALUES LESS THAN ({low}), \
                 PARTITION p1 VALUES LESS THAN ({high}), PARTITION p2 VALUES LESS THAN (MAXVALUE))"
            )
        };
        match column {
            _ if self.chance(25) => format!(" PARTITION BY KEY ({column}) PARTITIONS 3"),
            "ts" if ts_type == "TIMESTAMP" => {
                range("(UNIX_TIMESTAMP(ts))", low.to_string(), high.to_string())
            }
            "ts" => range("(FLOOR(UNIX_TIMESTAMP(ts)))", low.to_string(), high.to_string()),
            "dt" => {
                let bound = |seconds| format!("'{}'", calendar::datetime(seconds));
                range("COLUMNS (dt)", bound(low), bound(high))
            }
            "s" => range("COLUMNS (s)", "'b'".to_owned(), "'l'".to_owned()),
            _ => format!(" PARTITION BY HASH ({column}) PARTITIONS 3"),
        }
    }

    /// The first rows of a table. Times are in UTC, so that they include both passes of a repeated hour.
    pub(super) fn fill_table(&mut self, table: usize) -> String {
        let mut rows = Vec::new();
        for _ in 0..self.pick(&[5, 10, 16, 24]) {
            let mut row = self.value(Domain::NewId(table)).literal();
            for &(column, class) in COLUMNS {
                let value = match class {
                    _ if !self.tables[table].key.contains(&column) && self.chance(8) => "NULL".to_owned(),
                    Class::Timestamp => format!("'{}'", calendar::datetime(self.instant())),
                    _ => self.value(Domain::Any(class)).literal(),
                };
                row += &format!("[#{column} , {value}]");
            }
            rows.push(format!("({row})"));
        }
        format!("INSERT IGNORE INTO {} ({}) VALUES {}", self.tables[table].name, column_list(), list(&rows))
    }

    /// Adds an index, an expression index or a generated column.
    pub(super) fn alter_table(&mut self, table: usize) -> String {
        self.purpose = Purpose::Definition;
        let name = self.tables[table].name.clone();
        if self.chance(20) {
            let index = self.pick(INDEXES);
            return format!("ALTER TABLE {name} ADD KEY ({})", usable(index, &self.tables[table].columns));
        }
        let scope = Scope::of_stored_columns(&self.tables[table], &name);
        let class =
            self.pick(&[Class::Int, Class::Int, Class::Decimal, Class::Text, Class::Date, Class::DateTime]);
        let collation = self.collation(&scope);
        let expression = self.computed_expression(&scope, class, collation);
        // Whether MySQL has the column must not change when the expression is simplified.
        let mark = if Statement::new(&expression).is_for_mysql() { "" } else { "^" };
        let expression = expression.replace('^', "");
        let definition = expression.replace(&format!("{name}."), "");
        if self.chance(30) {
            self.tables[table].computed.push(Column { sql: expression, class, collation });
            return format!("{mark}ALTER TABLE {name} ADD KEY (({definition}))");
        }
        // Wide enough that a column which only one server has cannot make a write fail.
        let column_type = match class {
            Class::Int => "BIGINT",
            Class::Decimal => "DECIMAL(40,10)",
            Class::Text => "VARCHAR(200)",
            Class::Date => "DATE",
            _ => "DATETIME(6)",
        };
        let column = format!("g{}", self.tables[table].computed.len());
        self.tables[table].computed.push(Column { sql: format!("{mark}{name}.{column}"), class, collation });
        format!(
            "{mark}ALTER TABLE {name} ADD {column} {} AS ({definition}){}{}",
            with_collation(column_type, class, collation),
            self.optional(25, |_| " STORED".to_owned()),
            self.optional(85, |_| format!(", ADD KEY ({column})")),
        )
    }
}

impl Table {
    /// A query for everything that the table stores, independent of the time zone.
    pub(super) fn contents(&self) -> String {
        let item = |&(name, class): &(&str, Class)| match class {
            Class::Timestamp => format!("[#{name} , UNIX_TIMESTAMP({name})]"),
            _ => format!("[#{name} , {name}]"),
        };
        format!("SELECT id{} FROM {}", COLUMNS.iter().map(item).collect::<String>(), self.name)
    }
}

/// The names of all stored columns.
pub(super) fn column_list() -> String {
    COLUMNS.iter().fold("id".to_owned(), |list, (name, _)| format!("{list}[#{name} , {name}]"))
}

/// A list that the shrinker can halve repeatedly.
fn list(items: &[String]) -> String {
    if let [item] = items {
        return item.clone();
    }
    let (left, right) = items.split_at(items.len() / 2);
    let (left, right) = (list(left), list(right));
    format!("[{left}, {right}|{left}|{right}]")
}

fn with_collation(column_type: &str, class: Class, collation: &str) -> String {
    if class == Class::Text { format!("{column_type} COLLATE {collation}") } else { column_type.to_owned() }
}
