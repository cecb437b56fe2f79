//! Adds the SQL function `WORD_COUNT(text)`.

use tidewater_embedded::blocking::Database;
use tidewater_embedded::extensions::{ScalarFunction, ScalarType};
use tidewater_embedded::{Datum, Error, Extensions, OpenOptions};

pub(crate) fn main() -> Result<(), Error> {
    let word_count = ScalarFunction::new("word_count", &[ScalarType::Text], ScalarType::Int, |batch| {
        let counts = batch.rows().map(|row| match &row[0] {
            Datum::Bytes(text) => Datum::Int(String::from_utf8_lossy(text).split_whitespace().count() as i64),
            _ => Datum::Null,
        });
        Ok(counts.collect())
    });
    let mut extensions = Extensions::default();
    extensions.add_function(word_count.deterministic());

    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let words: i64 = database.connect()?.query_one("SELECT WORD_COUNT(?)", ("time and tide",))?;
    assert_eq!(words, 3);
    println!("{words} words");
    Ok(())
}
