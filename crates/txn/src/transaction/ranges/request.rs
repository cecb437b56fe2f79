//! Range lock requests to one region after the other, each repeated until it is granted or the wait is over.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tidewater_codec::{CommitTs, StartTs};
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::internal::rangelockpb::{self, Claim, Intention, Request, Response};
use tidewater_types::internal::Shortcut;
use tokio::time::Instant;

use super::Holdings;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Sent};
use crate::key_error::{KeyFailure, of_each_holder, rolled_back};
use crate::metering::record_request;
use crate::resolver::Met;
use crate::transaction::attempt::WaitWatch;
use crate::transaction::commit::TwoPhase;
use crate::transaction::lock::millis;
use crate::transaction::lock_request::{ABANDONED_LOCKS_MIN, Waiting};
use crate::{Region, TxnError};

/// A commit that a range lock blocks waits this long at a time. It then checks whether it was interrupted.
const ADMISSION_WAIT: Duration = Duration::from_millis(500);

/// What the requests of one call have in common.
pub(super) struct RangeRequest {
    cluster: Arc<Cluster>,
    start: StartTs,
    begun: Instant,
    weight: u64,
    called: Instant,
    /// `None` if nothing is waited for.
    deadline: Option<Instant>,
    pub(super) backoff: Backoff,
    /// Learns of each store before a request is sent to it, so that even an abandoned request is released.
    pub(super) holdings: Option<Arc<Holdings>>,
    /// A store without range locks was left out.
    pub(super) has_met_unsupported: bool,
    pub(super) waits: WaitWatch,
}

pub(super) enum Reply {
    Granted(Box<Response>),
    RegionChanged,
    /// The store is TiKV, or of a release without range locks.
    Unsupported,
}

/// Ranges, in the order of their starts, that remain to be sent.
pub(super) struct Parts(VecDeque<Claim>);

