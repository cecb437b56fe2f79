//! Joins what concurrent tasks send into few messages.

use futures::Stream;
use tokio::sync::mpsc::UnboundedReceiver;

/// After this many batches of one item, the sender is presumed to be alone.
const SINGLES_MAX: u32 = 8;
/// That is tested again after this many.
const PROBE_INTERVAL: u32 = 32;
/// A batch ends with the item that reaches this size. The buffers of a stream keep the size of its largest message.
const BYTES_MAX: usize = 256 << 10;

/// Returns the queued items in batches of up to `len_max`, and of about [`BYTES_MAX`] as `size` measures them.
///
/// Tokio runs a woken task next, ahead of the other senders that are ready, and each item would go out alone. So a
/// batch first lets these run. It waits for no timer.
pub(crate) fn batches<T: Send>(
    queue: UnboundedReceiver<T>,
    len_max: usize,
    size: fn(&T) -> usize,
) -> impl Stream<Item = Vec<T>> + Send {
    futures::stream::unfold((queue, 0_u32), move |(mut queue, singles)| async move {
        let mut batch = vec![queue.recv().await?];
        if (singles < SINGLES_MAX || singles.is_multiple_of(PROBE_INTERVAL)) && queue.len() < len_max {
            tokio::task::yield_now().await;
        }
        let mut bytes = 0;
        while batch.len() < len_max && !queue.is_empty() {
            bytes += batch.last().map_or(0, size);
            if bytes >= BYTES_MAX {
                break;
            }
            let Ok(item) = queue.try_recv() else { break };
            batch.push(item);
        }
        let singles = if batch.len() == 1 { singles.wrapping_add(1) } else { 0 };
        Some((batch, (queue, singles)))
    })
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn a_batch_ends_at_its_length_or_size() {
        let (sender, queue) = tokio::sync::mpsc::unbounded_channel();
        let half = BYTES_MAX / 2;
        [1, 2, 3, BYTES_MAX, half, half, 4].into_iter().for_each(|item| sender.send(item).unwrap());
        drop(sender);
        let all: Vec<_> = batches(queue, 3, |item| *item).collect().await;
        assert_eq!(all, [vec![1, 2, 3], vec![BYTES_MAX], vec![half, half], vec![4]]);
    }
}
