//! Limits the bytes that the commits of one client send at a time.
//!
//! On their way to the replicas, writes are copied several times, in buffers that no session is charged for. Without a
//! limit, many commits of large rows exceed the memory of the stores, and small commits wait behind them. Small commits
//! therefore pass, and the others take turns in order of arrival.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_meter::Timer;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::TxnError;

/// A turn stops counting after this time. Its commit may be waiting for a lock of a transaction in the queue, or be so
/// large that it takes minutes.
const TURN_MAX: Duration = Duration::from_secs(3);
/// How often the first waiter looks for expired turns, and every waiter for an interruption.
const POLL: Duration = Duration::from_millis(50);
/// A commit is small below the limit divided by this.
const SMALL_DIVISOR: usize = 64;
/// A larger commit streams its writes, so it counts as no more.
const COUNTED_BYTES_MAX: usize = 16 << 20;

pub(crate) struct CommitQueue {
    bytes_max: usize,
    /// Tokio's mutex is fair, so its holder is the first in line.
    line: tokio::sync::Mutex<()>,
    /// The start and the bytes of each turn.
    turns: Mutex<Vec<(Instant, usize)>>,
    ended: Notify,
}

impl CommitQueue {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, line: Default::default(), turns: Mutex::default(), ended: Notify::new() })
    }

    pub(super) fn is_small(&self, bytes: usize) -> bool {
        bytes < self.bytes_max / SMALL_DIVISOR
    }

    /// Waits until a commit of this size may begin.
    pub(super) async fn enter(
        self: Arc<Self>,
        bytes: usize,
        interrupt: Option<Arc<AtomicBool>>,
    ) -> Result<Turn, TxnError> {
        // One large commit leaves room for others.
        let bytes = bytes.min(COUNTED_BYTES_MAX).min(self.bytes_max / 2);
        let _timer = Timer::start(|usage| &mut usage.memory_wait_ns);
        let mut turn = std::pin::pin!(async {
            let _first = self.line.lock().await;
            loop {
                if let Some(start) = self.try_begin(bytes) {
                    return Turn { queue: Arc::clone(&self), start, bytes };
                }
                let _ = timeout(POLL, self.ended.notified()).await;
            }
        });
        loop {
            if let Ok(turn) = timeout(POLL, &mut turn).await {
                return Ok(turn);
            }
            if interrupt.as_ref().is_some_and(|interrupt| interrupt.load(Ordering::Relaxed)) {
                return Err(TxnError::Interrupted);
            }
        }
    }

    fn try_begin(&self, bytes: usize) -> Option<Instant> {
        let (mut turns, now) = (self.turns.lock(), Instant::now());
        turns.retain(|(start, _)| now - *start < TURN_MAX);
        let fits = turns.iter().map(|(_, own)| own).sum::<usize>() + bytes <= self.bytes_max;
        turns.extend(fits.then_some((now, bytes)));
        fits.then_some(now)
    }
}

/// The permission to commit. It is returned when this is dropped.
pub(super) struct Turn {
    queue: Arc<CommitQueue>,
    start: Instant,
    bytes: usize,
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut turns = self.queue.turns.lock();
        if let Some(position) = turns.iter().position(|own| *own == (self.start, self.bytes)) {
            turns.swap_remove(position);
        }
        self.queue.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn enter(queue: &Arc<CommitQueue>, bytes: usize) -> (Turn, Duration) {
        let called = Instant::now();
        (Arc::clone(queue).enter(bytes, None).await.unwrap(), called.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_until_a_turn_ends_or_expires() {
        let queue = CommitQueue::new(1000);
        let ((huge, first_wait), (_half, second_wait)) =
            (enter(&queue, 1 << 30).await, enter(&queue, 500).await);
        assert_eq!(first_wait + second_wait, Duration::ZERO);
        let end = async {
            tokio::time::sleep(Duration::from_millis(120)).await;
            drop(huge);
        };
        let ((_third, waited), ()) = tokio::join!(enter(&queue, 500), end);
        assert_eq!(waited, Duration::from_millis(120));
        let (_, waited) = enter(&queue, 500).await;
        assert!((TURN_MAX - 3 * POLL..=TURN_MAX).contains(&waited), "{waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_interrupted_commit_leaves_the_line() {
        let queue = CommitQueue::new(1000);
        let turns = (enter(&queue, 500).await, enter(&queue, 500).await);
        let entered = Arc::clone(&queue).enter(100, Some(Arc::new(AtomicBool::new(true)))).await;
        assert!(matches!(entered, Err(TxnError::Interrupted)));
        drop(turns);
        assert_eq!(enter(&queue, 500).await.1, Duration::ZERO);
    }
}
