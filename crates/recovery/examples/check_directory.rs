//! Verifies the directory given as the first argument, or a database created for the purpose.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let sample = tempfile::tempdir()?;
    let path = match std::env::args_os().nth(1) {
        Some(path) => path.into(),
        None => {
            tidewater_embedded::blocking::Database::open(sample.path())?.close();
            sample.path().to_owned()
        }
    };
    print!("{}", tidewater_recovery::check(&path)?);
    Ok(())
}
