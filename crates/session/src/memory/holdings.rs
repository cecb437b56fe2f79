//! What a session keeps between statements, and what the budget has decided about it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_executor::internal::Pool;
use tidewater_executor::{MemoryReservation, MemoryTracker};
use tidewater_resource::internal::memory::Pressure;
use tidewater_types::{Datum, ErrorDefinition, FieldType, SqlError};

use super::is_significant;
use crate::error::from_exec;

const SESSION_FULL: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "The server has no memory for %s more bytes of prepared statements and user variables; this session holds %s \
     bytes of them, and the memory limit is %s bytes",
);

/// Shorter values are only counted in the background.
const CHECKED_VALUE_BYTES: usize = 16 << 10;

type UserVariables = BTreeMap<String, (Datum, FieldType)>;

/// One session's part of [`super::SessionMemory`].
pub(crate) struct Holdings {
    pool: Arc<Pool>,
    /// Prepared statements and user variables.
    pub(super) retained: MemoryTracker,
    pub(crate) user_vars: Arc<Mutex<UserVariables>>,
    user_vars_charge: Mutex<MemoryReservation>,
    pub(super) is_queued: AtomicBool,
    /// How long the current command waited before its first statement began.
    pub(super) waited_nanos: AtomicU64,
    pub(super) verdict: Mutex<Option<Verdict>>,
}

/// The last cancellation of a session for its memory.
#[derive(Clone)]
pub(super) struct Verdict {
    pub(super) error: SqlError,
    pub(super) ends_session: bool,
}

impl Holdings {
    pub(crate) fn new(pool: &Arc<Pool>, session: &MemoryTracker) -> Self {
        let retained = session.child("retained");
        Self {
            pool: Arc::clone(pool),
            user_vars: Arc::default(),
            user_vars_charge: Mutex::new(retained.reservation()),
            retained,
            is_queued: AtomicBool::new(false),
            waited_nanos: AtomicU64::new(0),
            verdict: Mutex::default(),
        }
    }

    pub(crate) fn is_queued(&self) -> bool {
        self.is_queued.load(Relaxed)
    }

    /// Returns the time that the current command has waited, to its first statement only.
    #[inline]
    pub(crate) fn take_wait(&self) -> Option<Duration> {
        (self.waited_nanos.load(Relaxed) > 0)
            .then(|| Duration::from_nanos(self.waited_nanos.swap(0, Relaxed)))
    }

    /// The error of the last cancellation.
    pub(crate) fn cancellation(&self) -> Option<SqlError> {
        self.verdict.lock().as_ref().map(|verdict| verdict.error.clone())
    }

    /// The same, if it ended the session.
    pub(crate) fn termination(&self) -> Option<SqlError> {
        self.verdict
            .lock()
            .as_ref()
            .filter(|verdict| verdict.ends_session)
            .map(|verdict| verdict.error.clone())
    }

    /// Charges memory that stays after the statement.
    pub(crate) fn retain(&self, bytes: usize) -> Result<MemoryReservation, SqlError> {
        self.check(bytes)?;
        let mut memory = self.retained.reservation();
        memory.grow(bytes).map_err(from_exec)?;
        Ok(memory)
    }

    /// Fails if there is no memory to keep these values in user variables.
    pub(crate) fn check_values<'a>(&self, values: impl Iterator<Item = &'a Datum>) -> Result<(), SqlError> {
        let bytes: usize = values.map(value_bytes).sum();
        if bytes < CHECKED_VALUE_BYTES {
            return Ok(());
        }
        self.count_user_vars();
        self.check(bytes)
    }

    /// Retained memory cannot spill, so a session may keep only about as much as it leaves free.
    fn check(&self, bytes: usize) -> Result<(), SqlError> {
        let (pool, held) = (&self.pool, self.retained.consumed());
        let total = held + bytes as u64;
        let fits = !is_significant(pool, total)
            || (pool.budget().pressure() < Pressure::Queue
                && total <= pool.free().saturating_add(pool.limit() / 10));
        if fits { Ok(()) } else { Err(SESSION_FULL.with(&[&bytes, &held, &pool.limit()])) }
    }

    pub(crate) fn clear_user_vars(&self) {
        self.user_vars.lock().clear();
        self.user_vars_charge.lock().free();
    }

    /// Expressions assign variables without a charge, so these are counted from time to time.
    pub(crate) fn count_user_vars(&self) {
        let entry_bytes = size_of::<(String, (Datum, FieldType))>();
        let bytes = self
            .user_vars
            .lock()
            .iter()
            .map(|(name, (value, _))| entry_bytes + name.len() + value_bytes(value))
            .sum();
        // The trackers above have no quota, and the memory is in use in any case.
        let _ = self.user_vars_charge.lock().resize(bytes);
    }
}

fn value_bytes(value: &Datum) -> usize {
    match value {
        Datum::Bytes(bytes) => bytes.len(),
        Datum::Json(json) => json.as_bytes().len(),
        _ => 0,
    }
}
