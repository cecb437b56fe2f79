//! Passes small blocks, in batches, from the threads that free them to the threads that allocate them.
//!
//! The thread that writes commits frees what the threads of statements have allocated. mimalloc links such blocks into
//! a list of their page, so that each is written by one processor and then read by another. A depot holds only their
//! addresses. It never waits: if it is in use, the caller turns to mimalloc.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Half of a thread's list, so that the thread can then both allocate and free without a depot.
pub(super) const BATCH_BLOCKS: usize = 16;
const BATCHES_MAX: usize = 8;

pub(super) type Batch = [*mut u8; BATCH_BLOCKS];

/// The spare blocks of one size class.
#[repr(align(64))]
pub(super) struct Depot {
    /// The number of batches. It changes only under the mutex, which a full or an empty depot does not take.
    len: AtomicUsize,
    batches: Mutex<[Batch; BATCHES_MAX]>,
}

// SAFETY: the depot owns its blocks, and any thread may use or free them.
unsafe impl Sync for Depot {}

impl Depot {
    pub(super) const fn new() -> Self {
        let batches = Mutex::new([[std::ptr::null_mut(); BATCH_BLOCKS]; BATCHES_MAX]);
        Self { len: AtomicUsize::new(0), batches }
    }

    /// Calls `batch` only if there is room for its result.
    #[inline]
    pub(super) fn put(&self, batch: impl FnOnce() -> Batch) {
        if self.len.load(Relaxed) < BATCHES_MAX
            && let Ok(mut batches) = self.batches.try_lock()
            && let len @ ..BATCHES_MAX = self.len.load(Relaxed)
        {
            batches[len] = batch();
            self.len.store(len + 1, Relaxed);
        }
    }

    #[inline]
    pub(super) fn take(&self) -> Option<Batch> {
        if self.len.load(Relaxed) == 0 {
            return None;
        }
        let batches = self.batches.try_lock().ok()?;
        let last = self.len.load(Relaxed).checked_sub(1)?;
        self.len.store(last, Relaxed);
        Some(batches[last])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(number: usize) -> Batch {
        [std::ptr::without_provenance_mut(number); BATCH_BLOCKS]
    }

    #[test]
    fn a_full_depot_leaves_the_blocks_to_its_caller() {
        let (depot, mut given) = (Depot::new(), 0);
        for number in 0..2 * BATCHES_MAX {
            depot.put(|| {
                given += 1;
                batch(number)
            });
        }
        assert_eq!(given, BATCHES_MAX);
        assert!(std::iter::from_fn(|| depot.take()).eq((0..BATCHES_MAX).rev().map(batch)));
    }

    #[test]
    fn concurrent_threads_receive_each_batch_once() {
        let depot = Depot::new();
        let exchange = |thread: usize| {
            let (mut given, mut taken) = (Vec::new(), Vec::new());
            for number in thread * 10_000..(thread + 1) * 10_000 {
                depot.put(|| {
                    given.push(number);
                    batch(number)
                });
                taken.extend(depot.take().map(|batch| batch[BATCH_BLOCKS - 1].addr()));
            }
            (given, taken)
        };
        let (given, taken): (Vec<_>, Vec<_>) = std::thread::scope(|scope| {
            let threads = [0, 1, 2, 3].map(|thread| scope.spawn(move || exchange(thread)));
            threads.into_iter().map(|thread| thread.join().unwrap()).unzip()
        });
        let mut taken = taken.concat();
        taken.extend(std::iter::from_fn(|| depot.take()).map(|batch| batch[0].addr()));
        taken.sort_unstable();
        assert_eq!(taken, given.concat());
    }
}
