//! A server on a machine whose clocks change.

use std::process::Command;

use mysql_async::prelude::Queryable;

use crate::server_process::ServerProcess;

/// Both passes of 01:20 in New York.
const SETUP: &str = "CREATE TABLE test.source (ts TIMESTAMP PRIMARY KEY);
    INSERT INTO test.source VALUES ('2024-11-03 05:20:00+00:00'), ('2024-11-03 06:20:00+00:00')";

#[tokio::test(flavor = "multi_thread")]
async fn the_system_zone_is_reported_and_files_keep_their_instants() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let program = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.current_dir(&directory).env("TZ", "America/New_York");
        command
    };
    let serve = ["serve", "--port", "0", "--status-port", "0", "--log", "warn", "--data", "data"];
    let server = ServerProcess::spawn(program().args(serve));
    let run = |arguments: &[&str]| {
        let output = program().args(arguments).arg(format!("--port={}", server.port)).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    let mut sql = server.connect().await;
    let zone: Option<String> = sql.query_first("SELECT @@system_time_zone").await?;
    assert_eq!(zone.as_deref(), Some("America/New_York"));
    sql.query_drop(SETUP).await?;
    // A Parquet file holds instants, so the zone of the import does not matter.
    let parquet = cfg!(feature = "parquet").then_some(("parquet", "SYSTEM"));
    for (format, zone) in [("csv", "+00:00")].into_iter().chain(parquet) {
        let (table, file) = (format!("test.{format}"), format!("rows.{format}"));
        sql.query_drop(format!("CREATE TABLE {table} LIKE test.source")).await?;
        run(&["export", "test.source", &file]);
        run(&["import", "--time-zone", zone, &table, &file]);
        let rows: Vec<(u32, u32)> =
            sql.query(format!("SELECT HOUR(ts), UNIX_TIMESTAMP(ts) FROM {table} ORDER BY ts")).await?;
        assert_eq!(rows, [(1, 1_730_611_200), (1, 1_730_614_800)]);
    }
    Ok(())
}
