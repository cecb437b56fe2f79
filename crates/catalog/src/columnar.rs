//! The columnar replica of a table, which is stored in a record of its own.

use serde::{Deserialize, Serialize};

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
    /// Whether the server created the replica, and may drop it. Set only from cluster version 0.2 on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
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
            is_automatic: false,
        }
    }
}
