//! Copies a table's rows into its next form while clients write, as InnoDB's online rebuild does.
//!
//! ```text
//!  writers   note each row that they change in the log              │ wait
//!  job       copies all rows ──> copies logged rows again, in rounds │ withdraws, then copies, the last logged rows
//! ```
//!
//! For each row the job notes where its copy is, because the new key need not follow from the old one.
//!
//! Copies are of different times, so a row may meet the outdated copy of another under a unique key. While clients
//! write, such a row is put into the log. In the end no outdated copy stands, and a duplicate is one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tidewater_catalog::{ColumnChange, Job, JobError, JobKind, TableInfo};
use tidewater_codec::{Handle, Key, PhysicalTableId, RowPlace, StartTs, TimeStamp, physical_key};
use tidewater_table::{TableLayout, change_log, mutation};
use tidewater_txn::internal::get_page;

use super::copier::Copier;
use super::numbering::{Numbering, numbering_base};
use super::{BATCH_ROWS, Batch, Rows, batches, layout, place_of, table};
use crate::error::DdlError;
use crate::worker::Ddl;

/// Rounds over the log after which writers have to wait, however long it is.
const ROUNDS_MAX: usize = 8;

/// What all batches of a job go by.
struct Rebuild {
    old: Arc<TableInfo>,
    /// The next form with the columns' present ids, by which values are found.
    planned: TableInfo,
    new: Arc<TableInfo>,
    rules: ColumnChange,
    log: PhysicalTableId,
    /// The rows that go on living.
    kept: Vec<Range<Key>>,
    /// AUTO_INCREMENT values start after this number.
    base: u64,
}

/// What is done with the rows in the log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replay {
    /// They are copied again; one whose key is taken stays in the log.
    BesideWriters,
    /// Their copies are removed, and they stay in the log.
    Withdraw,
    /// They are copied again; a key that is taken is an error.
    Last,
}

/// A row of the old form, with the number that a hidden row id or a new AUTO_INCREMENT column gets.
struct Source {
    key: Key,
    value: Bytes,
    number: u64,
}

/// Copies all rows, and those that change meanwhile until few are left.
pub(crate) async fn copy_beside_writers(ddl: &Ddl, job: &mut Job) -> Result<(), DdlError> {
    let rebuild = Rebuild::of(ddl, job)?;
    // A job that resumes in the log has copied all rows. Those of a branch sort after the log.
    if job.backfill_position.as_deref().and_then(physical_key::table_of) != Some(rebuild.log) {
        let rows = Rows { layout: layout(&rebuild.old)?, ranges: rebuild.kept.clone() };
        batches(ddl, job, rows, |batch| Box::pin(batch.copy_first(Arc::clone(&rebuild)))).await?;
    }
    let mut before = usize::MAX;
    for _ in 0..ROUNDS_MAX {
        let entries = replay(ddl, job, &rebuild, Replay::BesideWriters).await?;
        if entries < BATCH_ROWS || entries >= before {
            break;
        }
        before = entries;
    }
    Ok(())
}

/// Makes the copy equal to the table. No client writes meanwhile.
pub(crate) async fn complete_copy(ddl: &Ddl, job: &mut Job) -> Result<(), DdlError> {
    let rebuild = Rebuild::of(ddl, job)?;
    assert!(rebuild.old.writes_wait, "the log of a table that takes writes has no end");
    replay(ddl, job, &rebuild, Replay::Withdraw).await?;
    replay(ddl, job, &rebuild, Replay::Last).await.map(drop)
}

/// One round over the log. Gives the number of its entries.
async fn replay(ddl: &Ddl, job: &mut Job, rebuild: &Arc<Rebuild>, how: Replay) -> Result<usize, DdlError> {
    let range = change_log::entries(rebuild.log);
    (job.backfill_position, job.backfill_done) = (Some(range.start.clone().into_bytes()), false);
    let entries = AtomicUsize::new(0);
    batches(ddl, job, Rows { layout: layout(&rebuild.old)?, ranges: vec![range] }, |batch| {
        entries.fetch_add(batch.rows.len(), Ordering::Relaxed);
        Box::pin(batch.replay(Arc::clone(rebuild), how))
    })
    .await?;
    Ok(entries.into_inner())
}

