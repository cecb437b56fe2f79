//! Scans of Parquet files in various encodings, compared with a stored table.

use std::fs::File;
use std::sync::Arc;

use parquet::basic::{Compression, Encoding};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, Int32Type, Int64Type,
};
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;

use super::{Fixture, two_threads};

/// One is longer than a chunk.
const GROUP_ROWS: [usize; 7] = [150, 150, 1, 4300, 150, 700, 150];

#[test]
fn pruning_filtering_and_dictionaries_change_no_result() {
    let compute = two_threads();
    let (mut fixture, mut random) = (Fixture::computing_on(&compute), Random(1));
    let groups = random.groups();
    let literals = Vec::from_iter(groups.iter().flatten().map(Row::literal)).join(",");
    fixture.run(&format!(
        "CREATE TABLE t (n BIGINT, s TEXT, day DATE, price DECIMAL(15,2), f DOUBLE, flag BOOLEAN);
         INSERT INTO t VALUES {literals}"
    ));
    let layouts = layouts();
    let files = Vec::from_iter((0..layouts.len()).map(|number| format!("'$/{number}.parquet'")));
    for (number, layout) in layouts.into_iter().enumerate() {
        write(&fixture, &format!("{number}.parquet"), &groups, layout);
    }
    for round in 0..24_usize {
        let condition = match round {
            0 => "TRUE".to_owned(),
            _ if round.is_multiple_of(2) => format!("{} AND {}", random.term(), random.term()),
            _ => format!("{} AND ({} OR {})", random.term(), random.term(), random.term()),
        };
        let keys = ["s", "s, flag", "LEFT(s, 6), n", "YEAR(day), f"][round / 2 % 4];
        let queries = [
            format!("SELECT JSON_ARRAY(n, s, day, price, f, flag) j FROM # WHERE {condition}"),
            format!(
                "SELECT JSON_ARRAY({keys}, COUNT(*), SUM(price)) j FROM # WHERE {condition} GROUP BY {keys}"
            ),
        ];
        for query in queries {
            let query = format!("SELECT CONCAT_WS(' ', COUNT(*), SUM(CRC32(j))) FROM ({query}) q");
            let expected = fixture.value(&query.replace('#', "t"));
            for file in files.iter().filter(|_| round == 0 || random.below(2) == 0) {
                assert_eq!(fixture.value(&query.replace('#', file)), expected, "{file}: {query}");
            }
        }
    }
}

#[test]
fn a_scan_omits_rows_that_cannot_match() {
    let (mut fixture, groups) = (Fixture::new(), Random(2).groups());
    write(&fixture, "t.parquet", &groups, WriterProperties::builder());
    let mut scanned = |condition: &str| {
        let query = format!("EXPLAIN ANALYZE SELECT s FROM '$/t.parquet' WHERE {condition}");
        plan_column(&mut fixture, &query, "MemTableScan", "actRows") as usize
    };
    // A condition on two columns is left to the selection, so only whole row groups are skipped.
    assert_eq!(scanned("n < -21 OR (n < -22 AND n < f)"), GROUP_ROWS[0]);
    let matches = groups.iter().flatten().filter(|row| row.text.as_deref() == Some("téxt 7")).count();
    assert_eq!(scanned("s = 'téxt 7'"), matches);
}

#[test]
fn the_workers_of_an_aggregation_share_a_filtered_scan() {
    let compute = two_threads();
    let mut fixture = Fixture::computing_on(&compute);
    write(&fixture, "t.parquet", &Random(5).groups(), WriterProperties::builder());
    for rest in ["WHERE price = 1", "WHERE n > 0 GROUP BY flag"] {
        let explain = fixture.expand(&format!("EXPLAIN ANALYZE SELECT COUNT(*) FROM '$/t.parquet' {rest}"));
        let scan = fixture.sql.query(&explain, ()).unwrap().last().unwrap().unwrap();
        let info = scan.column::<String>("execution info").unwrap();
        assert!(info.contains("cores:2"), "{rest}: {info}");
    }
}

