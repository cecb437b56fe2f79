//! The table `documents`, whose values are large enough for the store to keep them apart from their rows.

use rand::RngExt;
use rand::rngs::SmallRng;

pub(crate) const COUNT: usize = 2;

pub(crate) const READ: &str = "SELECT id, updates, writer, body FROM documents";

/// The `writer` of the initial rows, which no transaction has as its number.
pub(crate) const CREATOR: usize = 999_999;

/// A change of a document. Each also increments its `updates`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DocumentWrite {
    pub(crate) id: usize,
    /// Otherwise the statement does not read the body, and the commit must keep it.
    pub(crate) replaces_body: bool,
}

/// A row whose body has already been compared with that of its writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Document {
    pub(crate) id: usize,
    pub(crate) updates: usize,
    pub(crate) writer: usize,
}

/// Each statement may be repeated.
pub(crate) fn create() -> [String; 2] {
    let table = "CREATE TABLE IF NOT EXISTS documents \
                 (id INT PRIMARY KEY, updates INT NOT NULL, writer INT NOT NULL, body LONGBLOB NOT NULL)";
    let rows: Vec<_> = (0..COUNT).map(|id| format!("({id}, 0, {CREATOR}, {})", body_sql(CREATOR))).collect();
    [table.to_owned(), format!("REPLACE INTO documents VALUES {}", rows.join(", "))]
}

/// The pattern of a body and its number of repetitions. The pattern's length of seven does not divide the size of the
/// stored pieces, so misplaced pieces are detected. Every fourth body is short enough to stay in its row.
fn body(writer: usize) -> (String, usize) {
    (format!("{writer:06};"), if writer.is_multiple_of(4) { 100 } else { 9_400 + writer % 3 * 2_500 })
}

fn body_sql(writer: usize) -> String {
    let (pattern, count) = body(writer);
    format!("REPEAT('{pattern}', {count})")
}

impl DocumentWrite {
    pub(crate) fn draw(rng: &mut SmallRng) -> Self {
        Self { id: rng.random_range(0..COUNT), replaces_body: rng.random_bool(0.4) }
    }

    pub(crate) fn sql(self, writer: usize) -> String {
        let body = match self.replaces_body {
            true => format!(", writer = {writer}, body = {}", body_sql(writer)),
            false => String::new(),
        };
        format!("UPDATE documents SET updates = updates + 1{body} WHERE id = {}", self.id)
    }
}

impl Document {
    /// Parses a row of [`READ`]. Fails unless the body is the one that its writer stored.
    pub(crate) fn parse(row: &[String]) -> Result<Self, String> {
        let [id, updates, writer, found] = row else {
            return Err(format!("a document has {} columns", row.len()));
        };
        let number = |text: &String| text.parse().map_err(|_| format!("a document has {text:?} as a number"));
        let document = Self { id: number(id)?, updates: number(updates)?, writer: number(writer)? };
        let (pattern, count) = body(document.writer);
        if *found != pattern.repeat(count) {
            let start: String = found.chars().take(40).collect();
            return Err(format!("{document:?} has a wrong body of {} bytes: {start:?}", found.len()));
        }
        Ok(document)
    }
}
