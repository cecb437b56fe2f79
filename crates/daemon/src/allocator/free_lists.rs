//! A thread's most recently freed blocks, as one stack per size class. A thread holds at most 1 MiB.
//!
//! Hot path: no lock, no atomic operation and no call.

use std::alloc::Layout;
use std::cell::Cell;

use super::{mi_free, mi_malloc, mi_usable_size};

/// All classes are multiples of this, to which mimalloc aligns their blocks.
const ALIGNMENT: usize = 16;
/// The futures of a statement are smaller.
const BLOCK_BYTES_MAX: usize = 32 << 10;
const CLASSES: usize = 40;
const LIST_BYTES_MAX: usize = 32 << 10;
/// Each cached block can keep one of mimalloc's pages from being released.
const LIST_BLOCKS_MAX: usize = 32;

thread_local! {
    /// Has no destructor, so that it can be used at any time. A list has no room until `OWNER` exists.
    static LISTS: [List; CLASSES] =
        const { [const { List { head: Cell::new(std::ptr::null_mut()), room: Cell::new(0) } }; CLASSES] };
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

/// Linked through the first word of each block.
struct List {
    head: Cell<*mut u8>,
    room: Cell<usize>,
}

impl List {
    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = self.head.get();
        if block.is_null() {
            return None;
        }
        // SAFETY: the list owns the block, and `release` has written the link.
        self.head.set(unsafe { block.cast::<*mut u8>().read() });
        self.room.set(self.room.get() + 1);
        Some(block)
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
        LISTS.with(|lists| (0..CLASSES).for_each(|index| lists[index].room.set(SizeClass(index).capacity())));
    }
    super::heaps::release_if_requested();
    // SAFETY: it accepts any size.
    unsafe { mi_malloc(class.bytes()) }
}

/// # Safety
/// The block must come from [`allocate`] with this class, on any thread, and must not be used afterwards.
#[inline]
pub(super) unsafe fn release(class: SizeClass, block: *mut u8) {
    // SAFETY: the block is mimalloc's and unused. It is large enough, and aligned, for a pointer.
    LISTS.with(|lists| unsafe {
        debug_assert!(mi_usable_size(block) >= class.bytes());
        let list = &lists[class.0];
        if list.room.get() == 0 {
            return mi_free(block);
        }
        list.room.set(list.room.get() - 1);
        block.cast::<*mut u8>().write(list.head.replace(block));
    });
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
        LISTS.with(|lists| lists.iter().for_each(|list| list.room.set(0)));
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
    }

    #[test]
    fn a_bounded_number_of_blocks_is_reused_until_the_thread_exits() {
        let class = SizeClass(3);
        let blocks: Vec<_> = (0..100).map(|_| allocate(class)).collect();
        // SAFETY: each block is released once.
        blocks.iter().for_each(|block| unsafe { release(class, *block) });
        let reused = allocate(class);
        assert_eq!(reused, blocks[LIST_BLOCKS_MAX - 1]);
        drop(Owner);
        // SAFETY: as above.
        unsafe { release(class, reused) };
        assert_eq!(LISTS.with(|lists| lists[class.0].pop()), None);
    }
}
