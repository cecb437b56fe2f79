-- The SQL of the pages; web/src/api/rows.ts has the matching types. A question mark is always a parameter.
-- Times are Unix seconds and durations are seconds. 64-bit IDs are cast to text, which JavaScript keeps exact.

-- name: server
SELECT CURRENT_USER() AS account, VERSION() AS version, UNIX_TIMESTAMP(NOW(3)) AS now,
       @@global.tidewater_recording AS recording, @@global.slow_query_log AS slowLog,
       @@global.max_connections AS maxConnections,
       -- Of the two thresholds, one that is at its default yields to the other.
       CASE WHEN @@global.long_query_time = 10 THEN NULLIF(@@global.tidb_slow_log_threshold, -1) / 1000
            WHEN @@global.tidb_slow_log_threshold IN (300, -1) THEN @@global.long_query_time
            ELSE LEAST(@@global.long_query_time, @@global.tidb_slow_log_threshold / 1000) END AS slowThreshold;

-- name: load
SELECT instance AS instance, UNIX_TIMESTAMP(time) AS time, interval_seconds AS seconds,
       statements_per_second AS statements, errors_per_second AS errors, latency_p50_seconds AS p50,
       latency_p99_seconds AS p99, connections AS connections, cpu_cores_used AS cpu, cpu_cores AS cores,
       memory_bytes AS memory, memory_limit_bytes AS memoryLimit, disk_used_bytes AS diskUsed,
       disk_available_bytes AS diskFree, memory_cache_bytes AS caches, memory_reserved_bytes AS buffers,
       memory_work_bytes AS `work`, memory_unaccounted_bytes AS unaccounted
FROM information_schema.cluster_load_history
WHERE time >= NOW() - INTERVAL ? SECOND AND type <> 'pd'
ORDER BY 2;

-- name: statements
SELECT digest AS digest, schema_name AS db, LEFT(MIN(digest_text), 400) AS text, SUM(exec_count) AS executions,
       SUM(sum_latency) / 1e9 AS total, SUM(sum_latency) / 1e9 / SUM(exec_count) AS mean,
       MAX(max_latency) / 1e9 AS longest, SUM(sum_errors) AS errors,
       SUM(1e0 * avg_processed_keys * exec_count) / SUM(exec_count) AS rowsRead,
       SUM(1e0 * avg_result_rows * exec_count) / SUM(exec_count) AS rowsReturned,
       ROUND(1e0 * SUM(sum_latency) / GREATEST(SUM(SUM(sum_latency)) OVER (), 1), 4) AS share
FROM information_schema.cluster_statements_summary_history
WHERE last_seen >= NOW() - INTERVAL ? SECOND
  AND LOCATE(LOWER(?), LOWER(REPLACE(REPLACE(CONCAT_WS(';', schema_name, digest_text), '`', ''), ' ', ''))) > 0
GROUP BY digest, schema_name
ORDER BY total DESC
LIMIT ?;

-- name: statementPlans
SELECT plan_digest AS planDigest, schema_name AS db, MIN(digest_text) AS text, MAX(query_sample_text) AS sample,
       MAX(plan) AS plan, SUM(exec_count) AS executions, SUM(sum_errors) AS errors,
       SUM(sum_latency) / 1e9 AS total, MAX(max_latency) / 1e9 AS longest, MAX(max_mem) AS memory,
       SUM(1e0 * avg_processed_keys * exec_count) AS rowsRead,
       SUM(1e0 * avg_columnar_rows * exec_count) AS columnarRows,
       SUM(avg_parse_latency / 1e9 * exec_count) AS parsing, SUM(avg_compile_latency / 1e9 * exec_count) AS planning,
       SUM(avg_lock_wait_time / 1e9 * exec_count) AS lockWait, SUM(avg_commit_time / 1e9 * exec_count) AS committing,
       UNIX_TIMESTAMP(MIN(first_seen)) AS firstSeen, UNIX_TIMESTAMP(MAX(last_seen)) AS lastSeen
FROM information_schema.cluster_statements_summary_history
WHERE last_seen >= NOW() - INTERVAL ? SECOND AND digest = ?
GROUP BY plan_digest, schema_name
ORDER BY lastSeen DESC, firstSeen DESC;

