//! Rows into a transaction's buffer. Hot path: no name is looked up, nothing waits.

use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_codec::{Handle, Key, RowPlace};
use tidewater_txn::internal::lookup;
use tidewater_txn::{Locking, Transaction};
use tidewater_types::Datum;

use crate::error::TableError;
use crate::layout::{IndexEntry, NewPlace, TableLayout};

/// Whether a key may stand already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Uniqueness {
    /// The transaction checks that unique keys do not exist, when it locks them or at commit.
    Presume,
    /// The caller has looked: there is no row with these keys.
    Checked,
}

/// Adds a row. A duplicate within the transaction is found at once.
pub fn insert(
    txn: &mut Transaction,
    layout: &mut TableLayout,
    row: &[Datum],
    place: &RowPlace,
    uniqueness: Uniqueness,
) -> Result<(), TableError> {
    let (completed, _) = layout.complete(row)?;
    let row = completed.as_ref();
    let key = layout.key_at(place);
    let value = layout.row_value(row)?;
    if layout.needs_row_id() {
        // Nobody else has this id.
        txn.put_with(key, value, Locking::AtCommit)?;
    } else {
        if is_live(txn, &key)? {
            return Err(layout.duplicate(None, row));
        }
        put_unique(txn, key, value, uniqueness)?;
    }
    let info = layout.info.clone();
    for index in primary_first(&info).filter(|index| index.state.is_writable() && layout.has_entries(index)) {
        for entry in layout.entries_at(index, row, place)? {
            put_entry(txn, layout, index, entry, row, uniqueness)?;
        }
    }
    log_change(txn, layout, place)?;
    put_copy(txn, layout, row, place)
}

/// Removes a row and its entries.
pub fn remove(
    txn: &mut Transaction,
    layout: &TableLayout,
    row: &[Datum],
    place: &RowPlace,
) -> Result<(), TableError> {
    let (completed, refused) = layout.complete_stored(row);
    let row = completed.as_ref();
    txn.delete(layout.key_at(place))?;
    for index in
        layout.info.indices.iter().filter(|index| index.state.is_deletable() && layout.has_entries(index))
    {
        if is_on_any(index, &refused) {
            continue;
        }
        for entry in layout.stored_entries_at(index, row, place)? {
            delete_entry(txn, entry)?;
        }
    }
    log_change(txn, layout, place)?;
    remove_copy(txn, layout, row, place)
}

/// Replaces a row, whose place may change with it.
pub fn update(
    txn: &mut Transaction,
    layout: &mut TableLayout,
    old: (&[Datum], &RowPlace),
    new: (&[Datum], &RowPlace),
    uniqueness: Uniqueness,
) -> Result<(), TableError> {
    let (old_row, old_place) = old;
    let (new_row, new_place) = new;
    let (old_completed, old_refused) = layout.complete_stored(old_row);
    let old_row = old_completed.as_ref();
    let (new_completed, new_refused) = layout.complete(new_row)?;
    let new_row = new_completed.as_ref();
    let moves = old_place != new_place;
    let new_key = layout.key_at(new_place);
    let value = layout.row_value(new_row)?;
    if moves {
        if is_live(txn, &new_key)? {
            return Err(layout.duplicate(None, new_row));
        }
        txn.delete(layout.key_at(old_place))?;
        put_unique(txn, new_key, value, uniqueness)?;
    } else {
        txn.put(new_key, value)?;
    }
    let info = layout.info.clone();
    for index in primary_first(&info).filter(|index| index.state.is_deletable() && layout.has_entries(index))
    {
        let stood = !is_on_any(index, &old_refused);
        if !moves
            && stood
            && !is_on_any(index, &new_refused)
            && !layout.changes_entry(index, old_row, new_row)
        {
            continue;
        }
        let old = stood.then(|| layout.stored_entries_at(index, old_row, old_place)).transpose()?;
        let new =
            index.state.is_writable().then(|| layout.entries_at(index, new_row, new_place)).transpose()?;
        let mut old = old.unwrap_or_default().into_iter().peekable();
        for new in new.unwrap_or_default() {
            while let Some(gone) = old.next_if(|old| old.key < new.key) {
                delete_entry(txn, gone)?;
            }
            match old.next_if(|old| old.key == new.key) {
                None => put_entry(txn, layout, index, new, new_row, uniqueness)?,
                Some(old) if old.value == new.value => {}
                // The same key for a row that moved, or with other restored values.
                Some(_) => txn.put_with(
                    new.key,
                    new.value,
                    if new.distinct { Locking::WithStatement } else { Locking::Guarded },
                )?,
            }
        }
        old.try_for_each(|gone| delete_entry(txn, gone))?;
    }
    log_change(txn, layout, old_place)?;
    log_change(txn, layout, new_place)?;
    remove_copy(txn, layout, old_row, old_place)?;
    put_copy(txn, layout, new_row, new_place)
}

