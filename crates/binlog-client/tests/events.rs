//! Logs recorded from MySQL 8.4 and MariaDB 10.11. The tests of `tidewater-replica` compare all of their values.

use base64::prelude::*;
use tidewater_binlog_client::{ClientError, EventBody, EventReader, GtidSet, RowChange, RowsEvent};
use tidewater_types::{Collation, Datum, FieldType, TypeCode};

fn logs() -> [Vec<u8>; 2] {
    [include_str!("logs/mysql.base64"), include_str!("logs/mariadb.base64")]
        .map(|text| BASE64_STANDARD.decode(text.replace('\n', "")).unwrap())
}

fn row_events(log: &[u8]) -> Result<Vec<RowsEvent>, ClientError> {
    let bodies = EventReader::read_file(log)?.into_iter().map(|event| event.body);
    Ok(bodies.filter_map(|body| if let EventBody::Rows(rows) = body { Some(rows) } else { None }).collect())
}

/// One type that accepts the values of every column.
fn decode(event: &RowsEvent) -> Result<Vec<RowChange>, ClientError> {
    let any = FieldType { elements: vec![String::new(); 64].into(), ..FieldType::binary_string() };
    event.decode(&vec![any; event.table.column_count()])
}

#[test]
fn rows_are_counted_and_decoded() {
    for log in logs() {
        let events = row_events(&log).unwrap();
        let rows: Vec<RowChange> = events.iter().flat_map(|event| decode(event).unwrap()).collect();
        assert_eq!((rows.len(), events.iter().map(|event| event.row_count().unwrap()).sum()), (22, 22));
        assert_eq!(rows[0].after.as_ref().unwrap()[..2], [Some(Datum::Int(-8_388_608)), Some(Datum::Int(0))]);
    }
}

#[test]
fn a_column_that_would_change_values_is_rejected() {
    let table = row_events(&logs()[0]).unwrap().remove(0).table;
    let check = |index, local: FieldType| table.check_column(index, "", &local);
    assert_eq!(check(0, FieldType::int()), Ok(()));
    assert_eq!(check(0, FieldType::new(TypeCode::Short)).unwrap_err(), "3-byte integer");
    assert_eq!(check(2, FieldType::int()).unwrap_err(), "8-byte integer unsigned");
    assert_eq!(check(3, FieldType::decimal(30, 9)).unwrap_err(), "decimal(30,10)");
    assert_eq!(check(9, FieldType::datetime(0)).unwrap_err(), "datetime(3)");
    assert_eq!(check(13, FieldType::varchar(3)).unwrap_err(), "varchar(3 bytes) in latin1");
    assert_eq!(check(13, FieldType::varchar(9).with_collation(Collation::Latin1SwedishCi)), Ok(()));
}

#[test]
fn damage_fails_the_checksum_and_never_panics_with_a_valid_one() {
    for log in logs() {
        let end_of =
            |start: usize| start + u32::from_le_bytes(*log[start + 9..].first_chunk().unwrap()) as usize;
        let mut start = end_of(4);
        while start < log.len() {
            let (end, checksum) = (end_of(start), end_of(start) - 4);
            for at in (start..checksum).step_by(2) {
                let mut damaged = log.clone();
                damaged[at] ^= [0xff, 0x01, 0x10][at % 3];
                assert!(row_events(&damaged[..end]).is_err(), "byte {at}");
                let repaired = crc32fast::hash(&damaged[start..checksum]);
                damaged[checksum..end].copy_from_slice(&repaired.to_le_bytes());
                row_events(&damaged).iter().flatten().for_each(|event| _ = decode(event));
            }
            start = end;
        }
    }
}

#[test]
fn gtid_sets_merge_and_reject_malformed_text() {
    let set = |text: &str| text.replace('U', "3e11fa47-71ca-11e1-9e33-c80aa9429562").parse::<GtidSet>();
    let merged = set("U:7:1-2:Tag:1, U:3-6:9, 0-1-5").unwrap();
    assert!(merged.to_string().ends_with(":1-7:9:tag:1,\n0-1-5"));
    for (other, is_contained) in
        [("", true), ("U:2-7", true), ("U:7-9", false), ("U:tag:2", false), ("0-1-6", false)]
    {
        assert_eq!(merged.contains_all(&set(other).unwrap()), is_contained, "{other}");
    }
    for malformed in ["x", "U:0", "U:3-2", "U:", "U:9223372036854775807", "0-1-'"] {
        assert!(set(malformed).is_err(), "{malformed}");
    }
}
