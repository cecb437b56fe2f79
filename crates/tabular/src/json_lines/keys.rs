//! Finds the keys of a file before its rows are read, because any line can introduce one.

use std::collections::HashMap;

use super::next_line;
use super::scan::{self, Shape};
use crate::columns::COLUMNS_MAX;
use crate::text::Text;
use crate::{Error, Expected, Kind};

const CANCELLATION_LINES: u64 = 1024;
/// The keys are held in memory.
pub(super) const KEY_BYTES_MAX: usize = 1024;

/// A key, and what its values have in common.
#[derive(Debug, Clone, Default)]
pub(crate) struct Key {
    pub(super) name: String,
    /// One bit for each [`Shape`] other than null.
    shapes: u8,
    pub(super) exceeds_json_column: bool,
}

impl Key {
    pub(super) fn is_mixed(&self) -> bool {
        self.shapes.count_ones() > 1
    }

    /// Whether only JSON text can tell all its values apart.
    pub(super) fn holds_documents(&self) -> bool {
        self.is_mixed() || self.shapes == 1 << Shape::Nested as u8
    }
}

/// Returns the keys in the order of their appearance. Malformed lines are left for the reading of the rows to report.
///
/// For an existing table, it returns only keys that name a column, and stops when all have appeared.
pub(super) fn collect(
    mut text: Text,
    expected: Expected<'_>,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Vec<Key>, Error> {
    let (mut keys, mut fields) = (Vec::<Key>::new(), HashMap::<Vec<u8>, usize>::new());
    let is_new = matches!(expected, Expected::Unknown);
    let mut is_missing: Vec<_> =
        expected.columns().iter().map(|(_, kind)| *kind != Kind::Generated).collect();
    let mut is_done = false;
    while !is_done && let Some(bytes) = next_line(&mut text)? {
        if text.line.is_multiple_of(CANCELLATION_LINES) && is_cancelled() {
            return Err(crate::cancelled());
        }
        let line = if text.damage(bytes).is_none() { &text.unread()[..bytes] } else { &[] };
        for member in scan::members(line).unwrap_or_default() {
            let field = match fields.get(&*member.key) {
                Some(field) => *field,
                None => {
                    let name = String::from_utf8_lossy(&member.key).into_owned();
                    if let Some(column) = expected.position(&name) {
                        is_missing[column] = false;
                        is_done = !is_missing.contains(&true);
                    } else if !is_new {
                        continue;
                    }
                    if keys.len() == COLUMNS_MAX || name.len() > KEY_BYTES_MAX {
                        let limits = format!("{COLUMNS_MAX} different keys of at most {KEY_BYTES_MAX} bytes");
                        return Err(Error::Line(text.line, format!("a file can have at most {limits}")));
                    }
                    fields.insert(member.key.into_owned(), keys.len());
                    keys.push(Key { name, ..Key::default() });
                    keys.len() - 1
                }
            };
            let key = &mut keys[field];
            if is_new && member.shape != Shape::Null {
                key.shapes |= 1 << member.shape as u8;
                let can_change = matches!(member.shape, Shape::Nested | Shape::Number);
                key.exceeds_json_column |=
                    can_change && !key.exceeds_json_column && scan::json_column_alters(member.value);
            }
        }
        text.consume(bytes);
    }
    Ok(keys)
}
