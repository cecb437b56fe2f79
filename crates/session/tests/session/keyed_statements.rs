//! A query, UPDATE or DELETE by a unique key reads its row without operators. It must act like one that uses them.

use std::time::Duration;

use tidewater_session::Session;

use crate::harness::{Answer, Regions, code, open, root, run};

const COLUMNS: &str = "id INT NOT NULL, name VARCHAR(20) COLLATE utf8mb4_general_ci NOT NULL, n INT UNSIGNED,
    price DECIMAL(8, 2), wide DECIMAL(65, 2), f FLOAT, e ENUM('a', 'b'), s SET('x', 'y'), b BIT(4), y YEAR,
    at TIMESTAMP(2) NULL, span TIME, doc JSON, body MEDIUMTEXT, note VARCHAR(80) DEFAULT 'none', KEY (price)";

const KEYS: [&str; 6] = [
    "PRIMARY KEY (id), UNIQUE (name))",
    "PRIMARY KEY (name, id) CLUSTERED, UNIQUE (id), UNIQUE (name))",
    "PRIMARY KEY (name) CLUSTERED, UNIQUE (id))",
    "UNIQUE (id), UNIQUE (name), CHECK (n < 100))",
    "PRIMARY KEY (id), twice INT AS (n * 2) STORED) PARTITION BY HASH (id) PARTITIONS 2",
    "PRIMARY KEY (id), UNIQUE (name), twice INT AS (n * 2), KEY (twice))",
];

const FILL: &str = "INSERT INTO t (id, name, n, price, wide, f, e, s, b, y, at, span, doc, body)
    SELECT id, CONCAT('Name', id), id, id * 1.5, 1e60, 0.1, 'b', 'x,y', 5, 2020, '2020-01-01 10:00:00.25', '-01:02:03',
        JSON_OBJECT('k', REPEAT('j', 70000)), REPEAT('b', 70000)
    FROM (SELECT 1 AS id UNION SELECT 2 UNION SELECT 3 UNION SELECT 4) AS ids;
    ALTER TABLE t ADD added DECIMAL(4, 1) DEFAULT 7";

/// Brackets mark the key.
const STATEMENTS: [&str; 33] = [
    "SELECT * FROM t WHERE id [1]",
    "SELECT added, at, name, name FROM t WHERE name ['NAME2'] LIMIT 21",
    "SELECT id FROM t WHERE id [2] LIMIT 1 OFFSET 1",
    "SELECT id FROM t WHERE id [2] LIMIT 0 FOR UPDATE",
    "SELECT id FROM t WHERE id [99] FOR UPDATE",
    "UPDATE t SET n = n + 1, price = price + 0.25, wide = wide - 0.01, note = price WHERE id [1]",
    "SELECT n, price, note FROM t WHERE name ['name1']",
    "SELECT * FROM t WHERE id [1] FOR UPDATE",
    "UPDATE t SET price = price - 0.005, note = price - 0.005 WHERE id [1]",
    "UPDATE t SET price = price + 999999.00 WHERE id [1]",
    "UPDATE IGNORE t SET price = price + 999999.00, n = n + 200, e = 'c' WHERE id [1]",
    "UPDATE t SET n = n - 9 WHERE id [1]",
    "UPDATE t SET note = CONCAT_WS(' ', id, name, f, e, e + 0, s, b + 0, y, at, span, added) WHERE id [2]",
    "UPDATE t SET note = added, added = DEFAULT, at = at + INTERVAL 1 DAY WHERE name ['NAME3']",
    "UPDATE t SET note = LENGTH(body) + JSON_LENGTH(doc) WHERE id [3]",
    "UPDATE t SET n = n WHERE id [3]",
    "UPDATE t SET n = 9 WHERE id [3] AND n = 4",
    "UPDATE t SET n = 9 WHERE id [3] AND n = 3 AND body LIKE 'b%' AND e = 'b'",
    "UPDATE t SET n = 8 WHERE id [3] AND name + 0 = 0",
    "UPDATE t SET n = 8 WHERE id [99]",
    "UPDATE t SET n = 8 WHERE id [NULL]",
    "UPDATE t SET id = 2 WHERE id [3]",
    "UPDATE IGNORE t SET id = 2 WHERE id [3]",
    "UPDATE t SET id = 6, name = 'other' WHERE id [3]",
    "SELECT id, doc FROM t WHERE name ['other'] LIMIT 1 FOR UPDATE NOWAIT",
    "SELECT id FROM t WHERE name ['name3']",
    "UPDATE t SET name = NULL WHERE name ['other']",
    "DELETE FROM t WHERE id [4] AND price < 0",
    "DELETE FROM t WHERE name ['name4'] AND LENGTH(body) > 0",
    "UPDATE t SET n = 1 WHERE id [4]",
    "SELECT n FROM t WHERE id [4]",
    "DELETE FROM t WHERE id [6]",
    "DELETE FROM t WHERE id [6]",
];

