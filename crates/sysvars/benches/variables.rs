//! The cost of variables for a new connection and for a statement.

use std::hint::black_box;

use criterion::Criterion;
use tidewater_sysvars::{GlobalVariables, SessionVariables};

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let global = GlobalVariables::new("8.4.0");
    criterion.bench_function("connect_and_set_autocommit", |bencher| {
        bencher.iter(|| black_box(SessionVariables::new(&global)).set_known("autocommit", "OFF"));
    });
    criterion.bench_function("read_global_by_name", |bencher| {
        bencher.iter(|| global.is_on(black_box("read_only")))
    });
    criterion.final_summary();
}
