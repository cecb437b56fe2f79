//! Records two executions of a statement and prints their summary.

use std::sync::Arc;

use tidewater_observe::{Measure, Recorders, StatementKind, StatementObserver, StatementRecord};
use tidewater_sysvars::GlobalVariables;
use tidewater_types::clock::ManualClock;

fn main() {
    let recorders = Recorders::new(Arc::new(GlobalVariables::new("8.4.0")), Arc::new(ManualClock::new(0)));
    let session = recorders.session();
    for (sql, nanos) in [("SELECT 1", 10_000), ("select 2", 30_000)] {
        let mut record = StatementRecord::default();
        record.statement.sql = sql;
        record.statement.kind = StatementKind::Select;
        record.statement.fingerprint = tidewater_parser::fingerprint(sql, Default::default());
        session.admit(&record.statement);
        record.cost.total_nanos = nanos;
        session.finish(&record);
    }
    let summary = &recorders.current_window().statements[0];
    assert_eq!(summary.totals.average(Measure::Latency), 20_000);
    println!("{}: {} executions", summary.sample.digest_text, summary.totals.count);
}
