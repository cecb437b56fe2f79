global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: tidewater
    static_configs:
      # One status address for each process; information_schema.cluster_info lists them.
      - targets: ["127.0.0.1:10080"]
