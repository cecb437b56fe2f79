//! TLS with the verification levels of MySQL's `--ssl-mode`.

use std::error::Error;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use serde::{Deserialize, Serialize};
use tokio_rustls::TlsConnector;

use super::Transport;
use crate::error::{ClientError, Result};

/// TLS settings. The files are in PEM format; an empty path means none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TlsOptions {
    /// Whether TLS is used.
    pub mode: TlsMode,
    /// The authorities of which one must have signed the server's certificate.
    pub ca: String,
    /// Whether the certificate must also name the host. This requires `ca`.
    pub verifies_host: bool,
    /// The client's certificate chain.
    pub certificate: String,
    /// The client's private key.
    pub key: String,
}

/// Whether a connection is encrypted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TlsMode {
    /// Never.
    #[default]
    Disabled,
    /// If the server offers it, and always if its certificate is to be verified.
    Preferred,
    /// Always.
    Required,
}

pub(super) async fn secure(
    plain: Box<dyn Transport>,
    host: &str,
    options: &TlsOptions,
) -> Result<Box<dyn Transport>> {
    let config = configure(options).map_err(failure)?;
    let name = ServerName::try_from(host.to_owned()).map_err(failure)?;
    let secured = TlsConnector::from(Arc::new(config)).connect(name, plain).await.map_err(failure)?;
    Ok(Box::new(secured))
}

fn failure(error: impl ToString) -> ClientError {
    ClientError::Tls(error.to_string())
}

fn configure(options: &TlsOptions) -> Result<ClientConfig, Box<dyn Error + Send + Sync>> {
    let provider = Arc::new(ring::default_provider());
    let mut roots = RootCertStore::empty();
    if !options.ca.is_empty() {
        certificates(&options.ca)?.into_iter().try_for_each(|authority| roots.add(authority))?;
    } else if options.verifies_host {
        return Err("verifying the server's certificate requires a CA file".into());
    }
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Arc::new(Verifier { roots, verifies_host: options.verifies_host, algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    if options.certificate.is_empty() && options.key.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let key = PrivateKeyDer::from_pem_file(&options.key)
        .map_err(|_| format!("cannot read a private key from '{}'", options.key))?;
    Ok(builder.with_client_auth_cert(certificates(&options.certificate)?, key)?)
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(format!("cannot read a certificate from '{path}'")),
    }
}

/// Accepts any certificate if there are no roots, as MySQL does for `REQUIRED`.
#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    verifies_host: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.roots.is_empty() {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all)?;
            if self.verifies_host {
                verify_server_name(&parsed, host)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
