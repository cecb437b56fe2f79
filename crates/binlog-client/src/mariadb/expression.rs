//! Replaces MariaDB's collations, functions and casts wherever they stand in a statement.

use tidewater_types::Charset;

use super::tokens::{Cursor, Kind, Token, fragment, items};
use super::{Result, Translator, collation, unsupported};

/// After other words, a name before parentheses may be that of a table or an index.
const BEFORE_CALLS: &[&str] = &[
    "AND", "BY", "DEFAULT", "ELSE", "ELSEIF", "HAVING", "IF", "NOT", "OR", "RETURN", "SELECT", "THEN",
    "WHEN", "WHERE",
];

const JSON_READERS: &[&str] = &["JSON_VALUE", "JSON_EXTRACT"];
const JSON_NOTE: &str = "JSON_VALUE and JSON_EXTRACT return MySQL's results, which differ from MariaDB's for booleans, \
                         for the notation of numbers and in the order of keys";

impl Translator<'_> {
    /// `default` is the character set of a collation such as `uca1400_ai_ci`, unless one is named before it.
    pub(super) fn rewrite(&mut self, tokens: &[Token], default: Charset) -> Result<Vec<Token>> {
        let mut tokens = tokens.to_vec();
        self.rewrite_in_place(&mut tokens, default)?;
        Ok(tokens)
    }

    fn rewrite_in_place(&mut self, tokens: &mut [Token], default: Charset) -> Result<()> {
        let mut charset = default;
        for at in 0..tokens.len() {
            let mut cursor = Cursor::new(&tokens[at..]);
            if cursor.eat_symbol(",") || cursor.eat_symbol(";") {
                charset = default;
            } else if let Some(named) = named_charset(cursor) {
                charset = named;
            } else if cursor.eat("COLLATE") {
                cursor.eat_symbol("=");
                let place = tokens.len() - cursor.rest.len();
                if let Ok(name) = cursor.name()
                    && let Some((local, note)) = collation::substitute(&name, charset)
                {
                    tokens[place].text = local.name().to_owned();
                    self.note(note);
                }
            } else if cursor.is_any(&["FOR SYSTEM_TIME", "BY SYSTEM_TIME", "WITH SYSTEM VERSIONING"]) {
                return unsupported("system versioning");
            } else if let Kind::Group(inner) = &mut tokens[at].kind {
                self.rewrite_in_place(inner, default)?;
            } else if at == 0
                || matches!(tokens[at - 1].kind, Kind::Symbol)
                || tokens[at - 1].is_any(BEFORE_CALLS)
            {
                if tokens[at].is_any(JSON_READERS)
                    && tokens.get(at + 1).is_some_and(|next| next.group().is_some())
                {
                    self.note(JSON_NOTE.to_owned());
                }
                rewrite_call(&mut tokens[at..])?;
            }
        }
        Ok(())
    }
}

/// Returns the character set that a `CHARACTER SET` clause names.
fn named_charset(mut cursor: Cursor<'_>) -> Option<Charset> {
    if !cursor.eat_any(&["CHARACTER SET", "CHAR SET", "CHARSET"]) {
        return None;
    }
    cursor.eat_symbol("=");
    Charset::from_name(&cursor.name().ok()?)
}

/// Returns the character set that the attributes of a column or the options of a table select.
pub(super) fn declared_charset(tokens: &[Token]) -> Option<Charset> {
    (0..tokens.len()).find_map(|at| {
        let mut cursor = Cursor::new(&tokens[at..]);
        if !cursor.eat("COLLATE") {
            return named_charset(cursor);
        }
        cursor.eat_symbol("=");
        collation::charset_of(&cursor.name().ok()?)
    })
}

fn rewrite_call(tokens: &mut [Token]) -> Result<()> {
    let [name @ Token { kind: Kind::Word, .. }, Token { kind: Kind::Group(inner), .. }, ..] = tokens else {
        return Ok(());
    };
    let count = items(inner).count();
    let first_comma = inner.iter().position(|token| token.is_symbol(",")).unwrap_or(inner.len());
    let function = match (name.text.to_ascii_lowercase().as_str(), count) {
        ("nvl", 2) => "ifnull",
        ("lengthb", 1) => "octet_length",
        ("sys_guid", 0) => {
            *inner = fragment("uuid(), '-', ''");
            "replace"
        }
        ("json_exists", 2) => {
            inner.splice(first_comma..first_comma, fragment(", 'one'"));
            "json_contains_path"
        }
        ("nvl2", 3) => {
            let tested = Kind::Group(inner.drain(..first_comma).collect());
            let tested = Token { kind: tested, text: String::new(), space: String::new() };
            inner.splice(..0, [tested].into_iter().chain(fragment("IS NOT NULL")));
            "if"
        }
        ("cast", 1) => {
            let start = inner.iter().rposition(|token| token.is("AS")).map_or(inner.len(), |at| at + 1);
            match inner.get_mut(start) {
                Some(to) if to.is("VARCHAR") => to.text = "CHAR".to_owned(),
                Some(to) if to.is_any(&["UUID", "INET4", "INET6"]) => {
                    return unsupported(&format!("cast to {}", to.text.to_uppercase()));
                }
                _ => {}
            }
            return Ok(());
        }
        _ => return Ok(()),
    };
    name.text = function.to_owned();
    Ok(())
}

/// Returns the columns that an expression of a local definition reads. Tidewater prints them in quotes.
pub(super) fn columns(tokens: &[Token]) -> Vec<String> {
    let of = |token: &Token| match &token.kind {
        Kind::Group(inner) => columns(inner),
        Kind::Name if token.text.starts_with('`') => token.value().into_iter().collect(),
        _ => Vec::new(),
    };
    tokens.iter().flat_map(of).collect()
}

/// Renames the columns in an expression of a local definition.
pub(super) fn rename_columns(tokens: &mut [Token], new_name: &dyn Fn(&str) -> String) {
    for token in tokens {
        match &mut token.kind {
            Kind::Group(inner) => rename_columns(inner, new_name),
            Kind::Name if token.text.starts_with('`') => {
                token.text = super::tokens::quote(&new_name(&token.value().unwrap_or_default()));
            }
            _ => {}
        }
    }
}
