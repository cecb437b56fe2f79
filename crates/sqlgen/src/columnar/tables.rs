//! Tables whose values suit different encodings, and the statements that change them.

use rand::{Rng, RngExt};

use super::types::{KEY_TYPES, OTHER_TYPES};
use crate::schema::{Column, Table};
use crate::value::{Kind, OtherType, chance, pick};

/// Columns `c0`, `c1` and so on. They have the same types in all tables, so that they can be joined.
pub(super) const TYPED_COLUMNS: usize = 6;
const SMALL_ROWS: u32 = 40;

const PRIMARY_KEYS: &[&str] =
    &["PRIMARY KEY (id) CLUSTERED", "PRIMARY KEY (id) NONCLUSTERED", "PRIMARY KEY (c0, id) CLUSTERED"];
const PARTITIONINGS: &[&str] = &[
    "PARTITION BY HASH (id) PARTITIONS 3",
    "PARTITION BY KEY (id) PARTITIONS 2",
    "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (25), PARTITION p1 VALUES LESS THAN (MAXVALUE))",
];
/// Queries select these columns, but do not compare them.
const PAYLOAD: &str = "g BIGINT AS (id * 2 + 1) VIRTUAL, spot POINT, embedding VECTOR(2)";
/// For the column `w`. Some changes between them rewrite the rows, and others only the schema.
const CHANGING_TYPES: &[&str] =
    &["SMALLINT", "INT", "BIGINT", "INT UNSIGNED", "DECIMAL(12,0)", "DECIMAL(24,3)"];

/// Two large tables and two small ones.
pub(super) struct Tables {
    tables: Vec<Table>,
    rows: [u32; 4],
    types: [&'static OtherType; TYPED_COLUMNS],
}

impl Tables {
    pub(super) fn any(random: &mut impl Rng, rows: u32) -> Self {
        let types: [_; TYPED_COLUMNS] = std::array::from_fn(|at| {
            pick(random, if at < TYPED_COLUMNS - 2 { KEY_TYPES } else { OTHER_TYPES })
        });
        let rows = [rows, rows / 4, 0, 0].map(|rows| rows.max(SMALL_ROWS));
        let table = |number| {
            let integers = ["id", "w"].map(|name| (name.to_owned(), Kind::Int));
            let typed = types.iter().enumerate().map(|(at, &each)| (format!("c{at}"), Kind::Other(each)));
            let columns = integers.into_iter().chain(typed);
            let columns =
                columns.map(|(name, kind)| Column { is_unique: name == "id", name, kind }).collect();
            let keys = [*pick(random, PRIMARY_KEYS), "UNIQUE KEY by_id (id)", PAYLOAD];
            Table { number, columns, keys: keys.map(str::to_owned).into() }
        };
        Self { tables: (0..rows.len()).map(table).collect(), rows, types }
    }

    pub(super) fn all(&self) -> &[Table] {
        &self.tables
    }

    /// Those that can be joined on any column without a huge result.
    pub(super) fn small(&self) -> &[Table] {
        &self.tables[2..]
    }

    pub(super) fn any_id(&self, random: &mut impl Rng, table: usize) -> u32 {
        random.random_range(0..self.rows[table] + SMALL_ROWS / 4)
    }

    pub(super) fn setup(&self, random: &mut impl Rng, replicas: usize) -> Vec<String> {
        let mut statements = Vec::new();
        for (table, rows) in self.tables.iter().zip(self.rows) {
            let number = table.number;
            let partitioning = if chance(random, 40) { *pick(random, PARTITIONINGS) } else { "" };
            statements.push(format!("{} {partitioning}", table.create()));
            let mut steps = [
                self.fill(random, number, 0, rows),
                format!("ALTER TABLE t{number} SET COLUMNAR REPLICA {replicas}"),
            ];
            steps.rotate_left(usize::from(chance(random, 30)));
            statements.extend(steps);
            statements.extend(chance(random, 50).then(|| format!("ANALYZE TABLE t{number}")));
        }
        statements
    }

