//! Reads a CSV file with a header line and a quoted field.

use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_delimited::LineReader;
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::datum_text;
use tidewater_types::Warnings;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let sql = r#"LOAD DATA INFILE 'a.csv' INTO TABLE t FIELDS TERMINATED BY ',' ENCLOSED BY '"'
                 IGNORE 1 LINES (@id, @name)"#;
    let Statement::LoadData(load) = parse_one(sql, &ParserOptions::default())?.statement else {
        return Err("not a LOAD DATA".into());
    };
    let mut reader = LineReader::new(&load, &TableInfo::new(TableId(1), "t"), "utf8mb4")?;
    let warnings = Warnings::default();
    reader.push(b"id,name\n1,\"tea, green\"\n2,coffee\n", &warnings)?;
    reader.finish(&warnings)?;
    while let Some((fields, _)) = reader.next_line() {
        println!("{:?}", fields.iter().map(datum_text).collect::<Vec<_>>());
    }
    Ok(())
}
