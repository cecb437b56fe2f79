//! XA transactions.
//!
//! ```text
//! START ─► ACTIVE ─ END ─► IDLE ─ PREPARE ─► prepared ─ COMMIT or ROLLBACK, from any session
//!            │               └─ COMMIT ONE PHASE or ROLLBACK
//!            └─ deadlock ─► ROLLBACK ONLY ─ ROLLBACK
//! ```
//!
//! A prepared branch leaves its session, as with MySQL's `xa_detach_on_prepare`, and exists only in the store: see
//! [`tidewater_txn::Transaction::prepare`]. Its range locks stay with the node that prepared it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_codec::{CommitTs, StartTs, TimeStamp};
use tidewater_ddl::XaNote;
use tidewater_locks::Tables;
use tidewater_locks::internal::no_table;
use tidewater_observe::Counter;
use tidewater_parser::ast::{XaCommand, Xid};
use tidewater_statement::error::from_exec;
use tidewater_statement::{Planned, ResultTable, text, text_type};
use tidewater_sysviews::internal::Ending;
use tidewater_txn::internal::{Feature, PreparedRanges};
use tidewater_txn::{Decision, PreparedTransaction, TxnClient, TxnError};
use tidewater_types::{Datum, ErrorCode, ErrorDefinition, FieldType, SqlError, on_heap};

use super::TransactionState;
use crate::environment::Environment;
use crate::error::{from_txn, unsupported};
use crate::write_fence::WritePermit;

const INVALID: ErrorDefinition =
    ErrorDefinition::new(1398, b"XAE05", "XAER_INVAL: Invalid arguments (or unsupported command)");
const WRONG_STATE: ErrorDefinition = ErrorDefinition::new(
    1399,
    b"XAE07",
    "XAER_RMFAIL: The command cannot be executed when global transaction is in the  %s state",
);
/// Transaction managers retry after this number, and treat most others as final.
const UNAVAILABLE: ErrorDefinition = ErrorDefinition::new(
    1399,
    b"XAE07",
    "XAER_RMFAIL: The transaction branch is not finished; try again: %s",
);
const OUTSIDE: ErrorDefinition =
    ErrorDefinition::new(1400, b"XAE09", "XAER_OUTSIDE: Some work is done outside global transaction");
const ROLLED_BACK: ErrorDefinition =
    ErrorDefinition::new(1402, b"XA100", "XA_RBROLLBACK: Transaction branch was rolled back");
const DUPLICATE: ErrorDefinition = ErrorDefinition::new(1440, b"XAE08", "XAER_DUPID: The XID already exists");
const TEMPORARY_TABLE: ErrorDefinition = ErrorDefinition::new(
    4091,
    b"HY000",
    "XA: Temporary tables cannot be accessed inside XA transactions when xa_detach_on_prepare=ON",
);

/// The end of a prepared branch is not signaled, since any node can finish it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The names of the branches that sessions of this node are working on.
#[derive(Default)]
pub(crate) struct OpenBranches(Mutex<BTreeSet<Vec<u8>>>);

/// The range locks of the branches that this node has prepared.
#[derive(Default)]
pub(crate) struct BranchRanges(Mutex<BTreeMap<StartTs, PreparedRanges>>);

impl BranchRanges {
    fn of(env: &Environment) -> Arc<Self> {
        env.db.extension::<Self>().expect("a built-in extension")
    }

    async fn release(&self, start: StartTs) {
        let ranges = self.0.lock().remove(&start);
        if let Some(ranges) = ranges {
            ranges.release().await;
        }
    }

    /// Releases the ranges of branches that another node has finished.
    pub(crate) async fn release_finished(&self, client: &TxnClient) -> Result<(), TxnError> {
        // Read first, so that a branch that is prepared meanwhile is not taken for finished.
        let kept: Vec<StartTs> = self.0.lock().keys().copied().collect();
        if kept.is_empty() {
            return Ok(());
        }
        let prepared: BTreeSet<StartTs> =
            client.prepared_transactions().await?.iter().map(|prepared| prepared.start).collect();
        for start in kept {
            if !prepared.contains(&start) {
                self.release(start).await;
            }
        }
        Ok(())
    }
}

/// A session's transaction between XA START and XA PREPARE.
pub(super) struct Branch {
    xid: Xid,
    state: State,
    registry: Arc<OpenBranches>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Active,
    Idle,
    RollbackOnly,
}

