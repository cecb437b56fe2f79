//! One statement within its transaction: stage, write, lock, and run again when another transaction was faster.
//!
//! A statement writes into a stage of the transaction's buffer, so that a failure undoes only itself. Pessimistic
//! transactions lock the rows to change in key order once they are read, and other written keys at the end. A conflict
//! moves the statement's time forward and runs it again, with the locks kept.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;

use tidewater_codec::Key;
use tidewater_expr::internal::{SavedLocks, SavedRand};
use tidewater_planner::PhysicalPlan;
use tidewater_statement::Planned;
use tidewater_statement::error::sql_error;
use tidewater_sysvars::Isolation;
use tidewater_txn::internal::uses_range_locks;
use tidewater_txn::{LockOptions, TxnError};
use tidewater_types::internal::Shortcut;
use tidewater_types::{Datum, ErrorCode, FieldType, on_heap};

use crate::changes::KeyLookup;
use crate::contention::{Attempts, begin_attempt, is_outdated};
use crate::counts::Counts;
use crate::delete::delete;
use crate::error::DmlError;
use crate::insert::insert;
use crate::key_query::KeyQuery;
use crate::locked_row::advance_time;
use crate::plans::{
    Reading, generates_keys, may_assign_variables, may_be_volatile, reaches_other_rows, reading,
    runs_programs, writes_only_temporary,
};
use crate::row_locks;
use crate::session::{WriteContext, WriteSession};
use crate::source::store_rows;
use crate::stored_rows::{RowsRead, StoredRows};
use crate::transaction::WriteTransaction;
use crate::update::update;

/// Times a statement of a pessimistic transaction is run again before its conflict is reported.
const STATEMENT_TRIES_MAX: u32 = 256;

/// Runs an INSERT, UPDATE or DELETE in the open transaction. A failure undoes only the statement.
pub async fn write(
    session: &mut dyn WriteSession,
    planned: &Planned,
    context: &WriteContext<'_>,
    before: &Effects,
) -> Result<Counts, DmlError> {
    let has_own_time = !context.is_nested();
    let checks_in_place = session.vars().hot.checks_in_place && !context.is_autocommit();
    let mut attempts = Attempts::default();
    let mut tries = 0;
    loop {
        let open = session.writing()?;
        // An optimistic transaction may be one AS OF TIMESTAMP, whose start timestamp is not its own.
        if open.read_only && !(open.is_pessimistic() && writes_only_temporary(planned)) {
            return Err(DmlError::Sql(sql_error(
                ErrorCode::CantExecuteInReadOnlyTransaction,
                "Cannot execute statement in a READ ONLY transaction.",
            )));
        }
        let is_dated = match reading(&planned.plan.root) {
            Reading::Nothing => false,
            // For the first statement the time of BEGIN will mostly do; if not, the locks tell.
            Reading::Points => !open.txn.is_readonly(),
            Reading::Rows => true,
        };
        if has_own_time && open.is_pessimistic() && (tries > 0 || is_dated || reaches_other_rows(planned)) {
            // UPDATE IGNORE also reads the unique keys that it would take.
            let reads_one_row = tries == 0 && !reaches_other_rows(planned) && !context.eval.ignore_errors;
            let row = || reads_one_row.then(|| KeyLookup::of(planned, context))?.map(|lookup| lookup.row());
            advance_time(open, row).await?;
        }
        if has_own_time {
            begin_attempt(open, planned, tries);
        }
        let stage = open.undo_point();
        let is_enclosed = std::mem::replace(&mut open.is_within_write, true) && context.is_nested();
        let result = write_plan(session, planned, context, &mut attempts).await;
        // An interrupted function, such as SLEEP, may have returned a value that must not be stored.
        let result =
            result.and_then(|counts| session.interrupt().check().map(|()| counts).map_err(DmlError::from));
        let mut result = session.check_definitions(planned).and(result);
        let mut duplicate = None;
        let Some(open) = session.transaction() else { return result };
        open.is_within_write = is_enclosed;
        let checked = match &result {
            // A trigger that logs each row would otherwise take a round trip for each.
            Ok(_) if is_enclosed && generates_keys(planned) && context.shortcuts.has(Shortcut::ReadAhead) => {
                Ok(())
            }
            Ok(_) if open.is_pessimistic() => open.lock_written_since(&stage).await,
            Ok(_) if checks_in_place => on_heap(|| open.check_inserted_since(&stage)).await,
            // MySQL would have stopped at a duplicate among the keys that were written before the violation.
            Err(error) if error.is_about_row() => on_heap(|| open.check_new_keys_since(&stage, &[])).await,
            Ok(_) | Err(_) => Ok(()),
        };
        result = checked.and(result);
        if let Err(DmlError::Txn(TxnError::KeyExists { key })) = result {
            let (key, error) = open.explain_duplicate(key, &context.eval.time_zone).await;
            (duplicate, result) = (Some(key), Err(DmlError::Sql(error)));
        }
        let keeps_locks = has_own_time && !context.is_autocommit();
        let is_outdated = has_own_time && is_outdated(open, &result) && duplicate.is_none();
        open.keep_if_ok(stage, &result.as_ref().ok().filter(|_| !is_outdated).ok_or(()));
        match result {
            _ if is_outdated => {}
            Ok(counts) => {
                if tries > 0 {
                    release_unused_locks(open).await;
                }
                return Ok(counts);
            }
            Err(error) => {
                let has_duplicate = duplicate.is_some();
                let has_waited = match duplicate.filter(|_| keeps_locks && open.locks_rejections()) {
                    Some(key) => on_heap(|| lock_duplicate(open, key)).await?,
                    None => false,
                };
                let again = open.is_pessimistic()
                    && has_own_time
                    && (has_waited || error.may_retry(false))
                    && tries < STATEMENT_TRIES_MAX;
                // The rows that an optimistic statement rejects may be about to change: it has to wait for them.
                let may_be_stale = has_duplicate
                    || matches!((&error, &*planned.plan.root), (DmlError::Sql(_), PhysicalPlan::Update(_)));
                if !(again || (may_be_stale && session.start_locking(context))) {
                    return Err(error);
                }
            }
        }
        before.restore(context);
        session.undo_calls();
        session.note_conflict();
        tries += 1;
        session.interrupt().check()?;
    }
}

