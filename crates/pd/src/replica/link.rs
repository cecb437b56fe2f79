//! Raft's messages to the other members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use tidewater_proto::internal::Greeting;
use tidewater_proto::{PdPeer, PdPeerConnector, TransportError, pdpeerpb, raftpb};
use tidewater_raft::{SendError, Transport};

use super::roster;
use super::state::State;

/// Why a member that is held takes no part in Raft.
pub(super) const HELD: &str = "the other members have not confirmed that this member's data is current";

/// Finds members by their ids.
pub(crate) struct Links {
    state: Arc<RwLock<State>>,
    connector: Arc<dyn PdPeerConnector>,
    /// Where members may also be: what the settings say, and what was heard before there were records.
    hints: BTreeMap<u64, Vec<String>>,
    /// Which of its URLs each is tried at; moves on when one fails.
    turns: Mutex<BTreeMap<u64, usize>>,
    /// The URLs in each member's last greeting, which are newer than its record after a move.
    greeted_from: Mutex<BTreeMap<u64, Vec<String>>>,
    /// While set, no Raft message is sent or accepted.
    is_held: AtomicBool,
}

impl Links {
    pub(crate) fn new(
        state: Arc<RwLock<State>>,
        connector: Arc<dyn PdPeerConnector>,
        hints: BTreeMap<u64, Vec<String>>,
    ) -> Self {
        let (turns, greeted_from) = Default::default();
        Self { state, connector, hints, turns, greeted_from, is_held: AtomicBool::new(true) }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Acquire)
    }

    pub(crate) fn hold(&self) {
        self.is_held.store(true, Ordering::Release);
    }

    pub(crate) fn release(&self) {
        self.is_held.store(false, Ordering::Release);
    }

    /// Notes where a member says that it is.
    pub(crate) fn note_urls(&self, member_id: u64, urls: Vec<String>) {
        let before = self.greeted_from.lock().insert(member_id, urls.clone());
        if before != Some(urls) {
            self.turns.lock().remove(&member_id);
        }
    }

    /// Notes where a member has responded.
    pub(crate) fn note_reached(&self, member_id: u64, url: &str) {
        if let Some(turn) = self.urls(member_id).iter().position(|known| known == url) {
            self.turns.lock().insert(member_id, turn);
        }
    }

    /// Where a member may be, the most likely place first.
    pub(crate) fn urls(&self, member_id: u64) -> Vec<String> {
        let known = {
            let state = self.state.read();
            let leaving =
                || roster::leaving(&state.records).into_iter().find(|member| member.id == member_id);
            roster::member(&state.records, member_id).or_else(leaving)
        };
        let recorded = known.map_or(Vec::new(), |member| member.peer_urls);
        let mut urls = self.greeted_from.lock().get(&member_id).cloned().unwrap_or_default();
        for hint in recorded.iter().chain(self.hints.get(&member_id).into_iter().flatten()) {
            if !urls.contains(hint) {
                urls.push(hint.clone());
            }
        }
        urls
    }

    fn reach(&self, member_id: u64) -> Result<Arc<dyn PdPeer>, TransportError> {
        let urls = self.urls(member_id);
        let turn = self.turns.lock().get(&member_id).copied().unwrap_or(0);
        let Some(url) = urls.get(turn % urls.len().max(1)) else {
            let reason = "its URL is not known".to_owned();
            return Err(TransportError::Unreachable { address: format!("member {member_id}"), reason });
        };
        self.connector.connect(url)
    }

    fn note_failure(&self, member_id: u64) {
        *self.turns.lock().entry(member_id).or_default() += 1;
    }

    pub(crate) async fn change(
        &self,
        member_id: u64,
        request: pdpeerpb::ChangeRequest,
    ) -> Result<pdpeerpb::ChangeResponse, TransportError> {
        let answer = self.reach(member_id)?.change(request).await;
        answer.inspect_err(|_| self.note_failure(member_id))
    }

    pub(crate) async fn supported_versions(&self, member_id: u64) -> Result<String, TransportError> {
        let answer = self.reach(member_id)?.supported_versions().await;
        answer.inspect_err(|_| self.note_failure(member_id))
    }

    pub(crate) async fn describe(&self, member_id: u64) -> Result<pdpeerpb::Description, TransportError> {
        let answer =
            self.reach(member_id)?.describe().await.and_then(|told| match told.member_id == member_id {
                true => Ok(told),
                false => Err(TransportError::Unreachable {
                    address: format!("member {member_id}"),
                    reason: format!("member {} has its address", told.member_id),
                }),
            });
        answer.inspect_err(|_| self.note_failure(member_id))
    }

    pub(crate) async fn greet(
        &self,
        url: &str,
        greeting: Greeting,
    ) -> Result<Option<Greeting>, TransportError> {
        self.connector.connect(url)?.greet(greeting).await
    }
}

#[async_trait]
impl Transport for Links {
    async fn send(&self, request: raftpb::Request) -> Result<raftpb::Response, SendError> {
        if self.is_held() {
            return Err(SendError(HELD.to_owned()));
        }
        let member_id = request.to_store;
        let failed = |error: TransportError| SendError(error.to_string());
        let answer = self.reach(member_id).map_err(failed)?.raft(request).await;
        answer.inspect_err(|_| self.note_failure(member_id)).map_err(failed)
    }
}
