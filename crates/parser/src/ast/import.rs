//! Bulk import.

use super::{Assignment, Expr, LoadTarget, ObjectName};

/// `IMPORT INTO table [(target, ...)] [SET ...] FROM [LOCAL] 'path' [FORMAT 'name'] [WITH option [= value], ...]`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Import {
    /// The table to fill.
    pub table: ObjectName,
    /// The column or variable for each field; empty if there is no list.
    pub columns: Vec<LoadTarget>,
    /// The `SET` clause.
    pub assignments: Vec<Assignment>,
    /// The client sends the file.
    pub local: bool,
    /// The file, or a pattern for several.
    pub path: String,
    /// The format, in lower case.
    pub format: Option<String>,
    /// Names in lower case, and values. An option without a value has `true`.
    pub options: Vec<(String, String)>,
}

impl Import {
    /// Whether the option `preview` is on, so that the statement writes nothing.
    pub fn is_preview(&self) -> bool {
        let option = self.options.iter().rfind(|(name, _)| name == "preview");
        option.is_some_and(|(_, value)| value == "1" || value.eq_ignore_ascii_case("true"))
    }
}

/// `SHOW IMPORT ...`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ShowImport {
    /// `JOBS [WHERE condition]`.
    Jobs(Option<Box<Expr>>),
    /// `JOB id`.
    Job(u64),
    /// `PREVIEW`: the result of the session's last import, if that was a preview.
    Preview,
    /// `ERRORS`: the rows that the session's last import rejected.
    Errors,
}
