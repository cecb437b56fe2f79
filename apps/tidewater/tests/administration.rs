//! XA across `kill -9`, SET CONFIG, and Security Enhanced Mode.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};

use crate::cluster_process::{ClusterProcess, accepted};
use crate::server_process::ServerProcess;

/// Runs one statement per line. `=>` is followed by its error number or by the values of its only column.
async fn check(conn: &mut Conn, script: &str) {
    for line in script.lines() {
        let (sql, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let outcome = match conn.query::<String, _>(sql).await {
            Ok(rows) => rows.join(" "),
            Err(Error::Server(error)) => error.code.to_string(),
            Err(error) => panic!("{sql}: {error}"),
        };
        assert_eq!(outcome, expected, "{sql}");
    }
}

#[tokio::test]
async fn prepared_branches_and_pd_settings_survive_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start(data.path());
    let script = "CREATE TABLE test.t (a INT PRIMARY KEY)
        SET CONFIG pd schedule.store-limit = 7
        SET CONFIG tikv storage.block-cache.capacity = '33MiB'
        SELECT value FROM information_schema.cluster_config WHERE `key` = 'storage.block-cache' => 33MiB
        XA START 'x'
        INSERT INTO test.t VALUES (1)
        XA END 'x'
        XA PREPARE 'x'";
    check(&mut server.connect().await, script).await;
    server.kill();
    let script =
        "SELECT value FROM information_schema.cluster_config WHERE `key` = 'schedule.store-limit' => 7
        SELECT COUNT(*) FROM test.t => 0
        XA COMMIT 'x'
        SELECT a FROM test.t => 1";
    check(&mut ServerProcess::start(data.path()).connect().await, script).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn set_config_reaches_other_processes() {
    let cluster = ClusterProcess::start(1);
    let (_second, options) = cluster.another_sql("sql-2");
    let mut connection = accepted(&options).await;
    // The nodes start at the same time, so the first may not have published its address yet.
    let nodes = "SELECT COUNT(DISTINCT instance) FROM information_schema.cluster_config WHERE type = 'tidb'";
    let both_respond = async {
        while connection.query_first(nodes).await.unwrap() != Some(2_u64) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), both_respond).await.expect("a SQL node is missing");
    let script = "SET CONFIG tidb log.level = 'error'
        SET CONFIG tikv log.level = 'error'
        SELECT type FROM information_schema.cluster_config WHERE value = 'error' ORDER BY 1 => tidb tidb tikv
        SET CONFIG tikv split.qps-threshold = 1234
        SET CONFIG pd `schedule.store-limit` = 1234
        SELECT type FROM information_schema.cluster_config WHERE value = '1234' ORDER BY 1 => pd tikv
        SET CONFIG tidb log.level = 'loud' => 1105
        SET CONFIG tidb port = 1 => 1105
        SET CONFIG tikv coprocessor.region-split-size = 96 => 1105
        SET CONFIG pd schedule.store-limit = -1 => 1105
        SET CONFIG tiflash log.level = 'info' => 1105";
    check(&mut connection, script).await;
}

#[tokio::test]
async fn enhanced_security_limits_root_but_not_the_operator() {
    let data = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start(data.path());
    let script = "CREATE USER operator
        GRANT ALL ON *.* TO operator
        GRANT RESTRICTED_TABLES_ADMIN, RESTRICTED_VARIABLES_ADMIN ON *.* TO operator";
    check(&mut server.connect().await, script).await;
    server.kill();
    let server = ServerProcess::start_with(data.path(), &["--enable-sem"]);
    let mut operator =
        Conn::new(OptsBuilder::from_opts(server.options()).user(Some("operator"))).await.unwrap();
    let script = "SELECT @@tidb_general_log => 0
        SET CONFIG tidb log.level = 'warn'
        SELECT value FROM information_schema.cluster_config WHERE `key` = 'security.enable-sem' => true
        DELETE FROM mysql.db";
    check(&mut operator, script).await;
    let script = "SELECT @@tidb_enable_enhanced_security => 1
        SELECT @@tidb_general_log => 1227
        SHOW VARIABLES LIKE 'tidb_config'
        SELECT 1 FROM performance_schema.global_variables WHERE variable_name = 'hostname'
        SET GLOBAL init_connect = 'DO 1' => 1227
        SET GLOBAL wait_timeout = 100
        SHOW CONFIG => 1227
        SET CONFIG tidb log.level = 'warn' => 1227
        SELECT 1 FROM information_schema.cluster_log => 1142
        SHOW TABLES FROM information_schema LIKE 'cluster_log'
        SHOW DATABASES LIKE 'metrics_schema'
        SELECT COUNT(*) FROM mysql.user => 2
        DELETE FROM mysql.db => 1142
        CREATE TABLE mysql.t (a INT) => 1142
        CREATE TABLE test.t (a INT)
        LOAD DATA INFILE 'missing' INTO TABLE test.t => 1227
        GRANT RESTRICTED_TABLES_ADMIN ON *.* TO root => 1227
        GRANT operator TO root => 1227
        SET PASSWORD FOR operator = 'new' => 1227
        DROP USER operator => 1227
        CREATE USER operator@localhost => 1227
        CREATE DEFINER = operator PROCEDURE test.p() DO 1 => 1227
        CREATE USER app
        GRANT ALL ON *.* TO app";
    check(&mut server.connect().await, &format!("{script}\nKILL {} => 1095", operator.id())).await;
}