#[test]
fn the_planner_knows_columns_with_few_values() {
    let (mut fixture, mut random) = (Fixture::new(), Random(3));
    for name in ["a.parquet", "b.parquet"] {
        let groups = Vec::from_iter((0..3).map(|_| Vec::from_iter((0..1000).map(|_| random.row(1)))));
        write(&fixture, name, &groups, WriterProperties::builder().set_compression(Compression::SNAPPY));
    }
    for (column, values) in [("s", 40.0), ("n", 15.0), ("flag", 2.0), ("price", 6000.0)] {
        let query = format!("EXPLAIN SELECT COUNT(*) FROM '$/*.parquet' GROUP BY {column}");
        let estimate = plan_column(&mut fixture, &query, "HashAgg", "estRows");
        assert!((values / 2.0..=values * 2.0).contains(&estimate), "{column}: {estimate}");
    }
}

#[test]
fn a_value_that_is_not_finite_is_an_error_or_counted() {
    let (mut fixture, mut random) = (Fixture::new(), Random(4));
    let reals = [Some(f64::NAN), None, Some(0.0), Some(f64::INFINITY), Some(f64::NAN), Some(1.5)];
    let rows = reals.map(|real| Row { real, ..random.row(0) });
    for layout in layouts() {
        write(&fixture, "t.parquet", &[rows.to_vec()], layout);
        fixture
            .fails("SELECT f FROM '$/t.parquet?non_finite=error'", "column 'f': a value is NaN or infinite");
        let all = fixture.value("SELECT GROUP_CONCAT(IFNULL(f, 'N')) FROM '$/t.parquet'");
        assert_eq!(all, "N,N,0,N,N,1.5");
        let warning = fixture.sql.query("SHOW WARNINGS", ()).unwrap().last().unwrap().unwrap();
        assert!(warning.column::<String>("Message").unwrap().contains("3 NaN or infinite values"));
    }
}

fn plan_column(fixture: &mut Fixture, explain: &str, operator: &str, column: &str) -> f64 {
    let explain = fixture.expand(explain);
    let mut rows = fixture.sql.query(&explain, ()).unwrap().map(Result::unwrap);
    let row = rows.find(|row| row.column::<String>("id").unwrap().contains(operator)).unwrap();
    row.column::<String>(column).unwrap().parse().unwrap()
}

/// Whole dictionaries, dictionaries that overflow, and each encoding without one.
fn layouts() -> Vec<WriterPropertiesBuilder> {
    let paged = |version, rows| {
        let properties = WriterProperties::builder().set_writer_version(version);
        properties.set_write_batch_size(rows).set_data_page_row_count_limit(rows)
    };
    let (first, second) = (WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0);
    vec![
        WriterProperties::builder().set_compression(Compression::SNAPPY),
        paged(second, 333),
        paged(first, 16).set_dictionary_page_size_limit(200),
        paged(second, 16).set_dictionary_page_size_limit(200).set_compression(Compression::LZ4_RAW),
        paged(first, 1001).set_dictionary_enabled(false),
        paged(second, 5000)
            .set_dictionary_enabled(false)
            .set_column_encoding("s".into(), Encoding::DELTA_LENGTH_BYTE_ARRAY)
            .set_column_encoding("price".into(), Encoding::BYTE_STREAM_SPLIT)
            .set_column_encoding("f".into(), Encoding::BYTE_STREAM_SPLIT),
    ]
}

#[derive(Clone)]
struct Row {
    number: Option<i64>,
    text: Option<String>,
    days: i32,
    cents: Option<i64>,
    real: Option<f64>,
    flag: Option<bool>,
}

