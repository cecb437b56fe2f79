//! Files on the SQL node, subject to `secure_file_priv`.

use std::fs::{File, Metadata, Permissions};
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tempfile::NamedTempFile;
use tidewater_delimited::statement_file;
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_disk::internal::sync_output_name;
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_exec;
use tidewater_types::SqlError;

use super::{
    FILES_MAX, NewObject, Object, already_exists, cannot_write, changed, not_found, secure_file_priv,
    too_many,
};
use crate::location::Glob;
use crate::{blocking, invalid};

struct LocalFile {
    name: String,
    path: PathBuf,
    version: Version,
}

#[derive(PartialEq)]
struct Version {
    size: u64,
    inode: u64,
    modified: (i64, i64),
}

impl Version {
    fn of(metadata: &Metadata) -> Self {
        Self {
            size: metadata.len(),
            inode: metadata.ino(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
        }
    }
}

pub(super) async fn find(cx: &StatementContext, pattern: &str) -> Result<Vec<Arc<dyn Object>>, SqlError> {
    let allowed = secure_file_priv(cx);
    let Some(glob) = Glob::parse(pattern)? else {
        return Ok(vec![LocalFile::find(&allowed, pattern.to_owned())?]);
    };
    let (pattern, interrupt) = (pattern.to_owned(), cx.interrupt.clone());
    blocking(move || {
        let (mut objects, mut directories) = (Vec::new(), vec![(String::new(), 1)]);
        while let Some((directory, depth)) = directories.pop() {
            interrupt.check().map_err(from_exec)?;
            let name = format!("{}{directory}", glob.base);
            let path = statement_file(&allowed, if name.is_empty() { "." } else { &name })?;
            for entry in path.read_dir().map_err(|error| not_found(&name, error))? {
                let entry = entry.map_err(|error| not_found(&name, error))?;
                let below = format!("{directory}{}", entry.file_name().to_string_lossy());
                if !entry.path().is_dir() {
                    if glob.matches(&below) {
                        objects.push(LocalFile::find(&allowed, format!("{}{below}", glob.base))?);
                    }
                // Links could form a cycle, so only a pattern of limited depth follows them.
                } else if glob.depth.map_or(!entry.path().is_symlink(), |depth_max| depth < depth_max) {
                    directories.push((below + "/", depth + 1));
                }
                if objects.len() > FILES_MAX {
                    return Err(too_many(&pattern));
                }
            }
        }
        Ok(objects)
    })
    .await
}

impl LocalFile {
    fn find(allowed: &str, name: String) -> Result<Arc<dyn Object>, SqlError> {
        let path = statement_file(allowed, &name)?;
        let metadata = path.metadata().map_err(|error| not_found(&name, error))?;
        // Opening a pipe could block forever.
        if !metadata.is_file() {
            return Err(not_found(&name, "not a regular file"));
        }
        Ok(Arc::new(Self { name, path, version: Version::of(&metadata) }))
    }
}

#[async_trait]
impl Object for LocalFile {
    fn name(&self) -> &str {
        &self.name
    }

    fn size(&self) -> u64 {
        self.version.size
    }

    #[cfg(feature = "parquet")]
    fn is_local(&self) -> bool {
        true
    }

    async fn open(&self) -> Result<FileCursor, SqlError> {
        match self.path.metadata() {
            Ok(metadata) if Version::of(&metadata) != self.version => Err(changed(&self.name)),
            _ => File::open(&self.path).map(FileCursor::plain).map_err(|error| not_found(&self.name, error)),
        }
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, SqlError> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.open()
            .await?
            .read_exact_at(&mut bytes, range.start)
            .map_err(|error| invalid(&self.name, error))?;
        Ok(bytes.into())
    }
}

struct NewFile {
    name: String,
    path: PathBuf,
    file: NamedTempFile,
    cursor: FileCursor,
}

pub(super) fn create(cx: &StatementContext, name: &str) -> Result<Box<dyn NewObject>, SqlError> {
    let path = Path::new(".").join(statement_file(&secure_file_priv(cx), name)?);
    let Some(directory) = path.parent().filter(|_| path.symlink_metadata().is_err()) else {
        return Err(already_exists(name));
    };
    // MySQL gives its files this mode.
    let file = tempfile::Builder::new().permissions(Permissions::from_mode(0o640)).tempfile_in(directory);
    let file = file.map_err(|error| cannot_write(name, error.kind()))?;
    let cursor = FileCursor::plain(file.as_file().try_clone().map_err(|error| cannot_write(name, error))?);
    Ok(Box::new(NewFile { name: name.to_owned(), path, file, cursor }))
}

#[async_trait]
impl NewObject for NewFile {
    fn name(&self) -> &str {
        &self.name
    }

    fn file(&self) -> &FileCursor {
        &self.cursor
    }

    fn quota(&self) -> u64 {
        u64::MAX
    }

    async fn publish(self: Box<Self>) -> Result<(), SqlError> {
        let Self { name, path, file, .. } = *self;
        blocking(move || {
            file.as_file().sync_all().map_err(|error| cannot_write(&name, error))?;
            file.persist_noclobber(&path).map_err(|failed| match failed.error.kind() {
                ErrorKind::AlreadyExists => already_exists(&name),
                _ => cannot_write(&name, failed.error),
            })?;
            sync_output_name(&path).map_err(|error| cannot_write(&name, error))
        })
        .await
    }
}
