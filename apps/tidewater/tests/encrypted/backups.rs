//! Which key opens a backup, and when one may be plain text.

use std::fs;

use super::marker::files_below;
use super::{KEY, Site, refuse, run};

const CREATE: &str = "USE test; CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)";
const SUM: &str = "SELECT SUM(id) FROM test.t";

#[tokio::test]
async fn a_backup_needs_the_master_key_that_it_was_made_with() {
    let site = Site::new();
    let mut server = site.serve(&format!("--data data {KEY}"));
    run(&mut server.connect().await, CREATE).await;
    site.run("backup --data data --to running");
    assert!(server.stop());
    site.refuse("backup --data data --to stopped", "no encryption key");
    site.run(&format!("backup --data data --to stopped {KEY}"));

    site.write_keys("old.key", "1");
    site.write_keys("master.key", "2");
    for command in ["check running", "restore --data new --from running", "salvage running --to copy"] {
        site.refuse(command, "the backup is encrypted");
        site.refuse(&format!("{command} {KEY}"), "wrong encryption key");
    }
    assert!(!site.path("new").exists());
    site.run(&format!("restore --data new --from stopped --key-file old.key {KEY}"));
    let server = site.serve(&format!("--data new {KEY}"));
    let root = &mut server.connect().await;
    assert_eq!(run(root, SUM).await, "3");

    site.write_keys("master.key", "21");
    site.run(&format!("salvage running --to copy {KEY}"));
    site.refuse("check copy", "the backup is encrypted");
    site.run(&format!("check copy {KEY}"));
    let restore = format!("DROP TABLE test.t; RESTORE TABLE test.t FROM {}; {SUM}", site.archive("copy"));
    assert_eq!(run(root, &restore).await, "3");
}

#[tokio::test]
async fn an_unencrypted_server_can_have_an_encrypted_backup() {
    let site = Site::new();
    let mut server = site.serve("--data data");
    site.run(&format!("backup --data data --to running {KEY}"));
    assert!(server.stop());
    site.run(&format!("backup --data data --to stopped {KEY}"));
    for backup in ["running", "stopped"] {
        site.refuse(&format!("check {backup}"), "the backup is encrypted");
        site.run(&format!("check {backup} {KEY}"));
    }
}

#[tokio::test]
async fn log_backup_continues_across_a_rotation_and_either_key_restores_it() {
    let (site, archive) = (Site::new(), "archive");
    let server = site.serve(&format!("--data data {KEY}"));
    let root = &mut server.connect().await;
    run(root, &format!("{CREATE}; BACKUP LOGS TO {}", site.archive(archive))).await;
    site.write_keys("master.key", "2");
    run(root, "ALTER INSTANCE ROTATE BINLOG MASTER KEY; INSERT INTO t VALUES (4); STOP BACKUP LOGS").await;
    site.refuse("restore --data none --from archive", "is encrypted");
    site.write_keys("master.key", "3");
    site.refuse(&format!("restore --data none --from archive {KEY}"), "wrong encryption key");
    for key in ["1", "2"] {
        site.write_keys("master.key", key);
        site.run(&format!("restore --data new{key} --from archive {KEY}"));
        let restored = site.serve(&format!("--data new{key} {KEY}"));
        assert_eq!(run(&mut restored.connect().await, SUM).await, "7");
    }
}

#[tokio::test]
async fn plain_text_must_be_requested_and_omits_the_password_of_replication() {
    let (site, password) = (Site::new(), "Hu3nTe8rPa55Wd0x");
    let server = site.serve(&format!("--data data {KEY}"));
    let root = &mut server.connect().await;
    let (backup, plain) =
        (format!("BACKUP DATABASE * TO {}", site.archive("archive")), "ENCRYPTION_METHOD = 'plaintext'");
    let change =
        format!("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PASSWORD = '{password}'");
    run(root, &format!("{change}; {backup} {plain}; {change}, SOURCE_USER = 'copier'")).await;
    refuse(root, &format!("{backup} INCREMENTAL"), "the database is encrypted").await;
    run(root, &format!("{backup} INCREMENTAL {plain}")).await;
    site.run("backup --data data --to backup --plaintext");
    for name in ["archive", "backup"] {
        site.run(&format!("restore --data {name}-data --from {name}"));
        // Unlike the backup, the journal and the write-ahead log are not compressed.
        let mut restored = site.serve(&format!("--data {name}-data"));
        let conn = &mut restored.connect().await;
        let status = run(conn, "CHANGE REPLICATION SOURCE TO SOURCE_PORT = 1; SHOW REPLICA STATUS").await;
        assert!(status.contains("copier"), "{status}");
        restored.kill();
        let files = files_below(&site.path(&format!("{name}-data/kv")));
        let has =
            |text| files.iter().any(|file| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(text));
        assert!(has("copier") && !has(password), "{name}");
    }
}
