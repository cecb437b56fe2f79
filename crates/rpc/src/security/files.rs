//! Reads certificates and keys, and notices when their files change.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use tidewater_disk::internal::encryption;

use super::{SecurityError, provider};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// A value that is loaded from `N` files, and loaded again when one of them has changed.
pub(super) struct Watched<T, const N: usize> {
    paths: [PathBuf; N],
    load: fn(&[PathBuf; N]) -> Result<T, SecurityError>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// The hash of the files before `value` was loaded. Modification times are too coarse to rely on.
    hash: u64,
    /// The last error that was logged.
    error: Option<String>,
}

impl<T, const N: usize> Watched<T, N> {
    pub fn load(
        paths: [PathBuf; N],
        load: fn(&[PathBuf; N]) -> Result<T, SecurityError>,
    ) -> Result<Self, SecurityError> {
        let state = State { hash: hash(&paths)?, value: Arc::new(load(&paths)?), error: None };
        Ok(Self { paths, load, state: Mutex::new(state) })
    }

    /// Loads the files if they have changed. After an error the previous value stays in use.
    pub fn reload(&self) -> Result<(), SecurityError> {
        let mut state = self.state.lock();
        let hash = hash(&self.paths)?;
        if hash != state.hash {
            *state = State { value: Arc::new((self.load)(&self.paths)?), hash, error: None };
            tracing::info!(files = ?self.paths, "reloaded TLS certificates");
        }
        Ok(())
    }

    /// The newest value that could be loaded.
    pub fn current(&self) -> Arc<T> {
        let error = self.reload().err().map(|error| error.to_string());
        let mut state = self.state.lock();
        if let Some(error) = error.as_ref().filter(|_| error != state.error) {
            tracing::warn!(%error, "cannot reload TLS certificates; the previous ones stay in use");
        }
        state.error = error;
        Arc::clone(&state.value)
    }
}

fn hash(paths: &[PathBuf]) -> Result<u64, SecurityError> {
    let mut hasher = DefaultHasher::new();
    for path in paths {
        read(path)?.hash(&mut hasher);
    }
    Ok(hasher.finish())
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, SecurityError> {
    let mut bytes = Vec::new();
    let length = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|source| unreadable(path, source))?;
    match length as u64 == FILE_BYTES_MAX {
        true => Err(unusable(path, &"the file is too large")),
        false => Ok(bytes),
    }
}

/// A key in an encrypted data directory is encrypted too.
pub(super) fn read_key(path: &Path) -> Result<Vec<u8>, SecurityError> {
    encryption::read(path).map_err(|source| unreadable(path, source))
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    match found.map_err(|error| unusable(path, &error))? {
        found if found.is_empty() => Err(unusable(path, &"it contains no PEM certificate")),
        found => Ok(found),
    }
}

/// Reads a certificate chain and its private key, and checks that they belong together.
pub(super) fn certified_key(chain: &Path, key: &Path) -> Result<Arc<CertifiedKey>, SecurityError> {
    // The parser's errors can quote the file, which is secret.
    let private = PrivateKeyDer::from_pem_slice(&read_key(key)?)
        .map_err(|_| unusable(key, &"it contains no valid PEM private key"))?;
    match CertifiedKey::from_der(certificates(chain)?, private, &provider()) {
        Ok(certified) => Ok(Arc::new(certified)),
        Err(rustls::Error::InconsistentKeys(_)) => Err(unusable(
            chain,
            &format!("the certificate does not match the private key in {}", key.display()),
        )),
        Err(error) => Err(unusable(chain, &error)),
    }
}

pub(super) fn unusable(path: &Path, error: &dyn std::fmt::Display) -> SecurityError {
    SecurityError::Unusable { path: path.to_owned(), reason: error.to_string() }
}

fn unreadable(path: &Path, source: io::Error) -> SecurityError {
    SecurityError::Read { path: path.to_owned(), source }
}
