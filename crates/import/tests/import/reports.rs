//! Previews, rejected rows, warnings and the list of jobs.

use super::Fixture;

#[test]
fn a_preview_writes_nothing() {
    let mut fixture = Fixture::new();
    let file = fixture.file("a.csv", "id,zip\n1,1234\n2,x\n");
    let preview = format!("IMPORT INTO t FROM {file} WITH preview, create_table, column_types = 'zip INT'");
    let report = fixture.rows(&preview, &[0, 1, 2]);
    for line in
        ["format|a.csv|CSV", "column|id|bigint", "column|zip|int", r#"row|2|["1","1234"]"#, "error|3|"]
    {
        assert!(report.contains(line), "{report}");
    }
    assert_eq!(fixture.rows("SHOW IMPORT PREVIEW", &[0, 1, 2]), report);
    fixture.fails("SELECT * FROM t", "doesn't exist");
    fixture.run("CREATE TABLE t (id INT, zip TEXT); INSERT INTO t VALUES (7, ''); BEGIN; DELETE FROM t");
    assert!(fixture.rows(&format!("IMPORT INTO t FROM {file} WITH preview"), &[2]).contains("option append"));
    fixture.run("ROLLBACK");
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(id) FROM t"), "7");
    assert_eq!(fixture.rows("SHOW IMPORT JOBS", &[1]), "");
}

#[test]
fn bad_rows_are_rejected_up_to_the_limit() {
    let mut fixture = Fixture::new();
    fixture.run(
        "CREATE TABLE t (k INT AUTO_INCREMENT PRIMARY KEY, id INT CHECK (id > 0), name CHAR(3), KEY (name))",
    );
    let file = fixture.file("a.csv", "id,name\n1,a\nx,b\n3,c,extra\n0,d\n5,\"long\"\n6,f\n");
    let import = format!("IMPORT INTO t FROM {file} WITH");
    fixture
        .fails(&format!("{import} max_rejected_rows = 3"), "exceed max_rejected_rows = 3 at a.csv: line 6");
    assert_eq!(fixture.value("SELECT CONCAT(COUNT(*)) FROM t"), "0");
    let rejected = fixture.directory.path().join("rejected.csv");
    let import = format!("{import} append, rejected_file = '{}'", rejected.display());
    fixture.run(&import);
    assert_eq!(fixture.rows("SHOW IMPORT ERRORS", &[3]), "x,b\n3,c,extra\n0,d\n5,\"long\"");
    let written = std::fs::read_to_string(&rejected).unwrap();
    assert!(
        written.contains("\"a.csv\",5,\"Check constraint") && written.ends_with("\"5,\"\"long\"\"\"\n"),
        "{written}"
    );
    fixture.fails(&import, "already exists");
    fixture.run("ADMIN CHECK TABLE t");
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(id ORDER BY k) FROM t"), "1,6");
}

#[test]
fn rounded_values_are_reported() {
    let mut fixture = Fixture::new();
    fixture.run("CREATE TABLE t (a DATETIME(1), b TIME, c DECIMAL(3, 1), d DATE, e DATETIME, f JSON)");
    let row = "2024-01-01 10:00:00.55,10:00:00.5,0.55,2024-01-01 10:00:00,\
               2024-01-01 10:00:00.000,[0.12345678901234567890]";
    fixture.run(&format!("IMPORT INTO t FROM {}", fixture.file("a.csv", &format!("a,b,c,d,e,f\n{row}\n"))));
    let warnings = fixture.rows("SHOW WARNINGS", &[2]);
    let is_reported = |name: &str| warnings.contains(&format!("column '{name}'"));
    assert_eq!(
        ["a", "b", "c", "d", "e", "f"].map(is_reported),
        [true, true, true, true, false, true],
        "{warnings}"
    );
}

#[test]
fn jobs_are_listed_with_their_outcome() {
    let mut fixture = Fixture::new();
    let import = format!(
        "IMPORT INTO t FROM {} WITH create_table",
        fixture.file("a.jsonl", "{\"n\": 1}\n{\"n\": 2}\n")
    );
    fixture.run(&import);
    fixture.fails(&import, "is not empty");
    fixture.run(&format!("{import}, append"));
    assert_eq!(
        fixture.rows("SHOW IMPORT JOBS", &[2, 5]),
        "`test`.`t`|finished\n`test`.`t`|failed\n`test`.`t`|finished"
    );
    assert!(fixture.rows("SHOW IMPORT JOB 2", &[8]).contains("is not empty"));
    assert_eq!(fixture.rows("SHOW IMPORT JOBS WHERE Imported_Rows = 2 AND Job_ID > 1", &[5]), "finished");
    fixture.fails("SHOW IMPORT JOB 4", "Job ID 4 doesn't exist");
    fixture.fails("SHOW IMPORT ERRORS", "max_rejected_rows");
}

#[test]
fn an_assignment_reads_the_default_that_the_row_keeps() {
    let mut fixture = Fixture::new();
    fixture.run("CREATE TABLE t (a INT, u CHAR(36) DEFAULT (UUID()), v CHAR(36), d INT DEFAULT (a + 1))");
    let file = fixture.file("a.csv", "1\n2\n");
    fixture.run(&format!("IMPORT INTO t (@x) SET a = @x * 10, v = u FROM {file} WITH header = false"));
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(d ORDER BY d) FROM t WHERE u = v"), "11,21");
}

#[test]
fn flashback_passes_over_the_empty_table_that_an_import_has_replaced() {
    let mut fixture = Fixture::new();
    let file = fixture.file("a.csv", "a\n1\n");
    fixture.run("CREATE TABLE t (a INT); INSERT INTO t VALUES (9); TRUNCATE t");
    fixture.run(&format!("IMPORT INTO t FROM {file}; FLASHBACK TABLE t TO old"));
    assert_eq!(fixture.value("SELECT GROUP_CONCAT(a) FROM old"), "9");
}
