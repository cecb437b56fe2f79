//! The files in `monitoring/` against Prometheus, and the MySQL exporter against Tidewater.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::process::{Scratch, Server, free_address, get, retry};
use crate::{command, system};

const EXPORTER: &str = "prometheus-mysqld-exporter";
/// The exporter's optional collectors, except those for TokuDB, Aurora, replicas and pt-heartbeat.
const COLLECTORS: &str = "auto_increment.columns binlog_size engine_innodb_status mysql.user \
    info_schema.clientstats info_schema.innodb_metrics info_schema.innodb_tablespaces info_schema.processlist \
    info_schema.schemastats info_schema.tables info_schema.tablestats info_schema.userstats \
    perf_schema.eventsstatements perf_schema.eventsstatementssum perf_schema.eventswaits perf_schema.file_events \
    perf_schema.file_instances perf_schema.indexiowaits perf_schema.memory_events perf_schema.tableiowaits \
    perf_schema.tablelocks perf_schema.replication_applier_status_by_worker \
    perf_schema.replication_group_member_stats perf_schema.replication_group_members";

fn folder() -> PathBuf {
    command::workspace_root().join("monitoring")
}

fn promtool() -> anyhow::Result<Command> {
    // Since Debian 13 it has a package of its own.
    let program =
        system::unpacked("prometheus", "promtool").or_else(|_| system::unpacked("promtool", "promtool"))?;
    let mut command = Command::new(program);
    command.current_dir(folder());
    Ok(command)
}

pub fn check_rules() -> anyhow::Result<()> {
    command::run(promtool()?.args(["check", "config", "prometheus.yml"]))?;
    command::run(promtool()?.args(["test", "rules", "alerts.test.yml"]))
}

/// Every query of the dashboards must return a number, and every target's metrics must pass the linter.
pub fn check_panels(
    scratch: &Scratch,
    server: &Server,
    targets: &[String],
    dashboards: &[&str],
) -> anyhow::Result<()> {
    ensure!(server.sql("SELECT missing").is_err(), "the panel of errors needs a failed statement");
    let config = json!({
        "global": { "scrape_interval": "1s" },
        "scrape_configs": [{ "job_name": "tidewater", "static_configs": [{ "targets": targets }] }],
    });
    fs::write(scratch.0.join("prometheus.yml"), config.to_string())?;
    let address = free_address()?;
    let mut command = scratch.command(system::unpacked("prometheus", "prometheus")?);
    command.args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=series",
        "--web.listen-address",
        &address,
    ]);
    let mut prometheus = scratch.spawn("prometheus", &mut command)?;
    prometheus.wait_for("Server is ready")?;
    let mut pending = dashboards.iter().map(|name| queries(name)).collect::<Result<Vec<_>, _>>()?.concat();
    retry(|| {
        pending.retain(|query| !returns_number(&address, query).unwrap_or(false));
        ensure!(pending.is_empty(), "these queries return no data:\n{}", pending.join("\n"));
        Ok(())
    })?;
    for target in targets {
        let path = scratch.0.join("metrics.txt");
        fs::write(&path, get(target, "/metrics")?)?;
        let findings = promtool()?.args(["check", "metrics"]).stdin(File::open(path)?).output()?.stderr;
        let findings = String::from_utf8_lossy(&findings);
        // Counters of the `metrics` crate are integers, so CPU time cannot be in seconds.
        ensure!(findings.lines().all(|line| line.ends_with("instead of \"microseconds\"")), "{findings}");
    }
    Ok(())
}

fn queries(dashboard: &str) -> anyhow::Result<Vec<String>> {
    let dashboard: Value =
        serde_json::from_slice(&fs::read(folder().join(format!("grafana/{dashboard}.json")))?)?;
    let panels = dashboard["panels"].as_array().context("a dashboard has no panels")?;
    let expand = |target: &Value| {
        let query = target["expr"].as_str().context("a panel has no query")?;
        Ok(query.replace("$instance", ".*").replace("$__rate_interval", "1m"))
    };
    panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten().map(expand).collect()
}

fn returns_number(prometheus: &str, query: &str) -> anyhow::Result<bool> {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let response: Value = serde_json::from_str(&get(prometheus, &format!("/api/v1/query?query={encoded}"))?)?;
    Ok(response["data"]["result"].as_array().into_iter().flatten().any(|series| series["value"][1] != "NaN"))
}

/// Scrapes with the privileges that the exporter's manual recommends.
pub fn check_exporter(scratch: &Scratch, server: &Server) -> anyhow::Result<()> {
    server.sql("CREATE USER exporter IDENTIFIED BY 'exporter'")?;
    server.sql("GRANT PROCESS, REPLICATION CLIENT, SELECT ON *.* TO exporter")?;
    let login = format!("[client]\nuser=exporter\npassword=exporter\nhost=127.0.0.1\nport={}\n", server.port);
    fs::write(scratch.0.join("exporter.cnf"), login)?;
    let address = free_address()?;
    let mut command = scratch.command(system::unpacked(EXPORTER, EXPORTER)?);
    command.env_remove("DATA_SOURCE_NAME").args([
        "--config.my-cnf=exporter.cnf",
        "--web.listen-address",
        &address,
    ]);
    let mut exporter = scratch
        .spawn("exporter", command.args(COLLECTORS.split(' ').map(|name| format!("--collect.{name}"))))?;
    exporter.wait_for("Listening on")?;
    let metrics = retry(|| get(&address, "/metrics"))?;
    let log = exporter.log();
    let errors: Vec<_> = log.lines().filter(|line| line.to_lowercase().contains("level=error")).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    for series in [
        "mysql_up",
        "mysql_global_status_bytes_sent",
        "mysql_global_status_commands_total{command=\"select\"}",
        "mysql_perf_schema_events_statements_total",
        "mysql_perf_schema_index_io_waits_total",
    ] {
        ensure!(
            metrics.lines().any(|line| line.starts_with(series) && !line.ends_with(" 0")),
            "{series} is missing or 0"
        );
    }
    Ok(())
}
