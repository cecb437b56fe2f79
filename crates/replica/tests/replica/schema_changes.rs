//! Schema changes give the rows that they gave on MySQL 8.4 or MariaDB 10.11, or stop the channel.

use crate::log::{EXPLICIT_TIMESTAMP_DEFAULTS, Log};

const INNODB: &str = "CREATE TABLE `t` (\n) ENGINE=InnoDB\n/*!50100 PARTITION BY HASH (`a`)\nPARTITIONS 3 */";
const LINEAR: &str =
    "CREATE TABLE `t` (\n) ENGINE=MyISAM\n/*!50100 PARTITION BY LINEAR HASH (`a`)\nPARTITIONS 3 */";

fn defined(definition: &str) -> Log {
    Log::mysql().answer("SHOW CREATE TABLE", &["t", definition])
}

/// `Ok` has the values of the column `a` afterward, and `Err` a part of the error.
async fn check(log: Log, table: &str, rows: &str, change: &str, expected: Result<&str, &str>) {
    let setup = format!("CREATE TABLE t {table}; INSERT INTO t VALUES {rows}");
    let mut replica = log.run(&format!("ALTER TABLE t {change}")).replica(&setup).await;
    match expected {
        Ok(values) => {
            assert_eq!(replica.replicate().await, "0", "{change}");
            assert_eq!(replica.run("SELECT GROUP_CONCAT(a ORDER BY a) FROM t").await, values, "{change}");
        }
        Err(cause) => replica.assert_stops(cause).await,
    }
}

#[tokio::test]
async fn a_hashed_partition_is_truncated_only_if_it_has_the_same_rows() {
    let (by_hash, by_key) =
        ("(a INT) PARTITION BY HASH (a) PARTITIONS 3", "(a INT) PARTITION BY KEY (a) PARTITIONS 4");
    let (rows, change) = ("(1), (2), (3)", "TRUNCATE PARTITION p1");
    check(defined(INNODB), by_hash, rows, change, Ok("2,3")).await;
    check(defined(LINEAR), by_hash, rows, change, Err("LINEAR is ignored")).await;
    check(defined(INNODB), by_hash, "(NULL)", change, Err("places NULL")).await;
    check(defined(INNODB), by_key, rows, change, Err("another hash function")).await;
}

#[tokio::test]
async fn a_new_foreign_key_is_refused_if_the_default_engine_of_the_source_ignores_it() {
    let create = "CREATE TABLE t (a INT, FOREIGN KEY (a) REFERENCES p (id) ON DELETE CASCADE)";
    let parent = "CREATE TABLE p (id INT PRIMARY KEY)";
    assert_eq!(defined(INNODB).run(create).replica(parent).await.replicate().await, "0");
    defined(LINEAR).run(create).replica(parent).await.assert_stops("MYISAM").await;
}

#[tokio::test]
async fn rows_are_numbered_only_in_the_order_of_a_primary_key() {
    let (keyed, rows, change) = ("(k INT PRIMARY KEY)", "(3), (1)", "ADD a INT AUTO_INCREMENT UNIQUE");
    check(defined(INNODB), keyed, rows, change, Ok("1,2")).await;
    check(defined(LINEAR), keyed, rows, change, Err("the order in which")).await;
    check(defined(INNODB), "(k INT NOT NULL UNIQUE)", rows, change, Err("the order in which")).await;
    check(defined(INNODB).setting(3, &[5, 0, 2, 0]), keyed, rows, change, Err("auto_increment_increment"))
        .await;
}

