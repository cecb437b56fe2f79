//! The library as a program meets it.

use futures::TryStreamExt;
use tidewater_embedded::{
    Connection, Database, Datum, Decimal, Duration, Error, ErrorCode, Json, StatementResult, Time, blocking,
};

async fn database() -> (Database, Connection) {
    let database = Database::open_in_memory().await.unwrap();
    let connection = database.connect().unwrap();
    (database, connection)
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_come_as_rust_types() {
    let (_database, mut connection) = database().await;
    connection
        .execute(
            "CREATE TABLE test.t (i INT, u BIGINT UNSIGNED, f DOUBLE, d DECIMAL(10,2), s VARCHAR(20), b VARBINARY(9),
             t DATETIME(3), l TIME, j JSON, e ENUM('red','blue'), n INT)",
            (),
        )
        .await
        .unwrap();
    let insert = "INSERT INTO test.t VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
    let time = Time::from_date(2024, 2, 29).unwrap();
    let values = (
        -5,
        u64::MAX,
        0.5,
        "12.30",
        "Grüße",
        b"\0\xff".as_slice(),
        time,
        "-12:30:00",
        r#"{"a": [1]}"#,
        "blue",
        None::<i32>,
    );
    let ok = connection.execute(insert, values).await.unwrap();
    assert_eq!(ok.affected_rows, 1);

    let mut rows = connection.query("SELECT * FROM test.t WHERE i = ?", (-5,)).await.unwrap();
    let row = rows.next().await.unwrap().unwrap();
    assert!(rows.next().await.unwrap().is_none());
    type Values = (i32, u64, f64, Decimal, String, Vec<u8>, Time, Duration, Json, String, Option<i32>);
    let (i, u, f, d, s, b, t, l, j, e, n): Values = row.get().unwrap();
    assert_eq!((i, u, f, d.to_string().as_str(), s.as_str()), (-5, u64::MAX, 0.5, "12.30", "Grüße"));
    assert_eq!((b, t, l.format(0).as_str()), (b"\0\xff".to_vec(), time, "-12:30:00"));
    assert_eq!((j.as_ref().get("a").unwrap().length(), e.as_str(), n), (1, "blue", None));

    assert_eq!(row.column::<String>("D").unwrap(), "12.30");
    assert!(matches!(row.column::<u8>("u"), Err(Error::Type { wanted: "an u8", .. })));
    assert!(matches!(row.column::<i32>("n"), Err(Error::Type { .. })), "NULL is no number");
    assert!(matches!(row.column::<i32>("x"), Err(Error::NoColumn(_))));
    assert!(matches!(row.get::<(i32, u64)>(), Err(Error::ColumnCount { found: 11, wanted: 2 })));
    // The DECIMAL of a sum is a whole number.
    assert_eq!(connection.query_one::<i64>("SELECT SUM(i) FROM test.t", ()).await.unwrap(), -5);
    assert!(connection.query_one::<i64>("SELECT d FROM test.t", ()).await.is_err(), "12.30 is none");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_whole_or_not_at_all() {
    let (database, mut connection) = database().await;
    connection.execute("CREATE TABLE test.t (n INT PRIMARY KEY)", ()).await.unwrap();
    let mut transaction = connection.transaction().await.unwrap();
    transaction.execute("INSERT INTO test.t VALUES (?)", (1,)).await.unwrap();
    drop(transaction);
    // Another connection gets the lock of the dropped transaction, and the first is as new.
    let mut other = database.connect().unwrap();
    other.execute("INSERT INTO test.t VALUES (1)", ()).await.unwrap();
    assert_eq!(connection.query_one::<i64>("SELECT COUNT(*) FROM test.t", ()).await.unwrap(), 1);

    let mut transaction = connection.transaction().await.unwrap();
    transaction.execute("INSERT INTO test.t VALUES (?), (?)", [2, 3]).await.unwrap();
    let refused = transaction.execute("INSERT INTO test.t VALUES (?)", (1,)).await.unwrap_err();
    assert!(refused.is(ErrorCode::DupEntry), "{refused}");
    transaction.commit().await.unwrap();
    let numbers: Vec<i64> =
        other.query("SELECT n FROM test.t ORDER BY n", ()).await.unwrap().collect().await.unwrap();
    assert_eq!(numbers, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn several_statements_all_run() {
    let (database, mut connection) = database().await;
    let script =
        "CREATE TABLE test.t (n INT); INSERT INTO test.t VALUES (1), (2); SELECT * FROM test.t; -- end";
    connection.execute(script, ()).await.unwrap();
    let script = "DELETE FROM test.t WHERE n = 1; SELECT 1; SELECT COUNT(*) FROM test.t";
    assert_eq!(connection.query_one::<i64>(script, ()).await.unwrap(), 1);
    let failed = connection.execute("DELETE FROM test.t; SELECT nonsense; DROP TABLE test.t", ()).await;
    assert!(failed.unwrap_err().is(ErrorCode::BadFieldError));
    // The layer below does the same.
    let mut session = database.session().unwrap();
    let last = session.execute("INSERT INTO test.t VALUES (7); SELECT n FROM test.t").await.unwrap();
    let StatementResult::Rows(mut rows) = last else { panic!("a query gives rows") };
    assert_eq!(rows.next().await.unwrap().unwrap().num_rows(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_a_stream_and_others_run_beside_it() {
    let (_database, mut connection) = database().await;
    connection.execute("CREATE TABLE test.t (n INT)", ()).await.unwrap();
    let text = format!("INSERT INTO test.t VALUES {}", vec!["(1)"; 5_000].join(","));
    connection.execute(&text, ()).await.unwrap();
    let rows = connection.query("SELECT n FROM test.t", ()).await.unwrap();
    connection.execute("DELETE FROM test.t", ()).await.unwrap();
    let sum = rows.into_stream().try_fold(0, async |sum, row| Ok(sum + row.get::<i64>()?)).await;
    assert_eq!(sum.unwrap(), 5_000);
}

#[test]
fn arrow_batches_have_the_types_that_others_expect() {
    use arrow::array::{AsArray, RecordBatchReader};
    use arrow::datatypes::{DataType, Date32Type, Decimal128Type, TimeUnit, TimestampMicrosecondType};
    let database = blocking::Database::open_in_memory().unwrap();
    let mut connection = database.connect().unwrap();
    let create = "CREATE TABLE test.t (i INT, d DATE, t DATETIME(6), m DECIMAL(12,2), s VARCHAR(9), j JSON)";
    connection.execute(create, ()).unwrap();
    connection
        .execute(
            "INSERT INTO test.t VALUES (7, '1970-01-03', '1970-01-01 00:00:01.5', 1.25, 'é', '[1, 2]')",
            (),
        )
        .unwrap();
    connection.execute("SET sql_mode = ''; INSERT INTO test.t (d) VALUES ('2024-00-00')", ()).unwrap();
    let rows = connection.query("SELECT * FROM test.t ORDER BY i DESC", ()).unwrap();
    let batches = rows.into_batches();
    let types: Vec<DataType> =
        batches.schema().fields().iter().map(|field| field.data_type().clone()).collect();
    let timestamp = DataType::Timestamp(TimeUnit::Microsecond, None);
    let decimal = DataType::Decimal128(38, 2);
    assert_eq!(
        types,
        [DataType::Int32, DataType::Date32, timestamp, decimal, DataType::Utf8, DataType::Utf8]
    );
    let batches: Vec<_> = batches.collect::<Result<_, _>>().unwrap();
    let batch = arrow::compute::concat_batches(&batches[0].schema(), &batches).unwrap();
    assert_eq!(batch.num_rows(), 2);
    assert_eq!(batch.column(1).as_primitive::<Date32Type>().value(0), 2);
    assert!(batch.column(1).is_null(1), "a month 0 is no date of Arrow's");
    assert_eq!(batch.column(2).as_primitive::<TimestampMicrosecondType>().value(0), 1_500_000);
    assert_eq!(batch.column(3).as_primitive::<Decimal128Type>().value(0), 125);
    assert_eq!(batch.column(4).as_string::<i32>().value(0), "é");
    assert_eq!(batch.column(5).as_string::<i32>().value(0), "[1, 2]");
}

#[test]
fn a_blocking_program_may_open_its_folder_again() {
    let folder = tempfile::tempdir().unwrap();
    for count in 0..3_i64 {
        let database = blocking::Database::open(folder.path()).unwrap();
        let mut connection = database.connect().unwrap();
        connection.execute("CREATE TABLE IF NOT EXISTS test.t (n INT)", ()).unwrap();
        let counted: Result<i64, Error> = connection.transaction(|connection| {
            connection.execute("INSERT INTO test.t VALUES (?)", (count,))?;
            connection.query_one("SELECT COUNT(*) FROM test.t", ())
        });
        assert_eq!(counted.unwrap(), count + 1);
        let failed: Result<(), Error> = connection.transaction(|connection| {
            connection.execute("DELETE FROM test.t", ())?;
            Err(Error::NoRow)
        });
        assert!(matches!(failed, Err(Error::NoRow)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_database_frees_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path()).await.unwrap();
    let mut connection = database.connect().unwrap();
    connection.execute("CREATE TABLE test.t (n INT); INSERT INTO test.t VALUES (1)", ()).await.unwrap();
    drop((connection, database));
    let database = Database::open(folder.path()).await.unwrap();
    let mut connection = database.connect().unwrap();
    assert_eq!(connection.query_one::<i64>("SELECT n FROM test.t", ()).await.unwrap(), 1);
    database.close().await;
    let refused = connection.execute("INSERT INTO test.t VALUES (2)", ()).await;
    assert!(refused.is_err(), "closing ends the connections");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_files_are_read_in_this_process() {
    let (_database, mut connection) = database().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ships.csv");
    std::fs::write(&file, "1,Pelican\n2,Heron\n").unwrap();
    connection.execute("CREATE TABLE test.ship (id INT, name TEXT)", ()).await.unwrap();
    connection.execute("SET GLOBAL local_infile = ON", ()).await.unwrap();
    let load =
        format!("LOAD DATA LOCAL INFILE '{}' INTO TABLE test.ship FIELDS TERMINATED BY ','", file.display());
    assert_eq!(connection.execute(&load, ()).await.unwrap().affected_rows, 2);
    let missing = connection.execute(&load.replace("ships", "shops"), ()).await;
    assert!(matches!(missing, Err(Error::File { .. })));
    let values: Datum = connection.query_one("SELECT MAX(name) FROM test.ship", ()).await.unwrap();
    assert_eq!(values, Datum::string("Pelican"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn joins_and_groups_on_several_cores_give_what_one_gives() {
    let (_database, mut connection) = database().await;
    connection
        .execute(
            "CREATE TABLE test.t (id INT PRIMARY KEY, k INT, s VARCHAR(9));
             SET cte_max_recursion_depth = 50000;
             INSERT INTO test.t WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM n WHERE i < 40000)
                 SELECT i, IF(i % 7 = 0, NULL, i % 5000), CONCAT('s', i % 300) FROM n;
             ANALYZE TABLE test.t",
            (),
        )
        .await
        .unwrap();
    let queries = [
        "SELECT k, COUNT(*), SUM(id), MIN(s) FROM test.t GROUP BY k ORDER BY k",
        "SELECT s, k % 2, AVG(id) FROM test.t GROUP BY s, k % 2 ORDER BY s, k % 2",
        "SELECT COUNT(*), SUM(a.id), SUM(b.k) FROM test.t a LEFT JOIN test.t b ON a.k = b.id AND b.id % 3 > 0",
        "SELECT a.s, COUNT(DISTINCT b.k) FROM test.t a JOIN test.t b ON a.id = b.k GROUP BY a.s ORDER BY a.s",
        "SELECT id, k, s FROM test.t ORDER BY s DESC, k, id",
        "SELECT COUNT(*) FROM test.t a WHERE NOT EXISTS (SELECT * FROM test.t b WHERE b.k = a.id)",
    ];
    for query in queries {
        let mut answers = Vec::new();
        for tasks in [1, 3] {
            connection.execute(&format!("SET tidb_executor_concurrency = {tasks}"), ()).await.unwrap();
            let mut rows = connection.query(query, ()).await.unwrap();
            let mut lines = Vec::new();
            while let Some(row) = rows.next().await.unwrap() {
                let values =
                    (0..row.fields().len()).map(|column| row.column::<Option<String>>(column).unwrap());
                lines.push(values.collect::<Vec<_>>());
            }
            answers.push(lines);
        }
        assert_eq!(answers[0], answers[1], "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_index_is_built_beside_a_writer_and_stays() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path()).await.unwrap();
    let (mut builder, mut writer) = (database.connect().unwrap(), database.connect().unwrap());
    // Entries of the longer texts have values that do not fit a record.
    let fill = "USE test; SET cte_max_recursion_depth = 40000;
        CREATE TABLE t (id INT PRIMARY KEY, s VARCHAR(400) COLLATE utf8mb4_general_ci);
        INSERT INTO t WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 30000)
        SELECT i, RPAD(MD5(i), IF(i % 3, 32, 300), 'x') FROM n";
    builder.execute(fill, ()).await.unwrap();
    let building = tokio::spawn(async move { builder.execute("CREATE INDEX by_s ON t (s)", ()).await });
    let mut changes = 0_i64;
    while !building.is_finished() && changes < 2000 {
        changes += 1;
        writer.execute("UPDATE test.t SET s = 'changed' WHERE id = ?", (changes * 13,)).await.unwrap();
    }
    building.await.unwrap().unwrap();
    drop(writer);
    database.close().await;
    let database = Database::open(folder.path()).await.unwrap();
    let mut connection = database.connect().unwrap();
    connection.execute("ADMIN CHECK TABLE test.t", ()).await.unwrap();
    let count = "SELECT COUNT(*) FROM test.t FORCE INDEX (by_s) WHERE s = 'CHANGED'";
    assert_eq!(connection.query_one::<i64>(count, ()).await.unwrap(), changes);
    database.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_columnar_replica_survives_a_restart_and_a_restore() {
    use tidewater_backup::{BackupOptions, RestoreOptions, backup, restore};
    use tidewater_embedded::{KeyValueStore, OpenOptions};

    let folder = tempfile::tempdir().unwrap();
    let [original, saved, restored] = ["original", "saved", "restored"].map(|name| folder.path().join(name));
    let database = Database::open(&original).await.unwrap();
    for sql in [
        "CREATE TABLE test.t (a INT)",
        "INSERT INTO test.t VALUES (1), (2)",
        "ALTER TABLE test.t SET COLUMNAR REPLICA 1",
        "ALTER TABLE test.t COMPACT",
        "INSERT INTO test.t VALUES (4)",
    ] {
        database.connect().unwrap().execute(sql, ()).await.unwrap();
    }
    backup(database.client(), &**database.client().pd(), &BackupOptions::new(&saved), &drop).await.unwrap();
    database.close().await;
    let target = KeyValueStore::open(OpenOptions { path: Some(restored.clone()), ..Default::default() })
        .await
        .unwrap();
    restore(&target.client, &RestoreOptions::new(saved), &drop).await.unwrap();
    drop(target);

    for path in [original, restored] {
        let database = Database::open(path).await.unwrap();
        let mut connection = database.connect().unwrap();
        connection.execute("SET tidb_isolation_read_engines = 'tiflash'", ()).await.unwrap();
        assert_eq!(connection.query_one::<(i64,)>("SELECT MAX(a) FROM test.t", ()).await.unwrap(), (4,));
        connection.execute("ALTER TABLE test.t COMPACT", ()).await.unwrap();
        let files = "SELECT total_stable_rows, total_delta_rows FROM information_schema.tiflash_tables";
        assert_eq!(connection.query_one::<(u64, u64)>(files, ()).await.unwrap(), (3, 0));
        drop(connection);
        database.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_columnar_replica_needs_disk_space() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tidewater_kv::{Disk, DiskSpace, DiskWatch};

    const RESERVE_BYTES: u64 = 1 << 20;
    struct Spare(AtomicU64);
    impl Disk for Spare {
        fn space(&self) -> Option<DiskSpace> {
            Some(DiskSpace { total: 1 << 30, available: RESERVE_BYTES + self.0.load(Ordering::Relaxed) })
        }
    }

    let spare = Arc::new(Spare(AtomicU64::new(1 << 28)));
    let mut options = tidewater_embedded::OpenOptions::default();
    options.store.disk = Some(DiskWatch { disk: spare.clone(), reserve_bytes: RESERVE_BYTES });
    let database = Database::open_with(options).await.unwrap();
    let mut connection = database.connect().unwrap();
    connection.execute("CREATE TABLE test.t AS SELECT REPEAT('x', 10000) AS a", ()).await.unwrap();
    for (bytes, error) in [(100, Some(1021)), (1 << 28, None)] {
        spare.0.store(bytes, Ordering::Relaxed);
        let result = connection.session().execute("ALTER TABLE test.t SET COLUMNAR REPLICA 1").await;
        assert_eq!(result.err().map(|error| error.code), error);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_embedded_store_runs_mpp_tasks_on_columns() {
    let (_database, mut connection) = database().await;
    for sql in [
        "USE test",
        "CREATE TABLE t (id INT PRIMARY KEY, a INT) PARTITION BY HASH (id) PARTITIONS 2",
        "INSERT INTO t VALUES (1, 7), (2, 7), (3, 8)",
        "ALTER DATABASE test SET COLUMNAR REPLICA 1",
        "ALTER TABLE t COMPACT",
        "SET tidb_isolation_read_engines = 'tiflash', tidb_enforce_mpp = ON",
        "ANALYZE TABLE t",
        "ADMIN CHECK TABLE t",
    ] {
        connection.execute(sql, ()).await.expect(sql);
    }
    let query = "SELECT COUNT(*) FROM t x JOIN t y USING (a)";
    assert_eq!(connection.query_one::<(i64,)>(query, ()).await.unwrap(), (5,));
    let explain = format!("EXPLAIN ANALYZE FORMAT = 'tree' {query}");
    let (plan,) = connection.query_one::<(String,)>(&explain, ()).await.unwrap();
    assert!(plan.contains("task:{store:") && plan.contains("columnar_rows:3,"), "{plan}");
    connection.execute("BEGIN", ()).await.unwrap();
    connection.execute("UPDATE t SET a = 7 WHERE a = 8", ()).await.unwrap();
    assert_eq!(connection.query_one::<(i64,)>(query, ()).await.unwrap(), (9,));
}
