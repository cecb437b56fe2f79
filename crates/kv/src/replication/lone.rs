//! A client that is alone has no fsync to share, and writes on its own thread: waking another one, and being woken by
//! it, takes as long as a fast device.
//!
//! So does handing the thread's place in its runtime to another one. While the device is fast the write therefore just
//! blocks. The runtime's other threads may all be asleep then, with none of them waiting for sockets and timers. Should
//! the write hang, a [`Watch`] wakes one.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Duration, Instant};

/// After so many writes that met no other, their client counts as alone.
const LONE_WRITES_MIN: usize = 8;
/// After a write that took longer, the next one hands its thread's place over.
const IN_PLACE_MAX: Duration = Duration::from_millis(2);
/// A write hangs if two looks that are so far apart find it.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// Whether writes come one at a time.
#[derive(Default)]
pub(super) struct Traffic {
    under_way: AtomicUsize,
    /// Writes in a row that met no other.
    alone: AtomicUsize,
    /// The last lone write took longer than [`IN_PLACE_MAX`].
    is_slow: AtomicBool,
    blocking: Mutex<Blocking>,
}

/// Lone writes that keep their thread's place in its runtime.
#[derive(Default)]
struct Blocking {
    /// Of the one that is under way.
    runtime: Option<Handle>,
    writes: u64,
    is_watched: bool,
}

/// Looks for a write that hangs, from a thread outside of the runtime.
#[derive(Default)]
pub(super) struct Watch {
    /// How many had begun at the last look.
    writes: u64,
}

/// A write under way.
pub(super) struct Passage<'t>(&'t Traffic);

impl Traffic {
    /// Counts a write, and tells whether it is one of a lone client.
    pub(super) fn enter(&self) -> (Passage<'_>, bool) {
        let is_lone = match self.under_way.fetch_add(1, Ordering::Relaxed) {
            0 => self.alone.fetch_add(1, Ordering::Relaxed) >= LONE_WRITES_MIN,
            _ => {
                self.alone.store(0, Ordering::Relaxed);
                false
            }
        };
        (Passage(self), is_lone)
    }

    /// Runs a lone write on this thread, which is one of a runtime of several. `watch` wakes the owner of the
    /// [`Watch`].
    pub(super) fn block<T>(&self, watch: impl FnOnce(), write: impl FnOnce() -> T) -> T {
        let (runtime, began) = (Handle::current(), Instant::now());
        let result = if self.is_slow.load(Ordering::Relaxed) || runtime.metrics().num_workers() < 2 {
            tokio::task::block_in_place(write)
        } else {
            let mut blocking = self.blocking.lock();
            (blocking.runtime, blocking.writes) = (Some(runtime), blocking.writes + 1);
            let was_watched = std::mem::replace(&mut blocking.is_watched, true);
            drop(blocking);
            if !was_watched {
                watch();
            }
            let result = write();
            self.blocking.lock().runtime = None;
            result
        };
        self.is_slow.store(began.elapsed() > IN_PLACE_MAX, Ordering::Relaxed);
        result
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Watch {
    /// How long until the next look; `None` while no writes block.
    pub(super) fn pause(traffic: &Traffic) -> Option<Duration> {
        traffic.blocking.lock().is_watched.then_some(LOOK_INTERVAL)
    }

    pub(super) fn look(&mut self, traffic: &Traffic) {
        let mut blocking = traffic.blocking.lock();
        if std::mem::replace(&mut self.writes, blocking.writes) == blocking.writes {
            match &blocking.runtime {
                Some(runtime) => drop(runtime.spawn(async {})),
                None => blocking.is_watched = false,
            }
        }
    }
}
