//! Validation of table options and comments.

use tidewater_parser::ast::TableOption;
use tidewater_types::{Charset, ErrorCode, SqlError, SqlMode};

use super::{DefineContext, refuse};
use crate::error::DdlError;

const TABLE_COMMENT_CHARS_MAX: usize = 2048;
/// The limit for columns, indexes and partitions.
const COMMENT_CHARS_MAX: usize = 1024;

/// Engines that appear in dumps of MySQL, MariaDB and their forks. All of them get the same storage here.
const ENGINES: &[&str] = &[
    "archive",
    "aria",
    "blackhole",
    "columnstore",
    "connect",
    "csv",
    "example",
    "federated",
    "heap",
    "innobase",
    "innodb",
    "maria",
    "memory",
    "merge",
    "mrg_myisam",
    "mroonga",
    "myisam",
    "ndb",
    "ndbcluster",
    "rocksdb",
    "myrocks",
    "s3",
    "spider",
    "tokudb",
];

/// Returns the error in strict mode, and reports it as a warning otherwise.
pub(super) fn fail_if_strict(ctx: &DefineContext<'_>, error: SqlError) -> Result<(), DdlError> {
    if ctx.convert.strict {
        return Err(DdlError::Rejected(error));
    }
    ctx.convert.warnings.push(error.into());
    Ok(())
}

/// The comment to store for the object `name`. `too_long` is the error for its kind of object.
pub(super) fn fit_comment(
    ctx: &DefineContext<'_>,
    too_long: ErrorCode,
    name: &str,
    comment: &str,
) -> Result<String, DdlError> {
    let limit =
        if too_long == ErrorCode::TooLongTableComment { TABLE_COMMENT_CHARS_MAX } else { COMMENT_CHARS_MAX };
    if comment.chars().count() > limit {
        fail_if_strict(ctx, SqlError::with(too_long, &[&name, &limit]))?;
    }
    Ok(comment.chars().take(limit).collect())
}

pub(crate) fn table_comment(ctx: &DefineContext<'_>, table: &str, comment: &str) -> Result<String, DdlError> {
    fit_comment(ctx, ErrorCode::TooLongTableComment, table, comment)
}

/// Rejects unknown and contradictory values.
pub(crate) fn check_options(
    ctx: &DefineContext<'_>,
    table: &str,
    options: &[TableOption],
) -> Result<(), DdlError> {
    let is_one_of = |value: &str, words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
    let substituted = || SqlError::with(ErrorCode::WarnUsingOtherHandler, &[&"InnoDB", &table]);
    for option in options {
        match option {
            TableOption::Engine(name) if !is_one_of(name, ENGINES) => {
                let error = SqlError::with(ErrorCode::UnknownStorageEngine, &[name]);
                if ctx.convert.sql_mode.contains(SqlMode::NO_ENGINE_SUBSTITUTION) {
                    return Err(DdlError::Rejected(error));
                }
                ctx.convert.warnings.push(error.into());
                ctx.convert.warnings.push(substituted().into());
            }
            // Not an error under NO_ENGINE_SUBSTITUTION, because MySQL has these engines and their dumps must load.
            TableOption::Engine(name) if !is_one_of(name, &["innodb", "innobase"]) => {
                ctx.convert.warnings.push(substituted().into());
            }
            TableOption::Other { name, value }
                if name == "encryption" && !is_one_of(value, &["", "y", "n"]) =>
            {
                return Err(refuse(ErrorCode::InvalidEncryptionOption, &[]));
            }
            TableOption::Other { name, value }
                if name == "compression" && !is_one_of(value, &["", "none", "zlib", "lz4"]) =>
            {
                return Err(refuse(ErrorCode::IllegalHa, &[&table]));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns error 1302 if the CHARACTER SET clauses of one statement name different character sets.
pub fn check_same_charset<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<(), DdlError> {
    let mut charsets = names.into_iter().filter_map(Charset::from_name);
    let Some(first) = charsets.next() else { return Ok(()) };
    let Some(other) = charsets.find(|other| *other != first) else { return Ok(()) };
    let clause = "CHARACTER SET ";
    Err(refuse(ErrorCode::ConflictingDeclarations, &[&clause, &first.name(), &clause, &other.name()]))
}

/// The values of the CHARACTER SET options.
pub(crate) fn charsets(options: &[TableOption]) -> impl Iterator<Item = &str> {
    options.iter().filter_map(|option| match option {
        TableOption::Charset(name) => Some(name.as_str()),
        _ => None,
    })
}
