//! Joins what concurrent tasks send into few messages.

use futures::Stream;
use tokio::sync::mpsc::UnboundedReceiver;

/// After this many batches of one item, the sender is presumed to be alone.
const SINGLES_MAX: u32 = 8;
/// That is tested again after this many.
const PROBE_INTERVAL: u32 = 32;

/// Returns the queued items in batches of up to `len_max`.
///
/// Tokio runs a woken task next, ahead of the other senders that are ready, and each item would go out alone. So a
/// batch first lets these run. It waits for no timer.
pub(crate) fn batches<T: Send>(
    queue: UnboundedReceiver<T>,
    len_max: usize,
) -> impl Stream<Item = Vec<T>> + Send {
    futures::stream::unfold((queue, 0_u32), move |(mut queue, singles)| async move {
        let mut batch = vec![queue.recv().await?];
        if (singles < SINGLES_MAX || singles.is_multiple_of(PROBE_INTERVAL)) && queue.len() < len_max {
            tokio::task::yield_now().await;
        }
        batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(len_max - 1));
        let singles = if batch.len() == 1 { singles.wrapping_add(1) } else { 0 };
        Some((batch, (queue, singles)))
    })
}
