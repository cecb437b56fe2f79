//! How slow and full disks affect replication.

use std::sync::{Arc, Weak};

use tidewater_proto::raftpb::{self, request::Body};
use tidewater_raft::Membership;
use tokio::{sync::watch, time::Instant};

use super::Replicas;
use crate::health::LOOK_INTERVAL;

/// Measures small synced writes to the Raft log until the node is gone.
pub(super) async fn watch_latency(replicas: Weak<Replicas>) {
    // One probe at a time is under way; as long as it is, its age counts.
    let (answers, mut answered) = watch::channel(0_u64);
    let answers = Arc::new(answers);
    for number in 1.. {
        let since = Instant::now();
        {
            let Some(replicas) = replicas.upgrade() else { return };
            let answers = answers.clone();
            let health = replicas.health.clone();
            replicas.probe_log(move |result| match result {
                Ok(()) => drop(answers.send(number)),
                Err(error) => health.note_failure(error.to_string()),
            });
        }
        loop {
            let is_over =
                tokio::time::timeout(LOOK_INTERVAL, answered.wait_for(|last| *last >= number)).await.is_ok();
            let latency = since.elapsed();
            let Some(replicas) = replicas.upgrade() else { return };
            if replicas.health.note_probe(latency) {
                tracing::warn!(?latency, "slow disk: transferring leaders");
            }
            if is_over {
                drop(replicas);
                tokio::time::sleep(LOOK_INTERVAL.saturating_sub(latency)).await;
                break;
            }
        }
    }
}

impl Replicas {
    /// The other stores of a region that are full, if without them there is no majority.
    pub(crate) fn full_majority(&self, region_id: u64) -> Vec<u64> {
        let full = self.health.full_peers();
        let replica = if full.is_empty() { None } else { self.get(region_id) };
        let Some(replica) = replica else { return Vec::new() };
        let Membership { voters, members } = replica.group.status().membership;
        let has_room = |peer: &&u64| members.get(peer).is_some_and(|store_id| !full.contains(store_id));
        if voters.iter().all(|voters| voters.iter().filter(has_room).count() * 2 > voters.len()) {
            return Vec::new();
        }
        // They tell how they are in answers, and nobody asks them anything while nothing is written.
        tokio::spawn(async move { replica.group.ask_the_others().await });
        members.into_values().filter(|store_id| full.contains(store_id)).collect()
    }

    /// Why a message between members is refused while the disk is full: entries when nothing fits in any more, and
    /// snapshots before.
    pub(super) fn lacks_room_for(&self, request: &raftpb::Request) -> Option<String> {
        let is_refused = match &request.body {
            Some(Body::Append(append)) => !append.entries.is_empty() && self.health.is_exhausted(),
            Some(Body::Snapshot(piece)) => piece.number == 0 && self.health.is_full(),
            _ => false,
        };
        is_refused.then(|| format!("the disk of store {} is full", self.store_id))
    }
}