-- name: slowQueries
SELECT instance AS instance, CAST(time AS CHAR) AS id, UNIX_TIMESTAMP(time) AS time, CAST(conn_id AS CHAR) AS session,
       user AS user, db AS db, LEFT(query, 400) AS text, query_time AS total, lockkeys_time AS lockWait,
       process_keys AS rowsRead, error_code AS error
FROM information_schema.cluster_slow_query AS slow
WHERE time >= NOW() - INTERVAL ? SECOND AND LOCATE(LOWER(?), LOWER(CONCAT_WS(' ', user, db, digest, query))) > 0
ORDER BY IF(? = 'slowest', query_time, 0) DESC, slow.time DESC
LIMIT 1000;

-- name: slowQuery
SELECT instance AS instance, UNIX_TIMESTAMP(time) AS time, user AS user, host AS host, db AS db, digest AS digest,
       query AS text, plan AS plan, query_time AS total, parse_time AS parsing, compile_time AS planning,
       lockkeys_time AS lockWait, commit_time AS committing, process_keys AS rowsRead, result_rows AS rowsReturned,
       mem_max AS memory, disk_max AS spilled, tidb_cpu_time + tikv_cpu_time AS cpu, error_code AS error,
       columnar_rows AS columnarRows
FROM information_schema.cluster_slow_query
WHERE time = CAST(? AS DATETIME(6)) AND conn_id = CAST(? AS UNSIGNED)
LIMIT 1;

-- name: topSql
SELECT digest AS digest, LEFT(MIN(digest_text), 400) AS text, SUM(exec_count) AS executions,
       SUM(sql_cpu_time) AS sqlCpu, SUM(store_cpu_time) AS storeCpu
FROM information_schema.cluster_top_sql
WHERE begin_time >= NOW() - INTERVAL ? SECOND
GROUP BY digest;

-- name: topSqlHistory
SELECT UNIX_TIMESTAMP(begin_time) AS time, interval_seconds AS seconds, IFNULL(FIND_IN_SET(digest, ?), 0) AS place,
       SUM(sql_cpu_time) AS sqlCpu, SUM(store_cpu_time) AS storeCpu
FROM information_schema.cluster_top_sql
WHERE begin_time >= NOW() - INTERVAL ? SECOND
GROUP BY 1, 2, 3;

-- name: topSqlByStore
SELECT store_id AS store, digest AS digest, SUM(store_cpu_time) AS storeCpu
FROM information_schema.cluster_top_sql_by_store
WHERE begin_time >= NOW() - INTERVAL ? SECOND
GROUP BY store_id, digest
ORDER BY storeCpu DESC;

-- name: topSqlStoreHistory
SELECT UNIX_TIMESTAMP(begin_time) AS time, interval_seconds AS seconds, IFNULL(FIND_IN_SET(digest, ?), 0) AS place,
       0 AS sqlCpu, SUM(store_cpu_time) AS storeCpu
FROM information_schema.cluster_top_sql_by_store
WHERE begin_time >= NOW() - INTERVAL ? SECOND AND store_id = ?
GROUP BY 1, 2, 3;

-- name: mppTasks
SELECT CAST(query_id AS CHAR) AS id, UNIX_TIMESTAMP(start_time) AS started, CAST(session_id AS CHAR) AS session,
       LEFT(digest_text, 300) AS text, fragment AS fragment, exchange_type AS exchangeType, store_id AS store,
       state AS state, rows_sent AS rowsSent, bytes_sent AS bytesSent, elapsed_seconds AS seconds, cpu_seconds AS cpu,
       max_memory_bytes AS memory, spilled_bytes AS spilled, error AS error
FROM information_schema.cluster_mpp_tasks
ORDER BY query_id DESC, LENGTH(fragment) DESC, fragment DESC, store_id;

-- name: replicaChannels
SELECT channel_name AS name, source AS source, state AS state, lag_seconds AS lagSeconds,
       CONCAT(applied_file, ':', applied_position) AS position, applied_transactions AS transactions,
       skipped_transactions AS skipped, error_message AS error
FROM information_schema.replica_status;

-- name: binaryLog
SELECT CONCAT(file, ':', position) AS position, executed_gtid_set AS gtids, lag_seconds AS lagSeconds,
       total_bytes AS bytes, COALESCE(last_error, '') AS error,
       (SELECT COUNT(*) FROM information_schema.cluster_binlog_consumers) AS consumers,
       (SELECT COALESCE(MAX(bytes_behind), 0) FROM information_schema.cluster_binlog_consumers) AS bytesBehind
