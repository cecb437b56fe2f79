//! Runs statements in an embedded database and reads its audit log.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use tidewater_embedded::blocking::{Connection, Database};
use tidewater_embedded::{Error, Extensions, OpenOptions};

#[test]
fn statements_are_classified_and_their_tables_are_found() {
    let mut log = Audited::new();
    for (sql, expected) in [
        ("CREATE TABLE t (n INT PRIMARY KEY)", "ddl"),
        ("CREATE TABLE u AS SELECT * FROM t", "ddl select:t insert:u"),
        ("INSERT INTO t VALUES (1)", "write insert:t"),
        ("SELECT 1", ""),
        ("SET @n = (SELECT MAX(n) FROM t)", "read select:t"),
        ("SELECT * FROM absent", "read"),
        ("CREATE FUNCTION f() RETURNS INT READS SQL DATA RETURN (SELECT COUNT(*) FROM t)", "ddl"),
        ("SELECT f()", "read select:t"),
        ("CREATE TRIGGER copy AFTER INSERT ON t FOR EACH ROW INSERT INTO u VALUES (NEW.n)", "ddl"),
        ("INSERT INTO t VALUES (2)", "write insert:u; write insert:t"),
        ("CREATE ROLE r", "account"),
        ("SET GLOBAL max_connections = 100", "admin"),
    ] {
        assert_eq!(log.summary(sql), expected, "{sql}");
    }
    log.run("CREATE VIEW v AS SELECT * FROM t");
    // Later executions use cached plans.
    for n in 0..5 {
        assert_eq!(log.summary(&format!("SELECT * FROM t WHERE n = {n}")), "read select:t");
        assert_eq!(log.summary(&format!("SELECT * FROM v WHERE n = {n}")), "read select:t select:v");
    }
}

#[test]
fn text_is_escaped_and_passwords_are_masked() {
    let mut log = Audited::new();
    log.run("SET GLOBAL audit_log_classes = 'all'");
    for sql in [
        "CREATE USER u IDENTIFIED BY 's3cret'",
        "ALTER USER u IDENTIFID BY 's3cret'",
        "SET PASSWORD FOR u = 's3cret'",
        "PREPARE p FROM 'ALTER USER u IDENTIFIED BY ''s3cret'''",
        "EXECUTE p",
        "CHANGE REPLICATION SOURCE TO SOURCE_PASSWORD = 's3cret'",
    ] {
        assert!(!log.run(sql)[0].to_string().contains("s3cret"), "{sql}");
    }
    log.run("SET tidb_redact_log = ON");
    log.sql.execute("SELECT ?", ("\"}\n{é",)).unwrap();
    assert_eq!(log.run("DO 0")[0]["sql"], "SELECT '\"}\n{é'");
    log.run("SET GLOBAL audit_log_redact = ON");
    assert_eq!(log.run("SELECT 'private'")[0]["sql"], "select ?");
}

#[test]
fn filters_never_hide_changes_to_the_log() {
    let mut log = Audited::new();
    for (sql, expected) in [
        (
            "SET GLOBAL audit_log_include_tables = 'test.*', GLOBAL audit_log_exclude_tables = '%.tmp%'",
            "audit",
        ),
        ("CREATE TABLE t (n INT); CREATE TABLE tmp1 (n INT)", "ddl; ddl"),
        ("SELECT * FROM tmp1, mysql.user", ""),
        ("SELECT * FROM t, tmp1", "read select:t select:tmp1"),
        ("SET GLOBAL audit_log_classes = 'Read'", "audit"),
        ("INSERT INTO t VALUES (1)", ""),
        ("INSERT INTO tmp1 SELECT * FROM t", "write select:t insert:tmp1"),
        ("SET GLOBAL audit_log_exclude_users = 'app, root'", "audit"),
        ("SELECT * FROM t", ""),
        ("ADMIN PLUGINS DISABLE audit", "audit; audit"),
        ("SET GLOBAL audit_log_exclude_users = DEFAULT", "audit"),
        ("SELECT * FROM t", ""),
    ] {
        assert_eq!(log.summary(sql), expected, "{sql}");
    }
    for setting in ["classes = 'raed'", "include_tables = 't'", "max_files = 0"] {
        assert_eq!(log.run(&format!("SET GLOBAL audit_log_{setting}"))[0]["error"], 1231);
    }
}

