# Each alert must fire for the instance "bad" and not for "good".
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="tidewater",instance="bad"}', values: '0x40' }
      - { series: 'up{job="tidewater",instance="good"}', values: '1x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterProcessDown",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_has_leader{instance="bad"}', values: '0x40' }
      - { series: 'tidewater_pd_has_leader{instance="good"}', values: '1x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterPdNoLeader",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_unavailable_regions{instance="bad"}', values: '2x40' }
      - { series: 'tidewater_pd_unavailable_regions{instance="good"}', values: '2x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterRegionsUnavailable",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_down_stores{instance="bad"}', values: '2x40' }
      - { series: 'tidewater_pd_down_stores{instance="good"}', values: '2x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterStoreDown",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_down_members{instance="bad"}', values: '2x40' }
      - { series: 'tidewater_pd_down_members{instance="good"}', values: '2x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterPdMemberDown",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_under_replicated_regions{instance="bad"}', values: '2x40' }
      - { series: 'tidewater_pd_under_replicated_regions{instance="good"}', values: '2x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterRegionsUnderReplicated",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_unknown_regions{instance="bad"}', values: '2x40' }
      - { series: 'tidewater_pd_unknown_regions{instance="good"}', values: '2x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x40' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterRegionsUnknown",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_pd_store_releases{instance="bad"}', values: '2x400' }
      - { series: 'tidewater_pd_store_releases{instance="good"}', values: '2x400' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="bad"}', values: '0+60x400' }
      - { series: 'tidewater_pd_status_timestamp_seconds{instance="good"}', values: '0x400' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 400m
        exp_samples: [{ labels: '{alertname="TidewaterMixedReleases",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_tls_certificate_expiry_timestamp_seconds{instance="bad"}', values: '1000000x40' }
      - { series: 'tidewater_tls_certificate_expiry_timestamp_seconds{instance="good"}', values: '2000000x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterCertificateExpiring",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_kv_disk_full{instance="bad"}', values: '1x40' }
      - { series: 'tidewater_kv_disk_full{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterStoreRejectsWrites",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_kv_damaged_replicas_total{instance="bad"}', values: '0x9 1x30' }
      - { series: 'tidewater_kv_damaged_replicas_total{instance="good"}', values: '0x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterReplicaDamaged",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_process_disk_available_bytes{instance="bad"}', values: '5x40' }
      - { series: 'tidewater_process_disk_available_bytes{instance="good"}', values: '20x40' }
      - { series: 'tidewater_process_disk_used_bytes{instance="bad"}', values: '95x40' }
      - { series: 'tidewater_process_disk_used_bytes{instance="good"}', values: '80x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterDiskSpaceLow",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_process_resident_memory_bytes{instance="bad"}', values: '95x40' }
      - { series: 'tidewater_process_resident_memory_bytes{instance="good"}', values: '50x40' }
      - { series: 'tidewater_process_memory_limit_bytes{instance="bad"}', values: '100x40' }
      - { series: 'tidewater_process_memory_limit_bytes{instance="good"}', values: '100x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterMemoryHigh",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_process_cpu_microseconds_total{instance="bad"}', values: '0+60000000x40' }
      - { series: 'tidewater_process_cpu_microseconds_total{instance="good"}', values: '0+60000000x40' }
      - { series: 'tidewater_process_cpu_cores{instance="bad"}', values: '1x40' }
      - { series: 'tidewater_process_cpu_cores{instance="good"}', values: '2x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterCpuHigh",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_server_connections{instance="bad"}', values: '95x40' }
      - { series: 'tidewater_server_connections{instance="good"}', values: '50x40' }
      - { series: 'tidewater_server_max_connections{instance="bad"}', values: '100x40' }
      - { series: 'tidewater_server_max_connections{instance="good"}', values: '100x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterConnectionsNearLimit",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_statement_errors_total{code="1062",instance="bad"}', values: '0+10x40' }
      - { series: 'tidewater_statement_errors_total{code="1062",instance="good"}', values: '0+1x40' }
      - { series: 'tidewater_statement_duration_seconds_count{type="insert",instance="bad"}', values: '0+100x40' }
      - { series: 'tidewater_statement_duration_seconds_count{type="insert",instance="good"}', values: '0+100x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterErrorRateHigh",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_statement_duration_seconds_bucket{le="1",instance="bad"}', values: '0+90x40' }
      - { series: 'tidewater_statement_duration_seconds_bucket{le="1",instance="good"}', values: '0+100x40' }
      - { series: 'tidewater_statement_duration_seconds_bucket{le="5",instance="bad"}', values: '0+100x40' }
      - { series: 'tidewater_statement_duration_seconds_bucket{le="5",instance="good"}', values: '0+100x40' }
      - { series: 'tidewater_statement_duration_seconds_bucket{le="+Inf",instance="bad"}', values: '0+100x40' }
      - { series: 'tidewater_statement_duration_seconds_bucket{le="+Inf",instance="good"}', values: '0+100x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterLatencyHigh",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_kv_lock_waiters{instance="bad"}', values: '20x40' }
      - { series: 'tidewater_kv_lock_waiters{instance="good"}', values: '1x38 20 20' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterLockContention",instance="bad"}', value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'tidewater_gc_rounds_total{result="error",instance="bad"}', values: '0+1x40' }
      - { series: 'tidewater_gc_rounds_total{result="error",instance="good"}', values: '1x40' }
      - { series: 'tidewater_kv_gc_rounds_total{result="error",instance="store"}', values: '0+1x40' }
      - { series: 'tidewater_kv_gc_rounds_total{result="ok",instance="good"}', values: '0+1x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="TidewaterGarbageCollectionFailing",instance="bad"}', value: 1 }
          - { labels: '{alertname="TidewaterGarbageCollectionFailing",instance="store"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'tidewater_statement_log_dropped_total{log="slow",instance="bad"}', values: '0+1x40' }
      - { series: 'tidewater_statement_log_dropped_total{log="slow",instance="good"}', values: '1x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{ labels: '{alertname="TidewaterLogEntriesDropped",instance="bad"}', value: 1 }]
