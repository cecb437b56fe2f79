//! Reads the names and the validity of X.509 certificates (RFC 5280, section 4.1).

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use yasna::tags::{TAG_INTEGER, TAG_UTCTIME};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader};

use crate::authority::CLOCK_SKEW_MAX;
use crate::error::TrustError;
use crate::names::{AUTHORITY_PREFIX, CLUSTER_PREFIX, ClusterId, Fingerprint, NODE_PREFIX, NodeIdentity};

const COMMON_NAME: &[u64] = &[2, 5, 4, 3];
const ORGANIZATION: &[u64] = &[2, 5, 4, 10];
/// The bytes of one line of a PEM file.
const LINE_BYTES: usize = 48;

/// A certificate of any issuer. Its statements are only claims until a TLS handshake has verified it.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    der: Vec<u8>,
    issuer: Name,
    subject: Name,
    not_before: SystemTime,
    not_after: SystemTime,
    public_key: Vec<u8>,
}

/// The attributes of a distinguished name, as object identifiers and values.
type Name = Vec<(Vec<u64>, Vec<u8>)>;

impl Certificate {
    /// Parses a certificate in DER.
    pub fn from_der(der: &[u8]) -> Result<Self, TrustError> {
        parse(der).map_err(|_| TrustError::Certificate("malformed X.509 structure".to_owned()))
    }

    /// Parses the first certificate of a PEM text.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TrustError> {
        Ok(Bundle::from_pem(pem)?.0.swap_remove(0))
    }

    /// The certificate in DER.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The certificate in PEM.
    pub fn to_pem(&self) -> String {
        let lines: Vec<_> = self.der.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    }

    /// The hash that `openssl x509 -fingerprint -sha256` prints.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.der)
    }

    /// The subject's public key, in the form of [`NodeKey::public_key`](crate::internal::NodeKey::public_key).
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// The subject's common name, if it has exactly one.
    pub fn common_name(&self) -> Option<&str> {
        attribute(&self.subject, COMMON_NAME)
    }

    /// The cluster and node, if this is a node certificate.
    pub fn node(&self) -> Option<NodeIdentity> {
        let node = self.common_name()?.strip_prefix(NODE_PREFIX)?.parse().ok()?;
        Some(NodeIdentity { cluster: self.cluster()?, node })
    }

    /// The cluster, if this is the certificate of a cluster authority.
    pub fn authority_of(&self) -> Option<ClusterId> {
        self.common_name()?.strip_prefix(AUTHORITY_PREFIX).and_then(|_| self.cluster())
    }

    /// Whether this certificate names `authority` as its issuer. The signature is not checked.
    pub fn names_issuer(&self, authority: &Self) -> bool {
        self.issuer == authority.subject
    }

    /// The last moment at which the certificate is valid.
    pub fn expires_at(&self) -> SystemTime {
        self.not_after
    }

    /// Whether half of a node certificate's lifetime has passed, or it is not valid yet because a clock was set back.
    pub fn needs_renewal(&self, now: SystemTime) -> bool {
        let issued = self.not_before + CLOCK_SKEW_MAX;
        let lifetime = self.not_after.duration_since(issued).unwrap_or_default();
        now < self.not_before || now >= issued + lifetime / 2
    }

    fn cluster(&self) -> Option<ClusterId> {
        let digits = attribute(&self.subject, ORGANIZATION)?.strip_prefix(CLUSTER_PREFIX)?;
        let mut cluster = [0; 16];
        hex::decode_to_slice(digits, &mut cluster).ok()?;
        Some(ClusterId(cluster))
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificate({:?}, {})", self.common_name(), self.fingerprint())
    }
}

/// The authorities that a node trusts: one, or two during a rotation. It is never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle(Vec<Certificate>);

impl Bundle {
    /// A bundle of one authority.
    pub fn new(authority: Certificate) -> Self {
        Self(vec![authority])
    }

    /// Parses all certificates of a PEM text, and ignores its other sections.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TrustError> {
        let mut certificates = Vec::new();
        for der in CertificateDer::pem_slice_iter(pem) {
            let der = der.map_err(|error| TrustError::Certificate(error.to_string()))?;
            certificates.push(Certificate::from_der(&der)?);
        }
        if certificates.is_empty() {
            return Err(TrustError::Certificate("no PEM certificate found".to_owned()));
        }
        Ok(Self(certificates))
    }

    /// Adds an authority unless it is present.
    #[must_use]
    pub fn with(mut self, authority: Certificate) -> Self {
        if !self.0.contains(&authority) {
            self.0.push(authority);
        }
        self
    }

    /// The authorities, in the order in which they were added.
    pub fn certificates(&self) -> &[Certificate] {
        &self.0
    }

    /// The fingerprints of the authorities.
    pub fn fingerprints(&self) -> Vec<Fingerprint> {
        self.0.iter().map(Certificate::fingerprint).collect()
    }

    /// The text of a `ca.pem` file.
    pub fn to_pem(&self) -> String {
        self.0.iter().map(Certificate::to_pem).collect()
    }
}

fn attribute<'a>(name: &'a Name, wanted: &[u64]) -> Option<&'a str> {
    let mut values = name.iter().filter(|(oid, _)| oid == wanted);
    match (values.next(), values.next()) {
        (Some((_, value)), None) => std::str::from_utf8(value).ok(),
        _ => None,
    }
}

fn parse(der: &[u8]) -> ASN1Result<Certificate> {
    let invalid = || ASN1Error::new(ASN1ErrorKind::Invalid);
    let fields = elements(elements(der)?.first().ok_or_else(invalid)?)?;
    // Version 1 omits the version field, and starts with the serial number.
    let first = yasna::parse_der(fields.first().ok_or_else(invalid)?, |reader| reader.read_tagged_der())?;
    let [_serial, _algorithm, issuer, validity, subject, key, ..] =
        &fields[usize::from(first.tag() != TAG_INTEGER)..]
    else {
        return Err(invalid());
    };
    let (not_before, not_after) = yasna::parse_der(validity, |reader| {
        reader.read_sequence(|pair| Ok((time(pair.next())?, time(pair.next())?)))
    })?;
    let (public_key, _) =
        yasna::parse_der(elements(key)?.get(1).ok_or_else(invalid)?, |reader| reader.read_bitvec_bytes())?;
    let (issuer, subject) = (name(issuer)?, name(subject)?);
    Ok(Certificate { der: der.to_vec(), issuer, subject, not_before, not_after, public_key })
}

fn elements(sequence: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|element| element.read_der()))
}

fn name(der: &[u8]) -> ASN1Result<Name> {
    let attribute = |reader: BERReader<'_, '_>| {
        reader.read_sequence(|pair| {
            let oid = pair.next().read_oid()?.components().clone();
            Ok((oid, pair.next().read_tagged_der()?.value().to_vec()))
        })
    };
    // BER, because some issuers do not sort the attributes of a set.
    let sets =
        yasna::parse_ber(der, |reader| reader.collect_sequence_of(|set| set.collect_set_of(attribute)))?;
    Ok(sets.concat())
}

fn time(reader: BERReader<'_, '_>) -> ASN1Result<SystemTime> {
    let seconds = match reader.lookahead_tag()? == TAG_UTCTIME {
        true => reader.read_utctime()?.datetime().unix_timestamp(),
        false => reader.read_generalized_time()?.datetime().unix_timestamp(),
    };
    Ok(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}
