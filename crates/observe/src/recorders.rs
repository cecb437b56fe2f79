//! The recorders of one node.
//!
//! Locks are taken in this order: aggregates, then a buffer or the history.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidewater_codec::TableId;
use tidewater_parser::Normalized;
use tidewater_sysvars::{GlobalRecording, GlobalVariables, Recording};
use tidewater_types::clock::WallClock;
use tidewater_types::{ErrorCode, SqlError};

use crate::aggregates::Aggregates;
use crate::buffer::{BufferKey, Buffers, Executions};
use crate::failures::{Failure, Failures};
use crate::history::History;
use crate::log_file::Log;
use crate::logs::Logs;
use crate::metrics::Durations;
use crate::plan_traits::PlanTraits;
use crate::scans::Scans;
use crate::status::Status;
use crate::summary::{Period, Summaries, SummaryKey};
use crate::text::{self, StatementText};
use crate::writer::Request;
use crate::{
    AccessPath, Client, ClientKey, Counter, ErrorTotals, GeneralLogEntry, RunningStatement, Sample,
    SessionRecorder, SlowLogReader, SlowQuery, StatementInfo, StatementKind, StatementRecord, TableUsage,
    TopStatement, Totals, Window, table_usage,
};

/// How often [`Recorders::tick`] must be called.
pub const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// A crash loses the summaries of at most this time.
const CHECKPOINT_MICROS: u64 = 10_000_000;
const COMMAND_ARGUMENT_BYTES_MAX: usize = 1024;

/// Everything that a node records about statements.
pub struct Recorders {
    variables: Arc<GlobalVariables>,
    clock: Arc<dyn WallClock>,
    buffers: Buffers,
    aggregates: Mutex<Aggregates>,
    /// The [`switches`] of `aggregates.settings`.
    switches: AtomicU8,
    history: Arc<History>,
    logs: Logs,
    failures: Failures,
    durations: Durations,
    scans: Scans,
    pub(crate) status: Mutex<Status>,
}

/// Data that [`Recorders::reset`] can discard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recorded {
    /// [`Recorders::cumulative`].
    Statements,
    /// [`Recorders::clients`].
    Clients,
    /// [`Recorders::errors`].
    Errors,
    /// The fetches and writes of [`Recorders::table_usage`].
    TableUsage,
    /// [`Recorders::recent_slow_queries`].
    SlowLog,
    /// [`Recorders::general_log`].
    GeneralLog,
}

/// Setup and maintenance.
impl Recorders {
    /// Creates recorders that keep everything in memory.
    pub fn new(variables: Arc<GlobalVariables>, clock: Arc<dyn WallClock>) -> Arc<Self> {
        let (settings, now) = (variables.recording(), clock.now_micros());
        let history = Arc::new(History::default());
        let mut status = Status::default();
        status.flush(0, now);
        Arc::new(Self {
            buffers: Buffers::default(),
            aggregates: Mutex::new(Aggregates {
                settings,
                window_begin_micros: now,
                tables: table_usage::Tables { since_micros: now, ..Default::default() },
                ..Aggregates::default()
            }),
            switches: AtomicU8::new(switches(&settings)),
            logs: Logs::new(Arc::clone(&variables), Arc::clone(&history)),
            failures: Failures::default(),
            durations: Durations::default(),
            scans: Scans::default(),
            status: Mutex::new(status),
            history,
            variables,
            clock,
        })
    }

    /// Keeps logs and summary history in a directory, which no other node may use. Can be called once.
    pub fn record_to(&self, directory: &Path) -> io::Result<()> {
        let directory = std::path::absolute(directory)?;
        self.history.open(&directory)?;
        let set_default = |name, value: &str| {
            self.variables
                .set_default(tidewater_sysvars::find(name).expect("the variable is defined"), value);
        };
        set_default("tidb_stmt_summary_enable_persistent", "ON");
        for log in Log::ALL {
            set_default(log.variable(), &log.default_path(&directory).to_string_lossy());
        }
        self.logs.create_files();
        Ok(())
    }