/// As in InnoDB, the duplicate that a statement has found stays locked. Returns whether another transaction has locked
/// it first, and so may have deleted it.
async fn lock_duplicate(open: &mut WriteTransaction, key: Key) -> Result<bool, DmlError> {
    let at_once = LockOptions { wait: tidewater_txn::LockWait::NoWait, ..LockOptions::default() };
    let locked = open.lock_keys_shared(vec![key.clone()], at_once).await;
    // Any other failure leaves the statement's error as it is.
    if !matches!(locked, Err(DmlError::Txn(TxnError::LockNotAvailable { .. }))) {
        return Ok(false);
    }
    match open.lock_keys_shared(vec![key], LockOptions::default()).await {
        Err(error) if !error.may_retry(false) => Err(error),
        _ => Ok(true),
    }
}

async fn write_plan(
    session: &mut dyn WriteSession,
    planned: &Planned,
    context: &WriteContext<'_>,
    attempts: &mut Attempts,
) -> Result<Counts, DmlError> {
    lock_tables_if_serializable(session.writing()?, planned, context).await?;
    match &*planned.plan.root {
        PhysicalPlan::Insert(node) => insert(session, node, planned, context).await,
        PhysicalPlan::Update(node) => update(session, attempts, node, planned, context).await,
        PhysicalPlan::Delete(node) => delete(session, attempts, node, planned, context).await,
        _ => Err(DmlError::Sql(sql_error(ErrorCode::UnknownError, "this plan does not write"))),
    }
}

