//! TLS between components: one authority signs the certificates of all, and everybody shows one.

mod https;
mod member;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use tonic::transport::{Certificate, ClientTlsConfig, Identity, ServerTlsConfig};

pub use https::HttpsCertificate;

/// What is spoken behind the handshake, the preferred first.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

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
        if !self.is_enabled() {
            return Ok(None);
        }
        for path in [&self.ca_path, &self.cert_path, &self.key_path] {
            if path.as_os_str().is_empty() {
                return Err(SecurityError::Incomplete);
            }
        }
        server_config(&self.cert_path, &self.key_path, self.client_verifier()?).map(Some)
    }

    fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, SecurityError> {
        let mut roots = RootCertStore::empty();
        for authority in certificates(&self.ca_path)? {
            roots.add(authority).map_err(|error| unusable(&self.ca_path, &error))?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .map_err(|error| unusable(&self.ca_path, &error))
    }

    /// Accepts any member of the cluster as a server, whatever names its certificate has.
    pub(crate) fn member_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, SecurityError> {
        Ok(Arc::new(member::MemberVerifier(self.client_verifier()?)))
    }

    /// For those who connect.
    pub fn client(&self) -> Result<Option<ClientTlsConfig>, SecurityError> {
        Ok(self
            .load()?
            .map(|(authority, identity)| ClientTlsConfig::new().identity(identity).ca_certificate(authority)))
    }

    fn load(&self) -> Result<Option<(Certificate, Identity)>, SecurityError> {
        if !self.is_enabled() {
            return Ok(None);
        }
        let read = |path: &PathBuf| {
            if path.as_os_str().is_empty() {
                return Err(SecurityError::Incomplete);
            }
            std::fs::read(path).map_err(|source| SecurityError::Read { path: path.clone(), source })
        };
        let authority = Certificate::from_pem(read(&self.ca_path)?);
        Ok(Some((authority, Identity::from_pem(read(&self.cert_path)?, read(&self.key_path)?))))
    }
}

fn server_config(
    chain: &Path,
    key: &Path,
    clients: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, SecurityError> {
    let key = PrivateKeyDer::from_pem_file(key).map_err(|error| read(key, error))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(chain, &error))?
        .with_client_cert_verifier(clients)
        .with_single_cert(certificates(chain)?, key)
        .map_err(|error| unusable(chain, &error))?;
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    Ok(Arc::new(config))
}

fn unusable(path: &Path, error: &dyn std::fmt::Display) -> SecurityError {
    SecurityError::Unusable { path: path.to_owned(), reason: error.to_string() }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
    let found: Vec<_> =
        CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(|error| read(path, error))?;
    match found.is_empty() {
        true => Err(read(path, pem::Error::NoItemsFound)),
        false => Ok(found),
    }
}

fn read(path: &Path, error: pem::Error) -> SecurityError {
    let path = path.to_owned();
    match error {
        pem::Error::Io(source) => SecurityError::Read { path, source },
        other => SecurityError::Unusable { path, reason: other.to_string() },
    }
}

#[cfg(test)]
mod tests {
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
