//! The memory budget of a process.
//!
//! Caches and buffers derive their sizes from the limit, and register to be reported and shrunk. A governor
//! passes measurements of the process to [`Budget::observe`], which sets the [`Pressure`] that work responds to.
//! Without a limit there is no pressure, so simulations are deterministic.

use std::sync::Weak;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

/// The budget of this process.
pub fn budget() -> &'static Budget {
    static BUDGET: Budget = Budget::new();
    &BUDGET
}

/// A memory limit, the last measurement against it, and the registered consumers.
pub struct Budget {
    /// Zero if there is no limit.
    limit: AtomicU64,
    used: AtomicU64,
    pressure: AtomicU8,
    consumers: Mutex<Vec<(&'static str, Class, Weak<dyn Consumer>)>>,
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

/// A holder of memory. Both methods are called from another thread, and must not wait for long.
pub trait Consumer: Send + Sync {
    /// The bytes held now.
    fn bytes(&self) -> u64;

    /// Asks a cache to free about this many bytes. It may fill up again afterward.
    fn shrink(&self, _bytes: u64) {}
}

impl Budget {
    /// A budget without a limit.
    pub const fn new() -> Self {
        Self {
            limit: AtomicU64::new(0),
            used: AtomicU64::new(0),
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
    }

    /// The limit divided by `divisor`, but at least `min` and at most `max`; `max` if there is no limit.
    pub fn share(&self, divisor: u64, min: u64, max: u64) -> u64 {
        self.limit().map_or(max, |limit| (limit / divisor).max(min).min(max))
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

    /// The bytes that work may still take before it has to spill; `u64::MAX` if there is no limit.
    pub fn room(&self) -> u64 {
        self.limit().map_or(u64::MAX, |limit| Pressure::Spill.threshold(limit).saturating_sub(self.used()))
    }

    /// Records a measurement, and sets the pressure from it.
    pub fn observe(&self, used: u64) {
        self.used.store(used, Relaxed);
        let levels = [Pressure::Cancel, Pressure::Queue, Pressure::Spill, Pressure::Shrink];
        let level = self.limit().and_then(|limit| levels.into_iter().find(|l| used >= l.threshold(limit)));
        self.pressure.store(level.unwrap_or(Pressure::None) as u8, Relaxed);
    }

    /// Adds a consumer until it is dropped. Consumers with the same name are reported as one.
    pub fn register(&self, name: &'static str, class: Class, consumer: Weak<dyn Consumer>) {
        let mut consumers = self.consumers.lock();
        consumers.retain(|entry| entry.2.strong_count() > 0);
        consumers.push((name, class, consumer));
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new()
    }
}

impl Pressure {
    /// The use at which this level begins.
    pub fn threshold(self, limit: u64) -> u64 {
        let percent = match self {
            Self::None => 0,
            Self::Shrink => 70,
            Self::Spill => 76,
            Self::Queue => 82,
            Self::Cancel => 90,
        };
        limit / 100 * percent
    }
}
