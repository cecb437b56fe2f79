//! The session's open transaction: kind, snapshot of each statement, savepoints, and the check at commit that the
//! tables it wrote are unchanged or still protected by its metadata locks.
//!
//! BEGIN opens nothing. The first statement that reads or writes a table does, and the first that reads without locking
//! takes the *view*: the state that all such reads of a REPEATABLE READ transaction see. So a transaction that first
//! waited for a lock, or wrote, afterwards sees what it waited for. An optimistic transaction has its view from the
//! start: it is what its commit checks.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::{CommitTs, PhysicalTableId, StartTs, TableId, TimeStamp, physical_key};
use tidewater_ddl::LockSet;
use tidewater_executor::{ExecError, MemoryReservation, begin_long_computation};
use tidewater_txn::{
    CommitGate, CommitPass, Isolation as ReadIsolation, Refusal, Snapshot, Stage, Transaction, TxnError,
    TxnKind, TxnOptions,
};
use tidewater_types::{SqlError, Warning, WarningLevel};

use crate::database::Database;
use crate::dml::DmlError;
use crate::error::{SCHEMA_CHANGED, SCHEMA_OUT_OF_DATE, from_ddl, from_exec, from_txn, tidb_error};
use crate::metadata_locks::transaction_locks;
use crate::processes::Process;
use crate::query::Planned;
use crate::session::Session;
use crate::variables::{Hot, Isolation};

/// MySQL's number of the warning about an ignored snapshot: one of its storage engines' own.
const SNAPSHOT_IGNORED: u16 = 138;

/// What a statement reads of tables that are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    Nothing,
    OneKey,
    Rows,
}

/// Settings of `SET TRANSACTION` and `BEGIN` for one transaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct NextTransaction {
    isolation: Option<Isolation>,
    read_only: Option<bool>,
    pub(crate) pessimistic: Option<bool>,
}

impl NextTransaction {
    /// `SET TRANSACTION` without SESSION or GLOBAL, and the assignment of `@@transaction_isolation` or
    /// `@@transaction_read_only`, which means the same.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        match name {
            "transaction_isolation" | "tx_isolation" => self.isolation = Some(Isolation::named(value)),
            "transaction_read_only" | "tx_read_only" => self.read_only = Some(value == "ON"),
            _ => {}
        }
    }

    /// Whether the next transaction differs from the session's others.
    pub(crate) fn is_set(&self) -> bool {
        self.isolation.is_some() || self.read_only.is_some() || self.pessimistic.is_some()
    }

    /// Fixes all settings: what the session is set to from here on is said of later transactions.
    fn fix(&mut self, hot: &Hot) {
        self.isolation.get_or_insert(hot.isolation);
        self.read_only.get_or_insert(hot.read_only);
        self.pessimistic.get_or_insert(hot.pessimistic);
    }
}

/// What the reads of a transaction see that take no locks.
struct View {
    snapshot: Snapshot,
    /// The schema as of then.
    schema: Arc<InfoSchema>,
}

/// A transaction under way.
pub(crate) struct OpenTransaction {
    pub(crate) txn: Transaction,
    /// `None` until something is read without a lock, and where each statement has a snapshot of its own.
    view: Option<View>,
    pub(crate) isolation: Isolation,
    pub(crate) read_only: bool,
    /// The tables written or locked, as they were when that first happened.
    touched: BTreeMap<TableId, Arc<TableInfo>>,
    /// Its metadata locks.
    locks: Arc<LockSet>,
    /// A schema that is not newer than the time at which its writes read.
    pub(crate) writer_schema: Arc<InfoSchema>,
    /// It reads as of a past time, with the schema of that time.
    is_stale: bool,
    /// Each with the number of metadata locks held when it was set.
    savepoints: Vec<(String, Stage, usize)>,
    /// Keep LOCK TABLES waiting for the tables that it writes.
    pub(crate) claims: Vec<crate::table_locks::Claim>,
    /// Rows written, by table and partition, for statistics; those of statements that were undone count, too.
    pub(crate) modified: BTreeMap<tidewater_ddl::StatsScope, u64>,
    /// For what it has written.
    memory: MemoryReservation,
}

/// What a write takes in memory beside its key and value, which the undo log of the statement shares.
const WRITE_BYTES: usize = 256;

