//! The protocol between SQL nodes and the columnar replicas of a store.
//!
//! A [`Request`] travels as the `data` of a coprocessor request of type [`Request::TYPE`], which needs no region. The
//! store returns a [`Response`] in `data`, or a message in `other_error`. Scans are ordinary DAG requests with flags.

use prost::Message;
use tidewater_proto::{coprocessor::KeyRange, tipb};

/// In `DagRequest::flags`: read column files where they can serve the snapshot, and return [`ScanCounts`].
pub const FLAG_COLUMNAR: u64 = 1 << 48;
/// In `DagRequest::flags`: changed rows may follow the other rows of their file. Pages still end at a key.
pub const FLAG_ANY_ORDER: u64 = 1 << 49;
/// The bits of `DagRequest::flags` from this one up hold the width of a vector index search; 0 asks for exact results.
pub const SEARCH_WIDTH_SHIFT: u32 = 50;

/// A control request. All parts are optional and idempotent.
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    /// Replaces the store's declaration, unless that has a higher version.
    #[prost(message, optional, tag = "1")]
    pub declaration: Option<Declaration>,
    /// Physical tables whose changed rows are to be merged into their files. See [`TableStatus::is_compacting`].
    #[prost(int64, repeated, tag = "2")]
    pub compact: Vec<i64>,
    /// Physical tables for [`Response::required_bytes`].
    #[prost(int64, repeated, tag = "3")]
    pub estimate: Vec<i64>,
    /// Asks only for the [`Response::block_starts`] within a range. The other parts are then ignored.
    #[prost(message, optional, tag = "4")]
    pub blocks_in: Option<KeyRange>,
}

impl Request {
    /// The coprocessor request type.
    pub const TYPE: i64 = 1200;
}

/// All tables that have column files on a store. The store persists it, and deletes the files of other tables.
#[derive(Clone, PartialEq, Message)]
pub struct Declaration {
    /// Orders the declarations of different SQL nodes.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// One entry for each table or partition.
    #[prost(message, repeated, tag = "2")]
    pub tables: Vec<TableSpec>,
}

/// The contents of a physical table's files.
#[derive(Clone, PartialEq, Message)]
pub struct TableSpec {
    /// A scan of all stored columns, as a session in UTC would send it, with the ID of the physical table.
    #[prost(message, required, tag = "1")]
    pub scan: tipb::TableScan,
    /// The indexes to build for each file.
    #[prost(message, repeated, tag = "2")]
    pub vector_indexes: Vec<VectorIndexSpec>,
}

/// A vector index.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VectorIndexSpec {
    /// The indexed column.
    #[prost(int64, tag = "1")]
    pub column_id: i64,
    /// The name of the distance function, such as `vec_l2_distance`.
    #[prost(string, tag = "2")]
    pub distance: String,
    /// The length of the column's vectors.
    #[prost(uint32, tag = "3")]
    pub dimensions: u32,
}

/// The state of a store after a [`Request`].
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    /// The version of the declaration in force.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The declared tables.
    #[prost(message, repeated, tag = "2")]
    pub tables: Vec<TableStatus>,
    /// Free disk space above the store's reserve, if known.
    #[prost(uint64, optional, tag = "3")]
    pub available_bytes: Option<u64>,
    /// An estimate of the additional space that the files of [`Request::estimate`] need, from this store's rows.
    #[prost(uint64, tag = "4")]
    pub required_bytes: u64,
    /// The first keys of the blocks, in ascending order, or an even sample of them if they are very many.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub block_starts: Vec<Vec<u8>>,
}

/// The files of a physical table on one store.
#[derive(Clone, PartialEq, Message)]
pub struct TableStatus {
    /// The physical table.
    #[prost(int64, tag = "1")]
    pub table_id: i64,
    /// The maximal key ranges whose files have all declared columns and indexes, in ascending order.
    #[prost(message, repeated, tag = "2")]
    pub ready: Vec<KeyRange>,
    /// The estimated share of this store's rows that are in `ready`. It is 1 only if all are.
    #[prost(double, tag = "3")]
    pub progress: f64,
    /// The number of files.
    #[prost(uint64, tag = "4")]
    pub files: u64,
    /// Their size.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// Their rows.
    #[prost(uint64, tag = "6")]
    pub rows: u64,
    /// Row versions committed since the files were built.
    #[prost(uint64, tag = "7")]
    pub delta_rows: u64,
    /// Whether a requested compaction is unfinished.
    #[prost(bool, tag = "8")]
    pub is_compacting: bool,
    /// Why the most recent build failed; empty after a success. Builds are retried.
    #[prost(string, tag = "9")]
    pub last_error: String,
    /// The declared vector indexes.
    #[prost(message, repeated, tag = "15")]
    pub vector_indexes: Vec<VectorIndexStatus>,
}

/// How far a vector index has been built on one store.
#[derive(Clone, PartialEq, Message)]
pub struct VectorIndexStatus {
    /// The index.
    #[prost(message, required, tag = "1")]
    pub index: VectorIndexSpec,
    /// The rows of the files that have it.
    #[prost(uint64, tag = "2")]
    pub rows: u64,
}

/// Where a columnar scan found its rows, before filtering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanCounts {
    /// Rows of column files, including those of skipped blocks.
    pub file_rows: u64,
    /// Rows that have changed since their file was built.
    pub delta_rows: u64,
    /// Rows from the row store, because no file could serve them.
    pub fallback_rows: u64,
    /// Blocks that zone maps ruled out.
    pub skipped_blocks: u64,
    /// Searches of the vector index of a file.
    pub index_searches: u64,
}

impl ScanCounts {
    /// The counts as additional execution summaries of a response.
    pub fn summaries(mut self) -> Vec<tipb::ExecutorExecutionSummary> {
        let summary = |(name, count): (&str, &mut u64)| tipb::ExecutorExecutionSummary {
            executor_id: name.to_owned(),
            num_produced_rows: *count,
            ..Default::default()
        };
        self.named().into_iter().filter(|(_, count)| **count > 0).map(summary).collect()
    }

    /// Adds one of [`Self::summaries`]. Other summaries are ignored.
    pub fn add_summary(&mut self, summary: &tipb::ExecutorExecutionSummary) {
        if let Some((_, count)) = self.named().into_iter().find(|(name, _)| *name == summary.executor_id) {
            *count = count.saturating_add(summary.num_produced_rows);
        }
    }

    fn named(&mut self) -> [(&'static str, &mut u64); 5] {
        [
            ("columnar.file_rows", &mut self.file_rows),
            ("columnar.delta_rows", &mut self.delta_rows),
            ("columnar.fallback_rows", &mut self.fallback_rows),
            ("columnar.skipped_blocks", &mut self.skipped_blocks),
            ("columnar.index_searches", &mut self.index_searches),
        ]
    }
}