async fn lock_tables_if_serializable(
    open: &mut WriteTransaction,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<(), DmlError> {
    if open.isolation != Isolation::Serializable || (uses_range_locks(&open.txn) && !open.keeps_table_locks) {
        return Ok(());
    }
    Box::pin(row_locks::lock_tables(open, context.eval.session.connection_id, planned)).await
}

/// A SELECT .. FOR UPDATE: its rows, all read and locked.
pub async fn read_locking(
    session: &mut dyn WriteSession,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<RowsRead, DmlError> {
    Ok(store_locking(session, planned, context).await?.load().await?)
}

/// Like [`read_locking`], in bounded memory.
pub async fn store_locking(
    session: &mut dyn WriteSession,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<StoredRows, DmlError> {
    let has_own_time = !context.is_nested();
    let before = Effects::save(planned, context);
    let mut tries = 0;
    loop {
        let open = session.writing()?;
        for table in &planned.plan.traits.stored_tables {
            if let Some(info) = planned.schema.table_by_id(*table) {
                open.touch(info);
            }
        }
        if has_own_time && open.is_pessimistic() {
            let reads_one_row = tries == 0 && context.allows_key_lookups() && !runs_programs(planned);
            advance_time(open, || reads_one_row.then(|| KeyQuery::of(planned))??.locked_row()).await?;
        }
        if has_own_time {
            begin_attempt(open, planned, tries);
        }
        let stage = planned.plan.traits.calls_functions.then(|| open.undo_point());
        let result = read_and_lock(session, planned, context).await;
        let result = session.check_definitions(planned).and(result);
        let is_outdated =
            has_own_time && session.transaction().is_some_and(|open| is_outdated(open, &result));
        if let Some((open, stage)) = session.transaction().zip(stage) {
            open.keep_if_ok(stage, &result.as_ref().ok().filter(|_| !is_outdated).ok_or(()));
        }
        match result {
            _ if is_outdated => {}
            Ok(rows) => {
                if let Some(open) = session.transaction().filter(|_| tries > 0) {
                    release_unused_locks(open).await;
                }
                return Ok(rows);
            }
            Err(error) if has_own_time && error.may_retry(false) && tries < STATEMENT_TRIES_MAX => {}
            Err(error) => return Err(error),
        }
        before.restore(context);
        session.undo_calls();
        tries += 1;
        session.interrupt().check()?;
    }
}

async fn read_and_lock(
    session: &mut dyn WriteSession,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<StoredRows, DmlError> {
    let open = session.writing()?;
    lock_tables_if_serializable(open, planned, context).await?;
    match KeyQuery::of(planned).filter(|_| context.allows_key_lookups()) {
        Some(query) => {
            let chunks = Vec::from_iter(query.read_locking(open, context).await?);
            Ok(StoredRows::InMemory(RowsRead { chunks, memory: None }))
        }
        None => on_heap(|| store_rows(session, &planned.plan.root, planned, context)).await,
    }
}

/// What an attempt of a statement changes outside its transaction, and a repeated attempt must not count twice.
///
/// It must outlive the last attempt and its commit: named locks that the statement releases are kept until then.
pub struct Effects {
    warnings: usize,
    user_vars: Option<BTreeMap<String, (Datum, FieldType)>>,
    /// The argument of LAST_INSERT_ID(n).
    next_last_insert_id: Option<u64>,
    /// `None` if it cannot change them, and in a nested statement, which runs again only with its host.
    named_locks: Option<AssertUnwindSafe<SavedLocks>>,
    /// With the same numbers of RAND(), a repeated attempt chooses the rows that it has locked.
    rand: Option<SavedRand>,
}

impl Effects {
    /// Records the warnings, the user variables, the last insert id, the named locks and the state of RAND().
    pub fn save(planned: &Planned, context: &WriteContext<'_>) -> Self {
        let may_count = !context.is_nested() && may_assign_variables(planned);
        let is_volatile = !context.is_nested() && may_be_volatile(planned);
        Self {
            warnings: context.eval.warnings.count(),
            user_vars: may_count.then(|| context.eval.user_vars.lock().clone()),
            next_last_insert_id: *context.eval.session.next_last_insert_id.lock(),
            named_locks: is_volatile.then(|| AssertUnwindSafe(SavedLocks::save(context.eval))),
            rand: is_volatile.then(|| SavedRand::save(context.eval)),
        }
    }

    /// Discards what an attempt has changed.
    pub fn restore(&self, context: &WriteContext<'_>) {
        context.eval.warnings.rewind(self.warnings);
        *context.eval.session.next_last_insert_id.lock() = self.next_last_insert_id;
        if let Some(user_vars) = &self.user_vars {
            context.eval.user_vars.lock().clone_from(user_vars);
        }
        if let Some(named_locks) = &self.named_locks {
            named_locks.restore(context.eval);
        }
        if let Some(rand) = &self.rand {
            rand.restore(context.eval);
        }
    }
}

/// READ COMMITTED keeps no lock on a row that no longer matches after a wait.
async fn release_unused_locks(open: &mut WriteTransaction) {
    if open.isolation == Isolation::ReadCommitted {
        open.txn.release_unused_locks().await;
    }
}