/// To sort so many keys by their regions takes longer than a connection may keep a thread.
const LONG_COMMIT_KEYS: usize = 4096;

impl OpenTransaction {
    /// [`Session::commit`] for a task that has no session.
    pub(crate) async fn commit(
        &mut self,
        db: &Arc<Database>,
        process: &Arc<Process>,
    ) -> Result<(), TxnError> {
        if self.txn.is_readonly() {
            self.txn.keep_own_rows();
            return self.txn.rollback().await;
        }
        let cached = self.touched.values().filter(|table| !table.caching.is_off() && self.is_dirty(table.id));
        let cached: Vec<TableId> = cached.map(|table| table.id).collect();
        let mut latest = CommitTs(TimeStamp::MAX);
        if !cached.is_empty() {
            // The stores have not seen the reads that caches have answered, and could choose a timestamp below them.
            self.txn.commit_in_two_phases();
            latest = tokio::select! {
                biased;
                () = process.query_killed() => return Err(TxnError::Interrupted),
                latest = Box::pin(db.cached_tables.outlast_readers(db.client(), &cached)) => latest?,
            };
        }
        let (touched, process) = (self.touched.clone(), Arc::clone(process));
        let gate =
            SchemaGate { db: Arc::clone(db), touched, locks: Arc::downgrade(&self.locks), process, latest };
        self.txn.set_commit_gate(Arc::new(gate));
        if self.txn.buffer().len() > LONG_COMMIT_KEYS {
            begin_long_computation();
        }
        self.txn.commit().await?;
        db.stats().count_modified(&self.modified);
        db.update_times.record(self.modified.keys().map(|scope| scope.table), db.options.clock.now_micros());
        Ok(())
    }

    /// Charges the session for what the transaction has written by now.
    pub(crate) fn charge_writes(&mut self) -> Result<(), ExecError> {
        let buffer = self.txn.buffer();
        self.memory.resize(buffer.bytes() + buffer.len() * WRITE_BYTES)
    }

    /// Notes a table that the transaction locks rows of.
    pub(crate) fn touch(&mut self, table: &Arc<TableInfo>) {
        self.touched.entry(table.id).or_insert_with(|| Arc::clone(table));
    }

    /// Notes a table that the transaction writes to.
    ///
    /// # Errors
    /// The table is closed to writes. Only a transaction that no metadata lock protects can find it so.
    pub(crate) fn touch_to_write(&mut self, table: &Arc<TableInfo>) -> Result<(), TxnError> {
        self.touch(table);
        if table.writes_wait {
            return Err(TxnError::CommitRefused { reason: SCHEMA_CHANGED.to_owned() });
        }
        Ok(())
    }

    /// The schema at the time of the view, if there is one.
    pub(crate) fn view_schema(&self) -> Option<&Arc<InfoSchema>> {
        self.view.as_ref().map(|view| &view.schema)
    }

    pub(crate) fn is_pessimistic(&self) -> bool {
        self.txn.is_pessimistic()
    }

    /// Where a statement that writes or locks reads. A pessimistic transaction reads at its `for_update_ts`, and stops
    /// at locks of commits under way: reading around them would show a value that is being replaced, at a time from
    /// which the lock would find no conflict, and the other's update would be lost.
    pub(crate) fn writer_snapshot(&self) -> Snapshot {
        if self.is_pessimistic() {
            self.txn.snapshot_at(StartTs(self.txn.for_update_ts()), ReadIsolation::Snapshot)
        } else {
            self.txn.snapshot().clone()
        }
    }

    /// Whether the transaction has written to a table.
    pub(crate) fn is_dirty(&self, table: TableId) -> bool {
        let is_written =
            |physical| self.txn.buffer().range(&physical_key::table_range(physical)).next().is_some();
        if table.is_of_session() {
            return is_written(table.unpartitioned());
        }
        self.touched.get(&table).is_some_and(|table| table.physical_tables().any(is_written))
    }

    /// The table, among those that the transaction has touched, whose rows are stored there.
    pub(crate) fn written_table(&self, physical: PhysicalTableId) -> Option<TableId> {
        let owns = |table: &&Arc<TableInfo>| table.all_physical_tables().contains(&physical);
        self.touched.values().find(owns).map(|table| table.id)
    }
}

