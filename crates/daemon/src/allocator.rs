//! The allocator of the server programs, and how memory goes back to the system.

mod depots;
mod free_lists;
mod heaps;

use std::alloc::{GlobalAlloc, Layout};
use std::time::Duration;

use mimalloc::MiMalloc;
use tidewater_meter::count_allocation;
use tidewater_telemetry::SamplingAllocator;

use free_lists::SizeClass;
pub(crate) use heaps::release_all;

/// The allocator of the server programs: mimalloc with a per-thread cache, and sampling for heap profiles.
///
/// Its layers are combined here, because the programs' own crates are not optimized enough to inline them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Allocator;

// SAFETY: every call is forwarded unchanged.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_allocation();
        // SAFETY: the caller's guarantees are passed on.
        unsafe { SamplingAllocator(Cached).alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count_allocation();
        // SAFETY: the caller's guarantees are passed on.
        unsafe { SamplingAllocator(Cached).alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's guarantees are passed on.
        unsafe { SamplingAllocator(Cached).dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count_allocation();
        // SAFETY: the caller's guarantees are passed on.
        unsafe { SamplingAllocator(Cached).realloc(block, layout, size) }
    }
}

/// mimalloc behind a per-thread cache of the most recently freed blocks.
///
/// mimalloc hands out every free block of a page before it reuses one, so each statement would work in memory that has
/// left the processor's caches.
struct Cached;

// SAFETY: all blocks are mimalloc's, which frees and resizes them however they were requested. A layout that has a size
// class always receives a block of the full class size, so any block of that class satisfies it.
unsafe impl GlobalAlloc for Cached {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match SizeClass::of(layout) {
            Some(class) => free_lists::allocate(class),
            None => {
                heaps::release_if_requested();
                // SAFETY: the caller's guarantees are passed on.
                unsafe { MiMalloc.alloc(layout) }
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        let Some(class) = SizeClass::of(layout) else { return unsafe { MiMalloc.alloc_zeroed(layout) } };
        let block = free_lists::allocate(class);
        if !block.is_null() {
            // SAFETY: the block has at least this size.
            unsafe { block.write_bytes(0, layout.size()) };
        }
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block was allocated with this layout, and therefore in this class.
        unsafe {
            match SizeClass::of(layout) {
                Some(class) => free_lists::release(class, block),
                None => mi_free(block),
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the new layout is valid, and that the block has the old one.
        unsafe {
            let resized = Layout::from_size_align_unchecked(size, layout.align());
            match (SizeClass::of(layout), SizeClass::of(resized)) {
                (None, None) => MiMalloc.realloc(block, layout, size),
                (old, new) if old == new => block,
                _ => {
                    let moved = self.alloc(resized);
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

/// How often memory is given back that was free for a second.
const INTERVAL: Duration = Duration::from_millis(500);

unsafe extern "C" {
    fn mi_malloc(size: usize) -> *mut u8;
    fn mi_free(block: *mut u8);
    fn mi_usable_size(block: *const u8) -> usize;
    /// Of mimalloc: collects the calling thread's free pages, and gives those of all threads back whose time has come.
    fn mi_collect(force: bool);
}

/// Has memory go back to the system within seconds after a large statement. The allocator looks for what it may give
/// back only when it frees more, which a server that idles does not.
pub fn give_memory_back() {
    let collect = || {
        loop {
            std::thread::park_timeout(INTERVAL);
            // SAFETY: it may be called at any time, by any thread.
            unsafe { mi_collect(false) };
        }
    };
    if let Err(error) = std::thread::Builder::new().name("allocator".to_owned()).spawn(collect) {
        eprintln!("tidewater: freed memory will not be returned to the operating system: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_stay_aligned_and_keep_their_contents() {
        let sizes = [1, 16, 17, 128, 129, 1000, 32 << 10, (32 << 10) + 1, 100_000];
        for align in [1, 8, 16, 128] {
            for (old, new) in sizes.into_iter().flat_map(|old| sizes.map(|new| (old, new))) {
                let layout = |size| Layout::from_size_align(size, align).unwrap();
                // SAFETY: each block is used within its size, and freed once with its layout.
                unsafe {
                    let block = Allocator.alloc_zeroed(layout(old));
                    assert_eq!(std::slice::from_raw_parts(block, old), vec![0; old]);
                    block.write_bytes(7, old);
                    let moved = Allocator.realloc(block, layout(old), new);
                    assert_eq!((block.addr() % align, moved.addr() % align), (0, 0));
                    assert!(mi_usable_size(moved) >= new);
                    assert_eq!(std::slice::from_raw_parts(moved, old.min(new)), vec![7; old.min(new)]);
                    Allocator.dealloc(moved, layout(new));
                }
            }
        }
    }
}
