//! Completes keywords, functions, system variables, and the names of databases, tables and columns.

use std::collections::BTreeSet;

use tidewater_parser::reserved_words;

use crate::output::printable;
use crate::tokens;

/// The built-in functions, separated by white space.
pub const FUNCTIONS: &str = include_str!("functions.txt");
/// Common words that are not reserved.
const KEYWORDS: &str = "ADMIN AUTO_INCREMENT BEGIN COLUMNS COMMENT COMMIT DATE DATETIME DELIMITER DUPLICATE END \
    FORMAT FULL GLOBAL GRANTS HELP IDENTIFIED JSON OFFSET PAGER PROCESSLIST RECOMMEND ROLLBACK SAVEPOINT SESSION \
    SOURCE START STATUS TABLES TEXT TIMESTAMP TRACE TRANSACTION TRUNCATE USER VARIABLES VIEW WARNINGS";
/// The words that the name of a table follows.
const BEFORE_TABLE: [&str; 8] = ["from", "join", "into", "update", "table", "describe", "desc", "truncate"];
const COLUMNS_MAX: usize = 200_000;

/// A database, a table and a column. The last two are empty in the row that lists a database, and
/// the first two in that of a system variable.
pub(crate) type Name = (String, String, String);

/// The query for all [`Name`]s that the user may see.
pub(crate) fn names_query() -> String {
    format!(
        "SELECT schema_name, '', '' FROM information_schema.schemata UNION ALL \
         (SELECT table_schema, table_name, column_name FROM information_schema.columns LIMIT {COLUMNS_MAX})"
    )
}

pub(crate) fn variable(name: String) -> Name {
    (String::new(), String::new(), name)
}

pub(crate) fn keywords() -> impl Iterator<Item = &'static str> {
    reserved_words().iter().copied().chain(KEYWORDS.split(' '))
}

pub(crate) fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || "_$.`@".contains(character)
}

/// Returns the replacements for `word`, which lies between `before` and `after` in the input.
pub(crate) fn complete(names: &[Name], database: &str, before: &str, word: &str, after: &str) -> Vec<String> {
    let (head, prefix) = word.split_at(word.rfind(['.', '@']).map_or(0, |index| index + 1));
    let qualifier = head.rsplit('.').nth(1).map(|name| name.trim_matches('`').to_lowercase());
    let words =
        |text: &str| Vec::from_iter(tokens::code(text).map(|word| word.trim_matches('`').to_lowercase()));
    let (before, after) = (words(before), words(after));
    let before = before.rsplit(|word| word == ";").next().unwrap_or_default();
    let statement = [before, after.split(|word| word == ";").next().unwrap_or_default()].concat();
    let is_mentioned = |name: &str| statement.iter().any(|word| word.eq_ignore_ascii_case(name));
    let tables_of = |database: &str| -> Vec<&str> {
        names.iter().filter(|name| name.0.eq_ignore_ascii_case(database)).map(|name| &*name.1).collect()
    };
    let columns_where = |selects: &dyn Fn(&Name) -> bool| {
        let found = names.iter().filter(|name| !name.1.is_empty() && selects(name));
        Some(Vec::from_iter(found.map(|name| &*name.2))).filter(|columns| !columns.is_empty())
    };
    let columns = || {
        columns_where(&|name| (name.0 == database || is_mentioned(&name.0)) && is_mentioned(&name.1))
            .or_else(|| columns_where(&|name| name.0 == database))
            .unwrap_or_default()
    };
    let columns_of = |(schema, table): (Option<&str>, &str)| {
        columns_where(&|name| {
            name.0.eq_ignore_ascii_case(schema.unwrap_or(database)) && name.1.eq_ignore_ascii_case(table)
        })
    };
    let databases = names.iter().map(|name| &*name.0);
    let variables = names.iter().filter(|name| name.0.is_empty()).map(|name| &*name.2);
    let mut built_in = Vec::new();
    let previous = before.last().map(String::as_str);
    let is_at_table = previous.is_some_and(|word| BEFORE_TABLE.contains(&word));
    let candidates: Vec<&str> = match (qualifier.as_deref(), previous) {
        _ if word.starts_with("@@") => variables.collect(),
        _ if word.starts_with('@') => Vec::new(),
        (Some(schema), _) if is_at_table => tables_of(schema),
        (Some(name), _) => aliased(&statement, name)
            .find_map(columns_of)
            .or_else(|| columns_of((head.rsplit('.').nth(2).map(|schema| schema.trim_matches('`')), name)))
            .or_else(|| Some(tables_of(name)).filter(|tables| !tables.is_empty()))
            .unwrap_or_else(columns),
        (None, Some("use")) => databases.collect(),
        (None, _) if is_at_table => tables_of(database).into_iter().chain(databases).collect(),
        (None, Some("set" | "global" | "session" | "persist")) if before[0] == "set" => {
            built_in.extend(["GLOBAL", "NAMES", "PERSIST", "SESSION", "TRANSACTION"]);
            variables.collect()
        }
        (None, None) => {
            built_in.extend(keywords());
            Vec::new()
        }
        (None, Some(_)) => {
            built_in.extend(keywords().chain(FUNCTIONS.split_ascii_whitespace()));
            tables_of(database).into_iter().chain(columns()).collect()
        }
    };
    let lower = prefix.trim_start_matches('`').to_lowercase();
    let matches = |name: &&str| {
        !name.is_empty()
            && name.to_lowercase().starts_with(&lower)
            && printable(name.as_bytes()) == *name
            && !name.contains(char::is_control)
    };
    let built_in = built_in
        .into_iter()
        .filter(|word| !prefix.is_empty() && matches(word))
        .map(|word| if prefix == lower { word.to_lowercase() } else { word.to_owned() });
    let candidates = candidates.into_iter().filter(matches).map(|name| format!("{head}{}", quote(name)));
    candidates.chain(built_in).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns each `[database .] table` that `[AS] alias` follows.
fn aliased<'a>(words: &'a [String], alias: &'a str) -> impl Iterator<Item = (Option<&'a str>, &'a str)> {
    (1..words.len()).filter(move |&index| words[index] == alias).filter_map(move |index| {
        match &words[..index - usize::from(words[index - 1] == "as")] {
            [.., schema, dot, table] if dot == "." => Some((Some(schema.as_str()), table.as_str())),
            [.., table] => Some((None, table.as_str())),
            [] => None,
        }
    })
}

