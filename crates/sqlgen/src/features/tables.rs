//! Small tables of all layouts, and the statements that read, write and alter them.

use rand::{Rng, RngExt};

use crate::schema::{Column, Table};
use crate::value::{Class, Kind, OtherType, TEXTS, TIMES, chance, pick};
use crate::{Source, change, query};

const FIRST_INSERTS: usize = 3;

/// The column `parent`, which refers to an `id`.
static PARENT: OtherType = of(Class::Number, "INT", &["1", "2", "3", "5", "8", "13", "21", "34"]);
/// What is computed from it has more digits than it shows. No result of a view lies halfway between two shown values.
pub(super) static PRICE: OtherType =
    of(Class::Number, "DOUBLE(10,2)", &["0", "1.01", "1.19", "19.99", "999.99"]);
static OTHER_TYPES: &[OtherType] = &[
    // Sums of these are exact in any order.
    of(Class::Number, "DOUBLE", &["-1.5", "0", "0.25", "2", "1024"]),
    of(Class::Number, "DECIMAL(30,6)", &["-99999999999999999999.5", "0", "0.000001", "1.5"]),
    of(Class::Number, "YEAR", &["1901", "2000", "2155"]),
    of(Class::Time, "TIMESTAMP(3)", TIMES),
    of(Class::Text, "ENUM('z', 'a', 'b')", &["z", "a", "b"]),
    of(Class::Text, "VARCHAR(12) COLLATE utf8mb4_0900_ai_ci", TEXTS),
];

const PRIMARY_KEYS: &[&str] = &["PRIMARY KEY (id) NONCLUSTERED", "PRIMARY KEY (id) CLUSTERED"];
const PARTITIONINGS: &[&str] = &[
    "PARTITION BY HASH (id) PARTITIONS 2",
    "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (25), PARTITION p1 VALUES LESS THAN (MAXVALUE))",
];

