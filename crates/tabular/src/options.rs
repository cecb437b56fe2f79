//! The options of an import. Their names are TiDB's where it has them.

use encoding_rs::Encoding;
use tidewater_types::TimeZone;

use crate::Error;
use crate::notation::DateOrder;

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Delimited text.
    Csv,
    /// Apache Parquet.
    Parquet,
}

/// What the user has said about a file. Everything else is detected.
#[derive(Clone, Default)]
pub struct Options {
    /// The zone in which the instants of a Parquet file are shown; UTC if absent.
    pub time_zone: Option<TimeZone>,
    pub(crate) format: Option<Format>,
    pub(crate) encoding: Option<&'static Encoding>,
    pub(crate) separator: Option<Vec<u8>>,
    pub(crate) quote: Option<Option<u8>>,
    pub(crate) escape: Option<u8>,
    pub(crate) null: Option<Vec<u8>>,
    pub(crate) skip_rows: u64,
    pub(crate) header: Option<bool>,
    pub(crate) decimal_separator: Option<u8>,
    pub(crate) date_order: Option<DateOrder>,
    /// One of the given options that only CSV has.
    pub(crate) csv_option: Option<String>,
    #[cfg(feature = "parquet")]
    pub(crate) parquet: crate::parquet_file::parts::Conversion,
    /// One of the given options that only Parquet has.
    pub(crate) parquet_option: Option<String>,
}

impl Options {
    /// Sets an option of the `WITH` clause, or `format`.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        #[cfg(feature = "parquet")]
        if self.parquet.set(name, value)? {
            self.parquet_option = Some(name.to_owned());
            return Ok(());
        }
        let invalid = |expected: &str| {
            Error::Option(format!("invalid value {value:?} for {name}: expected {expected}"))
        };
        let character = || match value.as_bytes() {
            [] => Ok(None),
            [byte] if byte.is_ascii_punctuation() => Ok(Some(*byte)),
            _ => Err(invalid("one punctuation character or ''")),
        };
        match (name, value.to_ascii_lowercase().as_str()) {
            ("format", "csv") => self.format = Some(Format::Csv),
            ("format", "parquet") => self.format = Some(Format::Parquet),
            ("format", _) => return Err(invalid("csv or parquet")),
            ("character_set", label) => {
                self.encoding =
                    Some(encoding(label).ok_or_else(|| invalid("a name such as utf8mb4, latin1 or gbk"))?)
            }
            ("fields_terminated_by", text) if text.is_empty() || text.contains(['\r', '\n']) => {
                return Err(invalid("characters other than line ends"));
            }
            ("fields_terminated_by", _) => self.separator = Some(value.into()),
            ("fields_enclosed_by", _) => self.quote = Some(character()?),
            ("fields_escaped_by", _) => self.escape = character()?,
            ("fields_defined_null_by", _) => self.null = Some(value.into()),
            ("lines_terminated_by", "\n" | "\r\n" | "\r") => {}
            ("lines_terminated_by", _) => return Err(invalid(r"\n, \r\n or \r")),
            ("skip_rows", _) => self.skip_rows = value.parse().map_err(|_| invalid("a number"))?,
            ("header", "true" | "1") => self.header = Some(true),
            ("header", "false" | "0") => self.header = Some(false),
            ("header", _) => return Err(invalid("true or false")),
            ("decimal_separator", "." | ",") => self.decimal_separator = character()?,
            ("decimal_separator", _) => return Err(invalid("'.' or ','")),
            ("date_order", "dmy") => self.date_order = Some(DateOrder::DayFirst),
            ("date_order", "mdy") => self.date_order = Some(DateOrder::MonthFirst),
            ("date_order", _) => return Err(invalid("dmy or mdy")),
            _ => return Err(Error::Option(format!("unknown or unsupported option {name}"))),
        }
        if name != "format" {
            self.csv_option = Some(name.to_owned());
        }
        Ok(())
    }
}

/// Accepts MySQL's names and those of the WHATWG Encoding Standard.
fn encoding(name: &str) -> Option<&'static Encoding> {
    let label = match name {
        "utf8mb4" | "utf8mb3" => "utf-8",
        "utf16" => "utf-16be",
        "utf16le" => "utf-16le",
        "macroman" => "macintosh",
        other => other,
    };
    Encoding::for_label_no_replacement(label.as_bytes())
}
