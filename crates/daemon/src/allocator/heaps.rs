//! Makes all threads release their free pages while memory is short.
//!
//! A page of mimalloc belongs to one thread, and only that thread notices blocks that others have freed. Statements
//! that compute for long each have a thread and move between threads, so without this each would retain about 10 MiB.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::{free_lists, mi_collect};

static REQUESTS: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// The value of `REQUESTS` at this thread's last release.
    static SERVED: Cell<u32> = const { Cell::new(0) };
}

/// Returns free memory to the operating system without the usual delay. Other threads add theirs when they next
/// allocate.
pub(crate) fn release_all() {
    REQUESTS.fetch_add(1, Relaxed);
    release_if_requested();
}

#[inline]
pub(super) fn release_if_requested() {
    let requests = REQUESTS.load(Relaxed);
    if SERVED.replace(requests) != requests {
        release_heap();
    }
}

#[cold]
fn release_heap() {
    free_lists::empty();
    free_lists::empty_depots();
    // SAFETY: it may be called at any time, by any thread.
    unsafe { mi_collect(true) };
}
