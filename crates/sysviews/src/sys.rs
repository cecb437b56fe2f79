//! MySQL's `sys` schema. One definition yields both a view for reading and its `x$` form with raw values.

pub(crate) mod functions;
mod schema;
mod sessions;
mod statements;

use tidewater_types::FieldType;

use crate::view::View;
use crate::{Column, SYS};

struct Definition {
    name: &'static str,
    /// Groups of columns, so that views can share them.
    columns: &'static [Items],
    /// The parts of the query after `FROM`.
    from: &'static [&'static str],
}

/// The name, kind and expression of columns. A figure that is not recorded is `NULL`.
type Items = &'static [(&'static str, Kind, &'static str)];

#[derive(Clone, Copy)]
enum Kind {
    Text,
    Count,
    Ratio,
    Timestamp,
    /// A TIME.
    Age,
    /// Picoseconds, formatted with a unit.
    Latency,
    /// Formatted with a unit.
    Bytes,
    /// Shortened to 64 characters.
    Statement,
}

pub(crate) fn views() -> Vec<View> {
    let mut views = Vec::new();
    for definition in [statements::VIEWS, schema::VIEWS, sessions::VIEWS].into_iter().flatten() {
        let [formatted, raw] = [("", Kind::formatted as Form), ("x$", Kind::raw)].map(|(prefix, form)| {
            let columns = definition.columns.iter().copied().flatten().map(|(name, kind, value)| {
                let (field_type, value) = form(*kind, value);
                (*name, field_type, value)
            });
            let name = [prefix, definition.name].concat();
            View { schema: SYS, name, columns: columns.collect(), from: definition.from.join(" ") }
        });
        views.extend((raw.columns != formatted.columns).then_some(raw));
        views.push(formatted);
    }
    views
}

/// Returns the type and the expression of a column.
type Form = fn(Kind, &str) -> (FieldType, String);

impl Kind {
    fn raw(self, value: &str) -> (FieldType, String) {
        match self {
            Self::Text | Self::Statement => (Column::Long.field_type(), value.to_owned()),
            Self::Count | Self::Latency | Self::Bytes => {
                (FieldType::uint(), format!("CAST({value} AS UNSIGNED)"))
            }
            Self::Ratio => (FieldType::decimal(27, 4), format!("CAST({value} AS DECIMAL(27, 4))")),
            Self::Timestamp => (FieldType::datetime(6), value.to_owned()),
            Self::Age => (FieldType::duration(0), value.to_owned()),
        }
    }

    fn formatted(self, value: &str) -> (FieldType, String) {
        let text = match self {
            Self::Latency => format!("FORMAT_PICO_TIME({value})"),
            Self::Bytes => format!("FORMAT_BYTES({value})"),
            Self::Statement => {
                let short = format!("CONCAT(LEFT({value}, 30), ' ... ', RIGHT({value}, 30))");
                format!("REPLACE(IF(CHAR_LENGTH({value}) > 64, {short}, {value}), '\\n', ' ')")
            }
            _ => return self.raw(value),
        };
        Self::Text.raw(&text)
    }
}
