//! `tidewater migrate` from one server to another, which is killed while it replicates.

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
    let (mut blocker, mut watcher) = (target.connect().await, target.connect().await);
    blocker.query_drop("BEGIN; SELECT * FROM test.a").await.unwrap();
    writer
        .query_drop("INSERT INTO a (n) VALUES (2); ALTER TABLE a ADD m INT; UPDATE a SET m = n")
        .await
        .unwrap();
    let job = "SELECT 1 FROM information_schema.ddl_jobs WHERE job_type = 'add column'";
    let queued = async {
        while watcher.query_first::<u8, _>(job).await.unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), queued).await.unwrap();
    target.kill();
    let target = ServerProcess::start(directories[1].path());
    migrate(&source, &target, &[], "1 tables, 2 rows");

    target.connect().await.query_drop("UPDATE test.a SET f = 1.2345679 WHERE n = 1").await.unwrap();
    migrate(&source, &target, &[], "the rows of `test`.`a` differ");
    migrate(&source, &target, &["--switch"], "no verified migration");
    migrate(&source, &target, &["--restart"], "safe to switch");
    migrate(&source, &target, &["--switch"], "migration is complete");
    migrate(&source, &target, &["--restart"], "database 'test' is not empty");
}
