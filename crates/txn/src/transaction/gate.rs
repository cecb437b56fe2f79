//! The gate that a commit goes through, say because tables must not change under it.
//!
//! Each request that may commit is let through by itself, and what the gate gives for it (the *pass*) is held until
//! nothing can come of the request any more:
//! * it was answered; a region error says that nothing was done;
//! * or the last timestamp at which it may commit is past, by the driver's clock, however late the request arrives
//!   then. Where the stores choose the timestamp they are told the last one (`max_commit_ts`, see
//!   [`TxnConfig::commit_window`](crate::TxnConfig::commit_window)). Where we do, the keys are locked, and whoever
//!   reads at a later time finds the locks and pushes the commit ahead: the request is refused.
//!
//! So nobody who wants the gate for himself waits while a commit waits for locks, for a region without a leader, or
//! between two attempts; and a commit that is given up without an answer leaves no hole.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_codec::{CommitTs, TimeStamp};
use tokio::time::timeout;

use super::commit::TwoPhase;
use super::prewrite::Floor;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Sent};
use crate::command::Command;
use crate::key_error::rolled_back;
use crate::open_snapshots::CLAIM_MARGIN;
use crate::{Region, TxnError};

/// Decides whether a transaction may become visible, for example against the schema version it was planned for.
///
/// It is asked right before each request that may commit the transaction. What it gives is held until the answer is
/// there, or until it is too late for the request to commit; never while the commit waits for locks of others, or to
/// try again.
#[async_trait]
pub trait CommitGate: Send + Sync {
    /// `commit` is the timestamp; where the stores choose it (one phase, async commit) the earliest it may get. The
    /// error says why not.
    async fn enter(&self, commit: CommitTs) -> Result<CommitPass, Refusal>;
}

/// Why a [`CommitGate`] lets no commit through.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The transaction was made for what is no longer so; a new one may pass.
    Changed(String),
    /// The gate does not know what is so; a new transaction would fare no better.
    Unsure(String),
    /// Nobody wants the commit any more.
    Interrupted,
}

impl From<Refusal> for TxnError {
    #[cold]
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Changed(reason) => Self::CommitRefused { reason },
            Refusal::Unsure(reason) => Self::CommitUnsure { reason },
            Refusal::Interrupted => Self::Interrupted,
        }
    }
}

/// What a [`CommitGate`] gives; dropped when the commit is through.
pub struct CommitPass {
    /// The latest timestamp for which this holds: the stores choose none behind it.
    pub latest: CommitTs,
    /// Whatever the gate keeps for the commit.
    pub held: Box<dyn Send + Sync>,
}

impl CommitPass {
    /// One that lets every timestamp through.
    pub fn unlimited() -> Self {
        Self { latest: CommitTs(TimeStamp::MAX), held: Box::new(()) }
    }
}

#[async_trait]
impl<F: Fn(CommitTs) -> Result<(), String> + Send + Sync> CommitGate for F {
    async fn enter(&self, commit: CommitTs) -> Result<CommitPass, Refusal> {
        self(commit).map(|()| CommitPass::unlimited()).map_err(Refusal::Changed)
    }
}

/// Where a request may commit.
#[derive(Clone, Copy)]
pub(super) enum CommitAt<'a> {
    /// We have chosen the timestamp.
    Known(CommitTs),
    /// The stores choose it, not below this.
    Above(&'a Floor),
}

impl TwoPhase {
    /// Sends a request that may commit, if the gate lets it through. `make` is told the last timestamp at which it may;
    /// zero is no limit.
    ///
    /// After a pause the caller begins with finding the region, as after [`Sent::RegionChanged`]: each attempt goes
    /// through the gate anew.
    pub(super) async fn send_to_commit<C: Command>(
        &self,
        region: &Region,
        backoff: &mut Backoff,
        at: CommitAt<'_>,
        make: impl Fn(u64) -> C,
    ) -> Result<Sent<C::Response>, TxnError> {
        let Some(gate) = &self.gate else {
            let latest = match at {
                CommitAt::Above(floor) if self.cluster.kept.has_claim() => floor.in_future(CLAIM_MARGIN),
                _ => TimeStamp::ZERO,
            };
            self.check_not_collected(at).await?;
            return self.cluster.send(region, backoff, || make(latest.into_inner())).await;
        };
        let earliest = match at {
            CommitAt::Known(commit) => commit,
            CommitAt::Above(floor) => floor.at_least,
        };
        let pass = gate.enter(earliest).await?;
        let latest = match at {
            CommitAt::Known(commit) => commit.0,
            CommitAt::Above(floor) => self.max_commit_ts(floor, &pass),
        };
        // After `latest` is fixed, so that a stall from here on makes the stores ask for two phases.
        self.check_not_collected(at).await?;
        let mut passage = Passage { cluster: self.cluster.clone(), latest, pass: Some(pass) };
        let lost_before = backoff.lost_answers;
        backoff.reports_pauses = true;
        let sent = {
            let mut sending =
                std::pin::pin!(self.cluster.send(region, backoff, || make(latest.into_inner())));
            match timeout(self.cluster.config.commit_window, &mut sending).await {
                Ok(sent) => sent,
                Err(_) => {
                    passage.leave_unanswered();
                    sending.await
                }
            }
        };
        backoff.reports_pauses = false;
        if backoff.lost_answers == lost_before {
            passage.leave();
        }
        drop(passage);
        match sent {
            Err(TxnError::Unavailable { gave_up }) => {
                backoff.pause(gave_up.last_pause, gave_up.last_answer).await?;
                Ok(Sent::RegionChanged)
            }
            sent => sent,
        }
    }

    /// Fails if garbage collection may have removed what the prewrites conflict with; see `open_snapshots`.
    async fn check_not_collected(&self, at: CommitAt<'_>) -> Result<(), TxnError> {
        match at {
            _ if self.is_protected() => Ok(()),
            // All keys are locked, so a later round finds them and rolls the transaction back.
            CommitAt::Known(_) => {
                Box::pin(self.cluster.check_commit_records(self.start, self.begun.elapsed())).await
            }
            CommitAt::Above(_) => {
                Err(rolled_back(self.start, "its protection from garbage collection has expired"))
            }
        }
    }
}

/// A request on its way through the gate. Dropped without an answer it keeps its pass until it is too late for the
/// request.
struct Passage {
    cluster: Arc<Cluster>,
    /// The last timestamp at which the request may commit.
    latest: TimeStamp,
    pass: Option<CommitPass>,
}

impl Passage {
    fn leave(&mut self) {
        self.pass = None;
    }

    #[cold]
    fn leave_unanswered(&mut self) {
        let Some(pass) = self.pass.take() else { return };
        // Without a runtime nothing is under way.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let (cluster, latest) = (self.cluster.clone(), self.latest);
        runtime.spawn(async move {
            cluster.wait_until_past(latest).await;
            drop(pass);
        });
    }
}

impl Drop for Passage {
    fn drop(&mut self) {
        if self.pass.is_some() {
            self.leave_unanswered();
        }
    }
}

impl Cluster {
    /// Waits until the driver gives out later timestamps than this.
    async fn wait_until_past(&self, ts: TimeStamp) {
        loop {
            let left = match self.timestamp().await {
                Ok(now) if now > ts => return,
                Ok(now) => ts.physical_ms().saturating_sub(now.physical_ms()),
                // Whoever waits for us needs the driver, too.
                Err(_) => 0,
            };
            tokio::time::sleep(Duration::from_millis(left + 1)).await;
        }
    }
}
