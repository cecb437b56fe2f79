//! The counters of a statement.

use std::time::Duration;

macro_rules! usage {
    ($($(#[$doc:meta])* $field:ident,)*) => {
        /// The resources that a statement has used. The times of concurrent requests are added up.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Usage {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl Usage {
            /// The increase over an earlier reading.
            #[must_use]
            pub fn since(&self, earlier: &Self) -> Self {
                Self { $($field: self.$field.saturating_sub(earlier.$field),)* }
            }
        }
    };
}

usage! {
    /// CPU time in the SQL layer, including parallel workers.
    sql_cpu_ns,
    /// CPU time of requests in the stores, without replication and background work.
    store_cpu_ns,
    /// The part of `store_cpu_ns` that other meters measured, usually in other processes.
    reported_cpu_ns,
    /// Requests to stores, including retries.
    requests,
    /// Time from sending these requests to their responses.
    request_ns,
    /// The coprocessor requests among `requests`.
    cop_requests,
    /// Their part of `request_ns`.
    cop_ns,
    /// Keys that stores found or scanned.
    keys_read,
    /// Rows read from tables and indexes. An index entry and its row count once.
    rows_examined,
    /// Rows that scans took from column files, including blocks that zone maps ruled out.
    columnar_rows,
    /// Keys locked before commit.
    keys_locked,
    /// Keys committed.
    keys_written,
    /// Bytes of the committed keys and values.
    bytes_written,
    /// Time spent waiting for row locks.
    lock_wait_ns,
    /// Pauses before retries.
    backoffs,
    /// Time in these pauses.
    backoff_ns,
    /// Time spent waiting for the rate or priority of a resource group.
    throttled_ns,
    /// Time spent waiting for memory before the statement could begin.
    memory_wait_ns,
    /// Time spent waiting for timestamps.
    timestamp_wait_ns,
    /// Time in the first, or only, phase of commits.
    prewrite_ns,
    /// The part of `timestamp_wait_ns` that was for commit timestamps.
    commit_ts_ns,
    /// Time in the second phase of commits.
    commit_ns,
    /// Temporary files created.
    spill_files,
    /// Bytes written to them.
    spill_bytes,
    /// Rows sorted on the SQL node.
    sorted_rows,
    /// Heap allocations in this process that its allocator has [counted](crate::count_allocation).
    allocations,
    /// Lookups and seeks in a RocksDB engine of this process.
    engine_reads,
}

impl Usage {
    /// Request units are counted in millionths.
    pub const MICROS_PER_UNIT: u64 = 1_000_000;

    /// The cost of reading and computing. One request unit is 2 requests, 1,000 keys or 3 ms of CPU time.
    #[inline]
    pub fn read_micro_units(&self) -> u64 {
        self.requests * (Self::MICROS_PER_UNIT / 2)
            + self.keys_read * (Self::MICROS_PER_UNIT / 1000)
            + (self.sql_cpu_ns + self.store_cpu_ns) / 3
    }

    /// The cost of committed writes. One request unit is 2 keys or 1 KiB.
    #[inline]
    pub fn write_micro_units(&self) -> u64 {
        self.keys_written * (Self::MICROS_PER_UNIT / 2)
            + self.bytes_written * (Self::MICROS_PER_UNIT / 64) / 16
    }
}

/// A statement's reads of one table or index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableRead {
    /// The ID of the table, not of a partition.
    pub table_id: i64,
    /// `None` if the rows were read directly.
    pub index_id: Option<i64>,
    /// The access method.
    pub kind: ReadKind,
    /// Keys looked up or ranges opened.
    pub seeks: u64,
    /// Rows or index entries read, before filtering.
    pub rows: u64,
}

impl TableRead {
    /// Creates a record from its fields.
    pub fn new(table_id: i64, index_id: Option<i64>, kind: ReadKind, seeks: u64, rows: u64) -> Self {
        Self { table_id, index_id, kind, seeks, rows }
    }
}

/// How a table or index is accessed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadKind {
    /// By unique keys.
    Point,
    /// By key ranges.
    Range,
    /// Without a key condition.
    FullScan,
}

/// Converts a duration to the unit of [`Usage`].
#[inline]
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
