//! The observer of one session's statements.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_meter::ReadKind;
use tidewater_sysvars::GlobalRecording;
use tidewater_types::ErrorCode;

use crate::plan_traits::PlanTraits;
use crate::status::Counters;
use crate::text::StatementText;
use crate::{
    Admission, Counter, Measures, Origin, Recorders, StatementInfo, StatementKind, StatementObserver,
    StatementRecord,
};

/// As in MySQL.
const PROFILE_TEXT_BYTES_MAX: u32 = 300;

/// Keeps a session's status counters and profiles, and passes its statements to the node's [`Recorders`].
pub struct SessionRecorder {
    node: Arc<Recorders>,
    id: u64,
    pub(crate) counters: Arc<Counters>,
    profiles: Mutex<VecDeque<Profile>>,
}

/// A statement that ran with `profiling` on.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Profile {
    /// Its number in the session, from 1.
    pub id: u64,
    /// Its text, with passwords masked.
    pub text: String,
    /// What it cost.
    pub measures: Measures,
}

impl SessionRecorder {
    pub(crate) fn new(node: Arc<Recorders>) -> Self {
        let (id, counters) = node.status.lock().open_session();
        Self { node, id, counters, profiles: Mutex::default() }
    }

    /// Counts events that no [`StatementRecord`] describes, such as network traffic and protocol commands.
    #[inline]
    pub fn count(&self, counter: Counter, amount: u64) {
        self.counters.add(counter, amount);
        if matches!(counter, Counter::StmtPrepare | Counter::StmtClose | Counter::StmtReset) {
            self.counters.add(Counter::Queries, amount);
        }
    }

    /// Counts a protocol command that has a `Com_*` counter. As in MySQL, a ping is not a question.
    pub fn count_command(&self, kind: StatementKind) {
        self.counters.add_statement(kind);
        self.counters.add(Counter::Queries, 1);
        self.counters.add(Counter::Questions, u64::from(kind != StatementKind::AdminCommands));
    }

    /// Sets the session's share of `Prepared_stmt_count`.
    pub fn set_prepared_statements(&self, count: usize) {
        self.counters.set(Counter::PreparedStmtCount, count as u64);
    }

    /// Returns to the state of a new session.
    pub fn reset(&self) {
        self.node.status.lock().reset_session(&self.counters);
        self.set_prepared_statements(0);
        self.profiles.lock().clear();
    }

    /// Returns the profiled statements, oldest first.
    pub fn profiles(&self) -> Vec<Profile> {
        self.profiles.lock().iter().cloned().collect()
    }

    fn count_work(&self, record: &StatementRecord<'_>, plan: &PlanTraits) {
        let (counters, usage) = (&*self.counters, &record.usage);
        for read in record.reads {
            let is_full = read.kind == ReadKind::FullScan;
            counters
                .add(if is_full { Counter::HandlerReadFirst } else { Counter::HandlerReadKey }, read.seeks);
            if read.kind != ReadKind::Point && plan.is_descending(read) {
                counters.add(Counter::HandlerReadPrev, read.rows);
            } else if is_full && read.index_id.is_none() {
                counters.add(Counter::HandlerReadRndNext, read.rows);
            } else if read.kind != ReadKind::Point {
                counters.add(Counter::HandlerReadNext, read.rows);
            }
        }
        counters.add(Counter::SelectScan, plan.counts.select_scan);
        counters.add(Counter::SelectRange, plan.counts.select_range);
        counters.add(Counter::SelectFullJoin, plan.counts.select_full_join);
        counters.add(Counter::SelectFullRangeJoin, plan.counts.select_full_range_join);
        counters.add(Counter::SortScan, plan.counts.sort_scan);
        counters.add(Counter::SortRange, plan.counts.sort_range);
        counters.add(Counter::SortRows, usage.sorted_rows);
        counters.add(Counter::CreatedTmpTables, plan.counts.temporary_tables);
        if usage.lock_wait_ns > 0 {
            self.node.status.lock().note_row_lock_wait(usage.lock_wait_ns);
        }
        if usage.spill_files > 0 {
            counters.add(Counter::CreatedTmpFiles, usage.spill_files);
            counters.add(Counter::CreatedTmpDiskTables, 1);
            counters.add(Counter::SortMergePasses, u64::from(usage.sorted_rows > 0));
        }
        if record.error.is_some_and(|error| error.code == ErrorCode::QueryTimeout.number()) {
            counters.add(Counter::MaxExecutionTimeExceeded, 1);
        }
    }

    #[cold]
    fn profile(&self, record: &StatementRecord<'_>, global: &GlobalRecording) {
        let statement = &record.statement;
        let text = StatementText::new(statement, global, PROFILE_TEXT_BYTES_MAX).text;
        match statement.kind {
            StatementKind::ShowProfile | StatementKind::ShowProfiles => return,
            StatementKind::SetOption if text.to_ascii_lowercase().contains("profiling") => return,
            _ => {}
        }
        let mut profiles = self.profiles.lock();
        let id = profiles.back().map_or(1, |last| last.id + 1);
        profiles.push_back(Profile { id, text, measures: Measures::of(record) });
        let excess = profiles.len().saturating_sub(statement.settings.profiles_max.into());
        profiles.drain(..excess);
    }
}

impl StatementObserver for SessionRecorder {
    /// Statements count when they start, so SHOW STATUS includes itself, as in MySQL.
    fn admit(&self, statement: &StatementInfo<'_>) -> Admission {
        let counters = &*self.counters;
        counters.add_statement(statement.kind);
        counters.add(Counter::Queries, 1);
        counters.add(Counter::StmtPrepare, u64::from(statement.kind == StatementKind::PrepareSql));
        counters.add(Counter::StmtClose, u64::from(statement.kind == StatementKind::DeallocSql));
        counters.add(Counter::StmtExecute, u64::from(statement.origin != Origin::Query));
        if statement.origin == Origin::ExecuteSql {
            counters.add_statement(StatementKind::ExecuteSql);
        }
        if statement.nesting_level == 0 {
            counters.add(Counter::Questions, 1);
            self.node.log_statement(
                statement,
                if statement.origin == Origin::Query { "Query" } else { "Execute" },
            );
        }
        Admission::Run
    }

    fn finish(&self, record: &StatementRecord<'_>) {
        for writes in record.writes {
            self.counters.add(Counter::HandlerWrite, writes.inserted);
            self.counters.add(Counter::HandlerUpdate, writes.updated);
            self.counters.add(Counter::HandlerDelete, writes.deleted);
        }
        if record.statement.nesting_level > 0 {
            return self.node.record_nested(record);
        }
        let (global, settings) = (self.node.settings(), &record.statement.settings);
        let plan = self.node.record(record, &global);
        self.count_work(record, &plan);
        let is_slow = record.cost.total_nanos >= global.slow_nanos(settings);
        if (is_slow || (global.logs_full_scans && plan.counts.no_index_used > 0))
            && record.usage.rows_examined >= settings.examined_rows_min
            && (global.logs_admin_statements || !record.statement.kind.is_maintenance())
        {
            self.counters.add(Counter::SlowQueries, 1);
            self.node.record_slow(record, &global);
        }
        if settings.profiling {
            self.profile(record, &global);
        }
    }
}

impl std::fmt::Debug for SessionRecorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionRecorder").finish_non_exhaustive()
    }
}

impl Drop for SessionRecorder {
    fn drop(&mut self) {
        self.node.status.lock().close_session(self.id);
    }
}
