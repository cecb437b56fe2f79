//! MariaDB's types and statements give the tables, rows and rights that they gave on MariaDB 10.11.

use tidewater_binlog_client::internal::mariadb::{Definitions, collation};
use tidewater_types::Collation;

use crate::log::Log;
use crate::{Replica, UNINTERRUPTED, decode};

const CHECKS: &str = "SELECT CONCAT(constraint_name, ' ', check_clause) FROM information_schema.check_constraints \
                      ORDER BY BINARY constraint_name";
const INDEXES: &str = "SELECT DISTINCT CONCAT_WS(' ', index_name, column_name, sub_part, expression) \
                       FROM information_schema.statistics WHERE table_schema = 'd' ORDER BY 1";

async fn replayed(setup: &str, statements: &str) -> Replica {
    let mut replica = Log::mariadb().run(statements).replica(setup).await;
    assert_eq!(replica.replicate().await, "0", "{statements}");
    replica
}

async fn assert_rejects(replica: &mut Replica, sql: &str, cause: &str) {
    let error = replica.connection.execute(sql, ()).await.expect_err(sql).to_string();
    assert!(error.contains(cause), "{sql}: {error}");
}

fn translated(shown: &[u8]) -> Result<String, String> {
    Definitions::default().translate("d", shown, "").map(|local| local.sql).map_err(|cause| cause.to_string())
}

#[tokio::test]
async fn row_images_have_the_values_that_mariadb_prints() {
    let mut replica = Replica::of(decode(include_str!("../logs/mariadb-types.base64")), UNINTERRUPTED).await;
    assert_eq!(replica.replicate().await, "0");
    let query = include_str!("../logs/mariadb-types.sql").lines().last().unwrap();
    assert_eq!(
        replica.run(query.trim_end_matches(';')).await,
        include_str!("../logs/mariadb-types.txt").trim_end()
    );
    for (column, value, cause) in [
        ("s", "A  ", "Duplicate entry"),
        ("u", "x", "t$type$u"),
        ("i", "x", "t$type$i"),
        ("j", "{", "t$column$j"),
    ] {
        assert_rejects(&mut replica, &format!("INSERT INTO d.t ({column}) VALUES ('{value}')"), cause).await;
    }
}

#[tokio::test]
async fn a_table_is_the_same_from_its_statements_and_from_its_definition() {
    let statements = "CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(9) UNIQUE, x JSON, b BLOB DEFAULT x'ff', KEY k (b));
        ALTER ONLINE TABLE t NOWAIT MODIFY a VARCHAR(900), ADD p INT DEFAULT id REFERENCES t (id), ALGORITHM = NOCOPY;
        SET STATEMENT max_statement_time = 9 FOR ALTER TABLE t RENAME COLUMN x TO j, ALTER INDEX k IGNORED;
        ALTER TABLE t ADD u UUID DEFAULT 'AB000000000010008000000000000000', ADD at DATETIME(3) DEFAULT NOW(),
          ADD CHECK (id), CHANGE a s VARCHAR(1000) COLLATE utf8mb4_nopad_bin";
    let shown = b"CREATE TABLE `t` (
        `id` int(11) NOT NULL,
        `s` varchar(1000) CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin DEFAULT NULL,
        `j` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT NULL CHECK (json_valid(`j`)),
        `b` blob DEFAULT '\xff',
        `p` int(11) DEFAULT `id`,
        `u` uuid DEFAULT 'ab000000-0000-1000-8000-000000000000',
        `at` datetime(3) DEFAULT current_timestamp(3),
        PRIMARY KEY (`id`),
        UNIQUE KEY `a` (`s`) USING HASH,
        KEY `k` (`b`(3072)) IGNORED,
        KEY `p` (`p`),
        CONSTRAINT `t_ibfk_1` FOREIGN KEY (`p`) REFERENCES `t` (`id`),
        CONSTRAINT `CONSTRAINT_1` CHECK (`id`)
        ) ENGINE=InnoDB `page_compressed`='1'";
    let columns = "SELECT CONCAT_WS(' ', column_name, data_type, collation_name, HEX(column_default)) \
                   FROM information_schema.columns WHERE table_schema = 'd' ORDER BY ordinal_position";
    let keys = "SELECT constraint_name FROM information_schema.referential_constraints";
    let description = [columns, CHECKS, INDEXES, keys].join(";");
    let mut copy = replayed(&translated(shown).unwrap(), "FLUSH LOGS").await;
    let expected = copy.run(&description).await;
    assert!(expected.contains("s varchar utf8mb4_0900_bin") && expected.ends_with("t_ibfk_1"), "{expected}");
    assert_eq!(replayed("DO 0", statements).await.run(&description).await, expected);
}

