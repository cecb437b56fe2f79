//! Imports into an embedded database.

#[path = "import/append.rs"]
mod append;
#[path = "import/reports.rs"]
mod reports;

use std::time::Duration;

use tidewater_codec::PhysicalTableId;
use tidewater_codec::physical_key::table_of;
use tidewater_embedded::blocking::{Connection, Database};
use tidewater_embedded::{Extensions, OpenOptions, Row};

#[test]
fn an_import_equals_load_data() {
    let mut fixture = Fixture::new();
    let rows: String = (1..=2500).map(|n| format!("{},name {},{}.5\n", n * 7 % 2503, n % 100, n)).collect();
    let file = fixture.file("rows.csv", &rows);
    for rest in [
        ", PRIMARY KEY (a), KEY (b(6), c), d INT AS (a * 2), KEY (d))",
        ", PRIMARY KEY (b, a), d INT DEFAULT (a + 1), UNIQUE (c)) COLLATE utf8mb4_0900_ai_ci",
        ", d INT AUTO_INCREMENT, KEY (d), UNIQUE (c) GLOBAL) AUTO_INCREMENT 50 PARTITION BY HASH (a) PARTITIONS 3",
    ] {
        let mut sums = Vec::new();
        for load in [
            format!(
                "LOAD DATA INFILE {file} INTO TABLE t FIELDS TERMINATED BY ',' (a, b, @c) SET c = @c + a / 1e4"
            ),
            format!("IMPORT INTO t (a, b, @c) SET c = @c + a / 1e4 FROM {file}"),
        ] {
            fixture.run(&format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (a INT, b CHAR(9), c DECIMAL(9, 4) {rest}"
            ));
            fixture.run(&load);
            fixture.run("INSERT INTO t (a, b) VALUES (-1, ''), (-2, ''), (-3, ''); ADMIN CHECK TABLE t");
            sums.push(
                fixture.value("SELECT CONCAT(COUNT(*), ' ', SUM(CRC32(CONCAT_WS(',', a, b, c, d)))) FROM t"),
            );
        }
        assert_eq!(sums[0], sums[1], "{rest}");
    }
}

#[test]
fn a_failed_import_leaves_the_table_as_it_was() {
    let mut fixture = Fixture::new();
    fixture.run(
        "CREATE TABLE t (id INT PRIMARY KEY CHECK (id > 0), name CHAR(3) COLLATE utf8mb4_general_ci NOT NULL UNIQUE, \
         boss INT, FOREIGN KEY (boss) REFERENCES t (id)); SET sql_mode = ''",
    );
    fixture.file("a.csv", "name,id,boss\nann,1,2\nbob,2,\n");
    let import = format!("IMPORT INTO t FROM '{}/*.csv'", fixture.directory.path().display());
    for (row, expected) in [
        ("2,cy,", "'t.PRIMARY' in a.csv line 3 and b.csv line 1"),
        ("3,ANN,", "'t.name' in a.csv line 2 and b.csv line 1"),
        ("3,cy,4", "foreign key constraint fails"),
        ("0,cy,", "b.csv: line 1: Check constraint"),
        ("3,\\N,", "cannot be null"),
        ("3,cyril,", "Data too long"),
    ] {
        fixture.file("b.csv", row);
        fixture.fails(&import, expected);
        assert_eq!(fixture.value("SELECT CONCAT(COUNT(*)) FROM t"), "0");
    }
    fixture.file("b.csv", "3;cy;1");
    fixture.fails(&format!("{import} WITH detached"), "unsupported option detached");
    fixture.run(&import);
    fixture.fails(&import, "is not empty");
    fixture.fails("DELETE FROM t WHERE id = 1", "foreign key constraint fails");
}