/// Lets a commit through while the tables it writes to are as the transaction saw them, and keeps them so until it is
/// through.
struct SchemaGate {
    db: Arc<Database>,
    touched: BTreeMap<TableId, Arc<TableInfo>>,
    /// Weak, because the gate outlives the commit while secondary keys are committed.
    locks: Weak<LockSet>,
    /// Whose KILL ends a wait for the lease.
    process: Arc<Process>,
    /// After this, caches of the tables that are written may hold again.
    latest: CommitTs,
}

#[async_trait]
impl CommitGate for SchemaGate {
    async fn enter(&self, commit: CommitTs) -> Result<CommitPass, Refusal> {
        let held = tokio::select! {
            biased;
            held = self.db.ddl().hold_schema(commit) => held,
            () = self.process.query_killed() => return Err(Refusal::Interrupted),
        };
        let (guard, latest) = held.map_err(|_| Refusal::Unsure(SCHEMA_OUT_OF_DATE.to_owned()))?;
        let locks = self.locks.upgrade().ok_or(Refusal::Interrupted)?;
        // The renewal of the lease may have found that the connection has lost a lock.
        if self.process.is_connection_killed() {
            return Err(Refusal::Interrupted);
        }
        if !are_unchanged(&self.touched, &locks.schema(self.db.schema())) {
            return Err(Refusal::Changed(SCHEMA_CHANGED.to_owned()));
        }
        if commit > self.latest {
            return Err(Refusal::Changed(
                "the commit took longer than writers may keep a cached table".to_owned(),
            ));
        }
        // A request without a response may still commit, so DDL keeps waiting until it is too late for that.
        Ok(CommitPass { latest: latest.min(self.latest), held: Box::new((guard, locks)) })
    }
}

fn are_unchanged(touched: &BTreeMap<TableId, Arc<TableInfo>>, schema: &InfoSchema) -> bool {
    // Nobody else changes a table of the session.
    touched.iter().filter(|(id, _)| !id.is_of_session()).all(|(id, seen)| {
        schema
            .table_by_id(*id)
            .is_some_and(|current| Arc::ptr_eq(current, seen) || current.update_ts == seen.update_ts)
    })
}

impl Session {
    pub(crate) fn in_transaction(&self) -> bool {
        self.explicit || (self.txn.is_some() && !self.vars.hot.autocommit)
    }

    /// Whether the session is in a transaction that only reads.
    pub(crate) fn in_read_only_transaction(&self) -> bool {
        self.in_transaction()
            && match &self.txn {
                Some(open) => open.read_only,
                None => self.next_transaction.read_only.unwrap_or(self.vars.hot.read_only),
            }
    }

    /// Fixes the settings of a transaction that begins with its next statement.
    pub(crate) fn fix_transaction_settings(&mut self) {
        self.next_transaction.fix(&self.vars.hot);
    }

    /// The settings of the transaction under way, for one that follows it in a chain.
    pub(crate) fn chained_settings(&self) -> NextTransaction {
        match &self.txn {
            Some(open) => NextTransaction {
                isolation: Some(open.isolation),
                read_only: Some(open.read_only),
                pessimistic: Some(open.is_pessimistic()),
            },
            None if self.explicit => self.next_transaction.clone(),
            None => NextTransaction::default(),
        }
    }

    /// The schema that a statement uses: the newest, with the table versions that its transaction has locked.
    pub(crate) fn schema(&self) -> Arc<InfoSchema> {
        if let Some(past) = &self.stale_read {
            return Arc::clone(past.schema());
        }
        let fixed = self.past_schema().or(self.metadata.snapshot_schema.as_ref());
        self.temporary.over(match (fixed, self.metadata_locks()) {
            (Some(schema), _) => Arc::clone(schema),
            (None, Some(locks)) => locks.schema(self.db.schema()),
            (None, None) => self.db.schema(),
        })
    }

    /// The schema of a statement or transaction that reads as of a past time.
    pub(crate) fn past_schema(&self) -> Option<&Arc<InfoSchema>> {
        match &self.stale_read {
            Some(past) => Some(past.schema()),
            None => self.txn.as_ref().filter(|open| open.is_stale)?.view_schema(),
        }
    }

    pub(crate) fn metadata_locks(&self) -> Option<&Arc<LockSet>> {
        self.txn.as_ref().map(|open| &open.locks).or(self.metadata.early_locks.as_ref())
    }

