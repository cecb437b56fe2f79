//! Keeps a process within its budget.
//!
//! The measure is resident anonymous memory, which the kernel cannot reclaim. It includes what no consumer reports,
//! such as RocksDB's buffers and the allocator's free space. Above the first threshold the governor has the allocator
//! return free memory, and takes the remaining excess from the caches. They grow again gradually.
//!
//! Evicted entries can stay resident between live ones. Asking for the same excess repeatedly would then empty the
//! caches to no effect, so until work has to spill they give up only what the process has gained since.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::report::Gauges;
use super::{Budget, Class, Consumer, Entry, Pressure, budget};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// While a host program causes the pressure, which may last indefinitely.
const HOST_PAUSE: Duration = Duration::from_millis(100);
/// The next measurement comes before a process that grows at this rate has to queue work.
const GROWTH_BYTES_PER_MS: u64 = 2 << 20;
/// How often restricted caches may grow, and the process is maintained.
const SLOW_INTERVAL: Duration = Duration::from_millis(500);
const METRICS_INTERVAL: Duration = Duration::from_secs(2);
/// Returning memory takes the allocator's locks, so it is limited to one part in this many of the time.
const RELEASE_DUTY_DIVISOR: u32 = 5;
/// In a shared process, work that holds less than this is not the cause of the pressure.
const SHARED_WORK_BYTES_MIN: u64 = 16 << 20;

/// The process that a [`Governor`] controls.
pub trait Process: Send {
    /// Has the allocator return its free memory to the operating system.
    fn release(&mut self);

    /// Called about twice a second.
    fn maintain(&mut self) {}

    /// Whether the process also holds the memory of another program.
    fn is_shared(&self) -> bool {
        false
    }
}

/// Starts the governor of this process, unless it is running. On a system without `/proc`, it only warns.
pub fn govern(process: Box<dyn Process>) -> io::Result<()> {
    static IS_RUNNING: Mutex<bool> = Mutex::new(false);
    let mut is_running = IS_RUNNING.lock();
    if *is_running {
        return Ok(());
    }
    let Some(resident) = Resident::open() else {
        tracing::warn!("cannot read /proc/self/status: the memory limit is not enforced on resident memory");
        return Ok(());
    };
    let run = move || {
        let mut governor = Governor::new(budget(), process);
        let (mut gauges, mut metrics_due) = (Gauges::default(), Instant::now());
        loop {
            let now = Instant::now();
            let pause = governor.step(now, &|| resident.bytes().unwrap_or(0));
            if now >= metrics_due {
                gauges.publish(budget());
                metrics_due = now + METRICS_INTERVAL;
            }
            std::thread::park_timeout(pause);
        }
    };
    std::thread::Builder::new().name("memory".to_owned()).spawn(run)?;
    *is_running = true;
    Ok(())
}

/// Sets the pressure of a budget and the sizes of its caches.
pub struct Governor<'b> {
    budget: &'b Budget,
    process: Box<dyn Process>,
    /// The lowest use since the caches last shrank.
    settled: u64,
    release_due: Option<Instant>,
    regrowth_due: Option<Instant>,
    maintenance_due: Option<Instant>,
}

impl<'b> Governor<'b> {
    /// A governor that acts when [`Self::step`] is called.
    pub fn new(budget: &'b Budget, process: Box<dyn Process>) -> Self {
        Self { budget, process, settled: 0, release_due: None, regrowth_due: None, maintenance_due: None }
    }

    /// Measures the process and responds. Returns the time until the next step.
    pub fn step(&mut self, now: Instant, measure: &dyn Fn() -> u64) -> Duration {
        let budget = self.budget;
        let [shrink, spill, queue] =
            [Pressure::Shrink, Pressure::Spill, Pressure::Queue].map(|level| budget.threshold(level));
        // Caches shrink to a little below the threshold, and may grow until a little above it.
        let margin = (spill - shrink) / 3;
        let mut used = measure();
        let highest = if used >= spill { self.highest_pressure() } else { Pressure::Cancel };
        self.settled = self.settled.min(used);
        let is_host_full = highest == Pressure::Shrink;
        let target =
            if used >= spill && !is_host_full { shrink - margin } else { self.settled.max(shrink - margin) };
        if used >= shrink && used > target + margin / 8 {
            // Work responds at once, but is not canceled for memory that is about to be freed.
            budget.observe_up_to(used, highest.min(budget.pressure().max(Pressure::Queue)));
            self.release(now);
            used = measure();
            if used >= shrink && self.shrink_caches(used.saturating_sub(target)) {
                self.process.release();
                used = measure();
            }
            self.settled = used;
            self.regrowth_due = Some(now + 2 * SLOW_INTERVAL);
            self.count_reclaimable();
        } else if used < shrink.saturating_add(margin) && is_due(&mut self.regrowth_due, now) {
            self.grow_caches(((shrink - margin).saturating_sub(used) / 2).max(margin / 4));
        }
        if is_due(&mut self.maintenance_due, now) {
            self.process.maintain();
            self.count_reclaimable();
        }
        budget.observe_up_to(used, highest);
        if is_host_full {
            budget.room.fetch_max(SHARED_WORK_BYTES_MIN, Relaxed);
            return HOST_PAUSE;
        }
        Duration::from_millis(queue.saturating_sub(used) / GROWTH_BYTES_PER_MS).clamp(PAUSE_MIN, PAUSE_MAX)
    }

