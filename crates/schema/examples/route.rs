//! Chooses the entry point for ALTER TABLE statements, some of which return rows instead of changing the schema.
//!
//! ```text
//! cargo run -p tidewater-schema --example route
//! ```

use tidewater_parser::ast::Statement;
use tidewater_parser::{ParseError, ParserOptions, parse_one};

fn main() -> Result<(), ParseError> {
    for sql in ["ALTER TABLE t CHECK PARTITION p0, p1", "ALTER TABLE t DROP PARTITION p0"] {
        let Statement::AlterTable(alter) = parse_one(sql, &ParserOptions::default())?.statement else {
            continue;
        };
        match tidewater_schema::maintenance_of(&alter) {
            Some((_, names)) => println!("{sql}: maintain_partitions, for {} partitions", names.len()),
            None => println!("{sql}: define"),
        }
    }
    Ok(())
}
