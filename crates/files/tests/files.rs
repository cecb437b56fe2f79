//! Queries on files in an embedded database.

#[path = "files/parquet_scans.rs"]
mod parquet_scans;
#[cfg(feature = "s3")]
#[path = "files/s3.rs"]
mod s3;

use std::sync::{Arc, OnceLock, Weak};

use tidewater_embedded::blocking::{Connection, Database};
use tidewater_embedded::{Extensions, OpenOptions};
use tidewater_session::extensions::{Service, async_trait};
use tidewater_types::SqlError;
use tokio::runtime::Runtime;

#[test]
fn a_file_is_a_table_wherever_one_is_read() {
    let mut fixture = Fixture::new();
    fixture.file("Items.csv", "id,name,price\n1,rope,12.50\n2,anchor,\n");
    fixture.file("items.csv", "id,stock\n2,7\n");
    fixture.run("CREATE TABLE t AS SELECT * FROM '$/Items.csv'; INSERT INTO t SELECT * FROM '$/Items.csv'");
    fixture.run("UPDATE t JOIN '$/items.csv' s USING (id) SET price = s.stock");
    fixture.run("SET @stock = (SELECT items.stock FROM '$/items.csv')");
    fixture.run("CREATE PROCEDURE p(OUT n INT) SELECT COUNT(*) INTO n FROM '$/Items.csv'; CALL p(@n)");
    fixture
        .run("PREPARE s FROM \"SELECT name INTO @name FROM '$/Items.csv' WHERE id = ?\"; EXECUTE s USING @n");
    assert_eq!(
        fixture.value("SELECT CONCAT_WS(' ', SUM(price), @stock, @n, @name) FROM t"),
        "39.00 7 2 anchor"
    );
    let join = "SELECT CONCAT(name, stock) FROM '$/Items.csv' a JOIN '$/items.csv' b ON a.id = b.id";
    for stock in 0..5 {
        fixture.file("items.csv", &format!("id,stock\n1,{stock}\n"));
        assert_eq!(fixture.value(join), format!("rope{stock}"));
    }
    fixture.run("LOCK TABLES t WRITE; INSERT INTO t SELECT * FROM '$/Items.csv'; UNLOCK TABLES");
    fixture.fails("CREATE VIEW v AS SELECT * FROM '$/items.csv'", "a file in this statement");
    fixture.fails("UPDATE '$/items.csv' SET stock = 0", "not updatable");
    fixture.fails("SELECT * FROM '$/none.csv'", "Can't find file");
    fixture.fails("SELECT * FROM '$/items.csv?heder=true'", "heder");
    fixture.fails("SELECT * FROM '$/Items.csv?column_types=price DECIMAL(5,0)'", "line 2: column 'price'");
}

#[test]
fn a_pattern_combines_columns_by_name() {
    let mut fixture = Fixture::new();
    fixture.file("2023/a.csv", "id,total,code\n1,5,10\n");
    fixture.file("2024/01/b.csv", "Code,id,total,note\nx7,2,0.25,new\n");
    fixture.file("2024/header.csv", "id,total\n");
    fixture.file("2024/empty.csv", "");
    fixture.file("2024/.hidden.csv", "id\n9\n");
    let rows = "SELECT GROUP_CONCAT(CONCAT_WS(':', id, total, code, IFNULL(note, '-')) ORDER BY id) FROM";
    assert_eq!(fixture.value(&format!("{rows} '$/**/*.csv?header=true'")), "1:5.00:10:-,2:0.25:x7:new");
    assert_eq!(fixture.value("SELECT CONCAT(SUM(id)) FROM '$/*/*.csv?header=true'"), "1");
    fixture.fails("SELECT * FROM '$/*.parquet'", "no file matches");
}

