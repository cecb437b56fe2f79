//! TLS between components: every server and client shows a certificate of an authority that the others trust.
//!
//! Each handshake uses the current contents of the files. Open connections are not affected by a change.

mod connection;
mod files;
mod https;
mod identity;
mod options;
mod verify;

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use serde::{Deserialize, Serialize};
use tidewater_trust::internal::NodeId;
use tonic::transport::{self, Certificate, ClientTlsConfig, ServerTlsConfig};

pub use connection::Connection;
pub(crate) use connection::{explain, tls_error};
pub use https::HttpsCertificate;
pub(crate) use identity::{Identity, anonymous_client_config};
pub use options::{ClusterTls, ClusterTlsOptions, check_client_authority};
pub(crate) use verify::{Peer, PinnedVerifier, claimed_node};

/// Where the certificates are; the names are those of TiKV's and PD's `[security]` sections. All empty: no TLS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct Security {
    /// PEM file with the authority that signs every component's certificate. PD calls it `cacert-path`.
    #[serde(alias = "cacert-path")]
    pub ca_path: PathBuf,
    /// PEM file with this component's certificate chain.
    pub cert_path: PathBuf,
    /// PEM file with this component's private key.
    pub key_path: PathBuf,
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// Some of the three files are named, but not all.
    #[error("TLS between components needs all of ca-path, cert-path and key-path")]
    Incomplete,
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// A file holds something else.
    #[error("cannot use {}: {reason}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl Security {
    /// Whether connections are encrypted.
    pub fn is_enabled(&self) -> bool {
        [&self.ca_path, &self.cert_path, &self.key_path].iter().any(|path| !path.as_os_str().is_empty())
    }

    /// For those who listen: clients must show a certificate of the same authority.
    pub fn server(&self) -> Result<Option<ServerTlsConfig>, SecurityError> {
        Ok(self
            .load()?
            .map(|(authority, identity)| ServerTlsConfig::new().identity(identity).client_ca_root(authority)))
    }

    /// [`Self::server`] for those who make the handshake themselves. Clients may speak HTTP/1.1, too.
    pub fn acceptor_config(&self) -> Result<Option<Arc<ServerConfig>>, SecurityError> {
        Ok(self.identity()?.map(|identity| Arc::new(identity.server_config(Peer::Member))))
    }

    /// For those who connect.
    pub fn client(&self) -> Result<Option<ClientTlsConfig>, SecurityError> {
        Ok(self
            .load()?
            .map(|(authority, identity)| ClientTlsConfig::new().identity(identity).ca_certificate(authority)))
    }

    fn load(&self) -> Result<Option<(Certificate, transport::Identity)>, SecurityError> {
        if !self.is_enabled() {
            return Ok(None);
        }
        let [authority, chain, key] = self.paths()?;
        let authority = Certificate::from_pem(files::read(&authority)?);
        Ok(Some((authority, transport::Identity::from_pem(files::read(&chain)?, files::read_key(&key)?))))
    }

    fn paths(&self) -> Result<[PathBuf; 3], SecurityError> {
        let paths = [&self.ca_path, &self.cert_path, &self.key_path];
        match paths.iter().any(|path| path.as_os_str().is_empty()) {
            true => Err(SecurityError::Incomplete),
            false => Ok(paths.map(PathBuf::clone)),
        }
    }

    /// The loaded files, or `None` if TLS is off.
    pub(crate) fn identity(&self) -> Result<Option<Arc<Identity>>, SecurityError> {
        self.is_enabled().then(|| Identity::of(self)).transpose()
    }
}

/// Refuses these nodes until the process ends, and closes their connections, in every server and client whose
/// [`Security`] equals `security`.
pub fn deny_nodes(security: &Security, nodes: &[NodeId]) -> Result<(), SecurityError> {
    let identity = Identity::of(security)?;
    nodes.iter().for_each(|&node| identity.deny(node));
    Ok(())
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn either_name_of_the_authority_is_taken() {
        for name in ["ca-path", "cacert-path"] {
            let text = format!(r#"{{"{name}": "ca.pem", "cert-path": "cert.pem", "key-path": "key.pem"}}"#);
            let security: Security = serde_json::from_str(&text).expect("a known name");
            assert_eq!(security.ca_path, Path::new("ca.pem"), "{name}");
        }
    }
}
