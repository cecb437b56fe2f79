//! Long work of schema changes: every row of a table, in batches of one transaction each.
//!
//! A batch reads the rows at its own start and writes what is missing. Writers keep the new object themselves, because
//! its state was made public to them before the first batch began: whoever changes a row after the batch has read it
//! writes to the same index entry (removing it, if nothing else) or to the row, and so is in conflict with the batch,
//! which runs again. The rows need no locks of their own, which would leave a record on each.
//!
//! Conflicts shrink the batch. At one row it queues for that row's lock, so a hot row cannot starve the job, and a job
//! that holds only one row cannot deadlock with a client.

mod backdated;
mod copier;
mod exchange;
mod locked;
pub(crate) mod numbering;
mod rebuild;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use tidewater_catalog::{
    ColumnInfo, IndexInfo, Job, JobError, JobKind, JobState, PartitionInfo, Storage, TableInfo,
};
use tidewater_codec::{IndexId, Key, PhysicalTableId, RowPlace, StartTs, TableId, index_value, physical_key};
use tidewater_expr::Expr;
use tidewater_resource::internal::memory::budget;
use tidewater_table::internal::{check_changing_values, check_indexed_values, check_new_keys};
use tidewater_table::{GeneratedColumns, Partitioner, TableError, TableLayout, mutation};
use tidewater_txn::internal::lookup;
use tidewater_txn::{Isolation, LockOptions, LockWait, Stage, Transaction, TxnError, TxnKind};
use tidewater_types::{Datum, ErrorCode, SqlMode, TimeZone};

use crate::error::{DdlError, reject};
use crate::meta::Meta;
use crate::worker::{Ddl, begin, begin_unless, may_retry};

pub(crate) use exchange::places;
pub(crate) use locked::copy_locked;
pub(crate) use rebuild::{complete_copy, copy_beside_writers};

/// Rows of one batch, unless they reach [`batch_bytes`] first.
const BATCH_ROWS: usize = 2048;
/// How long an optimistic batch waits for a row lock. Meanwhile it blocks clients on its other rows.
const BATCH_LOCK_WAIT: std::time::Duration = std::time::Duration::from_millis(50);
/// How long a batch of one row waits for its lock before it lets the clients behind it pass. Doubles with each timeout.
const ROW_LOCK_WAIT_MIN: std::time::Duration = std::time::Duration::from_secs(2);
const ROW_LOCK_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(16);
/// Warnings of a job that are kept.
const WARNINGS_MAX: usize = 64;
/// How often a paused job looks whether it may go on.
const PAUSE_POLL: std::time::Duration = std::time::Duration::from_millis(100);
/// Tries of one batch.
const TRIES_MAX: usize = 64;

/// Fills an index.
pub(crate) async fn index(ddl: &Ddl, job: &mut Job, id: IndexId) -> Result<(), DdlError> {
    let info = table(ddl, job.table_id)?;
    let is_plain = info.index_by_id(id).is_some_and(|index| !index.unique);
    if is_plain && backdated::fill(ddl, job, Rows::of(&info)?, id).await? {
        return Ok(());
    }
    let sql_mode = key_mode(&job.kind);
    batches(ddl, job, Rows::of(&info)?, move |batch| Box::pin(batch.fill_index(id, sql_mode))).await
}

/// The `sql_mode` of the statement that adds the expression index which a job is filling. It is empty for other
/// indexes, and for those that are only rebuilt or restored.
fn key_mode(kind: &JobKind) -> SqlMode {
    let mode = match kind {
        JobKind::AddIndex { index } => {
            index.expressions.iter().find_map(|column| column.change.as_deref()).map(|rules| rules.sql_mode)
        }
        JobKind::MultiSchemaChange { changes } => {
            changes.iter().find(|sub| sub.state == JobState::Running).map(|sub| key_mode(&sub.kind))
        }
        _ => None,
    };
    mode.unwrap_or(SqlMode::empty())
}

