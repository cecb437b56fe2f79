//! The sessions that exist now: what `SHOW PROCESSLIST` lists and `KILL` ends.
//!
//! A connection id is unique over all SQL nodes, for a client may send its KILL through a load balancer: the upper bits
//! are the node's number. All have 32 bits, as many as the handshake has room for.

mod activity;
mod history;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_ddl::internal::NOT_ROLLED_BACK;
use tidewater_ddl::{LockSet, NODE_NUMBERS};
use tidewater_executor::internal::Pool;
use tidewater_executor::{ExecError, KillFlag, MemoryTracker};
use tidewater_groups::Membership;
use tidewater_locks::MetadataWaits;
use tidewater_meter::Meter;
use tidewater_observe::{Counter, Origin, SessionRecorder};
use tidewater_statement::internal::partly_applied;
use tidewater_statement::{Interrupt, Services};
use tidewater_sysvars::{Recording, Redaction};
use tidewater_types::{ErrorCode, SqlError};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::error::from_exec;
use crate::memory::Holdings;
use crate::producer::AbandonedTasks;
use crate::result::StatusFlags;
use crate::session::SessionOptions;
use crate::statement::Request;
use crate::write_fence::Permits;
use activity::Activity;
use history::TransactionHistory;

pub(crate) use activity::{ListedTransaction, StatementEnd, session_info, transaction_records};

/// Connections are numbered in so many bits, beside those for the node.
const LOCAL_BITS: u32 = 32 - NODE_NUMBERS.trailing_zeros();

/// One session as others see it. The session, its running statement and the process list share it.
pub struct Process {
    /// The connection id, as in `CONNECTION_ID()`.
    pub id: u64,
    pub(crate) interrupt: Interrupt,
    kill_connection: AtomicBool,
    /// Whether the account had SYSTEM_USER at login or at its last SET ROLE.
    is_system_user: AtomicBool,
    killed: Notify,
    /// What the session holds: its statements, cursors, open transaction, large packets and `holdings`.
    pub(crate) memory: MemoryTracker,
    /// What statements and cursors hold, for which there is a quota (`tidb_mem_quota_query`).
    pub(crate) statement_memory: MemoryTracker,
    pub(crate) holdings: Holdings,
    /// When the running statement began, microseconds since the epoch; 0 between statements.
    busy_since: AtomicI64,
    /// Tells whether the client is still there.
    client: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    /// Whether the running statement is completed even if the client disconnects.
    pub(crate) outlives_client: AtomicBool,
    pub(crate) status: AtomicU16,
    pub(crate) found_rows: AtomicU64,
    activity: Mutex<Activity>,
    statement_count: AtomicU64,
    pub(crate) permits: Permits,
    pub(crate) meter: Meter,
    pub(crate) group: Membership,
    /// `None` for a session of the server itself.
    pub(crate) recorder: Option<Arc<SessionRecorder>>,
    /// For `tidb_last_txn_info`.
    pub(crate) last_commit: Mutex<Option<crate::transaction::LastCommit>>,
    /// Of the running statement or the last one, for EXPLAIN FOR CONNECTION.
    pub(crate) last_plan: Mutex<Option<Arc<tidewater_planner::PhysicalPlan>>>,
    /// The metadata locks of a query that runs outside a transaction.
    pub(crate) query_locks: Mutex<Option<LockSet>>,
    pub(crate) abandoned: AbandonedTasks,
    waits: MetadataWaits,
    history: Arc<TransactionHistory>,
}

tidewater_types::internal::send_and_sync!(Process {
    id,
    interrupt,
    kill_connection,
    is_system_user,
    killed,
    memory,
    statement_memory,
    holdings,
    busy_since,
    client,
    outlives_client,
    status,
    found_rows,
    activity,
    statement_count,
    permits,
    meter,
    group,
    recorder,
    last_commit,
    last_plan,
    query_locks,
    abandoned,
    waits,
    history
});

/// A row of the process list.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ProcessInfo {
    /// User name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// Default database.
    pub db: Option<String>,
    /// `Sleep`, `Query`, `Execute`, ...
    pub command: Cow<'static, str>,
    /// When the command began, microseconds since the epoch.
    pub since_micros: i64,
    /// `autocommit`, `in transaction` or empty.
    pub state: Cow<'static, str>,
    /// The running statement.
    pub statement: Option<Arc<str>>,
}

