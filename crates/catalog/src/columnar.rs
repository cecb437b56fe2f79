//! The columnar replica of a table, which is stored in a record of its own.

use serde::{Deserialize, Serialize};
use tidewater_codec::ColumnId;

use crate::CiName;

/// What `SET TIFLASH REPLICA` requested, and the part of its state that plans depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ColumnarReplica {
    /// The number of copies; at least 1.
    pub count: u64,
    /// The store labels across whose values the copies are spread.
    pub location_labels: Vec<String>,
    /// Whether the first build has completed. It stays set, because a store serves any range without files from rows.
    pub available: bool,
    /// The number of stores that can serve columnar reads; at least 1.
    pub store_count: usize,
    /// Whether the copies are learners on dedicated stores, rather than the ordinary replicas.
    pub on_learners: bool,
    /// The vector indexes that are built with the column files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vector_indexes: Vec<VectorIndexInfo>,
}

impl ColumnarReplica {
    /// Describes a replica that has not been built yet.
    pub fn new(count: u64) -> Self {
        Self {
            count,
            location_labels: Vec::new(),
            available: false,
            store_count: 1,
            on_learners: false,
            vector_indexes: Vec::new(),
        }
    }
}

/// An index for nearest-neighbor search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VectorIndexInfo {
    /// The name, unique among the indexes of the table.
    pub name: CiName,
    /// The indexed column.
    pub column: ColumnId,
    /// The distance that the index orders by.
    pub metric: VectorMetric,
    /// The comment.
    pub comment: String,
}

impl VectorIndexInfo {
    /// Describes an index without a comment.
    pub fn new(name: CiName, column: ColumnId, metric: VectorMetric) -> Self {
        Self { name, column, metric, comment: String::new() }
    }
}

/// The distance function of a vector index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum VectorMetric {
    /// `VEC_L2_DISTANCE`.
    L2,
    /// `VEC_COSINE_DISTANCE`.
    Cosine,
}
