//! The concurrency, rate and progress of one backup or restore.

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tidewater_backup::Progress;
use tidewater_resource::TokenBucket;
use tidewater_resource::internal::memory::budget;

use crate::error::Result;

const CONCURRENCY_DEFAULT: u64 = 4;
/// The commit of an object with short rows takes about a sixth of this.
const MEMORY_PER_TASK: u64 = 256 << 20;
/// For requests whose time is all latency.
const CONCURRENCY_SMALL: usize = 32;

pub(crate) struct Transfer<'a> {
    pub concurrency: usize,
    /// Bytes of keys and values.
    pub rate: TokenBucket,
    progress: Mutex<Progress>,
    report: &'a (dyn Fn(Progress) + Sync),
}

impl<'a> Transfer<'a> {
    pub(crate) fn new(report: &'a (dyn Fn(Progress) + Sync)) -> Self {
        Self {
            concurrency: budget().share(MEMORY_PER_TASK, 1, CONCURRENCY_DEFAULT) as usize,
            rate: TokenBucket::default(),
            progress: Mutex::default(),
            report,
        }
    }

    pub(crate) fn silent() -> Self {
        Self::new(&|_| {})
    }

    pub(crate) fn of_small_requests() -> Self {
        Self { concurrency: CONCURRENCY_SMALL, ..Self::silent() }
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.progress.lock();
        change(&mut progress);
        (self.report)(*progress);
    }

    /// Counts copied pairs, and waits for the rate limit and the resource group.
    pub(crate) async fn copied(&self, pairs: usize, bytes: usize) {
        self.update(|progress| {
            progress.pairs += pairs as u64;
            progress.bytes += bytes as u64;
        });
        if let Some(debt) = self.rate.charge(bytes as f64) {
            debt.wait().await;
        }
        if let Some(pause) = tidewater_meter::pause() {
            pause.await;
        }
    }

    /// Runs tasks concurrently and returns their results in order.
    pub(crate) fn run_all<'t, T: Send + 't>(
        &self,
        tasks: Vec<BoxFuture<'t, Result<T>>>,
    ) -> BoxFuture<'t, Result<Vec<T>>> {
        Box::pin(stream::iter(tasks).buffered(self.concurrency).try_collect())
    }
}
