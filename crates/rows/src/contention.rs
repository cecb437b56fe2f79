//! How a session's writes adapt to conflicts with other transactions.

use tidewater_planner::PhysicalPlan;
use tidewater_statement::Planned;
use tidewater_sysvars::{Isolation, SessionVariables};

use crate::plans::{Reading, has_relatives, reading, runs_programs};
use crate::row_locks::{RangeLocking, ReadLocks, TentativeLocks};
use crate::session::Scope;
use crate::transaction::WriteTransaction;

/// Autocommit writes that take locks at once after a conflict. On a hot row they queue instead of failing first.
const PESSIMISTIC_WRITES: u32 = 16;
/// Attempts of an UPDATE or DELETE that lock all matching rows. Without range locks, a stream of rows that are inserted
/// and then updated would restart the statement forever, so later attempts ignore rows that have appeared since.
const COMPLETE_ATTEMPTS_MAX: u32 = 4;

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
    matches!(reading(&planned.plan.root), Reading::Rows)
        && RangeLocking::of(open, Scope::Autocommit).covers_scans()
        && ReadLocks::of(planned, open.isolation).locks_rows()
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
