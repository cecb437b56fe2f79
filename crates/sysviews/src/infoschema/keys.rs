//! STATISTICS, KEY_COLUMN_USAGE, TABLE_CONSTRAINTS, REFERENTIAL_CONSTRAINTS.

use tidewater_catalog::{ForeignKeyInfo, IndexInfo, TableInfo};
use tidewater_codec::IndexId;
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_types::Datum;

use super::columns::expression_text;
use super::{Located, Row, Source, optional, text};

const FULLTEXT: &str = "FULLTEXT";

/// One column of a key as listings show it. The integer primary key that is the handle has no index in the catalog,
/// but clients must see it.
pub(crate) struct KeyPart {
    /// The index's id; 0 for the handle.
    pub(crate) id: i64,
    pub(crate) key: String,
    pub(crate) unique: bool,
    pub(crate) primary: bool,
    /// From 1.
    pub(crate) position: i64,
    /// `None` for an expression.
    pub(crate) column: Option<String>,
    pub(crate) expression: Option<String>,
    pub(crate) sub_part: Option<i64>,
    pub(crate) nullable: bool,
    pub(crate) descending: bool,
    pub(crate) global: bool,
    pub(crate) kind: &'static str,
    pub(crate) comment: String,
    pub(crate) visible: bool,
}

impl KeyPart {
    /// The number of distinct values of the key up to this column, NULL counting as one; 0 without statistics.
    fn cardinality(&self, stats: &TableStats) -> i64 {
        if stats.pseudo {
            return 0;
        }
        let Some(index) = stats.indices.get(&IndexId(self.id)) else {
            return if self.unique { stats.row_count as i64 } else { 0 };
        };
        let distinct = index.prefix_ndv.get(self.position as usize - 1).copied().unwrap_or(index.ndv);
        distinct.max(1.0).min(stats.row_count).round() as i64
    }

    /// From the key's name to its expression, as STATISTICS and SHOW INDEX list it.
    pub(crate) fn values(self, stats: &TableStats) -> [Datum; 13] {
        let cardinality = self.cardinality(stats);
        [
            text(self.key),
            Datum::Int(self.position),
            optional(self.column),
            optional((self.kind != FULLTEXT).then_some(if self.descending { "D" } else { "A" })),
            Datum::Int(cardinality),
            self.sub_part.map_or(Datum::Null, Datum::Int),
            Datum::Null,
            text(if self.nullable { "YES" } else { "" }),
            text(self.kind),
            text(""),
            text(self.comment),
            text(if self.visible { "YES" } else { "NO" }),
            optional(self.expression),
        ]
    }
}

/// All keys of a table, column by column, the primary key first.
pub(crate) fn key_parts(table: &TableInfo) -> Vec<KeyPart> {
    let mut parts = Vec::new();
    if let Some(column) = table.handle_column() {
        parts.push(KeyPart {
            id: 0,
            key: "PRIMARY".to_owned(),
            unique: true,
            primary: true,
            position: 1,
            column: Some(column.name.to_string()),
            expression: None,
            sub_part: None,
            nullable: false,
            descending: false,
            global: false,
            kind: "BTREE",
            comment: String::new(),
            visible: true,
        });
    }
    let mut indices: Vec<_> = table.public_indices().collect();
    indices.sort_by_key(|index| !index.primary);
    for index in indices {
        for (position, part) in index.declared_columns().iter().enumerate() {
            let hidden = table.columns.get(part.offset).filter(|column| column.hidden);
            let nullable =
                table.columns.get(part.offset).is_some_and(|column| !column.field_type.is_not_null());
            parts.push(KeyPart {
                id: index.id.0,
                key: index.name.to_string(),
                unique: index.unique,
                primary: index.primary,
                position: position as i64 + 1,
                column: hidden.is_none().then(|| part.name.to_string()),
                expression: hidden.map(|column| expression_text(&column.generated_expr)),
                sub_part: part.declared_prefix(table).map(i64::from),
                nullable,
                descending: index.descending.contains(&position),
                global: index.global,
                kind: structure(index),
                comment: index.comment.clone(),
                visible: !index.invisible,
            });
        }
    }
    parts
}

/// As in InnoDB, `USING` does not change the structure of an index.
fn structure(index: &IndexInfo) -> &'static str {
    if index.vector_metric().is_some() {
        "HNSW"
    } else if index.spatial {
        "SPATIAL"
    } else if index.fulltext.is_some() {
        FULLTEXT
    } else {
        "BTREE"
    }
}

pub(super) fn statistics(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        let stats = source.node.statistics.table_stats(table.id);
        for part in key_parts(table) {
            let mut row = vec![
                text("def"),
                text(database.name.as_str()),
                text(table.name.as_str()),
                Datum::Int(i64::from(!part.unique)),
                text(database.name.as_str()),
            ];
            row.extend(part.values(&stats));
            rows.push(row);
        }
    }
    rows
}

/// Tools join these names with those of TABLES and COLUMNS, so they must have the same case.
fn foreign_keys(source: &Source, table: &TableInfo) -> Vec<ForeignKeyInfo> {
    let public = table.foreign_keys.iter().filter(|key| key.state.is_public());
    public.map(|key| tidewater_portable::printable_foreign_key(&source.schema, table, key)).collect()
}

