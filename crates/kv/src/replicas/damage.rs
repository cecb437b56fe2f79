//! Replicas that are damaged, and what becomes of them.
//!
//! A replica whose data is not what the others have, or cannot be read, is taken out of service for good: that is noted
//! durably, it leads and serves nothing, and nobody gets a snapshot of it. Its log is whole, so it goes on voting and
//! following. One whose log or half-installed snapshot is unusable does not even start. Heart beats tell the placement
//! driver, which has the peer replaced: elsewhere, or on this store under a new id. With that the replica and the note
//! are removed as those of any peer that is not a member any more.
//!
//! The only voter of a region is not taken out: nobody could replace it. Reads fail where it cannot be read.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use tidewater_proto::{metapb, pdpb};
use tidewater_raft::{Membership, Role};
use tokio::time::sleep;

use super::{NodeError, Replicas, Report, hand_over::successor};
use crate::{
    Durability, EngineError, WriteBatch,
    meta::{self, Damage},
    replica::{HashTask, Replica, members_of},
};

/// Between looks at whether the engine has met damaged data.
const ENGINE_LOOK: Duration = Duration::from_secs(1);
/// Between attempts of a damaged leader to give its leadership away.
const HAND_OVER_PAUSE: Duration = Duration::from_millis(200);

/// The damaged replicas of a node, by region.
#[derive(Debug, Default)]
pub(super) struct Damages {
    known: BTreeMap<u64, Damaged>,
}

/// A replica that waits for its removal.
#[derive(Debug, Clone)]
struct Damaged {
    peer_id: u64,
    activity: Activity,
}

/// Whether a damaged replica takes part in its group.
#[derive(Debug, Clone)]
enum Activity {
    /// It is in the table of replicas.
    Runs,
    /// It is stored and nothing else; with the region that it holds keys of, if that is known.
    Idle(Option<metapb::Region>),
}

impl Damages {
    /// Region and peer of each.
    pub(super) fn all(&self) -> Vec<(u64, u64)> {
        self.known.iter().map(|(region_id, damaged)| (*region_id, damaged.peer_id)).collect()
    }

    /// The peer of a replica that is damaged and does not run.
    pub(super) fn idle_peer(&self, region_id: u64) -> Option<u64> {
        let damaged = self.known.get(&region_id)?;
        matches!(damaged.activity, Activity::Idle(_)).then_some(damaged.peer_id)
    }

    /// Regions whose replicas here do not run, and hold keys.
    pub(super) fn idle_regions(&self) -> Vec<metapb::Region> {
        let region = |damaged: &Damaged| match &damaged.activity {
            Activity::Runs => None,
            Activity::Idle(region) => region.clone(),
        };
        self.known.values().filter_map(region).collect()
    }

    pub(super) fn forget(&mut self, region_id: u64) {
        self.known.remove(&region_id);
    }
}

/// Whenever the engine has met damaged data, finds out whose it is, until the node is gone.
pub(super) async fn watch_engine(replicas: Weak<Replicas>) {
    let mut seen = 0;
    loop {
        sleep(ENGINE_LOOK).await;
        let Some(replicas) = replicas.upgrade() else { return };
        if replicas.scheduler.engine.corruptions() == seen {
            continue;
        }
        tracing::error!("the storage engine found damaged data; checking all replicas");
        replicas.read_all_replicas().await;
        // Reading has met it again.
        seen = replicas.scheduler.engine.corruptions();
    }
}

/// A learner cannot take over from a damaged voter.
fn has_other_voter(members: &Membership, peer_id: u64) -> bool {
    members.voters.iter().flatten().any(|voter| *voter != peer_id)
}

impl Replicas {
    pub(crate) fn damaged_count(&self) -> usize {
        self.damages.lock().known.len()
    }

    /// Takes a replica out of service for good.
    pub(super) fn take_out(&self, region_id: u64, reason: String) {
        let Some(replica) = self.get(region_id) else { return };
        let peer_id = replica.group.peer_id();
        if replica.shape.lock().is_damaged {
            return;
        }
        metrics::counter!("tidewater_kv_damaged_replicas_total").increment(1);
        if !has_other_voter(&replica.group.status().membership, peer_id) {
            tracing::error!(
                region = region_id,
                peer = peer_id,
                reason,
                "the only replica of a region is damaged"
            );
            return;
        }
        tracing::error!(region = region_id, peer = peer_id, reason, "damaged replica taken out of service");
        // First of all it serves nobody, even if the note cannot be written.
        replica.shape.lock().is_damaged = true;
        self.stop_serving(region_id);
        replica.group.stand_down();
        if let Err(error) = self.note_damage(Damage { region_id, peer_id, reason }, Activity::Runs) {
            tracing::error!(%error, region = region_id, "failed to record that a replica is damaged");
        }
        self.give_leadership_away(replica);
        self.report(Report::Store);
    }

