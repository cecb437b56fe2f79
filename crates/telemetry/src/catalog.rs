//! The description of every metric. The reference page, the `# HELP` lines and `metrics_schema` derive from it.
//!
//! Crates emit metrics through the `metrics` macros. A system test compares those calls with this table.

/// All metrics, sorted by name.
#[rustfmt::skip]
pub static METRICS: &[Metric] = &[
    counter("tidewater_distsql_result_cache_total", &["outcome"], "Lookups in the cache of coprocessor results."),
    gauge("tidewater_kv_column_cache_bytes", &[], "Memory used by the column cache."),
    counter("tidewater_kv_column_cache_rows_total", &[], "Rows served from the column cache."),
    histogram("tidewater_kv_command_duration_seconds", &["command"], "Time to execute a store command."),
    counter("tidewater_kv_command_total", &["command"], "Commands received by the store."),
    counter("tidewater_kv_consistency_checks_total", &[], "Comparisons of a region's replicas."),
    counter("tidewater_kv_consistency_mismatches_total", &[], "Replica comparisons that found a difference."),
    counter("tidewater_kv_consistency_undecided_total", &[], "Replica differences without a majority."),
    counter("tidewater_kv_coprocessor_cache_hit_total", &[],
        "Coprocessor requests whose cached result was still valid."),
    counter("tidewater_kv_damaged_replicas_total", &[], "Replicas taken out of service because of damage."),
    counter("tidewater_kv_follower_reads_total", &[], "Reads served by a follower."),
    counter("tidewater_kv_gc_versions_deleted_total", &[], "Old versions deleted by garbage collection."),
    counter("tidewater_kv_raw_expired_total", &[], "Raw keys deleted after their time to live."),
    counter("tidewater_kv_region_merge_total", &[], "Region merges."),
    counter("tidewater_kv_region_move_total", &[], "Unreplicated regions moved to another store."),
    counter("tidewater_kv_region_split_by_load_total", &[], "Region splits caused by load."),
    counter("tidewater_kv_region_split_total", &[], "Region splits."),
    histogram("tidewater_kv_write_group_batches", &[], "Write batches in one group commit."),
    gauge("tidewater_process_cpu_cores", &[], "CPU cores available to the process."),
    counter("tidewater_process_cpu_microseconds_total", &[], "User and system CPU time."),
    gauge("tidewater_process_disk_available_bytes", &[], "Available space on the file system of the data directory."),
    gauge("tidewater_process_disk_used_bytes", &[], "Used space on the file system of the data directory."),
    gauge("tidewater_process_max_fds", &[], "Limit on open file descriptors."),
    gauge("tidewater_process_memory_limit_bytes", &[], "Memory of the machine or container."),
    gauge("tidewater_process_open_fds", &[], "Open file descriptors."),
    gauge("tidewater_process_resident_memory_bytes", &[], "Resident memory."),
    gauge("tidewater_process_start_time_seconds", &[], "Start time of the process since the Unix epoch."),
    gauge("tidewater_process_threads", &[], "Operating system threads."),
    counter("tidewater_raft_entries_appended_total", &[], "Entries appended to the Raft log."),
    histogram("tidewater_raft_log_jobs_per_write", &[], "Requests combined into one Raft log write."),
    counter("tidewater_raft_log_syncs_total", &[], "Raft log writes that were flushed to disk."),
    counter("tidewater_raft_log_writes_total", &[], "Raft log writes."),
    counter("tidewater_raft_snapshot_bytes_sent_total", &[], "Bytes of snapshots sent to other replicas."),
    counter("tidewater_raft_snapshot_pieces_damaged_total", &[], "Snapshot pieces received with a wrong checksum."),
    counter("tidewater_raft_snapshot_pieces_resent_total", &[], "Snapshot pieces that were sent again."),
    histogram("tidewater_server_command_seconds", &["command"], "Time to execute a MySQL protocol command."),
    gauge("tidewater_server_connections", &[], "Open client connections."),
    counter("tidewater_server_errors_total", &[], "Errors returned to logged-in clients."),
    counter("tidewater_server_failed_logins_total", &[], "Connections that ended before a successful login."),
    gauge("tidewater_server_max_connections", &[], "The connection limit when the last client connected."),
    counter("tidewater_server_refused_connections_total", &[], "Connections refused because of max_connections."),
    counter("tidewater_statement_cpu_microseconds_total", &["component"],
        "CPU time of statements on SQL nodes and stores."),
    histogram("tidewater_statement_duration_seconds", &["type"], "Statement latency."),
    counter("tidewater_statement_errors_total", &["code"], "Failed statements by MySQL error number."),
    counter("tidewater_statement_log_dropped_total", &["log"],
        "Slow or general log entries that could not be written."),
    counter("tidewater_statement_phase_microseconds_total", &["phase"], "Statement time by phase."),
    counter("tidewater_statement_rows_total", &["kind"], "Rows sent, affected and examined."),
    counter("tidewater_statement_slow_total", &[], "Statements that exceeded the slow log threshold."),
    counter("tidewater_statement_summary_evictions_total", &[],
        "Statement summaries evicted to stay within the limits."),
    counter("tidewater_txn_async_commit_fallbacks_total", &[], "Asynchronous commits that fell back to two phases."),
    counter("tidewater_txn_async_commits_settled_total", &[], "Asynchronous commits resolved by another transaction."),
    counter("tidewater_txn_backoff_total", &[], "Pauses before retrying a request."),
    counter("tidewater_txn_locks_met_total", &[], "Locks of other transactions that had to be resolved."),
    counter("tidewater_txn_region_errors_total", &[], "Requests that a store rejected with a region error."),
];

/// The [layers](Metric::layer) of a SQL node.
pub const SQL_LAYERS: &[&str] = &["server", "statement", "executor", "distsql", "txn", "ddl"];

/// The description of a metric.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Metric {
    /// The Prometheus name, `tidewater_<layer>_<subject>`.
    pub name: &'static str,
    /// The type.
    pub kind: MetricKind,
    /// The label names.
    pub labels: &'static [&'static str],
    /// What it measures.
    pub help: &'static str,
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MetricKind {
    /// A total that only grows.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of observations.
    Histogram,
}

impl Metric {
    /// The component that emits it, such as `raft`.
    pub fn layer(&self) -> &'static str {
        self.name.split('_').nth(1).unwrap_or_default()
    }

    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        METRICS.binary_search_by(|metric| metric.name.cmp(name)).ok().map(|index| &METRICS[index])
    }

    pub(crate) fn describe(&self) {
        match self.kind {
            MetricKind::Counter => metrics::describe_counter!(self.name, self.help),
            MetricKind::Gauge => metrics::describe_gauge!(self.name, self.help),
            MetricKind::Histogram => metrics::describe_histogram!(self.name, self.help),
        }
    }

    pub(crate) fn register(&self) {
        if self.kind == MetricKind::Counter && self.labels.is_empty() {
            metrics::counter!(self.name).increment(0);
        }
    }
}

impl MetricKind {
    /// The name that Prometheus uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

const fn counter(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: MetricKind::Counter, labels, help }
}

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: MetricKind::Gauge, labels, help }
}

const fn histogram(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: MetricKind::Histogram, labels, help }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_only_counters_end_in_total() {
        assert!(METRICS.is_sorted_by(|left, right| left.name < right.name));
        for metric in METRICS {
            assert_eq!(
                metric.name.ends_with("_total"),
                metric.kind == MetricKind::Counter,
                "{}",
                metric.name
            );
        }
    }
}
