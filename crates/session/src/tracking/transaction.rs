//! `session_track_transaction_info`: whether a proxy may move a transaction to another connection, and how.

use tidewater_parser::ast::Statement;
use tidewater_planner::PhysicalPlan;
use tidewater_sysvars::TransactionTracking;
use tidewater_types::deeper;

use super::StateChange;
use crate::environment::Environment;
use crate::transaction::TransactionState;

#[derive(Default)]
pub(crate) struct TransactionTracker {
    activity: Activity,
    characteristics: Characteristics,
    reported_activity: Activity,
    reported_characteristics: Option<Characteristics>,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Activity {
    /// `T` for an explicit transaction, `I` for an implicit one.
    kind: Option<u8>,
    has_read: bool,
    has_written: bool,
    has_returned_rows: bool,
    has_table_locks: bool,
}

#[derive(Clone, Default, PartialEq)]
struct Characteristics {
    isolation: Option<String>,
    read_only: Option<bool>,
    has_begun: bool,
    has_snapshot: bool,
}

impl TransactionTracker {
    /// Notes a setting that applies to the next transaction only.
    pub(crate) fn set_next(&mut self, name: &str, value: &str) {
        match name {
            "transaction_isolation" => self.characteristics.isolation = Some(value.replace('-', " ")),
            _ => self.characteristics.read_only = Some(value == "ON"),
        }
    }

    pub(super) fn repeat_characteristics(&mut self) {
        self.reported_characteristics = None;
    }

    pub(super) fn report(&mut self, level: TransactionTracking, changes: &mut Vec<StateChange>) {
        if level != TransactionTracking::Off && self.activity != self.reported_activity {
            self.reported_activity = self.activity;
            changes.push(StateChange::TransactionState(self.activity.flags()));
        }
        if level == TransactionTracking::Characteristics
            && self.reported_characteristics.as_ref() != Some(&self.characteristics)
        {
            self.reported_characteristics = Some(self.characteristics.clone());
            changes.push(StateChange::TransactionCharacteristics(self.characteristics.sql()));
        }
    }
}

pub(super) fn note(env: &mut Environment, transaction: &TransactionState, statement: Option<&Statement>) {
    let is_active = transaction.is_active(env);
    let TransactionTracker { activity, characteristics, reported_characteristics, .. } =
        &mut env.tracker.transaction;
    match statement {
        Some(Statement::Begin(begin)) => {
            // BEGIN has committed the previous transaction.
            if activity.kind.is_some() {
                *characteristics = Characteristics::default();
            }
            *activity = Activity { has_read: begin.consistent_snapshot, ..Activity::default() };
            characteristics.read_only = begin.read_only.or(characteristics.read_only);
            (characteristics.has_begun, characteristics.has_snapshot) = (true, begin.consistent_snapshot);
        }
        // AND CHAIN.
        Some(Statement::Commit(_) | Statement::Rollback(_)) if is_active => {
            (*activity, *reported_characteristics) = (Activity::default(), None);
            (characteristics.has_begun, characteristics.has_snapshot) = (true, false);
        }
        Some(Statement::Query(_) | Statement::Show(_)) => activity.has_returned_rows = true,
        Some(Statement::LoadData(_)) => activity.has_written = true,
        _ => {}
    }
    match env.statement.execution.plan.as_deref() {
        Some(PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_)) => {
            activity.has_written = true
        }
        Some(plan) => activity.has_read |= reads_tables(plan),
        None => {}
    }
    if is_active {
        activity.kind = Some(if transaction.explicit { b'T' } else { b'I' });
        // Row locks tie a transaction to its connection as writes do.
        activity.has_written |= transaction.current.as_ref().is_some_and(|open| !open.touched.is_empty());
    } else {
        *activity = Activity::default();
        if !transaction.next.is_set() {
            *characteristics = Characteristics::default();
        }
    }
    activity.has_table_locks = transaction.table_locks.locked_tables().is_some();
}

fn reads_tables(plan: &PhysicalPlan) -> bool {
    use PhysicalPlan::{BatchPointGet, IndexLookUp, IndexReader, PointGet, TableReader};
    matches!(plan, PointGet(_) | BatchPointGet(_) | TableReader(_) | IndexReader(_) | IndexLookUp(_))
        || plan.children().into_iter().any(|child| deeper(|| reads_tables(child)))
}

impl Activity {
    /// The unused positions are for non-transactional tables and statement-based logging.
    fn flags(self) -> [u8; 8] {
        let flag = |is_set, letter| if is_set { letter } else { b'_' };
        let (read, written) = (flag(self.has_read, b'R'), flag(self.has_written, b'W'));
        let (rows, locks) = (flag(self.has_returned_rows, b'S'), flag(self.has_table_locks, b'L'));
        [self.kind.unwrap_or(b'_'), b'_', read, b'_', written, b'_', rows, locks]
    }
}

impl Characteristics {
    fn sql(&self) -> String {
        let isolation =
            self.isolation.as_ref().map(|level| format!("SET TRANSACTION ISOLATION LEVEL {level};"));
        let access = self.read_only.map(|read_only| if read_only { " READ ONLY" } else { " READ WRITE" });
        let start = if self.has_begun {
            let options = self.has_snapshot.then_some(" WITH CONSISTENT SNAPSHOT").into_iter().chain(access);
            Some(format!("START TRANSACTION{};", Vec::from_iter(options).join(",")))
        } else {
            access.map(|access| format!("SET TRANSACTION{access};"))
        };
        Vec::from_iter(isolation.into_iter().chain(start)).join(" ")
    }
}
