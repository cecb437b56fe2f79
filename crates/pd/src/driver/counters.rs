//! Timestamps and ids: what is given out once.

use tidewater_proto::{PdError, pdpb};

use super::PlacementDriver;
use super::checks::invalid;
use crate::error::storage_failed;
use crate::schedule;
use crate::tso::{LOGICAL_LIMIT, Refill, Taken};

/// Most timestamps one call may ask for. A range never crosses a step of the physical part.
const TIMESTAMPS_PER_CALL_MAX: u32 = LOGICAL_LIMIT - 1;
/// Most ids one call may ask for.
const IDS_PER_CALL_MAX: u32 = 1 << 20;

impl PlacementDriver {
    pub(super) async fn take_timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
        if count == 0 || count > TIMESTAMPS_PER_CALL_MAX {
            return Err(invalid(format!(
                "cannot allocate {count} timestamps: the count must be between 1 and {TIMESTAMPS_PER_CALL_MAX}"
            )));
        }
        loop {
            match self.oracle.take(count) {
                Taken::Range { physical, logical, refill } => {
                    if refill == Refill::Start {
                        self.refill_in_background().await;
                    }
                    self.timestamps_issued.increment(count.into());
                    return Ok(pdpb::Timestamp { physical, logical, suffix_bits: 0 });
                }
                Taken::Exhausted => {
                    let oracle = self.oracle.clone();
                    let moved =
                        async move { oracle.move_window().await.map_err(|error| storage_failed(&error)) };
                    self.store.run(moved).await?;
                }
            }
        }
    }

    async fn refill_in_background(&self) {
        let oracle = self.oracle.clone();
        let refill = async move {
            if let Err(error) = oracle.move_window().await {
                tracing::error!(%error, "failed to advance the timestamp window");
            }
        };
        match self.store.is_memory() {
            true => refill.await,
            // Dropping the handle lets the task run on.
            false => drop(tokio::spawn(refill)),
        }
    }

    pub(super) async fn take_ids(&self, count: u32) -> Result<u64, PdError> {
        if count == 0 || count > IDS_PER_CALL_MAX {
            return Err(invalid(format!(
                "cannot allocate {count} IDs: the count must be between 1 and {IDS_PER_CALL_MAX}"
            )));
        }
        let last = self.allocate(count).await?;
        self.plans.lock().coordinator.note_ids_elsewhere(last);
        Ok(last)
    }

    async fn allocate(&self, count: u32) -> Result<u64, PdError> {
        if let Some(last) = self.ids.try_allocate(count) {
            return Ok(last);
        }
        let ids = self.ids.clone();
        let allocated = async move { ids.allocate(count).await.map_err(|error| storage_failed(&error)) };
        self.store.run(allocated).await
    }

    pub(super) async fn refill_peer_ids(&self) -> Result<(), PdError> {
        let last = self.allocate(schedule::IDS_PER_REFILL).await?;
        self.plans.lock().coordinator.refill_ids(last);
        Ok(())
    }
}
