//! Who stands for election: nobody whose leader lives.
//!
//! A store that has too much to do sends its heart beats late. Followers who stood for election at once would give it,
//! and everybody else, more to do: an election is a dozen messages and some synced writes, takes the lease away, and
//! keeps the group awake. A cluster with thousands of groups would never come to rest again. So a member who misses its
//! leader, but hears of the leader's store, asks the leader before it asks anybody for votes.

use std::{
    collections::BTreeMap,
    sync::{
        Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::RwLock;
use tidewater_proto::raftpb::{self, request::Body, response::Body as Answer};
use tokio::time::Instant;

use crate::{
    group::{Group, Role},
    network::Link,
    wire,
};

/// When each store last asked something here.
pub(crate) struct Heard {
    opened: Instant,
    /// In milliseconds after `opened`.
    at_ms: RwLock<BTreeMap<u64, AtomicU64>>,
}

impl Default for Heard {
    fn default() -> Self {
        Self { opened: Instant::now(), at_ms: RwLock::default() }
    }
}

impl Heard {
    pub(crate) fn note(&self, store_id: u64) {
        let now = self.opened.elapsed().as_millis() as u64;
        if let Some(at) = self.at_ms.read().get(&store_id) {
            at.fetch_max(now, Ordering::Relaxed);
            return;
        }
        self.at_ms.write().entry(store_id).or_default().fetch_max(now, Ordering::Relaxed);
    }

    /// Whether a store has asked something here within the time that has passed since.
    pub(crate) fn is_within(&self, store_id: u64, span: Duration) -> bool {
        let since = self.opened.elapsed().saturating_sub(span).as_millis() as u64;
        self.at_ms.read().get(&store_id).is_some_and(|at| at.load(Ordering::Relaxed) > since)
    }
}

impl Link {
    /// Whether the leader of the group, whose store is heard of, says that it goes on. No answer in time is no answer
    /// to whoever asks for votes either: until the leader has been silent for `Timing::late` nobody stands.
    pub(crate) async fn is_led(&self, body: &Body) -> bool {
        let Some(group) = self.sender.group.get().and_then(Weak::upgrade) else { return false };
        let status = group.status();
        // The leader itself is asked by what the caller sends.
        let leader = status.leader.filter(|leader| ![group.peer_id, self.to_peer].contains(leader));
        let Some((leader, store)) =
            leader.and_then(|leader| status.membership.members.get(&leader).map(|store| (leader, *store)))
        else {
            return false;
        };
        if !self.sender.heard.is_within(store, group.timing.missed) || group.is_unled_for(group.timing.late) {
            return false;
        }
        let request = raftpb::Request {
            group_id: group.id,
            from_peer: group.peer_id,
            from_store: self.sender.store_id,
            to_peer: leader,
            to_store: store,
            body: Some(body.clone()),
        };
        match self.sender.transport.send(request).await {
            Ok(response) => matches!(response.body, Some(Answer::Vote(vote)) if vote.leads),
            Err(_) => false,
        }
    }
}

impl Group {
    fn since_opened_ms(&self) -> u64 {
        self.opened.elapsed().as_millis() as u64
    }

    /// A leader has said something.
    pub(crate) fn note_led(&self) {
        self.led_ms.store(self.since_opened_ms(), Ordering::Relaxed);
    }

    /// Whether no other member has spoken as the leader for so long, and this one was not woken either. Sleepers hear
    /// nothing, nor do members that were removed. A snapshot that makes progress proves a leader, even a sleeping one.
    pub fn is_unled_for(&self, span: Duration) -> bool {
        let last = self.led_ms.load(Ordering::Relaxed).max(self.woken_ms.load(Ordering::Relaxed));
        self.since_opened_ms().saturating_sub(last) >= span.as_millis() as u64
            && !self.receiver.is_active_within(span)
    }

    /// What a leader that can go on answers to who would stand in its place.
    pub(crate) fn claim(&self) -> Option<raftpb::VoteResponse> {
        let status = self.status();
        let is_kept = self.waived_term.load(Ordering::Acquire) < status.term
            && self.halted_term.load(Ordering::Acquire) < status.term;
        if status.role != Role::Leader || !is_kept || !self.is_leading() {
            return None;
        }
        // One whom no majority has answered for long, though it asked, may be heard by nobody.
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let acked = metrics.last_quorum_acked.as_ref().map(|acked| openraft::Instant::elapsed(&**acked));
        let woken = self.since_opened_ms().saturating_sub(self.woken_ms.load(Ordering::Relaxed));
        let silence = acked.unwrap_or(Duration::MAX).min(Duration::from_millis(woken));
        (silence < self.timing.late).then(|| raftpb::VoteResponse {
            vote: Some(wire::vote(&self.raft.server_metrics().borrow_watched().vote)),
            granted: false,
            last: metrics.last_log.as_ref().map(wire::log_id),
            leads: true,
        })
    }
}
