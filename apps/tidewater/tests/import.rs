//! `tidewater export` and `tidewater import`.

use std::process::Command;

use mysql_async::Row;
use mysql_async::prelude::Queryable;

use crate::cluster_process::{ClusterProcess, accepted};

const SETUP: &str = r#"
CREATE TABLE test.source (
    id INT PRIMARY KEY, a BIGINT UNSIGNED, b DECIMAL(65, 30), c FLOAT, d DOUBLE, e BIT(9), f YEAR, g DATE,
    h DATETIME(6), i TIMESTAMP(3) NULL, j TIME(2), k VARCHAR(9) CHARSET latin1 UNIQUE, l BLOB, m ENUM('2', '1'),
    n SET('x', 'y'), o JSON, p POINT, q VECTOR(2), r INT AS (id + 1));
INSERT INTO test.source VALUES (
    1, ~0, -0.5, 1.2345678, 1e-300, 257, 0, '1000-01-01', '9999-12-31 23:59:59.999999', '2024-10-27 00:30:00.5',
    '-838:59:58.25', 'é",\n', x'ff005c78', '1', 'x,y', '{"a": [null]}', POINT(1, 2), '[1,2.5]', DEFAULT);
INSERT INTO test.source (id, k, l, n) VALUES (2, '', '', ''), (3, '\\N', NULL, NULL), (4, NULL, NULL, NULL);
CREATE USER loader;
GRANT SELECT, INSERT ON test.* TO loader"#;

#[tokio::test(flavor = "multi_thread")]
async fn every_type_survives_an_export_and_an_import_into_a_cluster() -> anyhow::Result<()> {
    let (cluster, directory) = (ClusterProcess::start(1), tempfile::tempdir()?);
    let (_second, other) = cluster.another_sql("sql-2");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.current_dir(&directory).args(arguments).arg(format!("--port={}", other.tcp_port()));
        let output = command.arg("--user=loader").output().expect("the program runs");
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    };
    let mut sql = accepted(&cluster.options()).await;
    sql.query_drop(SETUP).await?;
    accepted(&other).await.disconnect().await?;
    for format in ["csv"].into_iter().chain(cfg!(feature = "parquet").then_some("parquet")) {
        let (table, file) = (format!("test.{format}"), format!("it's.{format}"));
        sql.query_drop(format!("CREATE TABLE {table} LIKE test.source")).await?;
        assert_eq!(run(&["export", "test.source", &file]), Ok(()));
        assert!(run(&["export", "test.source", &file]).unwrap_err().contains("already exists"));
        assert!(run(&["import", &table, &file]).unwrap_err().contains("ALTER command denied"));
        sql.query_drop(format!("GRANT ALTER ON {table} TO loader")).await?;
        let from_server = format!("IMPORT INTO {table} FROM 'file'");
        assert!(run(&["shell", "-e", &from_server]).unwrap_err().contains("FILE privilege"));
        assert_eq!(run(&["import", &table, &file]), Ok(()));
        sql.query_drop(format!("ADMIN CHECK TABLE {table}")).await?;
        let expected = sql.exec_map("SELECT * FROM test.source ORDER BY id", (), Row::unwrap).await?;
        assert_eq!(
            sql.exec_map(format!("SELECT * FROM {table} ORDER BY id"), (), Row::unwrap).await?,
            expected
        );
    }
    Ok(())
}