#[tokio::test]
async fn checks_are_found_by_their_names_within_a_table() {
    let statements = "CREATE TABLE a (n INT CHECK (n <> 1), CHECK (n <> 2), CONSTRAINT own CHECK (n <> 3));
        CREATE TABLE b LIKE a; RENAME TABLE a TO c;
        CREATE TABLE a (n INT, CHECK (n <> 4), CHECK (n <> 5));
        ALTER TABLE a DROP CONSTRAINT CONSTRAINT_1, ADD CHECK (n <> 6), DROP CONSTRAINT IF EXISTS own;
        ALTER TABLE b DROP CONSTRAINT CONSTRAINT_1, RENAME COLUMN n TO m;
        ALTER TABLE c DROP CONSTRAINT own, MODIFY n BIGINT";
    assert_eq!(
        replayed("DO 0", statements).await.run(CHECKS).await,
        "a$CONSTRAINT_1 (`n` <> 2)\na$CONSTRAINT_2 (`n` <> 5)\na_2$CONSTRAINT_1 (`n` <> 6)\n\
         b$column$m (`m` <> 1)\nb$own (`m` <> 3)"
    );
}

#[tokio::test]
async fn conditions_refer_to_the_schema_before_the_statement() {
    let statements = "CREATE OR REPLACE TABLE t (a INT, b INT, KEY (a));
        ALTER TABLE IF EXISTS t DROP IF EXISTS b, ADD IF NOT EXISTS b BIGINT, ADD IF NOT EXISTS (c INT, c INT),
          ADD KEY IF NOT EXISTS (a), MODIFY IF EXISTS x INT, RENAME COLUMN IF EXISTS x TO y;
        CREATE OR REPLACE INDEX a ON t (c) WAIT 1; DROP INDEX IF EXISTS x ON t NOWAIT;
        RENAME TABLE IF EXISTS x TO y, t TO u, u TO v; TRUNCATE v NOWAIT;
        CREATE VIEW IF NOT EXISTS w AS SELECT NVL2(NULL, 'a', 'b') AS n; CREATE VIEW IF NOT EXISTS w AS SELECT 2";
    let mut replica = replayed("CREATE TABLE t (old INT)", statements).await;
    let columns =
        "SELECT GROUP_CONCAT(column_name ORDER BY 1) FROM information_schema.columns WHERE table_name = 'v'";
    assert_eq!(replica.run(&[columns, INDEXES, "SELECT n FROM w"].join(";")).await, "a,c\na c\nb");
}

