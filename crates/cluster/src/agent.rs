//! A node's heartbeat: applies the registry to the node, and reports the result.

mod renewal;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_disk::DirectoryLock;
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::directory::NodeDirectory;
use crate::enrollment::Enrollment;
use crate::error::{ClusterError, Refusal, Result};
use crate::leader::{self, Leader};
use crate::link::{Doors, GrpcLink, Link, Seat, TlsDoors, has_emptied_store};
use crate::members::MEMBERS;
use crate::operator::Operator;
use crate::records;
use crate::registry::{Node, Profile, Registry, now};
use renewal::Renewal;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while PD lacks members, each of which takes several heartbeats to add.
const SHORT_INTERVAL: Duration = Duration::from_millis(250);
/// Fewer failures in a row are normal during a start or an election.
const FAILURES_BEFORE_WARNING: u32 = 10;

/// Whether a node is to run a PD member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Role {
    /// PD has not answered yet. The node runs a member if it has the data of one.
    Unknown,
    /// The node runs a member.
    Member {
        /// The URLs at which a member without data asks to join.
        join: Vec<String>,
    },
    /// The node stops its member and deletes its data.
    NotMember,
}

/// Keeps one node in step with its cluster.
pub struct Agent {
    directory: Arc<NodeDirectory>,
    link: Arc<dyn Link>,
    clock: Arc<dyn WallClock>,
    renewal: Renewal,
    role: watch::Sender<Role>,
    departure: CancellationToken,
    /// Present while this node's member leads PD.
    leader: Option<Leader>,
    _lock: Option<DirectoryLock>,
}

impl Agent {
    /// Records the node's addresses, applies the known denials, and renews the certificate if the node has the
    /// authority. Call it before the node opens a port.
    pub fn new(directory: Arc<NodeDirectory>, profile: Profile) -> Result<Self> {
        let (lock, link) = (directory.lock()?, Arc::new(GrpcLink::new(directory.clone())));
        let agent = Self::with(directory, profile, link, Arc::new(TlsDoors), Arc::new(SystemClock))?;
        Ok(Self { _lock: Some(lock), ..agent })
    }

