//! The append requests to one follower: which are merged, when they are sent, and how many are in flight.
//!
//! ```text
//!  openraft ──> held (merged) ──> in flight, answered in order ──> openraft
//! ```
//!
//! A request with entries is normally sent at once, without waiting for earlier ones. Two kinds are held briefly and
//! merged with their successors: a request that only announces a commit, and the requests to a *spare* follower, whose
//! acknowledgments have lately not been needed for a majority.
//!
//! # Invariant
//! **A response is reported only if it was requested after every request that it covers was taken from `openraft`.**
//! `openraft` dates the leader's lease and its read index from the newest request whose entries the follower has. A
//! request without entries that is taken while its predecessor is in flight would lend it a later date.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Weak;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::log::size_of;
use crate::network::Link;
use crate::types::{LogId, RaftMembership, Types};

/// A new commit index waits this long for entries to travel with.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(2);
/// Entries for a spare follower wait this long. It is the delay of one commit if another follower fails.
const SPARE_DELAY: Duration = Duration::from_millis(4);
/// A follower is spare after this many consecutive acknowledgments that were not needed.
const SPARE_AFTER: u32 = 3;
/// After this many it competes again, because it may have become the faster one.
const SPARE_UNTIL: u32 = 256;

const REQUESTS_IN_FLIGHT_MAX: usize = 8;
const BYTES_IN_FLIGHT_MAX: usize = 2 << 20;
/// A larger request gains nothing from waiting.
const HELD_BYTES_MAX: usize = 64 << 10;

type Request = AppendEntriesRequest<Types>;
type Response = Result<AppendEntriesResponse<Types>, RPCError<Types>>;
type Progress = Result<StreamAppendResult<Types>, RPCError<Types>>;

/// The optimizations of replication that tests can disable.
#[derive(Debug, Clone, Copy)]
pub struct Pacing {
    /// Several rounds of a group can be in progress.
    pub pipelines: bool,
    /// Spare followers receive their entries in batches.
    pub delays_spares: bool,
}

impl Default for Pacing {
    fn default() -> Self {
        Self { pipelines: true, delays_spares: true }
    }
}

/// The last entry that each follower of a group has acknowledged. It decides only the timing of requests.
#[derive(Default)]
pub(crate) struct Acknowledged(Mutex<BTreeMap<u64, LogId>>);

impl Acknowledged {
    /// Records an acknowledgment, and returns whether the leader and the other followers already had a majority for
    /// the first of its entries.
    fn note(
        &self,
        members: &RaftMembership,
        leader: u64,
        follower: u64,
        (first, last): (LogId, LogId),
    ) -> bool {
        let mut acknowledged = self.0.lock();
        acknowledged.retain(|peer, _| members.get_node(peer).is_some());
        acknowledged.insert(follower, last);
        let has_entry =
            |peer: u64| peer == leader || (peer != follower && acknowledged.get(&peer) >= Some(&first));
        let mut configs = members.get_joint_config().iter();
        configs.all(|voters| voters.iter().filter(|peer| has_entry(**peer)).count() > voters.len() / 2)
    }
}

struct Held {
    request: Request,
    bytes: usize,
    until: Instant,
}

struct Sent {
    previous: Option<LogId>,
    first: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
    /// Kept if the request may overtake its predecessor on the network.
    copy: Option<Request>,
    /// Whether its response would violate the invariant. That of a later request replaces it.
    is_superseded: bool,
}

struct Pipeline<'s> {
    link: &'s Link,
    option: RPCOption,
    /// `None` once it has ended.
    input: Option<BoxStream<'static, Request>>,
    /// The end of the last request that was taken; `None` before the first, which may be a probe and is never held.
    taken: Option<Option<LogId>>,
    held: Option<Held>,
    sent: VecDeque<Sent>,
    responses: FuturesOrdered<BoxFuture<'s, Response>>,
    /// Requests have arrived out of order, so no more are sent until all are acknowledged.
    is_draining: bool,
    /// Consecutive acknowledgments that were not needed.
    unneeded: u32,
}

/// Sends the requests, and returns their results in order up to the first failure.
pub(crate) fn run<'s>(
    link: &'s Link,
    input: BoxStream<'static, Request>,
    option: RPCOption,
) -> BoxStream<'s, Progress> {
    let pipeline = Pipeline {
        link,
        option,
        input: Some(input),
        taken: None,
        held: None,
        sent: VecDeque::new(),
        responses: FuturesOrdered::new(),
        is_draining: false,
        unneeded: 0,
    };
    let progress = futures::stream::unfold(Some(Box::new(pipeline)), |pipeline| async move {
        let mut pipeline = pipeline?;
        let (progress, continues) = pipeline.next().await?;
        Some((progress, continues.then_some(pipeline)))
    });
    progress.boxed()
}

fn last_of(request: &Request) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

async fn next_of(input: &mut Option<BoxStream<'static, Request>>) -> Option<Request> {
    input.as_mut()?.next().await
}