    /// The locks for a transaction that is being opened.
    fn take_early_locks(&mut self) -> Arc<LockSet> {
        let locks = transaction_locks(self);
        self.metadata.early_locks = None;
        locks
    }

    /// What a statement that writes or locks may have come to by reading rows as they are now, later than the schema
    /// that it went by: nothing that counts, if one of its tables has changed since, or one that the transaction has
    /// written to, so that its commit will be refused.
    pub(crate) fn unless_schema_changed<T>(
        &self,
        planned: &Planned,
        result: Result<T, DmlError>,
    ) -> Result<T, DmlError> {
        // Others read their snapshot, by the schema of that.
        let Some(open) = self.txn.as_ref().filter(|open| open.is_pessimistic()) else { return result };
        let current = open.locks.schema(self.db.schema());
        if are_unchanged(&open.touched, &current) && planned.fits(&current) {
            return result;
        }
        Err(DmlError::Txn(TxnError::CommitRefused { reason: SCHEMA_CHANGED.to_owned() }))
    }

    /// Begins a transaction, and gives the schema that it goes by. The schema is taken before the timestamp, so that
    /// the timestamp sees no less; and others must not be several steps ahead at that time.
    async fn begin_by_schema(
        &self,
        options: &TxnOptions,
    ) -> Result<(Arc<InfoSchema>, Transaction), SqlError> {
        loop {
            let schema = self.db.schema();
            let mut txn = self.db.client().begin(options.clone()).await.map_err(|error| from_txn(&error))?;
            self.await_schema(txn.start_ts()).await?;
            if Arc::ptr_eq(&schema, &self.db.schema()) {
                return Ok((schema, txn));
            }
            txn.rollback().await.map_err(|error| from_txn(&error))?;
            self.process.kill_query.check().map_err(from_exec)?;
        }
    }

    /// Waits until rows as of this time may be read by the schema, but not beyond a KILL.
    async fn await_schema(&self, read: StartTs) -> Result<(), SqlError> {
        tokio::select! {
            biased;
            done = self.db.ddl().await_schema(read) => done.map_err(from_ddl),
            () = self.process.query_killed() => Err(from_exec(ExecError::Killed)),
        }
    }

