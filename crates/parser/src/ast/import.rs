//! Bulk import.

use super::{Assignment, LoadTarget, ObjectName};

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