impl Branch {
    pub(super) fn mark_rolled_back(&mut self) {
        self.state = State::RollbackOnly;
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        self.registry.0.lock().remove(&name_of(&self.xid));
    }
}

impl TransactionState {
    /// Runs an XA statement.
    pub(crate) async fn run_xa(
        &mut self,
        env: &Environment,
        command: &XaCommand,
    ) -> Result<Option<ResultTable>, SqlError> {
        let state = self.xa.as_ref().map(|branch| branch.state);
        let is_own = |xid: &Xid| self.xa.as_ref().is_some_and(|branch| branch.xid == *xid);
        match (command, state) {
            (XaCommand::Recover { convert_xid }, _) => {
                return recover(env, if *convert_xid { hexadecimal } else { verbatim }).await.map(Some);
            }
            (XaCommand::Start(xid), None) => self.start_branch(env, xid).await?,
            (XaCommand::Resume(xid), Some(State::Idle)) => self.branch(xid)?.state = State::Active,
            (XaCommand::Join(_) | XaCommand::Resume(_) | XaCommand::Suspend(_), _) => {
                return Err(INVALID.with(&[]));
            }
            (XaCommand::End(xid), Some(State::Active)) => self.branch(xid)?.state = State::Idle,
            (XaCommand::End(xid), Some(State::RollbackOnly)) if is_own(xid) => {
                return Err(ROLLED_BACK.with(&[]));
            }
            (XaCommand::Prepare(xid), Some(State::Idle)) => {
                self.branch(xid)?;
                // The branch stays idle, so that it can still be committed in one phase.
                Feature::PreparedTransactions.require(env.db.client())?;
                let permit = WritePermit::take(env).await;
                let _branch = self.detach(env, permit.as_ref().map(drop).map_err(SqlError::clone)).await?;
                on_heap(|| self.prepare(env, xid)).await?;
            }
            (XaCommand::CommitOnePhase(xid), Some(State::Idle)) if is_own(xid) => {
                self.detach(env, WritePermit::take(env).await.map(drop)).await?;
                on_heap(|| self.commit_explicitly(env)).await?;
            }
            (XaCommand::Commit(xid) | XaCommand::CommitOnePhase(xid), Some(State::RollbackOnly))
                if is_own(xid) =>
            {
                self.discard_branch(env).await;
                return Err(ROLLED_BACK.with(&[]));
            }
            (XaCommand::Rollback(xid), Some(State::Idle | State::RollbackOnly)) if is_own(xid) => {
                self.discard_branch(env).await;
            }
            (XaCommand::Commit(xid) | XaCommand::CommitOnePhase(xid), None) if !self.is_active(env) => {
                on_heap(|| self.commit_prepared(env, xid)).await?;
            }
            (XaCommand::Rollback(xid), None) if !self.is_active(env) => {
                finish(env, &find(env, xid).await?.0, Decision::Rollback).await?;
            }
            _ => return Err(self.wrong_state()),
        }
        Ok(None)
    }

    /// Only XA statements can end an XA transaction.
    pub(crate) fn require_no_branch(&self) -> Result<(), SqlError> {
        if self.xa.is_none() { Ok(()) } else { Err(self.wrong_state()) }
    }

    /// Tables and savepoints cannot be used after XA END.
    pub(crate) fn require_usable(&self) -> Result<(), SqlError> {
        match &self.xa {
            Some(branch) if branch.state != State::Active => Err(self.wrong_state()),
            _ => Ok(()),
        }
    }

    fn wrong_state(&self) -> SqlError {
        let name = match self.xa.as_ref().map(|branch| branch.state) {
            None => "NON-EXISTING",
            Some(State::Active) => "ACTIVE",
            Some(State::Idle) => "IDLE",
            Some(State::RollbackOnly) => "ROLLBACK ONLY",
        };
        WRONG_STATE.with(&[&name])
    }

    fn branch(&mut self, xid: &Xid) -> Result<&mut Branch, SqlError> {
        self.xa.as_mut().filter(|branch| branch.xid == *xid).ok_or_else(unknown_xid)
    }

