//! The recorders, fed with statements whose costs are known.

mod logs;
mod memory;
mod statistics;

use std::path::Path;
use std::sync::Arc;

use futures::executor::block_on;
use tidewater_observe::{
    Client, Recorders, SessionRecorder, SlowQuery, StatementKind, StatementObserver, StatementRecord,
};
use tidewater_sysvars::GlobalVariables;
use tidewater_types::clock::{ManualClock, WallClock};

/// Midnight, so that windows and intervals start with the node.
const START_MICROS: i64 = 1_735_689_600_000_000;
const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLISECOND;

struct Node {
    variables: Arc<GlobalVariables>,
    clock: Arc<ManualClock>,
    recorders: Arc<Recorders>,
    session: Arc<SessionRecorder>,
}

impl Node {
    fn new() -> Self {
        Self::starting_at(START_MICROS)
    }

    fn starting_at(micros: i64) -> Self {
        let (variables, clock) = (Arc::new(GlobalVariables::new("")), Arc::new(ManualClock::new(micros)));
        let recorders = Recorders::new(variables.clone(), clock.clone());
        Self { variables, clock, session: recorders.session(), recorders }
    }

    fn in_directory(self, directory: &Path) -> Self {
        self.recorders.record_to(directory).unwrap();
        self
    }

    fn set(&self, name: &str, value: &str) {
        self.variables.set(tidewater_sysvars::find(name).unwrap(), value);
    }

    fn record<'a>(&self, sql: &'a str, nanos: u64) -> StatementRecord<'a> {
        let mut record = StatementRecord::default();
        record.statement.client = Client::new(7, "ann", "::1");
        record.statement.sql = sql;
        record.statement.start_micros = self.clock.now_micros();
        if let Ok(parsed) = tidewater_parser::parse_command(sql, &Default::default()) {
            record.statement.fingerprint = parsed.fingerprint;
            record.statement.kind = StatementKind::of_command(&parsed.command);
        }
        record.cost.total_nanos = nanos;
        record.usage.sql_cpu_ns = nanos / 2;
        record
    }

    fn report(&self, record: &StatementRecord<'_>) {
        self.session.admit(&record.statement);
        self.clock.advance_micros(record.cost.total_nanos as i64 / 1000);
        self.session.finish(record);
    }

    fn run(&self, sql: &str, nanos: u64) {
        self.report(&self.record(sql, nanos));
    }

    fn wait(&self, seconds: i64) {
        self.clock.advance_micros(seconds * 1_000_000);
        self.recorders.tick();
    }

    fn flush(&self) {
        block_on(self.recorders.flush_logs());
    }

    fn slow_log(&self) -> Vec<SlowQuery> {
        block_on(self.recorders.slow_log(i64::MIN..=i64::MAX)).flat_map(Result::unwrap).collect()
    }

    /// Returns the session's and the global value.
    fn status(&self, name: &str) -> [u64; 2] {
        [Some(&*self.session), None].map(|scope| {
            self.recorders.status(scope).iter().find(|(own, _)| own == name).expect(name).1.parse().unwrap()
        })
    }
}
