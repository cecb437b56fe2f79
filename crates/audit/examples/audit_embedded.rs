//! Audits an embedded database and prints the log.

use tidewater_embedded::blocking::Database;
use tidewater_embedded::{Extensions, OpenOptions};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let (path, mut extensions) = (directory.path().join("audit.log"), Extensions::default());
    tidewater_audit::register(&mut extensions, &path);
    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let mut connection = database.connect()?;
    connection.execute("CREATE USER reporter IDENTIFIED BY 'not in the log'", ())?;
    connection.execute("FLUSH TIDB PLUGINS audit", ())?;
    print!("{}", std::fs::read_to_string(path)?);
    Ok(())
}
