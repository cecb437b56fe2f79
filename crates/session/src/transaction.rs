//! The session's open transaction: its beginning, its end, and the snapshot and schema of each statement.
//!
//! BEGIN opens nothing. The first statement that reads or writes a table does, and the first that reads without locking
//! takes the *view*: the state that all such reads of a REPEATABLE READ transaction see. So a transaction that first
//! waited for a lock, or wrote, afterwards sees what it waited for. An optimistic transaction has its view from the
//! start: it is what its commit checks.

mod calls;
mod commit;
mod last_commit;
mod load;
mod savepoints;
mod schema_changes;
mod settings;
mod spill;
mod xa;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::{StartTs, TableId, TimeStamp};
use tidewater_ddl::{LockScope, LockSet};
use tidewater_executor::ExecError;
use tidewater_locks::{Claim, SessionLocks};
use tidewater_planner::{Plan, PushdownTarget};
use tidewater_rows::{Contention, DmlError, WriteTransaction};
use tidewater_txn::internal::{note_unlocked_read, uses_range_locks};
use tidewater_txn::{Isolation as ReadIsolation, Snapshot, Transaction, TxnError, TxnKind, TxnOptions};
use tidewater_types::internal::Shortcut;
use tidewater_types::{SqlError, SqlMode, Warning, WarningLevel, on_heap};

use crate::environment::Environment;
use crate::error::{SCHEMA_CHANGED, from_ddl, from_exec, from_txn, tidb_error};
use crate::planned::{Planned, reads};
use crate::processes::ListedTransaction;
use crate::result::StatusFlags;
use crate::variables::Isolation;

pub(crate) use last_commit::LastCommit;
pub(crate) use load::LoadTicket;
pub(crate) use settings::NextTransaction;
pub(crate) use spill::TransactionSpill;
pub(crate) use xa::{BranchRanges, OpenBranches};

/// MySQL's number of the warning about an ignored snapshot: one of its storage engines' own.
const SNAPSHOT_IGNORED: u16 = 138;

/// What a statement reads of tables that are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    Nothing,
    OneKey,
    Rows,
}

/// What the reads of a transaction see that take no locks.
struct View {
    snapshot: Snapshot,
    /// The schema as of then.
    schema: Arc<InfoSchema>,
}

/// The time of the non-locking reads in the triggers and functions of a statement that writes or locks.
#[derive(Clone, Copy)]
enum ProgramsTime {
    /// That of the statement.
    OfWriter,
    /// The first read takes it. The statement's own may precede the commit of a transaction whose range or named lock
    /// it has waited for.
    OfFirstRead(Option<TimeStamp>),
}

/// A transaction under way.
pub(crate) struct OpenTransaction {
    rows: WriteTransaction,
    listed: ListedTransaction,
    /// `None` until something is read without a lock, and where each statement has a snapshot of its own.
    view: Option<View>,
    programs_time: ProgramsTime,
    /// Its metadata locks.
    locks: Arc<LockSet>,
    /// A schema that is not newer than the time at which its writes read.
    pub(crate) writer_schema: Arc<InfoSchema>,
    /// The schema at its start. While that is current, none of its tables has changed.
    first_schema: Arc<InfoSchema>,
    /// It reads as of a past time, with the schema of that time.
    is_stale: bool,
    savepoints: Vec<savepoints::Savepoint>,
    /// Present from its first DDL statement on.
    schema_changes: Option<schema_changes::SchemaChanges>,
    /// Keep LOCK TABLES waiting for the tables that it writes.
    pub(crate) claims: Vec<Claim>,
}

impl Deref for OpenTransaction {
    type Target = WriteTransaction;

    fn deref(&self) -> &WriteTransaction {
        &self.rows
    }
}

impl DerefMut for OpenTransaction {
    fn deref_mut(&mut self) -> &mut WriteTransaction {
        &mut self.rows
    }
}

impl OpenTransaction {
    fn has_unchanged_tables(&self, current: &Arc<InfoSchema>) -> bool {
        Arc::ptr_eq(&self.first_schema, current) || are_unchanged(self.touched.values(), current)
    }

