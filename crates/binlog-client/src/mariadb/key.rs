//! Indexes and foreign keys.
//!
//! MariaDB shortens a plain key that is too long, and enforces a unique one through a hidden hash column. Here the long
//! parts of such a key are indexed as the SHA-256 of their collation weights.

use super::column::{Column, Storage, numbers};
use super::expression::columns;
use super::tokens::{Cursor, Token, fragment, is_same, items, join, quote, render};
use super::{Result, expected, unsupported};

/// The limit of InnoDB and of Tidewater.
pub(super) const KEY_BYTES_MAX: usize = 3072;
const MYISAM_KEY_BYTES_MAX: usize = 1000;
const ARIA_KEY_BYTES_MAX: usize = 2300;
/// A key has at most 16 parts, so it fits if none is longer than this.
const UNHASHED_BYTES_MAX: usize = KEY_BYTES_MAX / 16;

#[derive(Clone)]
pub(super) struct Key {
    pub(super) kind: KeyKind,
    pub(super) name: String,
    /// Whether `name` is only what the server is expected to choose.
    pub(super) is_unnamed: bool,
    pub(super) parts: Vec<Part>,
    options: Vec<Token>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum KeyKind {
    Primary,
    Unique,
    Plain,
    FullText,
    Spatial,
}

#[derive(Clone, PartialEq)]
pub(super) struct Part {
    pub(super) column: String,
    pub(super) prefix: Option<usize>,
    pub(super) is_descending: bool,
    pub(super) is_hashed: bool,
}

impl Key {
    /// Returns the key on one column that its `UNIQUE` or `PRIMARY KEY` attribute declares.
    pub(super) fn on_column(kind: KeyKind, column: &str) -> Self {
        let part = Part { column: column.to_owned(), prefix: None, is_descending: false, is_hashed: false };
        let name = if kind == KeyKind::Primary { "PRIMARY" } else { column }.to_owned();
        Self { kind, name, is_unnamed: true, parts: vec![part], options: Vec::new() }
    }

    /// Reads `[name] [USING type] (parts) [options]`. `name` is that of the constraint.
    pub(super) fn parse(kind: KeyKind, mut name: Option<String>, mut cursor: Cursor<'_>) -> Result<Self> {
        let mut options = Vec::new();
        let list = loop {
            if let Some(list) = cursor.group() {
                break list;
            } else if cursor.is_any(&["USING", "TYPE BTREE", "TYPE HASH", "TYPE RTREE"]) {
                cursor.advance();
                options = fragment(&format!("USING {}", cursor.name()?));
            } else {
                name = Some(cursor.name()?);
            }
        };
        let parts = items(list).map(Part::parse).collect::<Result<Vec<_>>>()?;
        cursor.skip_wait();
        while let Some(token) = cursor.rest.first() {
            if cursor.eat("IGNORED") {
                options.extend(fragment("INVISIBLE"));
            } else if cursor.eat_any(&["ALGORITHM", "LOCK"]) {
                cursor.eat_symbol("=");
                cursor.advance();
            } else if !cursor.eat("NOT IGNORED") {
                options.push(Token { space: " ".to_owned(), ..token.clone() });
                cursor.advance();
            }
        }
        let first = &parts.first().ok_or_else(|| expected("a column"))?.column;
        let default = Self::on_column(kind, first);
        Ok(match name.filter(|_| kind != KeyKind::Primary) {
            Some(name) => Self { name, is_unnamed: false, parts, options, kind },
            None => Self { parts, options, ..default },
        })
    }

    /// Adapts the parts to the types of their columns. The source shortens a plain key to `plain_bytes`.
    pub(super) fn fit(&mut self, all: &[Column], plain_bytes: usize) {
        if !matches!(self.kind, KeyKind::Unique | KeyKind::Plain) {
            return;
        }
        let mut sizes = Vec::new();
        for part in &mut self.parts {
            let Some(column) = all.iter().find(|column| is_same(&column.name, &part.column)) else { return };
            let width = column.charset.max_bytes();
            let (chars, longest) = match column.storage {
                Storage::Chars(length) => {
                    part.prefix = part.prefix.filter(|prefix| *prefix < length);
                    (part.prefix.unwrap_or(length), plain_bytes / width)
                }
                Storage::Blob(limit) => (part.prefix.unwrap_or(usize::MAX), limit.min(plain_bytes / width)),
                Storage::Geometry => return,
                Storage::Instant(_) | Storage::Fixed(_) => {
                    part.prefix = None;
                    sizes.push(if let Storage::Fixed(bytes) = column.storage { bytes } else { 8 });
                    continue;
                }
            };
            if self.kind == KeyKind::Plain && chars > longest {
                part.prefix = Some(longest);
            }
            sizes.push(chars.saturating_mul(width));
        }
        let total = sizes.iter().fold(0, |total: usize, size| total.saturating_add(*size));
        let needs_hash = self.kind == KeyKind::Unique && total > KEY_BYTES_MAX;
        for (part, size) in self.parts.iter_mut().zip(sizes) {
            part.is_hashed = needs_hash && size > UNHASHED_BYTES_MAX;
        }
    }

    pub(super) fn is_unique(&self) -> bool {
        matches!(self.kind, KeyKind::Unique | KeyKind::Primary)
    }

