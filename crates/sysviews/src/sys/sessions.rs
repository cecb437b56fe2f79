//! The views over sessions, their locks and the server.

use super::Kind::*;
use super::{Definition, Items};

pub(super) const VIEWS: &[Definition] = &[
    Definition { name: "processlist", columns: &[PROCESS], from: &[PROCESSES] },
    Definition { name: "session", columns: &[PROCESS], from: &[PROCESSES] },
    Definition {
        name: "innodb_lock_waits",
        columns: &[&[
            ("wait_started", Timestamp, "r.trx_wait_started"),
            ("wait_age", Age, "TIMEDIFF(NOW(), r.trx_wait_started)"),
            ("wait_age_secs", Count, "GREATEST(TIMESTAMPDIFF(SECOND, r.trx_wait_started, NOW()), 0)"),
            (
                "locked_table",
                Text,
                "CONCAT('`', REPLACE(l.object_schema, '`', '``'), '`.`', REPLACE(l.object_name, '`', '``'), '`')",
            ),
            ("locked_table_schema", Text, "l.object_schema"),
            ("locked_table_name", Text, "l.object_name"),
            ("locked_table_partition", Text, "l.partition_name"),
            ("locked_table_subpartition", Text, "NULL"),
            ("locked_index", Text, "l.index_name"),
            ("locked_type", Text, "l.lock_type"),
            ("waiting_trx_id", Count, "l.engine_transaction_id"),
            ("waiting_trx_started", Timestamp, "r.trx_started"),
            ("waiting_trx_age", Age, "TIMEDIFF(NOW(), r.trx_started)"),
            ("waiting_trx_rows_locked", Count, "r.trx_rows_locked"),
            ("waiting_trx_rows_modified", Count, "r.trx_rows_modified"),
            ("waiting_pid", Count, "l.thread_id"),
            ("waiting_query", Statement, "r.trx_query"),
            ("waiting_lock_id", Text, "l.engine_lock_id"),
            ("waiting_lock_mode", Text, "l.lock_mode"),
            ("blocking_trx_id", Count, "w.blocking_engine_transaction_id"),
            ("blocking_pid", Count, "IFNULL(b.trx_mysql_thread_id, w.blocking_thread_id)"),
            ("blocking_query", Statement, "b.trx_query"),
            ("blocking_lock_id", Text, "w.blocking_engine_lock_id"),
            (
                "blocking_lock_mode",
                Text,
                "IF(w.blocking_engine_lock_id LIKE '%:S:%', 'S,REC_NOT_GAP', 'X,REC_NOT_GAP')",
            ),
            ("blocking_trx_started", Timestamp, "b.trx_started"),
            ("blocking_trx_age", Age, "TIMEDIFF(NOW(), b.trx_started)"),
            ("blocking_trx_rows_locked", Count, "b.trx_rows_locked"),
            ("blocking_trx_rows_modified", Count, "b.trx_rows_modified"),
            (
                "sql_kill_blocking_query",
                Text,
                "CONCAT('KILL QUERY ', IFNULL(b.trx_mysql_thread_id, w.blocking_thread_id))",
            ),
            (
                "sql_kill_blocking_connection",
                Text,
                "CONCAT('KILL ', IFNULL(b.trx_mysql_thread_id, w.blocking_thread_id))",
            ),
        ]],
        from: &[
            "performance_schema.data_lock_waits w",
            "JOIN performance_schema.data_locks l ON l.engine_lock_id = w.requesting_engine_lock_id",
            "LEFT JOIN information_schema.innodb_trx r ON r.trx_id = l.engine_transaction_id",
            "LEFT JOIN information_schema.innodb_trx b ON b.trx_id = w.blocking_engine_transaction_id",
            "WHERE l.lock_status = 'WAITING' ORDER BY r.trx_wait_started",
        ],
    },
    Definition {
        name: "schema_table_lock_waits",
        columns: &[&[
            ("object_schema", Text, "p.object_schema"),
            ("object_name", Text, "p.object_name"),
            ("waiting_thread_id", Count, "w.thread_id"),
            ("waiting_pid", Count, "w.processlist_id"),
            ("waiting_account", Text, "CONCAT(w.processlist_user, '@', w.processlist_host)"),
            ("waiting_lock_type", Text, "p.lock_type"),
            ("waiting_lock_duration", Text, "p.lock_duration"),
            ("waiting_query", Statement, "w.processlist_info"),
            ("waiting_query_secs", Count, "w.processlist_time"),
            ("waiting_query_rows_affected", Count, "NULL"),
            ("waiting_query_rows_examined", Count, "NULL"),
            ("blocking_thread_id", Count, "b.thread_id"),
            ("blocking_pid", Count, "b.processlist_id"),
            ("blocking_account", Text, "CONCAT(b.processlist_user, '@', b.processlist_host)"),
            ("blocking_lock_type", Text, "g.lock_type"),
            ("blocking_lock_duration", Text, "g.lock_duration"),
            ("sql_kill_blocking_query", Text, "CONCAT('KILL QUERY ', b.processlist_id)"),
            ("sql_kill_blocking_connection", Text, "CONCAT('KILL ', b.processlist_id)"),
        ]],
        from: &[
            "performance_schema.metadata_locks p",
            "JOIN performance_schema.metadata_locks g USING (object_schema, object_name)",
            "JOIN performance_schema.threads w ON w.thread_id = p.owner_thread_id",
            "JOIN performance_schema.threads b ON b.thread_id = g.owner_thread_id",
            "WHERE p.lock_status = 'PENDING' AND g.lock_status = 'GRANTED' AND w.thread_id <> b.thread_id",
        ],
    },
    Definition {
        name: "user_summary",
        columns: &[
            &[("user", Text, "s.user")],
            SUMMARY,
            &[("unique_hosts", Count, "COUNT(DISTINCT s.host)")],
            MEMORY,
        ],
        from: &[ACCOUNTS, "GROUP BY s.user ORDER BY SUM(s.latency) DESC"],
    },
    Definition {
        name: "user_summary_by_statement_latency",
        columns: &[&[("user", Text, "s.user")], STATEMENTS],
        from: &[BY_ACCOUNT, "GROUP BY s.user ORDER BY SUM(s.sum_timer_wait) DESC"],
    },
    Definition {
        name: "user_summary_by_statement_type",
        columns: &[
            &[("user", Text, "s.user"), ("statement", Text, "SUBSTRING_INDEX(s.event_name, '/', -1)")],
            STATEMENTS,
        ],
        from: &[BY_ACCOUNT, "GROUP BY s.user, s.event_name ORDER BY s.user, SUM(s.sum_timer_wait) DESC"],
    },
    Definition {
        name: "host_summary",
        columns: &[
            &[("host", Text, "s.host")],
            SUMMARY,
            &[("unique_users", Count, "COUNT(DISTINCT s.user)")],
            MEMORY,
        ],
        from: &[ACCOUNTS, "GROUP BY s.host ORDER BY SUM(s.latency) DESC"],
    },
    Definition {
        name: "host_summary_by_statement_latency",
        columns: &[&[("host", Text, "s.host")], STATEMENTS],
        from: &[BY_ACCOUNT, "GROUP BY s.host ORDER BY SUM(s.sum_timer_wait) DESC"],
    },
    Definition {
        name: "host_summary_by_statement_type",
        columns: &[
            &[("host", Text, "s.host"), ("statement", Text, "SUBSTRING_INDEX(s.event_name, '/', -1)")],
            STATEMENTS,
        ],
        from: &[BY_ACCOUNT, "GROUP BY s.host, s.event_name ORDER BY s.host, SUM(s.sum_timer_wait) DESC"],
    },
    Definition {
        name: "metrics",
        columns: &[&[
            ("Variable_name", Text, "LOWER(s.variable_name)"),
            ("Variable_value", Text, "s.variable_value"),
            ("Type", Text, "'Global Status'"),
            ("Enabled", Text, "'YES'"),
        ]],
        from: &["performance_schema.global_status s"],
    },
    // `sys_version` names the release whose columns these views have.
    Definition {
        name: "version",
        columns: &[&[("sys_version", Text, "'2.1.2'"), ("mysql_version", Text, "VERSION()")]],
        from: &["DUAL"],
    },
];

