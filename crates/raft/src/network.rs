//! How the members of a group reach each other.

use std::{
    future::Future,
    iter::repeat_n,
    pin::pin,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use async_trait::async_trait;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::{
    AnyError, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RPCTypes, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use prost::Message;
use tidewater_proto::raftpb::{self, refusal::Reason, request::Body, response::Body as Answer};

use crate::{
    election::Heard,
    group::Group,
    log::GroupLog,
    machine::{Data, Snapshot0},
    pipeline::{self, Acknowledged, Pacing},
    traffic::Traffic,
    types::{Types, Vote},
    wire,
};

/// For entries to be answered, at least.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// Each multiple of this adds a second. With a fixed timeout, a large entry could be resent forever.
const APPEND_BYTES_PER_SECOND_MIN: usize = 1 << 20;
/// For a heart beat to be answered, at least.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(500);

/// Between attempts to send entries to a member that is not reached: at first, for about ten seconds, and then. A store
/// that is gone for long is missed by thousands of groups.
const FIRST_RETRY: Duration = Duration::from_millis(10);
const FIRST_DOUBLINGS: u32 = 6;
const RETRY: Duration = Duration::from_millis(500);
const RETRIES: usize = 20;
const LATE_RETRY: Duration = Duration::from_secs(5);

/// Why a message got no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SendError(pub String);

/// Carries messages to other stores.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Hands a request to its store, and waits for the answer. It need not give up: whoever calls does.
    ///
    /// # Errors
    /// The store cannot be reached, or the answer was lost.
    async fn send(&self, request: raftpb::Request) -> Result<raftpb::Response, SendError>;
}

/// What a member needs to know to write to the others of its group.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) group_id: u64,
    pub(crate) peer_id: u64,
    pub(crate) store_id: u64,
    pub(crate) transport: Arc<dyn Transport>,
    /// Told when the others say that this peer was removed.
    pub(crate) removed: Arc<dyn Fn() + Send + Sync>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) heard: Arc<Heard>,
    pub(crate) log: GroupLog,
    pub(crate) pacing: Pacing,
    pub(crate) acknowledged: Arc<Acknowledged>,
    /// The member itself, once it runs.
    pub(crate) group: Arc<OnceLock<Weak<Group>>>,
}

/// What a way to a member is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Entries,
    Heartbeats,
    Snapshots,
}

impl RaftNetworkFactory<Types> for Sender {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &u64) -> Link {
        let sender = self.clone();
        Link { sender, to_peer: target, to_store: *node, purpose: Purpose::Entries, is_lost: false }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &u64) -> Link {
        Link { purpose: Purpose::Heartbeats, ..self.new_client(target, node).await }
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &u64) -> Link {
        Link { purpose: Purpose::Snapshots, ..self.new_client(target, node).await }
    }
}

/// The way to one member.
pub(crate) struct Link {
    pub(crate) sender: Sender,
    pub(crate) to_peer: u64,
    to_store: u64,
    purpose: Purpose,
    /// It gave no answer the last time.
    is_lost: bool,
}

pub(crate) fn unreachable(reason: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(&AnyError::error(reason.to_string())))
}

pub(crate) fn nonsense(answer: impl ToString) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&AnyError::error(answer.to_string())))
}

/// Why a request has no answer.
pub(crate) enum Unanswered {
    /// The same may be answered later.
    Lost(RPCError<Types>),
    /// It never will.
    Final(RPCError<Types>),
}

impl From<Unanswered> for RPCError<Types> {
    fn from(unanswered: Unanswered) -> Self {
        match unanswered {
            Unanswered::Lost(error) | Unanswered::Final(error) => error,
        }
    }
}

impl Link {
    async fn ask(&self, kind: RPCTypes, body: Body, limit: Duration) -> Result<Answer, RPCError<Types>> {
        Ok(self.try_ask(kind, body, limit).await?)
    }

    pub(crate) async fn try_ask(
        &self,
        kind: RPCTypes,
        body: Body,
        limit: Duration,
    ) -> Result<Answer, Unanswered> {
        let Sender { group_id, peer_id, store_id, transport, removed, .. } = &self.sender;
        let request = raftpb::Request {
            group_id: *group_id,
            from_peer: *peer_id,
            from_store: *store_id,
            to_peer: self.to_peer,
            to_store: self.to_store,
            body: Some(body),
        };
        let answer = match tokio::time::timeout(limit, transport.send(request)).await {
            Ok(answer) => answer.map_err(|error| Unanswered::Lost(unreachable(error)))?,
            Err(_) => {
                return Err(Unanswered::Lost(RPCError::Timeout(Timeout {
                    action: kind,
                    id: *peer_id,
                    target: self.to_peer,
                    timeout: limit,
                })));
            }
        };
        match answer.body {
            None => Err(Unanswered::Final(nonsense("empty response"))),
            Some(Answer::Refusal(refusal)) => {
                // A leader whose followers have been merged into another region, or removed by a later leader, hears of
                // it in no other way.
                if matches!(refusal.reason(), Reason::SenderRemoved | Reason::ReceiverRemoved) {
                    removed();
                }
                let is_passing = refusal.reason() == Reason::NotReady;
                let error = unreachable(refusal.message);
                Err(if is_passing { Unanswered::Lost(error) } else { Unanswered::Final(error) })
            }
            Some(answer) => Ok(answer),
        }
    }

