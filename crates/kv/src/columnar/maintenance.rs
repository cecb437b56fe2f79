//! The background task that builds, replaces and deletes parts. Nothing else changes the layout.
//!
//! A job takes two steps. The first registers the logs of the new parts. The second runs once the changes that did not
//! see those logs have finished, and builds the files.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use tidewater_proto::metapb;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Duration, Instant, timeout};

use super::build::{build, first_cut, fit_one_file};
use super::change_log::{ChangeLog, Pressure};
use super::control::Catalog;
use super::planning::{Held, Job, Pace, RETRY_DELAY, Urgency, next_job};
use super::warm_start::Preload;
use super::{Barrier, ColumnStore, ColumnarError, Part, Parts, records};
use crate::{Durability, WriteBatch, WriteCost, meta};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const BARRIER_INTERVAL: Duration = Duration::from_millis(2);
/// Jobs of low and normal urgency wait for these multiples of the last job's duration: they take 5% and 10% of a core.
const PAUSE_FACTORS: [(Urgency, u32); 2] = [(Urgency::Low, 19), (Urgency::Normal, 9)];
/// Jobs do not wait once tables with files have not been written for this long.
const QUIET_AFTER: Duration = Duration::from_secs(3);
/// Fewer pending changes are left to the next scan.
const CATCH_UP_CHANGES_MIN: usize = 64;
/// Blocks take about this many times as much memory as disk space.
const BLOCK_EXPANSION: u64 = 4;

#[derive(Default)]
pub(crate) struct Maintenance {
    started: Option<Started>,
    /// When the last job ended, and how long it worked.
    last_job: Option<(Instant, Duration)>,
    /// The number of logged writes, and when it was first seen.
    writes: Option<(usize, Instant)>,
    /// Whether the changes from before the last restart have been loaded.
    has_caught_up: bool,
    /// `None` before the first step.
    preload: Option<Preload>,
    /// This store's share of the gauges. A process can have several stores.
    published: [f64; 5],
}

struct Started {
    job: Job,
    logs: Vec<Arc<ChangeLog>>,
    barrier: Barrier,
    worked: Duration,
}

/// Runs until the store is gone. `regions` returns those with a replica here.
pub(crate) async fn maintain(
    store: Weak<ColumnStore>,
    compute: Handle,
    regions: impl Fn() -> Option<Vec<metapb::Region>>,
) {
    let Some((wake, working, cost, is_unused)) = store.upgrade().map(|store| {
        (
            Arc::clone(&store.wake),
            Arc::clone(&store.working),
            store.engine.write_cost(),
            store.is_unused(&store.catalog.lock()),
        )
    }) else {
        return;
    };
    // A simulation must not start threads.
    let is_inline = cost == WriteCost::Memory && compute.runtime_flavor() == RuntimeFlavor::CurrentThread;
    let (mut maintenance, mut pause) = (Maintenance::default(), (!is_unused).then_some(Duration::ZERO));
    loop {
        match pause {
            Some(pause) => drop(timeout(pause, wake.notified()).await),
            None => wake.notified().await,
        }
        let Some(regions) = regions() else { return };
        let (store, working) = (store.clone(), Arc::clone(&working));
        let step = move || {
            let _working = working.lock();
            let store = store.upgrade().filter(|store| !store.is_closed.load(Ordering::SeqCst));
            let pause = store.and_then(|store| maintenance.step(&store, &regions));
            (maintenance, pause)
        };
        (maintenance, pause) = match if is_inline { Ok(step()) } else { compute.spawn_blocking(step).await } {
            Ok(next) => next,
            Err(error) if error.is_cancelled() => return,
            Err(error) => {
                tracing::error!(%error, "maintenance of column files failed");
                (Maintenance::default(), Some(RETRY_DELAY))
            }
        };
    }
}

impl Maintenance {
    /// Returns the time until the next step, or `None` if there is nothing to do until a table is declared.
    pub(crate) fn step(&mut self, store: &ColumnStore, regions: &[metapb::Region]) -> Option<Duration> {
        let held = Held::new(regions);
        let pause = match store.discard_unusable(&held).and_then(|()| store.delete_garbage()) {
            Ok(()) => self.advance(store, &held),
            Err(error) => {
                tracing::warn!(%error, "failed to discard column files");
                RETRY_DELAY
            }
        };
        self.catch_up(store);
        store.parts().iter().for_each(|part| part.expire_past());
        let is_preloading = self.preload.get_or_insert_with(|| Preload::new(store)).step(store);
        let pause = if is_preloading { pause.min(BARRIER_INTERVAL) } else { pause };
        self.measure(store);
        (self.started.is_some() || !store.restore_format()).then_some(pause)
    }

