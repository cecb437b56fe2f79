//! Completes keywords and the names of databases, tables and columns.

use std::collections::BTreeSet;

use tidewater_parser::reserved_words;

/// Common words that are not reserved.
const KEYWORDS: &str = "ADMIN AUTO_INCREMENT AVG BEGIN COALESCE COLUMNS COMMENT COMMIT CONCAT COUNT DATE DATETIME \
    DELIMITER DUPLICATE END FORMAT FULL GLOBAL GRANTS IDENTIFIED JSON MAX MIN NOW OFFSET PROCESSLIST RECOMMEND \
    ROLLBACK SAVEPOINT SESSION SOURCE START STATUS SUM TABLES TEXT TIMESTAMP TRACE TRANSACTION TRUNCATE USER \
    VARIABLES VIEW WARNINGS";
const COLUMNS_MAX: usize = 200_000;

/// A database, a table and a column. The last two are empty in the row that lists a database.
pub(crate) type Name = (String, String, String);

/// The query for all [`Name`]s that the user may see.
pub(crate) fn names_query() -> String {
    format!(
        "SELECT schema_name, '', '' FROM information_schema.schemata UNION ALL \
         (SELECT table_schema, table_name, column_name FROM information_schema.columns LIMIT {COLUMNS_MAX})"
    )
}

pub(crate) fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || "_$.`".contains(character)
}

/// Returns the replacements for `word`, which follows `before` in a statement.
pub(crate) fn complete(names: &[Name], database: &str, before: &str, word: &str) -> Vec<String> {
    let (head, prefix) = word.split_at(word.rfind('.').map_or(0, |dot| dot + 1));
    let qualifier = head.rsplit('.').nth(1).map(|name| name.trim_matches('`'));
    let before = before.to_lowercase();
    let words: Vec<_> =
        before.split(|c| !is_word_character(c) || ".`".contains(c)).filter(|word| !word.is_empty()).collect();
    let is_mentioned = |name: &str| words.iter().any(|word| word.eq_ignore_ascii_case(name));
    let tables_of = |database: &str| -> Vec<&Name> {
        names.iter().filter(|name| name.0.eq_ignore_ascii_case(database)).collect()
    };
    let in_scope = names.iter().filter(|name| name.0 == database || is_mentioned(&name.0));
    let columns_where = |selects: &dyn Fn(&str) -> bool| {
        let columns: Vec<&str> =
            in_scope.clone().filter(|name| selects(&name.1)).map(|name| &*name.2).collect();
        Some(columns).filter(|columns| !columns.is_empty())
    };
    let columns = || columns_where(&is_mentioned).or_else(|| columns_where(&|_| true)).unwrap_or_default();
    let (databases, tables) = (names.iter().map(|name| &*name.0), tables_of(qualifier.unwrap_or(database)));
    let tables = tables.iter().map(|name| &*name.1);
    let mut keywords = Vec::new();
    let candidates: Vec<&str> = match (qualifier, words.last().copied()) {
        (Some(_), _) if tables.len() > 0 => tables.collect(),
        (Some(table), _) => columns_where(&|name| name.eq_ignore_ascii_case(table)).unwrap_or_else(columns),
        (None, Some("use")) => databases.collect(),
        (None, Some("from" | "join" | "into" | "update" | "table" | "describe")) => {
            tables.chain(databases).collect()
        }
        (None, previous) => {
            keywords.extend(
                reserved_words().iter().copied().chain(KEYWORDS.split(' ')).filter(|_| !prefix.is_empty()),
            );
            tables.chain(columns()).filter(|_| previous.is_some()).collect()
        }
    };
    let lower = prefix.trim_start_matches('`').to_lowercase();
    let matches = |name: &&str| {
        !name.is_empty() && name.to_lowercase().starts_with(&lower) && !name.contains(char::is_control)
    };
    let keywords = keywords
        .into_iter()
        .filter(matches)
        .map(|word| if prefix == lower { word.to_lowercase() } else { word.to_owned() });
    let candidates = candidates.into_iter().filter(matches).map(|name| format!("{head}{}", quote(name)));
    candidates.chain(keywords).collect::<BTreeSet<_>>().into_iter().collect()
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
        ] {
            assert_eq!(complete(&names, "shop", before, word).join(" "), expected, "{before} {word}");
        }
    }
}
