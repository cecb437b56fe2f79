//! Parsed forms of the variables that every statement asks for.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidewater_planner::{PlannerVars, RuleSet, ScanCost};
use tidewater_txn::ReplicaRead;
use tidewater_types::{Charset, Collation, SqlMode, TimeZone};

use super::{Effect, Protocol, Recording, Values};

/// The isolation levels we tell apart. READ UNCOMMITTED is run as READ COMMITTED.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Each statement reads a snapshot of its own.
    ReadCommitted,
    /// All statements of a transaction read one snapshot.
    RepeatableRead,
    /// Transactions read what is newest, and keep it as it is.
    Serializable,
}

impl Isolation {
    /// From a value of `transaction_isolation`.
    pub fn named(level: &str) -> Self {
        match level {
            "READ-COMMITTED" | "READ-UNCOMMITTED" => Self::ReadCommitted,
            "SERIALIZABLE" => Self::Serializable,
            _ => Self::RepeatableRead,
        }
    }
}

/// Whether the regions of new tables are spread over the stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScatterNew {
    /// Balance spreads them by and by.
    No,
    /// Those of each table for themselves.
    ByTable,
    /// Those of all tables together.
    Together,
}

/// Whether a server takes writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    /// `read_only`: of accounts with SUPER.
    OfAdministrators,
    /// `super_read_only`: of none.
    Refused,
    /// `tidb_super_read_only`: of none, in TiDB's words.
    RefusedAsByTidb,
}