#[tokio::test]
async fn rows_that_a_statement_changes_are_computed_or_stop_the_channel() {
    let (keyed, keyless) = ("id INT PRIMARY KEY, s VARCHAR(36)", "id INT, s VARCHAR(36)");
    let deduplicate = "IGNORE TABLE t ADD UNIQUE (s)";
    for (columns, rows, change, expected) in [
        (keyed, "(3, 'a'), (1, 'A'), (2, NULL), (4, NULL)", deduplicate, Ok("1A,2,4")),
        (keyless, "(1, 'a'), (1, 'a'), (2, 'b')", deduplicate, Ok("1a,2b")),
        (keyless, "(1, 'a'), (2, 'a')", deduplicate, Err("does not say which")),
        (keyless, "(1, 'a'), (1, 'a')", "IGNORE TABLE t ADD PRIMARY KEY (id)", Err("does not say which")),
        (keyed, "(1, '::1')", "TABLE t MODIFY s INET6", Ok("1::1")),
        (keyed, "(1, '0::1')", "TABLE t MODIFY s INET6", Err("has rewritten values")),
        (keyed, "(1, 'a')", "TABLE t DROP s; ALTER TABLE t ADD s INET4 NOT NULL", Ok("10.0.0.0")),
        (
            "id INT, s VARCHAR(36) PRIMARY KEY",
            "(1, '::1')",
            "TABLE t MODIFY s INET6; ALTER TABLE t ADD n SERIAL",
            Err("numbered the rows"),
        ),
        (keyed, "(1, 'a')", "TABLE t ADD j JSON NOT NULL", Err("with empty strings")),
    ] {
        let setup =
            format!("CREATE TABLE t ({columns}) COLLATE utf8mb4_general_ci; INSERT INTO t VALUES {rows}");
        let mut replica = Log::mariadb().run(&format!("ALTER {change}")).replica(&setup).await;
        match expected {
            Ok(rows) => {
                assert_eq!(replica.replicate().await, "0", "{change}");
                assert_eq!(
                    replica.run("SELECT GROUP_CONCAT(id, IFNULL(s, '') ORDER BY id) FROM t").await,
                    rows
                );
            }
            Err(cause) => replica.assert_stops(cause).await,
        }
    }
}

#[tokio::test]
async fn an_unfinished_statement_does_not_replace_that_of_another_source() {
    let log = Log::mariadb().run("CREATE OR REPLACE TABLE t (a INT, FOREIGN KEY (a) REFERENCES parent (id))");
    let mut replica = log.replica("CREATE TABLE t (a INT)").await;
    replica.assert_stops("parent").await;
    assert_eq!(replica.run("SHOW TABLES").await, "");
    let other = Log::mariadb().run("CREATE TABLE other (a INT)");
    let (end, port) = (other.offset(), other.serve());
    replica.run("CREATE TABLE parent (id INT PRIMARY KEY); RESET REPLICA").await;
    replica.run(&format!("CHANGE MASTER TO MASTER_PORT = {port}")).await;
    assert_eq!(replica.replicate_to(end as usize).await, "0");
    assert_eq!(replica.run("SHOW TABLES").await, "other\nparent");
}

#[tokio::test]
async fn accounts_keep_their_passwords_and_rights() {
    let statements = "
        CREATE OR REPLACE USER ann IDENTIFIED VIA unix_socket OR mysql_native_password USING PASSWORD('x');
        CREATE ROLE r WITH ADMIN ann; SET DEFAULT ROLE 'r' FOR 'ann'@'%';
        GRANT BINLOG MONITOR, DELETE HISTORY ON *.* TO bob IDENTIFIED BY 'y' WITH MAX_USER_CONNECTIONS 2;
        REVOKE DELETE HISTORY ON *.* FROM bob; SET PASSWORD FOR 'bob'@'%'='*F24059C44AE7FCD38A595267C522FB133E9F06F1'";
    let mut replica = replayed("CREATE USER ann ACCOUNT LOCK", statements).await;
    let accounts = "SELECT CONCAT_WS(' ', user, authentication_string, account_locked, repl_client_priv, \
                    max_user_connections) FROM mysql.user WHERE user IN ('ann', 'bob') ORDER BY 1; \
                    SELECT CONCAT(user, ' ', default_role_user) FROM mysql.default_roles";
    assert_eq!(
        replica.run(accounts).await,
        "ann *B69027D44F6E5EDC07F1AEAD1477967B16F28227 N N 0\n\
         bob *F24059C44AE7FCD38A595267C522FB133E9F06F1 N Y 2\nann r"
    );
    for (setup, expected) in [("CREATE USER ann", "r ann Y"), ("DO 0", "")] {
        let mut replica =
            Log::mariadb().setting(11, b"\x03ann\x01%").run("CREATE ROLE r").replica(setup).await;
        assert_eq!(replica.replicate().await, "0");
        let edges = "SELECT CONCAT_WS(' ', from_user, to_user, with_admin_option) FROM mysql.role_edges";
        assert_eq!(replica.run(edges).await, expected);
    }
    // The account has a password on the source, which the log does not have.
    Log::mariadb().run("GRANT SELECT ON d.* TO eve").replica("DO 0").await.assert_stops("1410").await;
}

