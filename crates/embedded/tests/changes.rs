//! The change stream. `changes.test` has statements, each followed by its events, indented.

use tidewater_embedded::changes::{ChangeStream, Event, TypedChange};
use tidewater_embedded::{Database, Datum, OpenOptions};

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