    /// Validates a new value of a system variable: a log file must be writable and hold nothing else. Creates the file.
    pub fn check_variable(&self, name: &str, value: &str) -> Result<(), SqlError> {
        let Some(log) = Log::ALL.into_iter().find(|log| log.variable() == name) else { return Ok(()) };
        let result = match self.logs.resolve(log, value) {
            Some(path) => log.claim(&path).map(drop),
            None if Path::new(value) == log.default_path(Path::new("")) => Ok(()),
            None => Err(io::Error::other("this node has no log directory, so the path must be absolute")),
        };
        result.map_err(|error| {
            let message = format!("Variable '{name}' can't be set to the value of '{value}': {error}");
            SqlError::new(ErrorCode::WrongValueForVar, message)
        })
    }

    /// Updates metrics, ends windows, and schedules checkpoints. Does no I/O.
    pub fn tick(&self) {
        let (mut aggregates, now) = (self.collect(), self.clock.now_micros());
        aggregates.top_sql.age(now);
        crate::metrics::report(&std::mem::take(&mut aggregates.unreported));
        self.maintain_history(aggregates, CHECKPOINT_MICROS);
    }

    /// Waits for pending entries and reopens the log files, as external rotation requires.
    pub async fn flush_logs(&self) {
        self.maintain_history(self.collect(), 0);
        self.logs.flush().await;
    }

    /// Saves the current window and waits for pending writes. Dropping the value does the same.
    pub fn close(&self) {
        if self.has_directory() {
            self.maintain_history(self.collect(), 0);
        }
        self.logs.stop();
    }

    /// Whether [`Self::record_to`] was called.
    pub fn has_directory(&self) -> bool {
        self.history.directory().is_some()
    }

    fn maintain_history(&self, mut aggregates: MutexGuard<'_, Aggregates>, checkpoint_micros: u64) {
        let now = self.clock.now_micros();
        if self.has_directory()
            && aggregates.is_dirty
            && now.abs_diff(aggregates.saved_micros) >= checkpoint_micros
        {
            aggregates.save_window(&self.history, now);
        }
        let (settings, current_begin) = (aggregates.settings, aggregates.window_begin_micros);
        drop(aggregates);
        if self.has_directory() {
            self.logs.send(Request::MaintainHistory(settings, current_begin));
        } else if let Err(error) = self.history.maintain(&settings, current_begin) {
            tracing::warn!(%error, "failed to compress statement summaries");
        }
    }

    /// Brings the aggregates up to date with all buffers, the settings and the clock.
    fn collect(&self) -> MutexGuard<'_, Aggregates> {
        let mut aggregates = self.aggregates.lock();
        self.buffers.take_all().for_each(|buffer| aggregates.add(buffer));
        let (settings, now) = (self.settings(), self.clock.now_micros());
        if self.switches.swap(switches(&settings), Relaxed) != switches(&settings) {
            aggregates.reset_micros = now;
            // As in TiDB, turning the summaries off clears them.
            if settings.enabled && !settings.summaries {
                aggregates.summaries = Summaries::default();
                self.failures.clear();
            }
        }
        if !settings.enabled || !aggregates.settings.enabled {
            aggregates.tables.since_micros = now;
        }
        aggregates.settings = settings;
        aggregates.summaries.shrink(settings.summaries_max as usize);
        aggregates.end_window_if_due(&self.history, now);
        aggregates
    }
}

/// Recording.
impl Recorders {
    /// Creates the observer for a new session.
    pub fn session(self: &Arc<Self>) -> Arc<SessionRecorder> {
        Arc::new(SessionRecorder::new(Arc::clone(self)))
    }

