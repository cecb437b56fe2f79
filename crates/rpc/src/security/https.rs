//! The certificate of a status port.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;

use super::{SecurityError, server_config};

/// A certificate with which a status port serves HTTPS to clients that have no certificate of their own.
#[derive(Clone)]
pub struct HttpsCertificate {
    pub(crate) config: Arc<ServerConfig>,
    files: Arc<Files>,
}

// Keeps `RpcServer` unwind safe, as it was released. The certificate is only replaced as a whole.
impl std::panic::UnwindSafe for HttpsCertificate {}
impl std::panic::RefUnwindSafe for HttpsCertificate {}

impl HttpsCertificate {
    /// Reads a certificate chain and its private key from PEM files.
    pub fn load(chain: &Path, key: &Path) -> Result<Self, SecurityError> {
        let mut config = read(chain, key)?;
        let current = RwLock::new(Arc::clone(&config.cert_resolver));
        let files = Arc::new(Files { chain: chain.to_owned(), key: key.to_owned(), current });
        config.cert_resolver = files.clone();
        Ok(Self { config: Arc::new(config), files })
    }

    /// Reads the files again, for all clones. After an error the previous certificate stays in use.
    pub fn reload(&self) -> Result<(), SecurityError> {
        *self.files.current.write() = read(&self.files.chain, &self.files.key)?.cert_resolver;
        Ok(())
    }
}

#[derive(Debug)]
struct Files {
    chain: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<dyn ResolvesServerCert>>,
}

impl ResolvesServerCert for Files {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current.read().resolve(hello)
    }
}

fn read(chain: &Path, key: &Path) -> Result<ServerConfig, SecurityError> {
    server_config(chain, key, WebPkiClientVerifier::no_client_auth()).map(Arc::unwrap_or_clone)
}
