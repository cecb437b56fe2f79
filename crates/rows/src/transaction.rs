//! A transaction as the statements that write see it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::TableInfo;
use tidewater_codec::{ColumnId, Key, RowPlace, StartTs, TableId, physical_key};
use tidewater_ddl::StatsScope;
use tidewater_executor::{ExecError, MemoryReservation};
use tidewater_statement::error::{SCHEMA_CHANGED, sql_error};
use tidewater_statement::{Interrupt, Planned};
use tidewater_sysvars::Isolation;
use tidewater_table::TableLayout;
use tidewater_txn::internal::{
    check_conflict, has_writes, keep_key_locks, keys_exist, lock_found, lock_in_order, lock_written_in_order,
    memory_bytes, writes, writes_since,
};
use tidewater_txn::{
    Isolation as ReadIsolation, LockOptions, LockWait, Locked, Presumption, Snapshot, Stage, Transaction,
    TxnError,
};
use tidewater_types::{ErrorCode, SqlError, TimeZone, on_heap};

use crate::counts::RowChanges;
use crate::duplicate::Duplicates;
use crate::error::DmlError;
use crate::incomplete_rows::{IncompleteRows, Omission};
use crate::large_values::needs_values;
use crate::session::WriteContext;

/// The inserted keys that are looked up at a time.
const CHECKED_KEYS_MAX: usize = 4096;

/// A key-value transaction, with the tables that it has written or locked.
pub struct WriteTransaction {
    /// The key-value transaction.
    pub txn: Transaction,
    /// The SQL isolation level.
    pub isolation: Isolation,
    /// Whether statements that write permanent tables are refused.
    pub read_only: bool,
    /// The tables written or locked, as they were when that first happened.
    pub touched: BTreeMap<TableId, Arc<TableInfo>>,
    /// Rows written, by table and partition, for statistics; those of statements that were undone count, too.
    pub modified: BTreeMap<StatsScope, u64>,
    /// See [`Self::keep_table_locks`].
    pub(crate) keeps_table_locks: bool,
    /// See [`Self::keep_shared_row_locks`].
    pub(crate) keeps_shared_row_locks: bool,
    /// The last statement that needed a timestamp has gone without, so it must lock its row before it reads.
    pub(crate) has_old_time: bool,
    /// A statement is running that will lock all writes since its start, including those of its triggers.
    pub(crate) is_within_write: bool,
    /// The attempts of the outermost running statement that a probe has ended.
    pub(crate) probe_conflicts: u32,
    pub(crate) changes: RowChanges,
    pub(crate) incomplete: IncompleteRows,
    /// For what it has written.
    memory: MemoryReservation,
    /// Ends waits for locks.
    pub(crate) interrupt: Interrupt,
}

/// The state to which a failed statement or row returns.
pub struct UndoPoint {
    pub(crate) stage: Stage,
    changes: RowChanges,
}

impl WriteTransaction {
    /// Wraps a transaction that may write. Its buffer is charged to `memory`.
    pub fn new(
        txn: Transaction,
        isolation: Isolation,
        memory: MemoryReservation,
        interrupt: Interrupt,
    ) -> Self {
        Self {
            txn,
            isolation,
            read_only: false,
            touched: BTreeMap::new(),
            modified: BTreeMap::new(),
            keeps_table_locks: false,
            keeps_shared_row_locks: false,
            has_old_time: false,
            is_within_write: false,
            probe_conflicts: 0,
            changes: RowChanges::default(),
            incomplete: IncompleteRows::default(),
            memory,
            interrupt,
        }
    }

    /// Makes SERIALIZABLE lock tables as well as ranges, because nodes without range locks rely on that.
    #[doc(hidden)]
    pub fn keep_table_locks(&mut self) {
        self.keeps_table_locks = true;
    }

    /// Makes all statements lock their rows as well as their ranges, because only row locks outlast XA PREPARE.
    #[doc(hidden)]
    pub fn keep_shared_row_locks(&mut self) {
        self.keeps_shared_row_locks = true;
        keep_key_locks(&mut self.txn);
    }

    /// Returns the row changes since the last call, without those that were undone.
    #[inline]
    pub fn take_changes(&mut self) -> RowChanges {
        std::mem::take(&mut self.changes)
    }

    /// Begins work that [`Self::keep_if_ok`] must end.
    pub fn undo_point(&mut self) -> UndoPoint {
        UndoPoint { stage: self.txn.savepoint(), changes: self.changes.clone() }
    }

    /// Keeps the writes since `point` if `result` is a success, and otherwise undoes them. Locks stay.
    pub fn keep_if_ok<T, E>(&mut self, point: UndoPoint, result: &Result<T, E>) {
        if result.is_ok() {
            self.txn.release(point.stage);
        } else {
            self.txn.rollback_to(point.stage);
            self.changes = point.changes;
        }
    }

    pub(crate) async fn lock_keys(
        &mut self,
        keys: Vec<Key>,
        options: LockOptions,
    ) -> Result<Locked, DmlError> {
        Ok(self.interrupt.interruptible(on_heap(|| self.txn.lock_keys(keys, options))).await??)
    }

