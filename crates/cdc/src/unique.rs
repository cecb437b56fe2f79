//! Orders the updates of one transaction that change unique keys.
//!
//! The store keeps only a transaction's net effect, so two rows may have swapped values. An update whose old value
//! another update takes is split into a delete, before all others, and an insert, after them.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_codec::{Key, RowPlace, feed::Change, physical_key};
use tidewater_resource::internal::memory::budget;
use tidewater_types::Datum;

use crate::sorter::Sorter;
use crate::{FeedError, Table};

pub(crate) struct UniqueUpdates {
    /// Encoded changes, with the index entries that they free.
    held: Vec<(Bytes, Vec<Key>)>,
    held_bytes: usize,
    /// Beyond this, further updates are split without checking for a conflict.
    held_bytes_max: usize,
    taken: BTreeSet<Key>,
    /// The changes in their final form, which sort as deletes, updates, inserts.
    pub ordered: Sorter,
}

impl UniqueUpdates {
    pub(crate) fn new(ordered: Sorter) -> Self {
        let held_bytes_max = budget().share(128, 2 << 20, 32 << 20) as usize;
        Self { held: Vec::new(), held_bytes: 0, held_bytes_max, taken: BTreeSet::new(), ordered }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.held_bytes + self.ordered.memory_bytes()
    }

    /// Takes an update and returns true if it changes a unique key.
    pub(crate) fn hold(
        &mut self,
        table: &Table,
        encoded: &Bytes,
        before: &[Datum],
        after: &[Datum],
    ) -> Result<bool, FeedError> {
        let (mut freed, mut taken) = (Vec::new(), Vec::new());
        for index in
            table.info().public_indices().filter(|index| index.unique && table.layout.has_entries(index))
        {
            if index.multi_valued
                || index.columns.iter().any(|part| before[part.offset] != after[part.offset])
            {
                let (physical, handle) = physical_key::decode_row_key(Change::read(&mut &encoded[..])?.key)?;
                let place = RowPlace { table: physical, handle };
                for (keys, row) in [(&mut freed, before), (&mut taken, after)] {
                    keys.extend(
                        table
                            .layout
                            .stored_entries_at(index, row, &place)?
                            .into_iter()
                            .map(|entry| entry.key),
                    );
                }
            }
        }
        if freed == taken {
            return Ok(false);
        }
        if self.held_bytes > self.held_bytes_max {
            return self.split(encoded).map(|()| true);
        }
        taken.retain(|key| !freed.contains(key));
        self.held_bytes +=
            encoded.len() + freed.iter().chain(&taken).map(|key| key.as_bytes().len() + 64).sum::<usize>();
        self.taken.extend(taken);
        self.held.push((encoded.clone(), freed));
        Ok(true)
    }

    /// Moves the held updates to `ordered`, once the transaction has no further update.
    pub(crate) fn release(&mut self) -> Result<(), FeedError> {
        for (encoded, freed) in std::mem::take(&mut self.held) {
            if freed.iter().any(|key| self.taken.contains(key)) {
                self.split(&encoded)?;
            } else {
                self.ordered.push(encoded)?;
            }
        }
        self.taken.clear();
        self.held_bytes = 0;
        Ok(())
    }

    fn split(&mut self, mut encoded: &[u8]) -> Result<(), FeedError> {
        let (update, mut halves) = (Change::read(&mut encoded)?, Vec::new());
        Change { value: None, ..update }.write(&mut halves);
        Change { old_value: None, ..update }.write(&mut halves);
        self.ordered.push(halves.into())
    }
}
