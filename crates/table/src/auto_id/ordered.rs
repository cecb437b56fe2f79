//! Allocation straight from the stored counter.
//!
//! Requests that arrive during one update of the counter share the next one, as in a group commit. The latency of the
//! store therefore limits a single client, but not the throughput of a node.

use tokio::sync::oneshot;

use super::{AutoId, Request};
use crate::error::TableError;

#[derive(Clone, Copy)]
pub(super) enum Change {
    Take(Request),
    /// A row was written with this explicit value.
    SkipTo(u64),
}

pub(super) struct Waiter {
    change: Change,
    first: oneshot::Sender<Option<u64>>,
}

impl Change {
    /// Returns the first and last value used after `counter`; `None` if the column has too few left.
    fn after(self, counter: u64) -> Option<(u64, u64)> {
        match self {
            Self::Take(request) => request.starting_at(counter.checked_add(1)?),
            Self::SkipTo(value) => Some((value, counter.max(value))),
        }
    }

    fn advance(self, counter: u64) -> u64 {
        self.after(counter).map_or(counter, |(_, last)| last)
    }
}

impl AutoId {
    /// Applies a change to the stored counter and returns its first value.
    pub(super) async fn submit(&self, change: Change) -> Result<u64, TableError> {
        loop {
            let (first, mut response) = oneshot::channel();
            self.queue.lock().push(Waiter { change, first });
            let response = tokio::select! {
                biased;
                response = &mut response => response,
                _guard = self.refill.lock() => {
                    self.apply_queue().await?;
                    response.await
                }
            };
            // There is no response if the caller that took the queue failed or was cancelled.
            if let Ok(first) = response {
                return first.ok_or(TableError::AutoIncrementExhausted);
            }
        }
    }

    async fn apply_queue(&self) -> Result<(), TableError> {
        let batch = std::mem::take(&mut *self.queue.lock());
        let advance = |stored| batch.iter().fold(stored, |counter, waiter| waiter.change.advance(counter));
        let (last, mut counter) = self.move_counter(advance).await?;
        self.replace_range(last, last);
        for Waiter { change, first } in batch {
            // The values of a cancelled caller become a gap.
            let _ = first.send(change.after(counter).map(|(first, _)| first));
            counter = change.advance(counter);
        }
        Ok(())
    }
}
