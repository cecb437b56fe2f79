//! Headers, quoting, encodings, compressions and malformed records of text files.

use std::io::Write;

use tidewater_tabular::{Expected, Kind, Options, Reader};

use crate::new_table::NewTable;
use crate::{ORDERS, read, temporary};

/// Each holds a header and the row `1,rope`.
const ZSTANDARD: &str = "28b52ffd045879000069642c6e616d650a312c726f70650a3dd170a2";
const XZ: &str = "fd377a585a000004e6d6b4460200210116000000742fe5a301000e69642c6e616d650a312c726f70650a0000d4147667a029\
                  de400001270fdf1afc6a1fb6f37d010000000004595a";
const BZIP2: &str = "425a6839314159265359fb9443a8000004d9800010000420002623d0002000220341a040d0342524465e6827b9fc5dc9\
                     14e14243ee510ea0";

#[test]
fn the_header_is_found_without_losing_a_row() {
    for (file, names, rows, warning) in [
        (
            "name,city,\nrope,Lima,\nsail,Oslo,x\n",
            "name city column_3",
            "rope|Lima| / sail|Oslo|x",
            "a header",
        ),
        ("name,\nrope,x\nsail,y\n", "name column_2", "rope|x / sail|y", "a header"),
        (",name\n0,rope\n1,sail\n", "column_1 name", "0|rope / 1|sail", ""),
        ("item,2024-01-31,2024-02-29\nrope,10,11\n", "item 2024-01-31 2024-02-29", "rope|10|11", "a header"),
        ("country,2022,2023\nPeru,10,11\n", "country 2022 2023", "Peru|10|11", "a header"),
        ("Report,Sales,Q1,\nid,item,a,b\n1,rope,2,3\n", "id item a b", "1|rope|2|3", "'Report,Sales,Q1,'"),
        ("Staff\n\nname,city\nAnn,Lima\n", "name city", "Ann|Lima", "'Staff'"),
        ("1,,rope\n2,,sail\n", "column_1 column_2 column_3", "1||rope / 2||sail", "is data"),
        ("ann,true\nbob,false\n", "column_1 column_2", "ann|1 / bob|0", "is data"),
        (",\n10.0.0.1,ann\n", "column_1 column_2", "10.0.0.1|ann", "skipped (1 in all)"),
        ("# Notes; it's\na;b\n#x\n#1;3\n# b;c\n", "a b", "#1|3", "comments (2 in all)"),
        ("1,n/a\n2,5\n", "column_1 column_2", "1|n/a / 2|5", "is data"),
    ] {
        let table = NewTable::of(file);
        assert_eq!((&table.names.join(" ")[..], &table.text()[..]), (names, rows));
        table.assert_warns(warning);
    }
}

#[test]
fn a_header_of_years_is_not_loaded_in_silence() {
    let columns = [("country", Kind::Text), ("y2022", Kind::Integer), ("y2023", Kind::Integer)];
    let columns = columns.map(|(name, kind)| (name.to_owned(), kind));
    for (first, has_header) in [("country", true), ("Land", false)] {
        let file = temporary(format!("{first},2022,2023\nPeru,10,11\n").as_bytes());
        let reader = Reader::open(file, &Options::default(), Expected::ByName(&columns)).unwrap();
        assert_eq!(reader.layout().has_header, has_header);
        assert!(reader.layout().warnings.concat().contains("the first row"));
    }
}

#[test]
fn rows_of_empty_fields_are_kept_or_counted() {
    let file = "a,b\n1,x\n,\n\n,\n3,y\n,\n";
    let table = NewTable::of(file);
    assert_eq!(table.text(), "1|x / NULL|NULL / NULL|NULL / 3|y");
    table.assert_warns("read as rows of NULLs (2 in all)");
    table.assert_warns("skipped (1 in all)");
    for (rule, rows) in [("keep", 5), ("skip", 2)] {
        let table = NewTable::with(file, &[("empty_rows", rule)]).unwrap();
        assert_eq!((table.rows.len(), &table.warnings[..]), (rows, ""));
    }
}

