groups:
  - name: tidewater
    rules:
      - alert: TidewaterProcessDown
        expr: up{job="tidewater"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The process does not respond to scrapes.
      - alert: TidewaterStoreDown
        expr: |
          sum by (instance) (tidewater_pd_stores{state=~"disconnected|down"}) > 0
          and on (instance) time() - tidewater_pd_heartbeat_timestamp_seconds < 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A store sends no heartbeats. Run `tidewater ctl stores`.
      - alert: TidewaterStoreRejectsWrites
        expr: tidewater_kv_disk_full == 1 or tidewater_kv_read_only == 1 or tidewater_kv_engine_write_stopped == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store cannot write. Check its disk and /health.
      - alert: TidewaterReplicaDamaged
        expr: |
          increase(tidewater_kv_damaged_replicas_total[1h]) > 0
          or increase(tidewater_kv_consistency_undecided_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: A replica is damaged or differs from the others. Check the store's log.
      - alert: TidewaterDiskSpaceLow
        expr: |
          tidewater_process_disk_available_bytes
          / (tidewater_process_disk_available_bytes + tidewater_process_disk_used_bytes) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than 10% of the data disk is free.
      - alert: TidewaterMemoryHigh
        expr: tidewater_process_resident_memory_bytes / tidewater_process_memory_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The process uses more than 90% of the memory.
      - alert: TidewaterCpuHigh
        expr: rate(tidewater_process_cpu_microseconds_total[5m]) / 1e6 / tidewater_process_cpu_cores > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The process uses more than 90% of the CPU. See Top SQL on the dashboard.
      - alert: TidewaterConnectionsNearLimit
        expr: tidewater_server_connections / tidewater_server_max_connections > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 90% of max_connections are in use.
      - alert: TidewaterErrorRateHigh
        expr: |
          sum by (instance) (rate(tidewater_statement_errors_total[5m]))
          / sum by (instance) (rate(tidewater_statement_duration_seconds_count[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 5% of statements fail. See Statements on the dashboard.
      - alert: TidewaterLatencyHigh
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(tidewater_statement_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The 99th percentile latency is above 1 second. See Slow queries on the dashboard.
      - alert: TidewaterLockContention
        expr: tidewater_kv_lock_waiters > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Many statements wait for row locks. See Sessions and locks on the dashboard.
      - alert: TidewaterGarbageCollectionFailing
        expr: sum by (instance) (increase(tidewater_gc_rounds_total{result="error"}[20m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Garbage collection keeps failing, so old row versions accumulate.
      - alert: TidewaterLogEntriesDropped
        expr: sum by (instance) (rate(tidewater_statement_log_dropped_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The slow or general log cannot be written. Check the log disk.