#[tokio::test]
async fn values_are_converted_only_where_the_servers_agree() {
    for (from, rows, to, expected) in [
        ("FLOAT", "(19.99), (2.5)", "DECIMAL(12, 2)", Ok("2.50,19.99")),
        ("FLOAT", "(1234567.9)", "DECIMAL(12, 2)", Ok("1234567.88")),
        ("VARCHAR(9)", "(' 12')", "INT", Ok("12")),
        ("VARCHAR(9)", "('12')", "BIT(8)", Err("may convert differently")),
        ("CHAR(3) CHARSET latin1", "('a')", "BINARY(3)", Err("may convert differently")),
        ("FLOAT", "(1.2345678)", "FLOAT(7, 2)", Err("may convert differently")),
        ("FLOAT", "(1.23)", "FLOAT(7, 2)", Ok("1.23")),
        ("DECIMAL(25, 1)", "(18446744073709551610)", "BIGINT UNSIGNED", Err("may convert differently")),
        ("INT", "(7)", "ENUM('7')", Err("may convert differently")),
        ("INT", "(7)", "BIGINT, ALGORITHM = INSTANT", Ok("7")),
        ("TIMESTAMP NULL", "(NULL)", "TIMESTAMP NOT NULL", Err("may replace NULL")),
    ] {
        check(Log::mysql(), &format!("(a {from})"), rows, &format!("MODIFY a {to}"), expected).await;
    }
}

#[tokio::test]
async fn the_settings_of_a_statement_apply_or_stop_the_channel() {
    let (table, row) = ("(d DATETIME(3))", "('2020-01-01 00:00:00.9')");
    for (log, change, expected) in [
        (Log::mysql(), "CHANGE d a DATETIME", Ok("2020-01-01 00:00:01")),
        (Log::mariadb(), "CHANGE d a DATETIME", Ok("2020-01-01 00:00:00")),
        (Log::mariadb().options(0), "ADD a TIMESTAMP", Ok("2020-09-13 12:26:40")),
        (Log::mysql().setting(16, &[0]), "ADD a TIMESTAMP, ADD b TIMESTAMP FIRST", Ok("0000-00-00 00:00:00")),
        (Log::mysql().setting(5, b"\x06SYSTEM"), "ADD a DATETIME DEFAULT NOW()", Ok("2020-09-13 14:26:40")),
        (Log::mysql(), "ADD a CHAR(9) DEFAULT (MONTHNAME(d))", Ok("January")),
        (Log::mysql().setting(7, &[4, 0]), "ADD a CHAR(9) DEFAULT (MONTHNAME(d))", Err("lc_time_names")),
        (Log::mariadb(), "ADD a CHAR(36) DEFAULT (UUID())", Err("depend on UUID()")),
        (Log::mysql().setting(99, &[1]), "ADD a INT", Err("unknown status variable 99")),
        (Log::mysql().options(1 << 3), "ADD a INT", Err("unknown session option 0x8")),
        (Log::mariadb().setting(1, &(1u64 << 9).to_le_bytes()), "ADD a DATE", Err("ORACLE")),
        (Log::mysql(), "ENGINE = BLACKHOLE", Err("BLACKHOLE")),
    ] {
        check(log, table, row, change, expected).await;
    }
}

#[tokio::test]
async fn an_input_changes_in_place_only_if_its_stored_columns_keep_their_values() {
    let text = "(s VARCHAR(9) COLLATE utf8mb4_general_ci, v INT AS (s = 'A'), a INT AS (v) STORED)";
    for (change, expected) in [
        ("MODIFY s VARCHAR(9) COLLATE utf8mb4_bin", Err("changes its collation")),
        ("CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", Err("changes its collation")),
        ("MODIFY s VARCHAR(9) COLLATE utf8mb4_unicode_ci", Ok("1")),
        ("MODIFY s VARCHAR(9) COLLATE utf8mb4_bin, ALGORITHM = COPY", Ok("0")),
    ] {
        check(Log::mysql(), text, "('a', DEFAULT, DEFAULT)", change, expected).await;
    }
    let (number, row) = ("(n INT(5) UNSIGNED, a VARCHAR(20) AS (CONCAT(n)) STORED)", "(7, DEFAULT)");
    check(Log::mysql(), number, row, "MODIFY n INT(5) ZEROFILL", Err("changes its ZEROFILL")).await;
    check(Log::mysql(), number, row, "MODIFY n BIGINT UNSIGNED", Ok("7")).await;
    for same in ["YEAR", "INT ZEROFILL"] {
        let table = format!("(n {same}, a INT AS (n + 1) STORED)");
        let change = format!("MODIFY n {same} COMMENT 'new'");
        check(Log::mysql(), &table, "(2020, DEFAULT)", &change, Ok("2021")).await;
    }
}

