//! Functions that make rows: of each row of their input none, one or many.

use std::fmt;
use std::sync::Arc;

use tidewater_types::{Datum, FieldType};

use crate::context::EvalContext;
use crate::error::ExprError;
use crate::json_table::JsonTable;

/// A function that makes rows.
#[derive(Debug, Clone)]
pub enum TableFunction {
    /// As many rows without columns as the argument says: EXCEPT ALL and INTERSECT ALL.
    Repeat,
    /// The same rows each time, of these types: long lists of constants. There are no arguments.
    Rows(Arc<[Vec<Datum>]>, Vec<FieldType>),
    /// JSON_TABLE: the argument is the document.
    JsonTable(Arc<JsonTable>),
    /// One row with the result of a stored function, which only a session can compute. The first argument is 1 for the
    /// rows that need the call, and the others get NULL.
    Stored(Arc<StoredFunction>),
}

/// A function of CREATE FUNCTION.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredFunction {
    /// The name of its database.
    pub database: String,
    /// Its own.
    pub name: String,
    /// The type of its result.
    pub field_type: FieldType,
    /// If the name is that of a sequence: what is asked of it.
    pub of_sequence: Option<SequenceCall>,
    /// The id of the innermost view with SQL SECURITY DEFINER through which it is called.
    pub through: Option<i64>,
}

impl TableFunction {
    /// The types of its columns.
    pub fn columns(&self) -> Vec<FieldType> {
        match self {
            Self::Repeat => Vec::new(),
            Self::Rows(_, types) => types.clone(),
            Self::JsonTable(table) => table.field_types(),
            Self::Stored(function) => vec![function.field_type.clone()],
        }
    }

    /// How many rows are expected of each input row.
    pub fn expected_rows(&self) -> f64 {
        match self {
            Self::Repeat | Self::Stored(_) => 1.0,
            Self::Rows(rows, _) => rows.len() as f64,
            Self::JsonTable(_) => 10.0,
        }
    }

    /// The rows for these arguments.
    pub fn rows(&self, args: &[Datum], ctx: &EvalContext) -> Result<Vec<Vec<Datum>>, ExprError> {
        match (self, args) {
            (Self::Repeat, [Datum::Int(times)]) => Ok(vec![Vec::new(); usize::try_from(*times).unwrap_or(0)]),
            (Self::Repeat, _) => Ok(Vec::new()),
            (Self::Stored(_), _) => Err(ExprError::Malformed { what: "a stored function without a session" }),
            (Self::Rows(rows, _), _) => Ok(rows.to_vec()),
            (Self::JsonTable(table), [document]) => table.rows(document, ctx),
            (Self::JsonTable(_), _) => Err(ExprError::Malformed { what: "arguments of json_table" }),
        }
    }
}

/// As EXPLAIN shows it.
impl fmt::Display for TableFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Repeat => "repeat",
            Self::Rows(..) => "rows",
            Self::Stored(function) => &function.name,
            Self::JsonTable(_) => "json_table",
        })
    }
}

/// What a statement may ask of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCall {
    /// NEXTVAL.
    Next,
    /// LASTVAL.
    Last,
    /// SETVAL.
    Set,
    /// The first value that no node has reserved.
    Unreserved,
}