const PROCESS: Items = &[
    ("thd_id", Count, "t.thread_id"),
    ("conn_id", Count, "t.processlist_id"),
    ("user", Text, "CONCAT(t.processlist_user, '@', t.processlist_host)"),
    ("db", Text, "t.processlist_db"),
    ("command", Text, "t.processlist_command"),
    ("state", Text, "t.processlist_state"),
    ("time", Count, "t.processlist_time"),
    ("current_statement", Statement, "t.processlist_info"),
    ("execution_engine", Text, "t.execution_engine"),
    ("statement_latency", Latency, "s.timer_wait"),
    ("progress", Ratio, "NULL"),
    ("lock_latency", Latency, "s.lock_time"),
    ("cpu_latency", Latency, "s.cpu_time"),
    ("rows_examined", Count, "s.rows_examined"),
    ("rows_sent", Count, "NULL"),
    ("rows_affected", Count, "NULL"),
    ("tmp_tables", Count, "NULL"),
    ("tmp_disk_tables", Count, "NULL"),
    ("full_scan", Text, "NULL"),
    ("last_statement", Statement, "IF(s.end_event_id IS NULL, NULL, s.sql_text)"),
    ("last_statement_latency", Latency, "NULL"),
    ("current_memory", Bytes, "t.controlled_memory"),
    ("last_wait", Text, "NULL"),
    ("last_wait_latency", Latency, "NULL"),
    ("source", Text, "NULL"),
    ("trx_latency", Latency, "x.timer_wait"),
    ("trx_state", Text, "x.state"),
    ("trx_autocommit", Text, "x.autocommit"),
    ("pid", Text, "a.pid"),
    ("program_name", Text, "a.program"),
];

