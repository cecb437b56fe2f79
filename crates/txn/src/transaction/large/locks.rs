//! Where a large transaction has locks, and their resolution region by region.

use std::future::Future;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tidewater_codec::StartTs;
use tidewater_meter::inherit;
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::kvrpcpb;

use crate::TxnError;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Sent};
use crate::key_error::KeyFailure;
use crate::resolver::Outcome;

/// The regions that are resolved at the same time.
const REGIONS_PARALLEL_MAX: usize = 4;

/// While this exists, the heartbeats of the transaction go on whatever its age.
pub(in crate::transaction) struct LargeLocks {
    cluster: Arc<Cluster>,
    start: StartTs,
    primary: Bytes,
    /// One for each chunk.
    spans: Vec<RangeInclusive<Bytes>>,
    /// Until this is set, a commit would publish a part of the work.
    pub(super) is_complete: bool,
}

impl LargeLocks {
    pub(in crate::transaction) fn new(cluster: &Arc<Cluster>, start: StartTs, primary: Bytes) -> Box<Self> {
        cluster.heart_beats.begin_large(start);
        Box::new(Self { cluster: Arc::clone(cluster), start, primary, spans: Vec::new(), is_complete: false })
    }

    /// Adds a sorted chunk. Its keys are copied, because they may share the memory of many others.
    pub(in crate::transaction) fn note(&mut self, chunk: &[Mutation]) {
        if let Some((first, last)) = chunk.first().zip(chunk.last()) {
            self.spans.push(Bytes::copy_from_slice(&first.key)..=Bytes::copy_from_slice(&last.key));
        }
    }

    /// Starts a task that resolves the locks, and returns its end. Without an outcome it asks the primary, and rolls
    /// that back unless it is committed.
    pub(in crate::transaction) fn resolve(
        mut self: Box<Self>,
        outcome: Option<Outcome>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let task = tokio::spawn(inherit(async move {
            if let Err(error) = self.try_resolve(outcome).await {
                tracing::warn!(start = %self.start, %error, "failed to resolve the locks of a large transaction");
            }
        }));
        async move { drop(task.await) }
    }

    pub(in crate::transaction) async fn try_resolve(
        &mut self,
        outcome: Option<Outcome>,
    ) -> Result<(), TxnError> {
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => self.cluster.end_of(&self.primary, self.start, &mut self.backoff()).await?,
        };
        self.spans.sort_unstable_by(|one, other| one.start().cmp(other.start()));
        let (mut regions, mut running, mut result) = (self.regions().await?, FuturesUnordered::new(), Ok(()));
        loop {
            while result.is_ok()
                && running.len() < REGIONS_PARALLEL_MAX
                && let Some((start, end)) = regions.pop()
            {
                running.push(self.resolve_range(start, end, outcome));
            }
            let Some(finished) = running.next().await else { return result };
            result = result.and(finished);
        }
    }

    /// For each region that may have locks, the first such key and the region's end. The last region comes first.
    async fn regions(&self) -> Result<Vec<(Bytes, Bytes)>, TxnError> {
        let (mut regions, mut covered_to) = (Vec::new(), Bytes::new());
        'spans: for span in &self.spans {
            while covered_to <= *span.end() {
                let start = span.start().max(&covered_to).clone();
                covered_to = self.cluster.locate(&start, &mut self.backoff()).await?.end().clone();
                regions.push((start, covered_to.clone()));
                if covered_to.is_empty() {
                    break 'spans;
                }
            }
        }
        regions.reverse();
        Ok(regions)
    }

    /// An empty end is unbounded.
    async fn resolve_range(&self, mut start: Bytes, end: Bytes, outcome: Outcome) -> Result<(), TxnError> {
        let request = || kvrpcpb::ResolveLockRequest {
            start_version: self.start.into_inner(),
            commit_version: outcome.commit_version(),
            ..Default::default()
        };
        let (mut patience, mut bounds) = (self.backoff(), None::<(Bytes, Bytes)>);
        loop {
            let region = self.cluster.locate(&start, &mut patience).await?;
            // A region is split again and again while it receives its versions. That is progress.
            let current = (region.start().clone(), region.end().clone());
            if bounds != Some(current.clone()) {
                (patience, bounds) = (self.backoff(), Some(current));
            }
            let Sent::Answer(response) = self.cluster.send(&region, &mut patience, request).await? else {
                continue;
            };
            match response.error.map(|error| KeyFailure::new(error, self.start)) {
                None | Some(KeyFailure::LockNotFound) => {}
                Some(failure) => return Err(failure.into_error(self.start)),
            }
            if region.end().is_empty() || (!end.is_empty() && *region.end() >= end) {
                return Ok(());
            }
            start = region.end().clone();
        }
    }

    fn backoff(&self) -> Backoff {
        self.cluster.backoff(self.cluster.config.patience.commit)
    }
}

impl Drop for LargeLocks {
    fn drop(&mut self) {
        self.cluster.heart_beats.end_large(self.start);
    }
}