pub(super) fn key_column_usage(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        let database = database.name.as_str();
        let row =
            |constraint: &str, column: &str, position: i64, reference: Option<(&ForeignKeyInfo, &str)>| {
                vec![
                    text("def"),
                    text(database),
                    text(constraint),
                    text("def"),
                    text(database),
                    text(table.name.as_str()),
                    text(column),
                    Datum::Int(position),
                    if reference.is_some() { Datum::Int(position) } else { Datum::Null },
                    optional(reference.map(|(key, _)| key.ref_schema.as_str())),
                    optional(reference.map(|(key, _)| key.ref_table.as_str())),
                    optional(reference.map(|(_, column)| column)),
                ]
            };
        for part in key_parts(table).iter().filter(|part| part.unique) {
            // Expressions are no columns.
            if let Some(column) = &part.column {
                rows.push(row(&part.key, column, part.position, None));
            }
        }
        for key in &foreign_keys(source, table) {
            for (position, (column, referenced)) in key.columns.iter().zip(&key.ref_columns).enumerate() {
                rows.push(row(
                    key.name.as_str(),
                    column.as_str(),
                    position as i64 + 1,
                    Some((key, referenced.as_str())),
                ));
            }
        }
    }
    rows
}

pub(super) fn table_constraints(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        let mut push = |name: &str, kind: &str, enforced: bool| {
            rows.push(vec![
                text("def"),
                text(database.name.as_str()),
                text(name),
                text(database.name.as_str()),
                text(table.name.as_str()),
                text(kind),
                text(if enforced { "YES" } else { "NO" }),
            ]);
        };
        for part in key_parts(table).iter().filter(|part| part.unique && part.position == 1) {
            push(&part.key, if part.primary { "PRIMARY KEY" } else { "UNIQUE" }, true);
        }
        for key in table.foreign_keys.iter().filter(|key| key.state.is_public()) {
            push(key.name.as_str(), "FOREIGN KEY", true);
        }
        for check in table.checks.iter().filter(|check| check.state.is_public()) {
            push(check.name.as_str(), "CHECK", check.enforced);
        }
    }
    rows
}

pub(super) fn check_constraints(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        for check in table.checks.iter().filter(|check| check.state.is_public()) {
            rows.push(vec![
                text("def"),
                text(database.name.as_str()),
                text(check.name.as_str()),
                text(expression_text(&check.expr)),
            ]);
        }
    }
    rows
}

/// CHECK constraints with their tables.
pub(super) fn tidb_check_constraints(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        for check in table.checks.iter().filter(|check| check.state.is_public()) {
            rows.push(vec![
                text("def"),
                text(database.name.as_str()),
                text(check.name.as_str()),
                text(check.expr.as_str()),
                text(table.name.as_str()),
                Datum::Int(table.id.0),
            ]);
        }
    }
    rows
}

pub(super) fn tidb_indexes(_: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (database, table) in tables {
        for part in key_parts(table) {
            let condition = table.index(&part.key).and_then(|index| index.condition.clone());
            let is_handle = part.primary && (table.pk_is_handle || table.is_common_handle);
            rows.push(vec![
                text(database.name.as_str()),
                text(table.name.as_str()),
                Datum::Int(i64::from(!part.unique)),
                text(part.key),
                Datum::Int(part.position),
                optional(part.column),
                part.sub_part.map_or(Datum::Null, Datum::Int),
                text(part.comment),
                optional(part.expression),
                Datum::Int(part.id),
                text(if part.visible { "YES" } else { "NO" }),
                text(if is_handle { "YES" } else { "NO" }),
                Datum::Int(part.global.into()),
                optional(condition),
            ]);
        }
    }
    rows
}

/// The unique key that a foreign key refers to; `None` if the columns referred to are not one.
fn referenced_key(source: &Source, key: &ForeignKeyInfo) -> Option<String> {
    let table = source.schema.table(key.ref_schema.lower(), key.ref_table.lower())?;
    let parts = key_parts(table);
    let names: Vec<&str> =
        parts.iter().filter(|part| part.unique && part.position == 1).map(|part| part.key.as_str()).collect();
    let is_referenced = |name: &&str| {
        let columns: Vec<&KeyPart> = parts.iter().filter(|part| part.key == **name).collect();
        columns.len() == key.ref_columns.len()
            && key.ref_columns.iter().all(|referenced| {
                columns.iter().any(|part| {
                    part.column.as_deref().is_some_and(|name| name.eq_ignore_ascii_case(referenced.as_str()))
                })
            })
    };
    names.into_iter().find(is_referenced).map(str::to_owned)
}

pub(super) fn referential_constraints(source: &Source, tables: &[Located<'_>]) -> Vec<Row> {
    let rule = |number: u8| match number {
        1 => "RESTRICT",
        2 => "CASCADE",
        3 => "SET NULL",
        5 => "SET DEFAULT",
        _ => "NO ACTION",
    };
    let mut rows = Vec::new();
    for (database, table) in tables {
        for key in &foreign_keys(source, table) {
            rows.push(vec![
                text("def"),
                text(database.name.as_str()),
                text(key.name.as_str()),
                text("def"),
                text(key.ref_schema.as_str()),
                optional(referenced_key(source, key)),
                text("NONE"),
                text(rule(key.on_update)),
                text(rule(key.on_delete)),
                text(table.name.as_str()),
                text(key.ref_table.as_str()),
            ]);
        }
    }
    rows
}
