//! Files on the server that statements read and write.

use std::path::{Path, PathBuf};

use tidewater_statement::error::sql_error;
use tidewater_types::{ErrorCode, SqlError};

/// Resolves the path of an existing or new file. Fails with error 1290 unless `allowed`, the value of
/// `secure_file_priv`, permits it.
pub fn statement_file(allowed: &str, path: &str) -> Result<PathBuf, SqlError> {
    let path = Path::new(path);
    if allowed.is_empty() {
        return Ok(path.to_owned());
    }
    if allowed != "NULL"
        && let (Ok(folder), Some(place)) = (Path::new(allowed).canonicalize(), real_place(path))
        && place.starts_with(&folder)
    {
        return Ok(place);
    }
    Err(SqlError::with(ErrorCode::OptionPreventsStatement, &[&"--secure-file-priv"]))
}

/// Where a path leads, all links followed. The file itself need not be there.
fn real_place(path: &Path) -> Option<PathBuf> {
    if let Ok(place) = path.canonicalize() {
        return Some(place);
    }
    let folder = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    Some(folder.canonicalize().ok()?.join(path.file_name()?))
}

/// MySQL's error for a file that cannot be made. It is one of the system library's, with a number of these.
pub(crate) fn cannot_create(path: &Path, error: &std::io::Error) -> SqlError {
    let message = format!(
        "Can't create/write to file '{}' (OS errno {} - {})",
        path.display(),
        error.raw_os_error().unwrap_or(0),
        error.to_string().split(" (os error").next().unwrap_or_default()
    );
    SqlError { code: 1, ..sql_error(ErrorCode::UnknownError, message) }
}