    pub(super) fn write(&self, random: &mut impl Rng) -> String {
        let table = pick(random, &self.tables).number;
        let (first, count) = (self.any_id(random, table), *pick(random, &[1, 1, 3, self.rows[table] / 40]));
        let rows = format!("id >= {first} AND id < {}", first + count);
        let at = random.random_range(0..TYPED_COLUMNS);
        match random.random_range(0..8) {
            0 => format!("DELETE FROM t{table} WHERE {rows}"),
            1 => format!("UPDATE t{table} SET id = {} WHERE id = {first}", self.any_id(random, table)),
            2 => format!("UPDATE t{table} SET {} WHERE {rows}", pick(random, &["w = w + 1", "extra = NULL"])),
            3 | 4 => self.fill(random, table, first, count),
            _ => format!("UPDATE t{table} SET c{at} = {} WHERE {rows}", values(random, self.types[at])),
        }
    }

    pub(super) fn schema_change(&self, random: &mut impl Rng) -> String {
        let table = pick(random, &self.tables).number;
        let extra = Kind::Other(pick(random, KEY_TYPES));
        let change = match random.random_range(0..14) {
            0..=2 => format!(
                "ADD COLUMN extra {} DEFAULT {} AFTER id",
                extra.definition(),
                extra.value(random).literal()
            ),
            3 => "DROP COLUMN extra".to_owned(),
            4 => format!("MODIFY COLUMN extra {}", extra.definition()),
            5 | 6 => format!("MODIFY COLUMN w {}", pick(random, CHANGING_TYPES)),
            7 => (*pick(random, PARTITIONINGS)).to_owned(),
            8 => (*pick(random, &["TRUNCATE PARTITION p0", "REMOVE PARTITIONING", "ADD INDEX (c1)"]))
                .to_owned(),
            9 => format!("DROP PRIMARY KEY, ADD {}", pick(random, PRIMARY_KEYS)),
            10 | 11 => "COMPACT".to_owned(),
            _ => return format!("SPLIT TABLE t{table} BY ({})", self.any_id(random, table)),
        };
        format!("ALTER TABLE t{table} {change}")
    }

    fn fill(&self, random: &mut impl Rng, table: usize, first: u32, count: u32) -> String {
        let names: Vec<_> = self.tables[table].columns.iter().map(|column| column.name.as_str()).collect();
        format!(
            "REPLACE INTO t{table} ({}, spot, embedding) \
             WITH RECURSIVE ids (id) AS (SELECT {first} UNION ALL SELECT id + 1 FROM ids WHERE id + 1 < {}) \
             SELECT id, NULLIF(CRC32(id) % {}, 3), {}, POINT(id % 3, NULLIF(id % 5, 0)), \
             CONCAT('[1.5,', NULLIF(id % 7, 0), ']') FROM ids",
            names.join(", "),
            first + count,
            pick(random, &[5, 200, 30_000]),
            self.types.map(|each| values(random, each)).join(", "),
        )
    }
}

/// An expression of `id`: constant, ascending, in runs or scattered, with or without NULLs and extreme values.
fn values(random: &mut impl Rng, of: &'static OtherType) -> String {
    let number =
        *pick(random, &["7", "id", "(id DIV 9)", "(id DIV 3000)", "(id * 7919 % 13)", "(id * 7919 % 50021)"]);
    let series = of.series.replace('?', number);
    let listed: Vec<_> = (0..5).map(|_| Kind::Other(of).value(random).literal()).collect();
    let listed = format!("ELT(1 + {number} % 5, {})", listed.join(", "));
    let value = match random.random_range(0..3) {
        0 => series,
        1 => listed,
        _ => format!("IF(id % 31 = 5, {listed}, {series})"),
    };
    format!(
        "IF({}, NULL, {value})",
        pick(random, &["FALSE", "FALSE", "id % 7 = 2", "id % 20000 BETWEEN 20 AND 17000"])
    )
}