    /// Locks rows that the statement has read, exclusively. In a large statement, those in its ranges cost nothing.
    pub(crate) async fn lock_found(&mut self, keys: Vec<Key>) -> Result<(), DmlError> {
        self.lock_page(keys, false, LockWait::Default).await?;
        Ok(check_conflict(&self.txn)?)
    }

    /// Locks existing keys, and leaves a write conflict for [`check_conflict`] to report.
    pub(crate) async fn lock_page(
        &mut self,
        keys: Vec<Key>,
        is_shared: bool,
        wait: LockWait,
    ) -> Result<(), DmlError> {
        Ok(self.interrupt.interruptible(lock_found(&mut self.txn, keys, is_shared, wait)).await??)
    }

    /// Locks the keys that new rows would take.
    pub(crate) async fn lock_unique_keys(
        &mut self,
        keys: Vec<Key>,
        options: LockOptions,
    ) -> Result<Locked, DmlError> {
        Ok(self.interrupt.interruptible(lock_in_order(&mut self.txn, keys, options, is_row_key)).await??)
    }

    pub(crate) async fn lock_keys_shared(
        &mut self,
        keys: Vec<Key>,
        options: LockOptions,
    ) -> Result<Locked, DmlError> {
        Ok(self.interrupt.interruptible(on_heap(|| self.txn.lock_keys_shared(keys, options))).await??)
    }

    pub(crate) async fn lock_written_since(&mut self, point: &UndoPoint) -> Result<(), DmlError> {
        let locking = lock_written_in_order(&mut self.txn, point.stage, is_row_key);
        self.interrupt.interruptible(locking).await??;
        Ok(())
    }

    /// Fails if a unique key inserted since `point` is known to exist. Locking the keys of each row would double the
    /// cost of a bulk insert, so a key that another transaction has yet to commit is found by the statement's locks.
    /// The keys in `vacant`, which is sorted, are not read again.
    pub(crate) async fn check_new_keys_since(
        &mut self,
        point: &UndoPoint,
        vacant: &[Key],
    ) -> Result<(), DmlError> {
        match self.check_inserted_except(point, vacant).await {
            // Another transaction may be deleting it.
            Err(DmlError::Txn(TxnError::KeyExists { .. })) if self.is_pessimistic() => {
                self.lock_written_since(point).await
            }
            result => result,
        }
    }

    /// Fails if a unique key inserted since `point` exists in the snapshot. The commit checks the keys again.
    pub(crate) async fn check_inserted_since(&mut self, point: &UndoPoint) -> Result<(), DmlError> {
        self.check_inserted_except(point, &[]).await
    }

    async fn check_inserted_except(&mut self, point: &UndoPoint, vacant: &[Key]) -> Result<(), DmlError> {
        let is_vacant = |key: &[u8]| vacant.binary_search_by(|other| other.as_bytes().cmp(key)).is_ok();
        let mut inserted = writes_since(self.txn.buffer(), point.stage).filter_map(|write| match write {
            Ok((key, write)) => (write.presumption == Presumption::NotExists && !is_vacant(&key[..]))
                .then(|| Ok(Key::new(&key[..]))),
            Err(error) => Some(Err(error)),
        });
        loop {
            let keys = inserted.by_ref().take(CHECKED_KEYS_MAX).collect::<Result<Vec<_>, _>>()?;
            if keys.is_empty() {
                return Ok(());
            }
            let exists = self.are_stored(&keys).await?;
            if let Some(key) = keys.into_iter().zip(exists).filter_map(|(key, is)| is.then_some(key)).min() {
                return Err(TxnError::KeyExists { key }.into());
            }
        }
    }

    /// Returns whether each key exists in the snapshot.
    pub(crate) async fn are_stored(&mut self, keys: &[Key]) -> Result<Vec<bool>, DmlError> {
        let snapshot = self.writer_snapshot();
        Ok(self.interrupt.interruptible(keys_exist(&snapshot, keys)).await??)
    }

    /// Returns the key of a row that was read without `unused`, and the columns that may have placeholders.
    #[inline]
    pub(crate) fn before_update(
        &self,
        layout: &TableLayout,
        place: &RowPlace,
        unused: &[ColumnId],
    ) -> Result<Option<(Key, Vec<ColumnId>)>, TxnError> {
        if unused.is_empty() {
            return Ok(None);
        }
        let key = layout.key_at(place);
        let columns = self.incomplete.omitted_columns(&self.txn, &key, unused)?;
        Ok(Some((key, columns)))
    }

    /// Records the placeholders of the updated row. `omitted` is the result of [`Self::before_update`].
    #[inline]
    pub(crate) fn after_update(
        &mut self,
        layout: &TableLayout,
        omitted: Option<(Key, Vec<ColumnId>)>,
    ) -> Result<(), TxnError> {
        omitted
            .map_or(Ok(()), |(key, columns)| self.incomplete.note(&mut self.txn, key, &layout.info, columns))
    }

    /// Whether an UPDATE has left placeholders for large values in the buffer. If so, [`Self::load_omitted_values`]
    /// must precede each statement, and [`Self::keep_omitted_values`] the commit.
    #[inline]
    pub fn has_omitted_values(&self) -> bool {
        !self.incomplete.is_empty()
    }

