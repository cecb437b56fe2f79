//! Members greet each other at intervals. This works without a leader, and reveals three things:
//!
//! * **A new address.** A member that has moved greets every URL that it knows, and so is found again.
//! * **An older copy of a directory.** Each greeting lists the generations that its sender has seen. A member that
//!   restarts takes no part in Raft until the others have had the chance to show it a later one.
//! * **A forced recovery.** A member of the group that was replaced retires for good, unless its group still works.
//!
//! A member cannot wait for all others, or one failure would stop the cluster. An older copy therefore passes if every
//! member that has seen a later generation stays down for [`WITNESS_WAIT`].

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::internal::Greeting;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::generations::is_later;
use super::member::Member;
use super::{MemberError, roster};
use crate::records;

const GREETING_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while this member is held back from Raft, and the longest one while another member is missing.
const HELD_INTERVAL: Duration = Duration::from_millis(100);
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a restarted member waits for voters that do not respond, unless a leader does.
const WITNESS_WAIT: Duration = Duration::from_secs(3);

/// The members that have had no objection to this one since it started.
#[derive(Default)]
pub(super) struct Witnesses(Mutex<Heard>);

#[derive(Default)]
struct Heard {
    members: BTreeSet<u64>,
    has_leader: bool,
}

/// The outcome of greeting several URLs.
#[derive(Default)]
struct Round {
    members: BTreeSet<u64>,
    /// The URLs of those among them that record generations.
    witness_urls: Vec<(Option<u64>, String)>,
}

/// Greets the others until the member is dropped or fails.
pub(super) async fn run(member: Weak<Member>) {
    let started = Instant::now();
    let mut is_searching = true;
    while let Some(member) = member.upgrade().filter(|member| member.goes_on()) {
        let may_release = || member.links.is_held() && member.has_enough_witnesses(started);
        let round = member.greet_all(member.urls_to_greet(is_searching), &may_release).await;
        let is_released = may_release();
        // Without a witness, an older copy would only catch up with the generation that is to reveal it.
        if (is_released || !member.links.is_held()) && !round.witness_urls.is_empty() && member.goes_on() {
            match member.generations.advance().await {
                Ok(()) => drop(member.greet_all(round.witness_urls, &|| false).await),
                Err(error) => tracing::warn!(%error, "failed to record the generation of the PD member"),
            }
        }
        if is_released && member.goes_on() {
            member.links.release();
        }
        is_searching = member.other_ids().iter().any(|id| !round.members.contains(id));
        let pause = match (member.links.is_held(), is_searching) {
            (true, _) => HELD_INTERVAL,
            (false, true) => SEARCH_INTERVAL,
            (false, false) => GREETING_INTERVAL,
        };
        drop(member);
        sleep(pause).await;
    }
}

impl Member {
    pub(super) fn greeting(&self) -> Greeting {
        let recovered_micros = roster::recovery(&self.state.read().records).micros;
        Greeting {
            group_id: self.group.id(),
            cluster_id: self.cluster_id().unwrap_or(0),
            sender: Some(self.generations.own()),
            peer_urls: self.config.peer_urls.clone(),
            seen: self.generations.seen(),
            recovered_micros,
            is_leader: self.is_leading(),
        }
    }

    /// Acts on a greeting. Returns the sender's ID if it is another member of this group, with a current directory.
    pub(super) async fn hear(&self, greeting: Greeting) -> Option<u64> {
        if !self.goes_on() {
            return None;
        }
        if greeting.group_id != self.group.id() {
            self.meet_other_group(greeting);
            return None;
        }
        let own = self.generations.own();
        let sender = greeting.sender.filter(|sender| sender.member_id != own.member_id)?;
        if let Some(later) = greeting.seen.iter().find(|seen| is_later(seen, &own)) {
            let (name, url) = (&self.config.name, greeting.peer_urls.join(","));
            let reason = format!(
                "the data directory of PD member {name:?} is an older copy: it has generation {}, but the member at \
                 {url} has seen generation {}. It could undo acknowledged changes. Restore the current directory, \
                 or remove the member from the cluster and join again with an empty directory",
                own.number, later.number
            );
            self.fail(MemberError::Stopped { reason });
            return None;
        }
        if self.generations.is_outdated(&sender) {
            return None;
        }
        if let Err(error) = self.generations.witness(sender).await {
            tracing::warn!(%error, member = sender.member_id, "failed to record the generation of a PD member");
        }
        self.links.note_urls(sender.member_id, greeting.peer_urls);
        let mut heard = self.witnesses.0.lock();
        heard.members.insert(sender.member_id);
        heard.has_leader |= greeting.is_leader;
        Some(sender.member_id)
    }

