//! Decides whose certificates are accepted.
//!
//! A certificate that claims to be a node's must come from this cluster's own authority, and the node must not be
//! denied. Host names are not checked. Any other certificate must come from an authority of the site; a server's must
//! name its host, and a client's must have a permitted name if there is a list.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use tidewater_trust::internal::{Certificate, ClusterId, Fingerprint, NodeId, NodeIdentity};
use tokio_util::sync::CancellationToken;

use super::identity::is_denied;
use super::provider;

/// The contents of a `ca-path` file.
#[derive(Debug)]
pub(super) struct Authorities {
    /// The authorities that Tidewater created for this cluster.
    pub cluster: Vec<Certificate>,
    cluster_roots: Arc<RootCertStore>,
    site_roots: Arc<RootCertStore>,
    subjects: Vec<DistinguishedName>,
}

impl Authorities {
    /// Ignores what cannot be parsed, and the authorities of clusters other than `own`.
    pub fn new(certificates: &[CertificateDer<'_>], own: Option<ClusterId>) -> Self {
        let (mut cluster_roots, mut site_roots) = (RootCertStore::empty(), RootCertStore::empty());
        let mut cluster = Vec::new();
        for der in certificates {
            match Certificate::from_der(der).ok().filter(|parsed| parsed.authority_of().is_some()) {
                None => _ = site_roots.add(der.clone()),
                Some(authority) if own.is_none() || own == authority.authority_of() => {
                    _ = cluster_roots.add(der.clone());
                    cluster.push(authority);
                }
                Some(_) => {}
            }
        }
        let subjects = [cluster_roots.subjects(), site_roots.subjects()].concat();
        Self { cluster, cluster_roots: Arc::new(cluster_roots), site_roots: Arc::new(site_roots), subjects }
    }

    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty()
    }

    fn verify_node(&self, der: &CertificateDer<'_>, claim: NodeIdentity, now: UnixTime) -> Result<(), Error> {
        if !self.cluster.iter().any(|authority| authority.authority_of() == Some(claim.cluster)) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        verify_client(&self.cluster_roots, der, &[], now)
    }
}

fn verify_client(
    roots: &Arc<RootCertStore>,
    der: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Error> {
    // Building fails only without roots.
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider()).build();
    verifier
        .map_err(|_| CertificateError::UnknownIssuer)?
        .verify_client_cert(der, intermediates, now)
        .map(drop)
}

/// The node that a certificate claims to identify.
pub(crate) fn claimed_node(der: &CertificateDer<'_>) -> Option<NodeIdentity> {
    Certificate::from_der(der).ok()?.node()
}

/// Restrictions beyond the signature of an authority. They survive reloads of the files.
#[derive(Debug, Default)]
pub(super) struct Restrictions {
    /// A token for each node that has connected or was denied. Denial cancels it.
    denials: Mutex<BTreeMap<NodeId, CancellationToken>>,
    /// The common names that clients with a certificate of the site may have. Empty permits all.
    pub permitted_names: Mutex<Vec<String>>,
}

impl Restrictions {
    pub fn denial(&self, node: NodeId) -> CancellationToken {
        self.denials.lock().entry(node).or_default().clone()
    }

    pub fn is_denied(&self, node: NodeId) -> bool {
        self.denials.lock().get(&node).is_some_and(CancellationToken::is_cancelled)
    }

    fn check_name(&self, der: &CertificateDer<'_>) -> Result<(), Error> {
        let (names, parsed) = (self.permitted_names.lock(), Certificate::from_der(der).ok());
        let name = parsed.as_ref().and_then(Certificate::common_name);
        match names.is_empty() || names.iter().any(|permitted| Some(permitted.as_str()) == name) {
            true => Ok(()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }
}

/// The peer that a handshake expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A client or server of the cluster.
    Member,
    /// The status port of a SQL node. It may show a client certificate that names no host, so it is verified as a
    /// client. A peer that passes this check can already read all data from the stores.
    SqlNode,
    /// A client of a status port, which need not show a certificate.
    Visitor,
}

/// Verifies peers against the files of a [`Security`](super::Security).
#[derive(Debug)]
pub(super) struct Verifier {
    pub authorities: Arc<Authorities>,
    pub restrictions: Arc<Restrictions>,
    pub peer: Peer,
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// The methods that all verifiers implement alike.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &algorithms())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.peer != Peer::Visitor
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities.subjects
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(claim) = claimed_node(der) {
            self.authorities.verify_node(der, claim, now)?;
            if self.restrictions.is_denied(claim.node) {
                return Err(CertificateError::Revoked.into());
            }
        } else {
            verify_client(&self.authorities.site_roots, der, intermediates, now)?;
            self.restrictions.check_name(der)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.peer == Peer::SqlNode || claimed_node(der).is_some() {
            self.verify_client_cert(der, intermediates, now)?;
        } else {
            let (parsed, roots) = (ParsedCertificate::try_from(der)?, &self.authorities.site_roots);
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms().all)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// Verifies a node when only the fingerprints of its authorities are known. The node sends their certificates.
#[derive(Debug)]
pub(crate) struct PinnedVerifier(pub Vec<Fingerprint>);

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned: Vec<_> =
            intermediates.iter().filter(|sent| self.0.contains(&Fingerprint::of(sent))).cloned().collect();
        let claim = claimed_node(der).ok_or(CertificateError::UnknownIssuer)?;
        Authorities::new(&pinned, None).verify_node(der, claim, now)?;
        if is_denied(claim) {
            return Err(CertificateError::Revoked.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}
