//! MySQL's clauses and variables report encryption only where it is in force.

use std::time::Duration;

use mysql_async::{Conn, OptsBuilder};
use tokio::time::{sleep, timeout};

use super::{KEY, Site, refuse, run};
use crate::cluster_process::{Part, accepted, free_port, root_at};

const VARIABLES: &str = "SELECT @@default_table_encryption, @@binlog_encryption, @@innodb_redo_log_encrypt, @@innodb_undo_log_encrypt";

#[tokio::test]
async fn an_encrypted_server_accepts_and_shows_the_clauses_of_mysql() {
    let site = Site::new();
    let server = site.serve(&format!("--data data --log-bin {KEY}"));
    let root = &mut server.connect().await;
    run(root, "CREATE DATABASE d ENCRYPTION 'Y'; USE d; CREATE TABLE t (a INT) ENCRYPTION='Y' COMMENT 'c'")
        .await;
    for (sql, expected) in [
        ("SHOW CREATE DATABASE d", "*/ /*!80016 DEFAULT ENCRYPTION='Y' */"),
        ("ALTER TABLE t ENCRYPTION='N'; SHOW WARNINGS", "all data is encrypted"),
        ("SHOW CREATE TABLE t", " ENCRYPTION='Y' COMMENT='c'"),
        ("SELECT create_options FROM information_schema.tables WHERE table_schema = 'd'", "ENCRYPTION='Y'"),
        ("SELECT default_encryption FROM information_schema.schemata WHERE schema_name = 'd'", "YES"),
        ("SHOW BINARY LOGS", " Yes"),
        ("SELECT * FROM performance_schema.keyring_component_status", "Component_status Active"),
        ("SET GLOBAL binlog_encryption = ON; SET default_table_encryption = OFF; SHOW WARNINGS", "8144"),
        (VARIABLES, "1 1 1 1"),
    ] {
        let found = run(root, sql).await;
        assert!(found.contains(expected), "{sql}: {found}");
    }

    let key_id = "SELECT status_value FROM performance_schema.keyring_component_status WHERE status_key = 'Master_key_id'";
    let before =
        run(root, &format!("CREATE USER keeper; GRANT ENCRYPTION_KEY_ADMIN ON *.* TO keeper; {key_id}"))
            .await;
    let keeper = &mut Conn::new(OptsBuilder::from_opts(server.options()).user(Some("keeper"))).await.unwrap();
    refuse(keeper, "ALTER INSTANCE ROTATE BINLOG MASTER KEY", "BINLOG_ENCRYPTION_ADMIN").await;
    refuse(keeper, "ALTER INSTANCE ROTATE INNODB MASTER KEY", "put a new key there").await;
    site.write_keys("master.key", "2");
    run(keeper, "ALTER INSTANCE ROTATE INNODB MASTER KEY").await;
    assert_ne!(run(root, key_id).await, before);
}

#[tokio::test]
async fn a_cluster_reports_encryption_only_once_every_store_has_it() {
    let (site, [pd, first, second, third, with_key, without_key]) =
        (Site::new(), [(); 6].map(|()| free_port()));
    let home = site.0.path().display();
    let start =
        |name: &str, arguments: String| Part::start(name, &Vec::from_iter(arguments.split_whitespace()));
    let (pd, key) = (format!("127.0.0.1:{pd}"), format!("--encryption-key-file {home}/master.key"));
    let store = |name: &str, port: u16| {
        format!("store --pd {pd} --addr 127.0.0.1:{port} --status-addr 127.0.0.1:0 --data-dir {home}/{name}")
    };
    let sql = |port: u16| format!("sql --path {pd} --port {port} --status 0");
    let _pd = start("pd", format!("pd --client-urls http://{pd} --data-dir {home}/pd {key}"));
    let mut plain = start("plain", store("plain", first));
    let _second = start("second", format!("{} {key}", store("second", second)));
    let _sql = start("sql", format!("{} --log-dir {home}/logs {key}", sql(with_key)));
    let root = &mut accepted(&root_at(with_key)).await;
    assert_eq!(run(root, VARIABLES).await, "0 0 0 0");
    refuse(root, "CREATE TABLE test.t (a INT) ENCRYPTION='Y'", "3185").await;

    plain.stop();
    site.run(&format!("encryption convert --data plain --to converted {KEY}"));
    let _first = start("converted", format!("{} {key}", store("converted", first)));
    let reported = async {
        while run(root, "SELECT @@GLOBAL.default_table_encryption").await != "1" {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(120), reported).await.expect("the SQL node notices the change");
    run(root, "SET long_query_time = 0; CREATE TABLE test.t (a INT) ENCRYPTION='Y'; FLUSH LOGS").await;
    let printed = site.run(&format!("encryption print logs/tidewater-slow.log --data logs {KEY}"));
    let stored = std::fs::read_to_string(site.path("logs/tidewater-slow.log")).unwrap();
    assert!(printed.contains("CREATE TABLE") && !stored.contains("CREATE TABLE"));

    site.refuse(&store("third", third), "every store of the cluster is encrypted");
    site.refuse(&format!("backup --pd {pd} --to backup"), "the database is encrypted");
    site.run(&format!("backup --pd {pd} --to backup {KEY}"));
    let _keyless = start("keyless", sql(without_key));
    let keyless = &mut accepted(&root_at(without_key)).await;
    assert_eq!(run(keyless, VARIABLES).await, "0 0 0 0");
    refuse(
        keyless,
        &format!("BACKUP DATABASE * TO {}", site.archive("archive")),
        "the database is encrypted",
    )
    .await;
}
