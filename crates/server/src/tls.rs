//! TLS for clients: a given certificate, or a self-made one.

pub mod names;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tidewater_session::Database;
use tidewater_session::extensions::TlsListeners;
use tidewater_trust::internal::Certificate;
use tokio_rustls::TlsAcceptor;

/// Where the server's certificate comes from.
#[derive(Debug, Clone, Default)]
pub enum TlsSettings {
    /// A certificate for `localhost` made at start; it encrypts, but proves nothing.
    #[default]
    SelfSigned,
    /// PEM files.
    Files {
        /// Certificate chain.
        certificate: PathBuf,
        /// Private key.
        key: PathBuf,
    },
    /// No TLS is offered.
    Off,
}

impl TlsSettings {
    /// Checks that a server could start with these files and this client CA.
    pub fn verify(&self, client_ca: Option<&Path>) -> Result<(), TlsError> {
        acceptor(self, client_ca).map(drop)
    }
}

/// Why TLS could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file cannot be read or holds something else.
    #[error("cannot read {path}: {source}")]
    Pem {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        source: rustls::pki_types::pem::Error,
    },
    /// The self-made certificate failed.
    #[error("cannot generate a certificate: {0}")]
    SelfSigned(#[from] rcgen::Error),
    /// Certificate and key do not fit, or are not accepted.
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}

/// Returns an acceptor that `ALTER INSTANCE RELOAD TLS` replaces for as long as it is in use.
pub fn reloadable(
    db: &Database,
    settings: TlsSettings,
    client_ca: Option<PathBuf>,
) -> Result<Arc<RwLock<Option<TlsAcceptor>>>, TlsError> {
    let current = Arc::new(RwLock::new(acceptor(&settings, client_ca.as_deref())?));
    let weak = Arc::downgrade(&current);
    TlsListeners::add(db, move || {
        if let Some(current) = weak.upgrade() {
            *current.write() = acceptor(&settings, client_ca.as_deref())?;
        }
        Ok(())
    });
    Ok(current)
}

/// The acceptor for these settings; `None` when TLS is off.
pub fn acceptor(settings: &TlsSettings, client_ca: Option<&Path>) -> Result<Option<TlsAcceptor>, TlsError> {
    let (chain, key) = match settings {
        TlsSettings::Off if client_ca.is_some() => {
            return Err(rustls::Error::General("a client CA requires TLS".to_owned()).into());
        }
        TlsSettings::Off => return Ok(None),
        TlsSettings::SelfSigned => self_signed()?,
        TlsSettings::Files { certificate, key } => {
            let chain = certificates(certificate)?;
            let key = PrivateKeyDer::from_pem_file(key)
                .map_err(|source| TlsError::Pem { path: key.clone(), source })?;
            (chain, key)
        }
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = match client_ca {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => {
            let mut roots = RootCertStore::empty();
            for certificate in certificates(path)? {
                if Certificate::from_der(&certificate).is_ok_and(|parsed| parsed.authority_of().is_some()) {
                    let reason = format!(
                        "{} contains the authority of a cluster's nodes, which cannot authenticate SQL accounts",
                        path.display()
                    );
                    return Err(rustls::Error::General(reason).into());
                }
                roots.add(certificate)?;
            }
            // The account, which is not known yet, decides whether a certificate is required.
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .allow_unauthenticated()
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?
        }
    };
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    Ok(Some(TlsAcceptor::from(Arc::new(config))))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .and_then(|all: Vec<_>| if all.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(all) })
        .map_err(|source| TlsError::Pem { path: path.to_owned(), source })
}

fn self_signed() -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned(), "127.0.0.1".to_owned()])?;
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    Ok((vec![made.cert.der().clone()], key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_made_and_a_missing_file_is_named() {
        assert!(acceptor(&TlsSettings::SelfSigned, None).expect("a self-made certificate").is_some());
        assert!(acceptor(&TlsSettings::Off, None).expect("nothing to do").is_none());
        let missing = TlsSettings::Files { certificate: "no-such.pem".into(), key: "no-such.key".into() };
        let Err(error) = acceptor(&missing, None) else { panic!("a missing file was accepted") };
        assert!(error.to_string().contains("no-such.pem"));
    }

    #[test]
    fn the_authority_of_nodes_cannot_authenticate_accounts() {
        let authority = tidewater_trust::internal::Authority::create(std::time::UNIX_EPOCH).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), authority.certificate().to_pem()).unwrap();
        let error = TlsSettings::SelfSigned.verify(Some(file.path())).unwrap_err();
        assert!(error.to_string().contains("cannot authenticate SQL accounts"), "{error}");
    }
}
