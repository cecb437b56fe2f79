//! Files on the SQL node and in object storage.

mod local;
#[cfg(feature = "s3")]
mod s3;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_statement::StatementContext;
use tidewater_statement::error::unsupported;
use tidewater_types::{ErrorCode, SqlError};

use crate::location::is_url;

/// The most files that one pattern can select.
const FILES_MAX: usize = 100_000;

/// One version of a file. Reads fail once it has been replaced or changed.
#[async_trait]
pub(crate) trait Object: Send + Sync {
    /// The name for messages. It has no credentials.
    fn name(&self) -> &str;

    fn size(&self) -> u64;

    /// Whether [`Self::open`] is cheap.
    #[cfg(feature = "parquet")]
    fn is_local(&self) -> bool;

    /// Opens the file, or a temporary copy of it, with a position of its own.
    async fn open(&self) -> Result<FileCursor, SqlError>;

    async fn read(&self, range: Range<u64>) -> Result<Bytes, SqlError>;
}

/// A file that does not exist yet.
#[async_trait]
pub(crate) trait NewObject: Send {
    fn name(&self) -> &str;

    /// The temporary file that receives the contents.
    fn file(&self) -> &FileCursor;

    /// The most bytes that the temporary file may take.
    fn quota(&self) -> u64;

    /// Makes the contents durable and visible, unless the name has been taken.
    async fn publish(self: Box<Self>) -> Result<(), SqlError>;
}

/// Returns the files that a path or pattern selects, at least one, in the order of their names.
pub(crate) async fn find(cx: &StatementContext, path: &str) -> Result<Vec<Arc<dyn Object>>, SqlError> {
    let mut objects = match path {
        #[cfg(feature = "s3")]
        _ if path.starts_with("s3://") => s3::find(cx, path).await?,
        _ if is_url(path) => return Err(unsupported("this kind of URL")),
        _ => local::find(cx, path).await?,
    };
    objects.sort_by(|one, other| one.name().cmp(other.name()));
    let name = path.split('?').next().unwrap_or_default();
    if objects.is_empty() { Err(not_found(name, "no file matches")) } else { Ok(objects) }
}

pub(crate) async fn create(cx: &StatementContext, path: &str) -> Result<Box<dyn NewObject>, SqlError> {
    match path {
        #[cfg(feature = "s3")]
        _ if path.starts_with("s3://") => s3::create(cx, path).await,
        _ if is_url(path) => Err(unsupported("this kind of URL")),
        _ => local::create(cx, path),
    }
}

fn secure_file_priv(cx: &StatementContext) -> String {
    cx.services.global_variable("secure_file_priv").unwrap_or_default()
}

fn not_found(name: &str, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::FileNotFound, format!("Can't find file '{name}' ({reason})"))
}

fn already_exists(name: &str) -> SqlError {
    SqlError::with(ErrorCode::FileExistsError, &[&name])
}

fn too_many(pattern: &str) -> SqlError {
    crate::invalid(pattern, format_args!("more than {FILES_MAX} files match"))
}

fn changed(name: &str) -> SqlError {
    crate::invalid(name, "the file has changed since the statement began")
}

pub(crate) fn cannot_write(name: &str, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::ErrorOnWrite, format!("Error writing file '{name}' ({reason})"))
}
