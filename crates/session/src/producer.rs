//! The task that computes the rows of a query on the compute runtime.
//!
//! A statement can end before its task does. The task shares the session's kill flag, which the next statement lowers,
//! so it could then run on and take a named lock. The session therefore ends such tasks first.

use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_executor::internal::{count_waiting, has_spare_page};
use tidewater_executor::{BoxedOperator, ExecError, KillFlag, MemoryReservation, MemoryTracker, TimeSliced};
use tidewater_statement::Interrupt;
use tidewater_types::{ErrorCode, SqlError};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

use crate::error::{from_exec, sql_error};
use crate::processes::Process;

/// Chunks that wait for a slow client.
const CHUNKS_AHEAD: usize = 4;
/// After a larger chunk, the next one is not computed before the client has taken it.
const CHUNK_AHEAD_BYTES_MAX: usize = 1 << 20;

/// `None` is the end.
type Message = Result<Option<(Chunk, MemoryReservation)>, SqlError>;

/// When operators move to the compute runtime.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// At once.
    Computing,
    /// At once. They call functions that can wait for a long time.
    Waiting,
    /// Only if they have not finished after one turn on the caller's task.
    AfterOneTurn,
}

/// The receiving end of a task. The channel is bounded, so that a slow client slows the scan.
pub(crate) struct Producer {
    receiver: mpsc::Receiver<Message>,
    /// Gets a permit for each chunk that is asked for.
    demand: Arc<Semaphore>,
    /// `None` once the operators are gone.
    task: Option<JoinHandle<()>>,
    may_wait: bool,
    process: Arc<Process>,
}

impl Producer {
    pub(crate) async fn start(
        operator: BoxedOperator,
        compute: &Handle,
        start: Start,
        process: Arc<Process>,
    ) -> Self {
        let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
        let demand = Arc::new(Semaphore::new(0));
        let mut rows = Box::pin(drive(operator, sender, Arc::clone(&demand), process.memory.clone()));
        let task = (start != Start::AfterOneTurn || futures::poll!(&mut rows).is_pending())
            .then(|| compute.spawn(tidewater_meter::inherit(TimeSliced::new(rows))));
        Self { receiver, demand, task, may_wait: start == Start::Waiting, process }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Chunk>, SqlError> {
        self.demand.add_permits(1);
        let message = self.receiver.recv().await.unwrap_or_else(|| {
            Err(sql_error(
                ErrorCode::UnknownError,
                "the task that computes the rows has failed: see the server's log",
            ))
        });
        if !matches!(message, Ok(Some(_))) {
            self.task = None;
        }
        Ok(message?.map(|(chunk, _)| chunk))
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.demand.close();
        // Any other task ends by itself with its next chunk.
        if let Some(task) = self.task.take()
            && (self.may_wait || self.process.interrupt.check().is_err())
        {
            self.process.abandoned.0.lock().push(task);
        }
    }
}

/// The tasks that have outlived their statements.
#[derive(Default)]
pub(crate) struct AbandonedTasks(Mutex<Vec<JoinHandle<()>>>);

impl AbandonedTasks {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Stops the tasks and waits for them. It leaves the kill flag raised.
    pub(crate) async fn end(&self, interrupt: &Interrupt) {
        interrupt.raise(KillFlag::kill_query);
        // A task stays in the list until it has ended, since the caller can be dropped.
        std::future::poll_fn(|cx| {
            let tasks = &mut *self.0.lock();
            tasks.retain_mut(|task| {
                task.abort();
                std::pin::Pin::new(task).poll(cx).is_pending()
            });
            if tasks.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        })
        .await;
    }
}

/// Runs operators on the compute runtime and hands the chunks over. Without spare memory, a chunk is computed only when
/// it is asked for.
async fn drive(
    mut operator: BoxedOperator,
    sender: mpsc::Sender<Message>,
    demand: Arc<Semaphore>,
    memory: MemoryTracker,
) {
    // The inner scope charges the work when it ends, before the session can learn of that and read its meter.
    let run = tidewater_meter::inherit(async {
        operator.open().await?;
        let mut number = 0_u32;
        loop {
            number = number.saturating_add(1);
            if !has_spare_page(&memory) && demand.acquire_many(number).await.is_err() {
                break;
            }
            let Some(chunk) = operator.next().await? else { break };
            let bytes = chunk.memory_size();
            let is_large = bytes > CHUNK_AHEAD_BYTES_MAX;
            if sender.send(Ok(Some((chunk, count_waiting(&memory, bytes))))).await.is_err()
                || (is_large && sender.reserve_many(sender.max_capacity()).await.is_err())
            {
                // The client has gone, or wants no more.
                break;
            }
        }
        Ok::<(), ExecError>(())
    });
    let result = run.await;
    operator.close().await;
    // What operators share, as a common table, is freed only now. The session's next statement has the same quota.
    drop(operator);
    // The end is said: without a word the task has failed, and the rows are not all there.
    let _ = sender.send(result.map(|()| None).map_err(from_exec)).await;
}

#[cfg(test)]
mod tests {
    use tidewater_executor::internal::Pool;
    use tidewater_executor::{ExecContext, SharedScan, SharedTable, Values};
    use tidewater_resource::internal::memory::{Budget, Pressure};
    use tidewater_types::{Datum, FieldType};

    use super::*;

    #[tokio::test]
    async fn rows_wait_for_demand_without_spare_memory_and_are_counted_until_taken() {
        static BUDGET: Budget = Budget::new();
        BUDGET.set_limit(512 << 20);
        BUDGET.observe(BUDGET.threshold(Pressure::Spill));
        let memory = Pool::new("test", u64::MAX, &BUDGET).tracker().clone();
        let rows =
            Values::from_rows(&ExecContext::default(), vec![FieldType::int()], vec![vec![Datum::Int(1)]]);
        let ((sender, mut receiver), demand) = (mpsc::channel(CHUNKS_AHEAD), Arc::new(Semaphore::new(0)));
        let mut driven = Box::pin(drive(Box::new(rows), sender, Arc::clone(&demand), memory.clone()));
        assert!(futures::poll!(&mut driven).is_pending());
        assert!(receiver.is_empty());
        demand.add_permits(1);
        assert!(futures::poll!(&mut driven).is_pending());
        assert!(memory.consumed() > 0);
        assert!(matches!(receiver.try_recv(), Ok(Ok(Some(_)))));
        assert_eq!(memory.consumed(), 0);
        demand.close();
        driven.await;
    }

    #[tokio::test]
    async fn memory_is_back_before_the_client_hears_of_the_end() {
        let (ctx, schema) = (ExecContext::default(), vec![FieldType::int()]);
        let rows = Values::from_rows(&ctx, schema.clone(), vec![vec![Datum::Int(1)]]);
        let scan = SharedScan::new(&ctx, SharedTable::new(&ctx, Box::new(rows)), vec![0], schema);
        // The row fills the channel, so the end has to wait.
        let (sender, _receiver) = tokio::sync::mpsc::channel(1);
        let (demand, memory) = (Arc::new(Semaphore::new(0)), MemoryTracker::unlimited("session"));
        let mut driven = Box::pin(drive(Box::new(scan), sender, demand, memory));
        assert!(futures::poll!(&mut driven).is_pending());
        assert!(ctx.memory.consumed_max() > 0);
        assert_eq!(ctx.memory.consumed(), 0);
    }
}
