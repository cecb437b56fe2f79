//! Forms batches from the queue, and passes them to the workers in turn.
//!
//! A batch takes what has arrived while the workers were busy. An idle replica therefore commits each transaction at
//! once, and one that is behind commits hundreds together.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tidewater_session::on_growing_stack;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::cascades::CheckedKeys;
use crate::failure::Failure;
use crate::memory::batch_cost;
use crate::progress::Progress;
use crate::receiver::{Queued, receive};
use crate::run::{Context, internal_error, setting};
use crate::statement;
use crate::store::WORKERS_MAX;
use crate::worker::{CommitOrder, Worker};

/// How long a stop waits for batches. Those that are then abandoned either commit whole or not at all.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

struct Pipeline<'a> {
    cx: &'a Context,
    /// The progress once all dispatched batches have committed.
    progress: Progress,
    idle: Vec<Worker>,
    /// The oldest batch is first.
    busy: VecDeque<AbortOnDropHandle<Result<Worker, Failure>>>,
}

/// Returns without an error when the channel is to stop.
pub(crate) async fn replicate(cx: &Arc<Context>, progress: Progress) -> Result<(), Failure> {
    let order = Arc::new(CommitOrder::new(progress.sequence));
    let count = setting(cx.db.services(), "replica_parallel_workers").clamp(1, WORKERS_MAX.into()) as u8;
    let idle = (0..count).map(|number| Worker::new(cx, &order, number)).collect::<Result<_, _>>()?;
    let (sender, queue) = mpsc::unbounded_channel();
    let receiver = AbortOnDropHandle::new(tokio::spawn(receive(Arc::clone(cx), progress.clone(), sender)));
    let mut pipeline = Pipeline { cx, progress, idle, busy: VecDeque::new() };
    pipeline.run(queue).await?;
    if cx.control.stop.is_cancelled() {
        _ = tokio::time::timeout(STOP_TIMEOUT, pipeline.drain()).await;
        return Ok(());
    }
    receiver.await.map_err(|_| internal_error())?
}

impl Pipeline<'_> {
    /// Returns on a stop, or when the queue is closed and all of it has committed.
    async fn run(&mut self, mut queue: mpsc::UnboundedReceiver<Queued>) -> Result<(), Failure> {
        let (stop, mut keys) = (self.cx.control.stop.clone(), CheckedKeys::default());
        loop {
            let (has_idle, has_busy) = (!self.idle.is_empty(), !self.busy.is_empty());
            let first = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                result = self.finish_oldest(), if has_busy => {
                    result?;
                    continue;
                }
                first = queue.recv(), if has_idle => first,
            };
            // Not before a statement, which may be about to drop the key.
            if first.as_ref().is_some_and(|(unit, _)| unit.statement.is_none()) {
                keys.check(self.cx).await?;
            }
            let statement = match first.map(|first| self.dispatch(first, &mut queue)) {
                Some(None) => continue,
                statement => statement.flatten(),
            };
            let drained = stop.run_until_cancelled(self.drain()).await.transpose()?;
            let (Some(()), Some((unit, _share))) = (drained, statement) else { return Ok(()) };
            let applying = statement::apply(self.cx, &mut self.idle[0], &mut self.progress, &unit);
            Box::pin(applying).await.map_err(|failure| failure.at(&unit.origin))?;
            unit.statement.iter().for_each(|query| keys.forget(&query.sql));
        }
    }

    /// Starts a batch. Returns the statement that ended it, if one did.
    fn dispatch(&mut self, first: Queued, queue: &mut mpsc::UnboundedReceiver<Queued>) -> Option<Queued> {
        let (before, mut units, mut shares, mut cost) = (self.progress.clone(), Vec::new(), Vec::new(), 0);
        let mut next = Some(first);
        while let Some((unit, share)) = next.take_if(|(unit, _)| unit.statement.is_none()) {
            self.progress.advance(&unit);
            cost += share.num_permits();
            units.push(unit);
            shares.push(share);
            if cost < batch_cost() {
                next = queue.try_recv().ok();
            }
        }
        if let Some(mut worker) = self.idle.pop_if(|_| !units.is_empty()) {
            let runtime = self.cx.db.services().compute.clone().unwrap_or_else(Handle::current);
            let task = runtime.spawn(on_growing_stack(Box::pin(async move {
                let _shares = shares;
                worker.apply(before, &units).await?;
                Ok::<_, Failure>(worker)
            })));
            self.busy.push_back(AbortOnDropHandle::new(task));
        }
        next
    }

    async fn finish_oldest(&mut self) -> Result<(), Failure> {
        if let Some(oldest) = self.busy.front_mut() {
            let result = oldest.await;
            self.busy.pop_front();
            self.idle.push(result.map_err(|_| internal_error())??);
        }
        Ok(())
    }

    async fn drain(&mut self) -> Result<(), Failure> {
        while !self.busy.is_empty() {
            self.finish_oldest().await?;
        }
        Ok(())
    }
}