    /// Error 8028 if a query cannot be answered as of a time because a table has changed since it was planned.
    pub(crate) async fn check_schema(&self, planned: &Planned, read: StartTs) -> Result<(), SqlError> {
        if self.stale_read.is_some() || read == Snapshot::LATEST {
            return Ok(());
        }
        if self.txn.as_ref().is_none_or(|open| open.view.is_none()) {
            self.await_schema(read).await?;
        }
        let current = self.schema();
        let open = self.txn.as_ref();
        if Arc::ptr_eq(&planned.schema, &current) && open.is_none_or(|open| open.touched.is_empty()) {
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
        self.txn.as_mut().ok_or_else(|| tidb_error(1105, "no transaction is open"))
    }

    /// Opens a transaction unless one is open.
    pub(crate) async fn open_transaction(&mut self) -> Result<&mut OpenTransaction, SqlError> {
        self.open(false).await
    }

    /// The same for a statement that only reads: where it is the first, the transaction's start will do for its view.
    async fn open_to_read(&mut self) -> Result<&mut OpenTransaction, SqlError> {
        self.open(true).await
    }

    async fn open(&mut self, reads: bool) -> Result<&mut OpenTransaction, SqlError> {
        if self.txn.is_none() {
            let multi_statement = self.explicit || !self.vars.hot.autocommit;
            let settings = std::mem::take(&mut self.next_transaction);
            let hot = &self.vars.hot;
            let pessimistic = settings.pessimistic.unwrap_or(multi_statement && hot.pessimistic);
            let options = TxnOptions {
                kind: if pessimistic { TxnKind::Pessimistic } else { TxnKind::Optimistic },
                start_ts: None,
                isolation: ReadIsolation::Snapshot,
                lock_wait_timeout: Some(Duration::from_millis(hot.lock_wait_timeout_ms)),
                interrupt: Some(self.process.kill_query.expression_flag()),
            };
            let isolation = settings.isolation.unwrap_or(hot.isolation);
            let read_only = settings.read_only.unwrap_or(hot.read_only);
            let (schema, mut txn) = self.begin_by_schema(&options).await?;
            txn.borrow_rows(Arc::clone(&self.temporary.rows));
            txn.use_fair_locking();
            self.begin_temporary_rows();
            let is_view = match isolation {
                _ if !multi_statement => true,
                Isolation::ReadCommitted => false,
                Isolation::RepeatableRead => reads || !pessimistic,
                Isolation::Serializable => !pessimistic,
            };
            let view =
                is_view.then(|| View { snapshot: txn.snapshot().clone(), schema: Arc::clone(&schema) });
            self.txn = Some(OpenTransaction {
                txn,
                view,
                locks: self.take_early_locks(),
                writer_schema: schema,
                is_stale: false,
                isolation,
                read_only,
                touched: BTreeMap::new(),
                savepoints: Vec::new(),
                claims: Vec::new(),
                modified: BTreeMap::new(),
                memory: self.process.memory.reservation(),
            });
        }
        let open = self.txn.as_mut().expect("opened above");
        // SET innodb_lock_wait_timeout counts for a transaction that is open already.
        open.txn.set_lock_wait_timeout(Duration::from_millis(self.vars.hot.lock_wait_timeout_ms));
        Ok(open)
    }

    /// Where a statement that only reads sees the database.
    pub(crate) async fn read_snapshot(&mut self, reads: Reads) -> Result<Snapshot, SqlError> {
        if let Some(past) = &self.stale_read {
            return Ok(past.snapshot().clone());
        }
        let replica = self.vars.hot.replica_read;
        Ok(self.read_present(reads).await?.with_replica_read(replica))
    }

    async fn read_present(&mut self, reads: Reads) -> Result<Snapshot, SqlError> {
        if reads == Reads::Nothing {
            // This opens no transaction: drivers ask for variables before the transaction's own statements.
            return Ok(self.db.client().snapshot(Snapshot::LATEST));
        }
        if self.programs.is_within_writer() {
            return Ok(self.writing()?.writer_snapshot());
        }
        if self.locks_reads() {
            let open = self.open_to_read().await?;
            if open.view.is_some() || open.isolation == Isolation::RepeatableRead {
                return self.take_view().await;
            }
            let ts = self.current_ts().await?;
            return Ok(self.open_transaction().await?.txn.snapshot_at(StartTs(ts), ReadIsolation::Snapshot));
        }
        if reads == Reads::OneKey {
            return Ok(self.db.client().snapshot(Snapshot::LATEST));
        }
        let ts = self.current_ts().await?;
        Ok(self.db.client().snapshot(StartTs(ts)))
    }

    /// `WITH CONSISTENT SNAPSHOT`: the view is taken before anything is read. Other levels than REPEATABLE READ have
    /// none.
    pub(crate) async fn take_first_view(&mut self) -> Result<(), SqlError> {
        if self.open_to_read().await?.isolation == Isolation::RepeatableRead {
            self.take_view().await?;
            return Ok(());
        }
        self.warnings.push(Warning {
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
        snapshot: Snapshot,
        schema: Arc<InfoSchema>,
    ) -> Result<(), SqlError> {
        let options =
            TxnOptions { kind: TxnKind::Optimistic, start_ts: Some(snapshot.ts()), ..TxnOptions::default() };
        let mut txn = self.db.client().begin(options).await.map_err(|error| from_txn(&error))?;
        txn.borrow_rows(Arc::clone(&self.temporary.rows));
        self.next_transaction = NextTransaction::default();
        self.explicit = true;
        self.txn = Some(OpenTransaction {
            txn,
            locks: self.take_early_locks(),
            writer_schema: Arc::clone(&schema),
            is_stale: true,
            view: Some(View { snapshot, schema }),
            isolation: Isolation::RepeatableRead,
            read_only: true,
            touched: BTreeMap::new(),
            memory: self.process.memory.reservation(),
            savepoints: Vec::new(),
            claims: Vec::new(),
            modified: BTreeMap::new(),
        });
        self.refresh_status();
        Ok(())
    }

    /// The view of the open transaction, taken if it has none.
    pub(crate) async fn take_view(&mut self) -> Result<Snapshot, SqlError> {
        loop {
            let Some(open) = &self.txn else { return Ok(self.db.client().snapshot(Snapshot::LATEST)) };
            if let Some(view) = &open.view {
                return Ok(view.snapshot.clone());
            }
            // As in `begin_by_schema`: the schema is not older than what is read, and not several versions newer.
            let schema = self.db.schema();
            let ts = StartTs(self.current_ts().await?);
            self.await_schema(ts).await?;
            if let Some(open) = &mut self.txn
                && Arc::ptr_eq(&schema, &self.db.schema())
            {
                let snapshot = open.txn.snapshot_at(ts, ReadIsolation::Snapshot);
                open.view = Some(View { snapshot, schema });
            }
            self.process.kill_query.check().map_err(from_exec)?;
        }
    }

    /// Whether reads lock what they read.
    pub(crate) fn shares_reads(&self) -> bool {
        let isolation = match &self.txn {
            Some(open) => open.isolation,
            None => self.next_transaction.isolation.unwrap_or(self.vars.hot.isolation),
        };
        isolation == Isolation::Serializable && self.locks_reads()
    }

    pub(crate) async fn current_ts(&self) -> Result<TimeStamp, SqlError> {
        self.db.client().current_timestamp().await.map_err(|error| from_txn(&error))
    }

    /// Commits what is open; the session is then outside of any transaction.
    pub(crate) async fn commit_open(&mut self) -> Result<(), SqlError> {
        self.end_explicit();
        let Some(mut open) = self.txn.take() else {
            self.refresh_status();
            return Ok(());
        };
        let result = self.commit(&mut open).await;
        self.refresh_status();
        result.map_err(|error| self.commit_error(&open, error))
    }

    /// The transaction that BEGIN announced is over, also if no statement has opened it: its settings are not the next
    /// one's.
    fn end_explicit(&mut self) {
        self.metadata.early_locks = None;
        if std::mem::take(&mut self.explicit) && self.txn.is_none() {
            self.next_transaction = NextTransaction::default();
        }
    }

    /// Commits a transaction, unless the schema has changed under it.
    pub(crate) async fn commit(&self, open: &mut OpenTransaction) -> Result<(), TxnError> {
        open.commit(&self.db, &self.process).await
    }

    /// The error of a commit, with duplicates told in values.
    pub(crate) fn commit_error(&self, open: &OpenTransaction, error: TxnError) -> SqlError {
        match &error {
            TxnError::KeyExists { key } => {
                self.duplicate_error(open, key).unwrap_or_else(|| from_txn(&error))
            }
            _ => from_txn(&error),
        }
    }

    /// Rolls back the open transaction without waiting: its locks are released in the background.
    pub fn abandon_transaction(&mut self) {
        self.end_explicit();
        self.txn = None;
        self.refresh_status();
    }

    pub(crate) async fn rollback_open(&mut self) {
        self.end_explicit();
        if let Some(mut open) = self.txn.take()
            && let Err(error) = open.txn.rollback().await
        {
            // Locks that cannot be given back lapse.
            tracing::debug!(%error, "rollback");
        }
        self.refresh_status();
    }

    pub(crate) fn set_savepoint(&mut self, name: &str) {
        let Some(open) = &mut self.txn else { return };
        // MySQL: a savepoint of the same name is replaced. Its stage stays open below, which does no harm.
        open.savepoints.retain(|(known, ..)| !known.eq_ignore_ascii_case(name));
        let stage = open.txn.savepoint();
        open.savepoints.push((name.to_owned(), stage, open.locks.count()));
    }

    pub(crate) fn rollback_to_savepoint(&mut self, name: &str) -> bool {
        let Some(open) = &mut self.txn else { return false };
        let Some(position) = open.savepoints.iter().position(|(known, ..)| known.eq_ignore_ascii_case(name))
        else {
            return false;
        };
        let (name, stage, lock_count) = open.savepoints[position].clone();
        open.savepoints.truncate(position);
        open.txn.rollback_to(stage);
        // mysqldump relies on this to release each table after reading it. Row locks stay, and so do their tables.
        open.locks.release_after(lock_count, |table| open.touched.contains_key(&table));
        // The savepoint itself stays.
        let stage = open.txn.savepoint();
        open.savepoints.push((name, stage, lock_count));
        true
    }

    pub(crate) fn release_savepoint(&mut self, name: &str) -> bool {
        let Some(open) = &mut self.txn else { return false };
        let Some(position) = open.savepoints.iter().position(|(known, ..)| known.eq_ignore_ascii_case(name))
        else {
            return false;
        };
        let (_, stage, _) = open.savepoints[position].clone();
        open.savepoints.truncate(position);
        open.txn.release(stage);
        true
    }
}