    pub(crate) async fn append(
        &self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        append_response(self.ask_append(rpc, &option).await?)
    }

    async fn ask_append(
        &self,
        rpc: AppendEntriesRequest<Types>,
        option: &RPCOption,
    ) -> Result<Answer, RPCError<Types>> {
        let append = wire::append(&rpc);
        let bytes = append.encoded_len();
        // Entries for an unresponsive store are not queued in memory: they are read again after a backoff.
        let room = match append.entries.is_empty() {
            true => None,
            false => {
                let room = self.sender.traffic.begin_append(self.to_store, bytes);
                Some(room.ok_or_else(|| unreachable("too many append requests are in flight to the store"))?)
            }
        };
        let body = Body::Append(append);
        // A loaded follower is slow; to ask it again does not make it faster.
        let is_heartbeat = self.purpose == Purpose::Heartbeats;
        let limit = option.hard_ttl().max(if is_heartbeat { HEARTBEAT_TIMEOUT } else { APPEND_TIMEOUT })
            + Duration::from_secs((bytes / APPEND_BYTES_PER_SECOND_MIN) as u64);
        let answer = self.ask(RPCTypes::AppendEntries, body, limit).await;
        drop(room);
        if answer.is_err() {
            metrics::counter!("tidewater_raft_append_failures_total").increment(1);
        }
        answer
    }

    /// A member that answers heart beats again is sent at once what it lacks.
    async fn note_heard(&mut self, is_heard: bool) {
        if std::mem::replace(&mut self.is_lost, !is_heard)
            && is_heard
            && let Some(group) = self.sender.group.get().and_then(Weak::upgrade)
        {
            group.hurry(self.to_peer).await;
        }
    }

    async fn ask_vote(
        &self,
        request: &VoteRequest<Types>,
        pre_vote: bool,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let body = Body::Vote(wire::vote_request(request, pre_vote));
        if pre_vote && self.is_led(&body).await {
            return Err(unreachable("the current leader is still active"));
        }
        match self.ask(RPCTypes::Vote, body, option.hard_ttl()).await? {
            Answer::Vote(response) => wire::to_vote_response(&response).map_err(nonsense),
            _ => Err(nonsense("unexpected response to a vote request")),
        }
    }
}

fn append_response(answer: Answer) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
    match answer {
        Answer::Append(response) => wire::to_append_response(&response).map_err(nonsense),
        _ => Err(nonsense("unexpected response to an append request")),
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Data;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let answer = self.ask_append(rpc, &option).await;
        if self.purpose == Purpose::Heartbeats {
            self.note_heard(answer.is_ok()).await;
        }
        match append_response(answer?)? {
            // Heartbeats overtake entries, and `openraft` would conclude that the follower has lost these.
            AppendEntriesResponse::Conflict if self.purpose == Purpose::Heartbeats => {
                Err(unreachable("the follower is behind"))
            }
            response => Ok(response),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + openraft::OptionalSend + Unpin + 'static,
    {
        match self.purpose {
            Purpose::Entries => Box::pin(std::future::ready(Ok(pipeline::run(self, input.boxed(), option)))),
            Purpose::Heartbeats | Purpose::Snapshots => stream_append_sequential(self, input.boxed(), option),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(&rpc, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_vote(&rpc, true, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot0,
        cancel: impl Future<Output = ReplicationClosed> + openraft::OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let openraft::Snapshot { meta, snapshot } = snapshot;
        let sending = pin!(self.send_snapshot(&vote, &meta, snapshot));
        match select(pin!(cancel), sending).await {
            Either::Left((closed, _)) => Err(StreamingError::Closed(closed)),
            Either::Right((Ok(vote), _)) => Ok(SnapshotResponse::new(vote)),
            Either::Right((Err(error), _)) => Err(error.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let body = Body::Transfer(raftpb::TransferRequest {
            from: Some(wire::vote(request.from_leader())),
            to_peer: *request.to_node_id(),
            last: request.last_log_id().map(wire::log_id),
        });
        match self.ask(RPCTypes::TransferLeader, body, option.hard_ttl()).await? {
            Answer::Transfer(raftpb::TransferResponse { accepted: true }) => Ok(Ok(())),
            Answer::Transfer(_) => Err(unreachable("the leader transfer was rejected")),
            _ => Err(nonsense("unexpected response to a leader transfer")),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let first = (0..FIRST_DOUBLINGS).map(|doublings| FIRST_RETRY * 2_u32.pow(doublings));
        let late = match self.purpose {
            Purpose::Entries | Purpose::Heartbeats => LATE_RETRY,
            // Nobody tells when whoever refused it would take it.
            Purpose::Snapshots => RETRY,
        };
        Some(Backoff::new(first.chain(repeat_n(RETRY, RETRIES)).chain(std::iter::repeat(late))))
    }
}
