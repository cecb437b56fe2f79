//! A written file reads back with the same values, into the same columns and into inferred ones.

use std::fs::File;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use tidewater_tabular::internal::WriterOptions;
use tidewater_tabular::{Expected, Format, Kind, Options, OutputType, Reader, Writer};

use crate::new_table::{NewTable, kind};
use crate::temporary;

const ROWS_MAX: usize = 4;
/// Only a name that needs no quotes can show that a file of strings has a header. The first `WORDS` are such names.
const NAMES: [&str; 7] = ["id", "PAR1", "MAX(größe)", "unit price", "2024", "a,b;c", "say \"x\""];
const WORDS: usize = 4;
/// Texts that a reader could take for something else.
const LOOKALIKES: [&str; 26] = [
    "",
    " ",
    "NULL",
    r"\N",
    r"\x41",
    "1",
    "007",
    " 1",
    "1.50",
    "1e5",
    "1,5",
    "1,234.50",
    "101,102",
    "192.168.100.200",
    "true",
    "2024-02-13",
    "2024-02-13 10:00:00",
    "2024-02-13T10:00:00Z",
    "13/02/2024",
    "9:30:00",
    "10:00:00",
    "id",
    "a\tb\tc",
    "a;b\nc;d\ne;f",
    r#"\""#,
    "{\"a\": 1}",
];

type Value = Option<Vec<u8>>;

#[derive(Debug, Clone)]
struct Column {
    stored: OutputType,
    kind: Kind,
    values: Vec<Value>,
}