#[tokio::test]
async fn a_table_is_copied_only_if_its_stored_columns_agree_with_the_settings() {
    let zone = |name: &str| Log::mysql().setting(5, &[&[6u8][..], name.as_bytes()].concat());
    let mode = |bit: u32| Log::mysql().setting(1, &(1u64 << bit).to_le_bytes());
    let (pads, truncates) = (31, 32);
    let (zoned, rounded) = ("TIMESTAMP(3) NULL, a INT AS (HOUR(s))", "DATETIME(3), a DATETIME AS (s)");
    let padded = "CHAR(30), a INT AS (LENGTH(s))";
    for (log, columns, change, expected) in [
        (zone("+05:00"), zoned, "MODIFY x BIGINT", Err("another time zone or sql_mode")),
        (zone("+05:00"), zoned, "ADD KEY (x), ALGORITHM = COPY", Err("another time zone or sql_mode")),
        (zone("+05:00"), zoned, "ADD KEY (x)", Ok("3")),
        (zone("+00:00"), zoned, "MODIFY x BIGINT", Ok("3")),
        (mode(truncates), rounded, "MODIFY x BIGINT", Err("another time zone or sql_mode")),
        (Log::mysql(), rounded, "MODIFY x BIGINT", Ok("2020-01-01 03:00:01")),
        (mode(truncates), rounded, "ADD b TIME DEFAULT (CAST(s AS TIME)), DROP a", Err("only on the source")),
        (mode(pads), padded, "MODIFY x BIGINT", Err("PAD_CHAR_TO_FULL_LENGTH")),
        (mode(pads), padded, "ADD b INT AS (LENGTH(s)) STORED, DROP a", Err("'b' depend on PAD_CHAR")),
        (Log::mysql(), padded, "MODIFY x BIGINT", Ok("21")),
        (Log::mysql(), "CHAR(30), a INT AS (LENGTH(s) / 2e0)", "MODIFY x BIGINT", Ok("10")),
        (Log::mysql(), "CHAR(30), a DOUBLE(7, 2) AS (LENGTH(s) / 9e0)", "MODIFY x BIGINT", Ok("2.33")),
        (Log::mysql(), "CHAR(30), a DECIMAL(9, 7) AS (LENGTH(s) / 9)", "MODIFY x BIGINT", Ok("2.3333333")),
        (Log::mysql(), "CHAR(30), a ENUM('y', 'n') AS (IF(s = '', 1, 2))", "MODIFY x BIGINT", Ok("n")),
        (Log::mysql(), "CHAR(30), a YEAR AS (LENGTH(s))", "MODIFY x BIGINT", Ok("2021")),
        (zone("+00:00"), "TIMESTAMP(3) NULL, a BIGINT AS (s)", "MODIFY x BIGINT", Ok("20200101030001")),
    ] {
        let table = format!("(x INT, s {columns} STORED)");
        check(log, &table, "(1, '2020-01-01 03:00:00.9', DEFAULT)", change, expected).await;
    }
}

#[tokio::test]
async fn a_date_that_was_rounded_to_the_next_day_is_not_copied_under_truncation() {
    let truncating = || Log::mysql().setting(1, &(1u64 << 32).to_le_bytes());
    let (row, change) = ("(1, '2020-06-30 23:59:59.7', DEFAULT)", "MODIFY x BIGINT");
    for input in ["DATETIME(3)", "VARCHAR(30)"] {
        let table = format!("(x INT, s {input}, a DATE AS (s) STORED)");
        check(truncating(), &table, row, change, Err("another time zone or sql_mode")).await;
        check(Log::mysql(), &table, row, change, Ok("2020-07-01")).await;
    }
    let table = "(x INT, s VARCHAR(30), a INT AS (DAY(CAST(s AS DATETIME))) STORED)";
    check(truncating(), table, row, change, Err("another time zone or sql_mode")).await;
    check(Log::mysql(), table, row, change, Ok("1")).await;
}

