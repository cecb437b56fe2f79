//! Shows the program's command line as a table.

use tidewater_embedded::blocking::Database;
use tidewater_embedded::extensions::{Column, Privilege, Rows, VirtualTable};
use tidewater_embedded::{Datum, Error, Extensions, OpenOptions};

pub(crate) fn main() -> Result<(), Error> {
    let rows = Rows::computed(|_| {
        let row = |(id, value): (i64, String)| vec![Datum::Int(id), Datum::Bytes(value.into_bytes())];
        (0..).zip(std::env::args()).map(row).collect()
    });
    let columns = [("ID", Column::Int), ("VALUE", Column::Long)];
    let table = VirtualTable::new("information_schema", "ARGUMENTS", &columns, rows);
    let mut extensions = Extensions::default();
    extensions.add_table(table.requiring(Privilege::Process));

    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let query = "SELECT value FROM information_schema.arguments WHERE id = 0";
    println!("{}", database.connect()?.query_one::<String>(query, ())?);
    Ok(())
}
