//! Creates keys and issues certificates.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

use crate::certificate::Certificate;
use crate::error::TrustError;
use crate::names::{
    AUTHORITY_PREFIX, CLUSTER_PREFIX, ClusterId, Fingerprint, NODE_PREFIX, NodeId, random_bytes,
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Certificates are backdated by this much, for peers whose clock is behind the issuer's.
pub const CLOCK_SKEW_MAX: Duration = DAY;
/// How long a node certificate is valid. Nodes renew it after half of this time.
pub const NODE_LIFETIME: Duration = DAY.saturating_mul(365);
/// An authority must outlive any cluster, since nodes cannot replace it without trusting each other.
const AUTHORITY_LIFETIME: Duration = DAY.saturating_mul(100 * 365);
/// The host name in every node certificate, for clients that must check one, such as curl and Prometheus.
pub const NODE_HOST_NAME: &str = "tidewater-node";
/// The last second of the year 9999, which is the latest time that a certificate can hold.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);
const PUBLIC_KEY_BYTES: usize = 65;
const UNCOMPRESSED_POINT: u8 = 4;

/// A cluster's certificate authority, with its private key.
pub struct Authority {
    cluster: ClusterId,
    certificate: Certificate,
    key: KeyPair,
}

impl Authority {
    /// Creates the authority of a new cluster.
    pub fn create(now: SystemTime) -> Result<Self, TrustError> {
        Self::for_cluster(ClusterId(random_bytes()?), now)
    }

    /// Creates an authority with a new key for an existing cluster.
    pub fn for_cluster(cluster: ClusterId, now: SystemTime) -> Result<Self, TrustError> {
        let key = KeyPair::generate()?;
        let mut params = authority_params(cluster, &key);
        set_validity(&mut params, now, AUTHORITY_LIFETIME)?;
        let certificate = Certificate::from_der(params.self_signed(&key)?.der())?;
        Ok(Self { cluster, certificate, key })
    }

    /// Reads the result of [`Self::to_pem`].
    pub fn from_pem(pem: &[u8]) -> Result<Self, TrustError> {
        let (certificate, key) = (Certificate::from_pem(pem)?, private_key(pem)?);
        match certificate.authority_of() {
            Some(cluster) if certificate.public_key() == key.public_key_raw() => {
                Ok(Self { cluster, certificate, key })
            }
            _ => Err(TrustError::NotAuthority),
        }
    }

    /// The certificate followed by the **private key**.
    pub fn to_pem(&self) -> String {
        self.certificate.to_pem() + &self.key.serialize_pem()
    }

    /// The cluster that this authority issues certificates for.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The authority's own certificate, which is public.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate for both ends of a connection, valid for [`NODE_LIFETIME`].
    pub fn issue(&self, node: NodeId, public_key: &[u8], now: SystemTime) -> Result<Certificate, TrustError> {
        self.issue_for(node, public_key, now, NODE_LIFETIME)
    }

    /// Like [`Self::issue`], with another lifetime.
    pub fn issue_for(
        &self,
        node: NodeId,
        public_key: &[u8],
        now: SystemTime,
        lifetime: Duration,
    ) -> Result<Certificate, TrustError> {
        if public_key.len() != PUBLIC_KEY_BYTES || public_key[0] != UNCOMPRESSED_POINT {
            return Err(TrustError::PublicKey);
        }
        let mut params = named(self.cluster, format!("{NODE_PREFIX}{node}"));
        set_validity(&mut params, now, lifetime)?;
        params.subject_alt_names = vec![SanType::DnsName(NODE_HOST_NAME.try_into()?)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(authority_params(self.cluster, &self.key), &self.key);
        Certificate::from_der(params.signed_by(&PublicKey(public_key), &issuer)?.der())
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// A node's private key (ECDSA P-256). It never leaves the node.
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// Generates a key.
    pub fn generate() -> Result<Self, TrustError> {
        Ok(Self(KeyPair::generate()?))
    }

    /// Reads the result of [`Self::to_pem`].
    pub fn from_pem(pem: &[u8]) -> Result<Self, TrustError> {
        private_key(pem).map(Self)
    }

    /// The private key in PKCS #8.
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// The public key, for [`Authority::issue`].
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key_raw()
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeKey").finish_non_exhaustive()
    }
}

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

fn private_key(pem: &[u8]) -> Result<KeyPair, TrustError> {
    // The parser's errors can quote the text, which is secret.
    let der = PrivatePkcs8KeyDer::from_pem_slice(pem)
        .map_err(|_| TrustError::PrivateKey("no valid PKCS #8 section found".to_owned()))?;
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256)
        .map_err(|error| TrustError::PrivateKey(error.to_string()))
}

/// The name includes a hash of the key, so that the two authorities of a rotation have different names.
fn authority_params(cluster: ClusterId, key: &KeyPair) -> CertificateParams {
    let hash = hex::encode(&Fingerprint::of(key.public_key_raw()).0[..8]);
    let mut params = named(cluster, format!("{AUTHORITY_PREFIX}{hash}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(cluster: ClusterId, common_name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, format!("{CLUSTER_PREFIX}{cluster}"));
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

/// Also sets the serial number, which by default would repeat whenever a certificate is renewed.
fn set_validity(
    params: &mut CertificateParams,
    now: SystemTime,
    lifetime: Duration,
) -> Result<(), TrustError> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().min(TIME_MAX);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(CLOCK_SKEW_MAX);
    params.not_after = epoch + now.saturating_add(lifetime).min(TIME_MAX);
    params.serial_number = Some(random_bytes()?.to_vec().into());
    Ok(())
}
