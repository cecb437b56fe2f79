//! Groups in which nothing happens: they stop their clocks, and wake when they must.
//!
//! A leader whose members have everything, and that has had nothing to do for a while, tells the others to sleep, and
//! sleeps. Any proposal, read or message wakes a member. Nobody in the group would miss a leader that dies meanwhile:
//! so stores look after the stores that lead their sleeping groups.
//!
//! Members that are away are left out, as long as a majority sleeps: else the death of one store would keep all groups
//! awake that it had a member of. One that comes back misses its leader and asks for votes, which wakes the others, and
//! what it lacks is sent to it whether they sleep or not.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt, future::join_all};
use openraft::async_runtime::watch::WatchReceiver;
use tidewater_proto::raftpb::{self, request::Body, response::Body as Answer};

use crate::{
    group::{Group, Role, respond},
    node::{LATE_FACTOR, RaftNode},
    types::Membership,
    wire,
};

/// A member that has been silent for this long is not waited for.
const ABSENCE_MIN: Duration = Duration::from_secs(3);
/// Looks in a row that a store leaves unanswered before it counts as lost.
const LOOKS_MISSED: u32 = 2;
/// Likewise of one that still says something: it may hear nothing any more.
const LOOKS_LATE: u32 = 2 * LATE_FACTOR;
/// Groups that are put to sleep at the same time.
const SLEEPS_UNDER_WAY: usize = 64;

impl RaftNode {
    /// A store does not answer: groups that it leads and that sleep are woken, so that they miss their leader.
    pub fn store_lost(&self, store_id: u64) {
        let is_left = |group: &Group| {
            group.asleep.load(Ordering::Acquire) && group.leader_store.load(Ordering::Relaxed) == store_id
        };
        self.groups_where(is_left).iter().for_each(|group| group.wake());
    }

    /// Looks after the stores that lead sleeping groups, until the node is dropped. To be spawned once.
    pub async fn watch_stores(node: Weak<Self>) {
        let mut missed: BTreeMap<u64, u32> = BTreeMap::new();
        loop {
            let Some(interval) = node.upgrade().map(|node| node.config.election_timeout_max / 2) else {
                return;
            };
            tokio::time::sleep(interval).await;
            let Some(node) = node.upgrade() else { return };
            let leaders = node.leaders_of_sleepers();
            missed.retain(|store_id, _| leaders.contains(store_id));
            let looks = leaders
                .iter()
                .map(|store_id| tokio::time::timeout(interval, node.transport.send(node.ping(*store_id))));
            for (store_id, answer) in leaders.iter().zip(join_all(looks).await) {
                match answer {
                    Ok(Ok(_)) => drop(missed.remove(store_id)),
                    Ok(Err(_)) | Err(_) => {
                        let count = missed.entry(*store_id).or_default();
                        *count += 1;
                        // Late, not lost: to wake all its groups would give it, and everybody, even more to do.
                        let is_late = answer.is_err() && node.heard.is_within(*store_id, interval);
                        if *count >= if is_late { LOOKS_LATE } else { LOOKS_MISSED } {
                            tracing::info!(
                                store = store_id,
                                "store is unreachable; waking its hibernated Raft groups"
                            );
                            node.store_lost(*store_id);
                        }
                    }
                }
            }
        }
    }

