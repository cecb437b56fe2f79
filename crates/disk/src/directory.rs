//! Creating, listing and locking data directories.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// An exclusive lock on a directory itself. Unlike a lock file, it cannot be removed while it is held.
#[derive(Debug)]
pub struct DirectoryLock(File);

impl DirectoryLock {
    /// Locks an existing directory. Fails with [`io::ErrorKind::WouldBlock`] if it is already locked.
    pub fn acquire(path: &Path) -> io::Result<Self> {
        let directory = File::open(path).map_err(at(path))?;
        match directory.try_lock() {
            Ok(()) => Ok(Self(directory)),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::WouldBlock,
                format!(
                    "{} is in use by another process; stop the server that runs there (do not remove LOCK files)",
                    path.display()
                ),
            )),
            Err(TryLockError::Error(error)) => Err(at(path)(error)),
        }
    }

    /// Like [`Self::acquire`], but returns `None` if the directory does not exist.
    pub fn acquire_if_exists(path: &Path) -> io::Result<Option<Self>> {
        if_exists(Self::acquire(path))
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process between fork and exec shares the descriptor.
        let _ = self.0.unlock();
    }
}

/// Creates a directory and its missing ancestors with mode 0700, and syncs each new entry in its parent.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<_> = path.ancestors().take_while(|ancestor| !ancestor.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(at(&path))?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Creates or truncates a file. A new file has mode 0600.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Removes the access of "others" from an existing directory. Group access is the operator's choice and is kept.
pub fn restrict_directory(path: &Path) {
    const OTHERS: u32 = 0o007;
    // Marks directories such as /tmp that are meant to be shared.
    const STICKY: u32 = 0o1000;
    let restricted = fs::metadata(path).and_then(|metadata| match metadata.permissions().mode() {
        mode if mode & OTHERS == 0 || mode & STICKY != 0 => Ok(()),
        mode => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)),
    });
    if let Err(error) = restricted {
        tracing::warn!(%error, directory = %path.display(), "the directory remains accessible to other users");
    }
}

/// The files of a directory that have the given extension, in name order. A missing directory has none.
pub fn files_with_extension(directory: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let entries = if_exists(fs::read_dir(directory)).map_err(at(directory))?.into_iter().flatten();
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    files.sort();
    Ok(files)
}

pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match std::path::absolute(path)?.parent() {
        Some(parent) => File::open(parent).and_then(|parent| parent.sync_all()).map_err(at(parent)),
        None => Ok(()),
    }
}

/// Makes the name of a file that a user has asked for durable. That is left out if its directory is not readable, or
/// if the file system cannot sync directories.
pub fn sync_output_name(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match sync_parent(path) {
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => Ok(()),
        result => result,
    }
}

pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Adds the path to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

pub(crate) fn damaged(path: &Path, problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} {problem}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_closed_to_other_users() {
        let root = tempfile::tempdir().unwrap();
        let mode = |name: &str| fs::metadata(root.path().join(name)).unwrap().permissions().mode() & 0o7777;
        create_private_directory(&root.path().join("a/b")).unwrap();
        assert_eq!([mode("a"), mode("a/b")], [0o700; 2]);
        for (before, after) in [(0o755, 0o750), (0o1777, 0o1777)] {
            fs::set_permissions(root.path().join("a"), Permissions::from_mode(before)).unwrap();
            restrict_directory(&root.path().join("a"));
            assert_eq!(mode("a"), after);
        }
    }

    #[test]
    fn a_lock_has_one_holder_and_creates_no_file() {
        let root = tempfile::tempdir().unwrap();
        let first = DirectoryLock::acquire(root.path()).unwrap();
        assert_eq!(DirectoryLock::acquire(root.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
        drop(first);
        DirectoryLock::acquire(root.path()).unwrap();
    }
}
