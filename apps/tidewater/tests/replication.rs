//! One server as the replica of another.

use std::process::Command;
use std::time::Duration;

use mysql_async::prelude::Queryable;

use crate::server_process::ServerProcess;

#[track_caller]
fn migrate(source: &ServerProcess, target: &ServerProcess, options: &[&str], expected: &str) {
    let [from, to] = [source, target].map(|server| format!("mysql://root@127.0.0.1:{}/test", server.port));
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let output = command
        .args(["migrate", "--threads=1", "--from", &from, "--to", &to])
        .args(options)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains(expected), "{text}");
}

async fn wait_for_row(server: &ServerProcess, query: &str) {
    let mut connection = server.connect().await;
    let found = async {
        while connection.query_first::<u8, _>(query).await.unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), found).await.expect(query);
}

#[tokio::test]
async fn a_migration_survives_a_kill_during_a_schema_change() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let source = ServerProcess::start_with(directories[0].path(), &["--log-bin"]);
    let mut target = ServerProcess::start(directories[1].path());
    let mut writer = source.connect().await;
    let schema =
        "USE test; CREATE TABLE a (n INT, b BLOB, f FLOAT); INSERT INTO a VALUES (1, x'00275cff', 1.2345678)";
    writer.query_drop(schema).await.unwrap();
    migrate(&source, &target, &[], "safe to switch");

    // The open transaction keeps the job in the queue, from which it continues after the restart.
    let mut blocker = target.connect().await;
    blocker.query_drop("BEGIN; SELECT * FROM test.a").await.unwrap();
    writer
        .query_drop("INSERT INTO a (n) VALUES (2); ALTER TABLE a ADD m INT; UPDATE a SET m = n")
        .await
        .unwrap();
    wait_for_row(&target, "SELECT 1 FROM information_schema.ddl_jobs WHERE job_type = 'add column'").await;
    target.kill();
    let target = ServerProcess::start(directories[1].path());
    migrate(&source, &target, &[], "1 tables, 2 rows");

    target.connect().await.query_drop("UPDATE test.a SET f = 1.2345679 WHERE n = 1").await.unwrap();
    migrate(&source, &target, &[], "column `f` of the row (`n` = 1, `b` = 0x00275CFF");
    migrate(&source, &target, &["--switch"], "no verified migration");
    migrate(&source, &target, &["--restart"], "safe to switch");
    migrate(&source, &target, &["--switch"], "migration is complete");
    migrate(&source, &target, &["--restart"], "database 'test' is not empty");
}

#[tokio::test]
async fn a_restored_replica_waits_to_be_started() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let source = ServerProcess::start_with(&path("source"), &["--log-bin"]);
    let replica = ServerProcess::start(&path("replica"));
    let mut connection = replica.connect().await;
    for sql in [
        format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {}, MASTER_USER = 'root'",
            source.port
        ),
        "START REPLICA".to_owned(),
        format!("BACKUP DATABASE * TO '{}'", path("archive").display()),
    ] {
        connection.query_drop(sql).await.unwrap();
    }
    source.connect().await.query_drop("CREATE DATABASE later").await.unwrap();
    let mut restore = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    restore.current_dir(&directory).args(["restore", "--data", "copy", "--from"]).arg(path("archive"));
    assert!(restore.output().unwrap().status.success());

    let copy = ServerProcess::start(&path("copy"));
    wait_for_row(
        &copy,
        "SELECT 1 FROM information_schema.replica_status WHERE error_message LIKE '%restored%'",
    )
    .await;
    let later = "SELECT 1 FROM information_schema.schemata WHERE schema_name = 'later'";
    assert_eq!(copy.connect().await.query_first::<u8, _>(later).await.unwrap(), None);
    copy.connect().await.query_drop("START REPLICA").await.unwrap();
    wait_for_row(&copy, later).await;
}
