//! The memory budget of a process.
//!
//! Caches and buffers derive their sizes from the limit, and register to be reported and shrunk. The [`Governor`]
//! measures the process, resizes the caches and sets the [`Pressure`] that work responds to. Without a limit there
//! is no pressure, so simulations are deterministic.

mod governor;
mod report;

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub use governor::{Governor, Process, govern};
pub use report::{Report, Usage};

/// The lowest limit that can be configured for a process with a store or a SQL node.
pub const LIMIT_MIN: u64 = 256 << 20;

/// The budget of this process.
pub fn budget() -> &'static Budget {
    static BUDGET: Budget = Budget::new();
    &BUDGET
}

/// A memory limit, the last measurement against it, and the registered consumers.
pub struct Budget {
    /// Zero if there is no limit.
    limit: AtomicU64,
    ceiling: AtomicU64,
    used: AtomicU64,
    /// The bytes that the caches could still give up.
    reclaimable: AtomicU64,
    room: AtomicU64,
    pressure: AtomicU8,
    consumers: Mutex<Vec<Arc<Entry>>>,
}

struct Entry {
    name: &'static str,
    class: Class,
    consumer: Weak<dyn Consumer>,
    /// The last argument of [`Consumer::restrict`].
    restriction: AtomicU64,
}

/// How scarce memory is. Each level includes the responses of the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Pressure {
    /// Memory is available.
    None,
    /// Caches shrink.
    Shrink,
    /// Operators and transactions write to disk what they can.
    Spill,
    /// New work waits.
    Queue,
    /// The largest holder is canceled.
    Cancel,
}

/// How a consumer responds to pressure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Class {
    /// A buffer with a fixed upper bound.
    Reserved,
    /// Data that can be discarded on request.
    Cache,
    /// Statements, transactions and jobs, which watch the pressure themselves.
    Work,
}

/// A holder of memory. Its methods are called from another thread, and must not wait for long.
pub trait Consumer: Send + Sync {
    /// The bytes held now.
    fn bytes(&self) -> u64;

    /// The most that it holds without pressure, if that is bounded.
    fn capacity(&self) -> Option<u64> {
        None
    }

    /// Asks a cache to free about this many bytes. It may fill up again afterward.
    fn shrink(&self, _bytes: u64) {}

    /// Asks a cache to hold at most this many bytes until the next call. `u64::MAX` restores its capacity.
    fn restrict(&self, bytes_max: u64) {
        let excess = self.bytes().saturating_sub(bytes_max);
        if excess > 0 {
            self.shrink(excess);
        }
    }
}

impl Budget {
    /// A budget without a limit.
    pub const fn new() -> Self {
        Self {
            limit: AtomicU64::new(0),
            ceiling: AtomicU64::new(u64::MAX),
            used: AtomicU64::new(0),
            reclaimable: AtomicU64::new(0),
            room: AtomicU64::new(u64::MAX),
            pressure: AtomicU8::new(0),
            consumers: Mutex::new(Vec::new()),
        }
    }

    /// The limit in bytes.
    pub fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Relaxed)).filter(|&limit| limit > 0)
    }

    /// Sets the limit. Sizes that were already derived from it do not change.
    pub fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Relaxed);
        self.observe(self.used());
    }

    /// Lowers all thresholds, so that [`Pressure::Cancel`] begins at this use at the latest.
    pub fn set_ceiling(&self, bytes: Option<u64>) {
        self.ceiling.store(bytes.unwrap_or(u64::MAX), Relaxed);
    }

    /// The limit divided by `divisor`, but at least `min` and at most `max`; `max` if there is no limit.
    pub fn share(&self, divisor: u64, min: u64, max: u64) -> u64 {
        self.limit().map_or(max, |limit| (limit / divisor).max(min).min(max))
    }

    /// The use at which a level of pressure begins; `u64::MAX` if there is no limit.
    pub fn threshold(&self, level: Pressure) -> u64 {
        self.limit().map_or(u64::MAX, |limit| {
            let scaled = (self.ceiling.load(Relaxed) / Pressure::Cancel.percent()).saturating_mul(100);
            level.threshold(limit.min(scaled))
        })
    }

    /// The pressure at the last measurement.
    #[inline]
    pub fn pressure(&self) -> Pressure {
        match self.pressure.load(Relaxed) {
            0 => Pressure::None,
            1 => Pressure::Shrink,
            2 => Pressure::Spill,
            3 => Pressure::Queue,
            _ => Pressure::Cancel,
        }
    }

    /// The bytes in use at the last measurement.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The bytes that work may still take before [`Pressure::Queue`], including what the caches can give up;
    /// `u64::MAX` if there is no limit.
    #[inline]
    pub fn room(&self) -> u64 {
        self.room.load(Relaxed)
    }

    /// Records a measurement, and sets the pressure from it.
    pub fn observe(&self, used: u64) {
        self.observe_up_to(used, Pressure::Cancel);
    }

    fn observe_up_to(&self, used: u64, highest: Pressure) {
        let levels = [Pressure::Cancel, Pressure::Queue, Pressure::Spill, Pressure::Shrink];
        let level = levels.into_iter().find(|level| used >= self.threshold(*level));
        let room = self.limit().map_or(u64::MAX, |_| {
            (self.threshold(Pressure::Queue) + self.reclaimable.load(Relaxed)).saturating_sub(used)
        });
        self.used.store(used, Relaxed);
        self.room.store(room, Relaxed);
        self.pressure.store(level.unwrap_or(Pressure::None).min(highest) as u8, Relaxed);
    }

    /// Adds a consumer until it is dropped. Consumers with the same name are reported as one.
    pub fn register(&self, name: &'static str, class: Class, consumer: Weak<dyn Consumer>) {
        let mut consumers = self.consumers.lock();
        consumers.retain(|entry| entry.consumer.strong_count() > 0);
        consumers.push(Arc::new(Entry { name, class, consumer, restriction: AtomicU64::new(u64::MAX) }));
    }

    /// Registers a consumer that is shared from now on.
    pub fn track<C: Consumer + 'static>(&self, name: &'static str, class: Class, consumer: C) -> Arc<C> {
        let consumer = Arc::new(consumer);
        self.register(name, class, Arc::<C>::downgrade(&consumer));
        consumer
    }

    /// Consumers take their own locks, so they are called without the lock of the list.
    fn live(&self) -> impl Iterator<Item = (Arc<Entry>, Arc<dyn Consumer>)> + use<> {
        let entries = self.consumers.lock().clone();
        entries.into_iter().filter_map(|entry| entry.consumer.upgrade().map(|consumer| (entry, consumer)))
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new()
    }
}

impl Pressure {
    /// The use at which this level begins under a limit.
    pub fn threshold(self, limit: u64) -> u64 {
        limit / 100 * self.percent()
    }

    /// The last tenth is left for allocations between two measurements and for the pages of the executable.
    fn percent(self) -> u64 {
        match self {
            Self::None => 0,
            Self::Shrink => 70,
            Self::Spill => 76,
            Self::Queue => 82,
            Self::Cancel => 90,
        }
    }
}
