//! Encodes one insert as a binary log file: `write_file [FILE]`. Read it with `mysqlbinlog --verbose FILE`.

use std::sync::Arc;

use tidewater_binlog::Encoder;
use tidewater_catalog::TableInfo;
use tidewater_cdc::{Event, Table};
use tidewater_codec::{CommitTs, TableId};
use tidewater_types::FieldType;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut info = TableInfo::new(TableId(1), "greetings");
    info.add_column("text", FieldType::varchar(20));
    let insert = Arc::new(Table::new("test", &Arc::new(info))).change(None, Some(vec!["hello".into()]));
    let mut encoder = Encoder::new([1; 16], 1);
    encoder.start_file();
    [Event::Begin(CommitTs::new(1)), Event::Row(insert), Event::Commit]
        .iter()
        .try_for_each(|event| encoder.push(event))?;
    match std::env::args().nth(1) {
        Some(path) => std::fs::write(path, encoder.take())?,
        None => println!("encoded {} bytes", encoder.take().len()),
    }
    Ok(())
}