    pub(super) fn is_hashed(&self) -> bool {
        self.parts.iter().any(|part| part.is_hashed)
    }

    pub(super) fn sql(&self) -> String {
        let kind = match self.kind {
            KeyKind::Primary => "PRIMARY KEY",
            KeyKind::Unique => "UNIQUE KEY",
            KeyKind::Plain => "KEY",
            KeyKind::FullText => "FULLTEXT KEY",
            KeyKind::Spatial => "SPATIAL KEY",
        };
        // An unnamed index on an expression would not be named after its column.
        let name = if self.is_unnamed && !self.is_hashed() { String::new() } else { quote(&self.name) };
        let parts = self.parts.iter().map(Part::sql).collect::<Vec<_>>().join(", ");
        join(&[kind, &name, &format!("({parts})"), &render(&self.options)])
    }
}

impl Part {
    fn parse(tokens: &[Token]) -> Result<Self> {
        let mut cursor = Cursor::new(tokens);
        if cursor.has(&["WITHOUT OVERLAPS"]) {
            return unsupported("application-time periods");
        }
        let is_descending = cursor.has(&["DESC"]);
        // MariaDB has no indexes on expressions, so this is a local one.
        if let Some(expression) = cursor.group() {
            let Some(text) = argument(expression, &["unhex", "sha2", "weight_string"]) else {
                return Ok(Self { column: String::new(), prefix: None, is_descending, is_hashed: false });
            };
            let prefix = argument(text, &["left"]).and_then(|arguments| numbers(arguments).pop());
            let column = columns(text).pop().unwrap_or_default();
            return Ok(Self { column, prefix, is_descending, is_hashed: true });
        }
        let column = cursor.name()?;
        let prefix = cursor.group().and_then(|length| numbers(length).pop());
        Ok(Self { column, prefix, is_descending, is_hashed: false })
    }

    /// Returns an expression for the indexed value.
    pub(super) fn value(&self) -> String {
        let column = quote(&self.column);
        self.prefix.map_or(column.clone(), |prefix| format!("left({column}, {prefix})"))
    }

    fn sql(&self) -> String {
        let key = match self.prefix {
            _ if self.is_hashed => format!("(unhex(sha2(weight_string({}), 256)))", self.value()),
            Some(prefix) => format!("{}({prefix})", quote(&self.column)),
            None => quote(&self.column),
        };
        join(&[&key, if self.is_descending { "DESC" } else { "" }])
    }
}

/// Returns the size of the longest key in the engine that the options of a table name, or else in InnoDB.
pub(super) fn engine_limit(options: &[Token]) -> usize {
    let mut cursor = Cursor::new(options);
    cursor.until(&["ENGINE"]);
    cursor.advance();
    cursor.eat_symbol("=");
    match cursor.name().unwrap_or_default().to_ascii_lowercase().as_str() {
        "myisam" => MYISAM_KEY_BYTES_MAX,
        "aria" => ARIA_KEY_BYTES_MAX,
        _ => KEY_BYTES_MAX,
    }
}

/// Returns the arguments of the innermost of these nested calls.
fn argument<'a>(expression: &'a [Token], functions: &[&str]) -> Option<&'a [Token]> {
    functions.iter().try_fold(expression, |tokens, function| {
        let mut cursor = Cursor::new(tokens);
        if cursor.eat(function) { cursor.group() } else { None }
    })
}

#[derive(Clone)]
pub(super) struct ForeignKey {
    pub(super) name: Option<String>,
    pub(super) columns: Vec<String>,
    /// Whether an action changes the columns, which then cannot be in a `CHECK` constraint.
    pub(super) changes_columns: bool,
    reference: String,
}

impl ForeignKey {
    /// Reads the `REFERENCES` clause.
    pub(super) fn parse(name: Option<String>, columns: Vec<String>, cursor: &mut Cursor<'_>) -> Result<Self> {
        if !cursor.eat("REFERENCES") {
            return Err(expected("REFERENCES"));
        }
        let parent = cursor.table_name("")?.sql;
        // Without a list, the parent's columns have the same names.
        let targets = cursor.group().map_or_else(|| list(&columns), render);
        let start = *cursor;
        while cursor.eat_any(&["MATCH FULL", "MATCH PARTIAL", "MATCH SIMPLE"])
            || (cursor.eat_any(&["ON DELETE", "ON UPDATE"])
                && cursor.eat_any(&["RESTRICT", "CASCADE", "SET NULL", "SET DEFAULT", "NO ACTION"]))
        {}
        let actions = cursor.since(start);
        let changes_columns = Cursor::new(actions).has(&["SET NULL", "ON UPDATE CASCADE"]);
        let reference = join(&[&format!("REFERENCES {parent} ({targets})"), &render(actions)]);
        Ok(Self { name, columns, changes_columns, reference })
    }

    pub(super) fn sql(&self) -> String {
        let name = self.name.as_ref().map_or(String::new(), |name| format!("CONSTRAINT {} ", quote(name)));
        format!("{name}FOREIGN KEY ({}) {}", list(&self.columns), self.reference)
    }
}

fn list(columns: &[String]) -> String {
    columns.iter().map(|column| quote(column)).collect::<Vec<_>>().join(", ")
}