/// Rewrites every row.
pub(crate) async fn rows(ddl: &Ddl, job: &mut Job) -> Result<(), DdlError> {
    let rows = Rows::of(&table(ddl, job.table_id)?)?;
    batches(ddl, job, rows, |batch| Box::pin(batch.rewrite())).await
}

/// Copies the rows that are being moved to other partitions.
pub(crate) async fn copies(ddl: &Ddl, job: &mut Job) -> Result<(), DdlError> {
    let info = table(ddl, job.table_id)?;
    let kept: BTreeSet<PhysicalTableId> =
        info.partition_change.iter().flat_map(|change| change.to.physical_tables()).collect();
    let places = info.physical_tables().filter(|place| !kept.contains(place));
    let rows = Rows { layout: layout(&info)?, ranges: places.map(physical_key::row_range).collect() };
    batches(ddl, job, rows, |batch| Box::pin(batch.copy())).await
}

fn table(ddl: &Ddl, id: TableId) -> Result<Arc<TableInfo>, DdlError> {
    let schema = ddl.schema();
    let info = schema.table_by_id(id).map(Arc::clone);
    info.ok_or_else(|| DdlError::Corrupt { what: format!("table {id} of a DDL job is missing") })
}

/// The rows that are to be looked at.
struct Rows {
    layout: TableLayout,
    ranges: Vec<Range<Key>>,
}

impl Rows {
    /// All rows of a table.
    fn of(info: &Arc<TableInfo>) -> Result<Self, DdlError> {
        Ok(Rows {
            layout: layout(info)?,
            ranges: info.physical_tables().map(physical_key::row_range).collect(),
        })
    }
}

struct Batch<'b> {
    txn: &'b mut Transaction,
    layout: &'b mut TableLayout,
    rows: Vec<(Key, bytes::Bytes)>,
    /// Rows of the table before this batch's, for messages.
    rows_before: u64,
    /// By how many rows the job has come further with it.
    rows_counted: u64,
    /// Set by work that has stopped because the other rows that it needs are too large. It gets fewer rows next.
    is_too_large: bool,
    warnings: Vec<JobError>,
}

