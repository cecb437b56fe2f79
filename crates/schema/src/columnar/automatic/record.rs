//! What the policy remembers of one table. Times are in microseconds since the Unix epoch.

use serde::{Deserialize, Serialize};
use tidewater_observe::internal::{Timing, Timings};

pub(super) const FORMAT: u32 = 1;
const DECISIONS_MAX: usize = 16;
/// The mean of a statement is that of about this many recent executions.
const EXECUTIONS_KEPT: u64 = 32;

/// Where a table is in the life of an automatic replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It has not been scanned often enough.
    #[default]
    Watching,
    /// It qualifies, but a budget does not allow the build yet.
    Waiting,
    /// The stores are building its files.
    Building,
    /// The replica is available, and its gain is being measured.
    Trial,
    /// The replica stays for as long as it is used.
    Kept,
    /// The replica was dropped, and is not built again before [`Record::retry_micros`].
    Dropped,
    /// A user has defined or removed the replica.
    User,
}

/// What a [`Decision`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Postponed the build.
    Wait,
    /// Requested the replica.
    Build,
    /// Ended the trial in favor of the replica.
    Keep,
    /// Removed the replica.
    Drop,
    /// Left the table to a user's setting.
    Yield,
}

/// One entry of a table's history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// When it was made.
    pub micros: i64,
    /// What was done.
    pub action: Action,
    /// Why.
    pub reason: String,
    /// [`Record::gain`] at that time.
    pub gain: Option<f64>,
}

/// The latest build of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Build {
    pub(super) start_micros: i64,
    pub(super) estimate_micros: i64,
    /// Zero until it has ended.
    pub(super) elapsed_micros: i64,
}

/// The stored state of one table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub(super) format: u32,
    /// The current phase.
    pub phase: Phase,
    /// When it began.
    pub since_micros: i64,
    /// The reports that read the rows, since the table was first noticed or its replica became available.
    pub row_scans: Timing,
    /// The statements that read the replica.
    pub uses: u64,
    /// The last report on the table or, while it has a replica, the last use of that.
    pub last_micros: i64,
    /// The size of the files on all stores.
    pub bytes: u64,
    /// The time of the compared statements without the replica, divided by their time with it.
    pub gain: Option<f64>,
    /// The end of [`Phase::Dropped`].
    pub retry_micros: i64,
    /// The latest decisions, oldest first.
    pub decisions: Vec<Decision>,
    /// The times of statements before the replica was requested.
    pub(super) before: Timings,
    /// Their times during the trial or, once it has failed, afterwards.
    pub(super) after: Timings,
    pub(super) build: Option<Build>,
    /// The replicas in a row that were dropped without having passed their trial.
    pub(super) failures: u32,
}

impl Record {
    pub(super) fn new(now: i64) -> Self {
        Self {
            format: FORMAT,
            phase: Phase::Watching,
            since_micros: now,
            row_scans: Timing::default(),
            uses: 0,
            last_micros: now,
            bytes: 0,
            gain: None,
            retry_micros: 0,
            decisions: Vec::new(),
            before: Timings::default(),
            after: Timings::default(),
            build: None,
            failures: 0,
        }
    }

    /// Forgets the measurements, and keeps the history.
    pub(super) fn restart(&mut self, now: i64) {
        let decisions = std::mem::take(&mut self.decisions);
        *self = Self { decisions, build: self.build, failures: self.failures, ..Self::new(now) };
    }

    pub(super) fn enter(&mut self, phase: Phase, now: i64) {
        (self.phase, self.since_micros) = (phase, now);
    }

    pub(super) fn note(&mut self, now: i64, action: Action, reason: String) {
        self.decisions.push(Decision { micros: now, action, reason, gain: self.gain });
        self.decisions.drain(..self.decisions.len().saturating_sub(DECISIONS_MAX));
    }

    /// Compares the statements that ran both before and after. Returns their executions after, and the speedup.
    pub(super) fn compare(&self) -> Option<(u64, f64)> {
        let (mut count, mut expected, mut actual) = (0, 0.0, 0.0);
        for (statement, after) in self.after.0.iter().filter(|(statement, _)| **statement != Timings::OTHERS)
        {
            if let Some(before) = self.before.0.get(statement) {
                count += after.count;
                expected += before.micros as f64 / before.count.max(1) as f64 * after.count as f64;
                actual += after.micros as f64;
            }
        }
        (count > 0).then(|| (count, (expected / f64::max(actual, 1.0) * 100.0).round() / 100.0))
    }
}

/// Adds executions, and lets older ones fade.
pub(super) fn merge(into: &mut Timings, new: &Timings) {
    for (statement, timing) in &new.0 {
        let sum = into.add(*statement, *timing);
        if sum.count > EXECUTIONS_KEPT {
            *sum = Timing { count: EXECUTIONS_KEPT, micros: sum.micros / sum.count * EXECUTIONS_KEPT };
        }
    }
}
