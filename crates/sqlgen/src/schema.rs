//! Tables: columns of all kinds, primary keys of one or two columns, secondary indexes.

use rand::{Rng, RngExt};

use crate::sql::{Source, table_name};
use crate::value::{Kind, chance};

/// Columns besides the first, which is a unique whole number.
const COLUMNS_MAX: usize = 5;

pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// Part of a unique key: changing it in many rows at once may succeed or fail with the order of the rows.
    pub(crate) is_unique: bool,
}

pub(crate) struct Table {
    pub(crate) number: usize,
    pub(crate) columns: Vec<Column>,
    /// The rest of the definition after `columns`. The primary key comes first.
    pub(crate) keys: Vec<String>,
}

impl Table {
    pub(crate) fn any(random: &mut impl Rng, number: usize) -> Self {
        let count = random.random_range(3..=COLUMNS_MAX);
        let mut columns = vec![Column { name: "id".to_owned(), kind: Kind::Int, is_unique: true }];
        columns.extend((0..count).map(|at| {
            let kind = Kind::any(random);
            Column { name: format!("c{at}"), kind, is_unique: false }
        }));
        let mut keys = Vec::new();
        // The clustered key may be text, which is stored as weights: reads by other indexes must give the text.
        if chance(random, 40) {
            columns[1].is_unique = true;
            keys.push(format!("PRIMARY KEY ({}, id)", columns[1].name));
            keys.push("UNIQUE KEY by_id (id)".to_owned());
        } else {
            keys.push("PRIMARY KEY (id)".to_owned());
        }
        for key in 0..random.random_range(1..=3) {
            let first = random.random_range(1..columns.len());
            let second = random.random_range(1..columns.len());
            let mut parts = columns[first].name.clone();
            if second != first && chance(random, 50) {
                parts = format!("{parts}, {}", columns[second].name);
            }
            keys.push(format!("KEY k{key} ({parts})"));
        }
        Self { number, columns, keys }
    }

    pub(crate) fn create(&self) -> String {
        let primary = &self.keys[0];
        let columns = self.columns.iter().map(|column| {
            let needed = column.is_unique && primary.contains(column.name.as_str());
            format!("{} {}{}", column.name, column.kind.definition(), if needed { " NOT NULL" } else { "" })
        });
        let parts: Vec<String> = columns.chain(self.keys.iter().cloned()).collect();
        format!("CREATE TABLE {} ({})", table_name(self.number, Source::Tables), parts.join(", "))
    }

    /// The same columns without any key, and the rows as they are.
    pub(crate) fn copy(&self) -> [String; 2] {
        let (table, copy) =
            (table_name(self.number, Source::Tables), table_name(self.number, Source::Copies));
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, column.kind.definition()))
            .collect();
        [
            format!("CREATE TABLE {copy} ({})", columns.join(", ")),
            format!("INSERT INTO {copy} SELECT * FROM {table}"),
        ]
    }
}
