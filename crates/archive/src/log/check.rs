//! Checks that the archive still leads to the log's checkpoint.
//!
//! A flush continues from the record in the cluster, so it does not notice segments that the archive has lost. A gap
//! does not stop the log: the segments after it become restorable with the next full backup.

use serde::{Deserialize, Serialize};
use tidewater_txn::TxnClient;

use super::LogTask;
use crate::archive::Archive;
use crate::chain::Span;
use crate::error::{Result, invalid};
use crate::storage::Patience;
use crate::time::{describe, micros};

/// A check lists the whole archive, so the pause before the next one grows with the number of segments.
const PAUSE_MICROS_PER_SEGMENT: i64 = 30_000;
const PAUSE_MICROS_MIN: i64 = 300_000_000;
const PAUSE_MICROS_MAX: i64 = 3_600_000_000;

/// The result of a check.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Check {
    /// A timestamp from before the listing.
    at: u64,
    segment_count: u32,
    gap: Option<Gap>,
}

/// No sequence of segments leads to the checkpoint.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Gap {
    /// The latest times that can still be restored.
    pub intact: Option<Span>,
}

impl Gap {
    pub(crate) fn message(self) -> String {
        let after = self.intact.map(|(_, last)| format!(" after {}", describe(last))).unwrap_or_default();
        format!(
            "the archive has lost segments, so no time{after} can be restored; take a full backup to the same \
             location with BACKUP DATABASE *"
        )
    }
}

impl LogTask {
    pub(crate) fn gap(&self) -> Option<Gap> {
        self.last_check?.gap
    }

    /// Returns the time from which the lag counts. Segments after a gap protect nothing.
    pub(crate) fn protected_until(&self) -> Option<u64> {
        match self.gap() {
            Some(gap) => gap.intact.map(|(_, last)| last).or(self.start),
            None => self.complete_until(),
        }
    }

    pub(crate) fn is_check_due(&self, now: u64) -> bool {
        self.last_check.is_none_or(|check| {
            let pause = i64::from(check.segment_count) * PAUSE_MICROS_PER_SEGMENT;
            micros(now) - micros(check.at) >= pause.clamp(PAUSE_MICROS_MIN, PAUSE_MICROS_MAX)
        })
    }

    /// Records from when the log is restorable up to `checkpoint`, which has been flushed. Records a gap, and fails, if
    /// it is not.
    pub(crate) async fn check(&self, client: &TxnClient, checkpoint: u64, patience: Patience) -> Result<()> {
        let at = client.current_timestamp().await?.into_inner();
        let chain = Archive::open_with(&self.location, patience).await?.chain().await?;
        let start = chain.start_of_log(checkpoint);
        let intact = || chain.restorable().into_iter().rfind(|(_, last)| *last < checkpoint);
        let gap = start.is_none().then(|| Gap { intact: intact() });
        let check = Check { at, segment_count: u32::try_from(chain.0.len()).unwrap_or(u32::MAX), gap };
        let record = |task: &mut Self| {
            // The listing may include segments that a concurrent PURGE deletes, so the start never moves back.
            task.start = task.start.max(start);
            if task.last_check.is_none_or(|other| other.at < at) {
                task.last_check = Some(check);
            }
        };
        self.update(client, &record).await?;
        let Some(gap) = gap else { return Ok(()) };
        metrics::counter!("tidewater_backup_log_errors_total").increment(1);
        Err(invalid(gap.message()))
    }

    /// Like [`Self::flush`], but also fails if `until` cannot be restored afterwards.
    pub(crate) async fn flush_checked(
        &self,
        client: &TxnClient,
        until: u64,
        patience: Patience,
    ) -> Result<()> {
        self.flush(client, until, patience).await?;
        self.check(client, until, patience).await
    }
}
