//! Tables and views.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidewater_codec::{ColumnId, IndexId, PhysicalTableId, TableId, index_value};
use tidewater_types::vector::Metric;
use tidewater_types::{Charset, Collation, FieldType, TypeFlags};

use crate::{
    CheckInfo, CiName, ColumnInfo, EntryText, IndexInfo, PartitionChange, PartitionInfo, SchemaState, Storage,
};

/// A table or view as stored under `Table:<id>` of its database.
///
/// Columns and indexes stand in the order of creation and include those under online change; ask
/// [`public_columns`](Self::public_columns) and [`public_indices`](Self::public_indices) for what queries may see.
/// Public columns always stand before the others, so that a public column's `offset` is its position among them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableInfo {
    /// Its id: the prefix of its keys.
    pub id: TableId,
    /// Its name.
    pub name: CiName,
    /// Name of the default character set of its columns.
    #[serde(default)]
    pub charset: String,
    /// Name of the default collation of its columns.
    #[serde(rename = "collate", default)]
    pub collation: String,
    /// Columns.
    #[serde(rename = "cols", deserialize_with = "null_as_empty", default)]
    pub columns: Vec<ColumnInfo>,
    /// Indexes. A clustered integer primary key has no entry here (see [`pk_is_handle`](Self::pk_is_handle)).
    #[serde(rename = "index_info", deserialize_with = "null_as_empty", default)]
    pub indices: Vec<IndexInfo>,
    /// FOREIGN KEY clauses.
    #[serde(rename = "fk_info", deserialize_with = "null_as_empty", default)]
    pub foreign_keys: Vec<ForeignKeyInfo>,
    /// CHECK constraints.
    #[serde(rename = "constraint_info", deserialize_with = "null_as_empty", default)]
    pub checks: Vec<CheckInfo>,
    /// State of an online change.
    pub state: SchemaState,
    /// Whether the integer primary key column is the row's handle.
    #[serde(default)]
    pub pk_is_handle: bool,
    /// Whether the encoded primary key (any other type or several columns) is the row's handle.
    #[serde(default)]
    pub is_common_handle: bool,
    /// Layout of common handles; always 1.
    #[serde(default)]
    pub common_handle_version: u16,
    /// Its comment.
    #[serde(default)]
    pub comment: String,
    /// The AUTO_INCREMENT given at creation, 0 when none. As in TiDB, these are the bits of an unsigned number.
    #[serde(default)]
    pub auto_inc_id: i64,
    /// How many AUTO_INCREMENT values a node takes at once, 0 for the default.
    #[serde(default)]
    pub auto_id_cache: i64,
    /// The largest column id given so far.
    #[serde(rename = "max_col_id", default)]
    pub max_column_id: i64,
    /// The largest index id given so far.
    #[serde(rename = "max_idx_id", default)]
    pub max_index_id: i64,
    /// The largest foreign key id given so far.
    #[serde(rename = "max_fk_id", default)]
    pub max_foreign_key_id: i64,
    /// The timestamp (of the cluster's clock) of the last change.
    #[serde(rename = "update_timestamp", default)]
    pub update_ts: u64,
    /// High bits of the row id that are scattered.
    #[serde(rename = "ShardRowIDBits", default)]
    pub shard_row_id_bits: u64,
    /// The query, if this is a view.
    #[serde(default)]
    pub view: Option<ViewInfo>,
    /// Layout version of this description.
    #[serde(default)]
    pub version: u16,
    /// Whether rows may be read but not written, in the version between the one in which a column and its successor
    /// are both kept and the one in which only the successor is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writes_wait: bool,
    /// How its rows are spread over partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<PartitionInfo>,
    /// Rows are being moved to other partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_change: Option<Box<PartitionChange>>,
    /// While the rows are being copied into the table's next form: where writers note the rows that they change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_log: Option<PhysicalTableId>,
    /// Whether SQL nodes keep what they have read of it.
    #[serde(default, skip_serializing_if = "crate::Caching::is_off")]
    pub caching: crate::Caching,
    /// Where a table without partitions is stored, if that is not its own id: it was partitioned, or has changed places
    /// with a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_as: Option<PhysicalTableId>,
    /// Whether two partitions may have rows with the same hidden row id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub row_ids_repeat: bool,
    /// Its triggers, in the order in which they fire.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<std::sync::Arc<crate::ProgramInfo>>,
    /// Where the entries of global indexes are stored, if that is not the table's own id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_indexes_as: Option<PhysicalTableId>,
    /// A new or emptied table with scattered keys is cut into `2^n` regions.
    #[serde(default)]
    pub pre_split_regions: u32,
    /// When its rows expire.
    #[serde(rename = "expiry", default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<crate::TtlInfo>,
    /// Its values, if this is a sequence.
    #[serde(rename = "sequence_of", default, skip_serializing_if = "Option::is_none")]
    pub sequence: Option<crate::SequenceInfo>,
    /// Its placement policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement_policy: Option<CiName>,
    /// What computes the rows, when they are not stored.
    #[serde(skip)]
    pub virtual_kind: Option<VirtualKind>,
}