fn quote(name: &str) -> String {
    let is_plain = name.chars().all(|character| character.is_alphanumeric() || character == '_')
        && !name.starts_with(char::is_numeric)
        && !reserved_words().contains(&name.to_uppercase().as_str());
    if is_plain { name.to_owned() } else { format!("`{}`", name.replace('`', "``")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_depend_on_the_position() {
        let names = [
            ("shop", "orders", "price"),
            ("shop", "order", "priority"),
            ("shop", "or\x1b", "x"),
            ("other", "notes", "body"),
            ("", "", "sql_mode"),
        ];
        let names = names.map(|(database, table, column)| (database.into(), table.into(), column.into()));
        for (before, word, expected) in [
            ("", "sel", "select"),
            ("", "SEL", "SELECT"),
            ("USE", "o", "other"),
            ("SELECT * FROM", "or", "`order` orders"),
            ("SELECT * FROM", "other.", "other.notes"),
            ("SELECT", "pri", "price primary priority"),
            ("SELECT", "orders.p", "orders.price"),
            ("SELECT * FROM orders o WHERE", "o.pri", "o.price"),
            ("SELECT * FROM other.notes WHERE", "bod", "body"),
            ("SELECT", "date_f", "date_format"),
            ("SELECT", "@@session.sql_m", "@@session.sql_mode"),
            ("SET GLOBAL", "sql_m", "sql_mode"),
            ("SELECT | FROM orders a JOIN `order` AS b", "b.", "b.priority"),
            ("SELECT | FROM orders, other.notes shop", "shop.", "shop.body"),
            ("SELECT 1 FROM `order` o; SELECT 'order o' FROM orders o WHERE", "o.", "o.price"),
        ] {
            let (before, after) = before.split_once('|').unwrap_or((before, ""));
            assert_eq!(complete(&names, "shop", before, word, after).join(" "), expected, "{before} {word}");
        }
    }
}