impl Pipeline<'_> {
    /// Returns the next result, and whether more can follow.
    async fn next(&mut self) -> Option<(Progress, bool)> {
        let log = &self.link.sender.log;
        while self.input.is_some() || self.held.is_some() || !self.sent.is_empty() {
            let due = self.held.as_ref().map(|held| held.until).filter(|_| self.has_room());
            if due.is_some_and(|due| due <= Instant::now()) {
                self.send();
                continue;
            }
            let appended = log.appended();
            // A spare follower's task is not woken for each entry: `send` collects them.
            let is_interested = self.has_room() && !(self.is_spare() && self.held.is_some());
            let may_take = is_interested && self.may_take();
            tokio::select! {
                biased;
                Some(response) = self.responses.next() => {
                    if let Some(result) = self.receive(response).await {
                        return Some(result);
                    }
                }
                request = next_of(&mut self.input), if may_take => self.hold(request),
                () = appended, if is_interested && !may_take => {}
                () = async { sleep_until(due.unwrap_or_else(Instant::now)).await }, if due.is_some() => self.send(),
            }
        }
        None
    }

    fn is_spare(&self) -> bool {
        self.link.sender.pacing.delays_spares && self.unneeded % SPARE_UNTIL >= SPARE_AFTER
    }

    fn has_room(&self) -> bool {
        self.sent.is_empty()
            || (self.link.sender.pacing.pipelines
                && !self.is_draining
                && self.sent.len() < REQUESTS_IN_FLIGHT_MAX
                && self.sent.iter().map(|sent| sent.bytes).sum::<usize>() < BYTES_IN_FLIGHT_MAX)
    }

    /// While requests are in flight, the next is taken only if the log has entries for it, so that hardly any response
    /// is superseded.
    fn may_take(&self) -> bool {
        let has_entries = || self.link.sender.log.end() > self.taken.flatten().map(|id| id.index);
        self.input.is_some()
            && self.held.as_ref().is_none_or(|held| held.bytes < HELD_BYTES_MAX)
            && (self.sent.is_empty() || has_entries())
    }

    fn hold(&mut self, request: Option<Request>) {
        let Some(mut request) = request else {
            self.input = None;
            self.held.iter_mut().for_each(|held| held.until = Instant::now());
            return;
        };
        let last = last_of(&request);
        self.sent.iter_mut().for_each(|sent| sent.is_superseded |= sent.last == last);
        let mut bytes = request.entries.iter().map(size_of).sum();
        let delay = match self.taken.replace(last) {
            None => Duration::ZERO,
            Some(_) if self.is_spare() => SPARE_DELAY,
            Some(_) if request.entries.is_empty() => COMMIT_NOTICE_DELAY,
            Some(_) => Duration::ZERO,
        };
        let mut until = Instant::now() + delay;
        if let Some(mut earlier) = self.held.take() {
            assert_eq!(last_of(&earlier.request), request.prev_log_id, "requests to a follower have no gaps");
            earlier.request.entries.append(&mut request.entries);
            (request.prev_log_id, request.entries) = (earlier.request.prev_log_id, earlier.request.entries);
            (bytes, until) = (bytes + earlier.bytes, until.min(earlier.until));
        }
        if bytes >= HELD_BYTES_MAX {
            until = Instant::now();
        }
        self.held = Some(Held { request, bytes, until });
    }

    fn send(&mut self) {
        while self.is_spare()
            && self.may_take()
            && let Some(request) = next_of(&mut self.input).now_or_never()
        {
            self.hold(request);
        }
        let Some(Held { request, bytes, .. }) = self.held.take() else { return };
        self.sent.push_back(Sent {
            previous: request.prev_log_id,
            first: request.entries.first().map(|entry| entry.log_id),
            last: last_of(&request),
            bytes,
            copy: (!self.sent.is_empty()).then(|| request.clone()),
            is_superseded: false,
        });
        self.responses.push_back(self.link.append(request, self.option.clone()).boxed());
    }

    async fn receive(&mut self, mut response: Response) -> Option<(Progress, bool)> {
        let sent = self.sent.pop_front()?;
        assert_eq!(self.sent.len(), self.responses.len(), "each request in flight has one pending response");
        let held = self.held.iter().map(|held| last_of(&held.request));
        assert!(
            sent.is_superseded
                || self.sent.iter().map(|later| later.last).chain(held).all(|last| last > sent.last),
            "a reported response must not cover a request that was taken after it was sent"
        );
        if let (Ok(AppendEntriesResponse::Conflict), Some(request)) = (&response, sent.copy) {
            // Its predecessor has arrived by now. `openraft` would conclude that the follower has lost entries.
            metrics::counter!("tidewater_raft_appends_reordered_total").increment(1);
            self.is_draining = true;
            response = Box::pin(self.link.append(request, self.option.clone())).await;
        }
        self.is_draining &= !self.sent.is_empty();
        match response {
            Ok(AppendEntriesResponse::Success) => {
                if let Some(entries) = sent.first.zip(sent.last) {
                    self.unneeded =
                        if self.was_unneeded(entries) { self.unneeded.wrapping_add(1) } else { 0 };
                }
                (!sent.is_superseded).then_some((Ok(Ok(sent.last)), true))
            }
            Ok(AppendEntriesResponse::PartialSuccess(_)) if sent.is_superseded => {
                Some((Err(crate::network::nonsense("the follower accepted only some entries")), false))
            }
            other => {
                Some((other.map(|response| response.into_stream_result(sent.previous, sent.last)), false))
            }
        }
    }

    fn was_unneeded(&self, entries: (LogId, LogId)) -> bool {
        let sender = &self.link.sender;
        let Some(group) = sender.group.get().and_then(Weak::upgrade) else { return false };
        let membership = group.raft.server_metrics().borrow_watched().membership_config.clone();
        sender.acknowledged.note(membership.membership(), sender.peer_id, self.link.to_peer, entries)
    }
}
