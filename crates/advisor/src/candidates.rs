//! The indexes that might help one statement.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, FULL_LENGTH, IndexColumn, IndexInfo, TableInfo, quote_identifier};
use tidewater_codec::IndexId;
use tidewater_stats::TableStats;
use tidewater_tuning::ColumnUse;
use tidewater_types::TypeCode;

/// MySQL's limits.
pub(crate) const KEY_BYTES_MAX: usize = 3072;
pub(crate) const TABLE_INDEXES_MAX: usize = 64;
/// Leaves room for a numeric suffix within 64 characters.
const NAME_CHARS_MAX: usize = 60;
/// Columns that are too long for a key are indexed by a prefix.
const PREFIX_CHARS: i32 = 191;
const CANDIDATES_MAX: usize = 64;
/// The table id, the index id, an integer handle and separators.
const ENTRY_OVERHEAD_BYTES: f64 = 29.0;

/// An index that does not exist yet.
#[derive(Clone, Debug)]
pub struct ProposedIndex {
    pub(crate) database: Arc<str>,
    pub(crate) table: Arc<TableInfo>,
    pub(crate) offsets: Vec<usize>,
}

impl PartialEq for ProposedIndex {
    fn eq(&self, other: &Self) -> bool {
        self.table.id == other.table.id && self.offsets == other.offsets
    }
}

impl ProposedIndex {
    /// Returns the table.
    pub fn table(&self) -> &TableInfo {
        &self.table
    }

    /// Returns the names of the columns, in key order.
    pub fn column_names(&self) -> Vec<&str> {
        self.columns().map(|column| column.name.as_str()).collect()
    }

    /// Returns the statement that creates the index under this name.
    pub fn create_statement(&self, name: &str) -> String {
        let part = |part: IndexColumn| {
            let name = quote_identifier(part.name.as_str(), '`');
            if part.is_prefix() { format!("{name}({})", part.length) } else { name }
        };
        let parts: Vec<_> = self.parts().map(part).collect();
        format!(
            "CREATE INDEX {} ON {} ({})",
            quote_identifier(name, '`'),
            qualified(&self.database, &self.table),
            parts.join(", ")
        )
    }

    pub(crate) fn is_prefix_of(&self, other: &Self) -> bool {
        self.table.id == other.table.id && other.offsets.starts_with(&self.offsets)
    }

    /// Adds the index to a copy of its table, under a name that is free there.
    pub(crate) fn add_to(&self, table: &mut TableInfo) -> (IndexId, String) {
        let stem: String =
            format!("idx_{}", self.column_names().join("_")).chars().take(NAME_CHARS_MAX).collect();
        let (mut name, mut number) = (stem.trim_end().to_owned(), 1);
        while table.index(&name).is_some() {
            number += 1;
            name = format!("{stem}_{number}");
        }
        let index = table.add_index(name.as_str(), &[]);
        index.columns = self.parts().collect();
        (index.id, name)
    }