#[test]
fn what_has_no_equivalent_is_refused_with_its_cause() {
    for (sql, cause) in [
        ("CREATE TABLE t (a INT) WITH SYSTEM VERSIONING", "system versioning"),
        ("CREATE TABLE t (a INT WITH SYSTEM VERSIONING)", "system versioning"),
        ("CREATE TABLE t (a DATE, b DATE, PERIOD FOR p (a, b))", "application-time periods"),
        ("CREATE TABLE t (a YEAR(2))", "YEAR(2)"),
        ("CREATE TABLE t (a TIME /* mariadb-5.3 */ DEFAULT NULL)", "MariaDB 5.3"),
        ("CREATE SEQUENCE s", "sequences"),
        ("CREATE AGGREGATE FUNCTION f() RETURNS INT RETURN 1", "aggregate functions"),
        ("CREATE USER u WITH MAX_STATEMENT_TIME 0.5", "MAX_STATEMENT_TIME 0.5"),
        (&format!("CREATE VIEW v AS SELECT {}", "(".repeat(100_000)), "levels of parentheses"),
    ] {
        let refusal = translated(sql.as_bytes()).expect_err(cause);
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn no_statement_with_a_missing_part_causes_a_panic() {
    let statements = include_str!("../logs/mariadb-types.sql").split(';').chain([
        "GRANT SET USER, SELECT (a) ON d.t TO u@h IDENTIFIED VIA p USING PASSWORD('x') WITH GRANT OPTION",
        "CREATE FUNCTION f(IN a UUID) RETURNS JSON BEGIN DECLARE b, c INET4; RETURN NVL2(a, CAST(b AS VARCHAR(1)), 1)",
        "CREATE TABLE t (a INT, KEY k USING HASH (a(1) DESC), FOREIGN KEY (a) REFERENCES p) /*!50100 PARTITION BY \
         RANGE (a) (p VALUES LESS THAN (1), q VALUES LESS THAN (2)) */",
    ]);
    for sql in statements.map(str::as_bytes) {
        for (start, length) in
            (0..sql.len()).flat_map(|start| [1, 5, sql.len()].map(|length| (start, length)))
        {
            let shortened = [&sql[..start], sql.get(start + length..).unwrap_or_default()].concat();
            assert_ne!(translated(&shortened), Err(String::new()));
        }
    }
}

#[test]
fn the_ids_of_collations_give_the_substitutes_of_their_names() {
    for (id, name) in [
        (45, "utf8mb4_general_ci"),
        (608, "utf8mb4_croatian_ci"),
        (1032, "latin1_swedish_nopad_ci"),
        (1069, "utf8mb4_general_nopad_ci"),
        (1070, "utf8mb4_nopad_bin"),
        (2304, "utf8mb4_uca1400_ai_ci"),
        (2311, "utf8mb4_uca1400_nopad_as_cs"),
        (2496, "utf8mb4_uca1400_croatian_ai_ci"),
    ] {
        let local = collation(id).map(Collation::name).expect(name);
        let by_name = translated(format!("CREATE DATABASE d COLLATE {name}").as_bytes());
        assert_eq!(by_name, Ok(format!("CREATE DATABASE `d` COLLATE {local}")));
    }
    assert_eq!(collation(u16::MAX), None);
}
