//! Spells out the collations of the parameters of a routine.
//!
//! In MySQL 8, a parameter without a character set takes the collation of the creator's default database, which need
//! not be that of the routine. Neither the binary log nor `SHOW CREATE` prints it.

use std::ops::Range;

use tidewater_types::{Collation, SqlMode};

use crate::lexer::{Lexeme, Lexer};

const TEXT_TYPES: [&str; 10] =
    ["CHAR", "CHARACTER", "VARCHAR", "TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT", "LONG", "ENUM", "SET"];
/// After the first word of a type, each of these selects a character set. `SET` follows `CHARACTER` or `CHAR`.
const CHARSET_WORDS: [&str; 7] = ["SET", "CHARSET", "COLLATE", "ASCII", "UNICODE", "BYTE", "VARBINARY"];

/// Adds a clause to each text parameter of `CREATE FUNCTION` or `CREATE PROCEDURE` that names no character set, if
/// `collation_of` returns another collation for its name than it would get from `database`, that of the routine's own.
pub fn collate_parameters(
    sql: &[u8],
    sql_mode: SqlMode,
    database: Collation,
    collation_of: &mut dyn FnMut(&str) -> Option<Collation>,
) -> Vec<u8> {
    let lexer = Lexer::new(sql, sql_mode, false);
    let is = |(_, span): &(Lexeme, Range<usize>), words: &[&str]| {
        words.iter().any(|word| sql[span.clone()].eq_ignore_ascii_case(word.as_bytes()))
    };
    let tokens = lexer.clone().filter(|(lexeme, _)| !matches!(lexeme, Lexeme::Space | Lexeme::Marker));
    let tokens = tokens.skip_while(|token| !is(token, &["FUNCTION", "PROCEDURE"]));
    let (mut result, mut copied, mut depth, mut parameter) = (Vec::new(), 0, 0, Vec::new());
    for token in tokens.skip_while(|token| !is(token, &["("])).skip(1) {
        if depth > 0 || !is(&token, &[",", ")"]) {
            depth += i32::from(is(&token, &["("])) - i32::from(is(&token, &[")"]));
            if !parameter.is_empty() || !is(&token, &["IN", "OUT", "INOUT"]) {
                parameter.push(token);
            }
            continue;
        }
        if let [(lexeme, name), first, rest @ ..] = &parameter[..]
            && is(first, &TEXT_TYPES)
            && !rest.iter().any(|word| is(word, &CHARSET_WORDS))
            && let Some(collation) =
                collation_of(&String::from_utf8_lossy(&lexer.value(*lexeme, name.clone())))
        {
            let charset = collation.charset();
            let clause = match rest.iter().any(|word| is(word, &["BINARY"])) {
                true if charset != database.charset() => format!(" CHARSET {}", charset.name()),
                false if collation != database => {
                    format!(" CHARSET {} COLLATE {}", charset.name(), collation.name())
                }
                _ => String::new(),
            };
            let end = rest.last().unwrap_or(first).1.end;
            result.extend(sql[copied..end].iter().chain(clause.as_bytes()));
            copied = end;
        }
        if is(&token, &[")"]) {
            break;
        }
        parameter.clear();
    }
    result.extend(&sql[copied..]);
    result
}
