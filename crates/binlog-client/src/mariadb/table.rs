//! The parts of a table that a translation depends on.

use tidewater_types::{Charset, SqlMode};

use super::check::{Check, column_label, name_checks, type_label};
use super::column::{Column, Declared, Storage};
use super::expression::declared_charset;
use super::key::{ForeignKey, KEY_BYTES_MAX, Key, KeyKind};
use super::tokens::{
    Cursor, Kind, TableName, Token, fragment, is_same, items, quote, remove_escapes, tokenize,
};
use super::value::TextType;
use super::{Result, Translator, expected, unsupported};

/// MariaDB prints these options in quotes.
const ENGINE_OPTIONS: &[&str] =
    &["PAGE_COMPRESSED", "PAGE_COMPRESSION_LEVEL", "ENCRYPTED", "ENCRYPTION_KEY_ID", "IETF_QUOTES"];

#[derive(Clone)]
pub(super) struct Table {
    pub(super) charset: Charset,
    /// The size of the longest key on the source. A local table does not record its engine, so it has InnoDB's.
    pub(super) key_bytes: usize,
    pub(super) columns: Vec<Column>,
    pub(super) keys: Vec<Key>,
    pub(super) foreign_keys: Vec<ForeignKey>,
    pub(super) checks: Vec<Check>,
    /// `PARTITION BY ...` of a local table, or nothing.
    pub(super) partitioning: Vec<Token>,
}

/// An item of `CREATE TABLE`, or what `ALTER TABLE` adds.
pub(super) enum Element {
    Column(Box<Declared>),
    Key(Key),
    ForeignKey(ForeignKey),
    Check(Option<String>, Vec<Token>),
}

impl Element {
    /// Also returns whether the element has `IF NOT EXISTS`. `charset` is the table's.
    pub(super) fn parse(mut cursor: Cursor<'_>, charset: Charset) -> Result<(Self, bool)> {
        if cursor.is_any(&["PERIOD FOR SYSTEM_TIME", "SYSTEM VERSIONING"]) {
            return unsupported("system versioning");
        } else if cursor.is_any(&["PERIOD FOR", "PERIOD IF"]) {
            return unsupported("application-time periods");
        }
        let is_constraint = cursor.eat("CONSTRAINT");
        let mut is_optional = cursor.eat("IF NOT EXISTS");
        let is_named = is_constraint && !cursor.is_any(&["CHECK", "PRIMARY", "UNIQUE", "FOREIGN"]);
        let mut name = is_named.then(|| cursor.name()).transpose()?;
        if cursor.eat("CHECK") {
            let condition = cursor.group().ok_or_else(|| expected("a condition"))?;
            return Ok((Self::Check(name, condition.to_vec()), is_optional));
        }
        if cursor.eat("FOREIGN KEY") {
            is_optional |= cursor.eat("IF NOT EXISTS");
            if cursor.rest.first().is_some_and(|token| token.group().is_none()) {
                name = name.or(Some(cursor.name()?));
            }
            let list = cursor.group().ok_or_else(|| expected("a list of columns"))?;
            let columns = items(list).map(|item| Cursor::new(item).name()).collect::<Result<_>>()?;
            return Ok((Self::ForeignKey(ForeignKey::parse(name, columns, &mut cursor)?), is_optional));
        }
        let kinds = [
            ("PRIMARY", KeyKind::Primary),
            ("UNIQUE", KeyKind::Unique),
            ("FULLTEXT", KeyKind::FullText),
            ("SPATIAL", KeyKind::Spatial),
        ];
        let kind = kinds.into_iter().find(|(word, _)| cursor.eat(word)).map(|(_, kind)| kind);
        if !cursor.eat_any(&["KEY", "INDEX"]) && kind.is_none() {
            return Ok((Self::Column(Box::new(Declared::parse(cursor, charset)?)), is_optional));
        }
        is_optional |= cursor.eat("IF NOT EXISTS");
        Ok((Self::Key(Key::parse(kind.unwrap_or(KeyKind::Plain), name, cursor)?), is_optional))
    }
}

impl Table {
    pub(super) fn empty(charset: Charset) -> Self {
        let (columns, keys, foreign_keys, checks, partitioning) = Default::default();
        Self { charset, key_bytes: KEY_BYTES_MAX, columns, keys, foreign_keys, checks, partitioning }
    }

