//! The counters of SHOW STATUS.
//!
//! A statement updates only its session's counters. A global value is the sum over open and closed sessions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::StatementKind;

macro_rules! counters {
    ($($counter:ident $name:literal,)*) => {
        /// A status variable other than the `Com_*` counter of a [`StatementKind`].
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Counter {
            $(#[doc = concat!("`", $name, "`.")] $counter,)*
        }

        const COUNTERS: &[(Counter, &str)] = &[$((Counter::$counter, $name),)*];
    };
}

counters! {
    AbortedClients "Aborted_clients",
    AbortedConnects "Aborted_connects",
    BytesReceived "Bytes_received",
    BytesSent "Bytes_sent",
    StmtClose "Com_stmt_close",
    StmtExecute "Com_stmt_execute",
    StmtFetch "Com_stmt_fetch",
    StmtPrepare "Com_stmt_prepare",
    StmtReset "Com_stmt_reset",
    StmtSendLongData "Com_stmt_send_long_data",
    ConnectionErrorsMaxConnections "Connection_errors_max_connections",
    Connections "Connections",
    CreatedTmpDiskTables "Created_tmp_disk_tables",
    CreatedTmpFiles "Created_tmp_files",
    CreatedTmpTables "Created_tmp_tables",
    HandlerCommit "Handler_commit",
    HandlerDelete "Handler_delete",
    HandlerReadFirst "Handler_read_first",
    HandlerReadKey "Handler_read_key",
    HandlerReadNext "Handler_read_next",
    HandlerReadPrev "Handler_read_prev",
    HandlerReadRndNext "Handler_read_rnd_next",
    HandlerRollback "Handler_rollback",
    HandlerUpdate "Handler_update",
    HandlerWrite "Handler_write",
    MaxExecutionTimeExceeded "Max_execution_time_exceeded",
    PreparedStmtCount "Prepared_stmt_count",
    Queries "Queries",
    Questions "Questions",
    SelectFullJoin "Select_full_join",
    SelectFullRangeJoin "Select_full_range_join",
    SelectRange "Select_range",
    SelectScan "Select_scan",
    SlowQueries "Slow_queries",
    SortMergePasses "Sort_merge_passes",
    SortRange "Sort_range",
    SortRows "Sort_rows",
    SortScan "Sort_scan",
    // New counters go last, because released programs can cast a variant to its number.
    MaterializedViewChanges "Materialized_view_changes_added",
    MaterializedViewFallbacks "Materialized_view_fallbacks",
    MaterializedViewRewrites "Materialized_view_rewrites",
}

/// These have no session value, and FLUSH STATUS resets them.
const CONNECTION_ERRORS: [Counter; 3] =
    [Counter::AbortedClients, Counter::AbortedConnects, Counter::ConnectionErrorsMaxConnections];

/// These have no session value either.
const GLOBAL_ONLY: [Counter; 4] =
    [Counter::Connections, Counter::CreatedTmpFiles, Counter::PreparedStmtCount, Counter::Queries];

const SLOTS: usize = COUNTERS.len() + StatementKind::ALL.len();

/// One value for each [`Counter`], followed by one for each [`StatementKind`].
pub(crate) struct Counters([AtomicU64; SLOTS]);

impl Default for Counters {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; SLOTS])
    }
}

impl Counters {
    #[inline]
    pub fn add(&self, counter: Counter, amount: u64) {
        if amount > 0 {
            self.0[counter as usize].fetch_add(amount, Relaxed);
        }
    }

    pub fn add_statement(&self, kind: StatementKind) {
        self.0[COUNTERS.len() + kind as usize].fetch_add(1, Relaxed);
    }

    pub fn set(&self, counter: Counter, value: u64) {
        self.0[counter as usize].store(value, Relaxed);
    }

    fn values(&self) -> [u64; SLOTS] {
        self.0.each_ref().map(|value| value.load(Relaxed))
    }
}

#[derive(Default)]
pub(crate) struct Status {
    sessions: BTreeMap<u64, Arc<Counters>>,
    last_session: u64,
    /// Events outside sessions, and the counts of sessions that were closed or reset.
    pub node: Counters,
    /// Counters that an embedding program defines.
    custom: BTreeMap<&'static str, u64>,
    connections_max: u64,
    connections_max_micros: i64,
    flushed_micros: i64,
    row_lock_waits: RowLockWaits,
}

