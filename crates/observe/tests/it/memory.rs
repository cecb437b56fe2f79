//! Memory use, measured by an allocator that counts per thread.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use tidewater_meter::{CpuByStore, ReadKind, TableRead};
use tidewater_observe::Client;

use crate::{Node, SECOND};

/// An unoptimized build would take minutes for a million. The smaller number already causes evictions.
const DISTINCT_STATEMENTS: i64 = if cfg!(debug_assertions) { 20_000 } else { 1_000_000 };

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static BYTES_MAX: Cell<isize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.set(BYTES.get() + layout.size() as isize);
        BYTES_MAX.set(BYTES_MAX.get().max(BYTES.get()));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        BYTES.set(BYTES.get() - layout.size() as isize);
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn a_repeated_statement_does_not_allocate() {
    let node = Node::new();
    let reads = [TableRead::new(1, None, ReadKind::Point, 1, 1)];
    let mut record = node.record("select a from t", 20_000);
    record.reads = &reads;
    node.report(&record);
    let before = BYTES.get();
    BYTES_MAX.set(before);
    node.report(&record);
    assert_eq!(BYTES_MAX.get(), before);
}

#[test]
fn distinct_statements_stay_under_32_mib() {
    let node = Node::new();
    node.set("general_log", "ON");
    node.set("tidb_stmt_summary_max_stmt_count", "32767");
    let mut stores = CpuByStore::default();
    (1..100).for_each(|id| stores.add(id, SECOND));
    for number in 0..DISTINCT_STATEMENTS {
        let (sql, user) = (format!("savepoint s{number:060}"), number.to_string());
        let reads = [1, 2, 3].map(|index| TableRead::new(number, Some(index), ReadKind::Range, 1, 1));
        let mut record = node.record(&sql, if number % 8 == 0 { SECOND } else { 1000 });
        (record.statement.client, record.reads) = (Client::new(1, &user, "::1"), &reads);
        (record.usage.store_cpu_ns, record.cpu_by_store) = (stores.total_nanos(), Some(&stores));
        node.report(&record);
        // The first half fills a day of coarse Top SQL intervals, and the second an hour of fine ones.
        let hours = if number < DISTINCT_STATEMENTS / 2 { 24 } else { 1 };
        node.clock.advance_micros(hours * 3_600_000_000 / (DISTINCT_STATEMENTS / 2));
        if number % 100 == 0 {
            node.recorders.tick();
        }
    }
    println!("peak: {} KiB", BYTES_MAX.get() >> 10);
    assert!(BYTES_MAX.get() < 32 << 20);
}