const CONTENT: &str =
    "SELECT id, name, n, price, wide, f, e, s, b + 0, y, at, span, MD5(doc), MD5(body), note, added
    FROM t ORDER BY id";

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_single_key_acts_like_a_list_of_keys() {
    let database = open(Regions::One).await;
    let mut sessions = [root(&database), root(&database)];
    for (keys, begin) in KEYS.into_iter().flat_map(|keys| [(keys, "DO 0"), (keys, "BEGIN")]) {
        for (session, name) in sessions.iter_mut().zip(["single", "list"]) {
            let create = format!(
                "DROP DATABASE IF EXISTS {name}; CREATE DATABASE {name}; USE {name}; SET time_zone = '+05:30';
                CREATE TABLE t ({COLUMNS}, {keys}; {FILL}; {begin}"
            );
            run(session, &create).await.unwrap();
        }
        for marked in STATEMENTS {
            let mut outcomes = Vec::new();
            let absent = if marked.contains("['") { ", 'absent')" } else { ", -1)" };
            for (session, (open, close)) in sessions.iter_mut().zip([("= ", ""), ("IN (", absent)]) {
                let sql = marked.replace('[', open).replace(']', close);
                let result = run(session, &sql).await.map_err(|error| error.code);
                let Answer::Rows(warnings) = run(session, "SHOW WARNINGS").await.unwrap() else { panic!() };
                let warnings = Vec::from_iter(warnings.into_iter().map(|mut warning| warning.swap_remove(1)));
                outcomes.push((result, warnings));
            }
            assert_eq!(outcomes[0], outcomes[1], "{marked}; {keys}; {begin}");
            // Reading the rows would load the large values that an open transaction has omitted.
            if begin != "BEGIN" {
                compare(&mut sessions, marked).await;
            }
        }
        for session in &mut sessions {
            run(session, "COMMIT; ADMIN CHECK TABLE t").await.unwrap();
        }
        compare(&mut sessions, keys).await;
    }
}

async fn compare([single, list]: &mut [Session; 2], context: &str) {
    assert_eq!(run(single, CONTENT).await.unwrap(), run(list, CONTENT).await.unwrap(), "{context}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn keys_are_locked_even_if_no_row_changes() {
    let database = open(Regions::One).await;
    let (mut holder, mut other) = (root(&database), root(&database));
    let create = "CREATE DATABASE d; USE d; CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, n INT);
        INSERT INTO t VALUES (1, 1, 0)";
    run(&mut holder, create).await.unwrap();
    run(&mut other, "USE d; SET innodb_lock_wait_timeout = 1").await.unwrap();
    for (held, blocked) in [
        ("UPDATE t SET n = 1 WHERE id = 1 AND n = 5", "UPDATE t SET n = 0 WHERE u = 1"),
        ("UPDATE t SET n = 0 WHERE u = 1", "DELETE FROM t WHERE id = 1"),
        ("DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (2, 2, 0)"),
        ("DELETE FROM t WHERE u = 2", "INSERT INTO t VALUES (3, 2, 0)"),
        ("INSERT INTO t VALUES (4, 4, 0)", "UPDATE t SET n = 1 WHERE id = 4"),
        ("SELECT n FROM t WHERE u = 1 LIMIT 1 FOR UPDATE", "SELECT n FROM t WHERE id = 1 FOR UPDATE"),
        ("SELECT n FROM t WHERE id = 2 FOR UPDATE", "INSERT INTO t VALUES (2, 2, 0)"),
        ("SELECT n FROM t WHERE u = 2 FOR UPDATE", "INSERT INTO t VALUES (3, 2, 0)"),
    ] {
        run(&mut holder, &format!("BEGIN; {held}")).await.unwrap();
        assert_eq!(code(&mut other, blocked).await, 1205, "{held}; {blocked}");
        run(&mut holder, "ROLLBACK").await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_cached_plan_follows_new_foreign_keys_and_triggers() {
    let mut session = root(&open(Regions::One).await);
    let create = "CREATE DATABASE d; USE d; CREATE TABLE parent (id INT PRIMARY KEY); CREATE TABLE log (id INT);
        INSERT INTO parent VALUES (1), (2), (3), (4), (5), (6), (7), (8); PREPARE remove FROM 'DELETE FROM parent WHERE id = ?'";
    run(&mut session, create).await.unwrap();
    let remove = |id: u32| format!("SET @id = {id}; EXECUTE remove USING @id");
    for id in 1..=3 {
        assert_eq!(run(&mut session, &remove(id)).await.unwrap(), Answer::Ok(1));
    }
    let child =
        "CREATE TABLE child (p INT, FOREIGN KEY (p) REFERENCES parent (id)); INSERT INTO child VALUES (4)";
    run(&mut session, child).await.unwrap();
    assert_eq!(code(&mut session, &remove(4)).await, 1451);
    run(&mut session, "CREATE TEMPORARY TABLE child (p INT)").await.unwrap();
    assert_eq!(code(&mut session, &remove(4)).await, 1451, "a temporary table does not hide the child");
    let trigger = "CREATE TRIGGER audit AFTER DELETE ON parent FOR EACH ROW INSERT INTO log VALUES (OLD.id)";
    run(&mut session, &format!("{trigger}; {}; SET foreign_key_checks = 0; {}", remove(5), remove(4)))
        .await
        .unwrap();
    let logged = run(&mut session, "SELECT GROUP_CONCAT(id ORDER BY id) FROM log").await.unwrap();
    assert_eq!(logged, Answer::Rows(vec![vec!["4,5".into()]]));
}