#[test]
fn written_files_read_back_unchanged() {
    let mut fixture = Fixture::new();
    fixture.run(
        "CREATE TABLE t (i BIGINT, u BIGINT UNSIGNED, d DECIMAL(15,2), w DECIMAL(36,6), f DOUBLE, s VARCHAR(40), \
         day DATE, at DATETIME(6), j JSON);
         SET cte_max_recursion_depth = 3000;
         INSERT INTO t WITH RECURSIVE n (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 2500)
         SELECT NULLIF(n % 97 - 40, 0), ~n, n * -1.37, n * 12345678901234567890.123457, RAND(7) * 1e-7,
             NULLIF(CONCAT('é\"', REPEAT(',\n', n % 3), n % 11), 'é\"0'), '1900-01-01' + INTERVAL n * 41 DAY,
             '1969-12-31' + INTERVAL n * 98765431 MICROSECOND, JSON_OBJECT('n', n) FROM n",
    );
    let sum =
        "SELECT CONCAT(COUNT(*), ' ', SUM(CRC32(JSON_ARRAY(i, u, d, w, f, s, day, at, j->>'$.n')))) FROM";
    let expected = fixture.value(&format!("{sum} t"));
    for (name, format) in [("t.parquet", ""), ("t.csv", "FORMAT CSV"), ("t.jsonl", "FORMAT JSONL")] {
        let export = format!("SELECT * FROM t INTO OUTFILE '$/{name}' {format}");
        fixture.run(&export);
        assert_eq!(fixture.value(&format!("{sum} '$/{name}'")), expected, "{name}");
        fixture.fails(&export, "already exists");
    }
    fixture.fails("SELECT DATE(0), (SELECT i FROM t) INTO OUTFILE '$/failed' FORMAT CSV", "more than 1 row");
    fixture.fails("SELECT 1 a, 2 A INTO OUTFILE '$/failed' FORMAT CSV", "Duplicate column");
    fixture.fails("SELECT 1 INTO OUTFILE '$/failed' FORMAT XML", "xml");
    assert_eq!(fixture.directory.path().read_dir().unwrap().count(), 3);
}

#[test]
fn a_timestamp_is_written_as_its_instant() {
    let mut fixture = Fixture::new();
    fixture.run(
        "SET time_zone = '+00:00'; CREATE TABLE t (at TIMESTAMP PRIMARY KEY);
         INSERT INTO t VALUES ('2021-10-31 00:30:00'), ('2021-10-31 01:30:00'); SET time_zone = 'Europe/Berlin';
         SELECT * FROM t INTO OUTFILE '$/t.parquet'; SELECT * FROM t INTO OUTFILE '$/t.csv' FORMAT CSV;
         SET time_zone = '+00:00'",
    );
    for name in ["t.parquet", "t.csv"] {
        assert_eq!(fixture.value(&format!("SELECT GROUP_CONCAT(HOUR(at)) FROM '$/{name}'")), "0,1", "{name}");
    }
}

#[test]
fn reading_and_writing_need_the_file_privilege() {
    let mut fixture = Fixture::new();
    fixture.file("a.csv", "n\n1\n");
    fixture.run(
        "CREATE USER plain, reader; GRANT EXECUTE ON test.* TO plain, reader; GRANT FILE ON *.* TO reader;
         CREATE DEFINER = plain PROCEDURE denied() SELECT n INTO @n FROM '$/a.csv';
         CREATE DEFINER = plain PROCEDURE writes() SELECT 1 INTO OUTFILE '$/b.parquet';
         CREATE DEFINER = reader PROCEDURE allowed() SELECT n INTO @n FROM '$/a.csv';
         CALL allowed()",
    );
    fixture.fails("CALL denied()", "FILE");
    fixture.fails("CALL writes()", "FILE");
}