impl Process {
    /// Ends the running statement with error 1317.
    pub fn kill_query(&self) {
        self.interrupt.raise(KillFlag::kill_query);
    }

    /// Ends the running statement and the connection.
    pub fn kill_connection(&self) {
        self.kill_connection.store(true, Ordering::SeqCst);
        self.kill_query();
        self.killed.notify_waiters();
        self.killed.notify_one();
    }

    /// Ends the running statement with error 3024.
    fn time_out(&self) {
        self.interrupt.raise(KillFlag::time_out);
    }

    /// Completes when the running statement must stop.
    #[doc(hidden)]
    pub async fn query_killed(&self) {
        self.interrupt.query_killed().await;
    }

    /// Completes when the running statement is canceled for its memory, with the error for its client.
    #[doc(hidden)]
    pub async fn canceled_for_memory(&self) -> SqlError {
        self.interrupt.query_killed().await;
        match self.holdings.cancellation().filter(|_| self.interrupt.flag().is_cancelled_for_memory()) {
            Some(error) => error,
            None => std::future::pending().await,
        }
    }

    /// The error for the client if the session was ended for its memory.
    #[doc(hidden)]
    pub fn ended_for_memory(&self) -> Option<SqlError> {
        self.holdings.termination()
    }

    /// Ends the running statement when `until` has come, unless the guard is dropped before.
    pub(crate) fn time_limit(self: &Arc<Self>, until: Instant) -> TimeLimit {
        let process = Arc::clone(self);
        // A task of its own: the statement may be computing, and then does not look at its timers.
        let timer = tokio::spawn(async move {
            tokio::time::sleep_until(until).await;
            process.time_out();
        });
        TimeLimit(timer.abort_handle())
    }

    /// Has statements end whose client is gone although they never wait: `is_there` is asked from outside of them.
    pub fn watch_client(&self, is_there: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.client.set(Box::new(is_there));
    }

    /// Ends the running statement of a client that has disconnected, unless it has a lasting effect. As in MySQL, a
    /// wait for a metadata lock ends in any case.
    #[doc(hidden)]
    pub fn notice_lost_client(&self) {
        if !self.outlives_client.load(Ordering::Relaxed) || self.waits.is_waiting(self.id) {
            self.kill_connection();
        }
    }

    pub(crate) fn set_system_user(&self, is_system_user: bool) {
        self.is_system_user.store(is_system_user, Ordering::Relaxed);
    }

    pub(crate) fn is_client_gone(&self) -> bool {
        self.client.get().is_some_and(|is_there| !is_there())
    }

    /// Since when the running statement runs; `None` between statements.
    pub(crate) fn busy_since(&self) -> Option<i64> {
        Some(self.busy_since.load(Ordering::Relaxed)).filter(|since| *since != 0)
    }