impl Rebuild {
    fn of(ddl: &Ddl, job: &Job) -> Result<Arc<Self>, DdlError> {
        let old = table(ddl, job.table_id)?;
        let (JobKind::RebuildTable { table: planned, rules, changes }, Some(log)) =
            (job.kind.clone(), old.change_log)
        else {
            return Err(crate::error::outdated());
        };
        let mut new = TableInfo::clone(&planned);
        crate::steps::renumber_retyped(&old, &mut new);
        let kept = match (&changes[..], &old.partition) {
            ([JobKind::DropPartitions { names } | JobKind::TruncatePartitions { names }], Some(info)) => {
                let kept = info.definitions.iter().filter(|definition| !names.contains(&definition.name));
                kept.map(|definition| physical_key::row_range(definition.id)).collect()
            }
            _ => old.physical_tables().map(physical_key::row_range).collect(),
        };
        Ok(Arc::new(Self {
            old,
            planned: *planned,
            new: Arc::new(new),
            rules,
            log,
            kept,
            base: numbering_base(&job.kind),
        }))
    }
}

impl Batch<'_> {
    async fn copy_first(&mut self, rebuild: Arc<Rebuild>) -> Result<(), DdlError> {
        let numbered = (self.rows_before + 1..).zip(std::mem::take(&mut self.rows));
        let sources = numbered.map(|(number, (key, value))| Source { key, value, number }).collect();
        self.put_copies(&rebuild, &mut layout(&rebuild.new)?, sources, Replay::BesideWriters).await
    }

    /// The batch's rows are entries of the log.
    async fn replay(&mut self, rebuild: Arc<Rebuild>, how: Replay) -> Result<(), DdlError> {
        let mut new = layout(&rebuild.new)?;
        let named = self.rows.iter().map(|(_, row)| Key::new(row.to_vec()));
        let keys: BTreeSet<Key> =
            named.filter(|key| rebuild.kept.iter().any(|kept| kept.contains(key))).collect();
        let Some(numbers) = self.withdraw(&rebuild, &new, &keys).await? else { return Ok(()) };
        self.rows_counted = 0;
        if how == Replay::Withdraw {
            return Ok(());
        }
        for (entry, _) in std::mem::take(&mut self.rows) {
            self.txn.delete(entry)?;
        }
        let Some(mut values) = self.read_rows(keys.iter().collect()).await? else { return Ok(()) };
        let mut sources = Vec::new();
        for (key, number) in keys.into_iter().zip(numbers) {
            let Some(value) = values.remove(&key) else { continue };
            self.rows_counted += u64::from(number.is_none());
            sources.push(Source {
                key,
                value,
                number: number.unwrap_or(self.rows_before + self.rows_counted),
            });
        }
        self.put_copies(&rebuild, &mut new, sources, how).await
    }

    /// Reads rows that this batch has not written. Returns `None` if the batch is too large for that.
    async fn read_rows(&mut self, keys: Vec<&Key>) -> Result<Option<BTreeMap<Key, Bytes>>, DdlError> {
        let values = get_page(self.txn.snapshot(), &keys).await?;
        self.is_too_large = values.is_none();
        let found = |(key, value): (&Key, Option<Bytes>)| Some((key.clone(), value?));
        Ok(values.map(|values| keys.into_iter().zip(values).filter_map(found).collect()))
    }

    /// Removes the copies of these rows. Returns the numbers of those that the job has seen before, or `None` if the
    /// batch is too large.
    async fn withdraw(
        &mut self,
        rebuild: &Rebuild,
        new: &TableLayout,
        rows: &BTreeSet<Key>,
    ) -> Result<Option<Vec<Option<u64>>>, DdlError> {
        let keys: Vec<Key> = rows.iter().map(|row| change_log::copy_note(rebuild.log, row)).collect();
        let stored = self.txn.batch_get(keys.iter().collect::<Vec<_>>()).await?;
        let notes: Vec<_> = keys.iter().map(|key| stored.get(key).and_then(|note| read_note(note))).collect();
        let copies: Vec<&Key> = notes.iter().flatten().filter_map(|(_, copy)| copy.as_ref()).collect();
        let Some(values) = self.read_rows(copies).await? else { return Ok(None) };
        for (key, note) in keys.into_iter().zip(&notes) {
            let Some((number, Some(copy))) = note else { continue };
            let value = values
                .get(copy)
                .ok_or_else(|| DdlError::Corrupt { what: format!("copied row {copy} is missing") })?;
            let place = place_of(copy)?;
            mutation::remove(self.txn, new, &new.decode_row(&place.handle, value)?, &place)?;
            self.txn.put(key, note_of(*number, None))?;
        }
        Ok(Some(notes.into_iter().map(|note| Some(note?.0)).collect()))
    }

    async fn put_copies(
        &mut self,
        rebuild: &Rebuild,
        new: &mut TableLayout,
        sources: Vec<Source>,
        how: Replay,
    ) -> Result<(), DdlError> {
        let mut copier = Copier::new(&rebuild.old, &rebuild.planned, &rebuild.rules)?;
        let (mut rows, mut keys) = (Vec::new(), Vec::new());
        let mut decoded = Vec::with_capacity(sources.len());
        for Source { key, value, .. } in &sources {
            decoded.push(self.layout.decode_row(&place_of(key)?.handle, value)?);
        }
        if let Some(numbering) = Numbering::new(&rebuild.old, &rebuild.planned, &rebuild.rules, rebuild.base)
        {
            numbering.assign(self.txn, rebuild.log, &mut decoded).await?;
        }
        for (Source { number, .. }, row) in sources.iter().zip(decoded) {
            let row = copier.copy(self.layout, &row, number.saturating_add(rebuild.base))?;
            let place = new.place_for(&row)?;
            let unique = mutation::unique_keys(new, &row, &place)?.into_iter();
            keys.extend(unique.map(|(key, index)| (key, index, rows.len())));
            let handle = place.handle.unwrap_or(Handle::Int(*number as i64));
            rows.push((row, RowPlace { table: place.table, handle }));
        }
        let taken = self.txn.batch_get(keys.iter().map(|(key, ..)| key).collect::<Vec<_>>()).await?;
        keys.retain(|(key, ..)| taken.contains_key(key));
        if let Some((_, index, row)) = keys.first()
            && (how == Replay::Last
                || self.txn.scan(change_log::entries(rebuild.log)).collect(1).await?.is_empty())
        {
            return Err(new.duplicate(*index, &rows[*row].0).into());
        }
        let deferred: BTreeSet<usize> = keys.into_iter().map(|(.., row)| row).collect();
        for (at, (source, (row, place))) in sources.iter().zip(&rows).enumerate() {
            let copy = (!deferred.contains(&at)).then(|| new.key_at(place));
            match copy {
                Some(_) => mutation::insert(self.txn, new, row, place, mutation::Uniqueness::Checked)?,
                None => change_log::append(self.txn, rebuild.log, &source.key, StartTs(TimeStamp::new(0)))?,
            }
            self.txn.put(
                change_log::copy_note(rebuild.log, &source.key),
                note_of(source.number, copy.as_ref()),
            )?;
        }
        let warnings = copier.into_warnings().into_iter();
        self.warnings.extend(warnings.map(|one| JobError { code: one.code, message: one.message }));
        Ok(())
    }
}

/// A row's number, and the key of its copy if it has one.
fn note_of(number: u64, copy: Option<&Key>) -> Vec<u8> {
    [&number.to_be_bytes()[..], copy.map_or(&[][..], Key::as_bytes)].concat()
}

fn read_note(note: &[u8]) -> Option<(u64, Option<Key>)> {
    let (number, copy) = note.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), (!copy.is_empty()).then(|| Key::new(copy.to_vec()))))
}
