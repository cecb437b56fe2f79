//! The change stream. `changes.test` has statements, each followed by its events, indented.

use tidewater_embedded::changes::{ChangeStream, Event, TypedChange};
use tidewater_embedded::extensions::{ScalarFunction, ScalarType};
use tidewater_embedded::{Database, Datum, Extensions, NewDatabase, OpenOptions};

/// Returns the events up to the present.
async fn drain(stream: &mut ChangeStream) -> String {
    let row =
        |row: Option<Vec<Datum>>| row.iter().flatten().map(Datum::to_string).collect::<Vec<_>>().join(",");
    let mut text = String::new();
    loop {
        let line = match stream.next_now().await.unwrap() {
            Event::Resolved(_) => return text,
            Event::Row(change) => {
                format!("{} ({}) -> ({})", change.table.name(), row(change.before), row(change.after))
            }
            Event::Schema(change) => change.sql,
            Event::Commit => "commit".to_owned(),
            _ => continue,
        };
        text.extend(line.lines().map(|line| format!("  {line}\n")));
    }
}

#[tokio::test]
async fn statements_yield_the_same_events_live_and_from_the_past() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let (mut connection, mut stream) = (database.connect().unwrap(), database.changes(None).await.unwrap());
    let (start, expected) = (stream.position(), std::fs::read_to_string("tests/changes.test").unwrap());
    let (mut actual, mut all) = (String::new(), String::new());
    for statement in expected.lines().filter(|line| !line.starts_with(' ')) {
        let error = connection.execute(statement, ()).await.err().map(|error| format!("  error: {error}\n"));
        let events = drain(&mut stream).await;
        actual += &format!("{statement}\n{}{events}", error.unwrap_or_default());
        all += &events;
    }
    assert!(actual == expected, "the events are:\n{actual}");
    // This acknowledges everything, so the second stream has to scan.
    stream.next().await.unwrap();
    assert_eq!(drain(&mut database.changes(Some(start.into())).await.unwrap()).await, all);
}

#[tokio::test]
async fn rows_are_sent_again_if_a_replica_could_compute_a_stored_column_differently() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let (mut connection, mut stream) = (database.connect().unwrap(), database.changes(None).await.unwrap());
    for (change, is_sent) in [
        ("MODIFY s VARCHAR(9) COLLATE utf8mb4_general_ci", true),
        ("MODIFY n INT(5) ZEROFILL", true),
        ("ADD h INT AS (HOUR(t)) STORED", true),
        ("ADD r DATETIME AS (d) STORED", true),
        ("ADD m INT AS (n + 1) STORED", false),
        ("MODIFY s VARCHAR(20) COLLATE utf8mb4_bin", false),
    ] {
        for sql in [
            "DROP TABLE IF EXISTS test.t",
            "CREATE TABLE test.t (s VARCHAR(9) COLLATE utf8mb4_bin, n INT, t TIMESTAMP NULL, d DATETIME(3), \
             g VARCHAR(40) AS (CONCAT(s = 'A', n)) STORED)",
            "INSERT INTO test.t (s, n) VALUES ('a', 7)",
        ] {
            connection.execute(sql, ()).await.unwrap();
        }
        drain(&mut stream).await;
        let sql = format!("ALTER TABLE test.t {change}");
        connection.execute(sql.as_str(), ()).await.unwrap();
        let events = drain(&mut stream).await;
        let found = [events.contains("TRUNCATE TABLE"), events.contains("t () -> (")];
        assert_eq!(found, [is_sent; 2], "{change}:\n{events}");
    }
}

#[tokio::test]
async fn values_are_typed_and_unavailable_positions_are_refused() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let mut connection = database.connect().unwrap();
    connection.execute("CREATE TABLE test.t (name TEXT)", ()).await.unwrap();
    let mut stream = database.changes(None).await.unwrap();
    connection.execute("INSERT INTO test.t VALUES ('a')", ()).await.unwrap();
    assert!(matches!(stream.next().await, Ok(Event::Begin(_))));
    let Ok(Event::Row(row)) = stream.next().await else { panic!("expected a row") };
    assert_eq!(
        (row.old_value::<String>("name").unwrap(), row.new_value("NAME").unwrap()),
        (None, Some("a".to_owned()))
    );
    assert!(row.new_value::<String>("other").is_err());
    assert!(database.changes(Some(u64::MAX)).await.is_err());
    let now = database.client().begin(Default::default()).await.unwrap().start_ts();
    database.client().collect_garbage(now).await.unwrap();
    assert!(async { database.changes(Some(1)).await?.next().await }.await.is_err());
}

