//! What a member asks the others for its own sake: whether they are there, what their clocks show, and whether it has
//! run before.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::raftpb;
use tidewater_raft::Position;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::clock::AgreedClock;
use super::member::Member;
use super::{MemberError, roster};

/// How often the others are asked, and how long each may take.
const LOOK_TURN: Duration = Duration::from_secs(1);
const LOOK_PATIENCE: Duration = Duration::from_secs(1);
/// A member that has not answered for so long counts as silent.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a candidate is asked about this member before it gets a vote.
const CANDIDATE_PATIENCE: Duration = Duration::from_millis(500);

/// When the others have answered last.
#[derive(Default)]
pub(super) struct Neighbors(Mutex<BTreeMap<u64, Instant>>);

impl Neighbors {
    pub(super) fn is_silent(&self, member_id: u64) -> bool {
        self.0.lock().get(&member_id).is_none_or(|heard| heard.elapsed() > SILENCE_MAX)
    }
}

/// Looks at the others until the member is dropped or fails.
pub(super) async fn watch(member: Weak<Member>) {
    while let Some(member) = member.upgrade() {
        if !member.goes_on() {
            return;
        }
        member.look_at_neighbors(|_| false).await;
        drop(member);
        sleep(LOOK_TURN).await;
    }
}

impl Member {
    /// Compares the clocks, unless a majority has agreed before. Waits for silent members only if the others disagree.
    pub(super) async fn check_clock(&self) {
        if !self.clock.is_agreed() {
            self.look_at_neighbors(AgreedClock::is_agreed).await;
        }
    }

    async fn look_at_neighbors(&self, is_enough: fn(&AgreedClock) -> bool) {
        let members = roster::members(&self.state.read().records);
        let mut asked = JoinSet::new();
        for id in members.iter().map(|member| member.id).filter(|id| *id != self.id()) {
            let links = self.links.clone();
            asked.spawn(async move { (id, timeout(LOOK_PATIENCE, links.describe(id)).await) });
        }
        // A newcomer that does not find itself in its records does not know yet how many make a majority.
        let is_listed = members.iter().any(|member| member.id == self.id());
        let mut clocks = Vec::new();
        while let Some(answered) = asked.join_next().await {
            let Ok((id, Ok(Ok(told)))) = answered else { continue };
            self.neighbors.0.lock().insert(id, Instant::now());
            clocks.extend((told.now_micros != 0).then_some(told.now_micros));
            if is_listed && !self.clock.is_agreed() {
                self.clock.compare(clocks.clone(), members.len());
            }
            if is_enough(&self.clock) {
                return;
            }
        }
        if is_listed {
            self.clock.compare(clocks, members.len());
        }
    }

    /// Why a candidate gets no vote, if it gets none.
    ///
    /// A founder that has lost its data is let in if nobody answers when it looks around, and what it had promised
    /// before counts still. So as long as the cluster has not taken note of its present data, it asks who wants its
    /// vote whether there were others.
    pub(super) async fn objection_to(&self, request: &raftpb::Request) -> Option<String> {
        let Some(raftpb::request::Body::Vote(vote)) = &request.body else { return None };
        // At the beginning of a cluster nobody can have promised anything.
        let has_history = vote.last.is_some_and(|last| last.index > Position::ORIGIN.index);
        let instance = self.instance();
        let known = roster::member(&self.state.read().records, self.id());
        if !has_history || known.is_some_and(|known| known.instance == instance) {
            return None;
        }
        let told = match timeout(CANDIDATE_PATIENCE, self.links.describe(request.from_store)).await {
            Ok(Ok(told)) => told,
            Ok(Err(error)) => return Some(format!("cannot reach the candidate: {error}")),
            Err(_) => return Some("the candidate did not respond".to_owned()),
        };
        let former = told.members.iter().find(|member| member.id == self.id())?;
        if former.instance == 0 || former.instance == instance {
            return None;
        }
        let candidate = told.members.iter().find(|member| member.id == told.member_id);
        let url = candidate.and_then(|member| member.peer_urls.first().cloned()).unwrap_or_default();
        self.fail(MemberError::DataLost { name: former.name.clone(), url });
        Some("this member has lost its data".to_owned())
    }
}
