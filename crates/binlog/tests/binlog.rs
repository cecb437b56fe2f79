//! The encoder against the decoder that reads MySQL's own logs.

use std::sync::Arc;

use tidewater_binlog::Encoder;
use tidewater_binlog_client::{EventBody, EventReader};
use tidewater_catalog::TableInfo;
use tidewater_cdc::{Event, Table};
use tidewater_codec::{CommitTs, TableId};
use tidewater_types::{ConvertContext, Datum, FieldType, SqlMode, TimeZone, TypeCode, convert};

/// Encodes an update from NULL to each value, and decodes it.
fn check(column: FieldType, texts: &[&str]) {
    let context = ConvertContext { time_zone: TimeZone::utc(), ..ConvertContext::new(SqlMode::empty()) };
    let values: Vec<_> =
        texts.iter().map(|text| convert(&Datum::from(*text), &column, &context).unwrap()).collect();
    let mut info = TableInfo::new(TableId(7), "t");
    info.add_column("c", column.clone());
    let (table, mut encoder) = (Arc::new(Table::new("d", &Arc::new(info))), Encoder::new([7; 16], 1));
    encoder.start_file();
    encoder.push(&Event::Begin(CommitTs::new(9))).unwrap();
    for value in &values {
        encoder.push(&Event::Row(table.change(Some(vec![Datum::Null]), Some(vec![value.clone()])))).unwrap();
    }
    encoder.push(&Event::Commit).unwrap();
    let mut decoded = Vec::new();
    for event in EventReader::read_file(&encoder.take()).unwrap() {
        let EventBody::Rows(rows) = event.body else { continue };
        rows.table.check_column(0, "c", &column).unwrap();
        for change in rows.decode(std::slice::from_ref(&column)).unwrap() {
            assert_eq!(change.before, Some(vec![Some(Datum::Null)]));
            decoded.extend(change.after.unwrap().into_iter().flatten());
        }
    }
    assert_eq!(decoded, values, "{}", column.to_sql());
}

#[test]
fn numbers() {
    check(FieldType::new(TypeCode::Int24), &["-8388608", "0", "8388607"]);
    check(FieldType::uint(), &["18446744073709551615"]);
    check(FieldType::float(), &["-1.5", "3e38"]);
    check(FieldType::decimal(30, 11), &["-1234567890123456789.00000000001", "0"]);
}

#[test]
fn times_of_every_precision() {
    check(FieldType::date(), &["0000-00-00", "9999-12-31"]);
    for digits in 0..=6 {
        check(FieldType::duration(digits), &["-838:59:59", "-00:00:00.123456", "0", "25:01:02.654321"]);
        check(FieldType::datetime(digits), &["0000-00-00", "9999-12-31 23:59:59.123456"]);
        check(FieldType::timestamp(digits), &["0000-00-00", "2038-01-19 03:14:07.123456"]);
    }
}

#[test]
fn strings_and_documents_across_size_limits() {
    for (code, length) in [(TypeCode::VarChar, 63), (TypeCode::VarChar, 64), (TypeCode::String, 255)] {
        check(FieldType { code, ..FieldType::varchar(length) }, &["", "é😀"].repeat(5000));
    }
    for padding in [0, 70_000] {
        let document = format!(
            r#"{{"bb": [-1, 70000, 1.5, null, true, "{}"], "c": -5000000000, "a": {{}}}}"#,
            "x".repeat(padding)
        );
        check(FieldType::json(), &[&document, "-7", "18446744073709551615"]);
    }
}