#[tokio::test]
async fn long_values_of_the_past_are_complete() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let mut connection = database.connect().unwrap();
    connection.execute("CREATE TABLE test.t (id INT PRIMARY KEY, t LONGTEXT)", ()).await.unwrap();
    let mut stream = database.changes(None).await.unwrap();
    let start = stream.position();
    for sql in [
        "INSERT INTO test.t VALUES (1, REPEAT('a', 300)), (2, REPEAT('b', 100000)), (3, REPEAT('c', 300))",
        "UPDATE test.t SET t = CONCAT(t, 'x')",
        "DELETE FROM test.t",
    ] {
        connection.execute(sql, ()).await.unwrap();
    }
    let live = drain(&mut stream).await;
    assert!(live.len() > 400_000);
    stream.next().await.unwrap();
    assert!(drain(&mut database.changes(Some(start.into())).await.unwrap()).await == live);
}

#[tokio::test]
async fn a_branch_appears_as_a_copy_and_its_reset_as_another() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let mut connection = database.connect().unwrap();
    for sql in [
        "CREATE TABLE test.t (id INT PRIMARY KEY, v INT)",
        "CREATE PROCEDURE test.p() DO 1",
        "INSERT INTO test.t VALUES (1, 10), (2, 20)",
    ] {
        connection.execute(sql, ()).await.unwrap();
    }
    let mut stream = database.changes(None).await.unwrap();
    let copy = "CREATE DATABASE; CREATE; CREATE TABLE; t () -> (1,10); t () -> (2,20)";
    for (sql, expected) in [
        ("CREATE DATABASE b CLONE test", copy),
        ("UPDATE b.t SET v = 11 WHERE id = 1", "t (1,10) -> (1,11)"),
        ("DELETE FROM b.t WHERE id = 2", "t (2,20) -> ()"),
        ("ALTER DATABASE b RESET", &format!("DROP DATABASE; {copy}")),
        ("ALTER DATABASE b EXPIRE AFTER 1 DAY", ""),
        ("ALTER DATABASE b DETACH", ""),
        ("DELETE FROM b.t WHERE id = 1", "t (1,10) -> ()"),
    ] {
        connection.execute(sql, ()).await.unwrap();
        let events = drain(&mut stream).await;
        let verbs =
            ["CREATE DATABASE", "CREATE TABLE", "DROP DATABASE", "CREATE", "DROP", "ALTER", "TRUNCATE"];
        let summary = events.lines().map(str::trim).filter_map(|line| match line.starts_with("t (") {
            true => Some(line),
            false => verbs.into_iter().find(|verb| line.starts_with(verb)),
        });
        assert_eq!(summary.collect::<Vec<_>>().join("; "), expected, "{sql}:\n{events}");
    }
}

/// Runs statements in a new database `a`, and returns the events of the last one.
async fn events_of_last(database: &Database, statements: &str) -> String {
    let mut connection = database.connect().unwrap();
    let all = format!("DROP DATABASE IF EXISTS a; CREATE DATABASE a; USE a; {statements}");
    let (earlier, last) = all.rsplit_once("; ").unwrap();
    for sql in earlier.split("; ") {
        connection.execute(sql, ()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    let mut stream = database.changes(None).await.unwrap();
    connection.execute(last, ()).await.unwrap_or_else(|error| panic!("{last}: {error}"));
    drain(&mut stream).await
}

#[tokio::test]
async fn a_hash_partition_is_truncated_by_deletes() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let sql = "CREATE TABLE t (k INT) PARTITION BY HASH (k) PARTITIONS 3; INSERT INTO t VALUES (3), (1); \
        ALTER TABLE t TRUNCATE PARTITION p0";
    assert_eq!(events_of_last(&database, sql).await, "  t (3) -> ()\n  commit\n");
}

#[tokio::test]
async fn a_table_is_reloaded_unless_a_replica_converts_its_values_alike() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    for (from, to, reloads) in [
        ("DOUBLE", "DOUBLE(10,2)", true),
        ("JSON", "INT", true),
        ("ENUM('a')", "JSON", true),
        ("ENUM('a')", "ENUM('a') NOT NULL", true),
        ("TIMESTAMP NULL", "TIMESTAMP NOT NULL", true),
        ("CHAR(4) CHARSET latin1", "BINARY(4)", true),
        ("TEXT", "TINYTEXT", true),
        ("VECTOR(2)", "TEXT", true),
        ("DECIMAL(30,5)", "BIGINT UNSIGNED", true),
        ("DATE", "DATETIME", true),
        ("INT", "BIGINT NOT NULL", false),
        ("FLOAT", "DOUBLE", false),
        ("VARCHAR(9)", "TEXT", false),
        ("ENUM('a')", "ENUM('a', 'b')", false),
        ("DATETIME", "DATETIME(3)", false),
    ] {
        let sql = format!("CREATE TABLE t (c {from}, j JSON, d DOUBLE(5,2)); ALTER TABLE t MODIFY c {to}");
        let events = events_of_last(&database, &sql).await;
        assert_eq!(events.contains("TRUNCATE TABLE"), reloads, "{from} to {to}:\n{events}");
    }
}

