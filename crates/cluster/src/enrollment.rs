//! Issues certificates on a PD member, to new nodes and to those that renew theirs.
//!
//! A renewal needs no proof of identity, because a certificate for a recorded public key is useless without the private
//! key. It is answered from the member's own copies of the registry and the authority, so it works while PD has no
//! leader, for example because the certificates of the other members have expired.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tidewater_rpc::internal::Door;
use tidewater_trust::internal::{Certificate, Fingerprint, NodeId};
use tidewater_types::clock::WallClock;

use crate::directory::NodeDirectory;
use crate::error::{ClusterError, Refusal, Result};
use crate::link::{Doors, Link};
use crate::records;
use crate::registry::{FORMAT, Node, Profile, Registry, decode, encode, now};

/// The handler of a PD member's port for clients without a valid certificate.
pub struct Enrollment {
    directory: Arc<NodeDirectory>,
    link: Arc<dyn Link>,
    clock: Arc<dyn WallClock>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    format: u32,
    public_key: Vec<u8>,
    /// Absent in a renewal.
    join: Option<Join>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Join {
    pub(crate) secret: Vec<u8>,
    pub(crate) profile: Profile,
    pub(crate) is_encrypted: bool,
}

#[derive(Serialize, Deserialize)]
struct Response {
    format: u32,
    outcome: Result<Grant, Refusal>,
}

#[derive(Serialize, Deserialize)]
struct Grant {
    certificate: String,
    /// Only for the holder of a token.
    registry: Option<Registry>,
}

impl Request {
    pub(crate) fn new(public_key: &[u8], join: Option<Join>) -> Self {
        Self { format: FORMAT, public_key: public_key.to_vec(), join }
    }

    /// Asks one member for a certificate. The answer to a join includes the registry.
    pub(crate) async fn send(
        &self,
        doors: &dyn Doors,
        address: &str,
        authorities: &[Fingerprint],
        patience: Duration,
    ) -> Result<(Certificate, Option<Registry>)> {
        let response = doors.knock(address, authorities, &encode(self), patience).await?;
        match decode::<Response>("the cluster's response", &response)?.outcome {
            Ok(grant) => Ok((Certificate::from_pem(grant.certificate.as_bytes())?, grant.registry)),
            Err(Refusal::Later(reason)) => Err(ClusterError::Unavailable(format!("{address}: {reason}"))),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

impl Enrollment {
    pub(crate) fn new(directory: Arc<NodeDirectory>, link: Arc<dyn Link>, clock: Arc<dyn WallClock>) -> Self {
        Self { directory, link, clock }
    }

    async fn join(&self, public_key: &[u8], join: Join) -> Result<Grant> {
        let node = Node { is_encrypted: join.is_encrypted, ..Node::new(public_key, join.profile) };
        let token = Fingerprint::of(&join.secret);
        let (link, now) = (&*self.link, now(&*self.clock));
        // Signing comes first, so that an invalid key consumes no use of the token.
        let mut current = records::load(link).await?.registry;
        current.admit(&node, token, now)?;
        let replacing = || ClusterError::Unavailable("the authority is being replaced".to_owned());
        let signer = current.trust.signer.ok_or_else(replacing)?;
        let authority = records::load_authority(link, signer).await?;
        let certificate = authority.issue_for(node.id, public_key, now, current.certificate_lifetime)?;
        let admit = |registry: &mut Registry| -> Result<()> {
            registry.admit(&node, token, now)?;
            if registry.trust.signer == Some(signer) { Ok(()) } else { Err(replacing()) }
        };
        let registry = records::update(link, &[], &admit).await?;
        tracing::info!(node = %node.id, address = %node.profile.store, "admitted a node");
        Ok(Grant { certificate: certificate.to_pem(), registry: Some(registry.for_nodes()) })
    }

    fn renew(&self, public_key: &[u8]) -> Result<Grant> {
        let (id, registry) = (NodeId::of(public_key), self.directory.registry());
        registry.check_not_denied(id)?;
        let later = |reason: &str| ClusterError::Unavailable(reason.to_owned());
        if registry.node(id).is_none_or(|node| node.key != Fingerprint::of(public_key)) {
            return Err(later("this member does not know the node"));
        }
        let authority = self.directory.authority().ok_or_else(|| later("this member has no authority"))?;
        let certificate =
            authority.issue_for(id, public_key, now(&*self.clock), registry.certificate_lifetime)?;
        Ok(Grant { certificate: certificate.to_pem(), registry: None })
    }
}

#[async_trait]
impl Door for Enrollment {
    async fn answer(&self, client: SocketAddr, request: Vec<u8>) -> Vec<u8> {
        let outcome = match decode("the request", &request) {
            Ok(Request { public_key, join: Some(join), .. }) => self.join(&public_key, join).await,
            Ok(Request { public_key, join: None, .. }) => self.renew(&public_key),
            Err(error) => Err(error),
        };
        let refusal = |error: ClusterError| match error {
            ClusterError::Unavailable(reason) => Refusal::Later(reason),
            ClusterError::Refused(refusal) => refusal,
            other => Refusal::Invalid(other.to_string()),
        };
        let outcome = outcome.map_err(refusal);
        if let Err(reason) = &outcome {
            tracing::info!(%client, %reason, "refused a request for a certificate");
        }
        encode(&Response { format: FORMAT, outcome })
    }
}