    /// Reads a local definition. Its strings are kept in the notation of `sql_mode`.
    pub(super) fn read(definition: &str, sql_mode: SqlMode) -> Result<Self> {
        let mut tokens = tokenize(definition.as_bytes(), SqlMode::empty())?;
        if sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES) {
            remove_escapes(&mut tokens);
        }
        let start = tokens.iter().position(|token| token.group().is_some()).unwrap_or(tokens.len());
        let mut cursor = Cursor::new(&tokens[start..]);
        let list = cursor.group().unwrap_or_default();
        let mut table =
            Self::empty(declared_charset(cursor.until(&["PARTITION BY"])).unwrap_or(Charset::Utf8mb4));
        table.partitioning = cursor.rest.to_vec();
        for item in items(list) {
            match Element::parse(Cursor::new(item), table.charset)?.0 {
                Element::Column(declared) => table.columns.push(declared.column),
                Element::Key(key) => table.keys.push(key),
                Element::ForeignKey(key) => table.foreign_keys.push(key),
                Element::Check(name, condition) => {
                    table.checks.push(Check::existing(name.unwrap_or_default(), &condition));
                }
            }
        }
        for column in &mut table.columns {
            if table.checks.iter().any(|check| check.has_label(&type_label(&column.name))) {
                column.text_type =
                    TextType::ALL.into_iter().find(|own| column.storage == Storage::Chars(own.chars()));
            }
        }
        Ok(table)
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| is_same(&column.name, name))
    }

    pub(super) fn key(&self, name: &str) -> Option<&Key> {
        self.keys.iter().find(|key| is_same(&key.name, name))
    }

    pub(super) fn has_foreign_key(&self, name: &str) -> bool {
        self.foreign_keys.iter().any(|key| key.name.as_ref().is_some_and(|own| is_same(own, name)))
    }

    /// Adds the elements, and returns the text of their keys and foreign keys in the order of the statement.
    pub(super) fn add(&mut self, elements: &[Element]) -> Vec<String> {
        for element in elements {
            if let Element::Column(declared) = element {
                self.columns.push(declared.column.clone());
            }
        }
        let mut clauses = Vec::new();
        for element in elements {
            match element {
                Element::Column(declared) => {
                    let Declared { column, check, reference, .. } = &**declared;
                    if declared.is_primary {
                        self.add_key(Key::on_column(KeyKind::Primary, &column.name));
                    }
                    if declared.is_unique {
                        let clause = self.add_key(Key::on_column(KeyKind::Unique, &column.name));
                        clauses.extend(column.is_string().then_some(clause));
                    }
                    let label = column_label(&column.name);
                    self.checks.extend(check.iter().map(|condition| Check::new(Some(&label), condition)));
                    clauses.extend(reference.iter().map(ForeignKey::sql));
                    self.foreign_keys.extend(reference.clone());
                }
                Element::Key(key) => clauses.push(self.add_key(key.clone())),
                Element::ForeignKey(key) => {
                    clauses.push(key.sql());
                    self.foreign_keys.push(key.clone());
                }
                Element::Check(name, condition) => self.checks.push(Check::new(name.as_deref(), condition)),
            }
        }
        clauses
    }

    fn add_key(&mut self, mut key: Key) -> String {
        if key.is_unnamed && self.key(&key.name).is_some() {
            let free = (2..)
                .map(|number: usize| format!("{}_{number}", key.name))
                .find(|name| self.key(name).is_none());
            key.name = free.unwrap_or_default();
        }
        key.fit(&self.columns, self.key_bytes);
        let clause = key.sql();
        self.keys.push(key);
        clause
    }
}

impl Translator<'_> {
    pub(super) fn local_table(&self, name: &TableName) -> Result<Option<Table>> {
        let local = self.catalog.table(&name.database, &name.name);
        local.map(|local| Table::read(&local.definition, self.sql_mode)).transpose()
    }

    /// Adds the constraints that record types, and names all that are new. Those that equal one of `kept` get its name.
    /// The names of `released` are free, because the statement removes them.
    pub(super) fn complete_checks(
        &self,
        name: &TableName,
        table: &mut Table,
        kept: &[Check],
        released: &[Check],
    ) {
        for column in &table.columns {
            let is_changed = |key: &ForeignKey| {
                key.changes_columns && key.columns.iter().any(|name| is_same(name, &column.name))
            };
            table.checks.retain(|check| !check.has_label(&type_label(&column.name)));
            table.checks.extend(Check::of_type(column, table.foreign_keys.iter().any(is_changed)));
        }
        for check in &mut table.checks {
            check.name = kept.iter().find(|old| old.is_equivalent(check)).and_then(|old| old.name.clone());
        }
        let is_taken = |candidate: &str| {
            self.catalog.has_check(&name.database, candidate)
                && !released.iter().filter_map(|check| check.name.as_ref()).any(|own| is_same(own, candidate))
        };
        name_checks(&name.name, &mut table.checks, &is_taken);
    }

    pub(super) fn note_types(&mut self, elements: &[Element]) {
        for element in elements {
            if let Element::Column(declared) = element
                && let Some(own) = declared.column.text_type
            {
                self.note(format!(
                    "the {} column {} is stored as text, which sorts differently",
                    own.name(),
                    quote(&declared.column.name)
                ));
            }
        }
    }
}

/// Translates table options and partition clauses.
pub(super) fn options(tokens: &[Token]) -> Result<Vec<Token>> {
    let (mut cursor, mut options) = (Cursor::new(tokens), Vec::<Token>::new());
    while let Some(token) = cursor.rest.first() {
        let mut value = cursor;
        value.eat("DEFAULT");
        let (is_sequence, is_collation) = (value.eat("SEQUENCE"), value.eat("COLLATE"));
        value.eat_symbol("=");
        if is_sequence && value.is("1") {
            return unsupported("sequences");
        } else if is_collation && value.eat("DEFAULT") {
            cursor = value;
            continue;
        }
        let mut token = token.clone();
        cursor.advance();
        let name = token.value().unwrap_or_default();
        let is_option = ENGINE_OPTIONS.iter().any(|option| is_same(option, &name));
        match &mut token.kind {
            Kind::Name if cursor.rest.first().is_some_and(|next| next.is_symbol("=")) && is_option => {
                token.text = name.to_uppercase();
            }
            Kind::Group(list) if is_partition_list(list) => {
                // MariaDB does not need the word PARTITION before each name.
                for at in (0..list.len()).rev() {
                    if (at == 0 || list[at - 1].is_symbol(",")) && !list[at].is("PARTITION") {
                        list[at].space.push(' ');
                        list.splice(at..at, fragment("PARTITION"));
                    }
                }
            }
            _ => {}
        }
        options.push(token);
    }
    Ok(options)
}

fn is_partition_list(list: &[Token]) -> bool {
    Cursor::new(list).is("PARTITION") || Cursor::new(list).has(&["VALUES LESS", "VALUES IN"])
}