/// The provider of a table whose rows are computed on each read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VirtualKind {
    /// A table of `information_schema`.
    InformationSchema,
    /// A table of `performance_schema`.
    PerformanceSchema,
    /// A table of `metrics_schema` or another database of the system.
    System,
}

/// A FOREIGN KEY clause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignKeyInfo {
    /// Its id, unique in the table.
    pub id: i64,
    /// Its name.
    #[serde(rename = "fk_name")]
    pub name: CiName,
    /// Database of the referenced table.
    #[serde(rename = "ref_schema", default)]
    pub ref_schema: CiName,
    /// Referenced table.
    #[serde(rename = "ref_table")]
    pub ref_table: CiName,
    /// Referenced columns.
    #[serde(rename = "ref_cols")]
    pub ref_columns: Vec<CiName>,
    /// Referencing columns.
    #[serde(rename = "cols")]
    pub columns: Vec<CiName>,
    /// ON DELETE: 0 none, 1 RESTRICT, 2 CASCADE, 3 SET NULL, 4 NO ACTION, 5 SET DEFAULT.
    #[serde(default)]
    pub on_delete: u8,
    /// ON UPDATE, numbered the same way.
    #[serde(default)]
    pub on_update: u8,
    /// State of an online change.
    pub state: SchemaState,
}

impl ForeignKeyInfo {
    /// The number of CASCADE in [`on_delete`](Self::on_delete) and [`on_update`](Self::on_update).
    pub const CASCADE: u8 = 2;
    /// That of SET NULL.
    pub const SET_NULL: u8 = 3;
    /// That of SET DEFAULT.
    pub const SET_DEFAULT: u8 = 5;

    /// The key of this table as errors 1451 and 1452 show it.
    pub fn describe(&self, database: &CiName, table: &CiName) -> String {
        let quoted = |name: &CiName| crate::quote_identifier(name.as_str(), '`');
        format!(
            "{}.{}, {}",
            quoted(database),
            quoted(table),
            self.definition(Some(database.as_str()), ", ", &quoted)
        )
    }

    /// `CONSTRAINT ..`; the parent's database is named if it is not `database`.
    pub(crate) fn definition(
        &self,
        database: Option<&str>,
        separator: &str,
        quoted: &dyn Fn(&CiName) -> String,
    ) -> String {
        let names = |names: &[CiName]| names.iter().map(quoted).collect::<Vec<_>>().join(separator);
        let is_foreign = database.is_some_and(|database| !self.ref_schema.matches(database));
        let mut text = format!(
            "CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {}{} ({})",
            quoted(&self.name),
            names(&self.columns),
            if is_foreign { quoted(&self.ref_schema) + "." } else { String::new() },
            quoted(&self.ref_table),
            names(&self.ref_columns)
        );
        for (event, action) in [("DELETE", self.on_delete), ("UPDATE", self.on_update)] {
            if !reference_option(action).is_empty() {
                text += &format!(" ON {event} {}", reference_option(action));
            }
        }
        text
    }
}

