//! Open snapshots keep what they read from garbage collection.
//!
//! Garbage is what no snapshot at the *safe point* or later can see. A client counts its open snapshots, and the
//! *claim* it keeps with the placement driver stays below the oldest of them ([`TxnClient::claim_versions`]); so does
//! the safe point, which no claim lets pass.
//!
//! A claim lapses if nobody renews it, and then the safe point may have risen above a snapshot. So every answer is
//! followed by a look at the claim, which costs no request while it holds; else the placement driver is asked how far
//! it has come. That is after the answer, which is complete if the safe point has not come so far even then.
//!
//! A commit needs the same protection. Garbage collection removes the deletions and rollback records that a prewrite
//! conflicts with, and the commit record by which a repeated request is recognized. So a transaction must not commit
//! once the safe point has reached its start, and a refusal no longer proves that it has not committed.
//!
//! What we leave out: a request of ours that arrives a minute late can raise the claim above a snapshot of the past
//! that was begun since, until the next renewal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_proto::{PdError, pdpb};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::{TxnClient, TxnError};

/// How long a claim lasts that is not renewed.
const CLAIM_TTL: Duration = Duration::from_secs(600);
/// What the client does not use of it: the placement driver goes by another clock.
pub(crate) const CLAIM_MARGIN: Duration = Duration::from_secs(60);
/// A claim stays so far behind the present: a timestamp may be on its way to the snapshot that it is for.
const BEHIND: Duration = Duration::from_secs(60);
/// Whoever collects garbage says so under this name, as TiDB does: PD then takes no claim below what is being
/// collected.
const COLLECTOR: &str = "gc_worker";
/// The name of a claim that is never made.
const PROBE: &str = "tidewater-probe";

/// The open snapshots of a client, and its claim.
#[derive(Default)]
pub(crate) struct OpenSnapshots {
    /// How many there are of each timestamp.
    open: Mutex<BTreeMap<StartTs, usize>>,
    /// `None` until the first: a client that claims nothing reads on its own risk.
    claim: RwLock<Option<Claim>>,
    /// Held while the claim is changed.
    claiming: tokio::sync::Mutex<()>,
}

/// Nothing that a snapshot at `from` or later sees is collected until then.
#[derive(Debug, Clone, Copy)]
struct Claim {
    from: TimeStamp,
    until: Instant,
    /// The same by PD's clock. This machine's clock stands still while it is suspended.
    until_ts: TimeStamp,
    /// A renewal gives up the snapshots that are older than this.
    longest: Duration,
}

/// An open snapshot, counted.
pub(crate) struct Open {
    all: Arc<OpenSnapshots>,
    ts: StartTs,
}

impl Open {
    pub(crate) fn new(all: &Arc<OpenSnapshots>, ts: StartTs) -> Self {
        // The newest versions are never garbage.
        if !ts.0.is_max() {
            *all.open.lock().entry(ts).or_default() += 1;
        }
        Self { all: Arc::clone(all), ts }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        if self.ts.0.is_max() {
            return;
        }
        let mut open = self.all.open.lock();
        if let Some(count) = open.get_mut(&self.ts) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.ts);
            }
        }
    }
}

impl OpenSnapshots {
    /// Whether the claim, if there is one, still covers a snapshot.
    pub(crate) fn covers(&self, ts: StartTs) -> bool {
        ts.0.is_max()
            || self.claim.read().is_none_or(|claim| claim.from <= ts.0 && Instant::now() < claim.until)
    }

    /// Whether the safe point stays below the start of a transaction of this age for another [`CLAIM_MARGIN`].
    pub(crate) fn protects(&self, start: StartTs, age: Duration) -> bool {
        self.claim.read().is_none_or(|claim| {
            claim.from < start.0 && Instant::now() < claim.until && age + CLAIM_MARGIN < claim.longest
        })
    }

    pub(crate) fn has_claim(&self) -> bool {
        self.claim.read().is_some()
    }

    /// Ends the claim if it has expired by this timestamp.
    pub(crate) fn observe(&self, now: TimeStamp) {
        let has_expired = self.claim.read().is_some_and(|claim| claim.until_ts <= now);
        if has_expired && let Some(claim) = self.claim.write().as_mut().filter(|claim| claim.until_ts <= now)
        {
            claim.until = Instant::now();
        }
    }

    /// From where on versions are needed.
    fn needed(&self, now: TimeStamp, longest: Duration) -> TimeStamp {
        let ago = |span: Duration| {
            let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
            TimeStamp::compose(now.physical_ms().saturating_sub(millis), 0)
        };
        let oldest = self.open.lock().first_key_value().map(|(ts, _)| *ts);
        // Below the oldest: at the safe point itself locks are settled, whether or not their transactions live.
        let oldest = oldest.map_or(TimeStamp::MAX, |ts| ts.0.prev());
        oldest.min(ago(BEHIND)).max(ago(longest))
    }
}