    /// Replaces the placeholders that a statement could observe. Without a plan, it replaces all.
    pub fn load_omitted_values<'a>(
        &'a mut self,
        planned: Option<&'a Planned>,
    ) -> BoxFuture<'a, Result<(), DmlError>> {
        Box::pin(async move {
            let (snapshot, is_needed) = (self.writer_snapshot(), planned.map(needs_values));
            let is_needed = |row: &Omission| is_needed.as_ref().is_none_or(|test| test(row));
            while self
                .interrupt
                .interruptible(self.incomplete.load_next(&mut self.txn, &snapshot, is_needed))
                .await??
            {
                self.charge_writes()?;
            }
            Ok(())
        })
    }

    /// Makes the commit keep the stored values in place of the remaining placeholders.
    pub async fn keep_omitted_values(&mut self) -> Result<(), DmlError> {
        match self.incomplete.kept_columns(&self.txn)? {
            Some(columns) => self.txn.keep_omitted_values(&columns),
            None => self.load_omitted_values(None).await?,
        }
        Ok(())
    }

    /// Charges the session for the writes and locks that the transaction has in memory.
    pub(crate) fn charge_writes(&mut self) -> Result<(), ExecError> {
        self.memory.resize(memory_bytes(&self.txn))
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

    /// Whether statements lock rows before the commit.
    #[inline]
    pub fn is_pessimistic(&self) -> bool {
        self.txn.is_pessimistic()
    }

    /// Whether the row that has made a statement reject another one stays locked. It counts as read.
    pub(crate) fn locks_rejections(&self) -> bool {
        self.is_pessimistic() || self.isolation == Isolation::Serializable
    }

    /// Whether a statement locks the keys that it looks up. An optimistic transaction of one statement does not.
    pub(crate) fn locks_point_reads(&self, context: &WriteContext<'_>) -> bool {
        self.is_pessimistic() || !context.is_autocommit()
    }

    /// Where a statement that writes or locks reads. A pessimistic transaction reads at its `for_update_ts`, and stops
    /// at locks of commits under way: reading around them would show a value that is being replaced, at a time from
    /// which the lock would find no conflict, and the other's update would be lost.
    pub fn writer_snapshot(&self) -> Snapshot {
        if self.is_pessimistic() {
            self.txn.snapshot_at(StartTs(self.txn.for_update_ts()), ReadIsolation::Snapshot)
        } else {
            self.txn.snapshot().clone()
        }
    }

    /// Whether the transaction has written to a table.
    pub fn is_dirty(&self, table: TableId) -> bool {
        if self.txn.buffer().is_empty() {
            return false;
        }
        let is_written = |physical| has_writes(self.txn.buffer(), &physical_key::table_range(physical));
        if table.is_of_session() {
            return is_written(table.unpartitioned());
        }
        self.touched.get(&table).is_some_and(|table| table.physical_tables().any(is_written))
    }

    /// Error 1114 if a temporary table has outgrown `tidb_tmp_table_max_size`.
    pub(crate) fn check_temporary_size(&self, table: &TableInfo, limit: usize) -> Result<(), SqlError> {
        let buffer = self.txn.buffer();
        if buffer.bytes() < limit {
            return Ok(());
        }
        let mut size = 0;
        for write in writes(buffer, &physical_key::table_range(table.id.unpartitioned())) {
            let (key, write) = write.map_err(|error| SqlError::from(DmlError::from(error)))?;
            size += key.len() + write.value.map_or(0, |value| value.len());
        }
        if size < limit {
            return Ok(());
        }
        Err(sql_error(ErrorCode::RecordFileFull, format!("The table '{}' is full", table.name)))
    }

    /// Converts an error for the client. A duplicate key is reported with the values that this transaction wrote.
    #[cold]
    pub fn reported(&self, error: DmlError, time_zone: &TimeZone) -> SqlError {
        let DmlError::Txn(TxnError::KeyExists { key }) = &error else { return error.into() };
        let table = Duplicates::in_table_of(self, key, time_zone);
        table.and_then(|table| table.written_error(key)).unwrap_or_else(|| error.into())
    }

    /// Returns the duplicate that MySQL would report instead of the one that a store has found, and its error. Stores
    /// check keys in no particular order. The statement's writes must not have been undone.
    #[doc(hidden)]
    pub fn explain_duplicate<'a>(&'a self, found: Key, zone: &'a TimeZone) -> BoxFuture<'a, (Key, SqlError)> {
        Box::pin(async move {
            if let Some(table) = Duplicates::in_table_of(self, &found, zone)
                && let Ok(Some(explained)) = self.interrupt.interruptible(table.explain(&found)).await
            {
                return explained;
            }
            (found.clone(), self.reported(TxnError::KeyExists { key: found }.into(), zone))
        })
    }
}

/// InnoDB writes a row before its index entries, so a statement that waits for the row holds none of its unique keys.
pub(crate) fn is_row_key(key: &[u8]) -> bool {
    physical_key::decode_row_key_ref(key).is_ok()
}