    /// A host program that fills the process must not stop a database that holds almost nothing.
    fn highest_pressure(&self) -> Pressure {
        let work = || self.budget.live().filter(|(entry, _)| entry.class == Class::Work);
        let is_blameless = self.process.is_shared()
            && work().map(|(_, consumer)| consumer.bytes()).sum::<u64>() < SHARED_WORK_BYTES_MIN;
        if is_blameless { Pressure::Shrink } else { Pressure::Cancel }
    }

    fn release(&mut self, now: Instant) {
        if self.release_due.is_none_or(|due| now >= due) {
            let started = Instant::now();
            self.process.release();
            self.release_due = Some(now + started.elapsed() * RELEASE_DUTY_DIVISOR);
        }
    }

    /// What a cache keeps under any pressure. Without the indexes of its files, for example, a store barely moves.
    fn floor(&self, cache: &dyn Consumer) -> u64 {
        (cache.capacity().unwrap_or(0) / 4).min(self.budget.share(16, 0, u64::MAX))
    }

    fn caches(&self) -> impl Iterator<Item = (Arc<Entry>, Arc<dyn Consumer>)> {
        self.budget.live().filter(|(entry, _)| entry.class == Class::Cache)
    }

    fn count_reclaimable(&self) {
        let bytes = self.caches().map(|(_, cache)| cache.bytes().saturating_sub(self.floor(&*cache))).sum();
        self.budget.reclaimable.store(bytes, Relaxed);
    }

    /// Takes the same fraction from what each cache holds above its floor. Returns whether they freed any.
    fn shrink_caches(&self, bytes: u64) -> bool {
        let measure = |(entry, cache): (_, Arc<dyn Consumer>)| {
            let floor = self.floor(&*cache);
            (entry, floor, cache.bytes().saturating_sub(floor), cache)
        };
        let caches: Vec<_> = self.caches().map(measure).collect();
        let spare: u64 = caches.iter().map(|(_, _, spare, _)| spare).sum();
        let kept = spare.saturating_sub(bytes) as f64 / spare.max(1) as f64;
        let mut has_freed = false;
        for (entry, floor, spare, cache) in caches {
            let bytes_max = (floor + (spare as f64 * kept) as u64).min(entry.restriction.load(Relaxed));
            entry.restriction.store(bytes_max, Relaxed);
            cache.restrict(bytes_max);
            has_freed |= spare > 0 && cache.bytes() < floor + spare;
        }
        has_freed
    }

    /// Divides `bytes` among the restricted caches, in proportion to their capacities.
    fn grow_caches(&self, bytes: u64) {
        let restricted = self.caches().filter(|(entry, _)| entry.restriction.load(Relaxed) != u64::MAX);
        let caches: Vec<_> =
            restricted.map(|(entry, cache)| (entry, cache.capacity().unwrap_or(0), cache)).collect();
        let total: f64 = caches.iter().map(|(_, capacity, _)| *capacity as f64).sum();
        for (entry, capacity, cache) in caches {
            let share = (bytes as f64 * capacity as f64 / total.max(1.0)).ceil() as u64;
            let raised = entry.restriction.load(Relaxed).saturating_add(share);
            let bytes_max = if raised >= capacity { u64::MAX } else { raised };
            entry.restriction.store(bytes_max, Relaxed);
            cache.restrict(bytes_max);
        }
    }
}

/// Whether `due` has passed. If so, it moves to the next interval.
fn is_due(due: &mut Option<Instant>, now: Instant) -> bool {
    let has_passed = due.is_none_or(|due| now >= due);
    if has_passed {
        *due = Some(now + SLOW_INTERVAL);
    }
    has_passed
}

/// Reads the resident anonymous memory of this process. The file stays open, because a busy server can run out of
/// descriptors.
pub(super) struct Resident(File);

impl Resident {
    pub(super) fn open() -> Option<Self> {
        File::open("/proc/self/status").ok().map(Self)
    }

    pub(super) fn bytes(&self) -> Option<u64> {
        let mut buffer = [0; 8192];
        let length = self.0.read_at(&mut buffer, 0).ok()?;
        let text = String::from_utf8_lossy(&buffer[..length]);
        Some(text.split_once("\nRssAnon:")?.1.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
    }
}

#[cfg(test)]
mod tests;
