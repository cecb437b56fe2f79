//! Prints the dialect and the columns of a CSV, JSON Lines or Parquet file.

use tidewater_tabular::{Expected, Options, Reader};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("usage: describe_file FILE")?;
    let mut reader = Reader::open(std::fs::File::open(path)?, &Options::default(), Expected::Unknown)?;
    println!("{}", reader.layout().description);
    for (name, sql_type) in reader.infer_columns(&|| false)? {
        println!("{name} {sql_type}");
    }
    Ok(())
}
