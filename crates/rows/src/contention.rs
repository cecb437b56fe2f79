//! How a session's writes adapt to conflicts with other transactions.

use tidewater_planner::PhysicalPlan;
use tidewater_statement::Planned;
use tidewater_sysvars::{Isolation, SessionVariables};
use tidewater_txn::internal;
use tidewater_types::ErrorCode;

use crate::error::DmlError;
use crate::plans::{
    Reading, filters_points, has_relatives, may_assign_variables, reading, reads_after_locking, runs_programs,
};
use crate::row_locks::{RangeLocking, ReadLocks, TentativeLocks, with_target_locks};
use crate::session::{Scope, WriteContext, WriteSession};
use crate::source::WriterInput;
use crate::stored_rows::StoredRows;
use crate::transaction::WriteTransaction;
use crate::view_checks::has_queries;

/// Autocommit writes that take locks at once after a conflict. On a hot row they queue instead of failing first.
const PESSIMISTIC_WRITES: u32 = 16;
/// Attempts of an UPDATE or DELETE that lock all matching rows. Without range locks, a stream of rows that are inserted
/// and then updated would restart the statement forever, so later attempts ignore rows that have appeared since.
const COMPLETE_ATTEMPTS_MAX: u32 = 4;

/// Attempts that are repeated merely because they have waited. Later ones hold most of their locks from the start.
const WAITING_ATTEMPTS_MAX: u32 = 8;

/// The recent conflicts of a session.
#[derive(Debug, Default)]
pub struct Contention {
    pessimistic_writes_left: u32,
}

impl Contention {
    /// Makes the next autocommit writes pessimistic.
    pub fn note_conflict(&mut self) {
        self.pessimistic_writes_left = PESSIMISTIC_WRITES;
    }

    /// Decides whether the transaction of an autocommit write stays optimistic.
    pub fn choose_kind(&mut self, open: &mut WriteTransaction, planned: &Planned, vars: &SessionVariables) {
        if self.locks_at_once(planned, vars.hot.foreign_key_checks)
            || open.isolation == Isolation::Serializable
            || locks_read_rows(open, planned)
            || reads_after_locking(planned, open.isolation)
        {
            open.txn.try_make_pessimistic();
        } else {
            open.txn.yield_to_locks();
        }
    }

    /// Whether an autocommit write takes locks from its first attempt on.
    fn locks_at_once(&mut self, planned: &Planned, checks_foreign_keys: bool) -> bool {
        let is_contended = self.pessimistic_writes_left > 0;
        self.pessimistic_writes_left = self.pessimistic_writes_left.saturating_sub(1);
        let follows_keys = || match &*planned.plan.root {
            PhysicalPlan::Insert(node) if !node.replace && node.on_duplicate.is_empty() => {
                !node.table.source.info.foreign_keys.is_empty()
            }
            _ => has_relatives(planned),
        };
        // Condition handlers of stored programs have to see duplicates before the commit.
        is_contended
            || planned.plan.traits.takes_locks
            || runs_programs(planned)
            || (checks_foreign_keys && follows_keys())
    }
}

/// Whether an autocommit write has to lock rows that it does not change. It can lock ranges while it is optimistic.
fn locks_read_rows(open: &WriteTransaction, planned: &Planned) -> bool {
    let (root, traits) = (&*planned.plan.root, &planned.plan.traits);
    match root {
        PhysicalPlan::Insert(node) if has_queries(&node.table) => return true,
        PhysicalPlan::Update(node) if node.targets.iter().any(|own| has_queries(&own.table)) => return true,
        _ if !matches!(reading(root), Reading::Rows) => return false,
        _ => {}
    }
    // It names keys below a sort, a limit or a join, where a missing row does not show.
    let hides_points =
        !matches!(root, PhysicalPlan::Insert(_)) && traits.scanned_tables.len() < traits.stored_tables.len();
    match RangeLocking::of(open, Scope::Autocommit) {
        RangeLocking::Off => false,
        RangeLocking::Wait if hides_points => true,
        _ => ReadLocks::of(planned, open.isolation).locks_rows(),
    }
}

