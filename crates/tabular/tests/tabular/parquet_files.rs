//! Parquet files that are built level by level.

use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Arc;

use arrow::datatypes::{DataType as ArrowType, Field, Schema, TimeUnit};
use arrow::ipc::writer::StreamWriter;
use base64::Engine;
use parquet::basic::Compression;
use parquet::column::writer::ColumnWriter;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tidewater_tabular::internal::parquet::{open_pages, read_metadata};
use tidewater_tabular::{Expected, Kind, Options, Reader};
use tidewater_types::TimeZone;

use crate::temporary;

/// The values of a leaf, with its definition and repetition levels.
struct Leaf<'a>(&'a [&'a str], &'a [i16], &'a [i16]);

#[test]
fn nested_values_become_json() {
    let tags = Leaf(&["a", "\"b"], &[3, 3, 2, 0, 1], &[0, 1, 1, 0, 0]);
    let list = "optional group v (LIST) { repeated group list { optional binary element (STRING); } }";
    assert_eq!(read(write(list, &[tags], None), &[]), "JSON: [\"a\",\"\\\"b\",null] NULL []");
    let old = "required group v (LIST) { repeated group array (LIST) { repeated int32 array; } }";
    let numbers = Leaf(&["1", "2", "3"], &[2, 2, 1, 2], &[0, 2, 1, 1]);
    assert_eq!(read(write(old, &[numbers], None), &[]), "JSON: [[1,2],[],[3]]");
    let record = "required group v { required int64 big (DECIMAL(18, 2)); \
                  required int64 at (TIMESTAMP(NANOS, true)); }";
    assert_eq!(
        read(write(record, &[required(&["123456789012345678"]), required(&["1"])], None), &[]),
        r#"JSON: {"big":"1234567890123456.78","at":"1970-01-01 00:00:00.000000001+00:00"}"#
    );
    let far = write(
        "repeated int64 v (TIMESTAMP(MILLIS, false));",
        &[Leaf(&["253402300800000"], &[1], &[0])],
        None,
    );
    assert_eq!(read(far, &[]), r#"JSON: ["10000-01-01 00:00:00"]"#);
    let map =
        "required group v (MAP) { repeated group key_value { required int32 key; optional boolean value; } }";
    let entries = |keys| write(map, &[Leaf(keys, &[1, 1], &[0, 1]), Leaf(&["true"], &[2, 1], &[0, 1])], None);
    assert_eq!(read(entries(&["1", "2"]), &[]), r#"JSON: {"1":true,"2":null}"#);
    assert!(read(entries(&["1", "1"]), &[]).contains("has the key \"1\" twice"));
}

#[test]
fn a_value_that_would_change_is_refused_or_reported() {
    let floats = || write("required double v;", &[required(&["1.5", "NaN", "-inf"])], None);
    assert_eq!(
        read(floats(), &[]),
        "DOUBLE: 1.5 NULL NULL; column 'v' (2 times): NaN or infinity was read as NULL"
    );
    assert!(
        read(floats(), &[("non_finite", "error")])
            .starts_with("line 2: column 'v': MySQL's types have no NaN")
    );
    let times = || write("required int64 v (TIMESTAMP(NANOS, false));", &[required(&["1000", "-1"])], None);
    assert!(read(times(), &[]).contains("line 2: column 'v': a time has more than six fractional digits"));
    assert_eq!(
        read(times(), &[("nanoseconds", "truncate")]),
        "DATETIME(6): 1970-01-01 00:00:00.000001 1969-12-31 23:59:59.999999; column 'v' (once): nanoseconds were \
         truncated"
    );
    assert!(
        read(write("required int32 v (DATE);", &[required(&["3000000"])], None), &[])
            .contains("years 0 to 9999")
    );
}

#[test]
fn the_two_passes_of_a_repeated_hour_stay_apart() {
    let instants = required(&["1635640200000", "1635643800000"]);
    let mut options = Options::default();
    options.time_zone = Some(TimeZone::parse("Europe/Berlin").unwrap());
    let rows =
        read_with(write("required int64 v (TIMESTAMP(MILLIS, true));", &[instants], None), &options).unwrap();
    assert!(
        rows.contains("2021-10-31 02:30:00+02:00 2021-10-31 02:30:00+01:00; column 'v' (2 times)"),
        "{rows}"
    );
}

#[test]
fn arrow_types_give_durations_and_vectors() {
    let durations = |values| {
        write("required int64 v;", &[required(values)], arrow(ArrowType::Duration(TimeUnit::Millisecond)))
    };
    assert_eq!(read(durations(&["1000", "-90000500"]), &[]), "TIME(6): 00:00:01 -25:00:00.5");
    assert_eq!(read(durations(&["3600000000"]), &[]), "VARCHAR(255): 1000:00:00");
    let list = "required group v (LIST) { repeated group list { required float element; } }";
    let fixed = ArrowType::FixedSizeList(Arc::new(Field::new("element", ArrowType::Float32, false)), 2);
    let vectors = write(list, &[Leaf(&["0.1", "2"], &[1, 1], &[0, 1])], arrow(fixed));
    assert_eq!(read(vectors, &[]), "VECTOR(2): [0.1,2.0]");
}

#[test]
fn half_precision_and_geometry_are_converted() {
    let halves =
        write("required fixed_len_byte_array(2) v (FLOAT16);", &[required(&["00c1", "0100", "ff7b"])], None);
    assert_eq!(read(halves, &[]), "FLOAT: -2.5 5.9604645e-8 65504.0");
    let geo = || Some(KeyValue::new("geo".to_owned(), r#"{"columns":{"v":{"encoding":"WKB"}}}"#.to_owned()));
    let point = |kind: &str| {
        write("required binary v;", &[required(&[&format!("{kind}{}", "\0".repeat(16))])], geo())
    };
    assert!(read(point("\0\0\0\0\x01"), &[]).starts_with("GEOMETRY: \u{fffd}\x10\0\0\x01\x01\0\0\0"));
    assert!(read(point("\0\0\0\x04\x01"), &[]).contains("has Z or M coordinates"));
    assert!(read(point("\0\0\0\x04\x01"), &[("geometry_as", "wkb")]).starts_with("LONGBLOB: \0\0\0\x04\x01"));
}

#[test]
fn an_unused_field_is_not_read() {
    let file = write(
        "required int32 v (DATE); required int32 n;",
        &[required(&["3000000"]), required(&["7"])],
        None,
    );
    let columns = [("v".to_owned(), Kind::Generated), ("n".to_owned(), Kind::Integer)];
    let mut reader = Reader::open(file, &Options::default(), Expected::ByPosition(&columns)).unwrap();
    let batch = reader.next_batch().unwrap().unwrap();
    assert_eq!(Vec::from_iter(batch.rows().flat_map(|(_, fields)| fields)), [None, Some(&b"7"[..])]);
}

#[test]
fn brotli_pages_are_decompressed() {
    // The page of one plain value is that value, here a Brotli stream with one uncompressed block.
    let file =
        Arc::new(write("required fixed_len_byte_array(9) v;", &[required(&["0b028068656c6c6f03"])], None));
    let chunk = read_metadata(&*file).unwrap().row_group(0).column(0).clone();
    let chunk =
        chunk.into_builder().set_compression(Compression::BROTLI(Default::default())).build().unwrap();
    assert_eq!(open_pages(&file, &chunk, 1).unwrap().next().unwrap().unwrap().buffer()[..], *b"hello");
}

#[test]
fn page_checksums_are_verified() {
    let bytes = content(write("required int32 v;", &[required(&["7"])], None));
    // The writer stores no checksum, so one is put into the header, after its three leading integers.
    let with_checksum = |checksum: u32| {
        let (mut field, mut zigzag) =
            (vec![0x15], (checksum << 1) ^ (checksum.cast_signed() >> 31).cast_unsigned());
        while zigzag >= 0x80 {
            field.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        field.extend([zigzag as u8, bytes[10] - 0x10]);
        let file = Arc::new(temporary(&[&bytes[..10], &field, &bytes[11..]].concat()));
        let chunk = read_metadata(&*file).unwrap().row_group(0).column(0).clone();
        let size = chunk.compressed_size() + field.len() as i64 - 1;
        let chunk = chunk.into_builder().set_total_compressed_size(size).build().unwrap();
        open_pages(&file, &chunk, 1)
            .unwrap()
            .next()
            .unwrap()
            .map(drop)
            .map_err(tidewater_tabular::Error::from)
    };
    let mut checksum = flate2::Crc::new();
    checksum.update(&7i32.to_le_bytes());
    with_checksum(checksum.sum()).unwrap();
    assert!(
        with_checksum(checksum.sum() ^ 1).unwrap_err().to_string().contains("does not match its checksum")
    );
}

#[test]
fn damaged_and_deep_files_are_refused() {
    let bytes = content(write("required int32 v;", &[required(&["7"])], None));
    assert!(read(temporary(&bytes[..bytes.len() - 1]), &[]).contains("its end is missing"));
    let nested =
        |depth| format!("{}required int32 v;{}", "required group g {".repeat(depth), "}".repeat(depth));
    assert!(read(write(&nested(99), &[required(&["7"])], None), &[]).contains(r#"{"v":7}"#));
    assert!(read(write(&nested(100), &[required(&["7"])], None), &[]).contains("more than 100 levels"));
}

fn required<'a>(values: &'a [&'a str]) -> Leaf<'a> {
    Leaf(values, &[], &[])
}

fn arrow(data_type: ArrowType) -> Option<KeyValue> {
    let stream = StreamWriter::try_new(Vec::new(), &Schema::new(vec![Field::new("v", data_type, false)]));
    let text = base64::engine::general_purpose::STANDARD.encode(stream.unwrap().into_inner().unwrap());
    Some(KeyValue::new("ARROW:schema".to_owned(), text))
}

fn write(fields: &str, leaves: &[Leaf<'_>], annotation: Option<KeyValue>) -> File {
    fn parsed<T: std::str::FromStr>(values: &[&str]) -> Vec<T> {
        values.iter().map(|value| value.parse().ok().expect("a value of the leaf's type")).collect()
    }
    let (file, schema) = (temporary(b""), parse_message_type(&format!("message m {{ {fields} }}")).unwrap());
    let properties = WriterProperties::builder().set_dictionary_enabled(false);
    let properties = properties.set_key_value_metadata(annotation.map(|entry| vec![entry])).build();
    let mut writer = SerializedFileWriter::new(&file, schema.into(), properties.into()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for &Leaf(values, definitions, repetitions) in leaves {
        let [defined, repeated] =
            [definitions, repetitions].map(|levels| Some(levels).filter(|levels| !levels.is_empty()));
        let mut column = group.next_column().unwrap().unwrap();
        match column.untyped() {
            ColumnWriter::BoolColumnWriter(typed) => typed.write_batch(&parsed(values), defined, repeated),
            ColumnWriter::Int32ColumnWriter(typed) => typed.write_batch(&parsed(values), defined, repeated),
            ColumnWriter::Int64ColumnWriter(typed) => typed.write_batch(&parsed(values), defined, repeated),
            ColumnWriter::FloatColumnWriter(typed) => typed.write_batch(&parsed(values), defined, repeated),
            ColumnWriter::DoubleColumnWriter(typed) => typed.write_batch(&parsed(values), defined, repeated),
            ColumnWriter::ByteArrayColumnWriter(typed) => typed.write_batch(
                &Vec::from_iter(values.iter().map(|text| (*text).into())),
                defined,
                repeated,
            ),
            ColumnWriter::FixedLenByteArrayColumnWriter(typed) => {
                let values = values.iter().map(|digits| hex::decode(digits).unwrap().into());
                typed.write_batch(&Vec::from_iter(values), defined, repeated)
            }
            ColumnWriter::Int96ColumnWriter(_) => unreachable!("no schema here has this type"),
        }
        .unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
    file
}

fn content(mut file: File) -> Vec<u8> {
    let mut bytes = Vec::new();
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Returns the type, the values and the warnings of a file with one field, or the error.
fn read(file: File, settings: &[(&str, &str)]) -> String {
    let mut options = Options::default();
    settings.iter().for_each(|(name, value)| options.set(name, value).unwrap());
    read_with(file, &options).unwrap_or_else(|error| error.to_string())
}

fn read_with(file: File, options: &Options) -> Result<String, tidewater_tabular::Error> {
    let columns = Reader::open(file.try_clone()?, options, Expected::Unknown)?.infer_columns(&|| false)?;
    let (mut reader, mut text) =
        (Reader::open(file, options, Expected::Unknown)?, format!("{}:", columns[0].1));
    while let Some(batch) = reader.next_batch()? {
        for value in batch.rows().flat_map(|(_, fields)| fields) {
            text += &format!(" {}", String::from_utf8_lossy(value.unwrap_or(b"NULL")));
        }
    }
    Ok(reader.layout().warnings.iter().fold(text, |text, warning| format!("{text}; {warning}")))
}
