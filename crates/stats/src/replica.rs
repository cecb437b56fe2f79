//! What the planner knows about the columnar replica of a table.

use tidewater_codec::ColumnId;

/// The state of a columnar replica that has been requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ColumnarReplica {
    /// Whether queries may read it.
    pub is_available: bool,
    /// The number of rows in one copy, if known. It is used for tables without statistics.
    pub rows: Option<u64>,
    /// The vector indexes on its files.
    pub vector_indexes: Vec<VectorIndexDescription>,
}

/// An index for approximate nearest-neighbor search.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VectorIndexDescription {
    /// The name of the index.
    pub name: String,
    /// The indexed column.
    pub column: ColumnId,
    /// The lower-case name of the distance function.
    pub function: &'static str,
}

impl VectorIndexDescription {
    /// Describes an index on `function(column, ..)`.
    pub fn new(name: &str, column: ColumnId, function: &'static str) -> Self {
        Self { name: name.to_owned(), column, function }
    }
}
