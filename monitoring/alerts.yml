groups:
  - name: tidewater
    rules:
      - alert: TidewaterProcessDown
        expr: up{job="tidewater"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The process does not respond to scrapes.
          runbook: docs/operations/runbooks.md#tidewaterprocessdown
      - alert: TidewaterPdNoLeader
        expr: tidewater_pd_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The PD member cannot reach a leader. Without one, no transaction can start.
          runbook: docs/operations/runbooks.md#tidewaterpdnoleader
      - alert: TidewaterRegionsUnavailable
        expr: tidewater_pd_unavailable_regions > 0 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Regions have no leader or no majority. Statements that use them fail.
          runbook: docs/operations/runbooks.md#tidewaterregionsunavailable
      - alert: TidewaterStoreDown
        expr: tidewater_pd_down_stores > 0 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A store does not respond to PD. Run `tidewater ctl status`.
          runbook: docs/operations/runbooks.md#tidewaterstoredown
      - alert: TidewaterPdMemberDown
        expr: tidewater_pd_down_members > 0 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A PD member does not respond to the leader. Run `tidewater ctl status`.
          runbook: docs/operations/runbooks.md#tidewaterpdmemberdown
      - alert: TidewaterRegionsUnderReplicated
        expr: tidewater_pd_under_replicated_regions > 0 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Regions have fewer up-to-date replicas than required.
          runbook: docs/operations/runbooks.md#tidewaterregionsunderreplicated
      - alert: TidewaterRegionsUnknown
        expr: tidewater_pd_unknown_regions > 0 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: No leader confirms the state of some regions.
          runbook: docs/operations/runbooks.md#tidewaterregionsunknown
      - alert: TidewaterMixedReleases
        expr: tidewater_pd_store_releases > 1 and time() - tidewater_pd_status_timestamp_seconds < 60
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: The stores have run different releases for six hours.
          runbook: docs/operations/runbooks.md#tidewatermixedreleases
      - alert: TidewaterCertificateExpiring
        expr: tidewater_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A cluster certificate expires within 14 days.
          runbook: docs/operations/runbooks.md#tidewatercertificateexpiring
      - alert: TidewaterStoreRejectsWrites
        expr: tidewater_kv_disk_full == 1 or tidewater_kv_read_only == 1 or tidewater_kv_engine_write_stopped == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store cannot write. Check its disk and /health.
          runbook: docs/operations/runbooks.md#tidewaterstorerejectswrites
      - alert: TidewaterReplicaDamaged
        expr: |
          increase(tidewater_kv_damaged_replicas_total[1h]) > 0
          or increase(tidewater_kv_consistency_undecided_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: A replica is damaged or differs from the others. Check the store's log.
          runbook: docs/operations/runbooks.md#tidewaterreplicadamaged
      - alert: TidewaterDiskSpaceLow
        expr: |
          tidewater_process_disk_available_bytes
          / (tidewater_process_disk_available_bytes + tidewater_process_disk_used_bytes) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than 10% of the data disk is free.
          runbook: docs/operations/runbooks.md#tidewaterdiskspacelow
      - alert: TidewaterMemoryHigh
        expr: tidewater_process_resident_memory_bytes / tidewater_process_memory_limit_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The process uses more than 90% of the memory.
          runbook: docs/operations/runbooks.md#tidewatermemoryhigh
      - alert: TidewaterCpuHigh
        expr: rate(tidewater_process_cpu_microseconds_total[5m]) / 1e6 / tidewater_process_cpu_cores > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The process uses more than 90% of the CPU. See Top SQL on the dashboard.
          runbook: docs/operations/runbooks.md#tidewatercpuhigh
      - alert: TidewaterConnectionsNearLimit
        expr: tidewater_server_connections / tidewater_server_max_connections > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 90% of max_connections are in use.
          runbook: docs/operations/runbooks.md#tidewaterconnectionsnearlimit
      - alert: TidewaterErrorRateHigh
        expr: |
          sum by (instance) (rate(tidewater_statement_errors_total[5m]))
          / sum by (instance) (rate(tidewater_statement_duration_seconds_count[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 5% of statements fail. See Statements on the dashboard.
          runbook: docs/operations/runbooks.md#tidewatererrorratehigh
      - alert: TidewaterLatencyHigh
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (rate(tidewater_statement_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The 99th percentile latency is above 1 second. See Slow queries on the dashboard.
          runbook: docs/operations/runbooks.md#tidewaterlatencyhigh
      - alert: TidewaterLockContention
        expr: tidewater_kv_lock_waiters > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Many statements wait for row locks. See Sessions and locks on the dashboard.
          runbook: docs/operations/runbooks.md#tidewaterlockcontention
      - alert: TidewaterGarbageCollectionFailing
        expr: |
          sum by (instance) (increase(tidewater_gc_rounds_total{result="error"}[20m])) > 0
          or sum by (instance) (increase(tidewater_kv_gc_rounds_total{result="error"}[20m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Garbage collection keeps failing, so old row versions accumulate.
          runbook: docs/operations/runbooks.md#tidewatergarbagecollectionfailing
      - alert: TidewaterLogEntriesDropped
        expr: sum by (instance) (rate(tidewater_statement_log_dropped_total[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The slow or general log cannot be written. Check the log disk.
          runbook: docs/operations/runbooks.md#tidewaterlogentriesdropped
