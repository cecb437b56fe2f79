//! The certificate of a status port.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::sign::CertifiedKey;

use super::identity::server_config;
use super::{Identity, Peer, Security, SecurityError, files};

/// A certificate with which a status port serves HTTPS to clients that have no certificate of their own.
#[derive(Clone)]
pub struct HttpsCertificate(Source);

#[derive(Clone)]
enum Source {
    Files(Arc<files::Watched<Arc<CertifiedKey>, 2>>),
    Cluster(Arc<Identity>),
}

// Keeps `RpcServer` unwind safe, as it was released. The certificate is only replaced as a whole.
impl std::panic::UnwindSafe for HttpsCertificate {}
impl std::panic::RefUnwindSafe for HttpsCertificate {}

impl HttpsCertificate {
    /// Reads a certificate chain and its private key from PEM files. Changes of the files apply to new connections.
    pub fn load(chain: &Path, key: &Path) -> Result<Self, SecurityError> {
        let paths = [chain.to_owned(), key.to_owned()];
        let watched = files::Watched::load(paths, |[chain, key]| files::certified_key(chain, key))?;
        Ok(Self(Source::Files(Arc::new(watched))))
    }

    /// Uses the cluster certificate. If the cluster has its own authority, calls between SQL nodes on this port need a
    /// node's certificate, since a removed node still knows their secret.
    #[doc(hidden)]
    pub fn of_cluster(security: &Security) -> Result<Self, SecurityError> {
        Ok(Self(Source::Cluster(Identity::of(security)?)))
    }

    /// Reads the files again, for all clones. After an error the previous certificate stays in use.
    pub fn reload(&self) -> Result<(), SecurityError> {
        match &self.0 {
            Source::Files(files) => files.reload(),
            Source::Cluster(identity) => identity.reload(),
        }
    }

    pub(crate) fn identity(&self) -> Option<&Arc<Identity>> {
        match &self.0 {
            Source::Files(_) => None,
            Source::Cluster(identity) => Some(identity),
        }
    }

    pub(crate) fn server_config(&self) -> ServerConfig {
        match &self.0 {
            Source::Files(files) => server_config(Arc::clone(&*files.current()), None),
            Source::Cluster(identity) => identity.server_config(Peer::Visitor),
        }
    }
}
