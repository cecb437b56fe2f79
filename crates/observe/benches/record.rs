//! The cost of recording one statement.

use std::hint::black_box;
use std::sync::Arc;

use criterion::Criterion;
use tidewater_meter::{ReadKind, TableRead};
use tidewater_observe::{Client, Recorders, StatementKind, StatementObserver, StatementRecord};
use tidewater_sysvars::GlobalVariables;
use tidewater_types::clock::ManualClock;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let session =
        Recorders::new(Arc::new(GlobalVariables::new("8.4.0")), Arc::new(ManualClock::new(0))).session();
    let reads = [TableRead::new(100, None, ReadKind::Point, 1, 1)];
    let mut record = StatementRecord::default();
    record.statement.client = Client::new(1, "sbtest", "127.0.0.1");
    record.statement.sql = "SELECT c FROM sbtest1 WHERE id = ?";
    record.statement.kind = StatementKind::Select;
    record.reads = &reads;
    for (name, distinct) in
        [("same_statement", 1), ("two_thousand_statements", 2000), ("new_statement", u64::MAX)]
    {
        criterion.bench_function(name, |bencher| {
            bencher.iter(|| {
                record.statement.fingerprint = record.statement.fingerprint % distinct + 1;
                record.cost.total_nanos = 20_000 + (record.cost.total_nanos + 7919) % 20_000;
                session.admit(black_box(&record.statement));
                session.finish(black_box(&record));
            });
        });
    }
    criterion.final_summary();
}