    /// Returns `tidewater_recording`. If it is off, the caller can skip its measurements.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.settings().enabled
    }

    /// Counts events that belong to no session.
    pub fn count(&self, counter: Counter, amount: u64) {
        self.status.lock().node.add(counter, amount);
    }

    /// Adds to a status variable by name, and creates it if necessary.
    pub fn count_named(&self, name: &'static str, amount: u64) {
        self.status.lock().add_named(name, amount);
    }

    /// Reports the number of open connections, for `Max_used_connections`.
    pub fn note_connections(&self, open: u64) {
        self.status.lock().note_connections(open, self.clock.now_micros());
    }

    /// Adds a protocol command to the general log, if that is on. The argument of `Prepare` is treated as SQL.
    pub fn log_command(
        &self,
        client: &Client<'_>,
        command: &'static str,
        argument: &str,
        settings: Recording,
    ) {
        if command == "Prepare" {
            let kind = StatementKind::PrepareSql;
            let statement =
                StatementInfo { client: *client, sql: argument, kind, settings, ..Default::default() };
            self.log_statement(&statement, command);
        } else if self.settings().general_log {
            self.log_general(client, command, text::prefix(argument, COMMAND_ARGUMENT_BYTES_MAX).to_owned());
        }
    }

    #[inline]
    pub(crate) fn settings(&self) -> GlobalRecording {
        self.variables.recording()
    }

    pub(crate) fn log_statement(&self, statement: &StatementInfo<'_>, command: &'static str) {
        let global = self.settings();
        if global.general_log {
            let text = StatementText::new(statement, &global, global.log_text_bytes_max).text;
            self.log_general(&statement.client, command, text);
        }
    }

    fn log_general(&self, client: &Client<'_>, command: &'static str, argument: String) {
        self.logs.add_general(GeneralLogEntry {
            time_micros: self.clock.now_micros(),
            connection_id: client.connection_id,
            user: client.user.to_owned(),
            host: client.host.to_owned(),
            command,
            argument,
        });
    }

    /// Records a top-level statement and returns the properties of its plan.
    pub(crate) fn record(&self, record: &StatementRecord<'_>, global: &GlobalRecording) -> PlanTraits {
        if self.switches.load(Relaxed) != switches(global) {
            drop(self.collect());
        }
        self.durations.record(record.statement.kind, record.cost.total_nanos);
        if let Some(error) = record.error {
            let code = self.aggregates.lock().add_error(error, record.end_micros());
            metrics::counter!("tidewater_statement_errors_total", "code" => code.to_string()).increment(1);
            if global.enabled && global.summaries {
                self.failures.add(BufferKey::of(record).summary, record, error, global);
            }
        }
        if !global.enabled {
            return PlanTraits::default();
        }
        self.scans.record(record);
        let key = BufferKey::of(record);
        let mut buffer = self.buffers.of_thread();
        table_usage::record(&mut buffer.tables, record);
        if let Some(executions) = buffer.statements.get_mut(&key) {
            return executions.record(record);
        }
        drop(buffer);
        self.record_unbuffered(key, record, global)
    }

    #[cold]
    fn record_unbuffered(
        &self,
        key: BufferKey,
        record: &StatementRecord<'_>,
        global: &GlobalRecording,
    ) -> PlanTraits {
        if key.summary.statement != 0 && (global.summaries || global.top_sql) {
            self.refresh_sample(key.summary, record, global, 0);
        }
        if self.buffers.of_thread().is_full() {
            // Locking first keeps a reader from missing the buffer's contents.
            let mut aggregates = self.aggregates.lock();
            let buffer = std::mem::take(&mut *self.buffers.of_thread());
            aggregates.add(buffer);
        }
        let executions = Executions::new(record);
        self.buffers.of_thread().statements.entry(key).or_insert(executions).record(record)
    }

    fn refresh_sample(
        &self,
        key: SummaryKey,
        record: &StatementRecord<'_>,
        global: &GlobalRecording,
        latency_nanos_min: u64,
    ) {
        let mut aggregates = self.aggregates.lock();
        let expiry = aggregates.samples_expire_micros(record.end_micros());
        // A much slower execution explains more, as when only a deep page of a query is slow.
        let is_current =
            |sample: &Sample| sample.end_micros >= expiry && sample.latency_nanos >= latency_nanos_min;
        if aggregates.summaries.sample(&key).is_some_and(is_current) {
            return;
        }
        let sample = MutexGuard::unlocked(&mut aggregates, || {
            text::sample(record, global, global.summary_text_bytes_max)
        });
        aggregates.summaries.set_sample(key, sample);
        if aggregates.summaries.exceeds(global.summaries_max as usize) {
            drop(aggregates);
            drop(self.collect());
        }
    }

    pub(crate) fn record_nested(&self, record: &StatementRecord<'_>) {
        if !record.writes.is_empty() && self.is_enabled() {
            table_usage::record(&mut self.buffers.of_thread().tables, record);
        }
    }

    #[cold]
    pub(crate) fn record_slow(&self, record: &StatementRecord<'_>, global: &GlobalRecording) {
        metrics::counter!("tidewater_statement_slow_total").increment(1);
        if global.enabled
            && global.summaries
            && record.statement.nesting_level == 0
            && record.statement.fingerprint != 0
        {
            self.refresh_sample(BufferKey::of(record).summary, record, global, record.cost.total_nanos / 2);
        }
        if global.slow_log {
            self.logs.add_slow(&SlowQuery::new(record, global));
        }
    }
}

