//! Writing derived keys below all that was committed since a snapshot, in one step and without locks.

use tidewater_codec::{Key, TimeStamp};
use tidewater_proto::kvrpcpb::{Mutation, PrewriteRequest};

use crate::backoff::Backoff;
use crate::cluster::Sent;
use crate::grouping::{Batch, Done, Keyed};
use crate::{TxnClient, TxnError};

/// A timestamp at which no transaction begins or commits.
#[derive(Debug, Clone, Copy)]
pub struct ReservedMoment(TimeStamp);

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
    /// store declined, as any TiKV does; some pairs may have been written then.
    pub async fn backdate(
        &self,
        mut pairs: Vec<(Key, Vec<u8>)>,
        moment: ReservedMoment,
    ) -> Result<bool, TxnError> {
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
                start_version: moment.0.prev().into_inner(),
                min_commit_ts: moment.0.into_inner(),
                ..Default::default()
            };
            let done = cluster.send(&batch.region, &mut backoff, command).await.map(|sent| match sent {
                Sent::Answer(response) => Done::Answer(response.backdated),
                Sent::RegionChanged => Done::Again(batch.items),
            });
            (done, backoff)
        };
        Ok(!cluster.for_each_batch(batches, &mut backoff, write).await?.contains(&false))
    }
}
