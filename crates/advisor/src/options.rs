//! The options of `RECOMMEND INDEX RUN`, with TiDB's names and defaults.

use std::time::Duration;

use tidewater_statement::{ResultTable, text};
use tidewater_types::{ErrorCode, SqlError};

const TIMEOUT_SECS_MAX: u64 = 3600;

/// The limits of a search.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The number of indexes to recommend.
    pub indexes_max: usize,
    /// The number of columns in one index.
    pub columns_max: usize,
    /// The number of statements to consider.
    pub queries_max: usize,
    /// After this time, the best result so far is returned.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { indexes_max: 5, columns_max: 3, queries_max: 1000, timeout: Duration::from_secs(30) }
    }
}

impl Options {
    pub(crate) fn parse(given: &[(String, String)]) -> Result<Self, SqlError> {
        let mut options = Self::default();
        for (name, value) in given {
            let invalid = |expected: &str| {
                let message = format!("Invalid RECOMMEND option {name} = '{value}': expected {expected}");
                SqlError::new(ErrorCode::WrongArguments, message)
            };
            let count = |max: usize| {
                let count = value.parse().ok().filter(|count| (1..=max).contains(count));
                count.ok_or_else(|| invalid(&format!("an integer from 1 to {max}")))
            };
            match name.as_str() {
                "max_num_index" => options.indexes_max = count(1000)?,
                "max_index_columns" => options.columns_max = count(16)?,
                "max_num_query" => options.queries_max = count(10_000)?,
                "timeout" => {
                    let secs = tidewater_sysvars::duration_secs(value)
                        .filter(|secs| (1..=TIMEOUT_SECS_MAX).contains(secs));
                    options.timeout =
                        Duration::from_secs(secs.ok_or_else(|| invalid("a duration from '1s' to '1h'"))?);
                }
                _ => return Err(invalid("max_num_index, max_index_columns, max_num_query or timeout")),
            }
        }
        Ok(options)
    }

    /// `RECOMMEND INDEX SHOW OPTION`.
    pub(crate) fn table(&self) -> ResultTable {
        let rows = [
            ["max_num_index", &self.indexes_max.to_string(), "Maximum number of recommended indexes"],
            ["max_index_columns", &self.columns_max.to_string(), "Maximum number of columns per index"],
            ["max_num_query", &self.queries_max.to_string(), "Maximum number of statements considered"],
            ["timeout", &format!("{:?}", self.timeout), "Time limit of the search"],
        ];
        ResultTable::of_text(&["option", "value", "description"], rows.map(|row| row.map(text).into()).into())
    }
}
