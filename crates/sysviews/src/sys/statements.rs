//! The views over statement digests.

use super::Kind::*;
use super::{Definition, Items};

pub(super) const VIEWS: &[Definition] = &[
    Definition {
        name: "statement_analysis",
        columns: &[
            QUERY,
            OUTCOMES,
            &[("lock_latency", Latency, "s.sum_lock_time"), ("cpu_latency", Latency, "s.sum_cpu_time")],
            ROWS,
            &[
                ("rows_affected", Count, "s.sum_rows_affected"),
                ("rows_affected_avg", Count, "ROUND(s.sum_rows_affected / s.count_star)"),
                ("tmp_tables", Count, "s.sum_created_tmp_tables"),
                ("tmp_disk_tables", Count, "s.sum_created_tmp_disk_tables"),
                ("rows_sorted", Count, "s.sum_sort_rows"),
                ("sort_merge_passes", Count, "s.sum_sort_merge_passes"),
                ("max_controlled_memory", Bytes, "s.max_controlled_memory"),
                ("max_total_memory", Bytes, "s.max_total_memory"),
            ],
            DIGEST,
            SEEN,
        ],
        from: &[DIGESTS, "ORDER BY s.sum_timer_wait DESC"],
    },
    Definition {
        name: "statements_with_errors_or_warnings",
        columns: &[
            QUERY,
            &[
                ("exec_count", Count, "s.count_star"),
                ("errors", Count, "s.sum_errors"),
                ("error_pct", Ratio, "100 * s.sum_errors / s.count_star"),
                ("warnings", Count, "s.sum_warnings"),
                ("warning_pct", Ratio, "100 * s.sum_warnings / s.count_star"),
            ],
            SEEN,
            DIGEST,
        ],
        from: &[
            DIGESTS,
            "WHERE s.sum_errors + s.sum_warnings > 0 ORDER BY s.sum_errors DESC, s.sum_warnings DESC",
        ],
    },
    Definition {
        name: "statements_with_full_table_scans",
        columns: &[
            QUERY,
            TOTALS,
            &[
                ("no_index_used_count", Count, "s.sum_no_index_used"),
                ("no_good_index_used_count", Count, "s.sum_no_good_index_used"),
                ("no_index_used_pct", Count, "ROUND(100 * s.sum_no_index_used / s.count_star)"),
                ("rows_sent", Count, "s.sum_rows_sent"),
                ("rows_examined", Count, "s.sum_rows_examined"),
                ("rows_sent_avg", Count, "ROUND(s.sum_rows_sent / s.count_star)"),
                ("rows_examined_avg", Count, "ROUND(s.sum_rows_examined / s.count_star)"),
            ],
            SEEN,
            DIGEST,
        ],
        from: &[
            DIGESTS,
            "WHERE s.sum_no_index_used > 0 ORDER BY no_index_used_pct DESC, s.sum_timer_wait DESC",
        ],
    },
    Definition {
        name: "statements_with_runtimes_in_95th_percentile",
        columns: &[QUERY, OUTCOMES, ROWS, SEEN, DIGEST],
        from: &[
            "(SELECT s.*, CUME_DIST() OVER (ORDER BY s.avg_timer_wait) AS percentile FROM",
            DIGESTS,
            ") s WHERE s.percentile > 0.95 ORDER BY s.avg_timer_wait DESC",
        ],
    },
    Definition {
        name: "statements_with_sorting",
        columns: &[
            QUERY,
            TOTALS,
            &[
                ("sort_merge_passes", Count, "s.sum_sort_merge_passes"),
                ("avg_sort_merges", Count, "ROUND(s.sum_sort_merge_passes / s.count_star)"),
                ("sorts_using_scans", Count, "s.sum_sort_scan"),
                ("sort_using_range", Count, "s.sum_sort_range"),
                ("rows_sorted", Count, "s.sum_sort_rows"),
                ("avg_rows_sorted", Count, "ROUND(s.sum_sort_rows / s.count_star)"),
            ],
            SEEN,
            DIGEST,
        ],
        from: &[DIGESTS, "WHERE s.sum_sort_rows > 0 ORDER BY s.sum_timer_wait DESC"],
    },
    Definition {
        name: "statements_with_temp_tables",
        columns: &[
            QUERY,
            TOTALS,
            &[
                ("memory_tmp_tables", Count, "s.sum_created_tmp_tables"),
                ("disk_tmp_tables", Count, "s.sum_created_tmp_disk_tables"),
                ("avg_tmp_tables_per_query", Count, "ROUND(s.sum_created_tmp_tables / s.count_star)"),
                (
                    "tmp_tables_to_disk_pct",
                    Count,
                    "ROUND(100 * s.sum_created_tmp_disk_tables / s.sum_created_tmp_tables)",
                ),
            ],
            SEEN,
            DIGEST,
        ],
        from: &[
            DIGESTS,
            "WHERE s.sum_created_tmp_tables > 0",
            "ORDER BY s.sum_created_tmp_disk_tables DESC, s.sum_created_tmp_tables DESC",
        ],
    },
];

const QUERY: Items = &[("query", Statement, "s.digest_text"), ("db", Text, "s.schema_name")];

const TOTALS: Items =
    &[("exec_count", Count, "s.count_star"), ("total_latency", Latency, "s.sum_timer_wait")];

const OUTCOMES: Items = &[
    ("full_scan", Text, "IF(s.sum_no_index_used > 0, '*', '')"),
    ("exec_count", Count, "s.count_star"),
    ("err_count", Count, "s.sum_errors"),
    ("warn_count", Count, "s.sum_warnings"),
    ("total_latency", Latency, "s.sum_timer_wait"),
    ("max_latency", Latency, "s.max_timer_wait"),
    ("avg_latency", Latency, "s.avg_timer_wait"),
];

const ROWS: Items = &[
    ("rows_sent", Count, "s.sum_rows_sent"),
    ("rows_sent_avg", Count, "ROUND(s.sum_rows_sent / s.count_star)"),
    ("rows_examined", Count, "s.sum_rows_examined"),
    ("rows_examined_avg", Count, "ROUND(s.sum_rows_examined / s.count_star)"),
];

const SEEN: Items = &[("first_seen", Timestamp, "s.first_seen"), ("last_seen", Timestamp, "s.last_seen")];

const DIGEST: Items = &[("digest", Text, "s.digest")];

const DIGESTS: &str = "performance_schema.events_statements_summary_by_digest s";