/// Opens the input of an UPDATE or DELETE. An optimistic commit checks only the rows that it writes, so an autocommit
/// statement starts to lock if it may reject a key that it names, or finds no row for one.
pub(crate) async fn open_input(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    input: &PhysicalPlan,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<WriterInput, DmlError> {
    // A second read would assign variables again.
    if filters_points(input) || (matches!(reading(input), Reading::Points) && may_assign_variables(planned)) {
        session.start_locking(context);
    }
    let open = session.writing()?;
    attempts.tentative.note_input(open, context, input)?;
    let locking = with_target_locks(planned, open, context.scope);
    let warnings = context.eval.warnings.count();
    loop {
        let rows = WriterInput::open(session, locking.as_deref().unwrap_or(input), planned, context).await?;
        if !(rows.stored().is_some_and(|rows| may_miss_keys(input, rows)) && session.start_locking(context)) {
            return Ok(rows);
        }
        context.eval.warnings.rewind(warnings);
    }
}

/// Whether a plan is a list of keys, and may have returned fewer rows.
fn may_miss_keys(plan: &PhysicalPlan, rows: &StoredRows) -> bool {
    match (plan, rows) {
        (PhysicalPlan::Projection(node), _) => may_miss_keys(&node.child, rows),
        (PhysicalPlan::PointGet(_), _) => rows.is_empty(),
        (PhysicalPlan::BatchPointGet(node), StoredRows::InMemory(read)) => {
            read.chunks.iter().map(|chunk| chunk.num_rows()).sum::<usize>() < node.keys.len()
        }
        (PhysicalPlan::BatchPointGet(_), StoredRows::InFile(_)) => true,
        _ => false,
    }
}

/// Begins an attempt of a statement that chooses its own timestamp.
pub(crate) fn begin_attempt(open: &mut WriteTransaction, planned: &Planned, tries: u32) {
    if tries == 0 {
        open.probe_conflicts = 0;
    }
    internal::begin_attempt(&mut open.txn, tries);
    if tries < WAITING_ATTEMPTS_MAX && open.is_pessimistic() && reads_after_locking(planned, open.isolation) {
        internal::watch_waits(&mut open.txn);
    }
}

/// Whether an attempt must be repeated because it has waited for a lock. A conflict shows only the holder's changes to
/// the locked rows, and the statement may have read others.
pub(crate) fn is_outdated<T>(open: &mut WriteTransaction, result: &Result<T, DmlError>) -> bool {
    use ErrorCode::{LockDeadlock, LockNowait, LockWaitTimeout};
    internal::take_wait(&mut open.txn)
        && match result {
            Ok(_) => true,
            // A trigger may have rejected the row because of what it has read.
            Err(DmlError::Sql(error)) => {
                ![LockDeadlock, LockNowait, LockWaitTimeout].iter().any(|code| code.number() == error.code)
            }
            Err(_) => false,
        }
}

/// What the attempts of one UPDATE or DELETE have locked.
#[derive(Default)]
pub(crate) struct Attempts {
    pub(crate) tentative: TentativeLocks,
    /// Attempts that got and kept the locks on all matching rows.
    complete_attempts: u32,
    /// The number of rows that the last of them locked.
    locked_rows: usize,
}

impl Attempts {
    pub(crate) fn note_complete_attempt(&mut self, locked_rows: usize) {
        self.locked_rows = locked_rows;
        self.complete_attempts += 1;
    }

    /// Whether the statement may change only those of the plan's rows that it has already locked.
    pub(crate) fn may_ignore_new_rows(&self, rows: &PhysicalPlan) -> bool {
        self.complete_attempts >= COMPLETE_ATTEMPTS_MAX && is_plain_scan(rows)
    }

    /// Whether the last complete attempt locked this many rows. If a locked row is missing, it may have moved to
    /// another key, and must not be mistaken for a new one.
    pub(crate) fn has_locked(&self, rows: usize) -> bool {
        rows == self.locked_rows
    }
}

/// Whether each row matches regardless of other rows, which is not so with a limit or a subquery.
fn is_plain_scan(plan: &PhysicalPlan) -> bool {
    match plan {
        PhysicalPlan::TableReader(_) | PhysicalPlan::IndexReader(_) => true,
        PhysicalPlan::IndexLookUp(node) => node.limit.is_none(),
        PhysicalPlan::Selection(_)
        | PhysicalPlan::Projection(_)
        | PhysicalPlan::Sort(_)
        | PhysicalPlan::UnionScan(_) => plan.children().into_iter().all(|child| is_plain_scan(child)),
        _ => false,
    }
}
