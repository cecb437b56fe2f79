//! The types, names and values of a table that is created from a file.

use proptest::prelude::*;
use proptest::sample::select;

use crate::new_table::NewTable;

const TEXT: &str = "VARCHAR(255)";

/// Reads a file with a column of these values, which are quoted only where they must be.
fn column(separator: char, values: &[&str], settings: &[(&str, &str)]) -> NewTable {
    let quoted =
        |value: &&str| if value.contains(separator) { format!("\"{value}\"") } else { (*value).to_owned() };
    let rows: String = values.iter().map(|value| format!("{}{separator}1\n", quoted(value))).collect();
    let mut table = NewTable::with(format!("v{separator}n\n{rows}"), settings).unwrap();
    table.rows.iter_mut().for_each(|row| row.truncate(1));
    table
}

#[test]
fn a_column_is_text_unless_its_conversion_is_lossless() {
    for (values, warning) in [
        (&["192.168.100.200", "192.168.100.201"][..], ""),
        (&["101,102", "103,104,105", "106"], "decimal_separator"),
        (&["1,2", "3,4"], "decimal_separator"),
        (&["555 123 456"], "decimal_separator"),
        (&["1.2.3456", "6.1.7601"], ""),
        (&["10.0.1904", "10.0.2004"], ""),
        (&["6.1.2019", "7.2.2020"], "could be a version"),
        (&["1-2-3456"], ""),
        (&["01234", "99999"], ""),
        (&["-007"], ""),
        (&["+4712345678"], ""),
        (&["12E3", "4E1"], "codes"),
        (&["1e-400"], "all its digits"),
        (&["1.5e3", "12345678901234567891"], "all its digits"),
        (&[&"9".repeat(66)], "all its digits"),
        (&["2024-02-28", "2024-02-29", "2024-02-30"], "line 4 has '2024-02-30'"),
        (&["0000-00-00"], ""),
        (&["1/2/2024", "3/4/2024"], "date_order"),
        (&["13/2/2024", "2/13/2024"], "date_order"),
        (&["3/14/24"], "date_order"),
        (&["2024-03-01 10:00:00 PST"], ""),
        (&["2024-03-01 10:00:00+15:00"], ""),
        (&["2024-03-01 23:59:60"], ""),
        (&["2024-03-01 10:00:00Z", "2024-03-01 10:00:00"], "time zone"),
        (&["2024-03-01 10:00:00.123456789"], "microseconds"),
        (&["3:16", "12:30"], "column_types"),
        (&["839:00:00", "001:02:03"], ""),
        (&["T", "F"], ""),
        (&["1.5", "2", "NaN"], "'NaN'"),
    ] {
        let table = column(',', values, &[]);
        assert_eq!((&table.types[0][..], table.text()), (TEXT, values.join(" / ")));
        table.assert_warns(warning);
    }
}

#[test]
fn clear_values_get_their_types() {
    for (separator, values, sql_type, read, warning) in [
        (',', &["9223372036854775807", "-9223372036854775808"][..], "BIGINT", "", ""),
        (',', &["18446744073709551615"], "BIGINT UNSIGNED", "", ""),
        (',', &["18446744073709551615", "-1"], "DECIMAL(20,0)", "", ""),
        (',', &["+1.5", "-.25"], "DECIMAL(18,2)", "1.5 / -0.25", ""),
        (',', &["1.9", "1.10"], "DECIMAL(18,2)", "", "version"),
        (',', &["1.5E+10", "1.000000000000000056e-01"], "DOUBLE", "1.5e10 / 1.000000000000000056e-1", ""),
        (',', &["1,234.50", "1,000"], "DECIMAL(18,2)", "1234.50 / 1000", "grouped"),
        (',', &["1", "null", " "], "BIGINT", "1 / NULL / NULL", "the word NULL"),
        (';', &["1.234.567,50"], "DECIMAL(18,2)", "1234567.50", "grouped"),
        (';', &["1,5", "1,234"], "DECIMAL(18,3)", "1.5 / 1.234", ""),
        (';', &["1.234"], "DECIMAL(18,3)", "", "decimal_separator"),
        (',', &["-838:59:59", "25:00:00"], "TIME(0)", "", ""),
        (',', &["true", "FALSE"], "BOOLEAN", "1 / 0", ""),
        (',', &["9:30:00", "5:05:00.25 PM"], "TIME(2)", "09:30:00 / 17:05:00.25", ""),
        (',', &["31.12.2024", "01.02.2024"], "DATE", "2024-12-31 / 2024-02-01", ""),
        (',', &["01.02.2024"], "DATE", "2024-02-01", "day first"),
        (',', &["2024-03-01 10:00:00 UTC"], "DATETIME(0)", "2024-03-01 10:00:00+00:00", "time zone"),
        (',', &["2024-03-01 9:00 GMT+1"], "DATETIME(0)", "2024-03-01 09:00:00+01:00", "time zone"),
        (',', &["2024-03-01T10:00:00.5-0330"], "DATETIME(1)", "2024-03-01 10:00:00.5-03:30", "time zone"),
        (',', &[r"\x4142", r"\x"], "LONGBLOB", "AB / ", "binary"),
    ] {
        let table = column(separator, values, &[]);
        let read = if read.is_empty() { values.join(" / ") } else { read.to_owned() };
        assert_eq!((&table.types[0][..], table.text()), (sql_type, read));
        table.assert_warns(warning);
    }
}

