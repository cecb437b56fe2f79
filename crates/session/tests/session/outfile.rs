//! SELECT .. INTO OUTFILE: what is written is what LOAD DATA reads.

use std::path::{Path, PathBuf};

use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};

/// A folder of its own, which goes with the test.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("tidewater-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).expect("a folder for files");
        Self(path)
    }

    fn file(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await.unwrap() {
        Answer::Rows(rows) => rows,
        Answer::Ok(_) => panic!("no rows"),
    }
}

#[tokio::test]
async fn a_written_file_is_read_back() {
    let folder = Folder::new("outfile");
    let database = open(Regions::One).await;
    let mut session = root(&database);
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(40), price DECIMAL(6,2), day DATE, raw VARBINARY(10))",
        r#"INSERT INTO t VALUES (1,'plain',1.50,'2024-02-29','a'),(2,NULL,NULL,NULL,NULL),
          (3,'tab\t, line\n and \\','-2','2000-01-01',x'000aff5c'),
          (4,'say "hi", you','0','2000-01-02',''),(5,'NULL',7,NULL,'N')"#,
    ] {
        run(&mut session, sql).await.unwrap();
    }
    for (number, form) in [
        "",
        r#"FIELDS TERMINATED BY ',' ENCLOSED BY '"'"#,
        r#"FIELDS TERMINATED BY ';' OPTIONALLY ENCLOSED BY '"' LINES TERMINATED BY '\r\n'"#,
        r"FIELDS TERMINATED BY '|' ESCAPED BY '!' LINES STARTING BY '>>'",
    ]
    .iter()
    .enumerate()
    {
        let file = folder.file(&number.to_string());
        let Answer::Ok(written) =
            run(&mut session, &format!("SELECT * FROM t INTO OUTFILE '{file}' {form}")).await.unwrap()
        else {
            panic!("rows")
        };
        assert_eq!(written, 5);
        run(&mut session, "DROP TABLE IF EXISTS back").await.unwrap();
        run(&mut session, "CREATE TABLE back LIKE t").await.unwrap();
        let load = format!("LOAD DATA INFILE '{file}' INTO TABLE back CHARACTER SET binary {form}");
        run(&mut session, &load).await.unwrap();
        let columns = "id, name, price, day, HEX(raw)";
        let (was, is) = (format!("SELECT {columns} FROM t"), format!("SELECT {columns} FROM back"));
        assert_eq!(rows(&mut session, &was).await, rows(&mut session, &is).await, "{form}");
    }
    let written = std::fs::read(folder.file("1")).unwrap();
    assert!(written.starts_with(b"\"1\",\"plain\",\"1.50\",\"2024-02-29\",\"a\"\n"));
    database.close().await;
}

#[tokio::test]
async fn files_are_made_once_and_only_where_they_may_be() {
    let folder = Folder::new("outfile-errors");
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let dump = format!("SELECT 'a', NULL, 5 INTO DUMPFILE '{}'", folder.file("dump"));
    run(&mut session, &dump).await.unwrap();
    assert_eq!(std::fs::read(folder.file("dump")).unwrap(), b"a5");
    let code = |answer: Result<Answer, tidewater_types::SqlError>| answer.err().map(|error| error.code);
    assert_eq!(code(run(&mut session, &dump).await), Some(1086));
    let two = format!("SELECT 1 UNION SELECT 2 INTO DUMPFILE '{}'", folder.file("two"));
    assert_eq!(code(run(&mut session, &two).await), Some(1172));
    assert!(!Path::new(&folder.file("two")).exists(), "the file of a failed statement is removed");
    let nowhere = format!("SELECT 1 INTO OUTFILE '{}'", folder.file("no/such/folder"));
    assert_eq!(code(run(&mut session, &nowhere).await), Some(1));

    std::fs::create_dir(folder.file("open")).unwrap();
    database.set_variable_default("secure_file_priv", &folder.file("open"));
    assert_eq!(rows(&mut session, "SELECT @@global.secure_file_priv").await, [[folder.file("open")]]);
    for place in ["other", "open/../other"] {
        let sql = format!("SELECT 1 INTO OUTFILE '{}'", folder.file(place));
        assert_eq!(code(run(&mut session, &sql).await), Some(1290), "{place}");
    }
    run(&mut session, &format!("SELECT 1 INTO OUTFILE '{}'", folder.file("open/mine"))).await.unwrap();
    database.set_variable_default("secure_file_priv", "NULL");
    let sql = format!("SELECT 1 INTO OUTFILE '{}'", folder.file("open/yours"));
    assert_eq!(code(run(&mut session, &sql).await), Some(1290));
    database.close().await;
}

