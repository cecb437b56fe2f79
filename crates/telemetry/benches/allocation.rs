//! The cost of heap sampling for a small allocation.

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;

use criterion::Criterion;
use tidewater_telemetry::SamplingAllocator;

fn allocate_and_free(allocator: &impl GlobalAlloc) {
    let layout = Layout::new::<[u64; 8]>();
    // SAFETY: the layout is not empty, and the block is freed with it.
    unsafe { allocator.dealloc(black_box(allocator.alloc(layout)), layout) }
}

fn main() {
    Criterion::default()
        .configure_from_args()
        .bench_function("allocate_plain", |bench| bench.iter(|| allocate_and_free(&System)))
        .bench_function("allocate_sampled", |bench| {
            bench.iter(|| allocate_and_free(&SamplingAllocator(System)))
        })
        .final_summary();
}