/// The words of a foreign key's ON DELETE / ON UPDATE number, empty for none.
pub(crate) fn reference_option(number: u8) -> &'static str {
    match number {
        1 => "RESTRICT",
        2 => "CASCADE",
        3 => "SET NULL",
        4 => "NO ACTION",
        5 => "SET DEFAULT",
        _ => "",
    }
}

/// What makes a table a view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ViewInfo {
    /// UNDEFINED 0, MERGE 1, TEMPTABLE 2.
    #[serde(rename = "view_algorithm", default)]
    pub algorithm: u8,
    /// Who defined it.
    #[serde(rename = "view_definer", default)]
    pub definer: Definer,
    /// DEFINER 0, INVOKER 1.
    #[serde(rename = "view_security", default)]
    pub security: u8,
    /// Its SELECT as SQL text with all names qualified.
    #[serde(rename = "view_select")]
    pub select: String,
    /// WITH CHECK OPTION: none 0, CASCADED 1, LOCAL 2.
    #[serde(rename = "view_checkoption", default)]
    pub check_option: u8,
    /// The output names.
    #[serde(rename = "view_cols", deserialize_with = "null_as_empty", default)]
    pub columns: Vec<CiName>,
}

impl ViewInfo {
    /// `CASCADED` or `LOCAL`, if it has WITH CHECK OPTION.
    pub fn check_kind(&self) -> Option<&'static str> {
        ["CASCADED", "LOCAL"].get(usize::from(self.check_option).checked_sub(1)?).copied()
    }

    /// Whether rows that are written through it have to keep the conditions of all views below it.
    pub fn check_cascades(&self) -> bool {
        self.check_option == 1
    }
}

/// An account as views record it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Definer {
    /// User name.
    #[serde(rename = "Username", default)]
    pub user: String,
    /// Host pattern.
    #[serde(rename = "Hostname", default)]
    pub host: String,
}

