use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tidewater_catalog::TableInfo;
use tidewater_chunk::ChunkBuilder;
use tidewater_codec::TableId;
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::text;
use tidewater_types::{Datum, FieldType, SqlError, Warnings};
use tokio::runtime::Builder;

use crate::{LineReader, Outfile, statement_file};

fn parse(sql: &str) -> Statement {
    parse_one(sql, &ParserOptions::default()).unwrap().statement
}

fn read(clauses: &str, file: &[u8], piece_bytes: usize) -> Vec<Vec<Datum>> {
    let Statement::LoadData(load) = parse(&format!("LOAD DATA INFILE 'f' INTO TABLE t {clauses} (@a, @b)"))
    else {
        unreachable!()
    };
    let mut reader = LineReader::new(&load, &TableInfo::new(TableId(1), "t"), "utf8mb4").unwrap();
    let (mut lines, warnings) = (Vec::new(), Warnings::default());
    for piece in file.chunks(piece_bytes) {
        reader.push(piece, &warnings).unwrap();
        lines.extend(std::iter::from_fn(|| reader.next_line()));
    }
    reader.finish(&warnings).unwrap();
    lines.extend(std::iter::from_fn(|| reader.next_line()));
    lines.into_iter().map(|(fields, _)| fields).collect()
}

fn write(kind: &str, path: &Path, clauses: &str, rows: &[Vec<Datum>]) -> Result<u64, SqlError> {
    let Statement::Query(query) = parse(&format!("SELECT 1 INTO {kind} '{}' {clauses}", path.display()))
    else {
        unreachable!()
    };
    let types = [FieldType::string(), FieldType::string()];
    let mut chunk = ChunkBuilder::new(&types, rows.len());
    rows.iter().for_each(|row| chunk.push_row(row));
    let mut file = Outfile::create(query.into.as_ref().unwrap(), "")?;
    file.write(&chunk.finish(), &types)?;
    file.finish()
}

#[test]
fn a_terminator_after_the_last_field_adds_no_field() {
    let file = b"1,2,\r\n3,4,,\r\n5,6,\"\"\r\n7,8,x\r\n9,\r\n3,\"3\",\r\n".repeat(3000);
    for piece_bytes in [1, 7, file.len()] {
        let lines = read(
            r#"FIELDS TERMINATED BY ',' ENCLOSED BY '"' LINES TERMINATED BY '\r\n'"#,
            &file,
            piece_bytes,
        );
        assert_eq!(lines.iter().map(Vec::len).collect::<Vec<_>>(), [2, 4, 3, 3, 2, 2].repeat(3000));
    }
}

#[test]
fn written_rows_are_read_back_from_pieces_of_any_size() {
    // More than the reader buffers before it returns the first line.
    let row =
        |n: usize| vec![text(format!("{n} a\tb,\"c\"\\\n\0 誠")), [Datum::Null, text("")][n % 2].clone()];
    let rows: Vec<_> = (0..4_000).map(row).collect();
    for clauses in ["", r#"FIELDS TERMINATED BY ',' ENCLOSED BY '"' LINES TERMINATED BY '\r\n'"#] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows");
        assert_eq!(write("OUTFILE", &path, clauses, &rows).unwrap(), 4_000);
        let file = std::fs::read(path).unwrap();
        for piece_bytes in [1, 7, file.len()] {
            assert!(read(clauses, &file, piece_bytes) == rows, "{clauses}, pieces of {piece_bytes}");
        }
    }
}

#[test]
fn ignored_lines_may_span_pieces_and_the_last_line_needs_no_terminator() {
    let file = "a header\tline\n".repeat(10_000) + "1\t2";
    assert_eq!(read("IGNORE 10000 LINES", file.as_bytes(), 100), [[text("1"), text("2")]]);
}

#[test]
fn a_failure_leaves_no_file_and_overwrites_none() {
    let folder = tempfile::tempdir().unwrap();
    let (path, rows) = (folder.path().join("dump"), vec![vec![text("a"), text("b")]; 2]);
    assert_eq!(write("DUMPFILE", &path, "", &rows).unwrap_err().code, 1172);
    assert!(!path.exists());
    write("DUMPFILE", &path, "", &rows[..1]).unwrap();
    assert_eq!(write("OUTFILE", &path, "", &rows).unwrap_err().code, 1086);
    assert_eq!(std::fs::read(path).unwrap(), b"ab");
}

#[test]
fn a_file_is_finished_on_any_runtime_in_a_directory_that_is_not_readable() {
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), builder.build().unwrap());
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o300)).unwrap();
        let path = folder.path().join("dump");
        let task = runtime.spawn(async move { write("DUMPFILE", &path, "", &[vec![text("a"), text("b")]]) });
        let written = runtime.block_on(task).unwrap();
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o700)).unwrap();
        assert_eq!(written.unwrap(), 1);
        assert_eq!(std::fs::read(folder.path().join("dump")).unwrap(), b"ab");
    }
}

#[test]
fn secure_file_priv_confines_paths() {
    let folder = tempfile::tempdir().unwrap();
    let allowed = format!("{}/files", folder.path().display());
    std::fs::create_dir(&allowed).unwrap();
    assert!(statement_file(&allowed, &format!("{allowed}/new")).is_ok());
    assert_eq!(statement_file(&allowed, &format!("{allowed}/../new")).unwrap_err().code, 1290);
    assert_eq!(statement_file("NULL", &format!("{allowed}/new")).unwrap_err().code, 1290);
}

#[test]
fn no_backslash_escapes_removes_the_default_escape() {
    let options = ParserOptions { sql_mode: tidewater_types::SqlMode::NO_BACKSLASH_ESCAPES };
    for (clauses, expected) in [("", r"C:\new"), (r"FIELDS ESCAPED BY '\'", "C:\new")] {
        let sql = format!("LOAD DATA INFILE 'f' INTO TABLE t {clauses} (@a)");
        let Statement::LoadData(load) = parse_one(&sql, &options).unwrap().statement else { unreachable!() };
        let mut reader = LineReader::new(&load, &TableInfo::new(TableId(1), "t"), "utf8mb4").unwrap();
        reader.push(b"C:\\new\n", &Warnings::default()).unwrap();
        reader.finish(&Warnings::default()).unwrap();
        assert_eq!(reader.next_line().unwrap().0, [Datum::from(expected)]);
    }
}