const fn of(class: Class, definition: &'static str, values: &'static [&'static str]) -> OtherType {
    OtherType { class, definition, series: "", values }
}

pub(super) struct Tables(pub(super) Vec<Table>);

impl Tables {
    pub(super) fn any(random: &mut impl Rng, count: usize) -> Self {
        let table = |number| {
            let mut table = Table::any(random, number);
            if chance(random, 60) {
                table.columns[3].kind = Kind::Other(pick(random, OTHER_TYPES));
            }
            if table.keys[0] == "PRIMARY KEY (id)" && chance(random, 40) {
                table.keys[0] = (*pick(random, &[PRIMARY_KEYS[0], "UNIQUE KEY by_id (id)"])).to_owned();
            }
            table.columns.push(Column {
                name: "parent".to_owned(),
                kind: Kind::Other(&PARENT),
                is_unique: false,
            });
            table.keys.extend(["KEY by_parent (parent)", "body MEDIUMTEXT"].map(str::to_owned));
            table
        };
        Self((0..count).map(table).collect())
    }

    /// Gives some of the tables a column of the type [`PRICE`].
    pub(super) fn with_prices(mut self, random: &mut impl Rng) -> Self {
        for table in self.0.iter_mut().filter(|_| chance(random, 40)) {
            table.columns[2].kind = Kind::Other(&PRICE);
        }
        self
    }

    /// Widens the text columns, and pads values with spaces beyond the former length.
    pub(super) fn widen_texts(&self) -> Vec<String> {
        let mut statements = Vec::new();
        for table in &self.0 {
            for column in table.columns.iter().filter(|column| !column.is_unique) {
                let Some(rest) = column.kind.definition().strip_prefix("VARCHAR(12)") else { continue };
                let (number, name) = (table.number, &column.name);
                statements.push(format!("ALTER TABLE t{number} MODIFY {name} VARCHAR(20){rest}"));
                statements
                    .push(format!("UPDATE t{number} SET {name} = RPAD({name}, 15, ' ') WHERE id % 2 = 0"));
            }
        }
        statements
    }

    pub(super) fn setup(&self, random: &mut impl Rng) -> Vec<String> {
        let mut statements = Vec::new();
        for table in &self.0 {
            let partitioning = if chance(random, 20) { *pick(random, PARTITIONINGS) } else { "" };
            statements.push(format!("{} {partitioning}", table.create()));
        }
        statements.extend(chance(random, 30).then(|| foreign_key(random)));
        for table in &self.0 {
            statements.extend((0..FIRST_INSERTS).map(|_| fill(random, table)));
        }
        statements
    }

    pub(super) fn write(&self, random: &mut impl Rng) -> String {
        let table = pick(random, &self.0);
        let (name, id) = (format!("t{}", table.number), random.random_range(0..60));
        match random.random_range(0..12) {
            0 => format!("UPDATE {name} SET id = {} WHERE id = {id}", random.random_range(0..60)),
            1 => format!("DELETE FROM {name} WHERE id BETWEEN {id} AND {}", id + 4),
            2 => format!("UPDATE {name} SET parent = {} WHERE id % 5 = {}", id % 9, id % 5),
            // Large enough to be stored apart from its row.
            3 => format!("UPDATE {name} SET body = REPEAT('{id:02}', 40000) WHERE id DIV 3 = {}", id / 3),
            4 => fill(random, table),
            _ => name_columns(&change::any(random, table), table),
        }
    }

    pub(super) fn query(&self, random: &mut impl Rng) -> String {
        let (table, id) = (pick(random, &self.0).number, random.random_range(0..60));
        match random.random_range(0..14) {
            0 => format!("SELECT * FROM t{table} WHERE id = {id}{}", pick(random, &["", " FOR UPDATE"])),
            1 => format!(
                "SELECT * FROM t{table} WHERE id IN (1, 2, 3, 5, {id}){}",
                pick(random, &["", " FOR SHARE"])
            ),
            2 => format!("SELECT * FROM t{table} WHERE id < {id} ORDER BY id DESC LIMIT 3"),
            3 => {
                format!("SELECT {} FROM t{table}", pick(random, &["COUNT(*)", "MAX(id)", "DISTINCT parent"]))
            }
            4 => format!(
                "SELECT parent FROM t{table} ORDER BY parent {} LIMIT 4",
                pick(random, &["ASC", "DESC"])
            ),
            5 => format!("SELECT * FROM t{table} FORCE INDEX (by_parent) WHERE parent > 2 FOR UPDATE"),
            6 => "SELECT /*+ INL_JOIN(b) */ a.id, b.* FROM t1 a JOIN t0 b ON a.parent = b.id".to_owned(),
            _ => query::any(random, &self.0).text(Source::Tables),
        }
    }

    /// Returns a change, often followed by statements that use or undo it. Any of them may fail.
    pub(super) fn schema_change(&self, random: &mut impl Rng) -> Vec<String> {
        let table = pick(random, &self.0);
        let (name, kind, indexed) =
            (format!("t{}", table.number), Kind::any(random), random.random_range(0..3));
        let alter = |change: &str| format!("ALTER TABLE {name} {change}");
        let mut statements = match random.random_range(0..18) {
            0..=2 => vec![
                alter(&format!(
                    "ADD COLUMN extra {} DEFAULT {} {}",
                    kind.definition(),
                    kind.value(random).literal(),
                    pick(random, &["", "FIRST", "AFTER id"])
                )),
                format!("UPDATE {name} SET extra = {} WHERE id % 3 = 0", kind.value(random).literal()),
                alter(pick::<&str>(random, &["ADD INDEX by_extra (extra)", "MODIFY extra VARCHAR(40)"])),
                alter(pick::<&str>(random, &["DROP COLUMN extra", "RENAME COLUMN extra TO renamed"])),
            ],
            3 | 4 => {
                vec![alter(&format!("MODIFY parent {}", pick(random, &["BIGINT", "SMALLINT", "DECIMAL(9)"])))]
            }
            5 | 6 => vec![
                format!("CREATE INDEX added ON {name} (c{indexed}, parent)"),
                format!("DROP INDEX {} ON {name}", pick(random, &["added", "k0"])),
            ],
            // The index is not kept, because the success of an UPDATE would depend on the order of its rows.
            7 => {
                let columns = pick(random, &["parent", "c1, c2", "id, c1"]);
                return vec![alter(&format!("ADD UNIQUE once ({columns})")), alter("DROP INDEX once")];
            }
            8 => vec![
                alter(&format!(
                    "ADD COLUMN twice BIGINT AS (id * 2) {}",
                    pick(random, &["STORED", "VIRTUAL"])
                )),
                alter("ADD INDEX by_twice (twice)"),
            ],
            9 => vec![alter(&format!("DROP PRIMARY KEY, ADD {}", pick(random, PRIMARY_KEYS)))],
            10 => vec![
                alter(&format!("ADD CONSTRAINT {name}_check CHECK (id <> {})", random.random_range(0..60))),
                alter(&format!("DROP CHECK {name}_check")),
            ],
            11 => return vec![format!("TRUNCATE TABLE {name}"), fill(random, table)],
            12 => return vec![format!("DROP TABLE {name}"), table.create(), fill(random, table)],
            13 => vec![
                alter(pick::<&str>(random, PARTITIONINGS)),
                alter(pick::<&str>(random, &["TRUNCATE PARTITION p0", "REMOVE PARTITIONING"])),
            ],
            14 => vec![
                format!("CREATE TABLE spare LIKE {name}"),
                format!("INSERT INTO spare ({0}) SELECT {0} FROM {name} WHERE id % 4 > 0", columns(table)),
                format!("RENAME TABLE {name} TO old, spare TO {name}, old TO spare"),
                "DROP TABLE spare".to_owned(),
            ],
            15 => vec![
                format!(
                    "CREATE TRIGGER {name}_new BEFORE INSERT ON {name} FOR EACH ROW SET NEW.body = NEW.id"
                ),
                format!("DROP TRIGGER {name}_new"),
            ],
            16 => vec![
                "DELETE FROM t1 WHERE parent NOT IN (SELECT id FROM t0)".to_owned(),
                foreign_key(random),
                "ALTER TABLE t1 DROP FOREIGN KEY child".to_owned(),
            ],
            _ => vec![alter("FORCE"), format!("ANALYZE TABLE {name}")],
        };
        statements.truncate(random.random_range(1..=statements.len() + 1));
        statements
    }
}

fn foreign_key(random: &mut impl Rng) -> String {
    let action = pick(random, &["CASCADE", "SET NULL"]);
    format!(
        "ALTER TABLE t1 ADD CONSTRAINT child FOREIGN KEY (parent) REFERENCES t0 (id) \
         ON DELETE {action} ON UPDATE {action}"
    )
}

fn fill(random: &mut impl Rng, table: &Table) -> String {
    name_columns(&change::insert(random, table, 20), table).replacen("INSERT", "INSERT IGNORE", 1)
}

/// Keeps an INSERT valid after a column has been added.
fn name_columns(write: &str, table: &Table) -> String {
    write.replacen(" VALUES ", &format!(" ({}) VALUES ", columns(table)), 1)
}

fn columns(table: &Table) -> String {
    Vec::from_iter(table.columns.iter().map(|column| column.name.as_str())).join(", ")
}
