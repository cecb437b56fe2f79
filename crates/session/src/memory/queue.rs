//! New work waits here while memory is short.
//!
//! Small statements wait while the pressure is at [`Pressure::Queue`]. A large command waits until its cost fits
//! beside the commands that were admitted before it, which are not yet fully visible in measurements. Each kind has its
//! own line, in order of arrival.
//!
//! # Invariants
//! * **A waiter holds no memory** that others need: the bytes of a waiting command are in a file.
//! * **Every wait ends**: after `tidewater_memory_queue_timeout`, or by `KILL`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_executor::internal::{Pool, Spool};
use tidewater_parser::ast::{Command, Statement};
use tidewater_resource::internal::memory::Pressure;
use tidewater_types::{ErrorDefinition, SqlError};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::{CommandCost, is_significant};
use crate::environment::Environment;
use crate::error::from_exec;
use crate::processes::Process;
use crate::session::Work;
use crate::transaction::TransactionState;

const TIMED_OUT: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "The statement waited for memory longer than tidewater_memory_queue_timeout (%s ms); the memory limit is %s bytes",
);
const NO_MEMORY: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "The statement needs about %s bytes of memory, which the server cannot provide within its limit of %s bytes",
);

/// How often the first waiter looks at the budget.
const INTERVAL: Duration = Duration::from_millis(10);
/// Statements leave the queue this far apart, so that a measurement sees the first ones before all have begun.
const RELEASE_INTERVAL: Duration = Duration::from_millis(1);

/// The waiting work of a node.
pub(crate) struct Queue {
    pool: Arc<Pool>,
    /// Tokio's mutex is fair, so its holder is the first in line.
    statements: tokio::sync::Mutex<()>,
    commands: tokio::sync::Mutex<()>,
    promises: Mutex<Promises>,
    returned: Notify,
    waiters: AtomicUsize,
}

#[derive(Default)]
struct Promises {
    /// To the commands that are running.
    granted: u64,
    /// The cost of the first waiting command. Operators make way for it.
    wanted: u64,
}

impl Queue {
    pub(super) fn new(pool: Arc<Pool>) -> Self {
        Self {
            pool,
            statements: Default::default(),
            commands: Default::default(),
            promises: Mutex::default(),
            returned: Notify::new(),
            waiters: AtomicUsize::new(0),
        }
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.waiters.load(Relaxed) > 0
    }

    /// Whether new statements have to wait. Without pressure this is one atomic load.
    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.pool.budget().pressure() >= Pressure::Queue && self.has_memory_to_wait_for()
    }

    fn has_memory_to_wait_for(&self) -> bool {
        is_significant(&self.pool, self.pool.tracker().consumed() + self.promises.lock().granted)
    }

    /// Makes a top-level statement wait, unless others may depend on it.
    pub(crate) fn admit_statement<'a>(
        &'a self,
        env: &'a Environment,
        transaction: &TransactionState,
        work: Work<'_>,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        let is_exempt = is_exempt(env, transaction, work);
        Box::pin(async move {
            if is_exempt {
                return Ok(());
            }
            let _timer = tidewater_meter::Timer::start(|usage| &mut usage.memory_wait_ns);
            let turn = async {
                let _first = self.statements.lock().await;
                sleep(RELEASE_INTERVAL).await;
                while self.is_closed() {
                    sleep(INTERVAL).await;
                }
            };
            self.wait(env, turn).await
        })
    }

    /// Reserves the cost of a command whose bytes are in `spools`.
    pub(crate) async fn admit_command(
        self: &Arc<Self>,
        env: &Environment,
        cost: &CommandCost,
        spools: Vec<&mut Spool>,
    ) -> Result<Grant, SqlError> {
        let (bytes, limit) = (cost.bytes(), self.pool.limit());
        let grant = || Grant { queue: Arc::clone(self), process: Arc::clone(&env.process), bytes };
        // A command that is cheap may overtake, like a small statement.
        let is_cheap = bytes <= limit / 256 && self.pool.budget().pressure() < Pressure::Queue;
        if is_cheap {
            self.change(|promises| promises.granted += bytes);
            return Ok(grant());
        }
        if !self.has_waiters() && self.try_grant(bytes) {
            return Ok(grant());
        }
        for spool in spools {
            if bytes > limit || !spool.evict().map_err(from_exec)? {
                return Err(refuse(env, NO_MEMORY.with(&[&bytes, &limit])));
            }
        }
        let (started, holdings) = (Instant::now(), &env.process.holdings);
        let turn = async {
            let _first = self.commands.lock().await;
            let _wanted = Wanted::new(self, bytes);
            while !self.try_grant(bytes) {
                let _ = timeout(INTERVAL, self.returned.notified()).await;
            }
            grant()
        };
        let grant = self.wait(env, turn).await?;
        holdings.waited_nanos.store(started.elapsed().as_nanos() as u64, Relaxed);
        Ok(grant)
    }

    fn try_grant(&self, bytes: u64) -> bool {
        let (pool, limit, free) = (&self.pool, self.pool.limit(), self.pool.free());
        let (has_pressure, others_hold_memory) =
            (pool.budget().pressure() >= Pressure::Queue, is_significant(pool, pool.tracker().consumed()));
        self.change(|promises| {
            let fits = match promises.granted {
                // There is nothing to wait for, so a command that is not hopeless gets its chance.
                0 if !others_hold_memory => bytes <= free.saturating_add(limit / 4),
                // One command may use the margin between queueing and canceling.
                0 => !has_pressure && bytes <= free.saturating_add(limit / 12),
                granted => !has_pressure && granted + bytes <= free,
            };
            promises.granted += if fits { bytes } else { 0 };
            fits
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut Promises) -> T) -> T {
        let mut promises = self.promises.lock();
        let result = change(&mut promises);
        self.pool.set_promised(promises.granted + promises.wanted);
        result
    }

    /// Shows, bounds and interrupts a wait.
    async fn wait<T>(&self, env: &Environment, turn: impl Future<Output = T>) -> Result<T, SqlError> {
        let millis =
            env.db.services.variables.values().by_name("tidewater_memory_queue_timeout").parse().unwrap_or(0);
        let _waiter = Waiter::new(self, &env.process);
        let waited = env.process.interrupt.interruptible(timeout(Duration::from_millis(millis), turn)).await;
        waited.map_err(from_exec)?.map_err(|_| refuse(env, TIMED_OUT.with(&[&millis, &self.pool.limit()])))
    }
}

