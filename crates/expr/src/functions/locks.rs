//! GET_LOCK, RELEASE_LOCK, RELEASE_ALL_LOCKS, IS_FREE_LOCK, IS_USED_LOCK.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use tidewater_types::{Datum, ErrorCode, ErrorDefinition, EvalType, FieldType, SqlError};

use crate::context::EvalContext;
use crate::error::ExprError;
use crate::named_locks::Answer;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

/// Each may have to ask another server.
const VOLATILE: FunctionTraits = FunctionTraits::VOLATILE.union(FunctionTraits::WAITS);

/// Characters of a lock's name.
const NAME_LENGTH_MAX: usize = 64;

/// How long a waiting connection rests between two tries; KILL gets through as often.
const TRY_EVERY: Duration = Duration::from_millis(10);

/// The longest such rest where each try asks other servers.
const ASK_EVERY_MAX: Duration = Duration::from_millis(100);

/// How often a connection looks whether other servers have answered.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// How long it waits for that.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);

/// A negative time to wait means no end: a year.
const WAIT_MAX: Duration = Duration::from_secs(31_536_000);

const DEADLOCK: ErrorDefinition = ErrorDefinition::new(
    3058,
    b"HY000",
    "Deadlock found when trying to get user-level lock; try rolling back transaction/releasing locks and restarting \
     lock acquisition.",
);

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("get_lock", 2, 2, infer_get_lock, Kernel::Row(get_lock)).with(VOLATILE),
    FunctionDef::new("release_lock", 1, 1, infer_named, Kernel::Row(release_lock)).with(VOLATILE),
    FunctionDef::new("release_all_locks", 0, 0, |_| Ok(FieldType::uint()), Kernel::Row(release_all_locks))
        .with(VOLATILE),
    FunctionDef::new("is_free_lock", 1, 1, infer_named, Kernel::Row(is_free_lock)).with(VOLATILE),
    FunctionDef::new("is_used_lock", 1, 1, infer_holder, Kernel::Row(is_used_lock)).with(VOLATILE),
];

fn infer_named(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType::int())
}

fn infer_holder(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType::uint())
}

fn infer_get_lock(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::Real]);
    Ok(FieldType::int())
}

/// Names differ by more than case.
fn lock_name(name: &Datum) -> Result<String, ExprError> {
    let text = match name {
        Datum::Bytes(text) => String::from_utf8_lossy(text).to_lowercase(),
        _ => return Err(ExprError::LockName { name: "NULL".to_owned() }),
    };
    if text.is_empty() || text.chars().count() > NAME_LENGTH_MAX {
        return Err(ExprError::LockName { name: text });
    }
    Ok(text)
}

/// 1 when the lock is taken, 0 when the time to wait is over, NULL when other servers cannot be asked.
fn get_lock(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let name = lock_name(&args[0])?;
    let timeout = match args[1] {
        Datum::Double(seconds) if seconds >= 0.0 => {
            Duration::try_from_secs_f64(seconds).unwrap_or(WAIT_MAX).min(WAIT_MAX)
        }
        Datum::Double(_) => WAIT_MAX,
        _ => return Ok(Datum::Null),
    };
    let (locks, connection) = (call.eval.locks(), call.eval.session().connection_id);
    // Nobody waits for a connection without locks, so it cannot be part of a deadlock.
    if timeout.is_zero() || !locks.holds_any(connection) {
        return acquire_within(call, &name, timeout);
    }
    if try_everywhere(call, &name)? == Some(true) {
        return Ok(Datum::Int(1));
    }
    let acquired = begin_wait(call, &name).and_then(|()| acquire_within(call, &name, timeout));
    locks.end_wait(connection);
    if let Some(answer) = locks.authority().and_then(|authority| authority.end_wait(&name, connection)) {
        // A KILL at this point must not hide that the lock was granted.
        let _ = wait_for(call.eval, &answer);
    }
    acquired
}

/// Records the wait, or fails if it would be a deadlock.
fn begin_wait(call: &CallContext<'_>, name: &str) -> Result<(), ExprError> {
    let (locks, connection) = (call.eval.locks(), call.eval.session().connection_id);
    let may_wait = match locks.authority().and_then(|authority| authority.begin_wait(name, connection)) {
        Some(answer) => wait_for(call.eval, &answer)?.unwrap_or(true),
        None => locks.begin_wait(name, connection),
    };
    if may_wait { Ok(()) } else { Err(ExprError::Refused(Box::new(DEADLOCK.with(&[])))) }
}

fn acquire_within(call: &CallContext<'_>, name: &str, mut left: Duration) -> Result<Datum, ExprError> {
    let mut pause = TRY_EVERY;
    loop {
        // A statement that was stopped during the pause has already reported that.
        call.eval.check_killed()?;
        match try_everywhere(call, name)? {
            Some(true) => return Ok(Datum::Int(1)),
            Some(false) => {}
            None => return Ok(Datum::Null),
        }
        let Some(sleeper) = call.eval.sleeper().filter(|_| !left.is_zero()) else {
            return Ok(Datum::Int(0));
        };
        let rest = left.min(pause);
        sleeper.sleep(rest);
        left -= rest;
        if call.eval.locks().authority().is_some() {
            pause = (pause * 2).min(ASK_EVERY_MAX);
        }
    }
}

