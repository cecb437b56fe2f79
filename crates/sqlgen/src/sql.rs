//! A statement before it is decided which tables it reads and how its values are passed.

use crate::value::Value;

/// Which tables a query reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Those with indexes.
    Tables,
    /// Copies of them without any.
    Copies,
}

#[derive(Debug, Clone)]
enum Part {
    Text(String),
    Table(usize),
    Value(Value),
}

/// A query whose tables and values can be written in several ways that mean the same.
#[derive(Debug, Clone, Default)]
pub struct Sql {
    parts: Vec<Part>,
}

impl Sql {
    /// The query with its values inside.
    pub fn text(&self, source: Source) -> String {
        self.render(source, |out, value| out.push_str(&value.literal()))
    }

    /// The query with a `?` for each value, and these.
    pub fn prepared(&self, source: Source) -> (String, Vec<Value>) {
        let mut values = Vec::new();
        let text = self.render(source, |out, value| {
            out.push('?');
            values.push(value.clone());
        });
        (text, values)
    }

    pub(crate) fn render(&self, source: Source, mut value: impl FnMut(&mut String, &Value)) -> String {
        let mut out = String::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Table(table) => out.push_str(&table_name(*table, source)),
                Part::Value(given) => value(&mut out, given),
            }
        }
        out
    }

    pub(crate) fn push(&mut self, text: &str) {
        if let Some(Part::Text(last)) = self.parts.last_mut() {
            last.push_str(text);
        } else {
            self.parts.push(Part::Text(text.to_owned()));
        }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.parts.extend(other.parts);
    }

    pub(crate) fn push_table(&mut self, table: usize) {
        self.parts.push(Part::Table(table));
    }

    pub(crate) fn push_value(&mut self, value: Value) {
        self.parts.push(Part::Value(value));
    }
}

/// `t0`, or `t0_copy`.
pub(crate) fn table_name(table: usize, source: Source) -> String {
    match source {
        Source::Tables => format!("t{table}"),
        Source::Copies => format!("t{table}_copy"),
    }
}