FROM information_schema.cluster_binlog_status ORDER BY is_writer DESC LIMIT 1;

-- name: resourceGroups
SELECT name AS name, priority AS priority, burstable AS burstable,
       CAST(NULLIF(ru_per_sec, 'UNLIMITED') AS UNSIGNED) AS rateLimit, SUM(current_ru_per_sec) AS rate,
       SUM(read_ru) AS readUnits, SUM(write_ru) AS writeUnits, SUM(sql_cpu_seconds + store_cpu_seconds) AS cpu,
       SUM(wait_seconds) AS waited, SUM(rejected) AS rejected
FROM information_schema.resource_groups JOIN information_schema.cluster_resource_group_usage USING (name)
GROUP BY 1, 2, 3, 4
ORDER BY 1;

-- name: runawayQueries
SELECT LEFT(sample_sql, 300) AS text, resource_group_name AS name, action AS action, repeats AS repeats,
       IF(match_type = 'watch', 'Watch list', rule) AS cause, UNIX_TIMESTAMP(start_time) AS time
FROM mysql.tidb_runaway_queries
ORDER BY start_time DESC;

-- name: logBackup
SELECT destination AS destination, state AS state, UNIX_TIMESTAMP(restorable_from) AS earliest,
       UNIX_TIMESTAMP(restorable_to) AS latest, lag_seconds AS lagSeconds, last_error AS error
FROM information_schema.log_backup_status;

-- name: keyTraffic
SELECT UNIX_TIMESTAMP(start_time) AS time, TIMESTAMPDIFF(SECOND, start_time, end_time) AS seconds,
       start_key AS startKey, end_key AS endKey, db_name AS db, table_name AS `table`, index_name AS `index`,
       read_keys AS readKeys, read_bytes AS readBytes, written_keys AS writtenKeys, written_bytes AS writtenBytes
FROM information_schema.key_traffic
-- The period selects the resolution. The margin keeps a delay from selecting the next coarser one.
WHERE start_time >= NOW() + INTERVAL 5 SECOND - INTERVAL ? SECOND;

-- name: sessions
SELECT instance AS instance, CAST(id AS CHAR) AS id, user AS user, host AS host, db AS db, command AS command,
       time AS seconds, state AS state, LEFT(info, 1000) AS text
FROM information_schema.cluster_processlist
WHERE host NOT LIKE '%:0';

-- name: ownSessions
SELECT '' AS instance, CAST(id AS CHAR) AS id, user AS user, host AS host, db AS db, command AS command,
       time AS seconds, state AS state, LEFT(info, 1000) AS text
FROM information_schema.processlist
WHERE host NOT LIKE '%:0';

-- name: currentWaits
SELECT lock_type AS type, db_name AS db, table_name AS `table`, index_name AS `index`, key_columns AS keyColumns,
       key_values AS keyValues, wait_seconds AS seconds,
       CAST(waiter_session_id AS CHAR) AS waiter, CAST(waiter_trx_id AS CHAR) AS waiterTrx, waiter_user AS waiterUser,
       waiter_host AS waiterHost, waiter_mode AS waiterMode, waiter_sql AS waiterText,
       CAST(holder_session_id AS CHAR) AS holder, CAST(holder_trx_id AS CHAR) AS holderTrx, holder_user AS holderUser,
       holder_host AS holderHost, holder_mode AS holderMode, holder_sql AS holderText,
       waiter_current_sql AS waiterCurrent, holder_last_sql AS holderLast,
       holder_idle_seconds AS holderIdle, locked_range AS lockedRange, job_id AS job
FROM information_schema.tidewater_lock_waits;

-- name: pastWaits
SELECT lock_type AS type, db_name AS db, table_name AS `table`, index_name AS `index`, key_columns AS keyColumns,
       key_values AS keyValues, wait_seconds AS seconds,
       CAST(waiter_session_id AS CHAR) AS waiter, CAST(waiter_trx_id AS CHAR) AS waiterTrx, waiter_user AS waiterUser,
       waiter_host AS waiterHost, waiter_mode AS waiterMode, waiter_sql AS waiterText,
       CAST(holder_session_id AS CHAR) AS holder, CAST(holder_trx_id AS CHAR) AS holderTrx, holder_user AS holderUser,
       holder_host AS holderHost, holder_mode AS holderMode, holder_sql AS holderText,
       UNIX_TIMESTAMP(start_time) AS time, outcome AS outcome
