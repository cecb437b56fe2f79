//! The allocator of this program, and how memory goes back to the system.

use std::alloc::{GlobalAlloc, Layout};
use std::time::Duration;

use mimalloc::MiMalloc;
use tidewater_telemetry::SamplingAllocator;

/// Small, short-lived allocations on many threads are most of what a server asks for; RocksDB's go here too.
#[global_allocator]
static ALLOCATOR: SamplingAllocator<Allocator> = SamplingAllocator(Allocator);

/// Every block of mimalloc is aligned so.
const ALIGNMENT: usize = size_of::<usize>();

/// mimalloc. Its crate asks for an alignment with every block, which takes twice the instructions, and for most sizes a
/// larger block.
struct Allocator;

// SAFETY: all blocks are mimalloc's, which frees and resizes them however they were asked for, and are aligned as their
// layouts say.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { if layout.align() <= ALIGNMENT { mi_malloc(layout.size()) } else { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            if layout.align() <= ALIGNMENT {
                mi_realloc(block, size)
            } else {
                MiMalloc.realloc(block, layout, size)
            }
        }
    }
}

/// How often memory is given back that was free for a second.
const INTERVAL: Duration = Duration::from_millis(500);

unsafe extern "C" {
    fn mi_malloc(size: usize) -> *mut u8;
    fn mi_realloc(block: *mut u8, size: usize) -> *mut u8;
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
        eprintln!("tidewater: memory that was freed stays with the process: {error}");
    }
}
