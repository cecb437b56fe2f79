//! Reading and writing JSON Lines.

use tidewater_disk::internal::encryption::FileCursor;
use tidewater_tabular::{Expected, Format, Kind, Options, OutputType, Reader, Writer};

use crate::new_table::NewTable;
use crate::{read, temporary};

#[test]
fn values_keep_their_types_and_digits() {
    let table = NewTable::of(concat!(
        r#"{"n": 12345678901234567890.123456789, "zip": "12345", "tags": ["a", {"b": 1.5}], "any": "1", "ok": true}"#,
        "\r\n\n",
        r#"{"zip": "\u00e9\ud83d\ude00", "n": null, "any": 1, "day": "2024-02-29", "big": [0.12345678901234567891]}"#,
    ));
    assert_eq!(table.names, ["n", "zip", "tags", "any", "ok", "day", "big"]);
    assert_eq!(table.types, ["DECIMAL(29,9)", "VARCHAR(255)", "JSON", "JSON", "BOOLEAN", "DATE", "LONGTEXT"]);
    let rows = [
        r#"12345678901234567890.123456789|12345|["a", {"b": 1.5}]|"1"|1|NULL|NULL"#,
        "NULL|é😀|NULL|1|NULL|2024-02-29|[0.12345678901234567891]",
    ];
    assert_eq!(table.text(), rows.join(" / "));
    table.assert_warns("column 'any' was created as JSON");
    table.assert_warns("column 'big' was created as text");
    assert_eq!(NewTable::of(r#"{"a": {"k": 1, "k": 2}}"#).types, ["LONGTEXT"]);
}

#[test]
fn a_key_can_first_appear_in_the_last_line() {
    let file =
        format!("{}{{\"Late Key\": \"x\"}}\n", format!("{{\"id\": 1{}}}\n", " ".repeat(999)).repeat(1100));
    assert!(NewTable::of(&file).text().ends_with("1|NULL / NULL|x"));
    let rows = read(temporary(file.as_bytes()), &[("late_key", Kind::Json), ("id", Kind::Integer)], &[]);
    assert!(rows.unwrap().ends_with("NULL|1\n\"x\"|NULL\n"));
    let cancelled = Reader::open_cancellable(
        FileCursor::plain(temporary(file.as_bytes())),
        &Options::default(),
        Expected::Unknown,
        &|| true,
    );
    assert!(cancelled.is_err());
}

#[test]
fn a_malformed_line_is_refused_or_set_aside() {
    let deep = format!("{{\"a\": {}}}", "[".repeat(100_000));
    for (line, cause) in [
        (r#"{"a": 1, "A": 2}"#, "twice"),
        (r#"{"b": 1}"#, "no column 'b'"),
        (r#"{"a": 1"#, "does not end"),
        (r#"{"a": 01}"#, "byte 7"),
        (r#"{"a": [1,]}"#, "expected a value"),
        (r#"{"a": NaN}"#, "NaN"),
        (r#"{"a": ["\ud800"]}"#, "escape"),
        (r#"{"a": 1} {"a": 2}"#, "end of the line"),
        ("[1]", "not a JSON object"),
        (&deep, "100 levels"),
    ] {
        let (file, columns) = (format!("{{\"a\": 0}}\n{line}\n{{}}\n"), [("a".to_owned(), Kind::Text)]);
        let message = read(temporary(file.as_bytes()), &[("a", Kind::Text)], &[]).unwrap_err();
        assert!(message.starts_with("line 2: ") && message.contains(cause), "{message}");
        let mut options = Options::default();
        options.keep_rejected = true;
        let mut reader =
            Reader::open(temporary(file.as_bytes()), &options, Expected::ByName(&columns)).unwrap();
        let batch = reader.next_batch().unwrap().unwrap();
        assert_eq!((batch.rows().len(), &batch.rejected()[0].text[..]), (2, line.as_bytes()));
    }
}

#[test]
fn other_json_is_named() {
    for (file, cause) in [
        ("{\"a\": 1}\r{\"a\": 2}", "end in CR"),
        ("// x\n{\"a\": 1, \"b\": 2}", "line 1: the line is not a JSON"),
        ("[\n {\"a\": 1}\n]", "JSON array"),
        ("{\n \"a\": 1\n}", "one object in each line"),
    ] {
        assert!(NewTable::with(file, &[]).unwrap_err().contains(cause));
    }
    assert!(
        NewTable::with("{\"a\": 1}", &[("header", "1")])
            .unwrap_err()
            .contains("does not apply to JSON Lines")
    );
    assert_eq!(NewTable::of("{\"a\": 1}\t2\n").names.len(), 2);
    let whole = read(temporary(b"{\"a\": 1}\n"), &[("doc", Kind::Json)], &[("fields_terminated_by", "\t")]);
    assert_eq!(whole.as_deref(), Ok("{\"a\": 1}\n"));
}

#[test]
fn what_json_lines_cannot_hold_is_not_written() {
    let open = |names: &[&str]| {
        let columns = names.iter().map(|name| ((*name).to_owned(), OutputType::Json)).collect();
        Writer::new(Box::new(std::io::sink()), Format::JsonLines, columns)
    };
    assert!(open(&["a", "a"]).is_err());
    assert!(open(&["a"]).unwrap().write(&[Some(b"null".to_vec())]).is_err());
}