impl RangeRequest {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        start: StartTs,
        begun: Instant,
        weight: u64,
        patience: Option<Duration>,
    ) -> Self {
        let (called, backoff) = (Instant::now(), cluster.backoff(cluster.config.patience.lock));
        let deadline = patience.map(|patience| called + patience);
        Self {
            cluster: cluster.clone(),
            start,
            begun,
            weight,
            called,
            deadline,
            backoff,
            holdings: None,
            has_met_unsupported: false,
            waits: WaitWatch::default(),
        }
    }

    /// Sends sorted writes, each with whether it deletes. A probe waits for range locks, but leaves no intention.
    /// Returns the keys.
    pub(super) async fn send_intentions(
        &mut self,
        writes: Vec<(Bytes, bool)>,
        is_probe: bool,
    ) -> Result<Vec<Bytes>, TxnError> {
        let (keys, deletes): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        let intend = |batch: Range<usize>| {
            let writes =
                batch.map(|at| Intention { key: keys[at].clone(), is_delete: deletes[at] }).collect();
            Command::Intend(rangelockpb::Intend { writes, is_probe, reservation: 0 })
        };
        self.send_keys(&keys, &intend).await?;
        Ok(keys)
    }

    /// Sends sorted keys, region by region. `command` receives their positions. A store without range locks is left
    /// out. Returns whether all keys were reserved.
    pub(super) async fn send_keys(
        &mut self,
        keys: &[Bytes],
        command: &(dyn Fn(Range<usize>) -> Command + Sync),
    ) -> Result<bool, TxnError> {
        let (mut sent, mut are_reserved) = (0, true);
        while let keys @ [first, ..] = &keys[sent..] {
            let region = self.cluster.locate(first, &mut self.backoff).await?;
            let (config, mut bytes) = (&self.cluster.config, 0);
            let fits = |key: &&Bytes| {
                bytes += key.len();
                region.contains(key) && bytes <= config.request_bytes_max
            };
            let count = keys.iter().take(config.request_keys_max).take_while(fits).count().max(1);
            are_reserved &= match self.send(&region, &|| command(sent..sent + count)).await? {
                Reply::RegionChanged => continue,
                Reply::Granted(response) => response.is_reserved,
                Reply::Unsupported => {
                    self.has_met_unsupported = true;
                    false
                }
            };
            sent += count;
        }
        Ok(are_reserved)
    }

    pub(super) async fn send(
        &mut self,
        region: &Region,
        command: &(dyn Fn() -> Command + Sync),
    ) -> Result<Reply, TxnError> {
        let (mut waiting, mut abandoned) = (None, 0);
        loop {
            let (asked, is_probe) = (Instant::now(), abandoned >= ABANDONED_LOCKS_MIN);
            let is_watched = self.deadline.is_some() && self.waits.is_armed();
            let left = self
                .deadline
                .filter(|_| !is_watched)
                .map_or(0, |deadline| millis(deadline.saturating_duration_since(asked)).max(1));
            let note = |store_id, lease| self.holdings.iter().for_each(|own| own.note_store(store_id, lease));
            let request = || {
                note(region.leader_store(), None);
                Request {
                    context: None,
                    start_ts: self.start.into_inner(),
                    ttl_ms: millis(self.begun.elapsed() + self.cluster.config.lock_ttl),
                    wait_ms: if is_probe { left.min(1) } else { left },
                    weight: self.weight,
                    command: Some(command()),
                }
            };
            let sent = self.cluster.send(region, &mut self.backoff, request).await;
            // Another request may have changed the leader in between.
            let lease = if let Ok(Sent::Answer(response)) = &sent { response.lease } else { None };
            self.backoff.store_id.into_iter().for_each(|store_id| note(store_id, lease));
            let Sent::Answer(mut response) = sent? else { return Ok(Reply::RegionChanged) };
            let lock = match response.error.take().map(|error| KeyFailure::new(*error, self.start)) {
                None if response.is_unsupported => return Ok(Reply::Unsupported),
                None => return Ok(Reply::Granted(response)),
                Some(KeyFailure::Locked(lock)) => lock,
                Some(failure) => return Err(failure.into_error(self.start)),
            };
            if is_watched {
                self.waits.note_wait();
                continue;
            }
            let left =
                self.cluster.resolve_locks(of_each_holder(*lock), Met::ByWrite, &mut self.backoff).await?;
            abandoned = if left.wait.is_none() { abandoned + 1 } else { 0 };
            if let Some((lock, remaining)) = left.wait.filter(|_| !is_probe || self.deadline.is_none()) {
                let new = || Box::new(Waiting::new(&self.cluster, self.called, self.deadline, &self.backoff));
                Box::pin(waiting.get_or_insert_with(new).wait(&lock, remaining, asked)).await?;
            }
        }
    }
}

impl Parts {
    pub(super) fn new(claims: Vec<Claim>) -> Self {
        Self(claims.into())
    }

    pub(super) fn into_claims(self) -> VecDeque<Claim> {
        self.0
    }

    /// Takes the first parts that lie in one region and fit in one request.
    pub(super) async fn next(
        &mut self,
        cluster: &Cluster,
        backoff: &mut Backoff,
    ) -> Result<Option<(Arc<Region>, Vec<Claim>)>, TxnError> {
        let Some(first) = self.0.front() else { return Ok(None) };
        let region = cluster.locate(&first.start, backoff).await?;
        let (mut taken, mut beyond, mut bytes) = (Vec::new(), Vec::new(), 0);
        while taken.len() < cluster.config.request_keys_max
            && bytes < cluster.config.request_bytes_max
            && self.0.front().is_some_and(|next| region.contains(&next.start))
            && let Some(mut part) = self.0.pop_front()
        {
            if !region.end().is_empty() && *region.end() < part.end {
                beyond.push(Claim { start: region.end().clone(), ..part.clone() });
                part.end = region.end().clone();
            }
            bytes += part.start.len() + part.end.len();
            taken.push(part);
        }
        self.put_back(beyond);
        Ok(Some((region, taken)))
    }

    pub(super) fn put_back(&mut self, parts: Vec<Claim>) {
        parts.into_iter().rev().for_each(|part| self.0.push_front(part));
    }
}

