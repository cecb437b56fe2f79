//! Cancels the sessions that hold the most memory, when spilling and queueing have not been enough.
//!
//! A running statement is canceled if that frees most of what its session holds. Otherwise the memory belongs to a
//! transaction, a cursor or the session itself, and the session is ended: after a mere rollback, a client could
//! commit the second half of its transaction.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_executor::KillFlag;
use tidewater_resource::internal::memory::Pressure;
use tidewater_types::ErrorDefinition;
use tokio::time::Instant;

use super::holdings::Verdict;
use super::is_significant;
use crate::database::Database;
use crate::processes::Process;
use crate::result::StatusFlags;

const STATEMENT_CANCELED: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "Your query has been cancelled due to exceeding the allowed memory limit for the tidb-server instance and this \
     query is currently using the most memory.[conn=%s] User '%s' held %s bytes; the limit is %s bytes",
);
const SESSION_ENDED: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "The session was ended and its transaction rolled back, because the server reached its memory limit and this \
     session was using the most memory.[conn=%s] User '%s' held %s bytes; the limit is %s bytes",
);

/// How long the process may be at its limit while operators and transactions spill.
const SPILL_TIME: Duration = Duration::from_millis(200);
/// How long work may wait for memory that nobody frees.
const QUEUE_TIME: Duration = Duration::from_secs(10);
/// How long freed memory takes to show in the measurements.
const SETTLE_TIME: Duration = Duration::from_millis(300);
/// A victim that has not freed its memory after this time no longer protects the next one.
const RELEASE_TIME: Duration = Duration::from_secs(1);
/// A canceled query that is still there after this time is not being read, and only ends with its session.
const ABANDONED_TIME: Duration = Duration::from_secs(3);

/// Decides when to cancel, and whom.
#[derive(Default)]
pub(crate) struct Canceller(Mutex<State>);

#[derive(Default)]
struct State {
    /// Those that have not freed their memory yet.
    victims: Vec<Victim>,
    quiet_until: Option<Instant>,
    at_limit_since: Option<Instant>,
    queueing_since: Option<Instant>,
}

struct Victim {
    process: Arc<Process>,
    bytes: u64,
    statement: u64,
    since: Instant,
}

impl Canceller {
    /// Looks at the pressure and at earlier victims. The monitor calls this at intervals.
    pub(crate) fn look(&self, db: &Database) {
        let (state, now) = (&mut *self.0.lock(), Instant::now());
        state.follow_victims(db, now);
        let pressure = db.memory.pool.budget().pressure();
        let lasts = |since: &mut Option<Instant>, holds: bool, time| {
            *since = holds.then(|| since.unwrap_or(now));
            since.is_some_and(|since| now - since >= time)
        };
        let is_queueing = pressure >= Pressure::Queue && db.memory.queue.has_waiters();
        let is_at_limit = lasts(&mut state.at_limit_since, pressure >= Pressure::Cancel, SPILL_TIME);
        if lasts(&mut state.queueing_since, is_queueing, QUEUE_TIME) || is_at_limit {
            state.cancel_largest(db, now);
        }
    }

    /// Cancels at once, because charges have used up the memory since the last measurement.
    pub(crate) fn overflow(&self, db: &Database) {
        if let Some(mut state) = self.0.try_lock() {
            state.cancel_largest(db, Instant::now());
        }
    }
}

impl State {
    fn follow_victims(&mut self, db: &Database, now: Instant) {
        self.victims.retain(|Victim { process, bytes, statement, since }| {
            if process.memory.consumed() <= bytes / 2 {
                self.quiet_until = Some(now + SETTLE_TIME);
                return false;
            }
            let is_overdue = now - *since >= ABANDONED_TIME;
            let is_running = process.busy_since().is_some() && process.statement_count() == *statement;
            if is_overdue && is_running && is_candidate_for_ending(process) && !process.is_connection_killed()
            {
                cancel(db, process, *bytes, Scope::Session);
            }
            !is_overdue
        });
    }

    fn cancel_largest(&mut self, db: &Database, now: Instant) {
        if self.quiet_until.is_some_and(|until| now < until)
            || self.victims.iter().any(|victim| now - victim.since < RELEASE_TIME)
        {
            return;
        }
        let mut holders = Vec::new();
        db.processes.for_each(|process| {
            let bytes = process.memory.consumed();
            if let Some(scope) = scope(process).filter(|_| bytes > 0) {
                holders.push((bytes, Arc::clone(process), scope));
            }
        });
        let pool = &db.memory.pool;
        if !is_significant(pool, holders.iter().map(|holder| holder.0).sum()) {
            self.quiet_until = Some(now + SETTLE_TIME);
            return;
        }
        holders.sort_by_key(|holder| Reverse(holder.0));
        let spared: u64 = db
            .services
            .variables
            .values()
            .by_name("tidb_server_memory_limit_sess_min_size")
            .parse()
            .unwrap_or(0);
        // If the largest holders are small, several of about that size have to go before it makes a difference.
        let (bytes_min, mut freed) = (holders.first().map_or(0, |largest| largest.0 / 2).max(spared), 0);
        for (bytes, process, scope) in holders {
            if bytes < bytes_min || is_significant(pool, freed) {
                break;
            }
            cancel(db, &process, bytes, scope);
            freed += bytes;
            self.victims.push(Victim { statement: process.statement_count(), process, bytes, since: now });
        }
    }
}

/// What has to end for a session's memory to be freed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Statement,
    Session,
}

/// `None` for a session that is already ending, is committing, or belongs to the server.
fn scope(process: &Process) -> Option<Scope> {
    let is_busy = process.busy_since().is_some();
    if process.is_connection_killed() || (is_busy && process.interrupt.flag().is_cancelled_for_memory()) {
        return None;
    }
    let total = process.memory.consumed();
    let own = match process.status().contains(StatusFlags::IN_TRANS) {
        true => process.statement_memory.consumed(),
        false => total.saturating_sub(process.holdings.retained.consumed()),
    };
    if is_busy && own >= total / 2 {
        return Some(Scope::Statement);
    }
    is_candidate_for_ending(process).then_some(Scope::Session)
}

/// The client of a statement that commits has to learn its outcome.
fn is_candidate_for_ending(process: &Process) -> bool {
    process.recorder.is_some() && !process.outlives_client.load(Relaxed)
}

fn cancel(db: &Database, process: &Process, bytes: u64, scope: Scope) {
    let (user, limit, ends_session) = (process.info().user, db.memory.pool.limit(), scope == Scope::Session);
    let (definition, canceled) =
        if ends_session { (SESSION_ENDED, "session") } else { (STATEMENT_CANCELED, "statement") };
    tracing::warn!(
        connection = process.id,
        user,
        bytes,
        limit,
        "memory limit reached; canceling the {canceled} that uses the most memory"
    );
    metrics::counter!("tidewater_session_memory_cancellations_total", "scope" => canceled).increment(1);
    let error = definition.with(&[&process.id, &user, &bytes, &limit]);
    *process.holdings.verdict.lock() = Some(Verdict { error, ends_session });
    process.interrupt.raise(KillFlag::cancel_for_memory);
    if ends_session {
        process.kill_connection();
    }
}
