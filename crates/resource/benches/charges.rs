//! The scheduling cost of a statement that does not wait.
#![allow(missing_docs, reason = "criterion generates a public function")]

use std::sync::Arc;

use criterion::{Criterion, criterion_group, criterion_main};
use tidewater_meter::{Governor, Usage, WorkClass};
use tidewater_resource::{Lane, Priority, Scheduler};

fn charges(criterion: &mut Criterion) {
    let (scheduler, usage) = (Arc::new(Scheduler::new(2)), Usage::default());
    criterion.bench_function("admit_and_finish", |bencher| {
        bencher.iter(|| {
            let lane = Lane::new(Arc::clone(&scheduler), WorkClass::new(Priority::High.rank()));
            assert!(lane.pause(&usage).is_none());
            lane.finish(&usage);
        });
    });
}

criterion_group!(benches, charges);
criterion_main!(benches);