const SUMMARY: Items = &[
    ("statements", Count, "SUM(s.total)"),
    ("statement_latency", Latency, "SUM(s.latency)"),
    ("statement_avg_latency", Latency, "SUM(s.latency) / NULLIF(SUM(s.total), 0)"),
    ("table_scans", Count, "SUM(s.scans)"),
    ("file_ios", Count, "NULL"),
    ("file_io_latency", Latency, "NULL"),
    ("current_connections", Count, "SUM(s.connections)"),
    ("total_connections", Count, "NULL"),
];

const MEMORY: Items = &[("current_memory", Bytes, "NULL"), ("total_memory_allocated", Bytes, "NULL")];

const STATEMENTS: Items = &[
    ("total", Count, "SUM(s.count_star)"),
    ("total_latency", Latency, "SUM(s.sum_timer_wait)"),
    ("max_latency", Latency, "MAX(s.max_timer_wait)"),
    ("lock_latency", Latency, "SUM(s.sum_lock_time)"),
    ("cpu_latency", Latency, "SUM(s.sum_cpu_time)"),
    ("rows_sent", Count, "SUM(s.sum_rows_sent)"),
    ("rows_examined", Count, "SUM(s.sum_rows_examined)"),
    ("rows_affected", Count, "SUM(s.sum_rows_affected)"),
    ("full_scans", Count, "SUM(s.sum_no_index_used)"),
];

const PROCESSES: &str = "\
    performance_schema.threads t \
    LEFT JOIN performance_schema.events_statements_current s ON s.thread_id = t.thread_id \
    LEFT JOIN performance_schema.events_transactions_current x ON x.thread_id = t.thread_id \
    LEFT JOIN (SELECT processlist_id, MAX(IF(attr_name = '_pid', attr_value, NULL)) AS pid, \
      MAX(IF(attr_name = 'program_name', attr_value, NULL)) AS program \
      FROM performance_schema.session_connect_attrs GROUP BY processlist_id) a ON a.processlist_id = t.thread_id \
    ORDER BY t.processlist_time DESC";

const BY_ACCOUNT: &str = "\
    performance_schema.events_statements_summary_by_account_by_event_name s \
    WHERE s.count_star > 0";

const ACCOUNTS: &str = "\
    (SELECT `user`, `host`, count_star AS total, sum_timer_wait AS latency, sum_no_index_used AS scans, \
      0 AS connections \
    FROM performance_schema.events_statements_summary_by_account_by_event_name \
    UNION ALL SELECT `user`, `host`, 0, 0, 0, current_connections \
    FROM performance_schema.accounts) s";