/// Takes a lock unless another connection has it, of this server or another; `None` if that cannot be found out.
fn try_everywhere(call: &CallContext<'_>, name: &str) -> Result<Option<bool>, ExprError> {
    let (locks, connection) = (call.eval.locks(), call.eval.session().connection_id);
    if !locks.try_acquire(name, connection) {
        return Ok(Some(false));
    }
    let is_new = || locks.times(name, connection) == 1 && !locks.is_kept(name, connection);
    let Some(authority) = locks.authority().filter(|_| is_new()) else {
        return Ok(Some(true));
    };
    let answer = authority.acquire(name, connection);
    let taken = wait_for(call.eval, &answer);
    if !matches!(taken, Ok(Some(true))) {
        answer.give_up();
        // Without a clear refusal, the lock may have been recorded.
        if !matches!(taken, Ok(Some(false))) {
            drop(authority.release(vec![name.to_owned()], connection));
        }
        // Last, so that the next connection cannot ask while this request is still wanted.
        locks.release(name, connection);
    }
    taken
}

/// What another server has to say; `None` if it cannot be asked.
fn wait_for<T>(eval: &EvalContext, answer: &Answer<T>) -> Result<Option<T>, ExprError> {
    let Some(sleeper) = eval.sleeper() else { return Ok(None) };
    let mut left = ANSWER_PATIENCE;
    while !left.is_zero() {
        if let Some(given) = answer.take() {
            return Ok(given.ok());
        }
        eval.check_killed()?;
        sleeper.sleep(LOOK_EVERY);
        left = left.saturating_sub(LOOK_EVERY);
    }
    Ok(None)
}

/// 1 when the lock was ours, 0 when it is another's, NULL when it is nobody's.
fn release_lock(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let name = lock_name(&args[0])?;
    let (locks, connection) = (call.eval.locks(), call.eval.session().connection_id);
    Ok(match locks.release(&name, connection) {
        Some(released) => {
            if released
                && locks.holder(&name) != Some(connection)
                && let Some(authority) = locks.authority()
            {
                wait_for(call.eval, &authority.release(vec![name], connection))?;
            }
            Datum::Int(i64::from(released))
        }
        None => match holder(call, &name)? {
            Some(_) => Datum::Int(0),
            None => Datum::Null,
        },
    })
}

fn release_all_locks(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let (times, answer) = call.eval.locks().release_everywhere(call.eval.session().connection_id);
    if let Some(answer) = answer {
        wait_for(call.eval, &answer)?;
    }
    Ok(Datum::UInt(times))
}

fn is_free_lock(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let holder = holder(call, &lock_name(&args[0])?)?;
    Ok(Datum::Int(i64::from(holder.is_none())))
}

fn is_used_lock(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(holder(call, &lock_name(&args[0])?)?.map_or(Datum::Null, Datum::UInt))
}

/// The connection that has a lock, on any server.
fn holder(call: &CallContext<'_>, name: &str) -> Result<Option<u64>, ExprError> {
    let (locks, connection) = (call.eval.locks(), call.eval.session().connection_id);
    // A statement sees its own release at once.
    if locks.is_kept(name, connection) && locks.times(name, connection) == 0 {
        return Ok(None);
    }
    let Some(authority) = locks.authority() else { return Ok(locks.holder(name)) };
    // This server's own table also lists connections that are still asking, and those that have just lost the lock.
    wait_for(call.eval, &authority.holder(name))?.ok_or_else(|| {
        let message =
            format!("Cannot read the holder of user-level lock '{name}': the cluster is unavailable");
        ExprError::Refused(Box::new(SqlError::new(ErrorCode::UnknownError, message)))
    })
}

/// The named locks of a connection before a statement that may run again.
///
/// A lock that another connection has taken cannot be taken back. So the locks that the connection has when an attempt
/// begins or is discarded become free for others only when this value is dropped.
pub struct SavedLocks {
    times: BTreeMap<String, u64>,
    /// Set once a lock is kept.
    keeper: OnceLock<Box<EvalContext>>,
}

impl SavedLocks {
    /// Records the locks before the first attempt. It allocates only if there are any.
    pub fn save(eval: &EvalContext) -> Self {
        let (mut times, keeper) = (BTreeMap::new(), OnceLock::new());
        keep(eval, &keeper, |name, count| {
            times.insert(name.to_owned(), count);
            count
        });
        Self { times, keeper }
    }

    /// Undoes the calls of an attempt. Its locks are kept for the next one, as its row locks are: a connection that
    /// took one in between and then waited for such a row would cause a deadlock that nothing detects.
    pub fn restore(&self, eval: &EvalContext) {
        keep(eval, &self.keeper, |name, _| self.times.get(name).copied().unwrap_or(0));
    }
}

fn keep(eval: &EvalContext, keeper: &OnceLock<Box<EvalContext>>, recount: impl FnMut(&str, u64) -> u64) {
    if eval.locks().keep(eval.session().connection_id, recount) {
        keeper.get_or_init(|| Box::new(eval.clone()));
    }
}

impl Drop for SavedLocks {
    fn drop(&mut self) {
        if let Some(eval) = self.keeper.get()
            && let Some(answer) = eval.locks().stop_keeping(eval.session().connection_id)
        {
            // As RELEASE_LOCK does. After a KILL, the release completes in the background.
            let _ = wait_for(eval, &answer);
        }
    }
}
