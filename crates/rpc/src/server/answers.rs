//! The answers of one command stream that wait for the transport.
//!
//! A store reads rows much faster than it can send them. While many bytes are waiting, further reads are therefore
//! delayed. Other commands are not, since their answers are short and they may release locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use tidewater_proto::StoreResponse;
use tidewater_proto::tikvpb::BatchCommandsResponse;
use tidewater_proto::tikvpb::batch_commands_response::Response as BatchedResponse;
use tokio::sync::{Mutex, Notify, mpsc};

use crate::batches::batches;

/// Answers joined into one message.
const ANSWERS_PER_MESSAGE_MAX: usize = 128;
const BACKLOG_BYTES_MAX: usize = 4 << 20;
/// How long a delayed read runs alone, so that its answer is counted before the next one starts.
const ALONE_MAX: Duration = Duration::from_millis(20);

struct Answer {
    id: u64,
    response: StoreResponse,
    bytes: usize,
}

#[derive(Default)]
struct Backlog {
    bytes: AtomicUsize,
    /// Tokio's mutex is fair, so its holder is the first delayed read.
    line: Mutex<()>,
    drained: Notify,
}

#[derive(Clone)]
pub(super) struct Answers {
    queue: mpsc::UnboundedSender<Answer>,
    backlog: Arc<Backlog>,
}

impl Answers {
    /// Also returns the messages. Each has what was answered by the time the transport is free.
    pub(super) fn new() -> (Self, impl Stream<Item = BatchCommandsResponse> + Send) {
        let ((queue, waiting), backlog) = (mpsc::unbounded_channel(), Arc::<Backlog>::default());
        let answers = Self { queue, backlog: Arc::clone(&backlog) };
        let messages =
            batches(waiting, ANSWERS_PER_MESSAGE_MAX, |own: &Answer| own.bytes).map(move |ready| {
                let (mut message, bytes) =
                    (BatchCommandsResponse::default(), ready.iter().map(|own| own.bytes).sum());
                for Answer { id, response, .. } in ready {
                    message.request_ids.push(id);
                    message.responses.push(BatchedResponse { cmd: Some(response) });
                }
                if backlog.bytes.fetch_sub(bytes, Relaxed) > BACKLOG_BYTES_MAX {
                    backlog.drained.notify_one();
                }
                message
            });
        (answers, messages)
    }

    /// The answer is dropped if the client has left.
    pub(super) fn send(&self, id: u64, response: StoreResponse) {
        let bytes = response.encoded_len();
        self.backlog.bytes.fetch_add(bytes, Relaxed);
        let _ = self.queue.send(Answer { id, response, bytes });
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    pub(super) fn is_congested(&self) -> bool {
        self.backlog.bytes.load(Relaxed) > BACKLOG_BYTES_MAX
    }

    /// Starts a read when there is room for its answer, and sends that.
    pub(super) async fn send_delayed(self, id: u64, mut read: BoxFuture<'static, StoreResponse>) {
        let first = self.backlog.line.lock().await;
        while self.is_congested() {
            tokio::select! {
                () = self.backlog.drained.notified() => {}
                () = self.queue.closed() => return,
            }
        }
        match tokio::time::timeout(ALONE_MAX, &mut read).await {
            Ok(response) => self.send(id, response),
            Err(_) => {
                drop(first);
                self.send(id, read.await);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidewater_proto::kvrpcpb::GetResponse;

    use super::*;

    fn row(bytes: usize) -> StoreResponse {
        StoreResponse::Get(GetResponse { value: vec![0; bytes].into(), ..GetResponse::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_reads_run_only_as_fast_as_their_answers_are_taken() {
        let ((answers, messages), started) = (Answers::new(), Arc::new(AtomicUsize::new(0)));
        let mut messages = Box::pin(messages);
        answers.send(0, row(BACKLOG_BYTES_MAX));
        let reads = Vec::from_iter((1..=5).map(|id| {
            let started = Arc::clone(&started);
            let read = async move {
                started.fetch_add(1, Relaxed);
                row(BACKLOG_BYTES_MAX)
            };
            tokio::spawn(answers.clone().send_delayed(id, read.boxed()))
        }));
        for id in 0..3 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(started.load(Relaxed), id);
            assert_eq!(messages.next().await.unwrap().request_ids, [id as u64]);
        }
        drop(messages);
        futures::future::try_join_all(reads).await.unwrap();
        assert!(started.load(Relaxed) < 5, "the reads of a client that has left are dropped");
    }
}