impl Row {
    fn literal(&self) -> String {
        let values = [
            self.number.map(|number| number.to_string()),
            self.text.as_ref().map(|text| format!("'{text}'")),
            Some(format!("'1970-01-01' + INTERVAL {} DAY", self.days)),
            self.cents.map(|cents| format!("{cents} * 0.01")),
            self.real.map(|real| real.to_string()),
            self.flag.map(|flag| flag.to_string()),
        ];
        format!("({})", values.map(|value| value.unwrap_or("NULL".to_owned())).join(","))
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) % limit) as i64
    }

    fn groups(&mut self) -> Vec<Vec<Row>> {
        let group = |(group, rows)| Vec::from_iter((0..rows).map(|_| self.row(group)));
        (0..).zip(GROUP_ROWS).map(group).collect()
    }

    /// Each group has its own ranges, and its own share of NULLs.
    fn row(&mut self, group: i64) -> Row {
        Row {
            number: (group % 3 > 0 || self.below(4) > 0).then(|| group * 10 - 30 + self.below(15)),
            text: (self.below(5) > 0).then(|| format!("téxt {}", self.below(40))),
            days: (group * 200 - 700 + self.below(300)) as i32,
            cents: (group != 4 && self.below(500) > 0)
                .then(|| (self.below(200_000) - 100_000) << (group * 4)),
            real: (self.below(50) > 0).then(|| (group * 4 - self.below(30)) as f64 / 4.0),
            flag: (self.below(9) > 0).then(|| self.below(3) == 0),
        }
    }

    fn term(&mut self) -> String {
        let column = ["n", "n", "s", "day", "price", "f", "flag"][self.below(7) as usize];
        let mut value = || match column {
            "s" => format!("'téxt {}'", self.below(45)),
            "day" => format!("DATE '1970-01-01' + INTERVAL {} DAY", self.below(1500) - 700),
            "price" => format!("{}.25", (self.below(2000) - 1000) << self.below(20)),
            "f" | "flag" => format!("{}", (self.below(12) - 4) as f64 / 2.0),
            _ => format!("{}{}", self.below(100) - 45, ["", "", ".5", "e0"][self.below(4) as usize]),
        };
        let (one, other) = (value(), value());
        let operator = ["<", "<=", ">", ">=", "=", "<>", "<=>"][self.below(7) as usize];
        match self.below(9) {
            0 => format!("{column} IS NULL"),
            1 => format!("{column} IN ({one}, NULL, {other})"),
            2 => format!("{one} {operator} {column}"),
            3 => format!("NOT {column} BETWEEN {one} AND {other}"),
            4 => format!("s LIKE '%{}'", self.below(10)),
            5 => format!("NOT {column} <=> {one}"),
            _ => format!("{column} {operator} {one}"),
        }
    }
}

fn write(fixture: &Fixture, name: &str, groups: &[Vec<Row>], layout: WriterPropertiesBuilder) {
    let schema = parse_message_type(
        "message m { optional int64 n; optional binary s (STRING); required int32 day (DATE);
         optional fixed_len_byte_array(7) price (DECIMAL(15,2)); optional double f; optional boolean flag; }",
    );
    let file = File::create(fixture.directory.path().join(name)).unwrap();
    let mut writer =
        SerializedFileWriter::new(file, schema.unwrap().into(), Arc::new(layout.build())).unwrap();
    for rows in groups {
        let mut group = writer.next_row_group().unwrap();
        write_column::<Int64Type>(&mut group, rows, |row| row.number);
        write_column::<ByteArrayType>(&mut group, rows, |row| row.text.as_deref().map(ByteArray::from));
        write_column::<Int32Type>(&mut group, rows, |row| Some(row.days));
        write_column::<FixedLenByteArrayType>(&mut group, rows, |row| {
            row.cents.map(|cents| cents.to_be_bytes()[1..].to_vec().into())
        });
        write_column::<DoubleType>(&mut group, rows, |row| row.real);
        write_column::<BoolType>(&mut group, rows, |row| row.flag);
        group.close().unwrap();
    }
    writer.close().unwrap();
}

fn write_column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, File>,
    rows: &[Row],
    value: fn(&Row) -> Option<T::T>,
) {
    let levels = Vec::from_iter(rows.iter().map(|row| i16::from(value(row).is_some())));
    let mut column = group.next_column().unwrap().unwrap();
    column
        .typed::<T>()
        .write_batch(&Vec::from_iter(rows.iter().filter_map(value)), Some(&levels), None)
        .unwrap();
    column.close().unwrap();
}
