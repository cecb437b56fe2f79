//! Partitions: parts of a table that are stored apart, each under an id of its own.

mod map;
mod text;

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use tidewater_codec::PhysicalTableId;
use tidewater_types::{ErrorCode, FieldType, SqlError, TypeFlags};

use crate::table::null_as_empty;
use crate::{CiName, SchemaState, TableInfo};

pub use map::PartitionMap;
pub use text::{PartitionValue, partition_value_text};

/// How a table is partitioned, as stored in its JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionInfo {
    /// What assigns rows to partitions.
    #[serde(rename = "type")]
    pub method: PartitionMethod,
    /// The expression of RANGE, LIST and HASH, as SQL text; empty where columns are named.
    #[serde(default)]
    pub expr: String,
    /// The columns of RANGE COLUMNS, LIST COLUMNS and KEY.
    #[serde(deserialize_with = "null_as_empty", default)]
    pub columns: Vec<CiName>,
    /// Always true (kept for TiDB's readers).
    #[serde(default)]
    pub enable: bool,
    /// KEY () was written: the columns are those of the primary key.
    #[serde(default)]
    pub is_empty_columns: bool,
    /// Whether the expression gives unsigned numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unsigned: bool,
    /// The partitions in order.
    #[serde(deserialize_with = "null_as_empty", default)]
    pub definitions: Vec<PartitionDefinition>,
    /// How many there are.
    #[serde(default)]
    pub num: u64,
    /// Made of the above when it is first asked for.
    #[serde(skip)]
    pub map: MapCell,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionDefinition {
    /// What its keys begin with.
    pub id: PhysicalTableId,
    /// Its name.
    pub name: CiName,
    /// VALUES LESS THAN, one literal for each column, or `MAXVALUE`.
    #[serde(deserialize_with = "null_as_empty", default)]
    pub less_than: Vec<String>,
    /// VALUES IN, one literal for each column; `DEFAULT` alone takes all that is in no other list.
    #[serde(deserialize_with = "null_as_empty", default)]
    pub in_values: Vec<Vec<String>>,
    /// Its comment.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// Its placement policy, if it does not follow its table's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement_policy: Option<CiName>,
    /// Whether it takes no rows yet: in the version between the one without it and the one with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_closed: bool,
}

/// What assigns rows to partitions; the numbers are TiDB's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub enum PartitionMethod {
    /// By upper bounds.
    Range = 1,
    /// By the remainder of a number.
    Hash = 2,
    /// By lists of values.
    List = 3,
    /// By the remainder of columns' hash.
    Key = 4,
}

/// Rows that are being moved to other partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionChange {
    /// How the table will be stored.
    pub to: Storage,
    /// How far the copies are: writers remove them, or write them too.
    pub state: SchemaState,
}

/// Where rows of a table are stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Storage {
    /// Together, under this id.
    Whole(PhysicalTableId),
    /// In partitions.
    Partitions(PartitionInfo),
}

impl PartitionInfo {
    /// Partitions that assign rows by an expression, without definitions yet.
    pub fn new(method: PartitionMethod, expr: String, columns: Vec<CiName>) -> Self {
        PartitionInfo {
            method,
            expr,
            columns,
            enable: true,
            is_empty_columns: false,
            is_unsigned: false,
            definitions: Vec::new(),
            num: 0,
            map: MapCell::default(),
        }
    }

    /// The position of a partition, by its name in any case.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.definitions.iter().position(|definition| definition.name.matches(name))
    }

    /// Takes other definitions.
    pub fn set_definitions(&mut self, definitions: Vec<PartitionDefinition>) {
        self.num = definitions.len() as u64;
        self.definitions = definitions;
        self.map = MapCell::default();
    }

    /// The types of the values that assign a row of `table`.
    pub fn value_types(&self, table: &TableInfo) -> Option<Vec<FieldType>> {
        if self.columns.is_empty() {
            return Some(vec![if self.is_unsigned { FieldType::uint() } else { FieldType::int() }]);
        }
        let types = self.columns.iter().map(|name| {
            let mut field_type = table.column(name.lower())?.field_type.clone();
            field_type.flags.remove(TypeFlags::NOT_NULL);
            Some(field_type)
        });
        types.collect()
    }

    /// What finds a row's partition; `None` if the description is damaged.
    pub fn map(&self, table: &TableInfo) -> Option<&Arc<PartitionMap>> {
        self.map.0.get_or_init(|| PartitionMap::new(self, table).map(Arc::new)).as_ref()
    }
}

impl TableInfo {
    /// The positions of the partitions that a statement names, in order.
    ///
    /// # Errors
    /// There is none of that name, or the table has none at all.
    pub fn named_partitions<'n>(
        &self,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<Vec<usize>, SqlError> {
        let mut positions = Vec::new();
        for name in names {
            let Some(info) = &self.partition else {
                return Err(SqlError::with(ErrorCode::PartitionClauseOnNonpartitioned, &[]));
            };
            let unknown = || SqlError::with(ErrorCode::UnknownPartition, &[&name, &self.name]);
            positions.push(info.position(name).ok_or_else(unknown)?);
        }
        positions.sort_unstable();
        positions.dedup();
        Ok(positions)
    }
}

impl PartitionDefinition {
    /// A partition whose id is the caller's to fill in.
    pub fn new(name: impl Into<CiName>) -> Self {
        PartitionDefinition {
            id: PhysicalTableId(0),
            name: name.into(),
            less_than: Vec::new(),
            in_values: Vec::new(),
            comment: String::new(),
            placement_policy: None,
            is_closed: false,
        }
    }

    /// Whether it takes the values that are in no other list.
    pub fn is_default(&self) -> bool {
        self.in_values.iter().any(|values| matches!(values.as_slice(), [value] if value == text::DEFAULT))
    }
}

impl Storage {
    /// Under which ids rows are stored.
    pub fn physical_tables(&self) -> impl Iterator<Item = PhysicalTableId> + '_ {
        let (whole, definitions) = match self {
            Storage::Whole(id) => (Some(*id), [].as_slice()),
            Storage::Partitions(info) => (None, info.definitions.as_slice()),
        };
        whole.into_iter().chain(definitions.iter().map(|definition| definition.id))
    }
}

impl PartitionMethod {
    /// The word of the PARTITION BY clause.
    pub fn name(self) -> &'static str {
        match self {
            PartitionMethod::Range => "RANGE",
            PartitionMethod::Hash => "HASH",
            PartitionMethod::List => "LIST",
            PartitionMethod::Key => "KEY",
        }
    }

    /// Whether partitions are told apart by a number only: HASH and KEY.
    pub fn is_numbered(self) -> bool {
        matches!(self, PartitionMethod::Hash | PartitionMethod::Key)
    }
}

impl TryFrom<u8> for PartitionMethod {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, String> {
        Ok(match number {
            1 => PartitionMethod::Range,
            2 => PartitionMethod::Hash,
            3 => PartitionMethod::List,
            4 => PartitionMethod::Key,
            other => return Err(format!("unknown partitioning type {other}")),
        })
    }
}

impl From<PartitionMethod> for u8 {
    fn from(method: PartitionMethod) -> u8 {
        method as u8
    }
}

/// Holds the [`PartitionMap`] of a description that does not change any more. A copy, which may be changed, begins
/// without one.
#[derive(Default)]
pub struct MapCell(OnceLock<Option<Arc<PartitionMap>>>);

impl Clone for MapCell {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for MapCell {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for MapCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MapCell")
    }
}
