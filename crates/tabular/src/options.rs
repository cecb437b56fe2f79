//! The options of an import. Their names are TiDB's where it has them.

use std::sync::Arc;

use tidewater_types::TimeZone;

use crate::infer::Override;
use crate::notation::date::DateOrder;
use crate::text::Charset;
use crate::{Error, Layout};

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Delimited text.
    Csv,
    /// Apache Parquet.
    Parquet,
    /// One JSON object in each line.
    JsonLines,
}

impl Format {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Csv => "CSV",
            Self::Parquet => "Parquet",
            Self::JsonLines => "JSON Lines",
        }
    }
}

/// What becomes of a row whose fields are all empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EmptyRows {
    Keep,
    Skip,
}

/// What the user has said about a file. Everything else is detected.
#[derive(Clone, Default)]
pub struct Options {
    /// The zone in which the instants of a Parquet file are shown; UTC if absent.
    pub time_zone: Option<TimeZone>,
    /// Malformed records are returned with the batches instead of ending the reading.
    #[doc(hidden)]
    pub keep_rejected: bool,
    pub(crate) format: Option<Format>,
    pub(crate) charset: Option<Charset>,
    pub(crate) separator: Option<Vec<u8>>,
    pub(crate) quote: Option<Option<u8>>,
    pub(crate) escape: Option<u8>,
    pub(crate) null: Option<Vec<u8>>,
    /// Empty if the file has no comments.
    pub(crate) comment_prefix: Option<Vec<u8>>,
    pub(crate) skip_rows: u64,
    pub(crate) header: Option<bool>,
    pub(crate) decimal_separator: Option<u8>,
    pub(crate) date_order: Option<DateOrder>,
    pub(crate) empty_rows: Option<EmptyRows>,
    pub(crate) overrides: Vec<Override>,
    pub(crate) is_all_text: bool,
    /// What an earlier reading of the whole file has shown.
    pub(crate) settled: Option<Arc<Layout>>,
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
            ("format", "jsonl" | "ndjson" | "json") => self.format = Some(Format::JsonLines),
            ("format", _) => return Err(invalid("csv, jsonl or parquet")),
            ("character_set", label) => {
                self.charset = Some(
                    Charset::named(label).ok_or_else(|| invalid("a name such as utf8mb4, latin1 or gbk"))?,
                )
            }
            ("comment_prefix", text) if text.contains(['\r', '\n']) => {
                return Err(invalid("characters other than line ends"));
            }
            ("comment_prefix", _) => self.comment_prefix = Some(value.into()),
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
            ("empty_rows", "keep") => self.empty_rows = Some(EmptyRows::Keep),
            ("empty_rows", "skip") => self.empty_rows = Some(EmptyRows::Skip),
            ("empty_rows", _) => return Err(invalid("keep or skip")),
            ("column_types", _) => self.overrides.extend(Override::parse_list(value)?),
            ("all_text", "true" | "1") => self.is_all_text = true,
            ("all_text", "false" | "0") => self.is_all_text = false,
            ("all_text", _) => return Err(invalid("true or false")),
            _ => return Err(Error::Option(format!("unknown or unsupported option {name}"))),
        }
        if !matches!(name, "format" | "character_set" | "date_order" | "column_types" | "all_text") {
            self.csv_option = Some(name.to_owned());
        }
        Ok(())
    }

    /// Fails if an option was given that the format would ignore.
    pub(crate) fn check_format(&self, format: Format) -> Result<(), Error> {
        if let Some(name) = self.parquet_option.as_ref().filter(|_| format != Format::Parquet) {
            return Err(Error::Option(format!("{name} applies only to Parquet")));
        }
        let ignored = match (format, self.csv_option.as_deref()) {
            (Format::Csv, _) => None,
            (Format::Parquet, None) => self.charset.map(|_| "character_set"),
            (_, name) => name,
        };
        ignored
            .map_or(Ok(()), |name| Err(Error::Option(format!("{name} does not apply to {}", format.name()))))
    }
}
