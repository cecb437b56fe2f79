//! Indexes.

use serde::{Deserialize, Serialize};
use tidewater_codec::IndexId;
use tidewater_types::vector::Metric;

use crate::{CiName, ColumnInfo, SchemaState};

/// An index as stored in its table's JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexInfo {
    /// Its id, unique in the table for ever.
    pub id: IndexId,
    /// Its name; a primary key is called `PRIMARY`.
    #[serde(rename = "idx_name")]
    pub name: CiName,
    /// The name of its table (kept for TiDB's readers; ours do not ask).
    #[serde(rename = "tbl_name", default)]
    pub table: CiName,
    /// Its columns in key order.
    #[serde(rename = "idx_cols")]
    pub columns: Vec<IndexColumn>,
    /// State of an online change.
    pub state: SchemaState,
    /// Its comment.
    #[serde(default)]
    pub comment: String,
    /// Its structure as TiDB numbers them: 0 unspecified, 1 BTREE, 2 HASH, 3 RTREE.
    #[serde(rename = "index_type", default)]
    pub kind: u8,
    /// Whether no two rows may agree in all columns (NULLs never agree).
    #[serde(rename = "is_unique", default)]
    pub unique: bool,
    /// Whether it is the primary key.
    #[serde(rename = "is_primary", default)]
    pub primary: bool,
    /// Whether the planner must ignore it.
    #[serde(rename = "is_invisible", default)]
    pub invisible: bool,
    /// How far TiDB's online index creation has come; 0 when it is not under way, which is all that Tidewater writes.
    ///
    /// TiDB always writes the field and Tidewater 0.1 never did, so its presence also tells [`EntryText`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfill_state: Option<u8>,
    /// In a job that adds the index: the hidden columns of its expressions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expressions: Vec<ColumnInfo>,
    /// For a FULLTEXT index, which has an entry for each word of a row: the name of its parser, empty for the usual
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fulltext: Option<String>,
    /// Whether the entries of all partitions are together, each with its row's partition.
    #[serde(rename = "is_global", default, skip_serializing_if = "std::ops::Not::not")]
    pub global: bool,
    /// Whether a row has an entry for each element of a JSON array; see [`ColumnInfo::is_array`].
    #[serde(rename = "mv_index", default, skip_serializing_if = "std::ops::Not::not")]
    pub multi_valued: bool,
    /// Whether a row has an entry for each cell of a grid that its geometry lies in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spatial: bool,
    /// The positions of the parts that were declared DESC. Entries ascend all the same, and are read either way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub descending: Vec<usize>,
    /// Only rows of which this is true have an entry. A hidden column computes it, and is the last of `columns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
}

/// Which texts the entries of an index hold beside their keys. Keys are made of weights and cannot give text back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryText {
    /// Those of the index's columns and of the clustered primary key, as TiDB keeps them.
    WithHandle,
    /// Those of the index's columns only: Tidewater 0.1 wrote such entries. The primary key's text is in the row alone.
    IndexOnly,
}

/// One column of an index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexColumn {
    /// The column's name.
    pub name: CiName,
    /// Its position in the table's columns.
    pub offset: usize,
    /// How many characters (bytes for binary strings) of the value are in the key, or [`FULL_LENGTH`].
    pub length: i32,
}

/// The whole value is in the key.
pub const FULL_LENGTH: i32 = -1;

impl IndexInfo {
    /// The [`kind`](Self::kind) of a B-tree index that was created automatically for a foreign key. Such an index is
    /// dropped when another index can take its place.
    pub const IMPLICIT: u8 = 128;
    /// The [`kind`](Self::kind) of a vector index is this number plus the code of its metric.
    const VECTOR: u8 = 192;