    fn advance(&mut self, store: &ColumnStore, held: &Held) -> Duration {
        let began = Instant::now();
        if let Some(started) = self.started.take_if(|started| started.barrier.has_passed()) {
            let (writes, result) = (store.budget.writes(), store.build_and_install(&started));
            store.end_job(&started.job, result);
            let worked = started.worked + began.elapsed();
            metrics::histogram!("tidewater_kv_columnar_build_duration_seconds").record(worked);
            self.last_job = Some((Instant::now(), worked));
            // Beside writes to the replicated tables, even urgent jobs leave half of a core.
            let is_quiet = store.budget.writes() == writes;
            return if is_quiet { BARRIER_INTERVAL } else { worked.clamp(BARRIER_INTERVAL, RETRY_DELAY) };
        }
        if self.started.is_none() {
            let Some(job) = next_job(store, held, self.pace(store)) else { return POLL_INTERVAL };
            match store.register(&job) {
                Ok((logs, barrier)) => {
                    self.started = Some(Started { job, logs, barrier, worked: began.elapsed() })
                }
                Err(error) => store.end_job(&job, Err(error)),
            }
        }
        BARRIER_INTERVAL
    }

    fn pace(&mut self, store: &ColumnStore) -> Pace {
        let writes = store.budget.writes();
        self.writes.take_if(|(seen, _)| *seen != writes);
        let is_quiet = self.writes.get_or_insert((writes, Instant::now())).1.elapsed() >= QUIET_AFTER;
        let is_due = |factor| self.last_job.is_none_or(|(ended, worked)| ended.elapsed() >= worked * factor);
        let due = PAUSE_FACTORS.iter().find(|(_, factor)| is_quiet || is_due(*factor));
        Pace { urgency_min: due.map_or(Urgency::High, |(urgency, _)| *urgency), is_quiet }
    }

    /// Tables that are only written never pay for their deltas.
    fn catch_up(&mut self, store: &ColumnStore) {
        let is_scanned = |part: &Part| {
            store.catalog.lock().tables.get(&part.record.table_id).is_some_and(|own| own.is_scanned())
        };
        for part in store.parts().iter().take_while(|_| !store.is_closed.load(Ordering::SeqCst)) {
            if part.log.pending_count() >= CATCH_UP_CHANGES_MIN
                && store.budget.pressure() < Pressure::High
                && (!self.has_caught_up || is_scanned(part))
            {
                part.catch_up();
            }
        }
        self.has_caught_up = true;
    }

    /// Publishes the gauges and divides the cache.
    fn measure(&mut self, store: &ColumnStore) {
        let parts = store.parts();
        let file_bytes: u64 = parts.iter().map(|part| part.file.bytes()).sum();
        store.cache.set_demand(file_bytes * BLOCK_EXPANSION, store.engine.unused_block_cache_bytes() as u64);
        let values = [
            parts.len(),
            file_bytes as usize,
            store.change_count(),
            store.budget.bytes(),
            store.blocks.bytes(),
        ];
        self.publish(values.map(|value| value as f64));
    }

    fn publish(&mut self, values: [f64; 5]) {
        let gauges = [
            metrics::gauge!("tidewater_kv_columnar_files"),
            metrics::gauge!("tidewater_kv_columnar_file_bytes"),
            metrics::gauge!("tidewater_kv_columnar_delta_rows"),
            metrics::gauge!("tidewater_kv_columnar_delta_bytes"),
            metrics::gauge!("tidewater_kv_column_cache_bytes"),
        ];
        for ((gauge, value), published) in gauges.into_iter().zip(values).zip(&mut self.published) {
            gauge.increment(value - std::mem::replace(published, value));
        }
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        self.publish([0.0; 5]);
    }
}

impl ColumnStore {
    fn is_unused(&self, catalog: &Catalog) -> bool {
        catalog.tables.is_empty() && self.parts().is_empty() && self.garbage.lock().is_empty()
    }

    /// Lets older releases open the store again if no replica is left, and returns whether it has.
    fn restore_format(&self) -> bool {
        let (catalog, mut batch) = (self.catalog.lock(), WriteBatch::new());
        self.is_unused(&catalog)
            && meta::change_format(&*self.engine, &mut batch, meta::FORMAT_VERSION).is_ok()
            && self.engine.write(batch, Durability::Sync).is_ok()
    }

    fn change_count(&self) -> usize {
        self.parts().iter().map(|part| part.log.count()).sum()
    }

