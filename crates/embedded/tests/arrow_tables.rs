//! Arrow batches as tables. The Python package compares each Arrow type with pyarrow's reading of it.

use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, Int32Array, RecordBatchIterator, StringArray};
use tidewater_embedded::internal::ArrowTable;
use tidewater_embedded::{Connection, Database, Error, RecordBatch, SqlError};
use tidewater_session::internal::unregister_table;

fn register(connection: &mut Connection, name: &str, columns: Vec<(&str, ArrayRef)>) -> Result<(), SqlError> {
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    ArrowTable::read(RecordBatchIterator::new([Ok(batch.clone())], batch.schema()))?
        .register(connection.session(), name)
}

fn numbers(count: i32) -> Vec<(&'static str, ArrayRef)> {
    let names = (0..count).map(|n| (n % 7 != 0).then(|| format!("name {}", n % 3)));
    vec![
        ("n", Arc::new(Int32Array::from_iter_values(0..count))),
        ("s", Arc::new(StringArray::from_iter(names))),
    ]
}

async fn failure(connection: &mut Connection, sql: &str) -> String {
    match connection.execute(sql, ()).await {
        Err(Error::Sql(error)) => error.message.to_string(),
        other => panic!("{sql}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_tables_belong_to_one_session_and_are_read_only() {
    let database = Database::open_in_memory().await.unwrap();
    let (mut own, mut other) = (database.connect().unwrap(), database.connect().unwrap());
    let sum = async |connection: &mut Connection| {
        connection.query_one::<i64>("SELECT SUM(Frame.n) FROM Frame WHERE n >= ?", (0,)).await.unwrap()
    };
    // Several parts, and no default database.
    register(&mut own, "frame", numbers(70_000)).unwrap();
    assert_eq!(sum(&mut own).await, 69_999 * 70_000 / 2);
    let groups = "SELECT COUNT(*) FROM (SELECT s, COUNT(*) FROM frame GROUP BY s) g";
    assert_eq!(own.query_one::<i64>(groups, ()).await.unwrap(), 4);
    register(&mut own, "FRAME", numbers(5)).unwrap();
    assert_eq!(sum(&mut own).await, 10);

    own.execute("USE test; CREATE TABLE t AS SELECT * FROM frame; INSERT INTO t SELECT * FROM frame", ())
        .await
        .unwrap();
    for (query, expected) in [
        ("SELECT COUNT(*) FROM t JOIN frame USING (n) WHERE t.s <=> frame.s", 10),
        ("SELECT SUM((SELECT COUNT(*) FROM frame f WHERE f.n < t.n)) FROM t", 20),
        ("WITH frame AS (SELECT 1) SELECT COUNT(*) FROM frame", 1),
        (
            "WITH RECURSIVE r (i) AS (SELECT 0 UNION SELECT n + 1 FROM r JOIN frame ON n = i) SELECT MAX(i) FROM r",
            5,
        ),
    ] {
        assert_eq!(own.query_one::<i64>(query, ()).await.unwrap(), expected, "{query}");
    }
    for sql in [
        "INSERT INTO frame VALUES (1, 'a')",
        "UPDATE frame SET n = 1",
        "DELETE FROM frame",
        "CREATE VIEW v AS SELECT * FROM frame",
        "SELECT * FROM test.frame",
    ] {
        failure(&mut own, sql).await;
    }
    assert_eq!(failure(&mut other, "USE test; TABLE frame").await, "Table 'test.frame' doesn't exist");
    assert_eq!(register(&mut own, "t", numbers(1)).unwrap_err().message, "Table 't' already exists");
    assert!(register(&mut own, "a.csv", numbers(1)).is_err());

    assert!(unregister_table(own.session(), "Frame") && !unregister_table(own.session(), "frame"));
    assert_eq!(failure(&mut own, "TABLE frame").await, "Table 'test.frame' doesn't exist");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_column_of_an_impossible_value_fails() {
    let database = Database::open_in_memory().await.unwrap();
    let (mut connection, mut columns) = (database.connect().unwrap(), numbers(2));
    columns.push(("x", Arc::new(Float64Array::from(vec![1.0, f64::NAN]))));
    register(&mut connection, "f", columns).unwrap();
    assert_eq!(connection.query_one::<i64>("SELECT MAX(n) FROM f", ()).await.unwrap(), 1);
    assert_eq!(
        failure(&mut connection, "SELECT x FROM f").await,
        "Cannot read column 'x' of 'f': SQL has no value NaN; replace it with a null"
    );
}