    async fn start_branch(&mut self, env: &Environment, xid: &Xid) -> Result<(), SqlError> {
        // In MySQL, SAVEPOINT does not begin a transaction, and a branch discards the savepoints before it.
        let has_only_savepoints =
            !self.explicit && self.current.as_ref().is_some_and(|open| open.has_only_savepoints());
        if (self.is_active(env) && !has_only_savepoints) || self.table_locks.locked_tables().is_some() {
            return Err(OUTSIDE.with(&[]));
        }
        let registry = env.db.extension::<OpenBranches>().expect("a built-in extension");
        let prepared = env.db.client().prepared_transaction(name_of(xid).into()).await;
        if prepared.map_err(|error| from_txn(&error))?.is_some() || !registry.0.lock().insert(name_of(xid)) {
            return Err(DUPLICATE.with(&[]));
        }
        // It holds the name from here on, also if the statement is dropped while it waits.
        let branch = Branch { xid: xid.clone(), state: State::Active, registry };
        if has_only_savepoints {
            self.next = self.chained_settings();
            on_heap(|| self.rollback(env)).await;
        }
        self.xa = Some(branch);
        self.next.pessimistic = Some(true);
        self.fix_transaction_settings(env);
        self.explicit = true;
        Ok(())
    }

    /// Turns the branch into an ordinary transaction that is about to become durable.
    async fn detach(
        &mut self,
        env: &Environment,
        writable: Result<(), SqlError>,
    ) -> Result<Option<Branch>, SqlError> {
        if let Err(error) = writable
            && self.current.as_ref().is_some_and(|open| !open.txn.is_readonly())
        {
            self.discard_branch(env).await;
            return Err(error);
        }
        Ok(self.xa.take())
    }

    async fn discard_branch(&mut self, env: &Environment) {
        self.xa = None;
        on_heap(|| self.rollback(env)).await;
    }

    async fn prepare(&mut self, env: &Environment, xid: &Xid) -> Result<(), SqlError> {
        let opened = self.open(env).await.map(drop);
        self.end_explicit();
        let Some(mut open) = self.current.take() else { return opened };
        // A commit from another node could not wait for the leases of their readers.
        if open.touched.values().any(|table| !table.caching.is_off() && open.is_dirty(table.id)) {
            open.rollback().await;
            return Err(unsupported("XA PREPARE after a write to a cached table"));
        }
        // The record of a prepared transaction holds whole rows.
        if let Err(error) = open.load_omitted_values(None).await {
            open.rollback().await;
            return Err(error.into());
        }
        let mut note = XaNote::default();
        (note.format_id, note.tables) = (xid.format_id, open.touched.keys().copied().collect());
        open.guard_schema(&env.db, &env.process, CommitTs(TimeStamp::MAX));
        match open.txn.prepare(name_of(xid).into(), note.encode().into()).await {
            Ok(true) => {
                open.listed.ending = Ending::Prepared;
                if let Some(ranges) = PreparedRanges::take(&mut open.txn) {
                    BranchRanges::of(env).0.lock().insert(open.txn.start_ts(), ranges);
                }
                // The counts only schedule ANALYZE, and are not worth storing until the commit.
                env.db.stats.count_modified(&open.modified);
                Ok(())
            }
            Ok(false) => Err(DUPLICATE.with(&[])),
            Err(error) => Err(open.reported(error.into(), &env.vars.hot.time_zone)),
        }
    }

    /// Makes LOCK TABLES wait for the prepared branches that use its tables. The new locks keep others from being
    /// prepared meanwhile, and are released if the wait fails.
    pub(crate) async fn wait_for_prepared(
        &mut self,
        env: &Environment,
        timeout: Duration,
    ) -> Result<(), SqlError> {
        let Some(tables) = self.table_locks.locked_tables() else { return Ok(()) };
        let wait = async {
            let mut blockers = prepared_on(env, tables).await?;
            while !blockers.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                blockers = &blockers & &prepared_on(env, tables).await?;
            }
            Ok(())
        };
        let waited = match env.process.interrupt.interruptible(tokio::time::timeout(timeout, wait)).await {
            Ok(Ok(waited)) => waited,
            Ok(Err(_)) => Err(SqlError::with(ErrorCode::LockWaitTimeout, &[])),
            Err(error) => Err(from_exec(error)),
        };
        waited.inspect_err(|_| self.table_locks.unlock_tables())
    }

    async fn commit_prepared(&self, env: &Environment, xid: &Xid) -> Result<(), SqlError> {
        let ((prepared, note), schema) = (find(env, xid).await?, env.db.schema());
        let mut tables = Tables::new();
        if note.tables.iter().any(|id| schema.table_by_id(*id).is_some()) {
            // LOCK TABLES waits for this commit, so only FLUSH TABLES WITH READ LOCK may block it.
            tables = no_table();
        }
        let _claim = self.enter_tables(env, &tables).await?;
        let _permit =
            if tables.is_empty() { None } else { Some(WritePermit::to_commit_prepared(env).await?) };
        finish(env, &prepared, Decision::Commit).await?;
        env.process.count(Counter::HandlerCommit);
        env.db.update_times.record(note.tables.into_iter(), env.db.options.clock.now_micros());
        Ok(())
    }
}