/// Whether a statement frees memory or locks, holds some already, or is an administrator's.
fn is_exempt(env: &Environment, transaction: &TransactionState, work: Work<'_>) -> bool {
    let process = &env.process;
    let releases = matches!(
        work,
        Work::Refused(_)
            | Work::Diagnostic(Command::Xa(_))
            | Work::Statement(
                Statement::Commit(_)
                    | Statement::Rollback(_)
                    | Statement::Kill(_)
                    | Statement::UnlockTables
                    | Statement::Deallocate(_)
            )
    );
    releases
        || env.internal
        || transaction.is_active(env)
        || transaction.table_locks.locked_tables().is_some()
        || env.db.locks.named().holds_any(process.id)
        || process.memory.consumed() > process.holdings.retained.consumed()
        || env.names().require_admin("SUPER or CONNECTION_ADMIN").is_ok()
}

fn refuse(env: &Environment, error: SqlError) -> SqlError {
    metrics::counter!("tidewater_session_memory_refusals_total").increment(1);
    tracing::warn!(connection = env.process.id, %error, "refusing a statement for lack of memory");
    error
}

/// The memory of one command. It is returned when this is dropped.
pub struct Grant {
    queue: Arc<Queue>,
    process: Arc<Process>,
    bytes: u64,
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.process.holdings.waited_nanos.store(0, Relaxed);
        self.queue.change(|promises| promises.granted -= self.bytes);
        self.queue.returned.notify_one();
    }
}

/// Announces the cost of the first waiting command.
struct Wanted<'a>(&'a Queue);

impl<'a> Wanted<'a> {
    fn new(queue: &'a Queue, bytes: u64) -> Self {
        queue.change(|promises| promises.wanted = bytes);
        Self(queue)
    }
}

impl Drop for Wanted<'_> {
    fn drop(&mut self) {
        self.0.change(|promises| promises.wanted = 0);
    }
}

/// Counts a statement that waits in the queue.
struct Waiter<'a> {
    queue: &'a Queue,
    _shown: MemoryWait<'a>,
}

impl<'a> Waiter<'a> {
    fn new(queue: &'a Queue, process: &'a Process) -> Self {
        queue.waiters.fetch_add(1, Relaxed);
        Self { queue, _shown: MemoryWait::show(process) }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.queue.waiters.fetch_sub(1, Relaxed);
    }
}

/// A wait for memory, as the process list and the metrics show it.
pub struct MemoryWait<'a> {
    process: &'a Process,
    started: Instant,
}

impl<'a> MemoryWait<'a> {
    /// Shows the wait until the result is dropped.
    pub fn show(process: &'a Process) -> Self {
        process.holdings.is_queued.store(true, Relaxed);
        metrics::gauge!("tidewater_session_memory_waiters").increment(1);
        Self { process, started: Instant::now() }
    }
}

impl Drop for MemoryWait<'_> {
    fn drop(&mut self) {
        self.process.holdings.is_queued.store(false, Relaxed);
        metrics::gauge!("tidewater_session_memory_waiters").decrement(1);
        metrics::histogram!("tidewater_session_memory_wait_seconds").record(self.started.elapsed());
    }
}