#[test]
fn an_option_settles_a_doubt() {
    for (values, option, value, read) in [
        (&["1,234", "1,234,567"][..], "decimal_separator", ".", "1234 / 1234567"),
        (&["1,2"], "decimal_separator", ",", "1.2"),
        (&["192.168.100.200"], "decimal_separator", ",", "192.168.100.200"),
        (&["6.1.2019"], "date_order", "dmy", "2019-01-06"),
        (&["3/14/24", "12/1/99"], "date_order", "mdy", "2024-03-14 / 1999-12-01"),
        (&["007", "1,234,567"], "column_types", "V int", "007 / 1234567"),
        (&["t", "no"], "column_types", "v=BOOLEAN", "1 / 0"),
        (&["1.10", " 1.9"], "column_types", "`v` VARCHAR(5), n DECIMAL(5, 2) UNSIGNED", "1.10 /  1.9"),
        (&["true", "NULL", "FALSE"], "all_text", "true", "true / NULL / FALSE"),
    ] {
        assert_eq!(column(',', values, &[(option, value)]).text(), read);
    }
}

#[test]
fn a_type_override_must_name_a_column_and_nothing_but_a_type() {
    let table =
        NewTable::with("Unit Price,b\n1,2\n", &[("column_types", "unit price decimal(9,2) unsigned")]);
    assert_eq!(table.unwrap().types, ["DECIMAL(9,2) UNSIGNED", "BIGINT"]);
    for (list, problem) in [("c INT", "the columns of the file are a, b"), ("a INT, A TEXT", "'a' twice")] {
        assert!(NewTable::with("a,b\n1,2\n", &[("column_types", list)]).unwrap_err().contains(problem));
    }
    for list in
        ["", "a", "INT", "a INT DEFAULT 1", "a INT) SELECT (1", "a VARCHAR", "a DATE(1)", "a TEXT UNSIGNED"]
    {
        assert!(tidewater_tabular::Options::default().set("column_types", list).is_err(), "{list}");
    }
    let existing = crate::read(crate::temporary(b"1,a,2,"), crate::ORDERS, &[("all_text", "1")]);
    assert!(existing.unwrap_err().contains("created from the file"));
}

#[test]
fn one_column_does_not_change_the_meaning_of_another() {
    let table = NewTable::of("ip,load,rooms\n192.168.100.200,1.234,\"1,2\"\n10.100.100.100,0.500,\"3,4\"\n");
    assert_eq!(table.text(), "192.168.100.200|1.234|1,2 / 10.100.100.100|0.500|3,4");
    assert_eq!(NewTable::of("ip;price\n192.168.100.200;1.234,5\n").text(), "192.168.100.200|1234.5");
    assert_eq!(NewTable::of("a,b\n13/2/2024,2/13/2024\n").text(), "2024-02-13|2/13/2024");
}

#[test]
fn rows_after_the_sample_count() {
    let table = NewTable::of(format!("day;price;\n{}1/13/2024;1,5;late\n", "1/2/2024;1,234;\n".repeat(1100)));
    assert_eq!(table.names, ["day", "price", "column_3"]);
    assert!(
        table.text().starts_with("2024-01-02|1.234| / ") && table.text().ends_with("2024-01-13|1.5|late")
    );
}

#[test]
fn names_are_made_valid() {
    let long = "x".repeat(70);
    let table =
        NewTable::of(format!("id,ID,id_2,{long},{long}y,_tidb_rowid,\"a\nb\",,😀\n1,2,3,4,5,6,7,8,9\n"));
    let shortened = format!("{}_2", &long[..62]);
    assert_eq!(
        table.names,
        ["id", "ID_3", "id_2", &long[..64], &shortened, "_tidb_rowid_2", "a b", "column_8", "_"]
    );
    table.assert_warns("column 2 was named 'ID_3'");
}

#[test]
fn quotes_mean_strings_only_if_something_has_none() {
    assert_eq!(NewTable::of("\"a\",\"b\"\n\"1\",\"2.5\"\n").types, ["BIGINT", "DECIMAL(18,1)"]);
    let table = NewTable::of("\"a\",\"b\",\"c\"\n1,\"2.5\",\"2024-01-01\"\n");
    assert_eq!(table.types, ["BIGINT", TEXT, "DATE"]);
    table.assert_warns("column 'b' was created as text because its values are quoted");
}

proptest! {
    #[test]
    fn an_inferred_table_can_always_be_filled(
        palettes in prop::collection::vec(prop::collection::vec(select(&[
            "", "NULL", "1", "-2", "007", "1.5", "1,5", "1.234", "1,234", "1,234.5", "1.234,5", "1'234", "1 234",
            "1.234.567", "1e5", "1,5e-3", "1/2/2024", "13/2/2024", "2/13/2024", "01.02.2024", "02.13.2024", "1.2.2024",
            "1/2/24", "2024-02-13", "2024-02-13 10:00Z", "4 Mar 2024", "9:30", "9:30:00", "true", r"\x41", "x",
        ][..]), 1..3), 1..4),
        separator in select(&[",", ";", "\t"][..]),
        setting in select(&[("header", "true"), ("date_order", "mdy"), ("decimal_separator", ",")][..]),
    ) {
        let row = |index: usize| {
            let cells = palettes.iter().map(|values| values[index % values.len()]);
            let quoted = |cell: &str| if cell.contains(separator) { format!("\"{cell}\"") } else { cell.to_owned() };
            Vec::from_iter(cells.map(quoted).chain(["text".to_owned()])).join(separator)
        };
        let header = ["a", "b", "c", "d"][..=palettes.len()].join(separator);
        let file = format!("{header}\n{}\n{}\n", row(0), row(1));
        let table = NewTable::with(&file, &[("header", "true"), ("fields_terminated_by", separator), setting]);
        prop_assert_eq!(table.map(|table| table.rows.len()), Ok(2), "{}", file);
    }
}
