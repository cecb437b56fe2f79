//! Rows that are there already: for INSERT IGNORE, REPLACE and ON DUPLICATE KEY UPDATE, which must look.

mod contended;
mod kept;
mod stored_values;

use bytes::Bytes;
use tidewater_catalog::IndexInfo;
use tidewater_codec::{ColumnId, Key, RowPlace, index_value, physical_key};
use tidewater_table::{NewPlace, TableError, TableLayout, mutation};
use tidewater_txn::internal::{is_untouched, release_vacant, uses_range_locks};
use tidewater_txn::{LockOptions, LockWait, Snapshot};
use tidewater_types::{Datum, FieldType, TypeCode};

pub(crate) use self::contended::NewRows;
pub(crate) use self::kept::KeptDuplicates;
use self::stored_values::StoredValues;
use crate::error::DmlError;
use crate::transaction::{WriteTransaction, is_row_key};
use crate::writer::is_unproven;

/// Locks return the rows of a batch only if their types limit them to this size.
const LOCKED_ROW_BYTES_MAX: usize = 16 << 20;

/// What is stored under keys, as the transaction sees (and in a pessimistic one: has locked) it.
#[derive(Default)]
pub(crate) struct Existing {
    known: StoredValues,
    /// The rows of unique entries, if those are only read.
    unlocked: StoredValues,
    /// The statement leaves existing rows as they are, so shared locks on them suffice.
    pub(crate) only_reads: bool,
    /// The columns whose large values are not read.
    pub(crate) omitted: Vec<ColumnId>,
    /// The keys that were locked in case a row takes them.
    reserved: Vec<Key>,
}

/// A row that stands in the way of another.
pub(crate) struct Conflict {
    pub(crate) place: RowPlace,
    pub(crate) row: Vec<Datum>,
    /// The row key or unique entry that both rows have.
    pub(crate) key: Key,
    /// The name of the key, for messages: `None` is the primary key.
    pub(crate) index: Option<IndexInfo>,
}

impl Existing {
    /// For a statement that leaves existing rows as they are.
    pub(crate) fn read_only() -> Self {
        Self { only_reads: true, ..Self::default() }
    }

    /// Locks many keys at once, and reads as many as fit in a page. They are in the order in which they will be used.
    pub(crate) async fn fetch(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        keys: Vec<Key>,
    ) -> Result<(), DmlError> {
        self.fetch_with(open, layout, keys, LockWait::Default).await
    }

    async fn fetch_with(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        mut keys: Vec<Key>,
        wait: LockWait,
    ) -> Result<(), DmlError> {
        keys.retain(|key| !self.known.contains(key));
        if keys.is_empty() {
            return Ok(());
        }
        if !open.is_pessimistic() {
            return self.known.expect(self.snapshot(open), keys).await;
        }
        if self.only_reads {
            let mut found = self.known.take_existing(self.snapshot(open), &mut keys).await?;
            found.sort_unstable();
            found.dedup();
            open.lock_keys_shared(found, LockOptions { wait, ..LockOptions::default() }).await?;
        }
        // A lock returns whole rows, however many they are.
        let return_values = self.only_reads || (self.omitted.is_empty() && !may_be_large(layout, &keys));
        let to_read = if return_values { Vec::new() } else { keys.clone() };
        // Rows of one statement may have the same key.
        keys.sort_unstable();
        keys.dedup();
        if uses_range_locks(&open.txn) {
            self.reserved.extend(keys.iter().filter(|key| is_untouched(&open.txn, key)).cloned());
        }
        let options = LockOptions { wait, return_values, ..LockOptions::default() };
        let locked = open.lock_unique_keys(keys, options).await?;
        if !return_values {
            return self.known.expect(self.snapshot(open), to_read).await;
        }
        self.known.keep(open.txn.snapshot(), locked.values);
        Ok(())
    }

    /// Whether any of the keys that were fetched exists.
    pub(crate) fn has_found_any(&self) -> bool {
        self.known.has_any_value()
    }

    /// One item for each key of a new row that is known to be taken: the row key that its index entry points to, or
    /// `None` if that row needs no further read.
    pub(crate) fn stored_owners(
        &self,
        open: &WriteTransaction,
        layout: &TableLayout,
        row: &[Datum],
        place: &NewPlace,
    ) -> Result<Vec<Option<Key>>, DmlError> {
        let mut owners = Vec::new();
        for (key, index) in mutation::unique_keys(layout, row, place)? {
            match (open.own_write(&key)?, self.known.get(&key)) {
                (Some(write), _) => owners.extend(write.value.map(|_| None)),
                (None, Some(value)) if index.is_some() => {
                    owners.push(entry_place(layout, &key, &value)?.map(|place| layout.key_at(&place)));
                }
                (None, value) => owners.extend(value.map(|_| None)),
            }
        }
        Ok(owners)
    }

    /// Reads the rows of unique entries at once, as [`Self::row_of_entry`] would one by one.
    pub(crate) async fn fetch_owners(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        mut keys: Vec<Key>,
    ) -> Result<(), DmlError> {
        keys.retain(|key| !self.known.contains(key));
        match self.only_reads && !keys.is_empty() {
            true => self.unlocked.expect(self.snapshot(open), keys).await,
            false => self.fetch(open, layout, keys).await,
        }
    }

    fn snapshot(&self, open: &WriteTransaction) -> Snapshot {
        open.writer_snapshot().omitting_large_values(&self.omitted)
    }