FROM information_schema.tidewater_lock_wait_history
ORDER BY start_time DESC
LIMIT 1000;

-- name: statementLockWaits
SELECT lock_type AS type, db_name AS db, table_name AS `table`, index_name AS `index`, key_columns AS keyColumns,
       key_values AS keyValues, wait_seconds AS seconds,
       CAST(waiter_session_id AS CHAR) AS waiter, CAST(waiter_trx_id AS CHAR) AS waiterTrx, waiter_user AS waiterUser,
       waiter_host AS waiterHost, waiter_mode AS waiterMode, waiter_sql AS waiterText,
       CAST(holder_session_id AS CHAR) AS holder, CAST(holder_trx_id AS CHAR) AS holderTrx, holder_user AS holderUser,
       holder_host AS holderHost, holder_mode AS holderMode, holder_sql AS holderText,
       UNIX_TIMESTAMP(start_time) AS time, outcome AS outcome
FROM information_schema.tidewater_lock_wait_history
-- The middle of a wait is within its statement even if the store's clock differs a little.
WHERE waiter_session_id = CAST(? AS UNSIGNED)
  AND UNIX_TIMESTAMP(start_time) + wait_seconds / 2 BETWEEN CAST(? AS DOUBLE) AND CAST(? AS DOUBLE)
ORDER BY wait_seconds DESC;

-- name: deadlockCycles
SELECT lock_type AS type, db_name AS db, table_name AS `table`, index_name AS `index`, key_columns AS keyColumns,
       key_values AS keyValues, wait_seconds AS seconds,
       CAST(waiter_session_id AS CHAR) AS waiter, CAST(waiter_trx_id AS CHAR) AS waiterTrx, waiter_user AS waiterUser,
       waiter_host AS waiterHost, waiter_mode AS waiterMode, waiter_sql AS waiterText,
       CAST(holder_session_id AS CHAR) AS holder, CAST(holder_trx_id AS CHAR) AS holderTrx, holder_user AS holderUser,
       holder_host AS holderHost, holder_mode AS holderMode, holder_sql AS holderText,
       CAST(deadlock_id AS CHAR) AS id, UNIX_TIMESTAMP(occur_time) AS time, is_victim AS isVictim,
       is_upgrade AS isUpgrade
FROM information_schema.tidewater_deadlocks
ORDER BY occur_time DESC, deadlock_id, ordinal;

-- name: transactions
SELECT instance AS instance, CAST(trx_id AS CHAR) AS id, CAST(session_id AS CHAR) AS session, user AS user,
       host AS host, db AS db, state AS state, UNIX_TIMESTAMP(start_time) AS started,
       UNIX_TIMESTAMP(end_time) AS ended, seconds AS seconds, idle_seconds AS idle, lock_wait_seconds AS lockWait,
       isolation_level AS isolation, rows_modified AS rowsModified, write_bytes AS bytes, keys_locked AS keysLocked,
       has_range_locks AS hasRanges, table_names AS `tables`, statement_count AS statements,
       LEFT(IF(end_time IS NULL, last_sql, first_sql), 400) AS text, last_error AS error
FROM information_schema.tidewater_transactions
WHERE end_time IS NULL OR ? = 'all'
ORDER BY end_time DESC, seconds DESC;

-- name: transactionStatements
SELECT ordinal AS ordinal, UNIX_TIMESTAMP(start_time) AS started, seconds AS seconds, lock_wait_seconds AS lockWait,
       error_code AS error, digest AS digest, sql_text AS text
FROM information_schema.tidewater_transaction_statements
WHERE trx_id = CAST(? AS UNSIGNED) AND session_id = CAST(? AS UNSIGNED)
ORDER BY ordinal;

-- name: jobs
SELECT kind AS kind, CAST(job_id AS CHAR) AS id, db_name AS db, table_name AS `table`,
       LEFT(description, 400) AS description, LOWER(state) AS state, UNIX_TIMESTAMP(start_time) AS started,
       UNIX_TIMESTAMP(end_time) AS ended, processed AS processed, unit AS unit, progress AS progress, error AS error
FROM information_schema.tidewater_jobs
ORDER BY end_time IS NULL DESC, start_time DESC, job_id DESC
LIMIT 1000;

-- name: backgroundJobs
SELECT instance AS instance, name AS name, interval_seconds AS period, LOWER(state) AS state, runs AS runs,
       failures AS failures, UNIX_TIMESTAMP(last_start_time) AS started, last_duration_seconds AS seconds,
       last_error AS error
