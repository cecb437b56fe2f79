//! The option `column_types`.

use crate::{Error, Expected, Kind};

/// Each name with the number of its parameters at most. The list keeps anything but a type out of CREATE TABLE.
const TYPES: [(Kind, usize, &[&str]); 12] = [
    (Kind::Boolean, 0, &["BOOLEAN", "BOOL"]),
    (Kind::Integer, 1, &["TINYINT", "SMALLINT", "MEDIUMINT", "INT", "INTEGER", "BIGINT", "BIT", "YEAR"]),
    (Kind::Number, 2, &["DECIMAL", "NUMERIC"]),
    (Kind::Number, 0, &["FLOAT", "DOUBLE"]),
    (Kind::Date, 0, &["DATE"]),
    (Kind::Date, 1, &["DATETIME", "TIMESTAMP"]),
    (Kind::Time, 1, &["TIME"]),
    (Kind::Text, 1, &["CHAR", "VARCHAR"]),
    (Kind::Text, 0, &["TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT"]),
    (Kind::Binary, 1, &["BINARY", "VARBINARY", "VECTOR"]),
    (Kind::Binary, 0, &["TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB", "GEOMETRY"]),
    (Kind::Json, 0, &["JSON"]),
];

/// The type that the user has chosen for a column.
#[derive(Debug, Clone)]
pub(crate) struct Override {
    column: String,
    pub(crate) sql_type: String,
    pub(crate) kind: Kind,
}

impl Override {
    /// Parses a list such as ``zip VARCHAR(10), `unit price` DECIMAL(10,2)``.
    pub(crate) fn parse_list(list: &str) -> Result<Vec<Self>, Error> {
        let (mut is_quoted, mut is_nested) = (false, false);
        let is_separator = |letter: char| {
            match letter {
                '`' => is_quoted = !is_quoted,
                '(' | ')' if !is_quoted => is_nested = letter == '(',
                _ => {}
            }
            letter == ',' && !is_quoted && !is_nested
        };
        let invalid = |item: &str| {
            Error::Option(format!(
                "invalid value {item:?} for column_types: expected a name and a type, such as zip VARCHAR(10)"
            ))
        };
        list.split(is_separator)
            .map(|item| Self::parse(item.trim()).ok_or_else(|| invalid(item.trim())))
            .collect()
    }

    /// The name can contain spaces, so it ends where the rest is a type.
    fn parse(item: &str) -> Option<Self> {
        // No type has more words than this.
        item.rmatch_indices([' ', '=']).take(16).find_map(|(at, _)| {
            let (sql_type, kind) = parse_type(item[at + 1..].trim())?;
            let name = item[..at].trim_end_matches([' ', '=']);
            let quoted = name.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
            let column = quoted.map_or_else(|| name.to_owned(), |name| name.replace("``", "`"));
            (!column.is_empty()).then_some(Self { column, sql_type, kind })
        })
    }

    /// Returns the override of each of these columns.
    pub(crate) fn resolve(overrides: &[Self], names: &[String]) -> Result<Vec<Option<Self>>, Error> {
        let columns: Vec<_> = names.iter().map(|name| (name.clone(), Kind::Text)).collect();
        let mut resolved = vec![None; names.len()];
        for wanted in overrides {
            let Some(field) = Expected::ByName(&columns).position(&wanted.column) else {
                return Err(Error::Option(format!(
                    "column_types names '{:.64}', but the columns of the file are {:.200}",
                    wanted.column,
                    names.join(", ")
                )));
            };
            if resolved[field].replace(wanted.clone()).is_some() {
                return Err(Error::Option(format!("column_types names '{}' twice", names[field])));
            }
        }
        Ok(resolved)
    }
}

fn parse_type(text: &str) -> Option<(String, Kind)> {
    let text = text.to_ascii_uppercase();
    let (text, sign) =
        text.strip_suffix(" UNSIGNED").map_or((&text[..], ""), |rest| (rest.trim_end(), " UNSIGNED"));
    let (name, parameters) = match text.split_once('(') {
        Some((name, rest)) => {
            let numbers = rest.strip_suffix(')')?.split(',').map(|number| number.trim().parse::<u32>().ok());
            (name.trim_end(), numbers.map(|number| Some(number?.to_string())).collect::<Option<Vec<_>>>()?)
        }
        None => (text, Vec::new()),
    };
    let (kind, parameters_max, _) = TYPES.into_iter().find(|(.., names)| names.contains(&name))?;
    let is_valid = parameters.len() <= parameters_max
        && !(name.starts_with("VAR") && parameters.is_empty())
        && (sign.is_empty()
            || (matches!(kind, Kind::Integer | Kind::Number) && !matches!(name, "BIT" | "YEAR")));
    let parameters =
        if parameters.is_empty() { String::new() } else { format!("({})", parameters.join(",")) };
    is_valid.then(|| (format!("{name}{parameters}{sign}"), kind))
}
