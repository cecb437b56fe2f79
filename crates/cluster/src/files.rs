//! Access to the files of a node's directory.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tidewater_disk::internal::encryption;
use tidewater_disk::{create_private_directory, create_private_file};

pub(crate) const NODE_FILE: &str = "node.json";
pub(crate) const TLS_DIRECTORY: &str = "tls";
pub(crate) const NODE_KEY: &str = "tls/node.key";
pub(crate) const NODE_CERTIFICATE: &str = "tls/node.pem";
pub(crate) const AUTHORITIES: &str = "tls/ca.pem";
/// Exists only on PD members.
pub(crate) const AUTHORITY_KEY: &str = "tls/authority.key";
pub(crate) const PD_DIRECTORY: &str = "pd";

/// A directory whose files are replaced atomically and durably. Names are relative to [`Self::root`].
pub(crate) trait Files: Send + Sync {
    fn root(&self) -> &Path;
    fn is_encrypted(&self) -> io::Result<bool>;
    fn exists(&self, name: &str) -> io::Result<bool>;
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
}

pub(crate) struct DiskFiles(pub(crate) PathBuf);

impl DiskFiles {
    /// An unfinished first start may have left its key before the operator added an encryption key.
    pub(crate) fn encrypt_leftover_key(&self) -> io::Result<()> {
        if self.exists(NODE_FILE)? || !self.exists(NODE_KEY)? || !self.is_encrypted()? {
            return Ok(());
        }
        let path = self.0.join(NODE_KEY);
        let bytes = std::fs::read(&path).map_err(|error| at(&path, &error))?;
        if encryption::is_encrypted(&bytes) { Ok(()) } else { self.write(NODE_KEY, &bytes) }
    }
}

/// Certificates are public, and other programs read them, so they are never encrypted.
fn is_public(name: &str) -> bool {
    name.ends_with(".pem")
}

impl Files for DiskFiles {
    fn root(&self) -> &Path {
        &self.0
    }

    fn is_encrypted(&self) -> io::Result<bool> {
        Ok(encryption::keyring(&self.0)?.is_some())
    }

    fn exists(&self, name: &str) -> io::Result<bool> {
        let path = self.0.join(name);
        path.try_exists().map_err(|error| at(&path, &error))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let path = self.0.join(name);
        match is_public(name) {
            true => std::fs::read(&path).map_err(|error| at(&path, &error)),
            false => encryption::read(&path),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (path, tls) = (self.0.join(name), self.0.join(TLS_DIRECTORY));
        create_private_directory(&tls)?;
        if !is_public(name) {
            return encryption::write_atomically(&path, bytes);
        }
        let draft = path.with_extension("new");
        let written = create_private_file(&draft).and_then(|mut file| {
            file.write_all(bytes)?;
            file.sync_all()?;
            std::fs::rename(&draft, &path)?;
            std::fs::File::open(&tls)?.sync_all()
        });
        written.map_err(|error| at(&path, &error))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        std::fs::remove_file(&path).map_err(|error| at(&path, &error))
    }
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
