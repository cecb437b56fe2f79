//! Runs both phases of a large commit as sorted runs, in regions without replicas.
//!
//! ```text
//!  prewrite:  latch the span ─► check the keys in one pass ─► ingest the locks
//!  resolve:   recall or find a run ─► latch its span ─► ingest the versions ─► delete the range of locks
//! ```
//!
//! The runs bypass the log, the memtables and the writer thread, so small commits do not queue behind them. Neither
//! step is atomic, and neither has to be. A prewrite that stops half-way is repeated or rolled back. A lock that
//! outlives its version is resolved again, to the same version.
//!
//! Each step is a task that owns its latch and its region, so it completes even if the client goes away.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use futures::FutureExt;
use tidewater_codec::{CommitTs, Pairs, StartTs};
use tidewater_meter::{as_store, inherit};
use tidewater_proto::kvrpcpb::Context;
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::Instant;

use super::Scheduler;
use crate::apply::RegionEvent;
use crate::commands::CommandContext;
use crate::commands::prewrite::{Prewrite, PrewriteAnswer};
use crate::commands::resolve_lock::sorted::{KeySpan, ResolvedRun, find_run, resolve_run};
use crate::error::CommandError;
use crate::mvcc::{DataKey, MvccTxn, split_ts};
use crate::region::{Region, RegionGuard, RegionTable, Written};
use crate::replication::Waiting;
use crate::{Cf, Durability, EngineError, WriteCost};

/// The runs of one request that are resolved at the same time.
const RUNS_PARALLEL_MAX: usize = 2;

/// How the runs of a transaction are located.
#[derive(Clone, Copy)]
enum RunSource {
    /// This process has ingested them.
    Ingested,
    /// They are found by reading the locks, as after a restart.
    Search,
}

/// The bytes of locks that are worth a file, and that may be in memory at once.
pub(crate) fn run_bytes(shortcuts: Shortcuts) -> Range<usize> {
    match shortcuts.has(Shortcut::WritesInMemory) {
        true => 1 << 20..budget().share(64, 2 << 20, 16 << 20) as usize,
        false => 128..4_096,
    }
}

impl Scheduler {
    /// Runs a prewrite that [is sorted](Prewrite::is_sorted).
    pub(crate) async fn prewrite_run(
        self: Arc<Self>,
        region: RegionGuard,
        prewrite: Prewrite,
    ) -> Result<PrewriteAnswer, CommandError> {
        let task = async move {
            self.replication.check_writable()?;
            let latch = self.latches.acquire_span(prewrite.span()).await;
            let served = Arc::clone(&*region);
            let (txn, answer) = self.off_thread(move |this| this.ingest_locks(&served, &prewrite)).await?;
            self.submit(std::slice::from_ref(&*region), txn, latch, Durability::Sync, Waiting::Asleep)
                .await?;
            Ok::<_, CommandError>(answer)
        };
        tokio::spawn(inherit(task)).await.map_err(aborted)?
    }

    /// Resolves the long runs of a transaction's locks in a region, and leaves its other locks. The region may be
    /// split between two runs, which is a region error.
    pub(crate) async fn resolve_runs(
        self: &Arc<Self>,
        regions: &RegionTable,
        context: Option<&Context>,
        fate: (StartTs, Option<CommitTs>),
        bytes: Range<usize>,
        resolved: impl Fn(&Arc<Region>),
    ) -> Result<(), CommandError> {
        for source in [RunSource::Ingested, RunSource::Search] {
            self.resolve_runs_of(source, (regions, context), fate, &bytes, &resolved).await?;
        }
        Ok(())
    }

    async fn resolve_runs_of(
        self: &Arc<Self>,
        source: RunSource,
        (regions, context): (&RegionTable, Option<&Context>),
        (start_ts, commit_ts): (StartTs, Option<CommitTs>),
        bytes: &Range<usize>,
        resolved: &impl Fn(&Arc<Region>),
    ) -> Result<(), CommandError> {
        let enter = || regions.check(context).map_err(CommandError::Region);
        let region = Arc::clone(&*enter()?);
        let (mut from, upper) = region.data_range();
        let mut running = VecDeque::<JoinHandle<Result<(), CommandError>>>::new();
        let result = async {
            loop {
                if running.len() == RUNS_PARALLEL_MAX
                    && let Some(oldest) = running.pop_front()
                {
                    oldest.await.map_err(aborted)??;
                    resolved(&region);
                }
                // After a split, the remaining runs are left for the requests to the new regions.
                drop(enter()?);
                let run = match source {
                    RunSource::Ingested => {
                        self.ingested.take(start_ts, &(from.clone()..upper.clone()), bytes)
                    }
                    RunSource::Search => {
                        let (rest, bytes) = (from.clone()..upper.clone(), bytes.clone());
                        let find =
                            move |this: &Self| find_run(&*this.engine.snapshot(), &rest, start_ts, &bytes);
                        self.off_thread(find).await?
                    }
                };
                let Some(run) = run else { return Ok::<_, CommandError>(()) };
                self.yield_to_compaction().await;
                from.clone_from(&run.0.end);
                let task = Arc::clone(self).resolve_span(enter()?, run, start_ts, commit_ts);
                running.push_back(tokio::spawn(inherit(task)));
            }
        };
        let result = result.await;
        for task in running {
            task.await.map_err(aborted)??;
        }
        resolved(&region);
        result
    }