/// The statements that have waited for row locks.
#[derive(Default, Clone, Copy)]
struct RowLockWaits {
    count: u64,
    nanos: u64,
    nanos_max: u64,
}

impl Status {
    pub fn open_session(&mut self) -> (u64, Arc<Counters>) {
        self.last_session += 1;
        (self.last_session, Arc::clone(self.sessions.entry(self.last_session).or_default()))
    }

    pub fn close_session(&mut self, id: u64) {
        if let Some(counters) = self.sessions.remove(&id) {
            self.reset_session(&counters);
        }
    }

    /// Zeroes a session's counters without changing the global values.
    pub fn reset_session(&self, session: &Counters) {
        for slot in (0..SLOTS).filter(|slot| *slot != Counter::PreparedStmtCount as usize) {
            self.node.0[slot].fetch_add(session.0[slot].swap(0, Relaxed), Relaxed);
        }
    }

    pub fn add_named(&mut self, name: &'static str, amount: u64) {
        match COUNTERS.iter().find(|(_, known)| *known == name) {
            Some((counter, _)) => self.node.add(*counter, amount),
            None => *self.custom.entry(name).or_default() += amount,
        }
    }

    pub fn note_row_lock_wait(&mut self, nanos: u64) {
        let waits = &mut self.row_lock_waits;
        waits.count += 1;
        waits.nanos = waits.nanos.saturating_add(nanos);
        waits.nanos_max = waits.nanos_max.max(nanos);
    }

    pub fn note_connections(&mut self, open: u64, now_micros: i64) {
        if open > self.connections_max {
            (self.connections_max, self.connections_max_micros) = (open, now_micros);
        }
    }

    pub fn flush(&mut self, open_connections: u64, now_micros: i64) {
        self.sessions.values().for_each(|session| self.reset_session(session));
        CONNECTION_ERRORS.into_iter().for_each(|counter| self.node.set(counter, 0));
        (self.connections_max, self.connections_max_micros) = (open_connections, now_micros);
        self.flushed_micros = now_micros;
    }

    pub fn lines(&self, session: Option<&Counters>, now_micros: i64) -> Vec<(String, String)> {
        let mut global = self.node.values();
        for counters in self.sessions.values() {
            global.iter_mut().zip(counters.values()).for_each(|(sum, value)| *sum += value);
        }
        let mut values = session.map_or(global, Counters::values);
        for counter in GLOBAL_ONLY.into_iter().chain(CONNECTION_ERRORS) {
            values[counter as usize] = global[counter as usize];
        }
        let commands = StatementKind::ALL.iter().map(|kind| format!("Com_{}", kind.name()));
        let names = COUNTERS.iter().map(|(_, name)| (*name).to_owned()).chain(commands);
        let mut numbers: BTreeMap<String, u64> =
            names.zip(values).filter(|(name, _)| name != "Com_error").collect();
        let waits = self.row_lock_waits;
        let derived = [
            ("Innodb_row_lock_time", waits.nanos / 1_000_000),
            ("Innodb_row_lock_time_avg", waits.nanos / waits.count.max(1) / 1_000_000),
            ("Innodb_row_lock_time_max", waits.nanos_max / 1_000_000),
            ("Innodb_row_lock_waits", waits.count),
            ("Flush_commands", global[COUNTERS.len() + StatementKind::Flush as usize]),
            ("Max_used_connections", self.connections_max),
            // Each connection gets a new task, and none is kept for reuse.
            ("Threads_created", global[Counter::Connections as usize]),
            ("Threads_cached", 0),
            // mytop requires these. They are also 0 on a MySQL server without MyISAM tables.
            ("Key_read_requests", 0),
            ("Key_reads", 0),
            // Sorts carry whole rows, so none is read again by its position.
            ("Handler_read_rnd", 0),
            ("Uptime_since_flush_status", (now_micros - self.flushed_micros).max(0) as u64 / 1_000_000),
        ];
        for (name, value) in derived.into_iter().chain(self.custom.clone()) {
            *numbers.entry(name.to_owned()).or_default() += value;
        }
        let peak = jiff::Timestamp::from_microsecond(self.connections_max_micros).unwrap_or_default();
        let peak = ("Max_used_connections_time".to_owned(), peak.strftime("%F %T").to_string());
        numbers.into_iter().map(|(name, value)| (name, value.to_string())).chain([peak]).collect()
    }
}