    /// A gap may be long and is filled one file at a time. Existing parts are replaced all at once.
    fn register(&self, job: &Job) -> Result<(Vec<Arc<ChangeLog>>, Barrier), ColumnarError> {
        let (mut logs, mut rest) = (Vec::new(), job.span.clone());
        while !rest.is_empty() && (logs.is_empty() || !job.replaces.is_empty()) {
            let end =
                if fit_one_file(self, &job.replaces) { rest.end.clone() } else { first_cut(self, &rest)? };
            let span = std::mem::replace(&mut rest.start, end.clone())..end;
            logs.push(ChangeLog::new(self.next_id.fetch_add(1, Ordering::SeqCst), span, &self.budget));
        }
        if let Some(available) = self.available_bytes() {
            let required = logs.iter().map(|log| self.stored_bytes(&log.span).max(1)).sum();
            if available < required {
                return Err(ColumnarError::DiskFull { required, available });
            }
        }
        let mut layout = self.layout.write();
        layout.building.clone_from(&logs);
        Ok((logs, layout.barrier()))
    }

    fn build_and_install(&self, Started { job, logs, .. }: &Started) -> Result<(), ColumnarError> {
        let built = logs.iter().map(|log| build(self, &job.schema, log).map(Arc::new));
        self.replace(&job.replaces, built.collect::<Result<_, _>>()?)
    }

    fn end_job(&self, job: &Job, result: Result<(), ColumnarError>) {
        let abandoned = std::mem::take(&mut self.layout.write().building);
        self.add_garbage(abandoned.iter().map(|log| log.id));
        let table_id = job.schema.table_id();
        let failure = match result {
            Ok(()) => None,
            Err(ColumnarError::Outdated) => return,
            // The rows were deleted or replaced under the build.
            Err(_) if abandoned.iter().any(|log| log.is_void()) => return,
            Err(error) => {
                tracing::warn!(%error, table_id, "failed to build a column file");
                metrics::counter!("tidewater_kv_columnar_build_failures_total").increment(1);
                Some((error.to_string(), Instant::now()))
            }
        };
        if let Some(table) = self.catalog.lock().tables.get_mut(&table_id) {
            table.failure = failure;
        }
    }

    /// The old parts are logged until their end is durable.
    fn replace(&self, old: &[Arc<Part>], new: Vec<Arc<Part>>) -> Result<(), ColumnarError> {
        let old_ids: std::collections::BTreeSet<_> = old.iter().map(|part| part.log.id).collect();
        let mut batch = records::voiding(old_ids.iter().copied());
        for part in &new {
            let file = self.engine.directory().is_none().then(|| self.storage.read(part.file.name()));
            records::put_part(&mut batch, part.log.id, &part.record, file.transpose()?);
        }
        if let Err(error) = self.engine.write(batch, Durability::Sync) {
            // The records may have been written, but the new parts will not be logged.
            self.remove_unused_files();
            return Err(error.into());
        }
        let current = self.parts();
        let kept = current.iter().filter(|part| !old_ids.contains(&part.log.id));
        let parts = Parts::new(kept.chain(&new).cloned().collect());
        let mut layout = self.layout.write();
        old.iter().for_each(|part| part.log.retire());
        layout.building.retain(|log| new.iter().all(|part| part.log.id != log.id));
        layout.parts = parts;
        drop(layout);
        self.add_garbage(old_ids.into_iter());
        Ok(())
    }

    /// A region that leaves voids its parts. Only a build that started afterwards leaves one behind, without rows.
    fn discard_unusable(&self, held: &Held) -> Result<(), ColumnarError> {
        let is_unusable = |part: &&Arc<Part>| {
            part.log.is_void()
                || !self.catalog.lock().tables.contains_key(&part.record.table_id)
                || (part.file.rows() == 0 && !held.overlaps(&part.log.span))
        };
        let unusable: Vec<_> = self.parts().iter().filter(is_unusable).cloned().collect();
        if unusable.is_empty() { Ok(()) } else { self.replace(&unusable, Vec::new()) }
    }

    fn add_garbage(&self, ids: impl Iterator<Item = u64>) {
        let barrier = self.layout.write().barrier();
        self.garbage.lock().extend(ids.map(|id| (id, barrier.clone())));
    }

    fn delete_garbage(&self) -> Result<(), ColumnarError> {
        let due: Vec<_> = self.garbage.lock().extract_if(.., |(_, barrier)| barrier.has_passed()).collect();
        if !due.is_empty() {
            self.remove_unused_files();
        }
        Ok(due.iter().try_for_each(|(id, _)| records::delete_part(&*self.engine, *id))?)
    }
}