    async fn resolve_span(
        self: Arc<Self>,
        region: RegionGuard,
        (span, size): (KeySpan, usize),
        start_ts: StartTs,
        commit_ts: Option<CommitTs>,
    ) -> Result<(), CommandError> {
        self.replication.check_writable()?;
        let latch = self.latches.acquire_span(span.clone()).await;
        self.off_thread(move |this| {
            let run = resolve_run(&*this.engine.snapshot(), (span, size), start_ts, commit_ts)?;
            if let Some(commit_ts) = commit_ts {
                this.concurrency.note_commit(commit_ts);
                region.version.note_timestamp(commit_ts.0);
            }
            let written = this.write_resolved(&region, run);
            drop(latch);
            Ok(written?)
        })
        .await
    }

    fn ingest_locks(
        &self,
        region: &Arc<Region>,
        prewrite: &Prewrite,
    ) -> Result<(MvccTxn, PrewriteAnswer), CommandError> {
        let mut context =
            CommandContext::new(&*self.engine, &self.pessimistic, &self.rows, &self.concurrency, &self.waits);
        let (first, last) = prewrite.bounds();
        // This takes the snapshot.
        context.reader.read_ascending(first, last);
        if self.is_unchanged_since(region, prewrite.start_ts.0) {
            context.reader.assume_no_record_of(prewrite.start_ts);
        }
        let (locks, txn, answer) = prewrite.execute_sorted(&mut context)?;
        drop(context);
        if locks.size() > 0 {
            region.version.note_timestamp(txn.newest_ts);
            let event = RegionEvent::IngestLocks { locks: &locks, served: std::slice::from_ref(region) };
            self.stream.apply(&event, || self.engine.ingest(Cf::Lock, &locks))?;
            self.ingested.note(prewrite.start_ts, prewrite.span(), locks.size());
        }
        Ok((txn, answer))
    }

    fn write_resolved(
        &self,
        region: &Arc<Region>,
        ResolvedRun { versions, values, unwritten, span }: ResolvedRun,
    ) -> Result<(), EngineError> {
        let served = std::slice::from_ref(region);
        if versions.size() > 0 {
            let event = RegionEvent::Ingest { records: &versions, served };
            self.stream.apply(&event, || self.engine.ingest(Cf::Write, &versions))?;
            region.note_written(Written::of_runs(&Pairs::default(), &versions));
        } else if unwritten.size() == 0 {
            return Ok(());
        }
        let event = RegionEvent::ClearLocks { unwritten: &unwritten, served };
        let clear = || {
            // No reader looks at the values of a transaction that is rolled back.
            if !values.is_empty() {
                self.engine.write(values, Durability::Buffered)?;
            }
            self.engine.clear_range(Cf::Lock, &span.start, &span.end)
        };
        self.stream.apply(&event, clear).inspect_err(|error| self.replication.stop_writes(error))?;
        let committed = versions.iter().flat_map(|(key, _)| split_ts(key)).map(|(key, _)| key);
        // No waiter can join the queue of a latched key.
        for key in committed.chain(unwritten.iter().map(|(key, _)| key)).take_while(|_| !self.waits.is_idle())
        {
            self.waits.released(&[DataKey::from_engine(key)]);
        }
        Ok(())
    }

    /// Runs work that waits for the device on a thread of its own. A memory engine needs none.
    async fn off_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, CommandError> + Send + 'static,
    ) -> Result<T, CommandError> {
        if self.engine.write_cost() == WriteCost::Memory {
            return work(self);
        }
        let this = Arc::clone(self);
        let metered = inherit(async move { as_store(Instant::now(), || work(&this)).0 });
        let run = move || metered.now_or_never().expect("the work does not await");
        tokio::task::spawn_blocking(run).await.map_err(aborted)?
    }
}

fn aborted(error: JoinError) -> CommandError {
    EngineError::Failed { operation: "write a sorted run", reason: error.to_string() }.into()
}