/// Reading and resetting. Times are in microseconds since the Unix epoch. The caller checks privileges.
impl Recorders {
    /// Returns the status variables of a session or, for `None`, of the node, sorted by name.
    pub fn status(&self, session: Option<&SessionRecorder>) -> Vec<(String, String)> {
        let mut lines =
            self.status.lock().lines(session.map(|session| &*session.counters), self.clock.now_micros());
        // Monitoring tools poll the status. Statements stay buffered, because buffering them again is expensive.
        let tables = &mut self.aggregates.lock().tables;
        self.buffers.take_tables().for_each(|recent| tables.add(recent));
        let more = [
            ("Open_tables", tables.count()),
            ("Opened_tables", tables.opened),
            ("Slow_log_dropped", self.logs.dropped.get(Log::Slow)),
            ("General_log_dropped", self.logs.dropped.get(Log::General)),
        ];
        lines.extend(more.map(|(name, value)| (name.to_owned(), value.to_string())));
        lines.sort();
        lines
    }

    /// Implements FLUSH STATUS: resets the counters of all sessions, connection errors and `Max_used_connections`.
    pub fn flush_status(&self, open_connections: u64) {
        self.status.lock().flush(open_connections, self.clock.now_micros());
    }

    /// Returns the digest and normalized text of a summarized statement.
    pub fn describe(&self, fingerprint: u64) -> Option<Normalized> {
        let aggregates = self.aggregates.lock();
        let sample = aggregates.summaries.any_sample(fingerprint)?;
        Some(Normalized { digest: sample.digest.clone(), text: sample.digest_text.clone() })
    }

    /// Returns the summaries of the current window.
    pub fn current_window(&self) -> Window {
        let aggregates = self.collect();
        aggregates.summaries.snapshot(
            Period::Window,
            aggregates.window_begin_micros,
            aggregates.window_end_micros(),
        )
    }

    /// Returns the current and past windows, newest first. Those that start outside `begins` or end before
    /// `end_micros_min` may be skipped. Iterating blocks on file I/O, and continues after a damaged file.
    pub fn windows(
        &self,
        begins: RangeInclusive<i64>,
        end_micros_min: i64,
    ) -> impl Iterator<Item = io::Result<Window>> + Send + use<> {
        let (current, history) = (self.current_window(), Arc::clone(&self.history));
        let mut next_begin = current.begin_micros;
        let past = history
            .retained(&self.settings(), current.begin_micros)
            .into_iter()
            .filter(move |begin| {
                std::mem::replace(&mut next_begin, *begin) >= end_micros_min && begins.contains(begin)
            })
            .filter_map(move |begin| history.load(begin).transpose());
        std::iter::once(Ok(current)).chain(past)
    }