    fn note_damage(&self, damage: Damage, activity: Activity) -> Result<(), EngineError> {
        let damaged = Damaged { peer_id: damage.peer_id, activity };
        self.damages.lock().known.insert(damage.region_id, damaged);
        let mut batch = WriteBatch::new();
        meta::put_damage(&mut batch, &damage);
        self.scheduler.engine.write(batch, Durability::Sync)
    }

    /// A replica that runs was found damaged before, or has become so with another one.
    pub(super) fn keep_out(&self, replica: &Arc<Replica>) {
        let (region_id, peer_id) = (replica.group.id(), replica.group.peer_id());
        replica.shape.lock().is_damaged = true;
        self.stop_serving(region_id);
        replica.group.stand_down();
        let damaged = Damaged { peer_id, activity: Activity::Runs };
        self.damages.lock().known.insert(region_id, damaged);
        self.give_leadership_away(replica.clone());
    }

    /// A replica that cannot be started stays where it is, and is not started. Tells whether that is all right: there
    /// are others.
    pub(super) fn leave_out(
        &self,
        region_id: u64,
        peer_id: u64,
        region: Option<metapb::Region>,
        error: &NodeError,
    ) -> Result<bool, EngineError> {
        if region.as_ref().is_some_and(|region| !has_other_voter(&members_of(region), peer_id)) {
            return Ok(false);
        }
        tracing::error!(%error, region = region_id, peer = peer_id, "not starting a damaged replica");
        metrics::counter!("tidewater_kv_damaged_replicas_total").increment(1);
        let damage = Damage { region_id, peer_id, reason: error.to_string() };
        self.note_damage(damage, Activity::Idle(region))?;
        Ok(true)
    }

    /// As long as a damaged replica leads nobody is served: another one has to.
    fn give_leadership_away(&self, replica: Arc<Replica>) {
        let replicas = self.this.clone();
        tokio::spawn(async move {
            while replica.group.status().role == Role::Leader {
                let Some(replicas) = replicas.upgrade() else { return };
                if let Some(peer_id) = successor(&replica.group)
                    && let Err(error) = replicas.transfer_region(&replica.group, peer_id).await
                {
                    tracing::info!(
                        region = replica.group.id(),
                        %error,
                        "failed to transfer leadership from a damaged replica"
                    );
                }
                drop(replicas);
                sleep(HAND_OVER_PAUSE).await;
            }
        });
    }

    /// Removes damaged replicas whose peers are no members any more, as the placement driver says. Those that run hear
    /// of it by themselves, unless their members have stopped.
    pub(crate) async fn bury_damaged(&self) {
        let damaged = self.damages.lock().all();
        for (region_id, peer_id) in damaged {
            if self.get(region_id).is_some() {
                self.ask_about_removal(region_id).await;
                continue;
            }
            let request = pdpb::GetRegionByIdRequest { region_id, ..Default::default() };
            let Ok(answer) = self.pd.get_region_by_id(request).await else { return };
            // A region that is not known at all may be a part of another, or one the driver has not heard of yet.
            let Some(known) = answer.region else { continue };
            if known.peers.iter().any(|peer| peer.id == peer_id) {
                continue;
            }
            if let Err(error) = self.destroy_replica(region_id, peer_id + 1, None).await {
                tracing::error!(%error, region = region_id, "failed to delete a damaged replica");
            }
        }
    }

    async fn read_all_replicas(self: &Arc<Self>) {
        for replica in self.all() {
            let Some(region) = replica.meta() else { continue };
            let region_id = region.id;
            let snapshot = self.scheduler.engine.snapshot();
            let reading =
                self.compute.spawn(async move { HashTask { region, index: 0, snapshot }.run().await });
            match reading.await {
                Ok(Err(error @ EngineError::Corrupt { .. })) => self.take_out(region_id, error.to_string()),
                Ok(Err(error)) => tracing::error!(%error, region = region_id, "failed to read a replica"),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
    }
}
