//! Sums a column of a CSV file in an embedded database.

use tidewater_embedded::blocking::Database;
use tidewater_embedded::{Extensions, OpenOptions};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "item,price\nRope,12.50\nAnchor,1099.00\n")?;
    let mut extensions = Extensions::default();
    tidewater_files::register(&mut extensions);
    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let query = format!("SELECT CONCAT(SUM(price)) FROM '{}'", file.path().display());
    println!("{}", database.connect()?.query_one::<String>(&query, ())?);
    Ok(())
}