impl Cluster {
    /// Error [`TxnError::Collected`] if something may be missing in what was read at `ts`.
    pub(crate) async fn check_kept(&self, ts: StartTs) -> Result<(), TxnError> {
        if self.kept.covers(ts) {
            return Ok(());
        }
        let safe_point = Box::pin(self.gc_safe_point()).await?;
        if safe_point > ts.0 { Err(TxnError::Collected { start: ts, safe_point }) } else { Ok(()) }
    }

    /// Error [`TxnError::Collected`] if records may be missing that decide about the commit of a transaction.
    pub(crate) async fn check_commit_records(&self, start: StartTs, age: Duration) -> Result<(), TxnError> {
        if self.kept.protects(start, age) {
            return Ok(());
        }
        Box::pin(self.check_above_safe_point(start)).await
    }

    /// Like [`Self::check_commit_records`], without relying on the claim.
    pub(crate) async fn check_above_safe_point(&self, start: StartTs) -> Result<(), TxnError> {
        let safe_point = self.gc_safe_point().await?;
        if safe_point >= start.0 { Err(TxnError::Collected { start, safe_point }) } else { Ok(()) }
    }

    pub(crate) async fn gc_safe_point(&self) -> Result<TimeStamp, TxnError> {
        let mut backoff = self.backoff(self.config.patience.timestamp);
        loop {
            match self.pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await {
                Ok(answer) => return Ok(TimeStamp::new(answer.safe_point)),
                Err(error) => self.pause_for_pd(&mut backoff, error).await?,
            }
        }
    }

    /// Claims all versions from `from` on, or from where they still are; gives that, and from where on anybody needs
    /// them.
    async fn claim(
        &self,
        id: &str,
        ttl_secs: i64,
        from: TimeStamp,
    ) -> Result<(TimeStamp, TimeStamp), TxnError> {
        let mut backoff = self.backoff(self.config.patience.timestamp);
        let mut from = from;
        loop {
            from = from.max(self.gc_safe_point().await?);
            match self.ask_claim(id, ttl_secs, from).await {
                Ok(lowest) if lowest <= from => return Ok((from, lowest)),
                // PD takes none below the lowest there is.
                Ok(lowest) => from = lowest,
                Err(error) => {
                    // Unless the safe point has risen meanwhile.
                    if self.gc_safe_point().await? <= from {
                        self.pause_for_pd(&mut backoff, error).await?;
                    }
                }
            }
        }
    }

    async fn ask_claim(&self, id: &str, ttl_secs: i64, from: TimeStamp) -> Result<TimeStamp, PdError> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            service_id: id.to_owned().into(),
            ttl: ttl_secs,
            safe_point: from.into_inner(),
            ..Default::default()
        };
        let answer = self.pd.update_service_gc_safe_point(request).await?;
        Ok(TimeStamp::new(answer.min_safe_point))
    }

    /// How far garbage can be collected without taking anything from those who claim it, at most to `wanted`.
    pub(crate) async fn collectable(&self, wanted: TimeStamp) -> Result<TimeStamp, TxnError> {
        // TiKV's PD fails if the collector asks for less than it was granted, as after a round that did not finish.
        // Removing a claim that does not exist returns that point.
        if self.is_tikv() && self.ask_claim(PROBE, 0, TimeStamp::ZERO).await.map_err(TxnError::Pd)? >= wanted
        {
            return Ok(wanted);
        }
        Ok(self.claim(COLLECTOR, i64::MAX, wanted).await?.1)
    }
}

impl TxnClient {
    /// Keeps what the client's open snapshots see from garbage collection, and what those will see that it opens within
    /// minutes. To be called once a minute, under a name that no other client has. Snapshots older than `longest` are
    /// left to their fate: they end in [`TxnError::Collected`] when garbage was collected.
    pub async fn claim_versions(&self, name: &str, longest: Duration) -> Result<(), TxnError> {
        let cluster = self.cluster();
        let kept = &cluster.kept;
        let _claiming = kept.claiming.lock().await;
        let asked = Instant::now();
        let now = cluster.timestamp().await?;
        let needed = kept.needed(now, longest);
        // Should the answer be lost, the placement driver may have raised the claim all the same.
        if let Some(claim) = &mut *kept.claim.write() {
            claim.from = claim.from.max(needed);
        }
        let (from, _) = cluster.claim(name, CLAIM_TTL.as_secs() as i64, needed).await?;
        let life = CLAIM_TTL - CLAIM_MARGIN;
        let until_ts = TimeStamp::compose(now.physical_ms() + life.as_millis() as u64, 0);
        *kept.claim.write() = Some(Claim { from, until: asked + life, until_ts, longest });
        Ok(())
    }

    /// Gives the claim up: for a client that reads no more.
    pub async fn disclaim_versions(&self, name: &str) -> Result<(), TxnError> {
        self.cluster().ask_claim(name, 0, TimeStamp::ZERO).await.map(drop).map_err(TxnError::Pd)
    }
}