#[tokio::test]
async fn a_timestamp_that_keeps_its_values_is_redefined_whatever_zone_its_writers_had() {
    let table = "(s TIMESTAMP NULL, a INT AS (HOUR(s)) STORED); SET time_zone = '+03:00'";
    let row = "('2020-01-01 05:00:00', DEFAULT)";
    check(Log::mysql(), table, row, "MODIFY s TIMESTAMP NULL COMMENT 'new'", Ok("5")).await;
    check(Log::mysql(), table, row, "MODIFY s TIMESTAMP(3) NULL", Err("another time zone")).await;
}

#[tokio::test]
async fn mariadb_may_name_missing_objects_and_alter_in_two_phases() {
    let log = Log::mariadb().options(EXPLICIT_TIMESTAMP_DEFAULTS | (1 << 28));
    let log =
        log.run("RENAME TABLE gone TO u, s TO t; DROP VIEW gone; DROP DATABASE gone; DROP PROCEDURE gone");
    let log = log.setting(130, &[2]).run("ALTER TABLE t ADD a INT DEFAULT 5");
    let log = log.setting(130, &[4, 0, 0, 0, 0, 0, 0, 0, 0]).run("ALTER TABLE t ADD a INT DEFAULT 5");
    let mut replica = log.replica("CREATE TABLE s (k INT); INSERT INTO s VALUES (1)").await;
    assert_eq!(
        (replica.replicate().await, replica.run("SELECT CONCAT(a) FROM t").await),
        ("0".into(), "5".into())
    );
}

#[tokio::test]
async fn parameters_take_the_collation_of_the_default_database_on_mysql() {
    let setup = "CREATE DATABASE home COLLATE utf8mb4_general_ci; ALTER DATABASE d COLLATE latin1_swedish_ci";
    let create = "CREATE PROCEDURE home.p(IN a CHAR(5) /* , */, OUT `text` ENUM(')', 'set'), b DECIMAL(5, 2), \
                  c TEXT CHARACTER SET ascii, d VARCHAR(5) BINARY) SELECT CAST(a AS CHAR)";
    let collations = "SELECT GROUP_CONCAT(collation_name ORDER BY ordinal_position) \
                      FROM information_schema.parameters WHERE specific_name = 'p'";
    let recent = || Log::mysql().setting(18, &[255, 0]);
    for (log, implicit, binary) in [
        (recent(), "latin1_swedish_ci", "latin1_bin"),
        (recent().using("home"), "utf8mb4_general_ci", "utf8mb4_bin"),
        (recent().using("home").setting(8, &[224, 0]), "utf8mb4_unicode_ci", "utf8mb4_bin"),
        (recent().using("").setting(4, &[45, 0, 45, 0, 255, 0]), "utf8mb4_0900_ai_ci", "utf8mb4_bin"),
        (Log::mariadb(), "utf8mb4_general_ci", "utf8mb4_bin"),
    ] {
        let mut replica = log.run(create).replica(setup).await;
        assert_eq!(replica.replicate().await, "0");
        let found = replica.run(collations).await;
        assert!(
            found.starts_with(&format!("{implicit},{implicit},ascii_")) && found.ends_with(binary),
            "{found}"
        );
    }
    let elsewhere = || recent().using("mysql");
    elsewhere().run(create).replica(setup).await.assert_stops("which is not known here").await;
    let mut replica = elsewhere().run("CREATE PROCEDURE home.p(n INT) DO 0").replica(setup).await;
    assert_eq!(replica.replicate().await, "0");
}