#[test]
fn rotation_keeps_the_newest_records_in_order() {
    let mut log = Audited::new();
    log.run("SET GLOBAL audit_log_classes = 'other', GLOBAL audit_log_max_size = 4096, GLOBAL audit_log_max_files = 2");
    (0..100).for_each(|n| drop(log.sql.execute("DO ?", (n,)).unwrap()));
    log.sql.execute(FLUSH, ()).unwrap();
    log.database.close();
    let files = ["log.2", "log.1", "log"].map(|extension| log.path.with_extension(extension));
    assert!(files.iter().all(|file| file.metadata().unwrap().len() <= 4096));
    assert!(!log.path.with_extension("log.3").exists());
    let mut kept: Vec<_> = files.iter().flat_map(|file| records(file)).collect();
    assert_eq!(kept.pop().unwrap()["event"], "stop");
    assert!(kept.len() > 30);
    assert!(
        kept.iter().rev().zip((0..100).rev()).all(|(record, n)| record["sql"] == json!(format!("DO {n}")))
    );
}

#[test]
fn records_survive_a_failure_during_which_strict_mode_refuses_statements() {
    let mut log = Audited::new();
    let obstacle = log.directory.path().join("obstacle");
    fs::write(&obstacle, "another file").unwrap();
    fs::rename(&obstacle, &log.path).unwrap();
    assert!(log.sql.execute(FLUSH, ()).is_err());
    log.sql.execute("CREATE ROLE r", ()).unwrap();
    log.sql.execute("SET GLOBAL audit_log_strict = ON", ()).unwrap();
    assert!(log.sql.execute("DROP ROLE r", ()).is_err());
    fs::remove_file(&log.path).unwrap();
    log.sql.execute(FLUSH, ()).unwrap();
    log.seen = 0;
    assert_eq!(log.summary("DROP ROLE r"), "account; audit; account; account");
}

#[test]
fn a_moved_log_keeps_its_records_and_none_is_reported_lost() {
    let mut log = Audited::new();
    log.run("SET GLOBAL audit_log_classes = 'other'");
    let moved = log.path.with_extension("moved");
    log.sql.execute("DO 1", ()).unwrap();
    fs::rename(&log.path, &moved).unwrap();
    log.sql.execute("DO 2", ()).unwrap();
    log.sql.execute(FLUSH, ()).unwrap();
    let all = [records(&moved).split_off(log.seen), records(&log.path)].concat();
    assert_eq!(Vec::from_iter(all.iter().map(|record| record["sql"].as_str())), [Some("DO 1"), Some("DO 2")]);
}

#[test]
fn a_torn_line_is_ended_and_a_file_has_one_writer() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.log");
    fs::write(&path, r#"{"format":1,"ti"#).unwrap();
    let _first = open(&path).unwrap();
    assert!(fs::read_to_string(&path).unwrap().lines().nth(1).unwrap().ends_with(r#""event":"start"}"#));
    assert!(open(&path).unwrap_err().to_string().contains("another server"));
}

const FLUSH: &str = "FLUSH TIDB PLUGINS audit";

struct Audited {
    sql: Connection,
    database: Database,
    directory: TempDir,
    path: PathBuf,
    seen: usize,
}

impl Audited {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let database = open(&path).unwrap();
        let mut log = Self { sql: database.connect().unwrap(), database, directory, path, seen: 0 };
        log.run("USE test");
        log
    }

    /// Runs a statement, which may fail, and returns the new records.
    fn run(&mut self, sql: &str) -> Vec<Value> {
        let _ = self.sql.execute(sql, ());
        self.sql.execute(FLUSH, ()).unwrap();
        let new = records(&self.path).split_off(self.seen);
        self.seen += new.len();
        new
    }

    /// Returns the class and the tables of each new record.
    fn summary(&mut self, sql: &str) -> String {
        let describe = |record: Value| {
            let mut tables = record["tables"].as_array().cloned().unwrap_or_default();
            tables.sort_by_key(|used| used["table"].to_string());
            tables.iter().fold(record["class"].to_string(), |text, used| {
                format!("{text} {}:{}", used["access"], used["table"])
            })
        };
        Vec::from_iter(self.run(sql).into_iter().map(describe)).join("; ").replace('"', "")
    }
}

fn open(path: &Path) -> Result<Database, Error> {
    let mut extensions = Extensions::default();
    crate::register(&mut extensions, path);
    Database::open_with_extensions(OpenOptions::default(), extensions)
}

/// Omits the records of flushes, the last of which may be partly written.
fn records(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n') && !line.contains(FLUSH));
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}