/// Announces sorted writes by one call of a store in this process, or only probes if there are no `holdings`.
///
/// Returns `None` if that takes a wait, a retry or a second region. The store may then have recorded some of them.
pub(super) fn intend_directly(
    cluster: &Cluster,
    start: StartTs,
    begun: Instant,
    writes: &[(Bytes, bool)],
    holdings: Option<&Holdings>,
) -> Option<()> {
    let ((first, _), (last, _)) = writes.first().zip(writes.last())?;
    if writes.len() > cluster.config.request_keys_max
        || (first != last && !cluster.regions.find(first)?.contains(last))
    {
        return None;
    }
    let (mut context, asked) = (Default::default(), Instant::now());
    let store = cluster.local_leader(Shortcut::DirectLocks, &mut context, first)?;
    if let Some(holdings) = holdings {
        holdings.note_store(context.peer?.store_id, None);
    }
    let writes = writes.iter().map(|(key, is_delete)| Intention { key: key.clone(), is_delete: *is_delete });
    let intend =
        rangelockpb::Intend { writes: writes.collect(), is_probe: holdings.is_none(), reservation: 0 };
    let request = Request {
        context: Some(context),
        start_ts: start.into_inner(),
        ttl_ms: millis(asked - begun + cluster.config.lock_ttl),
        command: Some(Command::Intend(intend)),
        ..Default::default()
    };
    let response = store.range_lock(request).now_or_never()?;
    record_request(None, asked.elapsed());
    let response = response.ok()??;
    (response.error.is_none() && response.region_error.is_none() && !response.is_unsupported).then_some(())
}

/// Fails if another transaction has written to a claimed range, or may still do so before `commit`.
pub(in crate::transaction) async fn confirm(
    cluster: &Cluster,
    start: StartTs,
    claims: Vec<Claim>,
    commit: CommitTs,
) -> Result<(), TxnError> {
    let (mut pending, mut backoff) = (Parts::new(claims), cluster.backoff(cluster.config.patience.prewrite));
    while let Some((region, claims)) = pending.next(cluster, &mut backoff).await? {
        let request = || {
            let confirm = rangelockpb::Confirm { claims: claims.clone(), commit_ts: commit.into_inner() };
            Request {
                start_ts: start.into_inner(),
                command: Some(Command::Confirm(confirm)),
                ..Default::default()
            }
        };
        match cluster.send(&region, &mut backoff, request).await? {
            Sent::RegionChanged => pending.put_back(claims),
            Sent::Answer(response) if response.is_unsupported => {
                return Err(rolled_back(start, "a range that it has read is on a store without range locks"));
            }
            Sent::Answer(response) => match response.error.map(|error| KeyFailure::new(*error, start)) {
                None => {}
                Some(KeyFailure::Fatal(TxnError::RolledBack { .. })) => {
                    return Err(rolled_back(
                        start,
                        "another transaction has written to a range that it has read",
                    ));
                }
                Some(failure) => return Err(failure.into_error(start)),
            },
        }
    }
    Ok(())
}

/// Waits once in the queue of a key whose prewrite was refused, where a deadlock with a range lock is detected.
pub(in crate::transaction) async fn await_admission(
    commit: &TwoPhase,
    key: &Bytes,
    backoff: &mut Backoff,
) -> Result<(), TxnError> {
    let is_delete = commit
        .mutations
        .binary_search_by(|write| write.key.cmp(key))
        .is_ok_and(|at| commit.mutations[at].value.is_empty());
    let request = || {
        let writes = vec![Intention { key: key.clone(), is_delete }];
        Request {
            start_ts: commit.start.into_inner(),
            wait_ms: millis(
                commit.lock_wait_timeout.saturating_sub(commit.called.elapsed()).min(ADMISSION_WAIT),
            ),
            weight: commit.mutations.len() as u64,
            command: Some(Command::Intend(rangelockpb::Intend { writes, is_probe: true, reservation: 0 })),
            ..Default::default()
        }
    };
    // A probe changes nothing, so a lost response says nothing about the commit.
    let response = commit.cluster.send_to_key(key, &mut backoff.fork(), request).await?;
    match response.error.map(|error| KeyFailure::new(*error, commit.start)) {
        Some(KeyFailure::Fatal(deadlock @ TxnError::Deadlock { .. })) => Err(deadlock),
        _ => Ok(()),
    }
}
