//! Files as the sources and results of queries.

use super::Statement;

/// The virtual database whose tables are files. The name of such a table is the file's location, and
/// `FROM 'orders.csv'` is short for ``FROM tidewater_files.`orders.csv` ``.
#[doc(hidden)]
pub const FILE_DATABASE: &str = "tidewater_files";

/// `SELECT ... INTO OUTFILE 'file' FORMAT name [WITH option [= value], ...]`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Export {
    /// The query, with its `INTO OUTFILE` clause.
    pub query: Statement,
    /// The format, in lower case.
    pub format: String,
    /// The options, with their names in lower case.
    pub options: Vec<(String, String)>,
}