#[tokio::test]
async fn text_keeps_its_bytes_in_other_character_sets() {
    let folder = Folder::new("outfile-charsets");
    let database = open(Regions::One).await;
    let mut session = root(&database);
    for (number, (charset, text, clause, bytes)) in [
        ("utf8mb4", "表n", "CHARACTER SET sjis", &b"\x95\\n\n"[..]),
        ("utf8mb4", "誠t", "CHARACTER SET gbk", b"\xd5\\t\n"),
        ("latin1", "café", "", b"caf\xe9\n"),
        ("latin1", "Ã©", "CHARACTER SET binary", b"\xc3\xa9\n"),
        ("utf8mb4", "a", "FIELDS TERMINATED BY ',' LINES TERMINATED BY ''", b"a,"),
    ]
    .into_iter()
    .enumerate()
    {
        let file = folder.file(&number.to_string());
        let sql = format!(
            "CREATE DATABASE d{number} CHARSET {charset}; USE d{number}; CREATE TABLE t (a VARCHAR(9));
             INSERT INTO t VALUES ('{text}'); SELECT a FROM t INTO OUTFILE '{file}' {clause};
             LOAD DATA INFILE '{file}' INTO TABLE t {clause}"
        );
        run(&mut session, &sql).await.expect(&sql);
        assert_eq!(std::fs::read(&file).unwrap(), bytes, "{sql}");
        assert_eq!(rows(&mut session, "SELECT a FROM t").await, [[text], [text]], "{sql}");
    }
}

#[tokio::test]
async fn triggers_and_assignments_of_load_data_alternate() {
    let folder = Folder::new("outfile-triggers");
    let database = open(Regions::One).await;
    let (mut session, file) = (root(&database), folder.file("lines"));
    std::fs::write(&file, "1\t5\n2\t7\n").unwrap();
    let sql = format!(
        "CREATE TABLE t (a INT, b INT, n INT); CREATE FUNCTION f() RETURNS INT RETURN @n;
         CREATE TRIGGER b BEFORE INSERT ON t FOR EACH ROW SET NEW.b = @v, @n = @n + 1;
         SET @n = 0; LOAD DATA INFILE '{file}' INTO TABLE t (a, @v) SET n = f()"
    );
    let Answer::Ok(loaded) = run(&mut session, &sql).await.unwrap() else { panic!("rows") };
    assert_eq!(loaded, 2);
    assert_eq!(rows(&mut session, "SELECT * FROM t ORDER BY a").await, [["1", "5", "0"], ["2", "7", "1"]]);
}

#[tokio::test]
async fn bits_are_not_converted_to_the_character_set_of_the_file() {
    let folder = Folder::new("outfile-bits");
    let mut session = root(&open(Regions::One).await);
    let file = folder.file("bits");
    let script = format!(
        "CREATE TABLE t (b BIT(8)); INSERT INTO t VALUES (200);
         SELECT * FROM t INTO OUTFILE '{file}' CHARACTER SET latin1;
         LOAD DATA INFILE '{file}' INTO TABLE t CHARACTER SET latin1"
    );
    run(&mut session, &script).await.unwrap();
    assert_eq!(rows(&mut session, "SELECT b + 0 FROM t").await, [["200"], ["200"]]);
}