async fn batches(
    ddl: &Ddl,
    job: &mut Job,
    rows: Rows,
    work: impl for<'a, 'b> Fn(&'a mut Batch<'b>) -> BoxFuture<'a, Result<(), DdlError>> + Send + Sync,
) -> Result<(), DdlError> {
    let Rows { mut layout, mut ranges } = rows;
    ranges.sort_unstable_by(|one, other| one.start.cmp(&other.start));
    let mut start = Key::new(job.backfill_position.clone().unwrap_or_default());
    let cancelled = ddl.work_cancellation(job);
    let mut tries = 0;
    let mut batch_rows = BATCH_ROWS;
    let mut row_lock_wait = ROW_LOCK_WAIT_MIN;
    loop {
        // A rebuild writes no key that clients write.
        let locks_row = batch_rows == 1 && layout.info.change_log.is_none();
        let kind = if locks_row { TxnKind::Pessimistic } else { TxnKind::Optimistic };
        let Some(mut txn) = begin_batch(ddl, job, &cancelled, kind).await? else { continue };
        txn.set_lock_wait_timeout(if locks_row { row_lock_wait } else { BATCH_LOCK_WAIT });
        let (mut rows, is_at_end) = next_rows(&txn, &ranges, &start, (batch_rows, batch_bytes())).await?;
        let Some((last, _)) = rows.last() else {
            txn.rollback().await?;
            if job.snapshot_ver == 0 {
                job.snapshot_ver = txn.start_ts().into_inner();
            }
            job.backfill_done = true;
            return Ok(());
        };
        let next = last.next();
        let count = rows.len();
        if locks_row {
            match lock_row(ddl, &mut txn, job, last.clone()).await {
                Ok(row) => rows = row.into_iter().collect(),
                Err(DdlError::Txn(error)) if is_contention(&error) => {
                    txn.rollback().await?;
                    if matches!(error, TxnError::LockWaitTimeout { .. }) {
                        row_lock_wait = (row_lock_wait * 2).min(ROW_LOCK_WAIT_MAX);
                    }
                    continue;
                }
                Err(error) => return Err(error),
            }
        }
        let stage = locks_row.then(|| txn.savepoint());
        let mut batch = Batch {
            txn: &mut txn,
            layout: &mut layout,
            rows,
            rows_before: job.row_count,
            rows_counted: count as u64,
            is_too_large: false,
            warnings: Vec::new(),
        };
        let worked = work(&mut batch).await;
        let (warnings, rows_counted) = (std::mem::take(&mut batch.warnings), batch.rows_counted);
        if worked.is_err() || batch.is_too_large {
            txn.rollback().await?;
            worked?;
            assert!(count > 1, "a single row has no limit");
            batch_rows = count.div_ceil(4);
            continue;
        }
        let mut moved = job.clone();
        moved.warnings.extend(warnings);
        moved.warnings.truncate(WARNINGS_MAX);
        moved.row_count += rows_counted;
        moved.snapshot_ver = txn.start_ts().into_inner();
        moved.backfill_position = Some(next.clone().into_bytes());
        Meta::new(&mut txn).put_job(&moved)?;
        match commit_batch(&mut txn, stage).await {
            Ok(()) => {
                crate::job_metrics::count_backfilled(count as u64);
                *job = moved;
                // What clients add behind the end is their own work: the job would never catch up with them.
                if is_at_end {
                    job.backfill_done = true;
                    return Ok(());
                }
                start = next;
                tries = 0;
                batch_rows = (batch_rows * 2).min(BATCH_ROWS);
            }
            // A client holds the row's unique key, for as long as it likes.
            Err(TxnError::LockNotAvailable { .. }) => {
                txn.rollback().await?;
                tokio::time::sleep(BATCH_LOCK_WAIT).await;
            }
            // A client changed one of the rows, or took a key: look again, at fewer rows.
            Err(error) if is_contention(&error) && tries < TRIES_MAX => {
                tries += 1;
                batch_rows = (batch_rows / 4).max(1);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Locks a row and returns it as it is then, unless it was deleted.
async fn lock_row(
    ddl: &Ddl,
    txn: &mut Transaction,
    job: &Job,
    key: Key,
) -> Result<Option<(Key, bytes::Bytes)>, DdlError> {
    // Without fair locking, each commit of a holder would send the job to the back of the queue. The row comes first:
    // a transaction that holds nothing is the preferred victim of a deadlock.
    txn.use_fair_locking();
    let value = txn.get_for_update(&key).await?;
    txn.refresh_for_update_ts().await?;
    // Ownership is checked after the time as of which the job's record is locked, so a new owner causes a conflict.
    let mut check = begin(&ddl.client).await?;
    let checked = ddl.check_work(&mut Meta::new(&mut check), job).await;
    check.rollback().await?;
    checked?;
    let stage = txn.savepoint();
    Meta::new(txn).put_job(job)?;
    txn.lock_written_since(stage, LockOptions::default()).await?;
    txn.release(stage);
    Ok(value.map(|value| (key, value)))
}

/// Commits a batch. A pessimistic one first locks what it wrote in `stage`.
async fn commit_batch(txn: &mut Transaction, stage: Option<Stage>) -> Result<(), TxnError> {
    if let Some(stage) = stage {
        txn.lock_written_since(stage, LockOptions { wait: LockWait::NoWait, ..LockOptions::default() })
            .await?;
        txn.release(stage);
    }
    txn.commit().await.map(drop)
}

fn is_contention(error: &TxnError) -> bool {
    may_retry(error) || matches!(error, TxnError::KeyExists { .. } | TxnError::LockWaitTimeout { .. })
}

/// The transaction of the next batch; `None` after a wait, if the job is paused.
async fn begin_batch(
    ddl: &Ddl,
    job: &Job,
    cancelled: &Arc<AtomicBool>,
    kind: TxnKind,
) -> Result<Option<Transaction>, DdlError> {
    if let Some(mut pause) = tidewater_meter::pause() {
        while tokio::time::timeout(PAUSE_POLL, &mut pause).await.is_err()
            && !cancelled.load(Ordering::Relaxed)
        {}
    }
    if cancelled.load(Ordering::Relaxed) {
        return Err(DdlError::Cancelled);
    }
    let mut txn = begin_unless(&ddl.client, cancelled, kind).await?;
    // Writers of rows do not check index entries: they must find themselves above this.
    txn.commit_in_two_phases();
    if let Err(error) = ddl.check_work(&mut Meta::new(&mut txn), job).await {
        txn.rollback().await?;
        return Err(error);
    }
    if ignores_pause(ddl, job) || !Meta::new(&mut txn).is_paused(job.id).await? {
        return Ok(Some(txn));
    }
    txn.rollback().await?;
    if ddl.is_stopped() {
        return Err(DdlError::Stopped);
    }
    tokio::time::sleep(PAUSE_POLL).await;
    Ok(None)
}

/// Whether a job continues despite a pause: it is blocking writes to its table, or rolling back after a cancellation.
fn ignores_pause(ddl: &Ddl, job: &Job) -> bool {
    if job.state != JobState::Rollingback {
        return ddl.schema().table_by_id(job.table_id).is_some_and(|table| table.writes_wait);
    }
    // A restart clears the flag, but not the error.
    job.error.as_ref().is_some_and(|error| error.code == ErrorCode::QueryInterrupted.number())
        || ddl.cancellation(job.id).load(Ordering::Relaxed)
}

/// The size of the stored rows at which a batch ends. Its work takes several times as much memory.
fn batch_bytes() -> usize {
    budget().share(256, 1 << 20, 8 << 20) as usize
}

/// Returns up to `count` rows at or after a key, ending with the page that reaches `bytes_max`, and whether they are
/// the last ones.
async fn next_rows(
    txn: &Transaction,
    ranges: &[Range<Key>],
    start: &Key,
    (count, bytes_max): (usize, usize),
) -> Result<(Vec<(Key, bytes::Bytes)>, bool), TxnError> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for range in ranges.iter().filter(|range| range.end > *start) {
        let from = (&range.start).max(start).clone();
        let mut scan = txn.snapshot().scan(from..range.end.clone()).expecting((count - rows.len()) as u32);
        while let Some(page) = scan.next_page().await? {
            bytes += page.iter().map(|(_, value)| value.len()).sum::<usize>();
            rows.extend(page);
            if rows.len() >= count || bytes >= bytes_max {
                rows.truncate(count);
                return Ok((rows, false));
            }
        }
    }
    Ok((rows, true))
}

/// Returns a layout in UTC that also assigns rows to partitions.
pub fn layout(info: &Arc<TableInfo>) -> Result<TableLayout, DdlError> {
    layout_with(info, &|_| {})
}

fn layout_with(
    info: &Arc<TableInfo>,
    adjust: &dyn Fn(&mut GeneratedColumns),
) -> Result<TableLayout, DdlError> {
    let zone = TimeZone::utc();
    let layout = TableLayout::new(Arc::clone(info), zone.clone());
    let generated = tidewater_planner::generated_columns(info).map_err(|error| DdlError::Corrupt {
        what: format!("a generated column of '{}': {error}", info.name),
    })?;
    let exprs = generated.into_iter().filter_map(|column| Some((column.column, column.value?)));
    let mut generated = GeneratedColumns::new(info, exprs, &zone);
    adjust(&mut generated);
    let layout = layout.with_generated(Arc::new(generated));
    let own = match &info.partition {
        Some(partitions) => Partitioner::new(info, partition_values(info, partitions)?.into(), None, &zone),
        None => None,
    };
    let values = match info.partition_change.as_ref().map(|change| &change.to) {
        Some(Storage::Partitions(partitions)) => partition_values(info, partitions)?,
        Some(Storage::Whole(_)) | None => Vec::new(),
    };
    Ok(layout.with_partitioners(own, Partitioner::of_change(info, values.into(), &zone)))
}

/// What assigns the rows of a table to these partitions.
fn partition_values(info: &Arc<TableInfo>, partitions: &PartitionInfo) -> Result<Vec<Expr>, DdlError> {
    tidewater_planner::partition_values(info, partitions)
        .map_err(|error| DdlError::Corrupt { what: format!("the partitioning of '{}': {error}", info.name) })
}

impl Batch<'_> {
    async fn fill_index(&mut self, id: IndexId, sql_mode: SqlMode) -> Result<(), DdlError> {
        let info = Arc::clone(&self.layout.info);
        let Some(index) = info.index_by_id(id) else {
            return Err(DdlError::Corrupt { what: format!("index {id} of a DDL job is missing") });
        };
        if index.vector_metric().is_some() {
            return Ok(());
        }
        let mut entries = Vec::with_capacity(self.rows.len());
        for (key, value) in &self.rows {
            let RowPlace { table, handle } = place_of(key)?;
            let row = self.layout.decode_row(&handle, value)?;
            check_nulls(&info, index.primary, &index.columns, &row)?;
            check_indexed(self.layout, &row, |column| is_part(index, column))?;
            check_new_keys(self.layout, &row, sql_mode, |column| is_part(index, column))
                .map_err(DdlError::Rejected)?;
            let place = RowPlace { table, handle };
            let row = Arc::new(row);
            entries.extend(
                self.layout
                    .entries_at(index, &row, &place)?
                    .into_iter()
                    .map(|entry| (entry, place.handle.clone(), Arc::clone(&row))),
            );
        }
        let unique: Vec<&Key> =
            entries.iter().filter(|(entry, ..)| entry.distinct).map(|(entry, ..)| &entry.key).collect();
        let snapshot = self.txn.snapshot_at(StartTs(self.txn.for_update_ts()), Isolation::Snapshot);
        let present = if unique.is_empty() { Default::default() } else { snapshot.batch_get(unique).await? };
        for (entry, handle, row) in entries {
            if !entry.distinct {
                self.txn.put(entry.key, entry.value)?;
                continue;
            }
            let other = match lookup(self.txn.buffer(), entry.key.as_bytes())?.and_then(|write| write.value) {
                Some(value) => Some(value),
                None => present.get(&entry.key).cloned(),
            };
            match other {
                None => self.txn.insert(entry.key, entry.value)?,
                Some(value) => {
                    let owner = index_value::decode(&value)
                        .map_err(|error| DdlError::Corrupt { what: error.to_string() })?
                        .handle;
                    // A writer has been here before us.
                    if owner != Some(handle) {
                        return Err(self.layout.duplicate(Some(index), &row).into());
                    }
                }
            }
        }
        Ok(())
    }

    async fn copy(&mut self) -> Result<(), DdlError> {
        let mut copies = Vec::with_capacity(self.rows.len());
        let snapshot = self.txn.snapshot_at(StartTs(self.txn.for_update_ts()), Isolation::Snapshot);
        for (key, value) in &self.rows {
            let place = place_of(key)?;
            let row = self.layout.decode_row(&place.handle, value)?;
            if let Some(copy) = self.layout.copy_of(&row, &place)? {
                check_no_twin(self.layout, &snapshot, &row, &place).await?;
                copies.push((self.layout.key_at(&copy), row, place));
            }
        }
        // Writers replace or remove a copy with its row, so one that exists is current. Skipping it avoids conflicts on
        // frequently updated rows.
        let keys: Vec<&Key> = copies.iter().map(|(key, ..)| key).collect();
        let present = snapshot.batch_get(keys).await?;
        for (_, row, place) in copies.iter().filter(|(key, ..)| !present.contains_key(key)) {
            mutation::put_copy(self.txn, self.layout, row, place)?;
        }
        Ok(())
    }

    async fn rewrite(&mut self) -> Result<(), DdlError> {
        let info = Arc::clone(&self.layout.info);
        let hidden: Vec<_> =
            info.indices.iter().filter(|index| crate::reorg::is_copy(index)).map(|index| index.id).collect();
        // Those of a try that was in vain are told again.
        drop(self.layout.take_warnings());
        for (number, (key, value)) in (self.rows_before + 1..).zip(&mut self.rows) {
            self.layout.number_row(number);
            let handle = place_of(key)?.handle;
            let row = self.layout.decode_row(&handle, value)?;
            check_changing_values(self.layout, &row).map_err(DdlError::Rejected)?;
            let completed = self.layout.complete(&row).map_err(|error| refused(error, number))?;
            let completed = completed.0.into_owned();
            let rewritten = self.layout.row_value(&completed)?;
            // Rows that clients have written since the change began have their new form already.
            if rewritten[..] != value[..] {
                self.txn.put(key.clone(), rewritten.clone())?;
            }
            *value = rewritten.into();
        }
        let told = self.layout.take_warnings().into_iter();
        self.warnings.extend(told.map(|one| JobError { code: one.code, message: one.message }));
        for id in hidden {
            self.fill_index(id, SqlMode::empty()).await?;
        }
        Ok(())
    }
}

/// A misplaced row may share a unique key with a row in the partition that it belongs to. Their copies would collide.
async fn check_no_twin(
    layout: &TableLayout,
    snapshot: &tidewater_txn::Snapshot,
    row: &[Datum],
    place: &RowPlace,
) -> Result<(), DdlError> {
    let Some(table) = layout.physical_table(row).ok().filter(|home| *home != place.table) else {
        return Ok(());
    };
    let twin = RowPlace { table, handle: place.handle.clone() };
    let mut keys = Vec::from_iter(layout.info.is_clustered().then(|| (None, layout.key_at(&twin))));
    for index in layout.info.indices.iter().filter(|index| index.unique && layout.has_entries(index)) {
        let entries = layout.entries_at(index, row, &twin)?.into_iter();
        keys.extend(entries.filter(|entry| entry.distinct).map(|entry| (Some(index), entry.key)));
    }
    let present = snapshot.batch_get(keys.iter().map(|(_, key)| key)).await?;
    match keys.iter().find(|(_, key)| present.contains_key(key)) {
        Some((index, _)) => Err(layout.duplicate(*index, row).into()),
        None => Ok(()),
    }
}

fn place_of(key: &Key) -> Result<RowPlace, DdlError> {
    let (table, handle) = physical_key::decode_row_key(key.as_bytes())
        .map_err(|error| DdlError::Corrupt { what: error.to_string() })?;
    Ok(RowPlace { table, handle })
}

/// A value that the new type does not take, as an INSERT of it would say.
fn refused(error: TableError, row: u64) -> DdlError {
    match error {
        TableError::Conversion { column, source } => DdlError::Rejected(source.to_sql_error(&column, row)),
        TableError::NullNotAllowed { .. } => reject(ErrorCode::InvalidUseOfNull, "Invalid use of NULL value"),
        error => error.into(),
    }
}

/// Refuses a row for which the expression of a chosen indexed column fails. No statement could read or delete it.
fn check_indexed(
    layout: &TableLayout,
    row: &[Datum],
    is_chosen: impl Fn(&ColumnInfo) -> bool,
) -> Result<(), DdlError> {
    let Some(generated) = layout.generated() else { return Ok(()) };
    check_indexed_values(generated, &layout.info, row, is_chosen).map_err(DdlError::Rejected)
}

fn is_part(index: &IndexInfo, column: &ColumnInfo) -> bool {
    index.columns.iter().any(|part| part.offset == column.offset)
}

fn check_nulls(
    info: &TableInfo,
    primary: bool,
    columns: &[tidewater_catalog::IndexColumn],
    row: &[Datum],
) -> Result<(), DdlError> {
    if !primary {
        return Ok(());
    }
    match columns.iter().find(|part| row[part.offset].is_null()) {
        Some(part) => {
            Err(TableError::NullNotAllowed { column: info.columns[part.offset].name.to_string() }.into())
        }
        None => Ok(()),
    }
}