    /// Returns the summaries since the node started or they were reset, as a window that starts at 0.
    pub fn cumulative(&self) -> Window {
        self.collect().summaries.snapshot(Period::Cumulative, 0, self.clock.now_micros())
    }

    /// Returns totals by client and type of statement.
    pub fn clients(&self) -> BTreeMap<ClientKey, Totals> {
        self.collect().clients.clone()
    }

    /// Returns failed statements by error number; 0 stands for the numbers that did not fit.
    pub fn errors(&self) -> BTreeMap<u16, ErrorTotals> {
        self.aggregates.lock().errors.clone()
    }

    /// Returns the access paths that were used.
    pub fn table_usage(&self) -> BTreeMap<(TableId, AccessPath), TableUsage> {
        self.collect().tables.paths.clone()
    }

    /// Returns the CPU time of finished and running statements in the intervals that start in `begins`, oldest first.
    pub fn top_sql(&self, begins: &RangeInclusive<i64>, running: &[RunningStatement]) -> Vec<TopStatement> {
        let mut top_sql = self.collect().top_sql.clone();
        if self.settings().top_sql {
            running.iter().for_each(|statement| top_sql.add_running(statement, self.clock.now_micros()));
        }
        top_sql.into_rows(begins, |fingerprint| self.describe(fingerprint))
    }

    /// Reads the slow statements that ended in `ends`, from the log's files or, without files, from memory.
    pub async fn slow_log(&self, ends: RangeInclusive<i64>) -> SlowLogReader {
        self.logs.read_slow(ends).await
    }

    /// Returns the slow statements that are still in memory, oldest first.
    pub fn recent_slow_queries(&self) -> Vec<SlowQuery> {
        let entries = self.logs.slow.lock().to_vec();
        entries.iter().filter_map(|entry| SlowQuery::parse(entry)).collect()
    }

    /// Returns the general log's entries that are still in memory, oldest first.
    pub fn general_log(&self) -> Vec<GeneralLogEntry> {
        self.logs.general.lock().to_vec()
    }

    /// Discards data in memory. Files and windows are not affected.
    pub fn reset(&self, what: Recorded) {
        match what {
            Recorded::Statements => {
                let mut aggregates = self.collect();
                aggregates.summaries.reset(Period::Cumulative);
                aggregates.reset_micros = self.clock.now_micros();
            }
            Recorded::Clients => self.collect().clients.clear(),
            Recorded::Errors => {
                self.collect().errors.clear();
                self.failures.clear();
            }
            Recorded::TableUsage => self.collect().tables.reset_row_counts(),
            Recorded::SlowLog => *self.logs.slow.lock() = Default::default(),
            Recorded::GeneralLog => *self.logs.general.lock() = Default::default(),
        }
    }
}

/// Returns the failed statements. The caller checks privileges.
pub fn failures(recorders: &Recorders) -> Vec<Failure> {
    drop(recorders.collect());
    recorders.failures.list()
}

/// Returns the long scans.
pub fn scans(recorders: &Recorders) -> &Scans {
    &recorders.scans
}

/// Returns the time since which [`Recorders::table_usage`] has missed no use.
pub fn table_usage_since(recorders: &Recorders) -> i64 {
    recorders.collect().tables.since_micros
}

impl std::fmt::Debug for Recorders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recorders").field("directory", &self.history.directory()).finish_non_exhaustive()
    }
}

impl Drop for Recorders {
    fn drop(&mut self) {
        self.close();
    }
}

/// Packs the settings whose change must take effect between two statements rather than at the next tick.
fn switches(settings: &GlobalRecording) -> u8 {
    u8::from(settings.summaries) | u8::from(settings.top_sql) << 1 | (settings.redaction as u8) << 2
}
