//! Classifies statements without a session.

use tidewater_checks::writes;
use tidewater_parser::{ParseError, parse_one};

fn main() -> Result<(), ParseError> {
    for sql in ["SELECT 1", "DELETE FROM t", "LOCK TABLES t READ"] {
        let statement = parse_one(sql, &Default::default())?.statement;
        println!("{sql}: writes: {}", writes(&statement));
    }
    Ok(())
}
