//! Which objects a statement or a row reaches.

use crate::log::Log;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, s VARCHAR(5) CHARSET latin1)";
const ONLY_D: &str = "CHANGE REPLICATION FILTER REPLICATE_DO_DB = (d)";
const IDS: &str = "SELECT CONCAT(id) FROM d.t ORDER BY id";

#[tokio::test]
async fn names_that_differ_in_case_are_other_objects() {
    for filter in [ONLY_D, "CHANGE REPLICATION FILTER REPLICATE_WILD_DO_TABLE = ('d.%')"] {
        let log = Log::mysql()
            .run("DROP TABLE IF EXISTS T; DROP VIEW IF EXISTS T; RENAME TABLE t TO T; RENAME TABLE T TO t");
        let log = log.using("D").run("BEGIN").insert("t", 1, b"a").run("COMMIT; TRUNCATE t; DROP DATABASE D");
        let mut replica = log.replica(&format!("{TABLE}; INSERT INTO t VALUES (7, ''); {filter}")).await;
        assert_eq!((replica.replicate().await, replica.run(IDS).await), ("0".into(), "7".into()));
    }
}

#[tokio::test]
async fn a_collision_of_names_stops_the_channel() {
    for log in [
        Log::mysql().run("CREATE TABLE IF NOT EXISTS T (id INT)"),
        Log::mysql().run("DROP DATABASE D"),
        Log::mysql().run("CREATE VIEW v AS SELECT * FROM T"),
        Log::mysql().run("CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES T (id))"),
        Log::mysql().run("BEGIN").insert("T", 1, b"a").run("COMMIT"),
    ] {
        let mut replica = log.replica(TABLE).await;
        replica.assert_stops("differ only in case").await;
        assert_eq!(replica.run(IDS).await, "");
    }
    let log = Log::mysql().answer("lower_case_table_names", &["1"]).run("BEGIN").insert("T", 1, b"a");
    let mut replica = log.run("COMMIT").replica(TABLE).await;
    assert_eq!((replica.replicate().await, replica.run(IDS).await), ("0".into(), "1".into()));
}

#[tokio::test]
async fn statements_on_other_objects_are_skipped_in_any_syntax() {
    let log =
        Log::mysql().answer("SHOW GRANTS", &["GRANT TRIGGER ON *.* TO r"]).answer("information_schema", &[]);
    let log = log.run(
        "CREATE TABLESPACE s ADD DATAFILE 's.ibd'; /* c */ FLUSH TABLES; CREATE FUNCTION f RETURNS REAL SONAME 'f.so';
         /*!50001 CREATE DEFINER = a@b SQL SECURITY DEFINER VIEW o.v AS ??? */; ALTER TABLE `o`.t ???;
         CREATE TRIGGER o.x BEFORE INSERT ON t ???; CREATE UNIQUE INDEX i ON o.t ???; RENAME TABLE t TO u, o.a TO o.b;
         RENAME TABLE u TO t; BEGIN",
    );
    let log = log.insert("t", 1, b"a").event(5, &[0; 9]);
    let log = log.run("REPLACE INTO o.sums SELECT COUNT(*) FROM t; UPDATE o.sums SET n = 1; COMMIT");
    let mut replica = log.replica(&format!("{TABLE}; {ONLY_D}")).await;
    assert_eq!((replica.replicate().await, replica.run(IDS).await), ("0".into(), "1".into()));
}

#[tokio::test]
async fn a_statement_that_may_reach_replicated_rows_stops_the_channel() {
    let privileged = || Log::mariadb().answer("SHOW GRANTS", &["GRANT ALL PRIVILEGES ON *.* TO r"]);
    let insert = "BEGIN; INSERT INTO o.t VALUES (f()); COMMIT";
    for (log, cause) in [
        (Log::mysql().run("BEGIN; UPDATE o.t, t SET s = ''; COMMIT"), "binlog_format must be ROW"),
        (Log::mariadb().run(insert), "needs the TRIGGER privilege"),
        (privileged().answer("triggers", &["has a trigger"]).run(insert), "o.t has a trigger"),
        (
            privileged().answer("triggers", &[]).answer("routines", &["d", "f"]).run(insert),
            "stored function d.f",
        ),
        (Log::mysql().run("CREATE TEMPORARY TABLE t (a INT); TRUNCATE t"), "temporary table"),
        (Log::mysql().using("o").run("BEGIN").delete("p", 1, b"").run("COMMIT"), "may have cascaded to d.c"),
        (
            Log::mysql()
                .answer("referential_constraints", &["changed"])
                .run("BEGIN")
                .insert("t", 1, b"")
                .run("COMMIT"),
            "is itself changed by a foreign key",
        ),
    ] {
        let child = "SET foreign_key_checks = 0;
                     CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES o.p (id) ON DELETE CASCADE)";
        log.replica(&format!("{TABLE}; {child}; {ONLY_D}")).await.assert_stops(cause).await;
    }
}

#[tokio::test]
async fn savepoints_are_compared_as_on_the_source() {
    for (saved, named, outcome) in
        [("`É`", "`é`", "1"), ("`s`", "s", "1"), ("\"a`b\"", "`a``b`", "1"), ("`s`", "`s `", "")]
    {
        let log = Log::mariadb().run("BEGIN").insert("t", 1, b"").run(&format!("SAVEPOINT {saved}"));
        let mut replica =
            log.insert("t", 2, b"").run(&format!("ROLLBACK TO {named}; COMMIT")).replica(TABLE).await;
        assert_eq!(replica.replicate().await.contains("unknown savepoint"), outcome.is_empty());
        assert_eq!(replica.run(IDS).await, outcome);
    }
}

#[tokio::test]
async fn text_that_unicode_cannot_keep_is_named() {
    for (column, text, cause) in [
        (
            "VARCHAR(5) CHARSET cp1251",
            &b"a\x98"[..],
            "column 's' of the row with id = 3 contains the cp1251 code 0x98",
        ),
        ("VARCHAR(5) CHARSET ascii", b"\xe9", "ascii code 0xE9"),
    ] {
        let log = Log::mysql().run("BEGIN").insert("t", 3, text).run("COMMIT");
        log.replica(&format!("CREATE TABLE t (id INT PRIMARY KEY, s {column})"))
            .await
            .assert_stops(cause)
            .await;
    }
}

#[tokio::test]
async fn a_filtered_table_is_not_dropped_with_its_database() {
    let setup = format!("{TABLE}; CHANGE REPLICATION FILTER REPLICATE_IGNORE_TABLE = (d.t)");
    Log::mysql().run("DROP DATABASE d").replica(&setup).await.assert_stops("the local table 't'").await;
}
