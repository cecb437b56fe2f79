//! Recovers the constants that `SHOW CREATE` does not print exactly.
//!
//! MySQL and MariaDB keep the text of definitions in `utf8mb3`, and print `?` for other characters. They also print
//! only six digits of a `FLOAT`, and bytes that are not UTF-8. All queries here only read.

use std::ops::Range;

use tidewater_types::Charset;

use crate::check::Report;
use crate::error::Result;
use crate::inventory::Definition;
use crate::server::{Server, identifier, literal, rejection};
use crate::tokens::{self, Kind, Token};

const FLOAT_DIGITS: usize = 6;

/// Returns the text of a table's definition, with strings that are not UTF-8 in hexadecimal.
pub(crate) fn table_text(shown: &[u8]) -> String {
    let invalid = tokens::split(shown)
        .into_iter()
        .filter(|token| token.kind == Kind::Text && std::str::from_utf8(&token.value).is_err());
    tokens::replace(
        shown,
        invalid.map(|token| (token.span, format!(" {}", tokens::hex(&token.value)))).collect(),
    )
}

/// The server converts a view or program from the character set of the client that created it, including the strings
/// whose introducer names another. This restores their bytes.
pub(crate) fn program_text(shown: &[u8], client: Charset) -> String {
    let tokens = tokens::split(shown);
    let edits = tokens.windows(2).filter_map(|pair| {
        let text = &pair[1];
        let is_converted = !client.is_utf8() && text.kind == Kind::Text && !text.value.is_ascii();
        pair[0].introduced().filter(|_| is_converted)?;
        Some((text.span.clone(), format!(" {}", tokens::hex(&client.encode(&text.value)))))
    });
    tokens::replace(shown, edits.collect())
}

/// Returns a table's definition with the exact defaults of its columns.
pub(crate) async fn with_exact_defaults(server: &mut Server, table: &str, sql: &str) -> Result<String> {
    let (tokens, mut edits) = (tokens::split(sql.as_bytes()), Vec::new());
    for column in columns(&tokens) {
        let Some(default) = default_of(column) else { continue };
        let (name, span) =
            (identifier(&column[0].text()), default[0].span.start..default[default.len() - 1].span.end);
        let is_float = column[1].is("float");
        let digits = sql[span.clone()].bytes().filter(u8::is_ascii_digit).count();
        let value = if is_float && digits >= FLOAT_DIGITS && !default[0].is("(") {
            format!("DEFAULT({name}) * 1e0")
        } else if default[0].kind == Kind::Text
            && default[0].value.contains(&b'?')
            && has_wide_text(column, &tokens)
        {
            format!("CONVERT(DEFAULT({name}) USING utf8mb4)")
        } else {
            continue;
        };
        // The derived table has a row and the column's default, even if the table is empty.
        let row = format!("SELECT t.{name} FROM (SELECT 1) AS o LEFT JOIN {table} AS t ON FALSE LIMIT 1");
        if let Ok([exact]) = rejection(server.row(&format!("SELECT {value} FROM ({row}) AS d")).await)?
            && !exact.is_empty()
        {
            edits.push((span, literal(&exact)));
        }
    }
    Ok(tokens::replace(sql.as_bytes(), edits))
}

/// Restores the members of `ENUM` and `SET` columns that are printed with a question mark.
pub(crate) async fn restore_members(
    source: &mut Server,
    table: &mut Definition,
    report: &mut Report,
) -> Result<()> {
    let (tokens, mut edits) = (tokens::split(table.sql.as_bytes()), Vec::<(Range<usize>, String)>::new());
    for column in columns(&tokens) {
        if !(column[1].is("enum") || column[1].is("set")) || !has_wide_text(column, &tokens) {
            continue;
        }
        let name = identifier(&column[0].text());
        let members = column[2..].iter().take_while(|token| !token.is(")"));
        let members: Vec<&Token> = members.filter(|token| token.kind == Kind::Text).collect();
        let mut found = Vec::new();
        for (index, member) in members.iter().enumerate() {
            let number = if column[1].is("set") { 1u64 << (index % 64) } else { index as u64 + 1 };
            found.push(match member.value.contains(&b'?') {
                true => member_of(source, &table.name, column, number, &members[..index]).await?,
                false => Some(member.text()),
            });
        }
        // MySQL prints such a default exactly, in hexadecimal.
        let default = default_of(column).and_then(|default| {
            let text = String::from_utf8(tokens::unhex(default[0].value.strip_prefix(b"0x")?)?).ok()?;
            Some((default[0].span.clone(), text)).filter(|_| default[0].kind == Kind::Word)
        });
        if let Some((span, text)) = default {
            edits.push((span, literal(&text)));
            let fits = |index: &usize| found[*index].is_none() && members[*index].text() == mask(&text);
            let candidates: Vec<usize> = (0..members.len()).filter(fits).collect();
            if let ([index], false) = (candidates.as_slice(), found.contains(&Some(text.clone()))) {
                found[*index] = Some(text);
            }
        }
        let has_wide_member = found.iter().flatten().any(|member| *member != mask(member));
        for (position, (member, exact)) in (1..).zip(members.iter().zip(found)) {
            let place = format!("table {}: member {position} of column {name}", table.name);
            let is_repeated = members.iter().filter(|other| other.value == member.value).count() > 1;
            let cause = "the source prints '?' for characters such as emoji, and reveals them only in a row";
            match exact {
                Some(exact) => edits.push((member.span.clone(), literal(&exact))),
                None if has_wide_member || is_repeated => {
                    report
                        .error(format!("{place} cannot be read: {cause}; insert a row that has this member"));
                }
                None => report.warn(format!("{place} is copied as {}; {cause}", literal(&member.text()))),
            }
        }
    }
    table.sql = tokens::replace(table.sql.as_bytes(), edits);
    Ok(())
}