/// How a table's rows are addressed.
#[derive(Clone, Debug, PartialEq)]
pub enum HandleKind<'a> {
    /// By an implicit 64-bit row id.
    RowId,
    /// By this integer primary key column.
    IntColumn(&'a ColumnInfo),
    /// By the encoded columns of this primary key.
    Common(&'a IndexInfo),
}

impl TableInfo {
    /// An empty public table with the default character set.
    pub fn new(id: TableId, name: impl Into<CiName>) -> Self {
        let collation = Charset::Utf8mb4.default_collation();
        TableInfo {
            id,
            name: name.into(),
            charset: collation.charset().name().to_owned(),
            collation: collation.name().to_owned(),
            columns: Vec::new(),
            indices: Vec::new(),
            foreign_keys: Vec::new(),
            checks: Vec::new(),
            triggers: Vec::new(),
            state: SchemaState::Public,
            pk_is_handle: false,
            is_common_handle: false,
            common_handle_version: 0,
            comment: String::new(),
            auto_inc_id: 0,
            auto_id_cache: 0,
            max_column_id: 0,
            max_index_id: 0,
            max_foreign_key_id: 0,
            update_ts: 0,
            shard_row_id_bits: 0,
            view: None,
            version: 5,
            writes_wait: false,
            partition: None,
            partition_change: None,
            change_log: None,
            caching: crate::Caching::Off,
            stored_as: None,
            row_ids_repeat: false,
            global_indexes_as: None,
            pre_split_regions: 0,
            ttl: None,
            sequence: None,
            placement_policy: None,
            virtual_kind: None,
        }
    }

    /// A table whose rows `kind` computes, with the given columns.
    pub fn new_virtual(
        id: TableId,
        name: impl Into<CiName>,
        kind: VirtualKind,
        columns: impl IntoIterator<Item = (&'static str, FieldType)>,
    ) -> Self {
        let mut table = TableInfo::new(id, name);
        for (name, field_type) in columns {
            table.add_column(name, field_type);
        }
        table.virtual_kind = Some(kind);
        table
    }

    /// Appends a public column with the next id and gives it back for further settings.
    pub fn add_column(&mut self, name: impl Into<CiName>, field_type: FieldType) -> &mut ColumnInfo {
        self.max_column_id += 1;
        let offset = self.columns.len();
        self.columns.push(ColumnInfo::new(ColumnId(self.max_column_id), name, offset, field_type));
        &mut self.columns[offset]
    }

    /// Appends a public index on whole columns, given by name, with the next id. Names that are no column are left out.
    pub fn add_index(&mut self, name: impl Into<CiName>, columns: &[&str]) -> &mut IndexInfo {
        self.max_index_id += 1;
        let columns: Vec<(&str, usize)> = columns
            .iter()
            .filter_map(|name| self.column(name).map(|column| (*name, column.offset)))
            .collect();
        self.indices.push(IndexInfo::new(IndexId(self.max_index_id), name, columns));
        self.indices.last_mut().expect("just pushed")
    }

    /// Where its rows and index entries are stored.
    pub fn physical_tables(&self) -> impl Iterator<Item = PhysicalTableId> + '_ {
        let whole = self.partition.is_none().then(|| self.whole());
        let partitions = self.partitions().iter();
        whole.into_iter().chain(partitions.map(|definition| definition.id))
    }

    /// The same, with the places of global indexes, of the copies of rows that are being moved, and of the change log.
    pub fn all_physical_tables(&self) -> BTreeSet<PhysicalTableId> {
        let copies = self.partition_change.iter().flat_map(|change| change.to.physical_tables());
        let global = self.has_global_index().then(|| self.global_place());
        self.physical_tables().chain(copies).chain(global).chain(self.change_log).collect()
    }

    /// In the order of their definition; none if the table is not partitioned.
    pub fn partitions(&self) -> &[crate::PartitionDefinition] {
        self.partition.as_ref().map_or(&[], |info| &info.definitions)
    }

    /// Whether some index has the entries of all partitions together.
    pub fn has_global_index(&self) -> bool {
        self.indices.iter().any(|index| index.global)
    }

    /// Where such entries are stored.
    pub fn global_place(&self) -> PhysicalTableId {
        self.global_indexes_as.unwrap_or(self.id.unpartitioned())
    }

    /// Where an index has the entries of the rows that are stored at `rows`.
    pub fn place_of_entries(&self, index: &IndexInfo, rows: PhysicalTableId) -> PhysicalTableId {
        if index.global { self.global_place() } else { rows }
    }

    /// Where a table without partitions is stored.
    pub fn whole(&self) -> PhysicalTableId {
        self.stored_as.unwrap_or(self.id.unpartitioned())
    }

    /// Stores the table elsewhere.
    pub fn set_storage(&mut self, storage: Storage) {
        match storage {
            Storage::Whole(id) => {
                self.partition = None;
                self.stored_as = Some(id).filter(|id| *id != self.id.unpartitioned());
            }
            Storage::Partitions(info) => {
                self.partition = Some(info);
                self.stored_as = None;
            }
        }
    }

    /// Whether this is a view.
    pub fn is_view(&self) -> bool {
        self.view.is_some()
    }

    /// Whether the rows are computed, not stored.
    pub fn is_virtual(&self) -> bool {
        self.virtual_kind.is_some()
    }

    /// The default collation of the table's columns.
    pub fn default_collation(&self) -> Collation {
        Collation::from_name(&self.collation)
            .or_else(|| Charset::from_name(&self.charset).map(Charset::default_collation))
            .unwrap_or_else(|| Charset::Utf8mb4.default_collation())
    }

    /// The columns queries see, in order.
    pub fn public_columns(&self) -> impl DoubleEndedIterator<Item = &ColumnInfo> + Clone {
        self.columns.iter().filter(|column| column.state.is_public() && !column.hidden)
    }

    /// The columns that `*`, and an INSERT without a list of columns, stand for.
    pub fn visible_columns(&self) -> impl DoubleEndedIterator<Item = &ColumnInfo> + Clone {
        self.public_columns().filter(|column| !column.invisible)
    }

    /// The columns inserts and updates write (public ones and those under online change).
    pub fn writable_columns(&self) -> impl DoubleEndedIterator<Item = &ColumnInfo> + Clone {
        self.columns.iter().filter(|column| column.state.is_writable())
    }

    /// The indexes queries may use, in order.
    pub fn public_indices(&self) -> impl DoubleEndedIterator<Item = &IndexInfo> + Clone {
        self.indices.iter().filter(|index| index.state.is_public())
    }

    /// Those of them that are sorted by the values of their columns.
    pub fn ordered_indices(&self) -> impl DoubleEndedIterator<Item = &IndexInfo> + Clone {
        self.public_indices().filter(|index| index.is_ordered())
    }

    /// The public vector indexes, each with its column and metric.
    pub fn vector_indexes(&self) -> impl Iterator<Item = (&IndexInfo, &ColumnInfo, Metric)> {
        self.public_indices().filter_map(|index| {
            let metric = index.vector_metric()?;
            Some((index, self.columns.get(index.columns.first()?.offset)?, metric))
        })
    }

    /// Whether a FULLTEXT index is on nothing but the clustered primary key, which it must not be.
    pub fn searches_handle(&self) -> bool {
        self.indices.iter().any(|index| index.fulltext.is_some() && index.of_words(self).is_none())
    }

    /// The column of this name, in any state.
    pub fn column(&self, name: &str) -> Option<&ColumnInfo> {
        self.columns.iter().find(|column| column.name.matches(name))
    }

    /// The column of this name if queries may see it.
    pub fn public_column(&self, name: &str) -> Option<&ColumnInfo> {
        self.public_columns().find(|column| column.name.matches(name))
    }

    /// The column with this id.
    pub fn column_by_id(&self, id: ColumnId) -> Option<&ColumnInfo> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// The index of this name, in any state.
    pub fn index(&self, name: &str) -> Option<&IndexInfo> {
        self.indices.iter().find(|index| index.name.matches(name))
    }

    /// The index with this id.
    pub fn index_by_id(&self, id: IndexId) -> Option<&IndexInfo> {
        self.indices.iter().find(|index| index.id == id)
    }

    /// The primary key as an index entry; absent for tables with [`pk_is_handle`](Self::pk_is_handle) or without one.
    pub fn primary_index(&self) -> Option<&IndexInfo> {
        self.indices.iter().find(|index| index.primary)
    }

    /// The integer column that is the handle.
    pub fn handle_column(&self) -> Option<&ColumnInfo> {
        if !self.pk_is_handle {
            return None;
        }
        self.columns.iter().find(|column| column.field_type.flags.contains(TypeFlags::PRI_KEY))
    }

    /// Whether the handle is a BIGINT UNSIGNED. Keys hold it as a signed number, so values from 2^63 on come first.
    pub fn has_wrapping_handle(&self) -> bool {
        let handle = self.handle_column().map(|column| &column.field_type);
        handle
            .is_some_and(|handle| handle.code == tidewater_types::TypeCode::LongLong && handle.is_unsigned())
    }

    /// How rows are addressed.
    pub fn handle(&self) -> HandleKind<'_> {
        if let Some(column) = self.handle_column() {
            return HandleKind::IntColumn(column);
        }
        match self.primary_index() {
            Some(index) if self.is_common_handle => HandleKind::Common(index),
            _ => HandleKind::RowId,
        }
    }

    /// Whether the entries of an index give the whole value of a column of the row's handle.
    pub fn entries_keep(&self, index: &IndexInfo, handle_column: &ColumnInfo) -> bool {
        index.entry_text() == EntryText::WithHandle
            || !index_value::needs_restoring(&handle_column.field_type)
            || index.columns.iter().any(|part| part.offset == handle_column.offset && !part.is_prefix())
    }

    /// Whether rows are stored under their primary key.
    pub fn is_clustered(&self) -> bool {
        self.pk_is_handle || self.is_common_handle
    }

    /// The columns of the primary key in key order, empty without one.
    pub fn primary_key_columns(&self) -> Vec<&ColumnInfo> {
        if let Some(column) = self.handle_column() {
            return vec![column];
        }
        self.primary_index().map_or_else(Vec::new, |index| {
            index.columns.iter().filter_map(|column| self.columns.get(column.offset)).collect()
        })
    }

    /// The AUTO_INCREMENT column.
    pub fn auto_increment_column(&self) -> Option<&ColumnInfo> {
        self.columns.iter().find(|column| column.is_auto_increment())
    }

    /// Whether AUTO_INCREMENT values and hidden row ids have a counter each, as TiDB does it for `AUTO_ID_CACHE 1`;
    /// other tables count both by that of the row ids.
    pub fn counts_apart(&self) -> bool {
        self.version >= 5 && self.auto_id_cache == 1
    }

    /// Sets each column's key flags (`PRI_KEY`, `UNIQUE_KEY`, `MULTIPLE_KEY`) from the public indexes, as MySQL sends
    /// them with results and shows them under `Key`: PRI for every column of the primary key, UNI for the column of a
    /// one-column unique index, MUL for the first column of any other. With `pk_is_handle` the primary key has no
    /// index entry, so its column keeps `PRI_KEY`.
    pub fn refresh_key_flags(&mut self) {
        let handle_id = self.handle_column().map(|column| column.id);
        let keys = TypeFlags::PRI_KEY | TypeFlags::UNIQUE_KEY | TypeFlags::MULTIPLE_KEY;
        for column in &mut self.columns {
            column.field_type.flags.remove(keys);
            if Some(column.id) == handle_id {
                column.field_type.flags.insert(TypeFlags::PRI_KEY | TypeFlags::NOT_NULL);
            }
        }
        for index in self.indices.iter().filter(|index| index.state.is_public()) {
            if index.primary {
                for part in &index.columns {
                    if let Some(column) = self.columns.get_mut(part.offset) {
                        column.field_type.flags.insert(TypeFlags::PRI_KEY | TypeFlags::NOT_NULL);
                    }
                }
                continue;
            }
            let Some(column) = index.columns.first().and_then(|part| self.columns.get_mut(part.offset))
            else {
                continue;
            };
            if index.unique && index.columns.len() == 1 {
                column.field_type.flags.insert(TypeFlags::UNIQUE_KEY);
            } else {
                column.field_type.flags.insert(TypeFlags::MULTIPLE_KEY);
            }
        }
    }

    /// Without a primary key, MySQL reports the first unique index of whole NOT NULL columns as one.
    fn is_in_implicit_primary_key(&self, column: &ColumnInfo) -> bool {
        if !column.field_type.is_not_null() || self.pk_is_handle || self.primary_index().is_some() {
            return false;
        }
        let is_eligible = |part: &crate::IndexColumn| {
            let column = self.columns.get(part.offset);
            column.is_some_and(|column| column.field_type.is_not_null() && !column.is_virtual_generated())
        };
        self.public_indices()
            .filter(|index| index.unique && index.condition.is_none() && !index.has_prefix_column())
            .find(|index| index.columns.iter().all(is_eligible))
            .is_some_and(|index| index.columns.iter().any(|part| part.offset == column.offset))
    }

    /// The word `SHOW COLUMNS` prints under `Key`.
    pub fn key_word(&self, column: &ColumnInfo) -> &'static str {
        let flags = column.field_type.flags;
        if flags.contains(TypeFlags::PRI_KEY) || self.is_in_implicit_primary_key(column) {
            "PRI"
        } else if flags.contains(TypeFlags::UNIQUE_KEY) {
            "UNI"
        } else if flags.contains(TypeFlags::MULTIPLE_KEY) {
            "MUL"
        } else {
            ""
        }
    }

    /// Makes every column's `offset` its position, and every index column's `offset` that of its column by name. What
    /// queries see stands first, and then what only indexes see.
    pub fn renumber(&mut self) {
        self.columns.sort_by_key(|column| match (column.state.is_public(), column.hidden) {
            (true, false) => 0,
            (true, true) => 1,
            (false, _) => 2,
        });
        for (offset, column) in self.columns.iter_mut().enumerate() {
            column.offset = offset;
        }
        for index in &mut self.indices {
            for part in &mut index.columns {
                if let Some(column) = self.columns.iter().find(|column| column.name == part.name) {
                    part.offset = column.offset;
                }
            }
        }
    }
}

/// Go writes an empty slice as `null`.
pub(crate) fn null_as_empty<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de>,
{
    Ok(Option::<Vec<T>>::deserialize(deserializer)?.unwrap_or_default())
}
