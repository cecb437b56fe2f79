//! The certificates of a process, shared by all servers and clients that name the same files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, CommonState, ServerConfig};
use tidewater_trust::internal::{Certificate, ClusterId, NodeId, NodeIdentity};
use tokio_util::sync::CancellationToken;

use super::files::{self, Watched};
use super::verify::{Authorities, Peer, Restrictions, Verifier, claimed_node};
use super::{Security, SecurityError, provider};

/// What is spoken behind the handshake, the preferred first.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// [`Security`] is a plain value that callers construct and copy, so its state is found by its paths. Entries are never
/// removed, because a denial must outlast every server and client.
static IDENTITIES: Mutex<Vec<(Security, Arc<Identity>)>> = Mutex::new(Vec::new());

pub(crate) struct Identity {
    files: Watched<Loaded, 3>,
    restrictions: Arc<Restrictions>,
}

struct Loaded {
    key: Arc<CertifiedKey>,
    authorities: Arc<Authorities>,
    /// `None` with a certificate of the site.
    cluster: Option<ClusterId>,
    /// Unix times, by the value of the metric's label.
    expiries: Vec<(&'static str, f64)>,
}

fn load([authorities, chain, key]: &[PathBuf; 3]) -> Result<Loaded, SecurityError> {
    let trusted = files::certificates(authorities)?;
    let key = files::certified_key(chain, key)?;
    let parse = |all: &[CertificateDer<'_>]| -> Vec<_> {
        all.iter().filter_map(|der| Certificate::from_der(der).ok()).collect()
    };
    let (own, roots) = (parse(&key.cert), parse(&trusted));
    let cluster = own.first().and_then(Certificate::node).map(|node| node.cluster);
    let usable = Authorities::new(&trusted, cluster);
    if usable.is_empty() {
        return Err(files::unusable(authorities, &"it contains no valid authority of this cluster"));
    }
    // Other authorities in the file may expire without affecting this process.
    let issuers = roots.iter().filter(|root| own.iter().any(|certificate| certificate.names_issuer(root)));
    let times = [
        ("node", own.iter().map(Certificate::expires_at).min()),
        ("authority", issuers.map(Certificate::expires_at).max()),
    ];
    let expiries = times
        .into_iter()
        .filter_map(|(label, time)| Some((label, time?.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())))
        .collect();
    Ok(Loaded { key, authorities: Arc::new(usable), cluster, expiries })
}

impl Identity {
    /// Returns [`SecurityError::Incomplete`] unless all three files are named.
    pub fn of(security: &Security) -> Result<Arc<Self>, SecurityError> {
        let paths = security.paths()?;
        let mut identities = IDENTITIES.lock();
        if let Some((_, identity)) = identities.iter().find(|(known, _)| known == security) {
            return Ok(Arc::clone(identity));
        }
        let identity = Arc::new(Self { files: Watched::load(paths, load)?, restrictions: Arc::default() });
        identities.push((security.clone(), Arc::clone(&identity)));
        Ok(identity)
    }

    pub fn reload(&self) -> Result<(), SecurityError> {
        self.files.reload()
    }

    /// Reloads changed files, and publishes when the certificates expire.
    pub fn report_expiry(&self) {
        for &(label, time) in &self.files.current().expiries {
            metrics::gauge!("tidewater_tls_certificate_expiry_timestamp_seconds", "certificate" => label)
                .set(time);
        }
    }

    /// Whether the certificate is from a cluster's own authority, and not from the site's.
    pub fn is_node(&self) -> bool {
        self.files.current().cluster.is_some()
    }

    pub fn deny(&self, node: NodeId) {
        self.restrictions.denial(node).cancel();
    }

    /// A token that is cancelled when the verified peer of a connection is denied.
    pub fn denial(&self, connection: &CommonState) -> Option<CancellationToken> {
        let claim = claimed_node(connection.peer_certificates()?.first()?)?;
        Some(self.restrictions.denial(claim.node).child_token())
    }

    pub fn permit_names(&self, names: Vec<String>) {
        *self.restrictions.permitted_names.lock() = names;
    }

    pub fn has_permitted_names(&self) -> bool {
        !self.restrictions.permitted_names.lock().is_empty()
    }

    fn verifier(&self, loaded: &Loaded, peer: Peer) -> Arc<Verifier> {
        let (authorities, restrictions) = (Arc::clone(&loaded.authorities), Arc::clone(&self.restrictions));
        Arc::new(Verifier { authorities, restrictions, peer })
    }

    /// The settings for the next incoming handshake.
    pub fn server_config(&self, peer: Peer) -> ServerConfig {
        let loaded = self.files.current();
        // A status port has no use for a certificate of the site, and asking for one could fail the handshake.
        let is_verified = peer != Peer::Visitor || loaded.cluster.is_some();
        let verifier = is_verified.then(|| self.verifier(&loaded, peer) as Arc<dyn ClientCertVerifier>);
        server_config(Arc::clone(&loaded.key), verifier)
    }

    /// Settings that ask for no certificate, and send the authorities to a client that has only their fingerprints.
    pub fn door_config(&self) -> ServerConfig {
        let loaded = self.files.current();
        let mut key = CertifiedKey::clone(&loaded.key);
        key.cert
            .extend(loaded.authorities.cluster.iter().map(|root| CertificateDer::from(root.der().to_vec())));
        server_config(Arc::new(key), None)
    }

    /// The settings for the next outgoing handshake.
    pub fn client_config(&self, peer: Peer) -> ClientConfig {
        let loaded = self.files.current();
        let mut config = anonymous_client_config(self.verifier(&loaded, peer));
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(Arc::clone(&loaded.key)));
        config
    }
}

/// Whether this process has denied a node, for clients that have no certificate of their own.
pub(super) fn is_denied(claim: NodeIdentity) -> bool {
    IDENTITIES.lock().iter().any(|(_, identity)| {
        identity.restrictions.is_denied(claim.node) && identity.files.current().cluster == Some(claim.cluster)
    })
}

/// Sessions are never resumed, because that would skip the verification of certificates.
pub(super) fn server_config(
    key: Arc<CertifiedKey>,
    clients: Option<Arc<dyn ClientCertVerifier>>,
) -> ServerConfig {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    let builder = match clients {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

pub(crate) fn anonymous_client_config(verifier: Arc<dyn ServerCertVerifier>) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config
}
