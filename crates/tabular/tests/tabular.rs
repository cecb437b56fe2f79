//! Files in, rows or messages out.

#[path = "tabular/dialects.rs"]
mod dialects;
#[path = "tabular/inference.rs"]
mod inference;
#[path = "tabular/json_lines.rs"]
mod json_lines;
#[path = "tabular/new_table.rs"]
mod new_table;
#[cfg(feature = "parquet")]
#[path = "tabular/parquet_files.rs"]
mod parquet_files;
#[path = "tabular/round_trip.rs"]
mod round_trip;

use std::fs::File;
use std::io::Write;

use tidewater_tabular::{Expected, Format, Kind, Options, OutputType, Reader, Writer};

const ORDERS: &[(&str, Kind)] =
    &[("order_id", Kind::Integer), ("name", Kind::Text), ("price", Kind::Number), ("day", Kind::Date)];

#[test]
fn spreadsheet_dialects_give_the_same_rows() {
    let utf16 =
        "\u{feff}1\tZoé\t1234.5\t2024-02-13\r\n2\tA\t\t2024-03-04".encode_utf16().flat_map(u16::to_le_bytes);
    for file in [
        "order_id,name,price,day\n1,Zoé,1234.5,2024-02-13\n2,A,\\N,2024-03-04\n".as_bytes(),
        b"Report;;;\r\n;;;\r\nOrder ID;Name;Price;Day;\r\n1;Zo\xe9;1.234,5;13.02.2024;\r\n2;A;;4.3.2024;\r\n;;;;\r\n",
        "\u{feff}day,price,name,order_id\r2/13/2024,\"1,234.5\",Zoé,1.0\r3/4/2024,NULL,\"A\",2".as_bytes(),
        "sep=|\nTRUE|Zoé|1 234,5|13/02/2024|\n2|A||04/03/2024|\n".as_bytes(),
        "1, \"Zoé\", 1234.5, 13-Feb-2024\n\n2, A,,\"March 4, 2024\"\n".as_bytes(),
        &utf16.collect::<Vec<_>>(),
    ] {
        let rows = read(temporary(file), ORDERS, &[]);
        assert_eq!(rows.as_deref(), Ok("1|Zoé|1234.5|2024-02-13\n2|A|NULL|2024-03-04\n"), "{}", file.escape_ascii());
    }
}

