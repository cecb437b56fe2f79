//! Queries on files in an embedded database.

#[cfg(feature = "s3")]
#[path = "files/s3.rs"]
mod s3;

use std::fs::File;
use std::sync::Arc;

use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::{WriterProperties, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tidewater_embedded::blocking::{Connection, Database};
use tidewater_embedded::{Extensions, OpenOptions};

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
fn skipping_row_groups_changes_no_result() {
    let mut fixture = Fixture::new();
    let mut seed = 1_u64;
    let mut random = |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((seed >> 33) % below) as i64
    };
    let mut row = |group: i64| {
        let number = (group % 3 > 0 || random(4) > 0).then(|| group * 10 - 30 + random(15));
        (number, (random(5) > 0).then(|| format!("text {}", random(200))))
    };
    let groups: Vec<Vec<_>> = (0..8).map(|group| (0..150).map(|_| row(group)).collect()).collect();
    let literals = groups.iter().flatten().map(|(number, text)| {
        let number = number.map_or("NULL".to_owned(), |number| number.to_string());
        format!("({number}, {})", text.as_ref().map_or("NULL".to_owned(), |text| format!("'{text}'")))
    });
    let literals = Vec::from_iter(literals).join(",");
    fixture.run(&format!("CREATE TABLE t (n BIGINT, s TEXT); INSERT INTO t VALUES {literals}"));
    for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
        write_parquet(File::create(fixture.directory.path().join("t.parquet")).unwrap(), &groups, version);
        for _ in 0..60 {
            let mut term = || {
                let value = format!("{}{}", random(110) - 45, ["", "", ".5", "e0"][random(4) as usize]);
                let operator = ["<", "<=", ">", ">=", "=", "<>", "<=>"][random(7) as usize];
                match random(6) {
                    0 => "n IS NULL".to_owned(),
                    1 => format!("n IN ({value}, NULL, {})", random(50)),
                    2 => format!("{value} {operator} n"),
                    3 => format!("NOT n BETWEEN {value} AND 20"),
                    _ => format!("n {operator} {value}"),
                }
            };
            let condition = format!("{} AND ({} OR {})", term(), term(), term());
            let [stored, file] = ["t", "'$/t.parquet'"].map(|table| {
                fixture.value(&format!(
                    "SELECT CONCAT_WS(' ', COUNT(*), SUM(CRC32(JSON_ARRAY(n, s)))) FROM {table} WHERE {condition}"
                ))
            });
            assert_eq!(file, stored, "{condition}");
        }
    }
    let explain = fixture.expand("EXPLAIN ANALYZE SELECT s FROM '$/t.parquet' WHERE n < -21");
    let scan = fixture.sql.query(&explain, ()).unwrap().last().unwrap().unwrap();
    assert_eq!(scan.column::<String>("actRows").unwrap(), "150");
}

/// The dictionary of the strings overflows in each row group.
fn write_parquet(file: File, groups: &[Vec<(Option<i64>, Option<String>)>], version: WriterVersion) {
    let schema = parse_message_type("message m { optional int64 n; optional binary s (STRING); }").unwrap();
    let properties = WriterProperties::builder().set_writer_version(version).set_write_batch_size(16);
    let properties = properties.set_dictionary_page_size_limit(400).set_data_page_row_count_limit(16).build();
    let mut writer = SerializedFileWriter::new(file, Arc::new(schema), Arc::new(properties)).unwrap();
    for rows in groups {
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let levels = Vec::from_iter(rows.iter().map(|row| i16::from(row.0.is_some())));
        let numbers = Vec::from_iter(rows.iter().filter_map(|row| row.0));
        column.typed::<Int64Type>().write_batch(&numbers, Some(&levels), None).unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let levels = Vec::from_iter(rows.iter().map(|row| i16::from(row.1.is_some())));
        let texts = Vec::from_iter(rows.iter().filter_map(|row| row.1.as_deref().map(ByteArray::from)));
        column.typed::<ByteArrayType>().write_batch(&texts, Some(&levels), None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
    }
    writer.close().unwrap();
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

struct Fixture {
    sql: Connection,
    _database: Database,
    directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self::with_options(OpenOptions::default())
    }

    fn with_options(options: OpenOptions) -> Self {
        let mut extensions = Extensions::default();
        tidewater_files::register(&mut extensions);
        let database = Database::open_with_extensions(options, extensions).unwrap();
        let mut fixture = Self {
            sql: database.connect().unwrap(),
            _database: database,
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