    /// Returns the stores that do not respond to a probe in time.
    #[doc(hidden)]
    pub async fn unreachable_among(&self, mut stores: BTreeSet<u64>, timeout: Duration) -> BTreeSet<u64> {
        stores.remove(&self.store_id);
        let probes = stores.into_iter().map(|store_id| async move {
            let response = tokio::time::timeout(timeout, self.transport.send(self.ping(store_id))).await;
            (!matches!(response, Ok(Ok(_)))).then_some(store_id)
        });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// A request to no group: any answer is a sign of life.
    fn ping(&self, to_store: u64) -> raftpb::Request {
        raftpb::Request { from_store: self.store_id, to_store, ..Default::default() }
    }

    fn leaders_of_sleepers(&self) -> BTreeSet<u64> {
        let groups = self.groups.read();
        let sleepers = groups.values().filter(|group| group.asleep.load(Ordering::Acquire));
        let stores = sleepers.map(|group| group.leader_store.load(Ordering::Relaxed));
        stores.filter(|store_id| *store_id != self.store_id).collect()
    }

    /// Puts groups to sleep in which nothing happens, until the node is dropped. To be spawned once.
    pub async fn watch_idleness(node: Weak<Self>) {
        loop {
            let Some(interval) = node.upgrade().and_then(|node| node.config.sleep_after) else { return };
            tokio::time::sleep(interval).await;
            let Some(node) = node.upgrade() else { return };
            let idle = node.groups_where(|group| {
                let activity = group.activity.load(Ordering::Relaxed);
                group.seen_activity.swap(activity, Ordering::Relaxed) == activity
                    && !group.asleep.load(Ordering::Acquire)
            });
            // Where thousands are awake answers come late: one after the other they would go to sleep more slowly than
            // others wake.
            let idle = futures::stream::iter(&idle);
            idle.for_each_concurrent(SLEEPS_UNDER_WAY, |group| node.put_to_sleep(group)).await;
        }
    }

    async fn put_to_sleep(&self, group: &Arc<Group>) {
        let status = group.status();
        if status.role != Role::Leader || status.membership.is_joint() {
            return;
        }
        let absent: BTreeSet<_> =
            group.silent_members(ABSENCE_MIN).into_iter().map(|(peer, _)| peer).collect();
        let present = status.membership.members.iter().filter(|(peer, _)| !absent.contains(peer));
        let others: Vec<_> = present.filter(|(peer, _)| **peer != group.peer_id).collect();
        if !has_majority_without(&status.membership, &absent)
            || !others.iter().all(|(peer, _)| group.is_caught_up(**peer, 0))
        {
            return;
        }
        let before = group.activity.load(Ordering::Relaxed);
        let message = raftpb::SleepRequest {
            vote: Some(wire::vote(&group.raft.server_metrics().borrow_watched().vote)),
            last: group.raft.data_metrics().borrow_watched().last_log.as_ref().map(wire::log_id),
        };
        let answers = join_all(others.into_iter().map(|(peer, store)| {
            let request = raftpb::Request {
                group_id: group.id,
                from_peer: group.peer_id,
                from_store: self.store_id,
                to_peer: *peer,
                to_store: *store,
                body: Some(Body::Sleep(message)),
            };
            tokio::time::timeout(self.config.election_timeout_max, self.transport.send(request))
        }));
        let asleep = |response: &raftpb::Response| matches!(&response.body, Some(Answer::Sleep(sleep)) if sleep.asleep);
        let all = answers
            .await
            .into_iter()
            .all(|answer| answer.is_ok_and(|answer| answer.is_ok_and(|r| asleep(&r))));
        // Followers that did fall asleep are woken by the next heart beat.
        if all && group.activity.load(Ordering::Relaxed) == before {
            group.leader_store.store(self.store_id, Ordering::Relaxed);
            group.asleep.store(true, Ordering::Release);
            group.raft.runtime_config().tick(false);
            if group.activity.load(Ordering::Relaxed) != before {
                group.wake();
                // Whoever woke it in between started the clock before it was stopped.
                group.raft.runtime_config().tick(true);
            }
        }
    }
}

impl Group {
    /// Whether a message says nothing new to a sleeper: a heart beat that was late, or of a leader that is awake to be
    /// read. The clock of a member that such a message woke would run when the leader's does not.
    pub(crate) fn sleeps_through(&self, message: &raftpb::AppendRequest) -> bool {
        self.is_asleep()
            && message.entries.is_empty()
            && message.leader_commit.as_ref().map(|commit| commit.index) <= self.mark.index()
            && message.vote == Some(wire::vote(&self.raft.server_metrics().borrow_watched().vote))
    }

    pub(crate) fn handle_sleep(&self, from_store: u64, message: &raftpb::SleepRequest) -> raftpb::Response {
        let last = self.raft.data_metrics().borrow_watched().last_log.as_ref().map(wire::log_id);
        let vote = wire::vote(&self.raft.server_metrics().borrow_watched().vote);
        // Nobody would tell a sleeper that its last entries are committed.
        let has_applied = last.as_ref().is_none_or(|last| self.mark.index() == Some(last.index));
        let asleep = has_applied && last == message.last && Some(&vote) == message.vote.as_ref();
        self.leader_store.store(from_store, Ordering::Relaxed);
        if asleep && !self.asleep.swap(true, Ordering::AcqRel) {
            self.raft.runtime_config().tick(false);
            // Woken in between: the clock was started before it was stopped.
            if !self.is_asleep() {
                self.raft.runtime_config().tick(true);
            }
        }
        respond(Answer::Sleep(raftpb::SleepResponse { asleep }))
    }
}

fn has_majority_without(membership: &Membership, absent: &BTreeSet<u64>) -> bool {
    membership.voters.iter().all(|voters| voters.difference(absent).count() * 2 > voters.len())
}