#[tokio::test]
async fn a_view_moves_to_another_database_by_being_dropped_and_created() {
    let database = Database::open_with(OpenOptions::default()).await.unwrap();
    let sql = "CREATE TABLE t (x INT); CREATE TABLE u (x INT); CREATE VIEW v AS SELECT x FROM t; \
        RENAME TABLE v TO test.w, u TO v";
    let events = events_of_last(&database, sql).await;
    let lines: Vec<_> = events.lines().map(str::trim).collect();
    assert_eq!(lines[..2], ["DROP VIEW `v`", "RENAME TABLE `a`.`u` TO `a`.`v`"], "{events}");
    assert!(lines[2].contains(" VIEW `w` ") && lines[2].ends_with("FROM `a`.`t`"), "{events}");
}

#[tokio::test]
async fn views_are_logged_only_in_a_form_that_a_replica_can_create() {
    let mut extensions = Extensions::default();
    extensions.add_function(ScalarFunction::new("added", &[], ScalarType::Int, |_| Ok(vec![Datum::Null])));
    let (options, new) = (OpenOptions::default(), NewDatabase::default());
    let database = Database::open_with_extensions(options, &new, extensions).await.unwrap();
    let added_call = "DROP VIEW v, w; CREATE VIEW u AS SELECT added() AS x, y FROM t";
    // `v` has a lower ID than the view that it reads.
    let views = "CREATE TABLE t (x INT, y INT); CREATE VIEW w AS SELECT x FROM t; CREATE VIEW v AS SELECT x FROM w; \
        ALTER VIEW w AS SELECT x FROM t WHERE y > 0";
    let function = "CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 1";
    let stale_call = format!("{function}; CREATE VIEW u AS SELECT f() AS x; DROP FUNCTION f");
    let system_call = stale_call.replace("AS x", "AS x FROM information_schema.tables");
    let qualified_call = system_call.replace("SELECT f()", "SELECT a.f()");
    // A question mark follows a stand-in.
    for (sql, expected) in [
        ("CREATE DATABASE b CLONE a".to_owned(), "w v"),
        ("DROP DATABASE a; FLASHBACK DATABASE a".to_owned(), "v? w v"),
        ("DROP TABLE t; CREATE DATABASE c CLONE a".to_owned(), "w? v?"),
        ("ALTER TABLE t DROP y; CREATE DATABASE d CLONE a".to_owned(), "w? v?"),
        (format!("DROP VIEW v, w; {stale_call}; CREATE DATABASE e CLONE a"), "u?"),
        (format!("DROP VIEW v, w; {stale_call}; DROP DATABASE a; FLASHBACK DATABASE a"), "u?"),
        (format!("DROP VIEW v, w; {system_call}; DROP DATABASE a; FLASHBACK DATABASE a"), "u?"),
        (format!("DROP VIEW v, w; {qualified_call}; DROP DATABASE a; FLASHBACK DATABASE a"), "u?"),
        (format!("{function}; CREATE VIEW u AS SELECT f() AS x; RENAME TABLE u TO test.u"), "u?"),
        (format!("{added_call}; RENAME TABLE u TO test.moved"), "moved"),
        (format!("DROP VIEW test.moved; {added_call}; CREATE DATABASE f CLONE a"), "u"),
        (format!("{added_call}; ALTER TABLE t DROP y; CREATE DATABASE g CLONE a"), "u?"),
        ("DROP TABLE t; CREATE TABLE t (x INT, y INT)".to_owned(), "w v"),
        ("ALTER TABLE t DROP y; ALTER TABLE t ADD y INT".to_owned(), "w v"),
        (format!("{stale_call}; {function}"), "u"),
        ("ALTER TABLE t ADD z INT".to_owned(), ""),
        ("CREATE VIEW u AS SELECT table_name FROM information_schema.tables".to_owned(), "u"),
        ("CREATE MATERIALIZED VIEW m AS SELECT x FROM t; CREATE VIEW u AS SELECT x FROM m".to_owned(), "u?"),
    ] {
        let events = events_of_last(&database, &format!("{views}; {sql}")).await;
        let created = events.lines().filter(|line| line.contains("CREATE OR REPLACE")).filter_map(|line| {
            let (name, query) = line.split_once(" VIEW `")?.1.split_once('`')?;
            let mark = if query.contains("_tidewater_missing") { "?" } else { "" };
            (name != "_tidewater_missing").then(|| format!("{name}{mark}"))
        });
        assert_eq!(created.collect::<Vec<_>>().join(" "), expected, "{sql}:\n{events}");
    }
}