    /// Of two groups of one cluster, the later one continues, unless the earlier one still has a working majority. Its
    /// members were then not lost, and may have changes that the recovered group lacks.
    fn meet_other_group(&self, theirs: Greeting) {
        let own = self.greeting();
        if own.cluster_id == 0 || own.cluster_id != theirs.cluster_id {
            return;
        }
        if theirs.recovered_micros < own.recovered_micros && theirs.is_leader {
            let reason = format!(
                "this PD was recovered by force, but a majority of its former members is running, led from {}. If \
                 they are to continue, delete this member's directory; otherwise stop them and start it again",
                theirs.peer_urls.join(",")
            );
            return self.fail(MemberError::Stopped { reason });
        }
        let is_in_majority = !self.links.is_held() && self.check_health().is_ok();
        if theirs.recovered_micros <= own.recovered_micros || is_in_majority {
            return;
        }
        let url = theirs.peer_urls.into_iter().next().unwrap_or_default();
        tracing::error!(%url, "PD was recovered without this member");
        if let Err(error) =
            self.storage.write(vec![(records::RETIRED.to_owned(), Some(url.clone().into_bytes()))])
        {
            tracing::warn!(%error, "failed to record that the PD member was replaced");
        }
        self.fail(MemberError::Removed { name: self.config.name.clone(), url });
    }

    fn has_enough_witnesses(&self, started: Instant) -> bool {
        let membership = self.group.status().membership;
        let heard = self.witnesses.0.lock();
        let mut voters = membership.voters.iter().flatten().filter(|id| **id != self.id());
        heard.has_leader
            || voters.all(|id| heard.members.contains(id))
            || (!heard.members.is_empty() && started.elapsed() >= WITNESS_WAIT)
    }

    fn other_ids(&self) -> BTreeSet<u64> {
        let mut ids: BTreeSet<u64> = self.group.status().membership.members.into_keys().collect();
        ids.extend(roster::members(&self.state.read().records).iter().map(|member| member.id));
        ids.remove(&self.id());
        ids
    }

    /// Each URL comes with the member that is expected there.
    fn urls_to_greet(&self, is_searching: bool) -> Vec<(Option<u64>, String)> {
        let mut targets = Vec::new();
        for id in self.other_ids() {
            targets.extend(self.links.urls(id).into_iter().map(|url| (Some(id), url)));
        }
        let mut more = roster::recovery(&self.state.read().records).former_urls;
        if is_searching {
            // After an exchange of addresses, another member is where this one was.
            more.extend(self.links.urls(self.id()));
            more.extend(self.config.join.iter().chain(self.config.initial_cluster.values()).cloned());
        }
        for url in more {
            if targets.iter().all(|(_, known)| *known != url) {
                targets.push((None, url));
            }
        }
        targets.retain(|(_, url)| !self.config.peer_urls.contains(url));
        targets
    }

    async fn greet_all(
        &self,
        targets: Vec<(Option<u64>, String)>,
        is_enough: &(dyn Fn() -> bool + Sync),
    ) -> Round {
        let greeting = self.greeting();
        let mut calls = JoinSet::new();
        for (expected, url) in targets {
            let (links, greeting) = (self.links.clone(), greeting.clone());
            calls.spawn(async move {
                let response = timeout(GREETING_TIMEOUT, links.greet(&url, greeting)).await;
                (expected, url, response)
            });
        }
        let mut round = Round::default();
        while let Some(finished) = calls.join_next().await {
            let Ok((expected, url, Ok(Ok(response)))) = finished else { continue };
            match response {
                Some(response) => {
                    let Some(id) = self.hear(response).await else { continue };
                    self.links.note_reached(id, &url);
                    round.members.insert(id);
                    round.witness_urls.push((Some(id), url));
                }
                // Release 0.1.1 has no greetings, and so no objections.
                None => {
                    round.members.extend(expected);
                    self.witnesses.0.lock().members.extend(expected);
                }
            }
            if is_enough() {
                // The others are still to learn where this member is.
                calls.detach_all();
                break;
            }
        }
        round
    }
}
