//! The quantities measured for each statement. Summaries, the slow log and profiles all derive from this list.

use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};

use crate::StatementRecord;

macro_rules! measures {
    (|$record:ident| $($(#[$doc:meta])* $measure:ident $name:literal = $value:expr,)*) => {
        /// A quantity measured for each statement. Times are in nanoseconds.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Measure {
            $($(#[$doc])* $measure,)*
        }

        impl Measure {
            pub(crate) const ALL: &[Self] = &[$(Self::$measure,)*];

            /// The attribute's name in the slow log.
            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$measure => $name,)*
                }
            }
        }

        impl Measures {
            pub(crate) fn of($record: &StatementRecord<'_>) -> Self {
                Self([$($value,)*])
            }

            /// Adds a statement to sums and maximums. Most of its measures are zero and touch neither.
            #[inline]
            pub(crate) fn accumulate($record: &StatementRecord<'_>, sum: &mut Self, max: &mut Self) {
                $(
                    let (measure, value) = (Measure::$measure, $value);
                    if value != 0 {
                        sum[measure] = sum[measure].wrapping_add(value);
                        max[measure] = max[measure].max(value);
                    }
                )*
            }
        }
    };
}

// Summary files store these by position, so new ones go at the end. Tools expect the first four in this order in
// the slow log.
measures! { |record|
    /// The whole statement.
    Latency "Query_time" = record.cost.total_nanos,
    /// Waiting for locks.
    LockWait "Lock_time" = record.usage.lock_wait_ns,
    /// Rows returned.
    RowsSent "Rows_sent" = record.cost.rows_sent,
    /// Rows read from tables and indexes.
    RowsExamined "Rows_examined" = record.usage.rows_examined,
    /// Parsing.
    Parse "Parse_time" = record.cost.parse_nanos,
    /// Planning.
    Plan "Compile_time" = record.cost.plan_nanos,
    /// All phases of the commit.
    Commit "Commit_time" = record.usage.prewrite_ns + record.usage.commit_ts_ns + record.usage.commit_ns,
    /// The first phase of the commit.
    Prewrite "Prewrite_time" = record.usage.prewrite_ns,
    /// Waiting for the commit timestamp.
    CommitTimestamp "Get_commit_ts_time" = record.usage.commit_ts_ns,
    /// Waiting for other timestamps.
    TimestampWait "Wait_ts_time" = record.usage.timestamp_wait_ns,
    /// CPU time on the SQL node.
    SqlCpu "Sql_cpu_time" = record.usage.sql_cpu_ns,
    /// CPU time on stores.
    StoreCpu "Store_cpu_time" = record.usage.store_cpu_ns,
    /// Requests to stores.
    Requests "Request_count" = record.usage.requests,
    /// The sum of their durations.
    RequestTime "Request_time" = record.usage.request_ns,
    /// Coprocessor requests.
    CopRequests "Num_cop_tasks" = record.usage.cop_requests,
    /// The sum of their durations.
    CopTime "Cop_time" = record.usage.cop_ns,
    /// The affected-row count.
    RowsAffected "Rows_affected" = record.cost.rows_affected,
    /// Keys read.
    KeysRead "Process_keys" = record.usage.keys_read,
    /// Keys committed.
    KeysWritten "Write_keys" = record.usage.keys_written,
    /// Bytes committed.
    BytesWritten "Write_size" = record.usage.bytes_written,
    /// Peak memory in bytes.
    Memory "Mem_max" = record.cost.memory_bytes,
    /// Bytes spilled to disk.
    SpillBytes "Disk_max" = record.usage.spill_bytes,
    /// 1 if the statement spilled.
    Spilled "Tmp_disk_tables" = u64::from(record.usage.spill_files > 0),
    /// 1 if the statement sorted and spilled.
    SortSpilled "Merge_passes" = u64::from(record.usage.spill_files > 0 && record.usage.sorted_rows > 0),
    /// Rows sorted.
    SortedRows "Sort_rows" = record.usage.sorted_rows,
    /// Pauses before retrying a request.
    Backoffs "Backoff_count" = record.usage.backoffs,
    /// Their duration.
    BackoffTime "Backoff_time" = record.usage.backoff_ns,
    /// Restarts of the statement.
    Retries "Exec_retry_count" = record.cost.retries,
    /// 1 if the statement failed.
    Errors "Errors" = u64::from(record.error.is_some()),
    /// Warnings and notes.
    Warnings "Warnings" = record.cost.warnings,
    /// 1 if the plan came from the cache.
    PlanFromCache "Plan_from_cache" = u64::from(record.plan_from_cache),
    /// 1 if a binding applied.
    PlanFromBinding "Plan_from_binding" = u64::from(record.plan_from_binding),
    /// Rows taken from column files.
    ColumnarRows "Columnar_rows" = record.usage.columnar_rows,
    /// Millionths of request units for reading and computing.
    ReadUnits "Request_unit_read" = record.usage.read_micro_units(),
    /// Millionths of request units for writing.
    WriteUnits "Request_unit_write" = record.usage.write_micro_units(),
    /// Waiting for the resource group.
    Throttled "Queued_rc_time" = record.usage.throttled_ns,
    /// Heap allocations through the allocator of the server programs.
    Allocations "Server_allocations" = record.usage.allocations,
    /// Lookups and seeks in a RocksDB engine of the same process.
    EngineReads "Local_engine_reads" = record.usage.engine_reads,
    /// Waiting for memory before the statement could begin.
    MemoryWait "Memory_wait_time" = record.usage.memory_wait_ns,
}

/// One value for each [`Measure`], which is the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measures(pub(crate) [u64; Measure::ALL.len()]);

// These traits cannot be derived for arrays of more than 32 elements.
impl Default for Measures {
    fn default() -> Self {
        Self([0; Measure::ALL.len()])
    }
}

impl Serialize for Measures {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0)
    }
}

impl<'de> Deserialize<'de> for Measures {
    /// Measures that an older file lacks are zero.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Vec::<u64>::deserialize(deserializer)?;
        Ok(Self(std::array::from_fn(|index| stored.get(index).copied().unwrap_or(0))))
    }
}

impl Measures {
    /// Returns the time that was not spent parsing, planning, waiting for locks or committing.
    pub fn execute_nanos(&self) -> u64 {
        let phases = [Measure::Parse, Measure::Plan, Measure::LockWait, Measure::Commit];
        phases.into_iter().fold(self[Measure::Latency], |rest, phase| rest.saturating_sub(self[phase]))
    }

    /// Returns the name and duration of each phase.
    pub fn phases(&self) -> [(&'static str, u64); 5] {
        [
            ("parsing", self[Measure::Parse]),
            ("optimizing", self[Measure::Plan]),
            ("executing", self.execute_nanos()),
            ("waiting for locks", self[Measure::LockWait]),
            ("committing", self[Measure::Commit]),
        ]
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(sum, value)| *sum = sum.wrapping_add(*value));
    }

    pub(crate) fn raise_to(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(max, value)| *max = (*max).max(*value));
    }
}

impl Index<Measure> for Measures {
    type Output = u64;

    fn index(&self, measure: Measure) -> &u64 {
        &self.0[measure as usize]
    }
}

impl IndexMut<Measure> for Measures {
    fn index_mut(&mut self, measure: Measure) -> &mut u64 {
        &mut self.0[measure as usize]
    }
}