    /// Lists a top-level statement and returns its number.
    pub(crate) fn begin_statement(&self, request: &Request, settings: &Recording, now_micros: i64) -> u64 {
        self.busy_since.store(now_micros, Ordering::Relaxed);
        let activity = &mut *self.activity.lock();
        activity.info.command = if request.origin == Origin::Query { "Query" } else { "Execute" }.into();
        activity.info.since_micros = now_micros;
        activity.info.statement = Some(Arc::clone(&request.sql));
        (activity.fingerprint, activity.sql_mode) = (request.fingerprint, settings.sql_mode);
        activity.is_redacted = settings.redaction != Redaction::Off;
        self.statement_count.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn end_statement(&self, end: StatementEnd) {
        self.release_query_locks();
        self.meter.release_governor();
        self.busy_since.store(0, Ordering::Relaxed);
        self.outlives_client.store(false, Ordering::Relaxed);
        self.activity.lock().end_statement(self, end);
    }

    pub(crate) fn statement_count(&self) -> u64 {
        self.statement_count.load(Ordering::Relaxed)
    }

    /// Increments a status counter.
    pub(crate) fn count(&self, counter: Counter) {
        if let Some(recorder) = &self.recorder {
            recorder.count(counter, 1);
        }
    }

    pub(crate) fn describe_client(&self, options: &SessionOptions) {
        self.activity.lock().change_client(options, self.history.now_micros());
        *self.last_plan.lock() = None;
        *self.last_commit.lock() = None;
    }

    /// The TLS protocol and cipher of the connection.
    pub(crate) fn tls(&self) -> Option<(String, String)> {
        self.activity.lock().tls.clone()
    }

    /// Functions and the planner only know that they were interrupted: gives the reason.
    pub(crate) fn why_interrupted(&self, error: SqlError) -> SqlError {
        let changes_remain = error.message.ends_with(NOT_ROLLED_BACK);
        let explained = match self.interrupt.check() {
            Err(ExecError::ServerMemoryExceeded { .. })
                if [ErrorCode::QueryInterrupted, ErrorCode::MemoryExceedForQuery]
                    .map(ErrorCode::number)
                    .contains(&error.code) =>
            {
                self.holdings.cancellation().unwrap_or(error)
            }
            Err(reason) if error.code == ErrorCode::QueryInterrupted.number() => {
                self.group.check_limit(&self.meter).err().unwrap_or_else(|| from_exec(reason))
            }
            _ => error,
        };
        if changes_remain { partly_applied(explained) } else { explained }
    }

    /// Whether the connection was killed; the server closes it then.
    pub fn is_connection_killed(&self) -> bool {
        self.kill_connection.load(Ordering::SeqCst)
    }

    /// Shows a protocol command in the process list, until the next statement.
    pub fn show_command(&self, command: &'static str) {
        self.activity.lock().info.command = command.into();
    }

    /// Ready when the connection was killed; for the server's wait on the next command.
    pub async fn connection_killed(&self) {
        loop {
            let notified = self.killed.notified();
            if self.is_connection_killed() {
                return;
            }
            notified.await;
        }
    }

    /// A copy of what the process list shows.
    pub fn info(&self) -> ProcessInfo {
        let mut info = self.activity.lock().info.clone();
        if self.status().contains(StatusFlags::IN_TRANS) {
            info.state = "in transaction".into();
        }
        if let Some(state) = self.waits.state(self.id) {
            info.state = state.into();
        }
        if self.holdings.is_queued() {
            info.state = "Waiting for memory".into();
            // A large command waits before it becomes a statement.
            if info.statement.is_none() {
                info.command = "Query".into();
            }
        }
        info
    }

    /// Lets DDL proceed without waiting for the running query, which keeps reading its snapshot. A server calls this
    /// when it opens a cursor. The locks of a transaction are not affected.
    pub fn release_query_locks(&self) {
        *self.query_locks.lock() = None;
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut ProcessInfo)) {
        change(&mut self.activity.lock().info);
    }

    pub(crate) fn status(&self) -> StatusFlags {
        StatusFlags::from_bits_truncate(self.status.load(Ordering::Relaxed))
    }
}

/// A time limit of a running statement; it is lifted when this is dropped.
pub(crate) struct TimeLimit(AbortHandle);

impl Drop for TimeLimit {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// All sessions of this node, by connection id.
pub struct ProcessList {
    /// The node's.
    number: u16,
    /// `tidb_mem_oom_action = LOG`: statements may pass their quota.
    pub(crate) quota_only_logs: Arc<AtomicBool>,
    processes: Mutex<BTreeMap<u64, Arc<Process>>>,
    /// How many ids were given out.
    ids: AtomicU32,
    waits: MetadataWaits,
    history: Arc<TransactionHistory>,
}

/// Who kills what.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Killer {
    pub(crate) target: KillTarget,
    pub(crate) user: String,
    /// Whether it may end sessions of others, too.
    pub(crate) is_admin: bool,
    /// It lacks SYSTEM_USER. Requests from nodes of older versions do not have this field.
    #[serde(default)]
    pub(crate) spares_system_users: bool,
    /// The users whom Security Enhanced Mode protects from it.
    #[serde(default)]
    pub(crate) spared_users: Vec<String>,
}

/// What became of a `KILL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Killed {
    Done,
    /// There is no such connection.
    Unknown,
    /// It is another user's.
    Denied,
}

/// What `KILL` is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillTarget {
    /// `KILL QUERY id`.
    Query,
    /// `KILL [CONNECTION] id`.
    Connection,
}

