//! How fast a file is split into fields.

use criterion::Criterion;
use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_delimited::LineReader;
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_types::Warnings;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let parsed = parse_one("LOAD DATA INFILE 'f' INTO TABLE t (@a, @b, @c)", &ParserOptions::default());
    let Statement::LoadData(load) = parsed.unwrap().statement else { unreachable!() };
    let (table, file) = (TableInfo::new(TableId(1), "t"), "12345\tgreen tea\t2025-01-01\n".repeat(10_000));
    criterion.bench_function("read_10000_lines", |bencher| {
        bencher.iter(|| {
            let mut reader = LineReader::new(&load, &table, "utf8mb4").unwrap();
            reader.push(file.as_bytes(), &Warnings::default()).unwrap();
            std::iter::from_fn(|| reader.next_line()).count()
        })
    });
}