#[test]
fn secure_file_priv_confines_reading_and_writing() {
    let mut fixture = Fixture::new();
    for name in ["open/a.csv", "open/linked/a.csv", "opened/a.csv", "a.csv"] {
        fixture.file(name, "n\n1\n");
    }
    std::os::unix::fs::symlink(fixture.expand("$/a.csv"), fixture.expand("$/open/linked/b.csv")).unwrap();
    fixture.node.confine_to(&fixture.expand("$/open"));
    for inside in ["open/a.csv", "open/*.csv", "open/linked/../a.csv"] {
        assert_eq!(fixture.value(&format!("SELECT CONCAT(SUM(n)) FROM '$/{inside}'")), "1");
    }
    fixture.run("SELECT 1 INTO OUTFILE '$/open/a.parquet'");
    let outside = [
        "a.csv",
        "none.csv",
        "opened/a.csv",
        "open/../a.csv",
        "*/a.csv",
        "open/linked/b.csv",
        "open/**/*.csv",
    ];
    for name in outside {
        fixture.fails(&format!("SELECT * FROM '$/{name}'"), "--secure-file-priv");
    }
    fixture.fails("SELECT 1 INTO OUTFILE '$/a.parquet'", "--secure-file-priv");
    fixture.node.confine_to("NULL");
    fixture.fails("SELECT * FROM '$/open/a.parquet'", "--secure-file-priv");
}

#[test]
fn a_negative_zero_keeps_its_sign() {
    let mut fixture = Fixture::new();
    for (name, format) in [("t.parquet", "PARQUET"), ("t.csv", "CSV"), ("t.jsonl", "JSONL")] {
        fixture
            .run(&format!("SELECT -0e0 AS f UNION ALL SELECT 1e300 INTO OUTFILE '$/{name}' FORMAT {format}"));
        let zero: f64 = fixture
            .sql
            .query_one(&fixture.expand(&format!("SELECT f FROM '$/{name}' WHERE f < 1")), ())
            .unwrap();
        assert!(zero == 0.0 && zero.is_sign_negative(), "{name}");
    }
}

/// As in a server, large scans run on a runtime without sockets.
fn two_threads() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap()
}

/// Reaches the settings that SQL cannot change.
#[derive(Default)]
struct Node(OnceLock<Weak<tidewater_session::Database>>);

impl Node {
    fn confine_to(&self, directory: &str) {
        self.0.get().and_then(Weak::upgrade).unwrap().set_variable_default("secure_file_priv", directory);
    }
}

#[async_trait]
impl Service for Node {
    async fn start(&self, db: &Arc<tidewater_session::Database>) -> Result<(), SqlError> {
        self.0.get_or_init(|| Arc::downgrade(db));
        Ok(())
    }
}

struct Fixture {
    sql: Connection,
    _database: Database,
    node: Arc<Node>,
    directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self::with_options(OpenOptions::default())
    }

    fn computing_on(compute: &Runtime) -> Self {
        Self::with_options(OpenOptions { compute: Some(compute.handle().clone()), ..OpenOptions::default() })
    }

    fn with_options(options: OpenOptions) -> Self {
        let mut extensions = Extensions::default();
        tidewater_files::register(&mut extensions);
        let node = Arc::<Node>::default();
        extensions.add_service(node.clone());
        let database = Database::open_with_extensions(options, extensions).unwrap();
        let mut fixture = Self {
            sql: database.connect().unwrap(),
            _database: database,
            node,
            directory: tempfile::tempdir().unwrap(),
        };
        fixture.run("USE test");
        fixture
    }

    fn file(&self, name: &str, content: &str) {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    /// `$/` stands for the directory.
    fn expand(&self, sql: &str) -> String {
        sql.replace("$/", &format!("{}/", self.directory.path().display()))
    }

    fn run(&mut self, sql: &str) {
        self.sql.execute(&self.expand(sql), ()).expect(sql);
    }

    fn value(&mut self, sql: &str) -> String {
        self.sql.query_one(&self.expand(sql), ()).expect(sql)
    }

    fn fails(&mut self, sql: &str, expected: &str) {
        let message = self.sql.execute(&self.expand(sql), ()).expect_err(sql).to_string();
        assert!(message.contains(expected), "{message}");
    }
}
