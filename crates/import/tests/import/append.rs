//! Imports into tables that have rows.

use std::thread::{JoinHandle, spawn};

use super::Fixture;

const CHECKSUM: &str = "SELECT CONCAT(COUNT(*), ' ', SUM(CRC32(CONCAT_WS(',', a, b, d)))) FROM t";

#[test]
fn an_append_equals_load_data() {
    let mut fixture = Fixture::new();
    let rows: String = (1..=2200).map(|n| format!("{},name {}\n", n * 7 % 2203, n % 100)).collect();
    let file = fixture.file("rows.csv", &rows);
    for rest in [
        ", PRIMARY KEY (a), KEY (b(6)), d INT AS (a * 2), KEY (d))",
        ", d INT DEFAULT 4, KEY (b)) SHARD_ROW_ID_BITS 2",
        ", d INT AUTO_INCREMENT, KEY (d), UNIQUE (a, b) GLOBAL) PARTITION BY HASH (d) PARTITIONS 3",
    ] {
        let sums = [
            format!("LOAD DATA INFILE {file} INTO TABLE t FIELDS TERMINATED BY ',' (a, b)"),
            format!("IMPORT INTO t (a, b) FROM {file} WITH append"),
        ]
        .map(|load| {
            fixture.run(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t (a INT, b CHAR(9) {rest}"));
            fixture.run(&format!("INSERT INTO t (a, b) VALUES (-1, 'old'); {load}"));
            fixture
                .run("INSERT INTO t (a, b) VALUES (-2, ''); DELETE FROM t WHERE a = -2; ADMIN CHECK TABLE t");
            fixture.value(CHECKSUM)
        });
        assert_eq!(sums[0], sums[1], "{rest}");
    }
}

#[test]
fn an_import_replaces_an_empty_table_whose_storage_has_moved() {
    let mut fixture = Fixture::new();
    let file = fixture.file("rows.csv", "1,2\n3,4\n");
    fixture.run("CREATE DATABASE parent; CREATE TABLE parent.t (a INT NOT NULL, b INT)");
    for (table, setup) in [
        (
            "whole",
            "CREATE TABLE whole (a INT, b INT) PARTITION BY HASH (a); ALTER TABLE whole REMOVE PARTITIONING",
        ),
        ("rebuilt", "CREATE TABLE rebuilt LIKE parent.t; ALTER TABLE rebuilt ADD PRIMARY KEY (a) CLUSTERED"),
        (
            "copied",
            "CREATE TABLE copied LIKE parent.t; SET tidewater_transactional_ddl = ON; \
             BEGIN; CREATE INDEX i ON copied (b); COMMIT",
        ),
        ("child.t", "CREATE DATABASE child CLONE parent"),
    ] {
        fixture.run(&format!("{setup}; IMPORT INTO {table} FROM {file}; ADMIN CHECK TABLE {table}"));
        assert_eq!(fixture.value(&format!("SELECT CONCAT(SUM(a * b)) FROM {table}")), "14", "{table}");
    }
}

#[test]
fn a_failed_append_adds_no_row_and_keeps_no_lock() {
    let mut fixture = Fixture::new();
    fixture.run(
        "CREATE TABLE team (name CHAR(3) COLLATE utf8mb4_general_ci PRIMARY KEY); INSERT INTO team VALUES ('red'); \
         CREATE TABLE t (id INT PRIMARY KEY CHECK (id > 0), name CHAR(3) UNIQUE, boss INT, \
         team CHAR(3) COLLATE utf8mb4_general_ci, FOREIGN KEY (boss) REFERENCES t (id), \
         FOREIGN KEY (team) REFERENCES team (name)); INSERT INTO t VALUES (5, 'eve', NULL, NULL); \
         SET innodb_lock_wait_timeout = 1",
    );
    let append = |fixture: &Fixture, row: &str| {
        let file = fixture.file("a.csv", &format!("id,name,boss,team\n1,ann,2,RED\n2,bob,5,red\n{row}\n"));
        format!("IMPORT INTO t FROM {file} WITH append")
    };
    for (row, expected) in [
        ("5,cy,,red", "'t.PRIMARY' in a.csv line 4 and in the table"),
        ("3,eve,,red", "'t.name' in a.csv line 4 and in the table"),
        ("3,bob,,red", "'t.name' in a.csv line 3 and a.csv line 4"),
        ("3,cy,4,red", "a.csv line 4: Cannot add or update a child row"),
        ("3,cy,,tan", "a.csv line 4: Cannot add or update a child row"),
        ("0,cy,,red", "a.csv: line 4: Check constraint"),
    ] {
        fixture.fails(&append(&fixture, row), expected);
        assert_eq!(fixture.value("SELECT GROUP_CONCAT(id) FROM t FOR UPDATE"), "5");
    }
    fixture.run(&append(&fixture, "3,cy,3,red"));
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(name ORDER BY id) FROM t"), "ann,bob,cy,eve");
    fixture.fails("DELETE FROM team", "foreign key constraint fails");
}

#[test]
fn an_append_waits_for_conflicting_transactions_and_obeys_their_outcome() {
    for (change, end, expected) in [
        ("INSERT INTO t VALUES (2, NULL)", "COMMIT", Some("Duplicate entry")),
        ("INSERT INTO t VALUES (2, NULL)", "ROLLBACK", None),
        ("INSERT INTO t VALUES (1, NULL)", "COMMIT", Some("Duplicate entry")),
        ("DELETE FROM parent", "COMMIT", Some("foreign key constraint fails")),
        ("DELETE FROM parent", "ROLLBACK", None),
    ] {
        let mut fixture = Fixture::new();
        fixture.run(
            "CREATE TABLE parent (id INT PRIMARY KEY); INSERT INTO parent VALUES (7); \
             CREATE TABLE t (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id))",
        );
        fixture.run(&format!("BEGIN; {change}"));
        let running = start(&mut fixture, "id,p\n1,7\n2,7\n", "wrote|foreign keys");
        assert_eq!(fixture.value("SELECT CONCAT(COUNT(p)) FROM t"), "0");
        fixture.run(end);
        let error = running.join().unwrap();
        assert_eq!(error.is_some(), expected.is_some(), "{change} {end} {error:?}");
        assert!(error.unwrap_or_default().contains(expected.unwrap_or_default()), "{change} {end}");
        assert_eq!(
            fixture.value("SELECT CONCAT(COUNT(p)) FROM t"),
            if expected.is_none() { "2" } else { "0" }
        );
    }
}

#[test]
fn a_killed_append_is_cancelled() {
    let mut fixture = Fixture::new();
    fixture.run("CREATE TABLE t (id INT PRIMARY KEY, n INT UNIQUE); BEGIN; INSERT INTO t VALUES (9, 1)");
    let running = start(&mut fixture, "id,n\n1,1\n2,2\n", "wrote 50");
    assert_eq!(fixture.rows("SHOW IMPORT JOB 1", &[4, 5]), "writing|running");
    let id =
        fixture.value("SELECT CONCAT(id) FROM information_schema.processlist WHERE state LIKE 'import%'");
    fixture.run(&format!("KILL QUERY {id}"));
    assert!(running.join().unwrap().unwrap().contains("interrupted"));
    fixture.run("INSERT INTO t VALUES (2, 2); COMMIT; ADMIN CHECK TABLE t");
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(id ORDER BY id) FROM t"), "2,9");
    assert_eq!(fixture.rows("SHOW IMPORT JOB 1", &[5]), "cancelled");
}

/// Appends in another session, and returns when that has reached a state. The thread returns the error.
fn start(fixture: &mut Fixture, rows: &str, state: &str) -> JoinHandle<Option<String>> {
    let import = format!("IMPORT INTO test.t FROM {} WITH append", fixture.file("a.csv", rows));
    let mut other = fixture.database.connect().unwrap();
    let running = spawn(move || other.execute(&import, ()).err().map(|error| error.to_string()));
    let reached =
        format!("SELECT CONCAT(COUNT(*)) FROM information_schema.processlist WHERE state RLIKE '{state}'");
    while fixture.value(&reached) == "0" && !running.is_finished() {}
    running
}