/// Returns the member with this number, which follows the members `earlier`.
async fn member_of(
    source: &mut Server,
    table: &str,
    column: &[Token],
    number: u64,
    earlier: &[&Token],
) -> Result<Option<String>> {
    let name = identifier(&column[0].text());
    let sql = if source.is_mysql() {
        let stored = format!("CAST({name} AS UNSIGNED)");
        let text = format!("CONVERT({name} USING utf8mb4)");
        if column[1].is("set") {
            let position = format!("BIT_COUNT({stored} & {}) + 1", (1u64 << (earlier.len() % 64)) - 1);
            let member = format!("SUBSTRING_INDEX(SUBSTRING_INDEX({text}, ',', {position}), ',', -1)");
            format!("SELECT {member} FROM {table} WHERE {stored} & {number} LIMIT 1")
        } else {
            format!("SELECT {text} FROM {table} WHERE {stored} = {number} LIMIT 1")
        }
    } else {
        // The recursive part stores the number in a column of the original type. MySQL would use a VARCHAR.
        format!(
            "WITH RECURSIVE c (n, m) AS (SELECT 0, t.{name} FROM (SELECT 1) AS o LEFT JOIN {table} AS t ON FALSE \
             UNION ALL SELECT 1, {number} FROM c WHERE n = 0) SELECT m FROM c WHERE n = 1"
        )
    };
    Ok(rejection(source.rows::<1>(&sql).await)?.ok().and_then(|rows| rows.into_flattened().pop()))
}

/// Returns text as it appears after a conversion to `utf8mb3`.
pub(crate) fn mask(text: &str) -> String {
    text.replace(|character: char| character.len_utf8() == 4, "?")
}

/// Returns the tokens of each column of a `CREATE TABLE` statement. There are at least two.
fn columns(tokens: &[Token]) -> Vec<&[Token]> {
    let (mut columns, mut depth, mut start) = (Vec::new(), 0, 0);
    for (index, token) in tokens.iter().enumerate() {
        if depth == 1 && (token.is(",") || token.is(")")) {
            columns.push(&tokens[start..index]);
            start = index + 1;
            if token.is(")") {
                break;
            }
        } else if token.is("(") {
            depth += 1;
            start = if depth == 1 { index + 1 } else { start };
        } else if token.is(")") {
            depth -= 1;
        }
    }
    columns.retain(|column| column.len() >= 2 && column[0].kind == Kind::Name);
    columns
}

/// Returns the tokens after `DEFAULT` that no space separates. There is at least one.
fn default_of(column: &[Token]) -> Option<&[Token]> {
    let rest = &column[column.iter().position(|token| token.is("DEFAULT"))? + 1..];
    let length = 1 + rest.windows(2).take_while(|pair| pair[0].span.end == pair[1].span.start).count();
    rest.get(..length)
}

/// Whether the character set of a column, or else of its table, has characters that `utf8mb3` lacks.
fn has_wide_text(column: &[Token], table: &[Token]) -> bool {
    let own = column.windows(3).find(|words| words[0].is("CHARACTER") && words[1].is("SET"));
    let inherited = || table.windows(3).find(|words| words[0].is("CHARSET") && words[1].is("="));
    let charset = own.or_else(inherited).and_then(|words| Charset::from_name(&words[2].text()));
    let is_binary = column[1].text().ends_with("binary") || column[1].text().ends_with("blob");
    !is_binary && charset.is_some_and(|charset| charset != Charset::Binary && charset.has('\u{10000}'))
}
