//! Creates a table from a spreadsheet's CSV file in an embedded database.

use tidewater_embedded::blocking::Database;
use tidewater_embedded::{Extensions, OpenOptions};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "Item;Price\r\nRope;12,50\r\nAnchor;1.099,00\r\n")?;
    let mut extensions = Extensions::default();
    tidewater_import::register(&mut extensions);
    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let mut connection = database.connect()?;
    let import = format!("IMPORT INTO test.items FROM '{}' WITH create_table", file.path().display());
    println!("{}", connection.execute(&import, ())?.info);
    println!("{}", connection.query_one::<String>("SELECT CONCAT(SUM(price)) FROM test.items", ())?);
    Ok(())
}