    fn columns(&self) -> impl Iterator<Item = &ColumnInfo> {
        self.offsets.iter().map(|offset| &self.table.columns[*offset])
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = IndexColumn> {
        self.columns().map(|column| {
            let is_long = column.field_type.is_blob() || key_bytes(column, FULL_LENGTH) > KEY_BYTES_MAX;
            // TINYTEXT holds 255 bytes, and a prefix cannot be longer than its column.
            let prefix = if column.field_type.code == TypeCode::TinyBlob { 255 / 4 } else { PREFIX_CHARS };
            IndexColumn {
                name: column.name.clone(),
                offset: column.offset,
                length: if is_long { prefix } else { FULL_LENGTH },
            }
        })
    }

    pub(crate) fn is_valid(&self) -> bool {
        let bytes: usize =
            self.columns().zip(self.parts()).map(|(column, part)| key_bytes(column, part.length)).sum();
        let is_indexable = |column: &ColumnInfo| {
            !column.hidden && !matches!(column.field_type.code, TypeCode::Json | TypeCode::Geometry)
        };
        bytes <= KEY_BYTES_MAX && self.columns().all(is_indexable)
    }

    /// Invisible indexes and those still being built count too.
    pub(crate) fn is_duplicate(&self) -> bool {
        let overlaps = |index: &IndexInfo| {
            let offsets: Vec<_> = index.columns.iter().map(|part| part.offset).collect();
            index.is_ordered()
                && (offsets.starts_with(&self.offsets)
                    || (index.unique && self.offsets.starts_with(&offsets)))
        };
        self.table.handle_column().is_some_and(|handle| handle.offset == self.offsets[0])
            || self.table.indices.iter().any(overlaps)
    }
}

/// An upper bound; the longest type other than a string is DECIMAL(65).
fn key_bytes(column: &ColumnInfo, prefix: i32) -> usize {
    let field_type = &column.field_type;
    let characters = if prefix == FULL_LENGTH { field_type.length } else { prefix };
    if field_type.is_string() { characters.max(0) as usize * field_type.charset().max_bytes() } else { 30 }
}

pub(crate) fn qualified(database: &str, table: &TableInfo) -> String {
    [database, table.name.as_str()].map(|name| quote_identifier(name, '`')).join(".")
}

/// Whether users maintain the indexes of this table.
pub(crate) fn is_user_table(database: &str, table: &TableInfo) -> bool {
    table.is_base_table()
        && !table.is_virtual()
        && !table.id.is_temporary()
        && !database.eq_ignore_ascii_case("mysql")
}

/// The estimated bytes of an index before compression; `None` without statistics.
pub(crate) fn index_size(
    table: &TableInfo,
    stats: &TableStats,
    parts: impl Iterator<Item = IndexColumn>,
) -> Option<u64> {
    let width = |part: IndexColumn| {
        let whole = stats.columns.get(&table.columns[part.offset].id)?.avg_size;
        Some(if part.is_prefix() { whole.min(part.length.into()) } else { whole })
    };
    Some(((parts.map(width).sum::<Option<f64>>()? + ENTRY_OVERHEAD_BYTES) * stats.row_count) as u64)
}

/// The columns with which a useful index can start.
pub(crate) fn key_columns(used: &ColumnUse) -> BTreeSet<usize> {
    let restricted = [&used.equal, &used.range, &used.alternatives, &used.joined].into_iter().flatten();
    restricted.chain(used.orders.iter().flatten()).copied().collect()
}

/// Equality and join columns come first, then an order or one range, then the other columns that the statement reads.
/// Every prefix of such a key is a candidate. The narrowest are returned first.
pub(crate) fn candidates(used: &ColumnUse, stats: &TableStats, columns_max: usize) -> Vec<ProposedIndex> {
    let (database, table) = (&used.table.database, &used.table.info);
    if !is_user_table(database, table) {
        return Vec::new();
    }
    let by_selectivity = |columns: &BTreeSet<usize>| {
        let distinct =
            |offset: &usize| stats.columns.get(&table.columns[*offset].id).map_or(0.0, |column| column.ndv);
        let mut columns: Vec<_> = columns.iter().copied().collect();
        columns.sort_by(|one, other| distinct(other).total_cmp(&distinct(one)));
        columns.truncate(CANDIDATES_MAX);
        columns
    };
    let (equal, joined) = (by_selectivity(&used.equal), by_selectivity(&used.joined));
    let mut heads = vec![equal.clone(), [&joined[..], &equal].concat(), Vec::new()];
    heads.extend(joined.iter().map(|column| [&[*column], &equal[..]].concat()));
    heads.extend((1..equal.len().min(columns_max)).map(|count| equal[..count].to_vec()));
    heads.extend(equal.iter().map(|column| vec![*column]));
    let mut tails = vec![Vec::new()];
    tails.extend(used.orders.iter().cloned());
    tails.extend(by_selectivity(&(&used.range | &used.alternatives)).into_iter().map(|column| vec![column]));

    // An entry already holds the clustered key.
    let in_entry: Vec<_> = table
        .primary_key_columns()
        .iter()
        .filter(|_| table.is_clustered())
        .map(|column| column.offset)
        .collect();
    let mut found = Vec::new();
    for (head, tail) in heads.iter().flat_map(|head| tails.iter().map(move |tail| (head, tail))) {
        let mut seen = BTreeSet::new();
        let mut key: Vec<_> =
            head.iter().chain(tail).copied().filter(|column| seen.insert(*column)).collect();
        let others: Vec<_> =
            used.read.difference(&seen).filter(|column| !in_entry.contains(column)).collect();
        if !key.is_empty() && key.len() + others.len() <= columns_max {
            key.extend(others);
        }
        for width in 1..=key.len().min(columns_max) {
            let index = ProposedIndex {
                database: Arc::clone(database),
                table: Arc::clone(table),
                offsets: key[..width].to_vec(),
            };
            if found.len() < CANDIDATES_MAX
                && !found.contains(&index)
                && index.is_valid()
                && !index.is_duplicate()
            {
                found.push(index);
            }
        }
    }
    found.sort_by_key(|index| index.offsets.len());
    found
}