    /// A public BTREE index on whole columns, given as (name, offset).
    pub fn new<'a>(
        id: IndexId,
        name: impl Into<CiName>,
        columns: impl IntoIterator<Item = (&'a str, usize)>,
    ) -> Self {
        IndexInfo {
            id,
            name: name.into(),
            table: CiName::default(),
            columns: columns
                .into_iter()
                .map(|(name, offset)| IndexColumn { name: name.into(), offset, length: FULL_LENGTH })
                .collect(),
            state: SchemaState::Public,
            comment: String::new(),
            kind: 1,
            unique: false,
            primary: false,
            invisible: false,
            backfill_state: Some(0),
            expressions: Vec::new(),
            fulltext: None,
            global: false,
            multi_valued: false,
            spatial: false,
            condition: None,
            descending: Vec::new(),
        }
    }

    /// The parts that its definition names.
    pub fn declared_columns(&self) -> &[IndexColumn] {
        &self.columns[..self.columns.len() - usize::from(self.condition.is_some())]
    }

    /// Whether each row has one entry, sorted by the values of the columns.
    pub fn is_ordered(&self) -> bool {
        self.fulltext.is_none()
            && !self.multi_valued
            && !self.spatial
            && self.condition.is_none()
            && self.vector_metric().is_none()
    }

    /// Which texts its entries hold.
    pub fn entry_text(&self) -> EntryText {
        if self.backfill_state.is_some() { EntryText::WithHandle } else { EntryText::IndexOnly }
    }

    /// The index that the entries of a FULLTEXT index look like: one on a single column, whose values are the words.
    /// That is the first column outside of the rows' handle; without one the table must not be clustered.
    pub fn of_words(&self, table: &crate::TableInfo) -> Option<IndexInfo> {
        let handle =
            table.primary_index().filter(|_| table.is_common_handle).map_or(&[][..], |key| &key.columns);
        let part = self.columns.iter().find(|part| !handle.iter().any(|key| key.offset == part.offset))?;
        Some(IndexInfo { columns: vec![part.clone()], ..self.clone() })
    }

    /// The metric of a vector index. Such an index has no entries: it is part of the table's column files.
    pub fn vector_metric(&self) -> Option<Metric> {
        Metric::from_code(self.kind.checked_sub(Self::VECTOR)?)
    }

    /// The same index as a vector index.
    pub fn vector(self, metric: Metric) -> Self {
        Self { kind: Self::VECTOR + metric.code(), ..self }
    }

    /// The same index, unique.
    pub fn unique(mut self) -> Self {
        self.unique = true;
        self
    }

    /// The same index as primary key.
    pub fn primary(mut self) -> Self {
        self.unique = true;
        self.primary = true;
        self
    }

    /// Whether some column is kept as a prefix only.
    pub fn has_prefix_column(&self) -> bool {
        self.columns.iter().any(|column| column.length != FULL_LENGTH)
    }
}

impl IndexColumn {
    /// Whether the key holds only a prefix of the value.
    pub fn is_prefix(&self) -> bool {
        self.length != FULL_LENGTH
    }

    /// The prefix as a definition would name it: none once the column has become as short.
    pub fn declared_prefix(&self, table: &crate::TableInfo) -> Option<i32> {
        let own = &table.columns.get(self.offset)?.field_type;
        (self.is_prefix() && (own.is_blob() || self.length < own.length)).then_some(self.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptions_of_version_0_1_tell_what_their_entries_lack() {
        let index = IndexInfo::new(IndexId(1), "k", [("a", 0)]);
        let mut stored = serde_json::to_value(&index).expect("plain data");
        let read =
            |value: &serde_json::Value| serde_json::from_value::<IndexInfo>(value.clone()).expect("an index");
        assert_eq!(read(&stored).entry_text(), EntryText::WithHandle);
        stored.as_object_mut().expect("an object").remove("backfill_state");
        let old = read(&stored);
        assert_eq!(old.entry_text(), EntryText::IndexOnly);
        let stored_again = serde_json::to_value(&old).expect("plain data");
        assert_eq!(read(&stored_again).entry_text(), EntryText::IndexOnly, "stays so when the table changes");
    }
}
