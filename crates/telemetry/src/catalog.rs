//! The description of every metric. The reference page, the `# HELP` lines and `metrics_schema` derive from it.
//!
//! Crates emit metrics through the `metrics` macros. A system test compares those calls with this table.

/// All metrics, sorted by name.
#[rustfmt::skip]
pub static METRICS: &[Metric] = &[
    histogram("tidewater_analyze_job_seconds", &[], "Time to analyze one table."),
    counter("tidewater_analyze_jobs_total", &["type", "result"], "Tables analyzed, automatically or manually."),
    counter("tidewater_analyze_rows_total", &[], "Rows scanned by ANALYZE."),
    counter("tidewater_backup_log_bytes_total", &[], "Bytes of keys and values written by log backup."),
    counter("tidewater_backup_log_errors_total", &[], "Failed flushes and checks of log backup."),
    gauge("tidewater_backup_log_lag_seconds", &[], "Age of the latest restorable time, on the DDL owner."),
    gauge("tidewater_binlog_consumers", &[], "Connections that read the binary log from this node."),
    counter("tidewater_binlog_errors_total", &[], "Failed attempts to write the binary log."),
    gauge("tidewater_binlog_lag_seconds", &[], "Age of the binary log's resolved timestamp, on its writer."),
    gauge("tidewater_binlog_stored_bytes", &[], "Size of the binary log at this node's last retention check."),
    counter("tidewater_binlog_transactions_total", &[], "Transactions written to the binary log."),
    counter("tidewater_binlog_written_bytes_total", &[], "Bytes written to the binary log."),
    counter("tidewater_ddl_backfill_rows_total", &[], "Rows processed by backfills and table rebuilds."),
    histogram("tidewater_ddl_job_seconds", &[], "Time of a DDL job, including metadata lock waits."),
    counter("tidewater_ddl_jobs_total", &["type", "result"], "DDL jobs that this node finished."),
    gauge("tidewater_ddl_running_jobs", &[], "DDL jobs that this node is executing."),
    histogram("tidewater_distsql_request_duration_seconds", &[], "Latency of coprocessor requests."),
    counter("tidewater_distsql_result_cache_total", &["outcome"], "Lookups in the cache of coprocessor results."),
    counter("tidewater_distsql_scanned_keys_total", &[], "Keys scanned by coprocessor requests."),
    counter("tidewater_executor_spill_bytes_total", &[], "Bytes that operators spilled to disk."),
    counter("tidewater_executor_spill_files_total", &[], "Spill files created."),
    counter("tidewater_gc_ranges_destroyed_total", &[], "Key ranges of dropped tables and indexes removed."),
    histogram("tidewater_gc_round_seconds", &[], "Time of a garbage collection round."),
    counter("tidewater_gc_rounds_total", &["result"], "Garbage collection rounds."),
    gauge("tidewater_gc_safe_point_timestamp_seconds", &[], "The GC safe point after this node's last round."),
    counter("tidewater_kv_busy_reads_total", &[], "Range reads rejected for lack of memory."),
    counter("tidewater_kv_change_feed_scans_total", &[], "Pages of the change feed that needed a region scan."),
    gauge("tidewater_kv_column_cache_bytes", &[], "Memory used by the column cache."),
    counter("tidewater_kv_column_cache_rows_total", &[], "Rows served from the column cache."),
    histogram("tidewater_kv_columnar_build_duration_seconds", &[], "Time to build or replace a column file."),
    counter("tidewater_kv_columnar_build_failures_total", &[], "Failed builds of column files."),
    counter("tidewater_kv_columnar_damaged_files_total", &[], "Column files found damaged or missing."),
    gauge("tidewater_kv_columnar_delta_bytes", &[], "Memory used by rows changed since their column file was built."),
    gauge("tidewater_kv_columnar_delta_rows", &[], "Row versions committed since their column file was built."),
    gauge("tidewater_kv_columnar_file_bytes", &[], "Size of the column files."),
    gauge("tidewater_kv_columnar_files", &[], "Column files in use."),
    counter("tidewater_kv_columnar_invalidated_files_total", &["reason"], "Column files that became unusable."),
    counter("tidewater_kv_columnar_rows_total", &["source"], "Rows of columnar scans: from a file, a delta or rows."),
    counter("tidewater_kv_columnar_skipped_blocks_total", &[], "Blocks of column files skipped by zone maps."),
    histogram("tidewater_kv_command_duration_seconds", &["command"], "Time to execute a store command."),
    counter("tidewater_kv_command_total", &["command"], "Commands received by the store."),
    counter("tidewater_kv_consistency_checks_total", &[], "Comparisons of a region's replicas."),
    counter("tidewater_kv_consistency_mismatches_total", &[], "Replica comparisons that found a difference."),
    counter("tidewater_kv_consistency_undecided_total", &[], "Replica differences without a majority."),
    counter("tidewater_kv_coprocessor_cache_hit_total", &[],
        "Coprocessor requests whose cached result was still valid."),
    counter("tidewater_kv_damaged_replicas_total", &[], "Replicas taken out of service because of damage."),
    counter("tidewater_kv_deadlocks_total", &[], "Deadlocks detected."),
    gauge("tidewater_kv_disk_available_bytes", &[], "Available space on the store's disk."),
    gauge("tidewater_kv_disk_capacity_bytes", &[], "Size of the store's disk."),
    gauge("tidewater_kv_disk_full", &[], "1 while free space is below the reserve."),
    gauge("tidewater_kv_engine_block_cache_bytes", &[], "Memory used by the RocksDB block cache."),
    gauge("tidewater_kv_engine_level0_files", &["cf"], "RocksDB files in level 0."),
    gauge("tidewater_kv_engine_memtable_bytes", &["cf"], "Memory used by RocksDB memtables."),
    gauge("tidewater_kv_engine_pending_compaction_bytes", &["cf"], "Estimated bytes awaiting compaction."),
    gauge("tidewater_kv_engine_sst_bytes", &["cf"], "Size of live RocksDB table files."),
    gauge("tidewater_kv_engine_write_stopped", &[], "1 while RocksDB has stopped writes."),
    counter("tidewater_kv_follower_reads_total", &[], "Reads served by a follower."),
    histogram("tidewater_kv_gc_duration_seconds", &[], "Time to collect the garbage of one region."),
    counter("tidewater_kv_gc_rounds_total", &["result"], "Garbage collection rounds of a store."),
    counter("tidewater_kv_gc_versions_deleted_total", &[], "Old versions deleted by garbage collection."),
    histogram("tidewater_kv_latch_wait_duration_seconds", &[], "Waits for another command on the same key."),
    gauge("tidewater_kv_leader_regions", &[], "Regions that the store leads."),
    histogram("tidewater_kv_lock_wait_duration_seconds", &[], "Waits for row locks."),
    gauge("tidewater_kv_lock_waiters", &[], "Requests waiting for a row lock."),
    counter("tidewater_kv_raw_expired_total", &[], "Raw keys deleted after their time to live."),
    gauge("tidewater_kv_read_only", &[], "1 while the store cannot write."),
    counter("tidewater_kv_region_merge_total", &[], "Region merges."),
    counter("tidewater_kv_region_move_total", &[], "Unreplicated regions moved to another store."),
    counter("tidewater_kv_region_split_by_load_total", &[], "Region splits caused by load."),
    counter("tidewater_kv_region_split_total", &[], "Region splits."),
    gauge("tidewater_kv_replicas", &[], "Region replicas on the store."),
    gauge("tidewater_kv_row_cache_bytes", &[], "Memory used by the row cache."),
    counter("tidewater_kv_row_cache_total", &["outcome"], "Lookups in the row cache."),
    gauge("tidewater_kv_slow_score", &[], "The store's slowness, from 1 (healthy) to 100."),
    histogram("tidewater_kv_write_duration_seconds", &[], "Time to write a command's changes, including replication."),
    histogram("tidewater_kv_write_group_batches", &[], "Write batches in one group commit."),
    counter("tidewater_mpp_exchange_bytes_total", &["type"], "Bytes that MPP tasks sent to other processes."),
    counter("tidewater_mpp_fallbacks_total", &[], "MPP plans that ran on the SQL node instead of the stores."),
    counter("tidewater_mpp_queries_total", &[], "MPP queries dispatched, including retries."),
    histogram("tidewater_mpp_query_duration_seconds", &[], "Time from the dispatch of an MPP query to its end."),
    counter("tidewater_mpp_retries_total", &[], "MPP queries retried after a store failed."),
    counter("tidewater_mpp_tasks_total", &[], "MPP tasks that the store started."),
    counter("tidewater_otlp_spans_total", &["outcome"], "Spans exported to the collector, or dropped."),
    gauge("tidewater_pd_cluster_healthy", &[], "1 if the last survey found no problem, as in `tidewater ctl status`."),
    gauge("tidewater_pd_down_members", &[], "PD members that did not respond in the last survey."),
    gauge("tidewater_pd_down_stores", &[], "Stores that did not respond in the last survey and are not tombstones."),
    counter("tidewater_pd_gather_moves_total", &["reason"],
        "Moves that `gather-leader-scheduler` started: `clients`, `replica`, `busy`, or `timestamps` for PD's leader."),
    gauge("tidewater_pd_gathered_regions", &[], "Regions whose leaders `gather-leader-scheduler` places."),
    gauge("tidewater_pd_gc_safe_point_timestamp_seconds", &[], "The cluster's GC safe point."),
    gauge("tidewater_pd_has_leader", &[], "1 while this PD member is the leader or can reach it; NaN after its removal."),
    gauge("tidewater_pd_heartbeat_timestamp_seconds", &[],
        "Time of the last store heartbeat; recent only on the leader."),
    counter("tidewater_pd_operators_total", &["kind", "result"], "Finished scheduling operators."),
    gauge("tidewater_pd_regions", &[], "Regions in the cluster."),
    gauge("tidewater_pd_status_timestamp_seconds", &[], "Time of the last survey; 0 on members that do not lead."),
    gauge("tidewater_pd_store_leaders", &["store"], "Region leaders by store."),
    gauge("tidewater_pd_store_regions", &["store"], "Region replicas by store."),
    gauge("tidewater_pd_store_releases", &[], "Distinct releases that the stores run."),
    gauge("tidewater_pd_stores", &["state"], "Stores that are up, disconnected, down, offline or tombstones."),
    counter("tidewater_pd_timestamps_total", &[], "Timestamps issued."),
    gauge("tidewater_pd_unavailable_regions", &[], "Regions without a leader or a majority."),
    gauge("tidewater_pd_under_replicated_regions", &[], "Available regions with too few up-to-date voters."),
    gauge("tidewater_pd_unknown_regions", &[], "Regions whose state no leader has confirmed."),
    gauge("tidewater_pd_unsafe_to_stop", &[],
        "Stores and PD members that cannot be stopped without losing a majority."),
    counter("tidewater_plan_binding_hits_total", &[], "Statements that matched a plan binding."),
    counter("tidewater_plan_cache_lookups_total", &["result"], "Lookups in the plan cache."),
    counter("tidewater_plan_optimizations_total", &[], "Runs of the optimizer."),
    counter("tidewater_plan_regressions_undone_total", &[], "Plans reverted after a regression."),
    gauge("tidewater_process_cpu_cores", &[], "CPU cores available to the process."),
    counter("tidewater_process_cpu_microseconds_total", &[], "User and system CPU time."),
    gauge("tidewater_process_disk_available_bytes", &[], "Available space on the file system of the data directory."),
    gauge("tidewater_process_disk_used_bytes", &[], "Used space on the file system of the data directory."),
    gauge("tidewater_process_max_fds", &[], "Limit on open file descriptors."),
    gauge("tidewater_process_memory_bytes", &["class", "consumer"], "Resident anonymous memory by consumer."),
    gauge("tidewater_process_memory_limit_bytes", &[], "The memory limit of the process."),
    gauge("tidewater_process_memory_pressure", &[], "0 none, 1 caches shrink, 2 spill, 3 queue, 4 cancel."),
    gauge("tidewater_process_open_fds", &[], "Open file descriptors."),
    gauge("tidewater_process_resident_memory_bytes", &[], "Resident memory."),
    gauge("tidewater_process_start_time_seconds", &[], "Start time of the process since the Unix epoch."),
    gauge("tidewater_process_threads", &[], "Operating system threads."),
    counter("tidewater_raft_append_failures_total", &[], "Failed attempts to send log entries to a replica."),
    counter("tidewater_raft_appends_reordered_total", &[], "Appends that overtook their predecessor and were resent."),
    counter("tidewater_raft_entries_appended_total", &[], "Entries appended to the Raft log."),
    counter("tidewater_raft_leader_changes_total", &[], "Leader changes seen by the replicas of this process."),
    histogram("tidewater_raft_log_jobs_per_write", &[], "Requests combined into one Raft log write."),
    histogram("tidewater_raft_log_sync_duration_seconds", &[], "Time to flush the Raft log to disk."),
    counter("tidewater_raft_log_syncs_total", &[], "Raft log writes that were flushed to disk."),
    counter("tidewater_raft_log_writes_total", &[], "Raft log writes."),
    counter("tidewater_raft_snapshot_bytes_sent_total", &[], "Bytes of snapshots sent to other replicas."),
    counter("tidewater_raft_snapshot_pieces_damaged_total", &[], "Snapshot pieces received with a wrong checksum."),
    counter("tidewater_raft_snapshot_pieces_resent_total", &[], "Snapshot pieces that were sent again."),
    gauge("tidewater_replication_lag_seconds", &["channel"], "Age of the oldest source transaction not yet applied."),
    counter("tidewater_replication_rows_total", &["channel"], "Rows applied from the source."),
    gauge("tidewater_replication_running", &["channel"], "1 if the channel is connected to its source."),
    counter("tidewater_replication_transactions_total", &["channel"], "Transactions applied from the source."),
    histogram("tidewater_resource_cpu_wait_seconds", &["priority"], "Pauses in favor of a higher priority."),
    gauge("tidewater_resource_group_allowed_rate", &["group"], "This node's share of RU_PER_SEC; 0 if unlimited."),
    counter("tidewater_resource_group_rejected_total", &["group"], "Statements that timed out awaiting admission."),
    counter("tidewater_resource_group_request_units_total", &["group", "type"], "Request units consumed."),
    counter("tidewater_resource_group_runaways_total", &["group"], "Statements over a query limit or on a watch."),
    counter("tidewater_resource_group_statements_total", &["group"], "Statements received."),
    histogram("tidewater_rpc_request_duration_seconds", &["command"], "Latency of gRPC requests to stores."),
    counter("tidewater_rpc_request_failures_total", &["command"], "Requests to stores that got no response."),
    counter("tidewater_rpc_timestamp_requests_total", &[], "Requests for timestamps that were sent to PD over gRPC."),
    counter("tidewater_server_audit_records_lost_total", &[], "Audit records that could not be written."),
    histogram("tidewater_server_command_seconds", &["command"], "Time to execute a MySQL protocol command."),
    gauge("tidewater_server_connections", &[], "Open client connections."),
    counter("tidewater_server_errors_total", &[], "Errors returned to logged-in clients."),
    counter("tidewater_server_failed_logins_total", &[], "Connections that ended before a successful login."),
    gauge("tidewater_server_max_connections", &[], "The connection limit when the last client connected."),
    counter("tidewater_server_plugin_failures_total", &["plugin"], "Failed calls of WebAssembly plugins."),
    counter("tidewater_server_refused_connections_total", &[], "Connections refused because of max_connections."),
    counter("tidewater_session_memory_cancellations_total", &["scope"], "Statements and sessions canceled for memory."),
    counter("tidewater_session_memory_refusals_total", &[], "Statements refused for lack of memory."),
    histogram("tidewater_session_memory_wait_seconds", &[], "Time that statements waited for memory."),
    gauge("tidewater_session_memory_waiters", &[], "Statements that are waiting for memory."),
    counter("tidewater_statement_cpu_microseconds_total", &["component"],
        "CPU time of statements on SQL nodes and stores."),
    histogram("tidewater_statement_duration_seconds", &["type"], "Statement latency."),
    counter("tidewater_statement_errors_total", &["code"], "Failed statements by MySQL error number."),
    counter("tidewater_statement_evicted_summaries_total", &[],
        "Statement summaries evicted to stay within the limits."),
    counter("tidewater_statement_log_dropped_total", &["log"],
        "Slow or general log entries that could not be written."),
    counter("tidewater_statement_phase_microseconds_total", &["phase"], "Statement time by phase."),
    counter("tidewater_statement_rows_total", &["kind"], "Rows sent, affected and examined."),
    counter("tidewater_statement_slow_total", &[], "Statements that exceeded the slow log threshold."),
    gauge("tidewater_tls_certificate_expiry_timestamp_seconds", &["certificate"],
        "When the cluster certificate of the node, or of its authority, expires."),
    counter("tidewater_ttl_deleted_rows_total", &[], "Expired rows deleted."),
    histogram("tidewater_ttl_job_seconds", &[], "Time of a TTL job."),
    counter("tidewater_ttl_jobs_total", &["result"], "Finished TTL jobs."),
    counter("tidewater_txn_async_commit_fallbacks_total", &[], "Asynchronous commits that fell back to two phases."),
    counter("tidewater_txn_async_commits_settled_total", &[], "Asynchronous commits resolved by another transaction."),
    counter("tidewater_txn_backoff_total", &[], "Pauses before retrying a request."),
    histogram("tidewater_txn_commit_duration_seconds", &["mode"], "Commit latency by protocol."),
    counter("tidewater_txn_commit_failures_total", &["reason"], "Failed commits."),
    counter("tidewater_txn_locks_met_total", &[], "Locks of other transactions that had to be resolved."),
    counter("tidewater_txn_region_errors_total", &[], "Requests that a store rejected with a region error."),
    histogram("tidewater_txn_timestamp_wait_seconds", &[], "Waits for a timestamp from PD. A standalone server normally takes its timestamps without a wait."),
    counter("tidewater_txn_written_bytes_total", &[], "Bytes written by committed transactions."),
    counter("tidewater_txn_written_keys_total", &[], "Keys written by committed transactions."),
];

/// The [layers](Metric::layer) of a SQL node.
pub const SQL_LAYERS: &[&str] =
    &["server", "statement", "executor", "distsql", "txn", "plan", "ddl", "analyze", "ttl", "gc"];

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
