//! Limits how many connections read long rows at once while memory is short.
//!
//! Otherwise each would read a page and then wait with it for an encoder. The length of rows is known only once they
//! are read, and most values of a `TEXT` column are short. So a connection waits for long only if another has recently
//! read long rows.

use std::pin::pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// The number of connections that read without spare memory.
const TURNS: usize = 4;
/// A statement that takes longer for a chunk loses its turn: it may be waiting for one that is behind it in line.
const TURN_TIME: Duration = Duration::from_millis(250);
/// How long after long rows further ones are expected.
const LONG_ROWS_TIME: Duration = Duration::from_secs(10);

pub(super) static READERS: Readers = Readers::new();

/// Must not be held while a client is waited for.
pub(super) type Turn<'a> = Option<SemaphorePermit<'a>>;

pub(super) struct Readers {
    turns: Semaphore,
    last_long_rows: Mutex<Option<Instant>>,
}

impl Readers {
    const fn new() -> Self {
        Self { turns: Semaphore::const_new(TURNS), last_long_rows: Mutex::new(None) }
    }

    pub(super) fn note_long_rows(&self) {
        *self.last_long_rows.lock() = Some(Instant::now());
    }

    fn expects_long_rows(&self) -> bool {
        self.last_long_rows.lock().is_some_and(|time| time.elapsed() < LONG_ROWS_TIME)
    }

    /// Runs `next` once `promise` has set memory aside, or with a turn. `killed` ends the wait, and the result of
    /// `show_wait` is kept while it lasts.
    pub(super) async fn read<T, P, W>(
        &self,
        promise: impl Fn() -> Option<P>,
        show_wait: impl Fn() -> W,
        killed: impl Future<Output = ()>,
        next: impl Future<Output = T>,
    ) -> (T, Turn<'_>) {
        let (promised, turn) = self.admit(promise, show_wait, killed).await;
        let mut next = pin!(next);
        if let Ok(chunk) = timeout(TURN_TIME, next.as_mut()).await {
            return (chunk, turn);
        }
        drop((promised, turn));
        (next.await, None)
    }

    async fn admit<P, W>(
        &self,
        promise: impl Fn() -> Option<P>,
        show_wait: impl Fn() -> W,
        killed: impl Future<Output = ()>,
    ) -> (Option<P>, Turn<'_>) {
        let (mut acquired, mut killed) = (pin!(self.turns.acquire()), pin!(killed));
        let mut shown = None;
        loop {
            if let Some(promised) = promise() {
                return (Some(promised), None);
            }
            // Polled only if no turn is free.
            let wait = async {
                shown.get_or_insert_with(&show_wait);
                sleep(TURN_TIME).await;
            };
            tokio::select! {
                biased;
                turn = &mut acquired => return (None, turn.ok()),
                () = &mut killed => return (None, None),
                () = wait => {}
            }
            if !self.expects_long_rows() {
                return (None, None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use futures::future::join_all;

    use super::*;

    /// The number of periods that 40 slow readers without spare memory wait until the last of them begins.
    async fn periods(readers: &Readers) -> u128 {
        let start = Instant::now();
        let next = || async {
            let waited = start.elapsed();
            sleep(100 * TURN_TIME).await;
            waited
        };
        let shown = Cell::new(0);
        let read = |_| readers.read(|| None::<()>, || shown.set(shown.get() + 1), pending(), next());
        let reads = join_all((0..10 * TURNS).map(read)).await;
        assert_eq!(shown.get(), 9 * TURNS, "each reader that waits is shown once");
        assert_eq!(readers.turns.available_permits(), TURNS);
        reads.iter().map(|(waited, _)| waited.as_millis() / TURN_TIME.as_millis()).max().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn readers_take_turns_only_after_long_rows() {
        let readers = Readers::new();
        assert_eq!(periods(&readers).await, 1);
        readers.note_long_rows();
        assert_eq!(periods(&readers).await, 9);
        assert_eq!(periods(&readers).await, 1);
    }
}
