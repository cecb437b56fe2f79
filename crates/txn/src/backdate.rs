//! Writing derived keys below all that was committed since a snapshot, in one step and without locks.

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tidewater_codec::{Key, Pairs, StartTs, TimeStamp, meta_key};
use tidewater_proto::kvrpcpb::{Mutation, PrewriteRequest};
use tidewater_resource::internal::memory::budget;

use crate::backoff::Backoff;
use crate::cluster::Sent;
use crate::grouping::{Batch, Done, Keyed};
use crate::{OnePhaseCommit, TxnClient, TxnError};

/// Bytes of a sorted run in one request, of which a store makes a file. It needs three times as much memory.
const RUN_BYTES_MAX: u64 = 32 << 20;
/// Room for the pair by which a run passes that, so that its buffer need not be copied.
const PAIR_BYTES: usize = 16 << 10;
/// Runs that are written at a time.
const RUNS_PARALLEL_MAX: usize = 2;

/// A timestamp at which no transaction begins or commits.
#[derive(Debug, Clone, Copy)]
pub struct ReservedMoment(TimeStamp);

impl ReservedMoment {
    fn request(self) -> PrewriteRequest {
        let (start_version, min_commit_ts) = (self.0.prev().into_inner(), self.0.into_inner());
        PrewriteRequest { start_version, min_commit_ts, ..Default::default() }
    }
}

#[derive(Clone)]
struct Pair(Mutation);

impl Keyed for Pair {
    fn key(&self) -> &[u8] {
        &self.0.key
    }

    fn bytes(&self) -> usize {
        self.0.key.len() + self.0.value.len()
    }
}

impl TxnClient {
    /// Returns the key of the log backup's task. While it exists, backdated writes are declined, because a log of
    /// commits would miss them.
    pub fn log_backup_key() -> Key {
        meta_key::string_key(b"LogBackup")
    }

    /// This is checked again after a write, which the first snapshot of a new log backup may have missed.
    fn may_backdate(&self) -> BoxFuture<'_, Result<bool, TxnError>> {
        Box::pin(async move {
            if self.cluster.is_tikv() {
                return Ok(false);
            }
            let now = StartTs(self.current_timestamp().await?);
            Ok(self.snapshot(now).get(&Self::log_backup_key()).await?.is_none())
        })
    }

    /// Reserves a moment for [`Self::backdate`].
    pub async fn reserve_moment(&self) -> Result<ReservedMoment, TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.timestamp);
        // Stores choose commit timestamps one tick above a read. No client reads at the middle one of three: not even
        // one that names a time of the clock, which has no ticks.
        loop {
            match self.pd().timestamps(3).await {
                Ok(last) => {
                    let last = TimeStamp::compose(last.physical.unsigned_abs(), last.logical.unsigned_abs());
                    return Ok(ReservedMoment(last));
                }
                Err(error) => self.cluster.pause_for_pd(&mut backoff, error).await?,
            }
        }
    }

    /// Writes pairs as if they had been committed at a reserved moment. They are derived from a snapshot that was taken
    /// after it, and that the caller keeps open.
    ///
    /// This is not atomic, and changes the past: it is only for keys that no client reads yet. `false` means that a
    /// store declined, as any TiKV does, or that log backup is running; some pairs may have been written then.
    pub async fn backdate(
        &self,
        mut pairs: Vec<(Key, Vec<u8>)>,
        moment: ReservedMoment,
    ) -> Result<bool, TxnError> {
        if !self.may_backdate().await? {
            return Ok(false);
        }
        pairs.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        let put = |(key, value): (Key, Vec<u8>)| {
            Pair(Mutation { key: key.into_bytes().into(), value: value.into(), ..Default::default() })
        };
        let cluster = &self.cluster;
        let mut backoff = cluster.backoff(cluster.config.patience.prewrite);
        let batches = cluster.batches(pairs.into_iter().map(put).collect(), &mut backoff).await?;
        let write = |batch: Batch<Pair>, mut backoff: Backoff| async move {
            let command = || PrewriteRequest {
                backdated: batch.items.iter().map(|pair| pair.0.clone()).collect(),
                ..moment.request()
            };
            let done = cluster.send(&batch.region, &mut backoff, command).await.map(|sent| match sent {
                Sent::Answer(response) => Done::Answer(response.backdated),
                Sent::RegionChanged => Done::Again(batch.items),
            });
            (done, backoff)
        };
        Ok(!cluster.for_each_batch(batches, &mut backoff, write).await?.contains(&false)
            && self.may_backdate().await?)
    }

    /// Whether its store makes files of sorted runs: then [`Self::backdate_runs`] is the faster the more it is given.
    pub fn ingests_runs(&self) -> bool {
        let config = &self.cluster.config;
        config.one_phase_commit == OnePhaseCommit::AcrossRegions && config.keyspace.is_none()
    }

    /// [`Self::backdate`] for very many pairs, in runs that are each sorted.
    pub async fn backdate_runs(&self, runs: &[Pairs], moment: ReservedMoment) -> Result<bool, TxnError> {
        let mut merged = Pairs::merged(runs);
        if !self.ingests_runs() {
            let pairs = Vec::from_iter(merged.map(|(key, value)| (Key::new(key), value.to_vec())));
            return self.backdate(pairs, moment).await;
        }
        let (mut writes, mut written) = (FuturesUnordered::new(), self.may_backdate().await);
        let mut left: usize = runs.iter().map(Pairs::size).sum();
        let run_bytes = budget().share(64, RUN_BYTES_MAX / 8, RUN_BYTES_MAX) as usize;
        // No request may outlive the call, whatever becomes of the others.
        loop {
            while matches!(written, Ok(true)) && writes.len() < RUNS_PARALLEL_MAX {
                let mut run = Pairs::with_capacity(left.min(run_bytes + PAIR_BYTES));
                while let Some((key, value)) = (run.size() < run_bytes).then(|| merged.next()).flatten() {
                    run.push(key, value);
                }
                if run.size() == 0 {
                    break;
                }
                left = left.saturating_sub(run.size());
                writes.push(self.send_run(run, moment));
            }
            let Some(one) = writes.next().await else { return Ok(written? && self.may_backdate().await?) };
            written = written.and_then(|all| Ok(all & one?));
        }
    }

    /// Region by region.
    async fn send_run(&self, mut run: Pairs, moment: ReservedMoment) -> Result<bool, TxnError> {
        let cluster = &self.cluster;
        let mut backoff = cluster.backoff(cluster.config.patience.prewrite);
        loop {
            let Some(first) = run.iter().next().map(|(key, _)| key.to_vec()) else { return Ok(true) };
            let region = cluster.locate(&first, &mut backoff).await?;
            let rest = run.split_while(|key| region.contains(key));
            let bytes = Bytes::from(run.into_bytes());
            let command = || PrewriteRequest { backdated_run: bytes.clone(), ..moment.request() };
            run = match cluster.send(&region, &mut backoff, command).await? {
                Sent::Answer(response) if response.backdated => rest,
                Sent::Answer(_) => return Ok(false),
                Sent::RegionChanged => {
                    let mut all = Pairs::from_bytes(bytes.into()).expect("it was made of pairs");
                    all.append(&rest);
                    all
                }
            };
        }
    }
}
