//! Matches the fields of a file with the columns of a table.

use tidewater_types::{FieldType, TypeCode};

use crate::Error;

/// MySQL's limit on columns.
pub(crate) const COLUMNS_MAX: usize = 4096;

/// The names and kinds of the columns for which a file is read.
#[derive(Debug, Clone, Copy)]
pub enum Expected<'a> {
    /// The table does not exist yet.
    Unknown,
    /// A header selects among the columns. Without one, the file has all of them in order.
    ByName(&'a [(String, Kind)]),
    /// The file has these columns in order, whatever its header says.
    ByPosition(&'a [(String, Kind)]),
}

/// What a column accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Any text, unchanged.
    Text,
    /// Bytes, which CSV can spell as `\x` and hexadecimal digits.
    Binary,
    /// An integer, `true` or `false`.
    Integer,
    /// Any number.
    Number,
    /// A date with an optional time.
    Date,
    /// A time.
    Time,
    /// Text that cannot be empty, such as an ENUM.
    Structured,
    /// The column is computed, so a file may omit it.
    Generated,
    /// An integer, or a word such as `t` or `no`.
    Boolean,
    /// A JSON document.
    Json,
}

impl Kind {
    /// Returns the kind of a stored column.
    pub fn of(field_type: &FieldType) -> Self {
        match field_type.code {
            TypeCode::Bit | TypeCode::Tiny if field_type.length == 1 => Self::Boolean,
            TypeCode::Bit | TypeCode::Year => Self::Integer,
            TypeCode::Float | TypeCode::Double | TypeCode::NewDecimal => Self::Number,
            TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp => Self::Date,
            TypeCode::Duration => Self::Time,
            TypeCode::Json => Self::Json,
            TypeCode::Enum if field_type.enum_index(b"").is_none() => Self::Structured,
            TypeCode::Enum | TypeCode::Set => Self::Text,
            TypeCode::Geometry => Self::Binary,
            _ if field_type.is_integer() => Self::Integer,
            _ if field_type.is_binary_string() || field_type.is_vector() => Self::Binary,
            _ => Self::Text,
        }
    }
}

impl<'a> Expected<'a> {
    pub(crate) fn columns(self) -> &'a [(String, Kind)] {
        match self {
            Self::Unknown => &[],
            Self::ByName(columns) | Self::ByPosition(columns) => columns,
        }
    }

    /// Finds a column. `Order ID` matches `order_id`, unless it also matches another column.
    pub(crate) fn position(self, name: &str) -> Option<usize> {
        fn key(name: &str) -> impl Iterator<Item = char> {
            name.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase)
        }
        let names = || self.columns().iter().map(|(own, _)| own).enumerate();
        let mut similar = names().filter(|(_, own)| key(own).eq(key(name)) && key(name).next().is_some());
        let exact = names().find(|(_, own)| own.eq_ignore_ascii_case(name.trim()));
        exact.or_else(|| similar.next().filter(|_| similar.next().is_none())).map(|(index, _)| index)
    }

    /// Returns the column of each field. A field without a name has none.
    pub(crate) fn targets(
        self,
        header: Option<&[String]>,
        width: usize,
    ) -> Result<Vec<Option<usize>>, Error> {
        let columns = self.columns();
        let stored = || (0..columns.len()).filter(|index| columns[*index].1 != Kind::Generated);
        let names = match (self, header) {
            (Self::ByName(_) | Self::Unknown, Some(names)) => names,
            (Self::ByName(_), None) if width == stored().count() => return Ok(stored().map(Some).collect()),
            _ => return Ok((0..columns.len()).map(Some).collect()),
        };
        let mut targets = Vec::new();
        for name in names {
            let target = match self {
                _ if name.is_empty() => None,
                Self::Unknown => Some(targets.iter().flatten().count()),
                _ => Some(self.position(name).ok_or_else(|| {
                    Error::File(format!(
                        "the table has no column '{name:.64}'; give a column list with @variables for the fields to \
                         skip, or set header = false if this is data"
                    ))
                })?),
            };
            if target.is_some() && targets.contains(&target) {
                return Err(Error::File(format!("the header names column '{name}' twice")));
            }
            targets.push(target);
        }
        Ok(targets)
    }
}