#[test]
fn other_quoting_and_encodings_are_read() {
    for (file, charset, rows, warning) in [
        (
            &b"id\tv\n1\t\"Tides\" and more\n2\t12\" disc\n"[..],
            None,
            "1|\"Tides\" and more / 2|12\" disc",
            "quotes",
        ),
        (b"id,v\n1,\"a \\\"b\\\", C:\\new\"\n", None, r#"1|a "b", C:\new"#, "fields_escaped_by"),
        (b"id,v\n1,\"C:\\\"\n", None, r"1|C:\", ""),
        (b"id,v\n1,'a,b'\n2,'c'\n", None, "1|a,b / 2|c", "encloses"),
        (b"id,v\n1,'a'\n", None, "1|'a'", ""),
        (b"id;v\n1;Concei\xe7\xe3o\n2;A\xe7\xe3o\n", None, "1|Conceição / 2|Ação", "windows-1252"),
        (b"id,v\n1,\x93\x8c\x8b\x9e\n", Some("cp932"), "1|東京", ""),
        (b"id,v\n1,\x8e\x9b\xff!\n", Some("CP850"), "1|Äø\u{a0}!", ""),
    ] {
        let table = NewTable::with(file, charset.map(|name| ("character_set", name)).as_slice()).unwrap();
        assert_eq!(table.text(), rows);
        table.assert_warns(warning);
    }
}

#[test]
fn the_quoting_is_judged_by_more_than_the_sampled_rows() {
    let table = NewTable::of(format!("id\tv\n{}2\t\"A\" side\n", "1\tx\n".repeat(1500)));
    assert!(table.text().ends_with("2|\"A\" side"));
    assert_eq!(NewTable::of("id,v\n1,\"a\"  \n").text(), "1|a");
    assert_eq!(NewTable::with("\n\"a,b\n1,2\n", &[]).unwrap_err(), "line 2: a quote is not closed");
}

#[test]
fn comments_can_be_declared() {
    let table = NewTable::with("// \"notes\nid,v\n//1,a\n2,b\n// end", &[("comment_prefix", "//")]).unwrap();
    assert_eq!((table.text(), table.warnings), ("2|b".to_owned(), String::new()));
    assert!(NewTable::with("id,v\n1,a\n# end\n", &[("comment_prefix", "")]).unwrap_err().contains("line 3"));
}

#[test]
fn a_value_is_refused_with_its_true_cause() {
    for (kind, value, expected) in [
        (Kind::Number, "$1234.50", "currency symbol"),
        (Kind::Number, "(12.00)", "leading minus sign"),
        (Kind::Number, "NaN", "not a finite number"),
        (Kind::Integer, "t", "not BOOLEAN"),
        (Kind::Date, "10.0.1904", "'10.0.1904' is not a valid date"),
        (Kind::Date, "3/14/24", "date_order"),
        (Kind::Date, "2024-03-01 10:00:00 PST", "time zone name"),
        (Kind::Time, "10:00:00+01:00", "time zone"),
    ] {
        let message = read(temporary(format!("v\n{value}\n").as_bytes()), &[("v", kind)], &[]).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[cfg(feature = "parquet")]
#[test]
fn parquet_values_get_the_checks_of_text() {
    use tidewater_tabular::{Format, OutputType, Writer};

    for (stored, value, kind, expected) in [
        (OutputType::Text, "01/02/03", Kind::Date, Err("four-digit year")),
        (OutputType::Text, "1,234", Kind::Number, Err("grouped digits")),
        (OutputType::Double, "1.5", Kind::Integer, Err("not an integer")),
        (OutputType::Double, "1e300", Kind::Integer, Err("not an exact integer")),
        (OutputType::Double, "1e16", Kind::Integer, Ok("10000000000000000\n")),
        (OutputType::Decimal(4, 3), "1.000", Kind::Integer, Ok("1\n")),
        (OutputType::Binary, r"\x41", Kind::Binary, Ok("\\x41\n")),
    ] {
        let file = temporary(b"");
        let output = Box::new(file.try_clone().unwrap());
        let mut writer = Writer::new(output, Format::Parquet, vec![("v".to_owned(), stored)]).unwrap();
        writer.write(&[Some(value.into())]).unwrap();
        writer.finish().unwrap();
        match (read(file, &[("v", kind)], &[]), expected) {
            (Err(message), Err(cause)) => assert!(message.contains(cause), "{message}"),
            (rows, expected) => assert_eq!(rows.as_deref().map_err(String::as_str), expected),
        }
    }
}

#[test]
fn compressed_files_are_read_to_their_end_or_refused() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(b"id,name\n1,rope\n").unwrap();
    let others = [("Zstandard", ZSTANDARD), ("xz", XZ), ("bzip2", BZIP2)];
    let others = others.map(|(name, digits)| (name, hex::decode(digits).unwrap()));
    for (name, file) in others.into_iter().chain([("gzip", gzip.finish().unwrap())]) {
        assert_eq!(NewTable::of(&file).text(), "1|rope");
        assert_eq!(NewTable::with(file.repeat(2), &[("header", "false")]).unwrap().rows.len(), 4, "{name}");
        for length in 10..file.len() {
            assert!(NewTable::with(&file[..length], &[]).unwrap_err().contains(name), "{name} {length}");
        }
    }
    for file in [ZSTANDARD.replace("0458", "04a0"), XZ.replace("16000000742fe5a3", "1f000000fe60edde")] {
        assert!(NewTable::with(hex::decode(file).unwrap(), &[]).unwrap_err().contains("more than 128 MiB"));
    }
}

#[test]
fn malformed_records_can_be_set_aside() {
    let columns = Vec::from_iter(ORDERS.iter().map(|(name, kind)| ((*name).to_owned(), *kind)));
    let mut options = crate::options(&[("character_set", "utf8mb4")]);
    options.keep_rejected = true;
    let file =
        b"order_id,name,price,day\r\n1,\"a\nb\",2,\r\n2,b\n3,\"c\"d,4,\n4,\xe9,5,\n5,e,6,\n6,\"f,7,\n7,g";
    let mut reader = Reader::open(temporary(file), &options, Expected::ByName(&columns)).unwrap();
    assert_eq!(reader.layout().header_text.as_deref(), Some(&b"order_id,name,price,day"[..]));
    let batch = reader.next_batch().unwrap().unwrap();
    assert_eq!(Vec::from_iter(batch.rows().map(|(line, _)| line)), [2, 7]);
    assert_eq!([batch.raw(0), batch.raw(1)], [Some(&b"1,\"a\nb\",2,"[..]), Some(b"5,e,6,")]);
    let expected = [
        (4, "expected 4 fields", &b"2,b"[..]),
        (5, "text follows a closing quote", b"3,\"c\"d,4,"),
        (6, "the text is not UTF-8", b"4,\xe9,5,"),
        (8, "a quote is not closed", b"6,\"f,7,\n7,g"),
    ];
    assert_eq!(batch.rejected().len(), expected.len());
    for (rejected, (line, reason, text)) in batch.rejected().iter().zip(expected) {
        assert!(
            rejected.line == line && rejected.reason.starts_with(reason) && rejected.text == text,
            "{rejected:?}"
        );
    }
    assert!(reader.next_batch().unwrap().is_none());
}
