//! Account statements.

use crate::log::Log;

const IGNORE: &str = "CHANGE REPLICATION FILTER REPLICATE_IGNORE_USER = ('root'), \
                      REPLICATE_IGNORE_ACCOUNT = ('own@%'), REPLICATE_DO_DB = (d, mysql)";

fn restricting() -> Log {
    Log::mysql().answer("partial_revokes", &["partial_revokes", "ON"])
}

#[tokio::test]
async fn ignored_accounts_and_filtered_objects_are_left_alone() {
    let log = Log::mysql().setting(11, b"\x04root\x09localhost").run(
        "CREATE USER ann, own, root@localhost; ALTER USER root@'%' ACCOUNT LOCK; ALTER USER USER() ACCOUNT LOCK;
         GRANT PROXY ON ann TO root@localhost; GRANT SELECT ON d.* TO root@localhost, ann; GRANT own TO ann;
         GRANT SELECT ON o.t TO ann; REVOKE SELECT ON o.t FROM ann; GRANT INSERT ON D.* TO ann;
         CREATE USER bob; DROP USER root@'%', bob, own",
    );
    let mut replica = log.replica(&format!("CREATE USER own; {IGNORE}")).await;
    assert_eq!(replica.replicate().await, "0");
    let accounts = "SELECT CONCAT(user, '@', host, account_locked) FROM mysql.user \
                    WHERE user NOT LIKE 'mysql.%' ORDER BY 1";
    assert_eq!(replica.run(accounts).await, "ann@%N\nown@%N\nroot@%N");
    assert_eq!(
        replica.run("SHOW GRANTS FOR ann").await,
        "GRANT USAGE ON *.* TO 'ann'@'%'\nGRANT SELECT ON `d`.* TO 'ann'@'%'"
    );
    let log = Log::mysql().run("RENAME USER ann TO root@localhost");
    log.replica(&format!("CREATE USER ann; {IGNORE}")).await.assert_stops("an ignored account").await;
}

#[tokio::test]
async fn a_grant_under_partial_revokes_gives_no_more_than_on_the_source() {
    let grants =
        "GRANT SELECT ON *.* TO 'ann'@'%' AS 'root'@'localhost' WITH ROLE NONE; GRANT INSERT ON a_b.* TO ann";
    let mut replica =
        restricting().answer("mysql.user", &["ann", "%", "0"]).run(grants).replica("CREATE USER ann").await;
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(
        replica.run("SHOW GRANTS FOR ann").await,
        "GRANT SELECT ON *.* TO 'ann'@'%'\nGRANT INSERT ON `a\\_b`.* TO 'ann'@'%'"
    );
    let mut replica =
        restricting().answer("mysql.user", &["ann", "%", "1"]).run(grants).replica("CREATE USER ann").await;
    replica.assert_stops("a partial revoke may restrict").await;
    assert_eq!(replica.run("SHOW GRANTS FOR ann").await, "GRANT USAGE ON *.* TO 'ann'@'%'");
}

#[tokio::test]
async fn a_partial_revoke_takes_the_global_privilege_away_and_stops() {
    let log = restricting().run("REVOKE INSERT ON d.* FROM ann; REVOKE IF EXISTS SELECT ON mysql.* FROM ann");
    let mut replica =
        log.replica("CREATE USER ann; GRANT SELECT, INSERT ON *.* TO ann; GRANT INSERT ON d.* TO ann").await;
    replica.assert_stops("has revoked SELECT ON *.*").await;
    assert_eq!(replica.run("SHOW GRANTS FOR ann").await, "GRANT INSERT ON *.* TO 'ann'@'%'");
}

#[tokio::test]
async fn the_invoker_becomes_the_definer_of_an_altered_event() {
    let log = Log::mysql().setting(11, b"\x03ann\x01%").run("ALTER EVENT e ENABLE");
    let mut replica =
        log.replica("CREATE USER ann; CREATE EVENT e ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1").await;
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(
        replica.run("SELECT CONCAT(definer, status) FROM information_schema.events").await,
        "ann@%DISABLED"
    );
}

#[tokio::test]
async fn a_direct_change_to_a_grant_table_stops_the_channel() {
    let log = || Log::mysql().using("mysql").run("BEGIN");
    for log in [log().delete("user", 1, b"ann"), log().run("DELETE FROM db")] {
        log.run("COMMIT").replica(IGNORE).await.assert_stops("directly").await;
    }
    assert_eq!(log().delete("plugin", 1, b"ann").run("COMMIT").replica(IGNORE).await.replicate().await, "0");
}