/// Parsed variables.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Hot {
    /// `autocommit`.
    pub autocommit: bool,
    /// `sql_mode`.
    pub sql_mode: SqlMode,
    /// `time_zone`.
    pub time_zone: TimeZone,
    /// `collation_connection`.
    pub collation_connection: Collation,
    /// `default_collation_for_utf8mb4`.
    pub utf8mb4_collation: Collation,
    /// `character_set_client`.
    pub client_charset: Charset,
    /// `character_set_results`; binary if results are not to be converted.
    pub results_charset: Charset,
    /// `transaction_isolation`.
    pub isolation: Isolation,
    /// `tidb_txn_mode`.
    pub pessimistic: bool,
    /// `transaction_read_only`.
    pub read_only: bool,
    /// `max_allowed_packet`.
    pub max_allowed_packet: u64,
    /// `wait_timeout`.
    pub wait_timeout_secs: u64,
    /// `innodb_lock_wait_timeout`.
    pub lock_wait_timeout_ms: u64,
    /// `max_execution_time`.
    pub max_execution_time_ms: u64,
    /// `tidb_mem_quota_query`.
    pub memory_quota: Option<u64>,
    /// `sql_select_limit`.
    pub select_limit: u64,
    /// `group_concat_max_len`.
    pub group_concat_max_len: u64,
    /// `div_precision_increment`.
    pub div_precision_increment: u8,
    /// `auto_increment_increment`.
    pub auto_increment_increment: u64,
    /// `auto_increment_offset`.
    pub auto_increment_offset: u64,
    /// `insert_id`: the next generated AUTO_INCREMENT value, or 0 to use the counter.
    #[doc(hidden)]
    pub insert_id: u64,
    /// `tidb_max_chunk_size`.
    pub max_chunk_rows: usize,
    /// `tidb_init_chunk_size`.
    pub init_chunk_rows: usize,
    /// `tidb_mem_quota_apply_cache`.
    pub apply_cache_bytes: u64,
    /// `tidb_distsql_scan_concurrency`.
    pub scan_concurrency: usize,
    /// Tasks that may share the work of one operator, of a join, and of an aggregation.
    pub executor_concurrency: usize,
    /// `tidb_hash_join_concurrency`.
    pub join_concurrency: usize,
    /// `tidb_hashagg_final_concurrency`.
    pub aggregate_concurrency: usize,
    /// `tidb_index_lookup_concurrency`, unless it is -1.
    pub lookup_concurrency: Option<usize>,
    /// `tidb_index_lookup_join_concurrency`, unless it is -1.
    pub lookup_join_concurrency: Option<usize>,
    /// `tidb_projection_concurrency`, unless it is -1.
    pub projection_concurrency: Option<usize>,
    /// `tidb_index_lookup_size`.
    pub lookup_batch_rows: usize,
    /// `tidb_constraint_check_in_place`.
    pub checks_in_place: bool,
    /// `tidewater_range_locks`.
    pub range_locks: bool,
    /// `tidewater_transactional_ddl`.
    pub transactional_ddl: bool,
    /// `tidb_enable_1pc`.
    pub one_phase_commit: bool,
    /// `tidb_enable_async_commit`.
    pub async_commit: bool,
    /// The settings of the client connection.
    pub protocol: Protocol,
    /// `SET timestamp = ...`: the time `NOW()` shows, microseconds since the epoch.
    pub timestamp_micros: Option<i64>,
    /// `foreign_key_checks`.
    pub foreign_key_checks: bool,
    /// `tidb_retry_limit`.
    pub retry_limit: u32,
    /// Which peers serve statements that only read.
    pub replica_read: ReplicaRead,
    /// How far back statements that only read may look, outside of transactions.
    pub read_staleness_secs: u64,
    /// For how long SPLIT waits until its regions have been spread; `None` if it does not.
    pub split_patience: Option<Duration>,
    /// `tidb_scatter_region`.
    pub scatter_new: ScatterNew,
    /// Whose writes the server takes, if it does not take all; of use in the global variables only.
    pub writes: Option<Writes>,
    /// `tidb_enable_metadata_lock`; of use in the global variables only.
    pub metadata_locks: bool,
    /// `tidb_enable_instance_plan_cache`; of use in the global variables only.
    pub shares_plans: bool,
    /// UPDATE and DELETE need a key in their WHERE, or a LIMIT.
    pub safe_updates: bool,
    /// CREATE TABLE and ALTER TABLE need a primary key.
    pub require_primary_key: bool,
    /// Whether notes are among the warnings.
    pub notes: bool,
    /// The mode of WEEK() without one.
    pub default_week_format: u8,
    /// `tidb_enable_prepared_plan_cache`.
    pub caches_prepared_plans: bool,
    /// `tidb_enable_non_prepared_plan_cache`.
    pub caches_plain_plans: bool,
    /// `tidewater_cache_repeated_statements`.
    pub caches_repeated_statements: bool,
    /// `tidb_session_plan_cache_size`.
    pub plan_cache_size: usize,
    /// `tidb_allow_fallback_to_tikv`.
    pub columnar_fallback: bool,
    /// `tidb_mpp_store_fail_ttl`.
    pub store_fail_ttl: Duration,
    /// `tidb_hnsw_ef_search`.
    pub vector_search_width: u64,
    /// What variables say of planning; the rest is the statement's to fill in.
    pub planner: PlannerVars,
    /// The folder for spilled rows and their quota, if statements may spill; of use in the global variables only.
    pub spilling: Option<(Arc<Path>, u64)>,
    /// The settings of logs and profiles.
    pub recording: Recording,
}

impl Hot {
    pub(super) fn new(values: &Values) -> Self {
        let mut hot = Self {
            autocommit: true,
            sql_mode: SqlMode::DEFAULT,
            time_zone: TimeZone::utc(),
            collation_connection: Collation::default(),
            utf8mb4_collation: Collation::default(),
            client_charset: Charset::Utf8mb4,
            results_charset: Charset::Utf8mb4,
            isolation: Isolation::RepeatableRead,
            pessimistic: true,
            read_only: false,
            max_allowed_packet: 64 << 20,
            wait_timeout_secs: 28800,
            lock_wait_timeout_ms: 50_000,
            max_execution_time_ms: 0,
            memory_quota: None,
            select_limit: u64::MAX,
            group_concat_max_len: 1024,
            div_precision_increment: 4,
            auto_increment_increment: 1,
            auto_increment_offset: 1,
            insert_id: 0,
            max_chunk_rows: 1024,
            init_chunk_rows: 32,
            apply_cache_bytes: 32 << 20,
            scan_concurrency: 15,
            executor_concurrency: 5,
            join_concurrency: 5,
            aggregate_concurrency: 5,
            lookup_concurrency: None,
            lookup_join_concurrency: None,
            projection_concurrency: None,
            lookup_batch_rows: 20_000,
            checks_in_place: false,
            range_locks: true,
            transactional_ddl: false,
            one_phase_commit: true,
            async_commit: true,
            protocol: Protocol::default(),
            timestamp_micros: None,
            foreign_key_checks: true,
            retry_limit: 10,
            replica_read: ReplicaRead::Leader,
            read_staleness_secs: 0,
            split_patience: None,
            scatter_new: ScatterNew::No,
            writes: None,
            metadata_locks: true,
            shares_plans: true,
            safe_updates: false,
            require_primary_key: false,
            notes: true,
            default_week_format: 0,
            caches_prepared_plans: true,
            caches_plain_plans: false,
            caches_repeated_statements: true,
            plan_cache_size: 100,
            columnar_fallback: true,
            store_fail_ttl: Duration::ZERO,
            vector_search_width: 64,
            planner: PlannerVars::default(),
            spilling: None,
            recording: Recording::default(),
        };
        for (_, definition) in super::all().filter(|(_, definition)| definition.effect == Effect::Works) {
            hot.refresh(definition.name, values);
        }
        hot
    }

