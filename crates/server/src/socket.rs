//! The Unix socket for local clients.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tokio::net::{UnixListener, UnixSocket, UnixStream};

use crate::ServerError;

/// The system reduces this to its own limit.
const BACKLOG: u32 = 65_535;

/// A listening Unix socket. Dropping it removes the file.
pub struct SocketFile {
    pub(crate) listener: UnixListener,
    pub(crate) path: PathBuf,
    inode: u64,
}

impl SocketFile {
    /// Creates the socket, replacing one that a killed server left behind. As in MySQL, every local user who can reach
    /// the file may connect, and must then log in.
    pub async fn bind(path: &Path) -> Result<Self, ServerError> {
        Self::bind_with_mode(path, 0o777).await
    }

    pub(crate) async fn bind_with_mode(path: &Path, mode: u32) -> Result<Self, ServerError> {
        Self::create(path, mode)
            .await
            .map_err(|source| ServerError::Bind { address: path.display().to_string(), source })
    }

    async fn create(path: &Path, mode: u32) -> io::Result<Self> {
        if let Ok(existing) = path.symlink_metadata() {
            if !existing.file_type().is_socket() {
                return Err(io::Error::new(ErrorKind::AlreadyExists, "the file exists and is not a socket"));
            }
            if UnixStream::connect(path)
                .await
                .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
            {
                fs::remove_file(path)?;
            }
        }
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        // No client can connect before the socket listens, regardless of the umask.
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        let listener = socket.listen(BACKLOG)?;
        Ok(Self { listener, path: std::path::absolute(path)?, inode: path.symlink_metadata()?.ino() })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Another server may have taken the path since.
        if self.path.symlink_metadata().is_ok_and(|file| file.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}
