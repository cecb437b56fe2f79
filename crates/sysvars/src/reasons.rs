//! Why commonly used variables have no effect. Warning 8144 and the reference quote these texts.

pub(crate) const REASONS: &[(&[&str], &str)] = &[
    (&["automatic_sp_privileges"], "The creator of a routine may always execute, alter and drop it."),
    (
        &["innodb_buffer_pool_size"],
        "There is no buffer pool. The caches belong to the stores and are sized by their options.",
    ),
    (
        &["innodb_file_per_table"],
        "Each table has its own key range, not a file. Installers read ON as support for long index keys.",
    ),
    (&["innodb_flush_log_at_trx_commit"], "A server syncs every commit to disk before it replies."),
    (
        &["optimizer_switch"],
        "Only use_invisible_indexes is followed. Use hints or tidewater_opt_disabled_rules.",
    ),
    (
        &["session_track_gtids"],
        "A transaction has no GTID yet when it commits. Every SQL node sees it at once.",
    ),
    (
        &["tidb_analyze_version"],
        "There is one statistics format, with histograms and frequent values as in version 2.",
    ),
    (
        &["binlog_format", "binlog_row_image", "sql_log_bin"],
        "The binary log is derived from the stored changes of all sessions, as full rows.",
    ),
    (&crate::ENCRYPTION_VARIABLES, "All data is encrypted if the servers were started with a master key."),
    (&["tidb_cost_model_version"], "There is one cost model."),
    (
        &["tidb_disable_txn_auto_retry"],
        "Only single statements are retried, because replaying a transaction can lose updates.",
    ),
    (
        &["tidb_enable_noop_functions"],
        "Read-only transactions, shared locks and SQL_CALC_FOUND_ROWS always work.",
    ),
    (
        &["tidb_enable_parallel_apply"],
        "A subquery that cannot become a join runs for several outer rows at once only while it waits for a store.",
    ),
    (
        &["tidb_mem_quota_hash_join", "tidb_mem_quota_merge_join"],
        "All operators of a statement share tidb_mem_quota_query.",
    ),
    (
        &["tidb_merge_join_concurrency"],
        "A merge join is one pass over ordered inputs. Parallel joins use hashing: see tidb_hash_join_concurrency.",
    ),
    (
        &[
            "tidb_opt_concurrency_factor",
            "tidb_opt_copcpu_factor",
            "tidb_opt_cpu_factor",
            "tidb_opt_disk_factor",
            "tidb_opt_memory_factor",
            "tidb_opt_network_factor",
        ],
        "Costs are adjusted per operator, not per resource: see tidb_opt_hash_join_cost_factor and the like.",
    ),
    (
        &["tidb_skip_ascii_check", "tidb_skip_utf8_check"],
        "Collations and string functions rely on valid text. Store other bytes in a binary column.",
    ),
    (&["unique_checks"], "Unique keys are always checked, which MySQL also permits when this is OFF."),
];