#[test]
fn an_ambiguity_names_the_option_that_resolves_it() {
    for (file, option, value, rows) in [
        (&b"1;a;1.234;"[..], "decimal_separator", ",", "1|a|1234|NULL\n"),
        (b"1,a,\"1,234\",", "decimal_separator", ".", "1|a|1234|NULL\n"),
        (b"1,a,2,1/2/2024 12:30 AM", "date_order", "dmy", "1|a|2|2024-02-01 0:30\n"),
        (b"1,\xc8\xe2\xe0\xed,2,", "character_set", "cp1251", "1|Иван|2|NULL\n"),
        (br#"1,"a"b,2,"#, "fields_enclosed_by", "", "1|\"a\"b|2|NULL\n"),
        (b"1,\"n/a\",n/a,", "fields_defined_null_by", "n/a", "1|n/a|NULL|NULL\n"),
    ] {
        let message = read(temporary(file), ORDERS, &[]).unwrap_err();
        assert!(message.contains(option), "{message}");
        assert_eq!(read(temporary(file), ORDERS, &[(option, value)]).as_deref(), Ok(rows));
    }
}

#[test]
fn malformed_files_are_refused() {
    for (file, expected) in [
        ("1,\"a\nb\",2,\n2,\"c,3,\n3,d,4,\n", "line 3: a quote is not closed"),
        ("1,a,2,\n2,b\n", "line 2: expected 4 fields"),
        ("1,a,2,,extra\n", "but found 5"),
        ("name,day,colour\n", "no column 'colour'"),
        ("name,day\na,\nname,day\n", "line 3: the header is repeated"),
        ("1.5,a,2,", "not an integer"),
        ("1.23457E+11,a,2,", "dropped digits"),
        ("1,a,2,01/02/24", "four-digit year"),
        ("1,a,2,45321", "four-digit year"),
        ("PK\x03\x04", "save the sheet as CSV"),
    ] {
        let message = read(temporary(file.as_bytes()), ORDERS, &[]).unwrap_err();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_record_can_straddle_two_reads_at_any_byte() {
    let tail = "\"é\"\"\"<>\\N\r\nb<>c";
    for length in (1..=tail.len()).map(|cut| (1 << 20) - cut - 3) {
        let (filler, columns) = ("x".repeat(length), [("k", Kind::Text), ("v", Kind::Text)]);
        let options = [("fields_terminated_by", "<>"), ("header", "false")];
        let rows = read(temporary(format!("{filler}<>\n{tail}").as_bytes()), &columns, &options).unwrap();
        assert_eq!(&rows[length..], "|\né\"|NULL\nb|c\n");
    }
}

#[test]
fn inferred_types_hold_all_values() {
    let file = temporary(
        b"n;zip;price;at;mixed;\n-1;01234;1,5;31.01.2024;1;\n;99999;1.000,25;2024-01-01 10:00:00.5;x;\n",
    );
    let mut reader = Reader::open(file, &Options::default(), Expected::Unknown).unwrap();
    let types: Vec<_> = reader.infer_columns(&|| false).unwrap().into_iter().map(|(_, sql)| sql).collect();
    assert_eq!(types, ["BIGINT", "VARCHAR(255)", "DECIMAL(18,2)", "DATETIME(1)", "VARCHAR(255)"]);
}

#[test]
fn a_stray_text_among_numbers_is_reported() {
    let file = temporary(b"id,zip,name\n1,01234,a\n2,99999,7\nTotal,99999,b\n");
    let mut reader = Reader::open(file, &Options::default(), Expected::Unknown).unwrap();
    reader.infer_columns(&|| false).unwrap();
    assert_eq!(reader.layout().warnings, ["column 'id' was created as text because line 4 has 'Total'"]);
}

#[test]
fn written_files_read_back_unchanged() {
    let columns = [
        ("a", OutputType::UInt, Kind::Integer, "18446744073709551615"),
        ("b", OutputType::Decimal(65, 3), Kind::Number, "-0.050"),
        ("c", OutputType::Double, Kind::Number, "1.5e-300"),
        ("d", OutputType::Date, Kind::Date, "1000-01-01"),
        ("e", OutputType::DateTime, Kind::Date, "9999-12-31 23:59:59.999999"),
        ("f", OutputType::Text, Kind::Text, r"\N"),
        ("g", OutputType::Text, Kind::Text, " \"a\",\r\n"),
        ("h", OutputType::Binary, Kind::Binary, "\\x\0"),
    ];
    let expected = format!("{}\n{}\n", columns.map(|column| column.3).join("|"), ["NULL"; 8].join("|"));
    for format in [Format::Csv].into_iter().chain(cfg!(feature = "parquet").then_some(Format::Parquet)) {
        let (file, types) = (temporary(b""), columns.map(|column| (column.0.to_owned(), column.1)));
        let mut writer = Writer::new(Box::new(file.try_clone().unwrap()), format, types.to_vec()).unwrap();
        for _ in 0..100 {
            writer.write(&columns.map(|column| Some(column.3.into()))).unwrap();
            writer.write(&columns.map(|_| None)).unwrap();
        }
        writer.finish().unwrap();
        assert_eq!(read(file, &columns.map(|column| (column.0, column.2)), &[]), Ok(expected.repeat(100)));
    }
}

fn temporary(content: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    file
}

fn options(settings: &[(&str, &str)]) -> Options {
    let mut options = Options::default();
    settings.iter().for_each(|(name, value)| options.set(name, value).unwrap());
    options
}

fn read(file: File, columns: &[(&str, Kind)], settings: &[(&str, &str)]) -> Result<String, String> {
    let columns: Vec<_> = columns.iter().map(|(name, kind)| ((*name).to_owned(), *kind)).collect();
    let (options, mut rows) = (options(settings), String::new());
    let mut reader =
        Reader::open(file, &options, Expected::ByName(&columns)).map_err(|error| error.to_string())?;
    while let Some(batch) = reader.next_batch().map_err(|error| error.to_string())? {
        for (_, fields) in batch.rows() {
            let mut row = vec!["NULL".to_owned(); columns.len()];
            for (field, target) in
                fields.zip(&reader.layout().targets).filter_map(|(field, target)| field.zip(*target))
            {
                if let Some(value) = reader.layout().notation.normalize(columns[target].1, field)? {
                    row[target] = String::from_utf8_lossy(&value).into_owned();
                }
            }
            rows += &(row.join("|") + "\n");
        }
    }
    Ok(rows)
}