impl ProcessList {
    pub(crate) fn new(services: &Services, waits: MetadataWaits) -> Self {
        Self {
            number: services.ddl.number(),
            history: Arc::new(TransactionHistory::new(services)),
            waits,
            quota_only_logs: Arc::default(),
            processes: Mutex::default(),
            ids: AtomicU32::new(0),
        }
    }

    /// A fresh connection id; the server needs it in the handshake, before a session exists.
    pub fn next_connection_id(&self) -> u64 {
        let node = u64::from(self.number) << LOCAL_BITS;
        loop {
            let local = self.ids.fetch_add(1, Ordering::Relaxed).wrapping_add(1) % (1 << LOCAL_BITS);
            let id = node | u64::from(local);
            // They come round again, and some connections last.
            if local != 0 && !self.processes.lock().contains_key(&id) {
                return id;
            }
        }
    }

    /// The number of the node that gave out a connection id.
    pub(crate) fn node_of(&self, id: u64) -> Option<u16> {
        u16::try_from(id >> LOCAL_BITS).ok().filter(|number| *number < NODE_NUMBERS)
    }

    /// Adds a session, whose memory is a part of the server's.
    pub(crate) fn register(
        &self,
        id: u64,
        info: ProcessInfo,
        recorder: Option<Arc<SessionRecorder>>,
        pool: &Arc<Pool>,
    ) -> Arc<Process> {
        let memory = pool.tracker().child("session");
        // The label stands in the text of errors.
        let statement_memory = memory.child(id.to_string());
        let quota_only_logs = Arc::clone(&self.quota_only_logs);
        statement_memory.on_overflow(move |tracker| {
            let stands = quota_only_logs.load(Ordering::Relaxed);
            if stands {
                tracing::warn!(
                    connection = id,
                    bytes = tracker.consumed(),
                    "statement exceeded tidb_mem_quota_query"
                );
            }
            stands
        });
        let process = Arc::new(Process {
            id,
            interrupt: Interrupt::new(id),
            kill_connection: AtomicBool::new(false),
            is_system_user: AtomicBool::new(false),
            killed: Notify::new(),
            holdings: Holdings::new(pool, &memory),
            memory,
            statement_memory,
            busy_since: AtomicI64::new(0),
            client: OnceLock::new(),
            outlives_client: AtomicBool::new(false),
            status: AtomicU16::new(StatusFlags::AUTOCOMMIT.bits()),
            found_rows: AtomicU64::new(0),
            activity: Mutex::new(Activity::new(info)),
            statement_count: AtomicU64::new(0),
            permits: Permits::default(),
            meter: Meter::default(),
            group: Membership::default(),
            recorder,
            last_commit: Mutex::default(),
            last_plan: Mutex::default(),
            query_locks: Mutex::default(),
            abandoned: AbandonedTasks::default(),
            waits: self.waits.clone(),
            history: Arc::clone(&self.history),
        });
        self.processes.lock().insert(id, process.clone());
        process
    }

    pub(crate) fn remove(&self, id: u64) {
        self.processes.lock().remove(&id);
    }

    /// The process of a connection.
    pub fn get(&self, id: u64) -> Option<Arc<Process>> {
        self.processes.lock().get(&id).cloned()
    }

    /// Calls `visit` with every process while none comes or goes.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Arc<Process>)) {
        self.processes.lock().values().for_each(&mut visit);
    }

    /// All processes in order of their ids.
    pub fn list(&self) -> Vec<Arc<Process>> {
        self.processes.lock().values().cloned().collect()
    }

    /// Number of sessions.
    pub fn count(&self) -> usize {
        self.processes.lock().len()
    }

    /// One's own sessions may be killed always, others' with the right to.
    pub(crate) fn kill(&self, id: u64, killer: &Killer) -> Killed {
        let Some(process) = self.get(id) else { return Killed::Unknown };
        let is_protected = killer.spares_system_users && process.is_system_user.load(Ordering::Relaxed);
        let user = process.info().user.clone();
        if ((is_protected || !killer.is_admin) && user != killer.user) || killer.spared_users.contains(&user)
        {
            return Killed::Denied;
        }
        match killer.target {
            KillTarget::Query => process.kill_query(),
            KillTarget::Connection => process.kill_connection(),
        }
        Killed::Done
    }
}
