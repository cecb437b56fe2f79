//! Statement text for logs: parameter values filled in and passwords removed.

use std::borrow::Cow;

use tidewater_types::SqlMode;

use crate::lexer::{self, Kind, Lexeme, Lexer};
use crate::statement::{ParserOptions, parse_command};

const MASK: &str = "'***'";

/// Replaces each `?` for which `value` returns a text. Parameters are numbered from zero.
pub fn inline_parameters(
    sql: &str,
    sql_mode: SqlMode,
    mut value: impl FnMut(usize) -> Option<String>,
) -> String {
    let mut text = String::with_capacity(sql.len());
    let mut copied = 0;
    for lexeme in lexer::readable_prefix(sql, sql_mode) {
        if lexeme.kind == Kind::Parameter
            && let Some(value) = value(lexeme.ordinal as usize)
        {
            text.push_str(&sql[copied..lexeme.start as usize]);
            text.push_str(&value);
            copied = lexeme.end as usize;
        }
    }
    text + &sql[copied..]
}

/// Removes passwords and encryption keys from any text. The result is borrowed if there are none.
///
/// The search for words that introduce a secret ignores quoting, so it also finds them in comments and in the strings
/// from which dynamic SQL is built. All comments are then removed, and all strings from that point on are masked. If
/// the text does not parse, the end of the secret is unknown and the whole remainder is dropped.
///
/// ```
/// let masked = tidewater_parser::mask_passwords("CREATE USER 'ann' IDENTIFIED BY 'secret'", Default::default());
/// assert_eq!(masked, "CREATE USER 'ann' IDENTIFIED BY '***'");
/// ```
pub fn mask_passwords(sql: &str, sql_mode: SqlMode) -> Cow<'_, str> {
    let Some(start) = secret_start(&sql.to_ascii_lowercase()) else { return Cow::Borrowed(sql) };
    Cow::Owned(mask_strings(sql, sql_mode, start).unwrap_or_else(|| format!("{} {MASK}", &sql[..start])))
}

/// Returns the end of the first word that introduces a secret.
fn secret_start(lower: &str) -> Option<usize> {
    let followed = |word: &str, followers: &[&str]| {
        // This search is vectorized and needs no setup, and the audit log masks every statement.
        if !lower.contains(word) {
            return None;
        }
        lower.match_indices(word).map(|(start, _)| start + word.len()).find(|&end| {
            let rest = lower[end..].trim_start_matches(|c: char| c.is_whitespace() || c == '`');
            // A comment or an escape sequence can hide the next word.
            followers.iter().chain(&["/*", "*/", "--", "#", "\\"]).any(|follower| rest.starts_with(follower))
        })
    };
    let names_account = ["create user", "alter user", "grant "].iter().any(|words| lower.contains(words));
    let starts = [
        followed("identified", if names_account { &[""] } else { &["by", "with", "via"] }),
        followed("password", &["=", ":=", "(", "for", "to", "_strength"]),
        followed("set password", &["'", "\""]),
        followed("passwd", &["=", ":="]),
        followed("pwd", &["=", ":="]),
        followed("authentication_string", &["=", ",", ")"]),
        // The URL of a backup. Any of its parameters may be a misspelled credential.
        followed("s3:", &["/"]).filter(|end| lower[*end..].contains(['?', '&', '@'])),
        followed("access-key", &["="]),
        followed("crypt", &["("]),
        // A misspelled IDENTIFIED, or the syntax of another database system.
        followed(" by", &["'", "\""]).filter(|_| names_account),
        followed(" password", &["'", "\""]).filter(|_| names_account),
    ];
    starts.into_iter().flatten().min()
}

fn mask_strings(sql: &str, sql_mode: SqlMode, secret_start: usize) -> Option<String> {
    parse_command(sql, &ParserOptions { sql_mode }).ok()?;
    let mut lexer = Lexer::new(sql.as_bytes(), 0, sql_mode);
    let mut lexemes: Vec<Lexeme> = Vec::new();
    while lexer.position() < sql.len() {
        lexer.statement(&mut lexemes).ok()?;
    }
    lexemes.retain(|lexeme| !matches!(lexeme.kind, Kind::End | Kind::Hint));
    let source = |lexeme: &Lexeme| &sql[lexeme.start as usize..lexeme.end as usize];
    let mut masked = String::new();
    let mut copied = 0;
    for (index, lexeme) in lexemes.iter().enumerate() {
        let gap = &sql[copied..lexeme.start as usize];
        masked.push_str(if gap.trim().is_empty() { gap } else { " " });
        copied = lexeme.end as usize;
        let is_assigned_to = |suffix: &str| {
            matches!(&lexemes[..index], [.., name, sign] if matches!(sign.kind, Kind::Eq | Kind::Assign)
                && source(name).to_ascii_lowercase().trim_end_matches('`').ends_with(suffix))
        };
        let is_secret = match lexeme.kind {
            Kind::String | Kind::NationalString | Kind::Hex | Kind::Bit => copied > secret_start,
            Kind::Integer => ["password", "passwd", "pwd"].into_iter().any(is_assigned_to),
            // A file that is named as a table.
            Kind::QuotedName if source(lexeme).to_ascii_lowercase().contains("s3:/") => true,
            // System variables accept unquoted text.
            Kind::Word | Kind::QuotedName => is_assigned_to("_root_pwd"),
            _ => false,
        };
        masked.push_str(if is_secret { MASK } else { source(lexeme) });
    }
    Some(masked)
}