    pub(crate) fn with(
        directory: Arc<NodeDirectory>,
        profile: Profile,
        link: Arc<dyn Link>,
        doors: Arc<dyn Doors>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self> {
        directory.save_profile(profile)?;
        let renewal = Renewal { directory: directory.clone(), doors, clock: clock.clone() };
        renewal.renew_locally()?;
        let role = watch::Sender::new(Role::Unknown);
        let departure = CancellationToken::new();
        let agent = Self { directory, link, clock, renewal, role, departure, leader: None, _lock: None };
        agent.apply_denials(&agent.directory.registry())?;
        Ok(agent)
    }

    /// Changes only when the role does.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    /// Cancelled once a node that is being removed has neither a PD member nor replicas. It must then drain its
    /// clients, for which its certificate stays valid, and stop this agent.
    pub fn departure(&self) -> CancellationToken {
        self.departure.clone()
    }

    /// The handler for the port of this node's PD member.
    pub fn enrollment(&self) -> Arc<Enrollment> {
        Arc::new(Enrollment::new(self.directory.clone(), self.link.clone(), self.clock.clone()))
    }

    /// Creates tokens on behalf of this node.
    pub fn token_issuer(&self) -> Operator {
        Operator::new(self.directory.clone())
    }

    /// Runs until `stop` is cancelled. Fails only if the cluster has denied the node.
    pub fn run(mut self, stop: CancellationToken) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let mut failures = 0_u32;
            while let Some(result) = stop.run_until_cancelled(self.heartbeat()).await {
                failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
                let pause = match result {
                    Ok(pause) => pause,
                    Err(error @ ClusterError::Refused(Refusal::Removed(_))) => return Err(error),
                    Err(error) if failures == FAILURES_BEFORE_WARNING => {
                        tracing::warn!(%error, "the node's heartbeat keeps failing");
                        HEARTBEAT_INTERVAL
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the node's heartbeat failed");
                        if failures < FAILURES_BEFORE_WARNING { SHORT_INTERVAL } else { HEARTBEAT_INTERVAL }
                    }
                };
                stop.run_until_cancelled(sleep(pause)).await;
            }
            if self.departure.is_cancelled() {
                self.leave().await;
            }
            Ok(())
        })
    }

    /// Denies this node after its departure. If that fails, the leader does it once the node's lease has expired.
    pub(crate) async fn leave(&self) -> ClusterError {
        let deny = |registry: &mut Registry| -> Result<()> {
            registry.deny(self.directory.id(), self.directory.member_name());
            Ok(())
        };
        if let Err(error) = records::update(&*self.link, &[], &deny).await {
            tracing::debug!(%error, "failed to report the departure of this node");
        }
        self.directory.retire()
    }

    /// Performs one round, and returns the time until the next.
    pub(crate) async fn heartbeat(&mut self) -> Result<Duration> {
        // First, because PD refuses an expired certificate.
        self.renewal.renew_if_needed().await?;
        let result = self.synchronize().await;
        if matches!(result, Err(ClusterError::Unavailable(_))) {
            // PD also refuses a removed node, which can learn the reason only there.
            self.renewal.ask_members().await?;
        }
        result
    }

    async fn synchronize(&mut self) -> Result<Duration> {
        let link = self.link.clone();
        link.announce().await?;
        let stored = records::load_if_exists(&*link).await?;
        // An invitation ends after its node has entered the roster, so this order of reads finds at least one of them.
        let roster = link.roster().await?;
        let member = self.directory.member_name();
        let seat = roster.iter().find(|seat| seat.name == member);
        let leads = seat.is_some_and(|seat| seat.is_leader);
        self.leader.take_if(|_| !leads);
        let Some(stored) = stored else {
            if leads {
                leader::restore_registry(&*link, &self.directory, now(&*self.clock)).await?;
            }
            return Ok(SHORT_INTERVAL);
        };
        let registry = self.restore_denials(stored.registry).await?;
        if registry.denied.contains_key(&self.directory.id()) {
            return Err(self.directory.retire());
        }
        self.apply_denials(&registry)?;
        // Before the first local write, so that a failed disk does not hold up a removal.
        self.advance_removals(&registry, seat).await?;
        self.directory.save_registry(&registry)?;
        let is_member = self.publish_role(&registry, seat)?;
        self.copy_authority(&registry, seat.filter(|_| is_member)).await?;
        self.renewal.renew_locally()?;
        let has_member = is_member || self.directory.has_member_data()?;
        self.report(&registry, self.directory.describe(has_member)).await?;
        if leads {
            self.leader.get_or_insert_default().govern(&*link, &*self.clock).await?;
        }
        let is_growing = registry.invited.is_some() || roster.len() < MEMBERS.min(registry.nodes.len());
        Ok(if is_growing { SHORT_INTERVAL } else { HEARTBEAT_INTERVAL })
    }

    /// A PD that was recovered from an older state may lack denials that this node has seen.
    async fn restore_denials(&self, registry: Registry) -> Result<Registry> {
        let known = self.directory.registry().denied;
        if known.keys().all(|id| registry.denied.contains_key(id)) {
            return Ok(registry);
        }
        let restore = |registry: &mut Registry| -> Result<()> {
            for (id, member) in &known {
                registry.deny(*id, member.clone());
            }
            Ok(())
        };
        records::update(&*self.link, &[], &restore).await
    }

    /// Reports the denials that are now applied, and begins this node's own departure if it is due.
    async fn advance_removals(&self, registry: &Registry, seat: Option<&Seat>) -> Result<()> {
        let (id, denials) = (self.directory.id(), registry.denied.len());
        let Some(own) = registry.node(id) else { return Ok(()) };
        let has_seat = seat.is_some() || registry.invited == Some(id);
        if own.is_leaving && !has_seat && has_emptied_store(&self.link.stores().await?, id) {
            self.departure.cancel();
        }
        if own.denials == denials {
            return Ok(());
        }
        let report = |registry: &mut Registry| -> Result<()> {
            if let Some(own) = registry.node_mut(id) {
                own.denials = denials;
            }
            Ok(())
        };
        records::update(&*self.link, &[], &report).await.map(drop)
    }

    fn apply_denials(&self, registry: &Registry) -> Result<()> {
        self.link.deny(&registry.denied.keys().copied().collect::<Vec<_>>())
    }

    fn publish_role(&self, registry: &Registry, seat: Option<&Seat>) -> Result<bool> {
        let is_member = match seat {
            // A member that has lost its data cannot resume. The leader removes it, and may then invite the node again.
            Some(seat) => !seat.has_run || self.directory.has_member_data()?,
            None => registry.invited == Some(self.directory.id()),
        };
        let changed = self.role.send_if_modified(|role| {
            *role = match (&*role, is_member) {
                (Role::Member { .. }, true) | (Role::NotMember, false) => return false,
                (_, true) => Role::Member { join: self.directory.pd_endpoints() },
                (_, false) => Role::NotMember,
            };
            true
        });
        if changed {
            tracing::info!(is_member, "the node's PD role has changed");
        }
        Ok(is_member)
    }

    /// Keeps the signing key in the directory exactly while the node has a seat.
    async fn copy_authority(&self, registry: &Registry, seat: Option<&Seat>) -> Result<()> {
        let held = self.directory.authority().map(|authority| authority.certificate().fingerprint());
        match (seat, registry.trust.signer) {
            (None, _) => self.directory.save_authority(None),
            (Some(_), Some(signer)) if held != Some(signer) => {
                self.directory.save_authority(Some(records::load_authority(&*self.link, signer).await?))
            }
            (Some(_), _) => Ok(()),
        }
    }

    async fn report(&self, registry: &Registry, own: Node) -> Result<()> {
        let updated = |node: &Node| Node {
            token: node.token,
            is_leaving: node.is_leaving,
            denials: node.denials,
            ..own.clone()
        };
        if registry.node(own.id).is_some_and(|node| *node == updated(node)) {
            return Ok(());
        }
        let report = |registry: &mut Registry| -> Result<()> {
            let is_denied = registry.denied.contains_key(&own.id);
            match registry.node_mut(own.id) {
                Some(node) => *node = updated(node),
                None if is_denied => {}
                // The registry was restored from a copy that predates this node.
                None => registry.nodes.push(own.clone()),
            }
            Ok(())
        };
        records::update(&*self.link, &[], &report).await.map(drop)
    }
}
