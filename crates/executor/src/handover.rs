//! Passes the result of a plan fragment from a store to a reader in the same process, without encoding it.
//!
//! The reader sends its request inside [`Handover::scope`]. A store that is called directly runs on the reader's task,
//! finds the handover there, deposits its chunks and responds with a ticket in place of the Arrow IPC stream. A remote
//! store finds none. Tickets keep the results of repeated requests apart.

use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_chunk::Chunk;

tokio::task_local! {
    static CURRENT: Handover;
}

/// Holds the results of one request until its reader claims them.
#[derive(Clone, Debug, Default)]
pub struct Handover(Arc<Mutex<Vec<Vec<Chunk>>>>);

impl Handover {
    /// Makes this the current handover while `request` is polled.
    pub fn scope<F: Future>(&self, request: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), request)
    }

    /// The handover of the calling reader, if it is in this process.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Stores a result and returns its ticket, which is shorter than any IPC stream.
    pub fn deposit(&self, chunks: Vec<Chunk>) -> [u8; 4] {
        let mut results = self.0.lock();
        results.push(chunks);
        (results.len() as u32 - 1).to_le_bytes()
    }

    /// The size of the results that have not been claimed.
    pub fn bytes(&self) -> usize {
        self.0.lock().iter().flatten().map(Chunk::memory_size).sum()
    }

    /// Removes a result. Returns `None` if `ticket` is not a ticket.
    pub fn claim(&self, ticket: &[u8]) -> Option<Vec<Chunk>> {
        let position = u32::from_le_bytes(ticket.try_into().ok()?);
        self.0.lock().get_mut(position as usize).map(std::mem::take)
    }
}