    /// TiDB's cost units differ from the planner's, so a factor counts relative to its default.
    fn scale(&mut self, component: ScanCost, name: &str, text: &str) {
        let default = crate::find(name).map_or(text, |id| id.definition().default);
        let [value, default] = [text, default].map(|text| text.parse::<f64>().unwrap_or(1.0));
        self.planner.cost_factors.set_scan_cost(component, value / default);
    }

    /// Parses a variable again after it was set.
    pub(super) fn refresh(&mut self, name: &str, values: &Values) {
        let text = values.by_name(name);
        let on = text == "ON";
        let number = || text.parse::<u64>().unwrap_or(0);
        self.recording.refresh(name, text);
        self.protocol.refresh(name, text, values);
        match name {
            "autocommit" => self.autocommit = on,
            "tidb_enable_metadata_lock" => self.metadata_locks = on,
            "tidb_enable_instance_plan_cache" => self.shares_plans = on,
            "sql_mode" => self.sql_mode = text.parse().unwrap_or(SqlMode::DEFAULT),
            "time_zone" => self.time_zone = TimeZone::parse(text).unwrap_or_else(|_| TimeZone::utc()),
            "collation_connection" | "character_set_connection" => {
                self.collation_connection =
                    Collation::from_name(values.by_name("collation_connection")).unwrap_or_default();
            }
            "default_collation_for_utf8mb4" => {
                self.utf8mb4_collation = Collation::from_name(text).unwrap_or_default();
            }
            "character_set_client" => {
                self.client_charset = Charset::from_name(text).unwrap_or(Charset::Utf8mb4)
            }
            "character_set_results" => {
                self.results_charset = Charset::from_name(text).unwrap_or(Charset::Binary);
            }
            "transaction_isolation" | "tx_isolation" => {
                self.isolation = Isolation::named(text);
            }
            "transaction_read_only" | "tx_read_only" => self.read_only = on,
            "tidb_txn_mode" => self.pessimistic = text == "pessimistic",
            "max_allowed_packet" => self.max_allowed_packet = number(),
            // A limit of zero would end every connection before its first command.
            "wait_timeout" => self.wait_timeout_secs = if number() == 0 { 365 * 86_400 } else { number() },
            "innodb_lock_wait_timeout" => self.lock_wait_timeout_ms = number().saturating_mul(1000),
            "max_execution_time" => self.max_execution_time_ms = number(),
            "tidb_mem_quota_query" => self.memory_quota = text.parse().ok().filter(|quota| *quota > 0),
            "sql_select_limit" => self.select_limit = text.parse().unwrap_or(u64::MAX),
            "group_concat_max_len" => self.group_concat_max_len = number(),
            "div_precision_increment" => self.div_precision_increment = text.parse().unwrap_or(4),
            "auto_increment_increment" => self.auto_increment_increment = number().max(1),
            "auto_increment_offset" => self.auto_increment_offset = number().max(1),
            "insert_id" => self.insert_id = number(),
            "tidb_max_chunk_size" => self.max_chunk_rows = text.parse().unwrap_or(1024),
            "tidb_mem_quota_apply_cache" => self.apply_cache_bytes = text.parse().unwrap_or(0),
            "tidb_init_chunk_size" => self.init_chunk_rows = text.parse().unwrap_or(32),
            "tidb_distsql_scan_concurrency" => self.scan_concurrency = text.parse().unwrap_or(15),
            "tidb_executor_concurrency" | "tidb_hash_join_concurrency" | "tidb_hashagg_final_concurrency" => {
                let set = |name| values.by_name(name).parse::<usize>().ok();
                let shared = set("tidb_executor_concurrency").unwrap_or(5);
                self.executor_concurrency = shared;
                self.join_concurrency = set("tidb_hash_join_concurrency").unwrap_or(shared);
                self.aggregate_concurrency = set("tidb_hashagg_final_concurrency").unwrap_or(shared);
            }
            "tidb_index_lookup_concurrency" => self.lookup_concurrency = text.parse().ok(),
            "tidb_index_lookup_join_concurrency" => self.lookup_join_concurrency = text.parse().ok(),
            "tidb_projection_concurrency" => self.projection_concurrency = text.parse().ok(),
            "tidb_index_lookup_size" => self.lookup_batch_rows = text.parse().unwrap_or(20_000),
            "tidb_constraint_check_in_place" => self.checks_in_place = on,
            "tidewater_range_locks" => self.range_locks = on,
            "tidewater_transactional_ddl" => self.transactional_ddl = on,
            "tidb_enable_1pc" => self.one_phase_commit = on,
            "tidb_enable_async_commit" => self.async_commit = on,
            "timestamp" => {
                self.timestamp_micros =
                    text.parse::<f64>().ok().filter(|secs| *secs > 0.0).map(|secs| (secs * 1e6) as i64);
            }
            "foreign_key_checks" => self.foreign_key_checks = on,
            "tidb_replica_read" => {
                self.replica_read = match text {
                    "follower" => ReplicaRead::Follower,
                    "leader-and-follower" | "closest-replicas" | "closest-adaptive" => ReplicaRead::Mixed,
                    _ => ReplicaRead::Leader,
                };
            }
            "tidb_read_staleness" => {
                self.read_staleness_secs = text.parse::<i64>().unwrap_or(0).min(0).unsigned_abs();
            }
            "tidb_wait_split_region_finish" | "tidb_wait_split_region_timeout" => {
                let seconds = values.by_name("tidb_wait_split_region_timeout").parse().unwrap_or(300);
                let waits = values.by_name("tidb_wait_split_region_finish") == "ON";
                self.split_patience = waits.then(|| Duration::from_secs(seconds));
            }
            "tidb_scatter_region" => {
                self.scatter_new = match text {
                    "table" => ScatterNew::ByTable,
                    "global" => ScatterNew::Together,
                    _ => ScatterNew::No,
                };
            }
            "read_only" | "super_read_only" | "tidb_super_read_only" | "tidb_restricted_read_only" => {
                let is_on = |name| values.by_name(name) == "ON";
                self.writes = if is_on("super_read_only") {
                    Some(Writes::Refused)
                } else if is_on("tidb_super_read_only") || is_on("tidb_restricted_read_only") {
                    Some(Writes::RefusedAsByTidb)
                } else {
                    is_on("read_only").then_some(Writes::OfAdministrators)
                };
            }
            "sql_safe_updates" => self.safe_updates = on,
            "sql_require_primary_key" => self.require_primary_key = on,
            "tidb_enable_prepared_plan_cache" => self.caches_prepared_plans = on,
            "tidb_enable_non_prepared_plan_cache" => self.caches_plain_plans = on,
            "tidewater_cache_repeated_statements" => self.caches_repeated_statements = on,
            "tidb_session_plan_cache_size" => self.plan_cache_size = text.parse().unwrap_or(100),
            "tidb_enable_tmp_storage_on_oom" | "tidewater_tmp_storage_quota" | "tmpdir" => {
                let quota = values.by_name("tidewater_tmp_storage_quota").parse().unwrap_or(u64::MAX);
                let is_on = values.by_name("tidb_enable_tmp_storage_on_oom") == "ON";
                self.spilling = is_on.then(|| (Path::new(values.by_name("tmpdir")).into(), quota));
            }
            "sql_notes" => self.notes = on,
            "default_week_format" => self.default_week_format = text.parse().unwrap_or(0),
            "tidb_retry_limit" => {
                self.retry_limit = text.parse().unwrap_or(if text.starts_with('-') { 0 } else { u32::MAX })
            }
            "tidb_opt_force_inline_cte" => self.planner.inline_common_tables = on,
            "tidb_opt_insubq_to_join_and_agg" => self.planner.subqueries_lead = on,
            "tidb_opt_agg_push_down" => self.planner.groups_before_joins = on,
            "tidb_opt_enable_correlation_adjustment" => self.planner.adjusts_by_correlation = on,
            "tidb_isolation_read_engines" => {
                let engines = self.planner.engines_mut();
                (engines.reads_rows, engines.reads_columns) =
                    (text.contains("tikv"), text.contains("tiflash"));
            }
            "tidb_allow_mpp" => self.planner.engines_mut().allows_mpp = on,
            "tidb_enforce_mpp" => self.planner.engines_mut().enforces_mpp = on,
            "tidb_enable_tiflash_read_for_write_stmt" => self.planner.engines_mut().columns_in_writes = on,
            "tidb_broadcast_join_threshold_count" => self.planner.engines_mut().broadcast_rows_max = number(),
            "tidb_broadcast_join_threshold_size" => self.planner.engines_mut().broadcast_bytes_max = number(),
            "tidb_allow_fallback_to_tikv" => self.columnar_fallback = !text.is_empty(),
            "tidb_mpp_store_fail_ttl" => {
                self.store_fail_ttl = Duration::from_nanos(crate::check::parse_duration(text).unwrap_or(0))
            }
            "tidb_hnsw_ef_search" => self.vector_search_width = number(),
            "tidb_enable_outer_join_reorder" => self.planner.set_outer_join_reorder(on),
            "tidb_opt_scan_factor" => self.scale(ScanCost::Ascending, name, text),
            "tidb_opt_desc_factor" => self.scale(ScanCost::Descending, name, text),
            "tidb_opt_seek_factor" => self.scale(ScanCost::Seek, name, text),
            "tidb_enable_index_merge" => self.planner.index_merge = on,
            "tidb_enable_ordered_result_mode" => self.planner.orders_results = on,
            "tidb_opt_join_reorder_threshold" => {
                let leaves = text.parse().ok().filter(|leaves| *leaves > 0);
                self.planner.join_reorder_threshold =
                    leaves.unwrap_or(PlannerVars::default().join_reorder_threshold);
            }
            "tidewater_opt_search_groups" => self.planner.search_groups = text.parse().unwrap_or(usize::MAX),
            "tidewater_opt_search_time" => self.planner.search_time_ms = text.parse().unwrap_or(u64::MAX),
            "tidewater_opt_disabled_rules" => {
                self.planner.disabled_rules = RuleSet::parse(text).unwrap_or_default()
            }
            "tidb_opt_table_full_scan_cost_factor"
            | "tidb_opt_table_range_scan_cost_factor"
            | "tidb_opt_table_rowid_scan_cost_factor"
            | "tidb_opt_table_tiflash_scan_cost_factor"
            | "tidb_opt_table_reader_cost_factor"
            | "tidb_opt_index_scan_cost_factor"
            | "tidb_opt_index_reader_cost_factor"
            | "tidb_opt_index_lookup_cost_factor"
            | "tidb_opt_index_merge_cost_factor"
            | "tidb_opt_hash_join_cost_factor"
            | "tidb_opt_merge_join_cost_factor"
            | "tidb_opt_index_join_cost_factor"
            | "tidb_opt_hash_agg_cost_factor"
            | "tidb_opt_stream_agg_cost_factor"
            | "tidb_opt_sort_cost_factor"
            | "tidb_opt_topn_cost_factor"
            | "tidb_opt_limit_cost_factor" => {
                let operator = name.trim_start_matches("tidb_opt_").trim_end_matches("_cost_factor");
                self.planner.cost_factors.set(operator, text.parse().unwrap_or(1.0));
            }
            _ => {}
        }
    }
}