/// Refuses a statement that writes and uses a temporary table, whose rows no other session could commit.
pub(super) fn check_tables(planned: &Planned) -> Result<(), SqlError> {
    let uses_temporary = planned.plan.tables.iter().any(|used| {
        planned.schema.table(&used.database, &used.table).is_some_and(|table| table.id.is_of_session())
    });
    if uses_temporary { Err(TEMPORARY_TABLE.with(&[])) } else { Ok(()) }
}

async fn prepared_on(env: &Environment, tables: &Tables) -> Result<BTreeSet<StartTs>, SqlError> {
    let all = env.db.client().prepared_transactions().await.map_err(|error| from_txn(&error))?;
    let schema = env.db.schema();
    let ids: BTreeSet<_> =
        tables.keys().filter_map(|(database, name)| Some(schema.table(database, name)?.id)).collect();
    let uses_tables = |prepared: &&PreparedTransaction| {
        XaNote::of(prepared).is_some_and(|note| !note.tables.is_disjoint(&ids))
    };
    Ok(all.iter().filter(uses_tables).map(|prepared| prepared.start).collect())
}

async fn find(env: &Environment, xid: &Xid) -> Result<(PreparedTransaction, XaNote), SqlError> {
    let prepared = env.db.client().prepared_transaction(name_of(xid).into()).await;
    let prepared = prepared.map_err(|error| unavailable(&error))?;
    let note = prepared.as_ref().and_then(XaNote::of).filter(|note| note.format_id == xid.format_id);
    prepared.zip(note).ok_or_else(unknown_xid)
}

async fn finish(
    env: &Environment,
    prepared: &PreparedTransaction,
    decision: Decision,
) -> Result<(), SqlError> {
    let finished = env.db.client().finish_prepared(prepared, decision).await;
    let finished = finished.map_err(|error| unavailable(&error))?;
    BranchRanges::of(env).release(prepared.start).await;
    match finished {
        Some(outcome) if outcome == decision => Ok(()),
        Some(Decision::Rollback) => Err(ROLLED_BACK.with(&[])),
        Some(Decision::Commit) | None => Err(unknown_xid()),
    }
}

async fn recover(env: &Environment, format: fn(&[u8]) -> Datum) -> Result<ResultTable, SqlError> {
    env.names().require_admin("XA_RECOVER_ADMIN")?;
    let row = |prepared: &PreparedTransaction| {
        let (gtrid_length, data) = prepared.name.split_first()?;
        let gtrid_length = i64::from(*gtrid_length);
        let numbers = [XaNote::of(prepared)?.format_id, gtrid_length, data.len() as i64 - gtrid_length];
        Some(numbers.into_iter().map(Datum::Int).chain([format(data)]).collect())
    };
    let all = env.db.client().recover_prepared().await.map_err(|error| from_txn(&error))?;
    let mut columns =
        ["formatID", "gtrid_length", "bqual_length"].map(|name| (name, FieldType::int())).to_vec();
    columns.push(("data", text_type()));
    Ok(ResultTable::new(&columns, all.iter().filter_map(row).collect()))
}

fn verbatim(data: &[u8]) -> Datum {
    Datum::Bytes(data.to_vec())
}

fn hexadecimal(data: &[u8]) -> Datum {
    text(data.iter().fold("0x".to_owned(), |digits, byte| digits + &format!("{byte:02X}")))
}

/// As in MySQL, identifiers that differ only in their format are duplicates.
fn name_of(xid: &Xid) -> Vec<u8> {
    [&[xid.gtrid.len() as u8][..], &xid.gtrid, &xid.bqual].concat()
}

fn unknown_xid() -> SqlError {
    SqlError::with(ErrorCode::XaerNota, &[])
}

fn unavailable(error: &TxnError) -> SqlError {
    UNAVAILABLE.with(&[&from_txn(error).message])
}
