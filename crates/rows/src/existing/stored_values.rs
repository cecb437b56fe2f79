//! The stored values of the keys that a batch of new rows would take. Long values are read a page ahead of their use,
//! and dropped again.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_txn::Snapshot;
use tidewater_txn::internal::{KeyPages, page_bytes};

use crate::error::DmlError;

/// Values up to this size, such as index entries, are kept for the whole batch.
const SHORT_BYTES_MAX: usize = 128;
/// More than one, because the rows of unique entries are read while a page is in use.
const KEPT_PAGES_MAX: usize = 4;

#[derive(Default)]
pub(super) struct StoredValues {
    values: BTreeMap<Key, Option<Bytes>>,
    /// The size of the long ones.
    bytes: usize,
    /// The keys that did not fit, in the order of their use.
    unread: VecDeque<Key>,
    pages: KeyPages,
}

impl StoredValues {
    pub(super) fn contains(&self, key: &Key) -> bool {
        self.values.contains_key(key)
    }

    pub(super) fn has_any_value(&self) -> bool {
        self.values.values().any(Option::is_some)
    }

    /// The value of a key that has just been read. The keys of a temporary table have none.
    pub(super) fn get(&self, key: &Key) -> Option<Bytes> {
        self.values.get(key).cloned().flatten()
    }

    /// Adds values. It may drop earlier ones.
    pub(super) fn keep(
        &mut self,
        snapshot: &Snapshot,
        values: impl IntoIterator<Item = (Key, Option<Bytes>)>,
    ) {
        let long_bytes =
            |value: &Option<Bytes>| value.as_ref().map(Bytes::len).filter(|bytes| *bytes > SHORT_BYTES_MAX);
        let mut values = values.into_iter().peekable();
        if values.peek().is_some() && self.bytes > KEPT_PAGES_MAX * page_bytes(snapshot) {
            self.values.retain(|_, value| long_bytes(value).is_none());
            self.bytes = 0;
        }
        for (key, value) in values {
            self.bytes += long_bytes(&value).unwrap_or(0);
            self.values.insert(key, value);
        }
    }

    /// Reads the first page of the keys, and remembers the others.
    pub(super) async fn expect(&mut self, snapshot: Snapshot, keys: Vec<Key>) -> Result<(), DmlError> {
        let values = self.pages.next(&snapshot, &Vec::from_iter(&keys)).await?;
        let mut keys = keys.into_iter();
        self.keep(&snapshot, values.into_iter().zip(&mut keys).map(|(value, key)| (key, value)));
        self.unread.extend(keys);
        Ok(())
    }

    /// Like [`Self::expect`] for those of the keys that exist. Removes them from the list, and returns them.
    pub(super) async fn take_existing(
        &mut self,
        snapshot: Snapshot,
        keys: &mut Vec<Key>,
    ) -> Result<Vec<Key>, DmlError> {
        let (all, mut exist) = (Vec::from_iter(&*keys), Vec::with_capacity(keys.len()));
        while let rest @ [_, ..] = &all[exist.len()..] {
            let values = self.pages.next(&snapshot, rest).await?;
            let found = rest.iter().zip(&values).filter(|(_, value)| value.is_some());
            match exist.is_empty() {
                true => self.keep(&snapshot, found.map(|(key, value)| (Key::clone(key), value.clone()))),
                false => self.unread.extend(found.map(|(key, _)| Key::clone(key))),
            }
            exist.extend(values.iter().map(Option::is_some));
        }
        let mut exist = exist.into_iter();
        Ok(keys.extract_if(.., |_| exist.next() == Some(true)).collect())
    }

    /// Reads the page that starts at an expected key. Returns false for any other key.
    pub(super) async fn read_from(&mut self, snapshot: Snapshot, key: &Key) -> Result<bool, DmlError> {
        let Some(position) = self.unread.iter().position(|unread| unread == key) else { return Ok(false) };
        let keys = self.unread.drain(..).skip(position).collect();
        self.expect(snapshot, keys).await.map(|()| true)
    }
}
