//! A thread's most recently freed blocks, as one stack per size class. A thread holds at most 1 MiB.
//!
//! Hot path: no lock, no atomic operation and no call.

use std::alloc::Layout;
use std::cell::Cell;

use super::depots::{BATCH_BLOCKS, Depot};
use super::{mi_free, mi_malloc, mi_usable_size};

/// All classes are multiples of this, to which mimalloc aligns their blocks.
const ALIGNMENT: usize = 16;
/// The futures of a statement are smaller.
const BLOCK_BYTES_MAX: usize = 32 << 10;
const CLASSES: usize = 40;
const LIST_BYTES_MAX: usize = 32 << 10;
/// Each cached block can keep one of mimalloc's pages from being released.
const LIST_BLOCKS_MAX: usize = 32;
/// The classes up to 1 KiB, whose lists have the greatest capacity. Their depots hold less than 1 MiB in all.
const DEPOT_CLASSES: usize = 20;

static DEPOTS: [Depot; DEPOT_CLASSES] = [const { Depot::new() }; DEPOT_CLASSES];

thread_local! {
    /// Has no destructor, so that it can be used at any time. A list has no room until `OWNER` exists.
    static LISTS: [List; CLASSES] = const { [const { List::closed() }; CLASSES] };
    static IS_STARTED: Cell<bool> = const { Cell::new(false) };
    static OWNER: Owner = const { Owner };
}

/// Steps of 16 bytes up to 128, then four per power of two. These are mimalloc's sizes, so rounding wastes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SizeClass(usize);

impl SizeClass {
    #[inline]
    pub(super) fn of(layout: Layout) -> Option<Self> {
        let last = layout.size().wrapping_sub(1);
        if last >= BLOCK_BYTES_MAX || layout.align() > ALIGNMENT {
            return None;
        }
        let shift = (last | 64).ilog2() as usize - 2;
        Some(Self((shift - 4) * 4 + (last >> shift)))
    }

    fn bytes(self) -> usize {
        if self.0 < 8 { (self.0 + 1) * ALIGNMENT } else { (self.0 % 4 + 5) << (self.0 / 4 + 3) }
    }

    fn capacity(self) -> usize {
        (LIST_BYTES_MAX / self.bytes()).min(LIST_BLOCKS_MAX)
    }
}

/// Owns `blocks[room..capacity]`. Links inside the blocks would make each allocation wait for a cache miss.
///
/// Most lists are nearly full, so the stack grows toward the counters, whose cache line it then shares.
#[repr(C)]
struct List {
    room: Cell<u32>,
    capacity: Cell<u32>,
    blocks: [Cell<*mut u8>; LIST_BLOCKS_MAX],
}

impl List {
    const fn closed() -> Self {
        let blocks = [const { Cell::new(std::ptr::null_mut()) }; LIST_BLOCKS_MAX];
        Self { room: Cell::new(0), capacity: Cell::new(0), blocks }
    }

    fn set_capacity(&self, capacity: usize) {
        debug_assert_eq!(self.room.get(), self.capacity.get(), "the list is empty");
        self.room.set(capacity as u32);
        self.capacity.set(capacity as u32);
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let top = self.room.get();
        if top == self.capacity.get() {
            return None;
        }
        self.room.set(top + 1);
        Some(self.blocks[top as usize].get())
    }

    /// Returns false if the list is full.
    #[inline]
    fn push(&self, block: *mut u8) -> bool {
        let Some(top) = self.room.get().checked_sub(1) else { return false };
        self.room.set(top);
        self.blocks[top as usize].set(block);
        true
    }
}

/// Returns null if memory is exhausted.
#[inline]
pub(super) fn allocate(class: SizeClass) -> *mut u8 {
    LISTS.with(|lists| lists[class.0].pop()).unwrap_or_else(|| allocate_new(class))
}

#[inline(never)]
fn allocate_new(class: SizeClass) -> *mut u8 {
    // Registering the destructor may allocate, so the flag is set first.
    if !IS_STARTED.replace(true) && OWNER.try_with(|_| ()).is_ok() {
        LISTS.with(|lists| {
            (0..CLASSES).for_each(|index| lists[index].set_capacity(SizeClass(index).capacity()))
        });
    }
    super::heaps::release_if_requested();
    let Some([first, rest @ ..]) = DEPOTS.get(class.0).and_then(Depot::take) else {
        // SAFETY: it accepts any size.
        return unsafe { mi_malloc(class.bytes()) };
    };
    // SAFETY: the depot has passed on its blocks, which are of this class.
    LISTS.with(|lists| rest.into_iter().for_each(|block| unsafe { keep_or_free(&lists[class.0], block) }));
    first
}