    /// Leaves the view of a new pessimistic transaction to its first non-locking read.
    pub(crate) fn defer_view(&mut self) {
        self.view = None;
    }

    /// Begins an attempt of an INSERT, UPDATE or DELETE. Only if it locks all that it reads can its triggers and
    /// functions read at a later time without seeing half of another transaction.
    pub(crate) fn begin_programs(&mut self) {
        let locks_all = self.isolation != Isolation::ReadCommitted && uses_range_locks(&self.txn);
        self.programs_time = if locks_all { ProgramsTime::OfFirstRead(None) } else { ProgramsTime::OfWriter };
    }

    /// Ends a statement that may have run triggers or functions.
    pub(crate) fn end_programs(&mut self) {
        self.programs_time = ProgramsTime::OfWriter;
    }

    async fn programs_snapshot(&mut self, env: &Environment) -> Result<Snapshot, SqlError> {
        let ts = match self.programs_time {
            ProgramsTime::OfFirstRead(Some(ts)) if ts >= self.txn.for_update_ts() => ts,
            ProgramsTime::OfFirstRead(_) if self.is_pessimistic() => env.db.services.current_ts().await?,
            _ => return Ok(self.writer_snapshot()),
        };
        self.programs_time = ProgramsTime::OfFirstRead(Some(ts));
        note_unlocked_read(&mut self.txn);
        Ok(self.txn.snapshot_at(StartTs(ts), ReadIsolation::Snapshot))
    }

    /// The schema at the time of the view, if there is one.
    pub(crate) fn view_schema(&self) -> Option<&Arc<InfoSchema>> {
        self.view.as_ref().map(|view| &view.schema)
    }
}

fn write_transaction(
    env: &Environment,
    txn: Transaction,
    isolation: Isolation,
    read_only: bool,
) -> WriteTransaction {
    let mut rows = WriteTransaction::new(
        txn,
        isolation,
        env.process.memory.reservation(),
        env.process.interrupt.clone(),
    );
    rows.read_only = read_only;
    if env.db.may_have_older_nodes() {
        rows.keep_table_locks();
    }
    rows
}

fn are_unchanged<'t>(touched: impl Iterator<Item = &'t Arc<TableInfo>>, schema: &InfoSchema) -> bool {
    // Nobody else changes a table of the session.
    touched.filter(|seen| !seen.id.is_of_session()).all(|seen| {
        schema
            .table_by_id(seen.id)
            .is_some_and(|current| Arc::ptr_eq(current, seen) || current.update_ts == seen.update_ts)
    })
}

/// The data that only one session sees: its transaction, the snapshot that it has named, and its temporary tables.
#[derive(Default)]
pub(crate) struct TransactionState {
    /// Boxed, because it is large and moves at the end of each transaction.
    pub(crate) current: Option<Box<OpenTransaction>>,
    /// BEGIN was said: the transaction lasts until COMMIT or ROLLBACK.
    pub(crate) explicit: bool,
    pub(crate) next: NextTransaction,
    pub(crate) metadata: crate::metadata_locks::SessionMetadata,
    pub(crate) temporary: crate::temporary::TemporaryTables,
    /// What `tidb_snapshot` names.
    pub(crate) named_snapshot: Option<Snapshot>,
    pub(crate) table_locks: SessionLocks,
    pub(crate) contention: Contention,
    /// A failure of the transaction within a trigger or function, on its way up to the calling statement.
    pub(crate) for_host: Option<DmlError>,
    calls: calls::CallScope,
    xa: Option<xa::Branch>,
    load: Option<load::OpenLoad>,
}

tidewater_types::internal::send_and_sync!(TransactionState {
    current,
    explicit,
    next,
    metadata,
    temporary,
    named_snapshot,
    table_locks,
    contention,
    for_host,
    calls,
    xa,
    load
});

impl TransactionState {
    /// The start timestamp of the open transaction, or zero.
    pub(crate) fn start_ts(&self) -> u64 {
        self.current.as_deref().map_or(0, |open| open.txn.start_ts().into_inner())
    }

    /// Ends the session's part in a top-level statement, whose rows may still be on their way.
    pub(crate) fn conclude_statement(&mut self, env: &Environment) {
        if !self.locks_reads(env) {
            self.metadata.early_locks = None;
        }
        if let Some(open) = &self.current {
            open.listed.update(open);
        }
    }

