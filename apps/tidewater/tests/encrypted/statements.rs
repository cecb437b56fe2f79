//! MySQL's clauses and variables report encryption only where it is in force.

use mysql_async::{Conn, OptsBuilder};

use super::{KEY, Site, refuse, run};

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
        ("SHOW CREATE TABLE t", " /*!80016 ENCRYPTION='Y' */ COMMENT='c'"),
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