fn log_change(txn: &mut Transaction, layout: &TableLayout, place: &RowPlace) -> Result<(), TableError> {
    let Some(log) = layout.info.change_log else { return Ok(()) };
    let by = txn.start_ts();
    Ok(crate::change_log::append(txn, log, &layout.key_at(place), by)?)
}

/// Writes the copy of a row that is being moved to another partition, with its entries. Nobody reads it yet, and that
/// no other row has its keys was seen to where the row is read.
pub fn put_copy(
    txn: &mut Transaction,
    layout: &mut TableLayout,
    row: &[Datum],
    place: &RowPlace,
) -> Result<(), TableError> {
    if !layout.writes_copies() {
        return Ok(());
    }
    let Some(copy) = layout.copy_of(row, place)? else { return Ok(()) };
    let value = layout.row_value(row)?;
    txn.put(layout.key_at(&copy), value)?;
    for index in
        layout.info.indices.iter().filter(|index| index.state.is_writable() && layout.has_entries(index))
    {
        for entry in layout.entries_at(index, row, &copy)? {
            txn.put_with(entry.key, entry.value, Locking::Guarded)?;
        }
    }
    Ok(())
}

/// Removes the copy of a row that is being moved to another partition.
fn remove_copy(
    txn: &mut Transaction,
    layout: &TableLayout,
    row: &[Datum],
    place: &RowPlace,
) -> Result<(), TableError> {
    let copy = match layout.copy_of(row, place) {
        // There is none of a row that cannot go there.
        Ok(None) | Err(TableError::NoPartition { .. }) => return Ok(()),
        copy => copy?,
    };
    let Some(copy) = copy else { return Ok(()) };
    txn.delete(layout.key_at(&copy))?;
    for index in layout.info.indices.iter().filter(|index| layout.has_entries(index)) {
        for entry in layout.entries_at(index, row, &copy)? {
            txn.delete_with(entry.key, Locking::Guarded)?;
        }
    }
    Ok(())
}

/// The keys that must not exist for a row to be added: its own (unless ids are hidden) and those of unique indexes,
/// each with its index (`None` is the primary key that is the handle). They are in the order in which InnoDB checks
/// them.
pub fn unique_keys<'t>(
    layout: &'t TableLayout,
    row: &[Datum],
    place: &NewPlace,
) -> Result<Vec<(Key, Option<&'t IndexInfo>)>, TableError> {
    let mut keys = Vec::new();
    // Entries of distinct keys do not have the handle in their keys: any will do.
    let has_handle = place.handle.is_some();
    let place = RowPlace { table: place.table, handle: place.handle.clone().unwrap_or(Handle::Int(0)) };
    if has_handle && !layout.needs_row_id() {
        keys.push((layout.key_at(&place), None));
    }
    let (completed, refused) = layout.complete_stored(row);
    for index in primary_first(&layout.info) {
        if !index.unique
            || !index.state.is_writable()
            || !layout.has_entries(index)
            || is_on_any(index, &refused)
        {
            continue;
        }
        let entries = layout.stored_entries_at(index, &completed, &place)?;
        keys.extend(entries.into_iter().filter(|entry| entry.distinct).map(|entry| (entry.key, Some(index))));
    }
    Ok(keys)
}

/// The indexes in the order in which InnoDB looks for duplicates. A primary key may have been added last.
fn primary_first(info: &TableInfo) -> impl Iterator<Item = &IndexInfo> {
    let all = info.indices.iter();
    all.clone().filter(|index| index.primary).chain(all.filter(|index| !index.primary))
}

fn put_unique(
    txn: &mut Transaction,
    key: Key,
    value: Vec<u8>,
    uniqueness: Uniqueness,
) -> Result<(), TableError> {
    match uniqueness {
        Uniqueness::Presume => txn.insert(key, value)?,
        Uniqueness::Checked => txn.put(key, value)?,
    }
    Ok(())
}

fn put_entry(
    txn: &mut Transaction,
    layout: &TableLayout,
    index: &IndexInfo,
    entry: IndexEntry,
    row: &[Datum],
    uniqueness: Uniqueness,
) -> Result<(), TableError> {
    if !entry.distinct {
        txn.put_with(entry.key, entry.value, Locking::Guarded)?;
        return Ok(());
    }
    if is_live(txn, &entry.key)? {
        return Err(layout.duplicate(Some(index), row));
    }
    put_unique(txn, entry.key, entry.value, uniqueness)
}

fn delete_entry(txn: &mut Transaction, entry: IndexEntry) -> Result<(), TableError> {
    let locking = if entry.distinct { Locking::WithStatement } else { Locking::Guarded };
    txn.delete_with(entry.key, locking)?;
    Ok(())
}

/// Whether the transaction itself has put something there.
fn is_live(txn: &Transaction, key: &Key) -> Result<bool, TableError> {
    Ok(lookup(txn.buffer(), key.as_bytes())?.is_some_and(|write| write.value.is_some()))
}

fn is_on_any(index: &IndexInfo, offsets: &[usize]) -> bool {
    !offsets.is_empty() && index.columns.iter().any(|part| offsets.contains(&part.offset))
}
