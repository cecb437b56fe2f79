//! Parses, prints and normalizes statements.

use tidewater_parser::{ParseError, ParserOptions, normalize, parse_one};

fn main() -> Result<(), ParseError> {
    let options = ParserOptions::default();
    let parsed = parse_one("select name from ship where id=? and tons>? limit 3", &options)?;
    assert_eq!(
        parsed.statement.to_string(),
        "SELECT `name` FROM `ship` WHERE `id` = ? AND `tons` > ? LIMIT 3"
    );
    assert_eq!(parsed.parameters, 2);
    assert!(parse_one("SELECT FROM WHERE", &options).is_err());

    let digest = |sql| normalize(sql, options.sql_mode).digest;
    assert_eq!(digest("DELETE FROM ship WHERE id = 1"), digest("delete from ship where id=2"));
    assert_ne!(digest("DELETE FROM ship WHERE id = 1"), digest("DELETE FROM port WHERE id = 1"));
    Ok(())
}