FROM information_schema.cluster_background_jobs;

-- name: nodes
SELECT type AS type, instance AS instance, status_address AS statusAddress, version AS version,
       UNIX_TIMESTAMP(start_time) AS started
FROM information_schema.cluster_info;

-- name: stores
SELECT store_id AS id, address AS address, store_state_name AS state, label AS labels, capacity AS capacity,
       available AS available, leader_count AS leaders, region_count AS regions,
       UNIX_TIMESTAMP(last_heartbeat_ts) AS heartbeat
FROM information_schema.tikv_store_status;

-- name: regions
SELECT id, name, tableCount, size, readBytes, writtenBytes, leader, stores, down, pending
FROM (SELECT region_id AS id, COUNT(DISTINCT table_id) AS tableCount,
             IFNULL(MIN(CONCAT(NULLIF(db_name, 'mysql'), '.', table_name)), CONCAT('mysql.', MIN(table_name))) AS name,
             MAX(approximate_size) * 1048576 AS size, MAX(read_bytes) AS readBytes, MAX(written_bytes) AS writtenBytes
      FROM information_schema.tikv_region_status
      WHERE LOCATE(LOWER(?), LOWER(CONCAT_WS('.', region_id, db_name, table_name))) > 0
      GROUP BY region_id) AS regions
JOIN (SELECT region_id AS id, MAX(IF(is_leader, store_id, NULL)) AS leader,
             GROUP_CONCAT(store_id ORDER BY store_id SEPARATOR ', ') AS stores,
             SUM(status = 'DOWN') AS down, SUM(status = 'PENDING') AS pending
      FROM information_schema.tikv_region_peers
      GROUP BY region_id) AS peers USING (id)
ORDER BY id;

-- name: databases
SELECT schema_name AS name FROM information_schema.schemata ORDER BY LOWER(schema_name);

-- name: tables
SELECT table_name AS name, table_type AS type FROM information_schema.tables WHERE table_schema = ? ORDER BY 1;

-- name: columns
SELECT column_name AS name, column_type AS type, column_key AS `key`
FROM information_schema.columns
WHERE table_schema = ? AND table_name = ?
ORDER BY ordinal_position;

-- name: indexAdvice
RECOMMEND INDEX RUN;

-- name: maintenanceAdvice
RECOMMEND MAINTENANCE;

-- name: causes
RECOMMEND REWRITE;

-- name: statementCauses
RECOMMEND REWRITE FOR ? WITH db = ?;

-- name: statementErrors
SELECT digest AS digest, db AS db, code AS code, MIN(text) AS text, SUM(failures) AS failures,
       MAX(IF(place = 1, message, NULL)) AS message, MAX(IF(place = 1, sample, NULL)) AS sample,
       LEFT(GROUP_CONCAT(DISTINCT user ORDER BY user SEPARATOR ', '), 200) AS users,
       UNIX_TIMESTAMP(MIN(first_seen)) AS firstSeen, UNIX_TIMESTAMP(MAX(last_seen)) AS lastSeen
FROM (SELECT digest, schema_name AS db, error_number AS code, LEFT(digest_text, 400) AS text, error_count AS failures,
             sample_message AS message, query_sample_text AS sample, user, first_seen, last_seen,
             ROW_NUMBER() OVER (PARTITION BY digest, schema_name, error_number ORDER BY last_seen DESC) AS place
      FROM information_schema.cluster_statement_errors
      WHERE ? IN ('', digest)) AS errors
GROUP BY digest, db, code
HAVING MAX(last_seen) >= NOW() - INTERVAL ? SECOND
ORDER BY 5 DESC
LIMIT 1000;

-- name: databaseSizes
SELECT schema_name AS name, IFNULL(tableCount, 0) AS tableCount, IFNULL(unanalyzed, 0) AS unanalyzed,
       rowCount AS rowCount, bytes AS bytes
FROM information_schema.schemata
LEFT JOIN (SELECT table_schema, SUM(index_name IS NULL) AS tableCount,
                  SUM(index_name IS NULL AND estimated_rows IS NULL) AS unanalyzed,
                  SUM(IF(index_name IS NULL, estimated_rows, NULL)) AS rowCount, SUM(estimated_bytes) AS bytes
           FROM information_schema.table_sizes GROUP BY table_schema) AS sizes ON table_schema = schema_name