/// Waits until more than `count` ranges await garbage collection, and returns their tables.
async fn discarded(database: &tidewater_embedded::Database, count: usize) -> Vec<PhysicalTableId> {
    let ddl = &database.sql().services().ddl;
    for _ in 0..3000 {
        let ranges = ddl.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await.unwrap();
        if ranges.len() > count {
            return ranges.iter().filter_map(|(_, range)| table_of(&range.start)).collect();
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no table was discarded");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_import_itself_hands_its_rows_to_garbage_collection() {
    let (directory, mut extensions) = (tempfile::tempdir().unwrap(), Extensions::default());
    tidewater_import::register(&mut extensions);
    let (options, new) = (OpenOptions::default(), Default::default());
    let database =
        tidewater_embedded::Database::open_with_extensions(options, &new, extensions).await.unwrap();
    let (mut sql, ddl) = (database.connect().unwrap(), &database.sql().services().ddl);
    let noted = async || {
        ddl.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await.unwrap().len()
    };
    sql.execute("CREATE TABLE test.t (id INT PRIMARY KEY, n INT UNIQUE)", ()).await.unwrap();
    let (path, before) = (directory.path().join("a.csv"), noted().await);
    std::fs::write(&path, "id,n\n1,7\n2,7\n").unwrap();
    let import = format!("IMPORT INTO test.t FROM '{}'", path.display());
    assert!(sql.execute(&import, ()).await.unwrap_err().to_string().contains("Duplicate"));
    discarded(&database, before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_import_does_not_discard_the_storage_of_a_running_schema_change() {
    const HOLD: &str = "BEGIN; SELECT * FROM test.t";
    let (directory, mut extensions) = (tempfile::tempdir().unwrap(), Extensions::default());
    tidewater_import::register(&mut extensions);
    let (options, new) = (OpenOptions::default(), Default::default());
    let database =
        tidewater_embedded::Database::open_with_extensions(options, &new, extensions).await.unwrap();
    let (ddl, path) = (&database.sql().services().ddl, directory.path().join("a.csv"));
    std::fs::write(&path, "id\n1\n1\n").unwrap();
    let [mut sql, mut holder, mut next] = [(); 3].map(|()| database.connect().unwrap());
    sql.execute("CREATE TABLE test.t (id INT UNIQUE) PARTITION BY HASH (id) PARTITIONS 2", ()).await.unwrap();
    holder.execute(HOLD, ()).await.unwrap();
    let table = || ddl.schema().table("test", "t").unwrap().clone();
    let import = async {
        // Overlapping transactions let the job take one step at a time.
        while table().partition_change.is_none() {
            next.execute(HOLD, ()).await.unwrap();
            holder.execute("COMMIT", ()).await.unwrap();
            std::mem::swap(&mut holder, &mut next);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let (import, live) = (format!("IMPORT INTO test.t FROM '{}'", path.display()), table());
        assert!(next.execute(&import, ()).await.unwrap_err().to_string().contains("Duplicate"));
        let places = discarded(&database, 0).await;
        assert!(!places.iter().any(|place| live.all_physical_tables().contains(place)));
        holder.execute("COMMIT", ()).await.unwrap();
    };
    let (altered, ()) = tokio::join!(sql.execute("ALTER TABLE test.t COALESCE PARTITION 1", ()), import);
    altered.unwrap();
}

#[test]
fn a_row_that_commits_during_an_import_is_kept() {
    let mut fixture = Fixture::new();
    fixture.run("CREATE TABLE t (n INT); BEGIN; INSERT INTO t VALUES (7)");
    let import = format!("IMPORT INTO test.t FROM {}", fixture.file("a.csv", "1"));
    let mut other = fixture.database.connect().unwrap();
    let running = std::thread::spawn(move || other.execute(&import, ()));
    let waiting =
        "SELECT CONCAT(COUNT(*)) FROM information_schema.processlist WHERE state RLIKE 'Waiting|publishing'";
    while fixture.value(waiting) == "0" && !running.is_finished() {}
    fixture.run("COMMIT");
    assert!(running.join().unwrap().unwrap_err().to_string().contains("is not empty"));
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(n) FROM t"), "7");
}

#[test]
fn a_table_is_created_only_if_its_rows_load() {
    let mut fixture = Fixture::new();
    let import = format!(
        "IMPORT INTO t FROM {} WITH create_table, column_types = 'Day DATE'",
        fixture.file("a.csv", "a` INT;Day\n1,5;1/2/2024\n")
    );
    fixture.fails(&import, "date_order");
    fixture.fails("SELECT * FROM t", "doesn't exist");
    fixture.run(&format!("{import}, date_order = 'dmy'"));
    assert_eq!(fixture.value("SELECT CONCAT(`a`` INT`, ' ', day) FROM t"), "1.5 2024-02-01");
}

#[test]
fn an_import_is_charged_to_the_resource_group_of_its_session() {
    let mut fixture = Fixture::new();
    fixture.run("CREATE TABLE t (n INT); CREATE RESOURCE GROUP g PRIORITY LOW; SET RESOURCE GROUP g");
    let file = fixture.file("a.csv", "1");
    fixture.run(&format!("IMPORT INTO t FROM {file}; SET RESOURCE GROUP default"));
    let usage = "SELECT CONCAT(statements, ' ', read_ru + write_ru > 0) \
                 FROM information_schema.resource_group_usage WHERE name = 'g'";
    assert_eq!(fixture.value(usage), "1 1");
}

struct Fixture {
    sql: Connection,
    database: Database,
    directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let mut extensions = Extensions::default();
        tidewater_import::register(&mut extensions);
        let database = Database::open_with_extensions(OpenOptions::default(), extensions).unwrap();
        let mut fixture =
            Self { sql: database.connect().unwrap(), database, directory: tempfile::tempdir().unwrap() };
        fixture.run("USE test");
        fixture
    }

    /// Returns the path as a literal.
    fn file(&self, name: &str, content: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        format!("'{}'", path.display())
    }

    fn run(&mut self, sql: &str) {
        self.sql.execute(sql, ()).expect(sql);
    }

    fn value(&mut self, sql: &str) -> String {
        self.sql.query_one(sql, ()).expect(sql)
    }

    /// Returns these columns of a result, which must be text, with `|` between values and a line for each row.
    fn rows(&mut self, sql: &str, columns: &[usize]) -> String {
        let rows: Vec<Row> = self.sql.query(sql, ()).expect(sql).map(Result::unwrap).collect();
        let line = |row: &Row| {
            let value =
                |column: &usize| row.column::<Option<String>>(*column).unwrap().unwrap_or("NULL".to_owned());
            Vec::from_iter(columns.iter().map(value)).join("|")
        };
        Vec::from_iter(rows.iter().map(line)).join("\n")
    }

    fn fails(&mut self, sql: &str, expected: &str) {
        let message = self.sql.execute(sql, ()).expect_err(sql).to_string();
        assert!(message.contains(expected), "{message}");
    }
}