/// # Safety
/// The block must come from [`allocate`] with this class, on any thread, and must not be used afterwards.
#[inline]
pub(super) unsafe fn release(class: SizeClass, block: *mut u8) {
    // SAFETY: the block is mimalloc's and unused.
    LISTS.with(|lists| unsafe {
        debug_assert!(mi_usable_size(block) >= class.bytes());
        if !lists[class.0].push(block) {
            release_to_full(&lists[class.0], class, block);
        }
    });
}

/// # Safety
/// As for [`release`].
#[inline(never)]
unsafe fn release_to_full(list: &List, class: SizeClass, block: *mut u8) {
    // A list that is closed has no room either.
    if let Some(depot) = DEPOTS.get(class.0).filter(|_| list.capacity.get() != 0) {
        depot.put(|| [(); BATCH_BLOCKS].map(|()| list.pop().expect("a full list has two batches")));
    }
    // SAFETY: the caller's guarantees are passed on.
    unsafe { keep_or_free(list, block) };
}

/// # Safety
/// The block must be unused, and of the list's class.
#[inline]
unsafe fn keep_or_free(list: &List, block: *mut u8) {
    if !list.push(block) {
        // SAFETY: the block is mimalloc's and unused.
        unsafe { mi_free(block) };
    }
}

/// Frees the blocks that belong to no thread.
pub(super) fn empty_depots() {
    let blocks = DEPOTS.iter().flat_map(|depot| std::iter::from_fn(|| depot.take())).flatten();
    // SAFETY: a depot owned it.
    blocks.for_each(|block| unsafe { mi_free(block) });
}

/// Frees the blocks of the calling thread.
pub(super) fn empty() {
    LISTS.with(|lists| {
        for list in lists {
            while let Some(block) = list.pop() {
                // SAFETY: the list owned it.
                unsafe { mi_free(block) };
            }
        }
    });
}

/// Empties and closes the lists when the thread exits.
struct Owner;

impl Drop for Owner {
    fn drop(&mut self) {
        empty();
        LISTS.with(|lists| lists.iter().for_each(|list| list.set_capacity(0)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_size_has_the_smallest_class_that_holds_it() {
        for size in 1..=BLOCK_BYTES_MAX + 1 {
            let smallest = (0..CLASSES).map(SizeClass).find(|class| class.bytes() >= size);
            assert_eq!(SizeClass::of(Layout::array::<u8>(size).unwrap()), smallest, "{size}");
        }
        assert!(
            (0..CLASSES).map(SizeClass).map(|class| class.bytes() * class.capacity()).sum::<usize>()
                < 1 << 20
        );
        assert!((0..DEPOT_CLASSES).all(|index| SizeClass(index).capacity() == 2 * BATCH_BLOCKS));
    }

    #[test]
    fn blocks_that_another_thread_has_freed_are_reused() {
        // No other test allocates in this class.
        let class = SizeClass(17);
        let addresses = || (0..3 * BATCH_BLOCKS).map(|_| allocate(class).expose_provenance()).collect();
        let blocks: Vec<usize> = addresses();
        let free = || {
            // SAFETY: each block is released once.
            let free = |address| unsafe { release(class, std::ptr::with_exposed_provenance_mut(address)) };
            free(allocate(class).expose_provenance());
            blocks.iter().copied().for_each(free);
        };
        std::thread::scope(|scope| scope.spawn(free).join().unwrap());
        let reused: std::collections::BTreeSet<usize> = addresses().into_iter().collect();
        assert_eq!(reused.len(), blocks.len());
        assert!(blocks.iter().filter(|block| reused.contains(block)).count() >= 2 * BATCH_BLOCKS);
    }

    #[test]
    fn a_bounded_number_of_blocks_is_reused_until_the_thread_exits() {
        let class = SizeClass(DEPOT_CLASSES);
        let blocks: Vec<_> = (0..100).map(|_| allocate(class)).collect();
        // SAFETY: each block is released once.
        blocks.iter().for_each(|block| unsafe { release(class, *block) });
        let reused = allocate(class);
        assert_eq!(reused, blocks[class.capacity() - 1]);
        drop(Owner);
        // SAFETY: as above.
        unsafe { release(class, reused) };
        assert_eq!(LISTS.with(|lists| lists[class.0].pop()), None);
    }
}