    /// Unlocks the missing keys that no row has taken. Scans would wait for them, which they do not in InnoDB.
    pub(crate) async fn release_unused(self, open: &mut WriteTransaction) {
        if !self.reserved.is_empty() {
            release_vacant(&mut open.txn, self.reserved).await;
        }
    }

    /// The row of a unique entry. The entry's lock keeps a duplicate in place, so a row that is only read needs none.
    async fn row_of_entry(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        key: &Key,
    ) -> Result<Option<Bytes>, DmlError> {
        if self.only_reads && open.own_write(key)?.is_none() && !self.known.contains(key) {
            if self.unlocked.contains(key) || self.unlocked.read_from(self.snapshot(open), key).await? {
                return Ok(self.unlocked.get(key));
            }
            return Ok(self.snapshot(open).get(key).await?);
        }
        self.get(open, layout, key).await
    }

    /// The value of a key: what the transaction wrote, or else what is stored.
    async fn get(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        key: &Key,
    ) -> Result<Option<Bytes>, DmlError> {
        if let Some(write) = open.own_write(key)? {
            return Ok(write.value);
        }
        if !self.known.contains(key) && !self.known.read_from(self.snapshot(open), key).await? {
            self.fetch(open, layout, vec![key.clone()]).await?;
        }
        Ok(self.known.get(key))
    }

    /// The first row whose key equals one of the new row's keys.
    pub(crate) async fn conflict(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        row: &[Datum],
        place: &NewPlace,
    ) -> Result<Option<Conflict>, DmlError> {
        self.first_owner(open, layout, row, mutation::unique_keys(layout, row, place)?).await
    }

    /// The first row that has a key which an updated row takes anew.
    pub(crate) async fn other_owner(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        old: (&[Datum], &RowPlace),
        new: (&[Datum], &RowPlace),
    ) -> Result<Option<Conflict>, DmlError> {
        let old_keys = mutation::unique_keys(layout, old.0, &old.1.into())?;
        let mut fresh = mutation::unique_keys(layout, new.0, &new.1.into())?;
        fresh.retain(|(key, _)| !old_keys.iter().any(|(old, _)| old == key));
        self.fetch(open, layout, fresh.iter().map(|(key, _)| key.clone()).collect()).await?;
        self.first_owner(open, layout, new.0, fresh).await
    }

    /// A duplicate that only an unfinished index sees is an error in every mode. That index may yet be rolled back, so
    /// no row may be replaced, changed or skipped because of it.
    async fn first_owner(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        row: &[Datum],
        keys: Vec<(Key, Option<&IndexInfo>)>,
    ) -> Result<Option<Conflict>, DmlError> {
        let mut unproven = None;
        for (key, index) in keys {
            let Some(owner) = self.owner(open, layout, &key, index).await? else { continue };
            if !index.is_some_and(is_unproven) {
                return Ok(Some(owner));
            }
            unproven = unproven.or(index);
        }
        unproven.map_or(Ok(None), |index| {
            Err(layout.duplicate(Some(index), &layout.complete_stored(row).0).into())
        })
    }

    /// The row that has a unique key.
    async fn owner(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        key: &Key,
        index: Option<&IndexInfo>,
    ) -> Result<Option<Conflict>, DmlError> {
        let Some(value) = self.get(open, layout, key).await? else { return Ok(None) };
        let index = index.cloned();
        let (place, stored) = match &index {
            None => {
                let (table, handle) = decode(layout, physical_key::decode_row_key(key.as_bytes()))?;
                (RowPlace { table, handle }, value)
            }
            Some(_) => {
                let Some(place) = entry_place(layout, key, &value)? else { return Ok(None) };
                let Some(stored) = self.row_of_entry(open, layout, &layout.key_at(&place)).await? else {
                    return Ok(None);
                };
                (place, stored)
            }
        };
        let row = layout.decode_row(&place.handle, &stored)?;
        Ok(Some(Conflict { place, row, key: key.clone(), index }))
    }
}

/// The row that a unique entry points to.
fn entry_place(layout: &TableLayout, key: &Key, value: &[u8]) -> Result<Option<RowPlace>, DmlError> {
    let (table, ..) = decode(layout, physical_key::decode_index_key(key.as_bytes()))?;
    let value = decode(layout, index_value::decode(value))?;
    let table = value.row_table(table);
    Ok(value.handle.map(|handle| RowPlace { table, handle }))
}

/// Whether the rows among these keys can be too large to read at once.
fn may_be_large(layout: &TableLayout, keys: &[Key]) -> bool {
    let rows = keys.iter().filter(|key| is_row_key(key.as_bytes())).count();
    let columns = layout.info.columns.iter().map(|column| stored_bytes_max(&column.field_type));
    rows > 1 && columns.sum::<usize>() > LOCKED_ROW_BYTES_MAX / rows
}

fn stored_bytes_max(field_type: &FieldType) -> usize {
    match field_type.code {
        TypeCode::MediumBlob | TypeCode::LongBlob | TypeCode::Json => LOCKED_ROW_BYTES_MAX,
        TypeCode::Blob => u16::MAX.into(),
        // A character takes up to four bytes.
        _ => 4 * usize::try_from(field_type.length).unwrap_or_default().min(u16::MAX.into()),
    }
}

pub(crate) fn decode<T>(
    layout: &TableLayout,
    result: Result<T, tidewater_codec::DecodeError>,
) -> Result<T, DmlError> {
    result.map_err(|source| TableError::Corrupt { table: layout.info.name.to_string(), source }.into())
}
