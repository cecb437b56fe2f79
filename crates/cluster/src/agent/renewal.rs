//! Replaces a node's certificate at half its lifetime, and when a newer authority signs.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use tidewater_trust::internal::Certificate;
use tidewater_types::clock::WallClock;

use crate::directory::NodeDirectory;
use crate::enrollment::Request;
use crate::error::{ClusterError, Refusal, Result};
use crate::link::Doors;
use crate::registry::now;

/// Short, because the heartbeat waits meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Renewal {
    pub(super) directory: Arc<NodeDirectory>,
    pub(super) doors: Arc<dyn Doors>,
    pub(super) clock: Arc<dyn WallClock>,
}

impl Renewal {
    /// Finding no member that can issue a certificate is not an error: the next heartbeat tries again.
    pub(super) async fn renew_if_needed(&self) -> Result<()> {
        self.renew_locally()?;
        if self.is_needed() { self.ask_members().await } else { Ok(()) }
    }

    /// A PD member issues its own certificate, so a cluster can start after all of them have expired.
    pub(super) fn renew_locally(&self) -> Result<()> {
        let Some(authority) = self.directory.authority().filter(|_| self.is_needed()) else { return Ok(()) };
        let (current, lifetime) =
            (self.directory.certificate(), self.directory.registry().certificate_lifetime);
        self.consider(authority.issue_for(
            self.directory.id(),
            current.public_key(),
            now(&*self.clock),
            lifetime,
        )?)
    }

    /// Requests a certificate from all other nodes at once, until one has answered and none is needed any longer.
    pub(super) async fn ask_members(&self) -> Result<()> {
        let (own, addresses) = (self.directory.profile().pd, self.directory.pd_addresses());
        let request = Request::new(self.directory.certificate().public_key(), None);
        let authorities = self.directory.authorities().fingerprints();
        let mut asked = FuturesUnordered::new();
        for address in addresses.iter().filter(|address| **address != own) {
            asked.push(request.send(&*self.doors, address, &authorities, REQUEST_TIMEOUT));
        }
        while let Some(answer) = asked.next().await {
            match answer {
                Ok((certificate, _)) => {
                    self.consider(certificate)?;
                    if !self.is_needed() {
                        break;
                    }
                }
                Err(ClusterError::Refused(Refusal::Removed(_))) => return Err(self.directory.retire()),
                Err(error) => tracing::debug!(%error, "failed to obtain a certificate"),
            }
        }
        Ok(())
    }

    fn is_needed(&self) -> bool {
        let (current, signer) = (self.directory.certificate(), self.directory.registry().trust.signer);
        let signer = self.directory.authorities().fingerprints().iter().position(|own| Some(*own) == signer);
        current.needs_renewal(now(&*self.clock)) || signer > self.issuer_position(&current)
    }

    /// Never returns to an older authority, which the others drop once this node has reported the newer one.
    fn consider(&self, offered: Certificate) -> Result<()> {
        let (current, now) = (self.directory.certificate(), now(&*self.clock));
        let (old, new) = (self.issuer_position(&current), self.issuer_position(&offered));
        let is_valid =
            new.is_some() && offered.public_key() == current.public_key() && !offered.needs_renewal(now);
        if is_valid && (new > old || (new == old && current.needs_renewal(now))) {
            self.directory.save_certificate(offered)?;
            tracing::info!("renewed the node's certificate");
        }
        Ok(())
    }

    /// Newer authorities have higher positions.
    fn issuer_position(&self, certificate: &Certificate) -> Option<usize> {
        let authorities = self.directory.authorities();
        authorities.certificates().iter().position(|authority| certificate.names_issuer(authority))
    }
}