WHERE LOWER(schema_name) NOT IN ('information_schema', 'performance_schema', 'metrics_schema', 'mysql', 'sys')
ORDER BY LOWER(schema_name);

-- name: tableSizes
SELECT table_schema AS db, table_name AS name, MAX(estimated_rows) AS rowCount,
       SUM(IF(index_name IS NULL, estimated_bytes, NULL)) AS dataBytes,
       SUM(IF(index_name IS NULL, NULL, estimated_bytes)) AS indexBytes, COUNT(index_name) AS indexCount,
       UNIX_TIMESTAMP(MAX(analyze_time)) AS analyzed, MAX(modified_rows) AS modified
FROM information_schema.table_sizes
WHERE LOWER(table_schema) <> 'mysql' AND ? IN ('', table_schema) AND LOCATE(LOWER(?), LOWER(table_name)) > 0
GROUP BY table_schema, table_name
ORDER BY SUM(estimated_bytes) DESC, MAX(modified_rows) DESC, table_schema, table_name
LIMIT 1000;

-- name: tableSize
SELECT index_name AS name, estimated_rows AS rowCount, estimated_bytes AS bytes,
       UNIX_TIMESTAMP(analyze_time) AS analyzed, modified_rows AS modified
FROM information_schema.table_sizes
WHERE table_schema = ? AND table_name = ?;

-- name: tableIndexes
SELECT index_name AS name, MIN(non_unique) = 0 AS isUnique, MIN(is_visible) = 'YES' AS isVisible,
       GROUP_CONCAT(IFNULL(column_name, CONCAT('(', expression, ')')) ORDER BY seq_in_index SEPARATOR ', ') AS parts
FROM information_schema.statistics
WHERE table_schema = ? AND table_name = ?
GROUP BY index_name
ORDER BY index_name <> 'PRIMARY', index_name;

-- name: tableDefinition
SHOW CREATE TABLE ?.?;

-- name: indexUsage
SELECT index_name AS name, SUM(query_total) AS statements, SUM(rows_access_total) AS rowsRead,
       UNIX_TIMESTAMP(MAX(last_access_time)) AS lastRead, UNIX_TIMESTAMP(MAX(counted_since)) AS since
FROM information_schema.cluster_tidb_index_usage
WHERE table_schema = ? AND table_name = ?
GROUP BY index_name;

-- name: unreadIndexes
SELECT table_schema AS db, table_name AS name, COUNT(*) AS indexCount, MAX(since) AS since
FROM (SELECT table_schema, table_name, UNIX_TIMESTAMP(MAX(counted_since)) AS since
      FROM information_schema.cluster_tidb_index_usage
      WHERE index_name <> 'PRIMARY' AND LOWER(table_schema) <> 'mysql' AND ? IN ('', table_schema)
      GROUP BY table_schema, table_name, index_name
      HAVING SUM(query_total) = 0) AS unread
GROUP BY table_schema, table_name;

-- name: lockWaits
-- Deprecated: no page uses it.
SELECT CAST(session_id AS CHAR) AS waiter, CAST(holding_session_id AS CHAR) AS holder, key_info AS keyInfo,
       waiting_time AS seconds, holding_sql_digest_text AS holderText
FROM information_schema.data_lock_waits;

-- name: lockWaitHistory
-- Deprecated: no page uses it.
SELECT UNIX_TIMESTAMP(waiting_start_time) AS time, CAST(session_id AS CHAR) AS session, waiting_time AS seconds,
       LEFT(sql_digest_text, 400) AS text, LEFT(holding_sql_digest_text, 400) AS holderText, key_info AS keyInfo,
       LOWER(outcome) AS outcome
FROM information_schema.lock_wait_history
ORDER BY waiting_start_time DESC
LIMIT 1000;

-- name: deadlocks
-- Deprecated: no page uses it.
SELECT CAST(deadlock_id AS CHAR) AS id, UNIX_TIMESTAMP(occur_time) AS time, CAST(session_id AS CHAR) AS session,
       current_sql_digest_text AS text, holding_sql_digest_text AS holderText, key_info AS keyInfo
FROM information_schema.cluster_deadlocks
ORDER BY occur_time DESC;

-- name: ddlWaits
-- Deprecated: no page uses it.
SELECT job_id AS job, db_name AS db, table_name AS `table`, query AS text, CAST(session_id AS CHAR) AS holder
FROM mysql.tidb_mdl_view;