fn column() -> impl Strategy<Value = Column> {
    fn of<T: Into<Vec<u8>> + std::fmt::Debug + 'static>(
        stored: OutputType,
        kind: Kind,
        value: impl Strategy<Value = T> + 'static,
    ) -> BoxedStrategy<Column> {
        let value = prop::option::weighted(0.7, value.prop_map(Into::into));
        prop::collection::vec(value, ROWS_MAX).prop_map(move |values| Column { stored, kind, values }).boxed()
    }
    let double = prop::num::f64::NORMAL
        | prop::num::f64::SUBNORMAL
        | prop::num::f64::NEGATIVE
        | prop::num::f64::POSITIVE;
    prop_oneof![
        of(
            OutputType::Int,
            Kind::Integer,
            prop_oneof![any::<i64>(), 2020..2024i64].prop_map(|n| n.to_string())
        ),
        of(OutputType::UInt, Kind::Integer, any::<u64>().prop_map(|n| n.to_string())),
        of(OutputType::Decimal(65, 3), Kind::Number, "-?[1-9]([0-9]{0,2}|[0-9]{61})\\.[0-9]{3}"),
        of(
            OutputType::Double,
            Kind::Number,
            prop_oneof![double, -9.0..9.0, Just(1e300)].prop_map(|n| format!("{n:?}"))
        ),
        of(OutputType::Date, Kind::Date, "[1-8][0-9]{3}-0[1-9]-[12][0-8]"),
        of(OutputType::DateTime, Kind::Date, "[1-8][0-9]{3}-0[1-9]-1[0-9] 0[0-9]:59:00(\\.[0-9]{5}1)?"),
        of(OutputType::Binary, Kind::Binary, prop::collection::vec(any::<u8>(), 0..4)),
        of(OutputType::Json, Kind::Json, select(&["1", "\"1\"", "[null]", r#"{"a": "\\x\""}"#][..])),
        of(OutputType::Text, Kind::Text, "[a1,;|'\" \t\r\n\\\\\0é😀\u{feff}\u{1a}]{0,6}"),
        of(OutputType::Text, Kind::Text, select(&LOOKALIKES[..])),
        select(&LOOKALIKES[..]).prop_flat_map(|text| of(OutputType::Text, Kind::Text, Just(text))),
    ]
}

fn write(format: Format, names: &[String], columns: &[Column], rows: &[Vec<Value>]) -> File {
    let (file, types) =
        (temporary(b""), names.iter().cloned().zip(columns.iter().map(|column| column.stored)));
    let output = Box::new(file.try_clone().unwrap());
    let mut writer =
        Writer::with_options(output, format, types.collect(), &WriterOptions::default()).unwrap();
    rows.iter().for_each(|row| writer.write(row).unwrap());
    writer.finish().unwrap();
    file
}

fn read(file: File, columns: &[(String, Kind)]) -> Vec<Vec<Value>> {
    let (mut reader, mut rows) =
        (Reader::open(file, &Options::default(), Expected::ByName(columns)).unwrap(), Vec::new());
    while let Some(batch) = reader.next_batch().unwrap() {
        for (_, fields) in batch.rows() {
            let values = fields.zip(&reader.layout().targets).map(|(field, target)| {
                reader.layout().notation.normalize(columns[target.unwrap()].1, field?).unwrap().map(Vec::from)
            });
            rows.push(values.collect());
        }
    }
    rows
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn an_export_is_imported_with_the_same_values(
        columns in prop::collection::vec(column(), 1..5),
        first_name in 0..WORDS,
        count in 1..=ROWS_MAX,
    ) {
        let names = Vec::from_iter(NAMES[first_name..][..columns.len()].iter().map(|name| (*name).to_owned()));
        let row = |index: usize| Vec::from_iter(columns.iter().map(|column| column.values[index].clone()));
        let rows = Vec::from_iter((0..count).map(row));
        let kinds = Vec::from_iter(names.iter().cloned().zip(columns.iter().map(|column| column.kind)));
        let parquet = cfg!(feature = "parquet").then_some(Format::Parquet);
        for format in [Format::Csv, Format::JsonLines].into_iter().chain(parquet) {
            let file = write(format, &names, &columns, &rows);
            prop_assert_eq!(&read(file.try_clone().unwrap(), &kinds), &rows, "{:?}", format);
            let mut table = NewTable::read(file, &[]).unwrap();
            for (index, column) in columns.iter().enumerate() {
                let inferred = kind(&table.types[index]);
                // JSON Lines cannot show that a column which has only strings holds documents.
                if (column.kind, inferred, format) == (Kind::Json, Kind::Text, Format::JsonLines) {
                    let texts = table.rows.iter_mut().flat_map(|row| &mut row[index]);
                    texts.for_each(|text| *text = [b"\"", &text[..], b"\""].concat());
                }
                // A number is printed with the digits of its column, and so need not be the same text.
                let is_safe = column.kind != Kind::Text || matches!(inferred, Kind::Text | Kind::Date | Kind::Time);
                prop_assert!(is_safe, "{:?}: {:?}", format, table);
            }
            prop_assert_eq!((&table.names, &table.rows), (&names, &rows), "{:?}", format);
        }
    }
}

#[test]
fn null_is_written_as_other_programs_read_it_unless_an_option_spells_it() {
    let columns = vec![("n".to_owned(), OutputType::Int), ("s".to_owned(), OutputType::Text)];
    for (settings, expected) in [
        (&[][..], "\"n\",\"s\"\n0,\"\"\n,\n"),
        (
            &[("fields_defined_null_by", "0"), ("fields_terminated_by", "\t"), ("header", "false")],
            "\"0\"\t\"\"\n0\t0\n",
        ),
    ] {
        let (file, mut options) = (tempfile::NamedTempFile::new().unwrap(), WriterOptions::default());
        settings.iter().for_each(|(name, value)| options.set(name, value).unwrap());
        assert_eq!(options.check_format(Format::JsonLines).is_ok(), settings.is_empty());
        let output = Box::new(file.reopen().unwrap());
        let mut writer = Writer::with_options(output, Format::Csv, columns.clone(), &options).unwrap();
        writer.write(&[Some(b"0".to_vec()), Some(Vec::new())]).unwrap();
        writer.write(&[None, None]).unwrap();
        writer.finish().unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), expected);
    }
}
