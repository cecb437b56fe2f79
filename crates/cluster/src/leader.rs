//! The duties of the node whose member leads PD: restoring the registry, and advancing rotations, removals and changes
//! of members. It keeps only timers in memory, so the next leader continues where it stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use tidewater_trust::internal::NodeId;
use tidewater_types::clock::WallClock;

use crate::directory::NodeDirectory;
use crate::error::Result;
use crate::link::{Link, Seat, Store, has_emptied_store};
use crate::members::{self, Change, Situation};
use crate::records;
use crate::registry::{Registry, Report};

/// A member that has been silent for this long is replaced if there is a spare node. A reboot takes less.
const REPLACE_AFTER: Duration = Duration::from_secs(5 * 60);
const INVITATION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a removed node may keep its certificate to drain its clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// How long its lease must be missing. After a pause of PD, the lease can expire before a running node renews it.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// A removed node that this leader has seen running.
#[derive(Clone, Copy)]
struct Draining {
    since: Duration,
    absent_since: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct Leader {
    silent_since: BTreeMap<String, Duration>,
    draining: BTreeMap<NodeId, Draining>,
    invited_since: Option<(NodeId, Duration)>,
    /// The latest invitations, oldest first, so that a node that cannot start a member does not block the others.
    invitations: Vec<NodeId>,
}

impl Leader {
    pub(crate) async fn govern(&mut self, link: &dyn Link, clock: &dyn WallClock) -> Result<()> {
        let stored = records::load(link).await?;
        let (roster, live, stores) = (link.roster().await?, link.live_nodes().await?, link.stores().await?);
        let mut registry = stored.registry.clone();
        let now = Duration::from_micros(clock.steady_micros().unsigned_abs());
        self.finish_removals(&mut registry, &roster, &stores, &live, now);
        registry.trust.advance(&registry.nodes);

        self.update_timers(&registry, &roster, now);
        let expired = self.silent_since.iter().filter(|(_, since)| now - **since >= REPLACE_AFTER);
        let change = members::plan(&Situation {
            registry: &registry,
            roster: &roster,
            live: &live,
            stores: &stores,
            long_silent: expired.map(|(name, _)| name.as_str()).collect(),
            invitation_is_overdue: self
                .invited_since
                .is_some_and(|(_, since)| now - since >= INVITATION_TIMEOUT),
            invitations: &self.invitations,
        });
        match &change {
            Some(Change::Invite(node)) => registry.invited = Some(*node),
            Some(Change::EndInvitation) => registry.invited = None,
            Some(Change::Remove(_)) | None => {}
        }
        // After a conflict, the next heartbeat decides again.
        if registry != stored.registry && !records::swap(link, Some(&stored), &registry, &[]).await? {
            return Ok(());
        }
        if let Some(Change::Remove(name)) = change {
            tracing::info!(member = %name, "removing a PD member");
            link.remove_member(&name).await?;
        }
        Ok(())
    }

    fn update_timers(&mut self, registry: &Registry, roster: &[Seat], now: Duration) {
        let since = |seat: &Seat| (seat.name.clone(), *self.silent_since.get(&seat.name).unwrap_or(&now));
        self.silent_since = roster.iter().filter(|seat| seat.is_silent).map(since).collect();
        if self.invited_since.map(|(node, _)| node) != registry.invited {
            self.invited_since = registry.invited.map(|node| (node, now));
            self.invitations.retain(|node| Some(*node) != registry.invited && registry.node(*node).is_some());
            self.invitations.extend(registry.invited);
        }
    }

    /// Denies each leaving node that has neither a member nor a store, once it has stopped. A node whose stores are
    /// gone for good, as after `store offline` or a forced recovery, leaves without being asked to: it could not
    /// restart, so its vote must move.
    pub(crate) fn finish_removals(
        &mut self,
        registry: &mut Registry,
        roster: &[Seat],
        stores: &[Store],
        live: &BTreeSet<NodeId>,
        now: Duration,
    ) {
        let (mut finished, known) = (Vec::new(), std::mem::take(&mut self.draining));
        for node in &mut registry.nodes {
            let own: Vec<_> = stores.iter().filter(|store| store.node == Some(node.id)).collect();
            if own.iter().any(|store| store.can_return()) {
                continue;
            }
            node.is_leaving |= !own.is_empty();
            let has_seat =
                registry.invited == Some(node.id) || roster.iter().any(|seat| seat.name == node.member);
            if !node.is_leaving || has_seat {
                continue;
            }
            let draining = match (known.get(&node.id), live.contains(&node.id)) {
                (Some(old), true) => Some(Draining { absent_since: None, ..*old }),
                (Some(old), false) => Some(Draining { absent_since: old.absent_since.or(Some(now)), ..*old }),
                (None, true) => Some(Draining { since: now, absent_since: None }),
                (None, false) => None,
            };
            self.draining.extend(draining.map(|draining| (node.id, draining)));
            let may_drain = |draining: Draining| {
                now - draining.since < DRAIN_TIMEOUT
                    && draining.absent_since.is_none_or(|since| now - since < ABSENCE_TIMEOUT)
            };
            if !(draining.is_some_and(may_drain) && has_emptied_store(stores, node.id)) {
                finished.push((node.id, node.member.clone()));
            }
        }
        for (id, member) in finished {
            tracing::info!(node = %id, "denying a removed node");
            registry.deny(id, member);
        }
    }
}

/// Gives a new or rebuilt PD this node's copy of the registry. If the node lacks a key that the copy needs, a rotation
/// replaces the authority.
pub(crate) async fn restore_registry(
    link: &dyn Link,
    directory: &NodeDirectory,
    now: SystemTime,
) -> Result<()> {
    let mut registry = directory.registry();
    for node in &mut registry.nodes {
        node.report = Report::default();
    }
    let held =
        directory.authority().filter(|held| Some(held.certificate().fingerprint()) == registry.trust.signer);
    registry.trust.signer.take_if(|_| held.is_none());
    let mut replacement = None;
    if held.is_none() || registry.trust.next.is_some() {
        registry.begin_rotation(replacement.insert(directory.new_authority(now)?));
        tracing::warn!("the key of the cluster's authority was lost with PD; replacing the authority");
    }
    let added: Vec<_> = held.as_deref().into_iter().chain(&replacement).collect();
    records::swap(link, None, &registry, &added).await.map(drop)
}