    /// The open transaction, if its buffered rows lack large values that a statement may need.
    pub(crate) fn with_omitted_values(&mut self) -> Option<&mut OpenTransaction> {
        self.current.as_deref_mut().filter(|open| open.has_omitted_values())
    }

    /// Recomputes the status flags.
    pub(crate) fn refresh_status(&mut self, env: &Environment) {
        let mut status = StatusFlags::empty();
        status.set(StatusFlags::AUTOCOMMIT, env.vars.hot.autocommit);
        status.set(StatusFlags::IN_TRANS, self.is_active(env));
        // Drivers escape their next statement by this flag, so the mode of a hint or a function must not show.
        let has_no_escapes = match env.statement.hinted.is_empty() && env.statement.host.is_none() {
            true => env.vars.hot.sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES),
            false => env.process.status().contains(StatusFlags::NO_BACKSLASH_ESCAPES),
        };
        status.set(StatusFlags::NO_BACKSLASH_ESCAPES, has_no_escapes);
        status.set(StatusFlags::IN_TRANS_READONLY, self.in_read_only_transaction(env));
        env.process.status.store(status.bits(), Ordering::Relaxed);
    }

    /// Whether locks outlast the statement: in a transaction of several statements.
    pub(crate) fn locks_reads(&self, env: &Environment) -> bool {
        self.explicit
            || !env.vars.hot.autocommit
            || env.statement.host.is_some()
            || matches!(self.calls, calls::CallScope::Transaction)
    }

    /// A read under autocommit is a transaction of its own: what SET TRANSACTION said was said of it, also where that
    /// changes nothing for a read. Queries without tables open no transaction and leave it to the next statement.
    pub(crate) fn use_up_settings(&mut self, env: &Environment, plan: &Plan) {
        if self.locks_reads(env) || !self.next.is_set() {
            return;
        }
        if reads(plan) != Reads::Nothing {
            self.next = NextTransaction::default();
        }
    }

    /// Rolls back the open transaction without waiting: its locks are released in the background.
    pub(crate) fn abandon(&mut self, env: &Environment) {
        self.end_explicit();
        self.current = None;
        self.refresh_status(env);
    }

    /// The locks of the session's transaction, which need not be open yet.
    pub(crate) fn lock_set(&mut self, env: &Environment) -> Arc<LockSet> {
        if let Some(locks) = self.metadata_locks() {
            return Arc::clone(locks);
        }
        let locks = Arc::new(crate::metadata_locks::new_locks(env, LockScope::Transaction));
        Arc::clone(self.metadata.early_locks.insert(locks))
    }

    pub(crate) fn is_active(&self, env: &Environment) -> bool {
        self.explicit || (self.current.is_some() && !env.vars.hot.autocommit)
    }

    /// Whether the session is in a transaction that only reads.
    pub(crate) fn in_read_only_transaction(&self, env: &Environment) -> bool {
        self.is_active(env) && self.is_read_only(env)
    }

    /// Whether the open transaction, or else the next one, only reads.
    pub(crate) fn is_read_only(&self, env: &Environment) -> bool {
        match &self.current {
            Some(open) => open.read_only,
            None => self.next.read_only.unwrap_or(env.vars.hot.read_only),
        }
    }

    /// Fixes the settings of a transaction that begins with its next statement.
    pub(crate) fn fix_transaction_settings(&mut self, env: &Environment) {
        self.next.fix(&env.vars.hot);
    }

    /// The settings of the transaction under way, for one that follows it in a chain.
    pub(crate) fn chained_settings(&self) -> NextTransaction {
        match &self.current {
            Some(open) => NextTransaction {
                isolation: Some(open.isolation),
                read_only: Some(open.read_only),
                pessimistic: Some(open.is_pessimistic()),
            },
            None => self.next.clone(),
        }
    }

    /// The schema that a statement uses: the newest, with the table versions that its transaction has locked.
    pub(crate) fn schema(&self, env: &Environment) -> Arc<InfoSchema> {
        if let Some(past) = &env.statement.stale_read {
            // A temporary table has no past to name with AS OF.
            let schema = Arc::clone(past.schema());
            return if past.is_as_of() { schema } else { self.temporary.over(schema) };
        }
        let fixed = self.past_schema(env).or(self.metadata.snapshot_schema.as_ref());
        self.temporary.over(match (fixed, self.metadata_locks()) {
            (Some(schema), _) => Arc::clone(schema),
            (None, Some(locks)) => self.with_changes(locks.schema(env.db.schema())),
            (None, None) => env.db.schema(),
        })
    }

    /// The schema of a statement or transaction that reads as of a past time.
    pub(crate) fn past_schema<'a>(&'a self, env: &'a Environment) -> Option<&'a Arc<InfoSchema>> {
        match &env.statement.stale_read {
            Some(past) => Some(past.schema()),
            None => self.current.as_deref().filter(|open| open.is_stale)?.view_schema(),
        }
    }

    pub(crate) fn metadata_locks(&self) -> Option<&Arc<LockSet>> {
        self.current.as_deref().map(|open| &open.locks).or(self.metadata.early_locks.as_ref())
    }

    /// The locks for a transaction that is being opened.
    fn take_early_locks(&mut self, env: &Environment) -> Arc<LockSet> {
        let locks = self.lock_set(env);
        self.metadata.early_locks = None;
        locks
    }

    /// A statement that writes or locks reads rows that may be newer than its schema. Fails if one of its tables has
    /// changed since, or one that the transaction has written to, so that its commit would be refused.
    pub(crate) fn check_definitions(
        &self,
        env: &Environment,
        planned: &tidewater_statement::Planned,
    ) -> Result<(), DmlError> {
        if self.xa.is_some() {
            xa::check_tables(planned)?;
        }
        // Others read their snapshot, by the schema of that.
        let Some(open) = self.current.as_deref().filter(|open| open.is_pessimistic()) else { return Ok(()) };
        let current = open.with_changes(open.locks.schema(env.db.schema()));
        if open.has_unchanged_tables(&current) && planned.fits(&current) {
            return Ok(());
        }
        Err(DmlError::Txn(TxnError::CommitRefused { reason: SCHEMA_CHANGED.to_owned() }))
    }

    /// Begins a transaction, and gives the schema that it goes by. The schema is taken before the timestamp, so that
    /// the timestamp sees no less; and others must not be several steps ahead at that time.
    async fn begin_by_schema(
        &self,
        env: &Environment,
        options: &TxnOptions,
    ) -> Result<(Arc<InfoSchema>, Transaction), SqlError> {
        loop {
            let schema = env.db.schema();
            let mut txn = env.db.client().begin(options.clone()).await.map_err(|error| from_txn(&error))?;
            self.await_schema(env, txn.start_ts()).await?;
            if Arc::ptr_eq(&schema, &env.db.schema()) {
                return Ok((schema, txn));
            }
            txn.rollback().await.map_err(|error| from_txn(&error))?;
            env.process.interrupt.check().map_err(from_exec)?;
        }
    }

    /// Waits until rows as of this time may be read by the schema, but not beyond a KILL.
    pub(crate) async fn await_schema(&self, env: &Environment, read: StartTs) -> Result<(), SqlError> {
        tokio::select! {
            biased;
            done = env.db.ddl().await_schema(read) => done.map_err(from_ddl),
            () = env.process.interrupt.query_killed() => Err(from_exec(ExecError::Killed)),
        }
    }

    /// Error 8028 if a query cannot be answered as of a time because a table has changed since it was planned.
    pub(crate) async fn check_schema(
        &self,
        env: &Environment,
        planned: &Planned,
        read: StartTs,
    ) -> Result<(), SqlError> {
        if env.statement.stale_read.is_some() || read == Snapshot::LATEST {
            return Ok(());
        }
        if self.current.as_deref().is_none_or(|open| open.view.is_none()) {
            self.await_schema(env, read).await?;
        }
        let current = self.schema(env);
        let open = self.current.as_deref();
        if Arc::ptr_eq(&planned.schema, &current)
            && open.is_none_or(|open| open.has_unchanged_tables(&current))
        {
            return Ok(());
        }
        let is_readable = |id: &TableId| {
            let version = |schema: &InfoSchema| schema.table_by_id(*id).map(|table| table.update_ts);
            let used = version(&planned.schema);
            match open {
                _ if id.is_of_session() => true,
                // After the loss of a metadata lock, the transaction's own rows may be in another format.
                Some(open)
                    if open.touched.get(id).is_some_and(|seen| Some(seen.update_ts) != used)
                        && open.is_dirty(*id) =>
                {
                    false
                }
                _ => {
                    used == version(&current)
                        || open
                            .and_then(OpenTransaction::view_schema)
                            .is_some_and(|then| used == version(then))
                }
            }
        };
        match planned.plan.traits.stored_tables.iter().all(is_readable) {
            true => Ok(()),
            false => Err(tidb_error(8028, SCHEMA_CHANGED)),
        }
    }

    /// The transaction of a statement that writes.
    pub(crate) fn writing(&mut self) -> Result<&mut OpenTransaction, SqlError> {
        self.current.as_deref_mut().ok_or_else(|| tidb_error(1105, "no transaction is open"))
    }

    /// Opens a transaction unless one is open.
    pub(crate) async fn open(&mut self, env: &Environment) -> Result<&mut OpenTransaction, SqlError> {
        self.begin_unless_open(env, false).await
    }

    /// The same for a statement that only reads: where it is the first, the transaction's start will do for its view.
    async fn open_to_read(&mut self, env: &Environment) -> Result<&mut OpenTransaction, SqlError> {
        self.begin_unless_open(env, true).await
    }

    async fn begin_unless_open(
        &mut self,
        env: &Environment,
        reads: bool,
    ) -> Result<&mut OpenTransaction, SqlError> {
        self.require_usable()?;
        if self.current.is_none() {
            let multi_statement = self.explicit || !env.vars.hot.autocommit;
            let settings = std::mem::take(&mut self.next);
            let hot = &env.vars.hot;
            let pessimistic = settings.pessimistic.unwrap_or(multi_statement && hot.pessimistic);
            let options = TxnOptions {
                kind: if pessimistic { TxnKind::Pessimistic } else { TxnKind::Optimistic },
                start_ts: None,
                isolation: ReadIsolation::Snapshot,
                lock_wait_timeout: Some(Duration::from_millis(hot.lock_wait_timeout_ms)),
                interrupt: Some(env.process.interrupt.flag().expression_flag()),
            };
            let isolation = settings.isolation.unwrap_or(hot.isolation);
            let read_only = settings.read_only.unwrap_or(hot.read_only);
            let (schema, mut txn) = self.begin_by_schema(env, &options).await?;
            env.db.transaction_spill.enable(&mut txn);
            txn.borrow_rows(Arc::clone(&self.temporary.rows));
            txn.use_fair_locking();
            match env.db.options.protocol.target {
                PushdownTarget::Tidewater if hot.range_locks => {
                    tidewater_txn::internal::use_range_locks(&mut txn)
                }
                PushdownTarget::Tidewater => tidewater_txn::internal::announce_at_commit(&mut txn),
                PushdownTarget::Tikv => {}
            }
            if !hot.one_phase_commit {
                txn.disable_one_phase_commit();
            }
            if !hot.async_commit {
                txn.disable_async_commit();
            }
            self.begin_temporary_rows();
            let is_view = match isolation {
                _ if !multi_statement => true,
                Isolation::ReadCommitted => false,
                Isolation::RepeatableRead => reads || !pessimistic,
                Isolation::Serializable => !pessimistic,
            };
            let view =
                is_view.then(|| View { snapshot: txn.snapshot().clone(), schema: Arc::clone(&schema) });
            let mut rows = write_transaction(env, txn, isolation, read_only);
            if self.xa.is_some() {
                rows.keep_shared_row_locks();
            }
            self.current = Some(Box::new(OpenTransaction {
                listed: ListedTransaction::new(
                    &env.process,
                    &rows,
                    !self.explicit && env.vars.hot.autocommit,
                ),
                rows,
                view,
                programs_time: ProgramsTime::OfWriter,
                locks: self.take_early_locks(env),
                first_schema: Arc::clone(&schema),
                writer_schema: schema,
                is_stale: false,
                savepoints: Vec::new(),
                schema_changes: None,
                claims: Vec::new(),
            }));
        }
        let open = self.current.as_deref_mut().expect("opened above");
        // SET innodb_lock_wait_timeout counts for a transaction that is open already.
        open.txn.set_lock_wait_timeout(Duration::from_millis(env.vars.hot.lock_wait_timeout_ms));
        if open.isolation == Isolation::ReadCommitted {
            // Each statement has a new snapshot, and even a write does not lock all that it reads.
            note_unlocked_read(&mut open.txn);
        }
        Ok(open)
    }

    /// Where a statement that only reads sees the database.
    pub(crate) async fn read_snapshot(
        &mut self,
        env: &Environment,
        reads: Reads,
    ) -> Result<Snapshot, SqlError> {
        if let Some(past) = &env.statement.stale_read {
            return Ok(past.snapshot().clone());
        }
        let replica = env.vars.hot.replica_read;
        Ok(self.read_present(env, reads).await?.with_replica_read(replica))
    }

    async fn read_present(&mut self, env: &Environment, reads: Reads) -> Result<Snapshot, SqlError> {
        if reads == Reads::Nothing {
            // This opens no transaction: drivers ask for variables before the transaction's own statements.
            return Ok(env.db.client().snapshot(Snapshot::LATEST));
        }
        if env.statement.is_within_writer() {
            return self.writing()?.programs_snapshot(env).await;
        }
        if self.locks_reads(env) {
            // The functions that an autocommit query calls share one view at every isolation level.
            let is_one_statement = !self.explicit && env.vars.hot.autocommit;
            let open = self.open_to_read(env).await?;
            if open.view.is_some() || open.isolation == Isolation::RepeatableRead || is_one_statement {
                return self.take_view(env).await;
            }
            let ts = env.db.services.current_ts().await?;
            return Ok(self.open(env).await?.txn.snapshot_at(StartTs(ts), ReadIsolation::Snapshot));
        }
        // Only a timestamp shows whether the rows are newer than a transaction's schema changes, or than the lease.
        if reads == Reads::OneKey
            && env.db.shortcuts.has(Shortcut::LatestReads)
            && !env.db.ddl().metadata_locks().has_owned_requests()
            && env.db.ddl().has_lease()
        {
            return Ok(env.db.client().snapshot(Snapshot::LATEST));
        }
        let ts = env.db.services.current_ts().await?;
        Ok(env.db.client().snapshot(StartTs(ts)))
    }

    /// `WITH CONSISTENT SNAPSHOT`: the view is taken before anything is read. Other levels than REPEATABLE READ have
    /// none.
    pub(crate) async fn take_first_view(&mut self, env: &Environment) -> Result<(), SqlError> {
        if self.open_to_read(env).await?.isolation == Isolation::RepeatableRead {
            self.take_view(env).await?;
            return Ok(());
        }
        env.statement.warnings.push(Warning {
            level: WarningLevel::Warning,
            code: SNAPSHOT_IGNORED,
            message: "WITH CONSISTENT SNAPSHOT was ignored because this phrase can only be used with REPEATABLE READ \
                      isolation level."
                .to_owned(),
        });
        Ok(())
    }

    /// Begins a transaction that only reads, and sees this.
    pub(crate) async fn open_view(
        &mut self,
        env: &Environment,
        snapshot: Snapshot,
        schema: Arc<InfoSchema>,
    ) -> Result<(), SqlError> {
        let options =
            TxnOptions { kind: TxnKind::Optimistic, start_ts: Some(snapshot.ts()), ..TxnOptions::default() };
        let mut txn = env.db.client().begin(options).await.map_err(|error| from_txn(&error))?;
        env.db.transaction_spill.enable(&mut txn);
        txn.borrow_rows(Arc::clone(&self.temporary.rows));
        self.next = NextTransaction::default();
        self.explicit = true;
        let rows = write_transaction(env, txn, Isolation::RepeatableRead, true);
        self.current = Some(Box::new(OpenTransaction {
            listed: ListedTransaction::new(&env.process, &rows, !self.explicit && env.vars.hot.autocommit),
            rows,
            locks: self.take_early_locks(env),
            first_schema: Arc::clone(&schema),
            writer_schema: Arc::clone(&schema),
            is_stale: true,
            view: Some(View { snapshot, schema }),
            programs_time: ProgramsTime::OfWriter,
            savepoints: Vec::new(),
            schema_changes: None,
            claims: Vec::new(),
        }));
        self.refresh_status(env);
        Ok(())
    }

    /// The view of the open transaction, taken if it has none.
    pub(crate) async fn take_view(&mut self, env: &Environment) -> Result<Snapshot, SqlError> {
        loop {
            let Some(open) = &self.current else { return Ok(env.db.client().snapshot(Snapshot::LATEST)) };
            if let Some(view) = &open.view {
                return Ok(view.snapshot.clone());
            }
            // As in `begin_by_schema`: the schema is not older than what is read, and not several versions newer.
            let schema = env.db.schema();
            let ts = StartTs(env.db.services.current_ts().await?);
            self.await_schema(env, ts).await?;
            if let Some(open) = &mut self.current
                && Arc::ptr_eq(&schema, &env.db.schema())
            {
                let snapshot = open.txn.snapshot_at(ts, ReadIsolation::Snapshot);
                open.view = Some(View { snapshot, schema });
                note_unlocked_read(&mut open.txn);
            }
            env.process.interrupt.check().map_err(from_exec)?;
        }
    }

    /// The level of the open transaction, or else of the next one.
    pub(crate) fn isolation(&self, env: &Environment) -> Isolation {
        match &self.current {
            Some(open) => open.isolation,
            None => self.next.isolation.unwrap_or(env.vars.hot.isolation),
        }
    }

    /// Whether reads lock what they read.
    pub(crate) fn shares_reads(&self, env: &Environment) -> bool {
        let statement = &env.statement;
        match self.isolation(env) {
            _ if statement.stale_read.is_some() => false,
            Isolation::Serializable => self.locks_reads(env),
            _ if statement.plans_locking_expression && env.vars.hot.range_locks => {
                let is_pessimistic = match &self.current {
                    Some(open) => open.is_pessimistic() && !open.read_only,
                    None => self.next.pessimistic.unwrap_or(env.vars.hot.pessimistic),
                };
                statement.is_within_writer() || (self.locks_reads(env) && is_pessimistic)
            }
            Isolation::RepeatableRead | Isolation::ReadCommitted => false,
        }
    }

    /// Commits what is open; the session is then outside of any transaction.
    pub(crate) async fn commit_explicitly(&mut self, env: &Environment) -> Result<(), SqlError> {
        self.require_no_branch()?;
        self.end_explicit();
        let Some(mut open) = self.current.take() else {
            self.refresh_status(env);
            return Ok(());
        };
        let permit = crate::write_fence::WritePermit::to_commit(env, &mut open).await;
        let _permit = permit.inspect_err(|_| self.refresh_status(env))?;
        if open.schema_changes.is_some() {
            let result = on_heap(|| open.commit_with_schema(env)).await;
            self.refresh_status(env);
            return result;
        }
        let result = open.commit(&env.db, &env.process).await;
        self.refresh_status(env);
        match result {
            Err(TxnError::KeyExists { key }) => {
                Err(open.explain_duplicate(key, &env.vars.hot.time_zone).await.1)
            }
            result => result.map_err(|error| DmlError::from(error).into()),
        }
    }

    /// The transaction that BEGIN announced is over, also if no statement has opened it: its settings are not the next
    /// one's.
    fn end_explicit(&mut self) {
        self.metadata.early_locks = None;
        if let Some(branch) = &mut self.xa {
            // Later statements must fail, and not commit one by one.
            branch.mark_rolled_back();
        } else if std::mem::take(&mut self.explicit) && self.current.is_none() {
            self.next = NextTransaction::default();
        }
    }

    pub(crate) async fn rollback(&mut self, env: &Environment) {
        self.end_explicit();
        if let Some(mut open) = self.current.take() {
            open.rollback().await;
        }
        self.refresh_status(env);
    }
}
