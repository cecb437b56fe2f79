//! Heap sampling. Hot path: an allocation decrements a thread-local counter, and a free reads one byte of a table.
//!
//! As in tcmalloc, the distance between sampled bytes is exponentially distributed, and a sample is weighted by the
//! inverse of its probability. Each thread adapts the mean distance to take about one sample per [`SAMPLE_SPACING`],
//! which limits the cost of unwinding without biasing the estimate.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::{c_int, c_void};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicUsize};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::{RawStack, Samples};

const MEAN_BYTES_MIN: usize = 256 << 10;
const MEAN_BYTES_MAX: usize = 64 << 20;
const SAMPLE_SPACING: Duration = Duration::from_millis(200);
const FRAMES_MAX: usize = 48;
/// A sample whose bucket is full is dropped, so at most 32,768 are live.
const BUCKET_COUNT: usize = 4096;
const BUCKET_SIZE: usize = 8;

/// The addresses of sampled blocks, and how many each bucket holds, so that other blocks are freed without a lock.
static ADDRESSES: [[AtomicUsize; BUCKET_SIZE]; BUCKET_COUNT] =
    [const { [const { AtomicUsize::new(0) }; BUCKET_SIZE] }; BUCKET_COUNT];
static OCCUPANCY: [AtomicU8; BUCKET_COUNT] = [const { AtomicU8::new(0) }; BUCKET_COUNT];
/// The stack and weight of each sampled block. Unlike `parking_lot`'s mutex, this one never allocates.
static LIVE: Mutex<LiveBlocks> = Mutex::new(BTreeMap::new());

type LiveBlocks = BTreeMap<usize, (Vec<u64>, u64)>;

thread_local! {
    static BYTES_UNTIL_SAMPLE: Cell<usize> = const { Cell::new(0) };
    /// The mean and the time of the last draw.
    static LAST_DRAW: Cell<Option<(usize, Instant)>> = const { Cell::new(None) };
}

/// Wraps an allocator and records the samples for [`heap_profile`](crate::heap_profile).
pub struct SamplingAllocator<A>(pub A);

// SAFETY: every call is forwarded unchanged, and the bookkeeping does not touch the blocks.
unsafe impl<A: GlobalAlloc> GlobalAlloc for SamplingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees are passed on.
        allocated(unsafe { self.0.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        allocated(unsafe { self.0.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        freeing(block.addr());
        // SAFETY: as above.
        unsafe { self.0.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        freeing(block.addr());
        // SAFETY: as above.
        allocated(unsafe { self.0.realloc(block, layout, size) }, size)
    }
}

/// Returns `None` if allocations are not sampled.
pub(super) fn live_samples() -> Option<Samples> {
    LAST_DRAW.get()?;
    let blocks: Vec<_> = with_live(|live| live.values().cloned().collect());
    let mut samples = Samples::new();
    for (addresses, bytes) in blocks {
        *samples.entry(RawStack { thread: None, addresses }).or_default() += bytes;
    }
    Some(samples)
}

/// Drops the innermost frames, so that memory is attributed to the code that asked for it.
pub(super) fn trim_allocator_frames(frames: &mut Vec<Arc<str>>) {
    let is_allocator = |name: &str| {
        let name = name.trim_start_matches('<');
        [module_path!(), "tidewater_daemon::allocator", "__rust", "alloc::", "core::", "hashbrown::"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    while frames.len() > 1 && frames.last().is_some_and(|name| is_allocator(name)) {
        frames.pop();
    }
}

#[inline]
fn allocated(block: *mut u8, size: usize) -> *mut u8 {
    match BYTES_UNTIL_SAMPLE.get().checked_sub(size) {
        Some(rest) => BYTES_UNTIL_SAMPLE.set(rest),
        None => sample(block.addr(), size),
    }
    block
}

#[inline]
fn freeing(address: usize) {
    if OCCUPANCY[bucket(address)].load(Relaxed) != 0 {
        forget(address);
    }
}

#[inline]
fn bucket(address: usize) -> usize {
    address.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (usize::BITS - BUCKET_COUNT.ilog2())
}

#[cold]
#[inline(never)]
fn sample(address: usize, size: usize) {
    BYTES_UNTIL_SAMPLE.set(usize::MAX);
    #[expect(clippy::disallowed_methods, reason = "the allocator must not call into the runtime")]
    let now = Instant::now();
    let mean = match LAST_DRAW.get() {
        // A thread's first allocation only starts the count.
        None => MEAN_BYTES_MIN,
        Some((mean, drawn)) => {
            let probability = -(-(size as f64) / mean as f64).exp_m1();
            remember(address, (size as f64 / probability) as u64);
            if now - drawn < SAMPLE_SPACING { mean + mean / 8 } else { mean - mean / 4 }
        }
    };
    let mean = mean.clamp(MEAN_BYTES_MIN, MEAN_BYTES_MAX);
    LAST_DRAW.set(Some((mean, now)));
    let uniform = RandomState::new().hash_one(address).max(1) as f64 / u64::MAX as f64;
    BYTES_UNTIL_SAMPLE.set((-uniform.ln() * mean as f64) as usize);
}

fn remember(address: usize, weight: u64) {
    let claim = |slot: &AtomicUsize| slot.compare_exchange(0, address, Relaxed, Relaxed).is_ok();
    if address != 0 && ADDRESSES[bucket(address)].iter().any(claim) {
        OCCUPANCY[bucket(address)].fetch_add(1, Relaxed);
        let stack = backtrace();
        with_live(|live| live.insert(address, (stack, weight)));
    }
}

#[cold]
#[inline(never)]
fn forget(address: usize) {
    if let Some(slot) = ADDRESSES[bucket(address)].iter().find(|slot| slot.load(Relaxed) == address) {
        OCCUPANCY[bucket(address)].fetch_sub(1, Relaxed);
        slot.store(0, Relaxed);
        with_live(|live| live.remove(&address));
    }
}

/// Sampling is suspended under the lock. The map thus owns no sampled block, and cannot lock again by freeing one.
fn with_live<T>(work: impl FnOnce(&mut LiveBlocks) -> T) -> T {
    let remaining = BYTES_UNTIL_SAMPLE.replace(usize::MAX);
    let result = work(&mut LIVE.lock().unwrap_or_else(PoisonError::into_inner));
    BYTES_UNTIL_SAMPLE.set(remaining);
    result
}

/// Uses the unwinder of panics. `std::backtrace` does not expose addresses, and allocates under a global lock.
fn backtrace() -> Vec<u64> {
    unsafe extern "C" {
        fn _Unwind_Backtrace(
            visit: extern "C" fn(*mut c_void, *mut c_void) -> c_int,
            state: *mut c_void,
        ) -> c_int;
        fn _Unwind_GetIP(frame: *mut c_void) -> usize;
    }
    extern "C" fn visit(frame: *mut c_void, state: *mut c_void) -> c_int {
        // SAFETY: the unwinder passes a valid frame, and the vector below.
        let (returns_to, addresses) = unsafe { (_Unwind_GetIP(frame), &mut *state.cast::<Vec<u64>>()) };
        addresses.extend((returns_to as u64).checked_sub(1));
        c_int::from(addresses.len() == FRAMES_MAX)
    }
    let mut addresses = Vec::<u64>::with_capacity(FRAMES_MAX);
    // SAFETY: the vector outlives the call.
    unsafe { _Unwind_Backtrace(visit, (&raw mut addresses).cast()) };
    addresses
}
