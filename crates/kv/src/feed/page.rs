//! Turns `write` records into one response, loading long values and previous values from the engine.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{CommitTs, Key, Pair, TimeStamp, feed::Change, mvcc::WriteType};
use tidewater_resource::internal::memory::budget;

use super::{Selection, window::PREFIX_LEN};
use crate::error::CommandError;
use crate::mvcc::{DataKey, UncachedValues, WriteRef, decode_raw, load_long_value, split_ts};
use crate::{Cf, EngineIterator, IteratorOptions, IteratorUse, Snapshot};

/// A page ends at the first key after this many records, or after [`Page::bytes_max`].
const RECORDS_MAX: usize = 200_000;
const CACHED_RECORDS_MAX: usize = 4096;

pub(super) struct Page {
    selection: Selection,
    data: Vec<u8>,
    bytes_max: usize,
    records: usize,
    last_key: Vec<u8>,
    raw_key: Vec<u8>,
    /// A cursor on the current range's snapshot, for previous values.
    versions: Option<Box<dyn EngineIterator>>,
    /// Set for a backlog or a large transaction, which would otherwise fill the block cache.
    values: Option<UncachedValues>,
}

impl Page {
    pub(super) fn new(selection: Selection, data: Vec<u8>) -> Self {
        Self {
            selection,
            data,
            bytes_max: budget().share(512, 1 << 20, 4 << 20) as usize,
            records: 0,
            last_key: Vec::new(),
            raw_key: Vec::new(),
            versions: None,
            values: None,
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.data
    }

    /// Adds sorted records. Returns the key at which the next page starts, if this one is full.
    pub(super) fn add_records(
        &mut self,
        snapshot: &Arc<dyn Snapshot>,
        records: &[Pair<'_>],
    ) -> Result<Option<Key>, CommandError> {
        self.versions = None;
        self.values = (records.len() > CACHED_RECORDS_MAX).then(|| UncachedValues::new(&**snapshot));
        records.iter().find_map(|record| self.add(&**snapshot, *record).transpose()).transpose()
    }

    /// Like [`Self::add_records`], for all records between two engine keys.
    pub(super) fn scan(
        &mut self,
        snapshot: &Arc<dyn Snapshot>,
        lower: Vec<u8>,
        upper: Vec<u8>,
    ) -> Result<Option<Key>, CommandError> {
        metrics::counter!("tidewater_kv_change_feed_scans_total").increment(1);
        self.versions = None;
        let options =
            IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower.clone(), Some(upper)) };
        self.values = Some(UncachedValues::new(&**snapshot));
        let mut records = snapshot.iterator(Cf::Write, options);
        records.seek(&lower)?;
        while records.valid() {
            if self.selection.skips(records.key()) {
                let after_indexes = Key::new(&records.key()[..PREFIX_LEN]).prefix_next();
                records.seek(after_indexes.as_bytes())?;
            } else if let Some(resume) = self.add(&**snapshot, (records.key(), records.value()))? {
                return Ok(Some(resume));
            } else {
                records.next()?;
            }
        }
        Ok(None)
    }

    fn add(
        &mut self,
        snapshot: &dyn Snapshot,
        (versioned_key, record): Pair<'_>,
    ) -> Result<Option<Key>, CommandError> {
        let (key, commit_ts) = split_ts(versioned_key)?;
        if key != self.last_key {
            if self.data.len() >= self.bytes_max || self.records >= RECORDS_MAX {
                return Ok(Some(DataKey::from_engine(key).raw()));
            }
            key.clone_into(&mut self.last_key);
        }
        self.records += 1;
        if !self.selection.covers(commit_ts) {
            return Ok(None);
        }
        let write = WriteRef::parse(record)?;
        if matches!(write.write_type, WriteType::Lock | WriteType::Rollback) {
            return Ok(None);
        }
        let key = DataKey::from_engine(key);
        let value = value_of(&mut self.values, snapshot, &key, write)?;
        let old_value =
            if self.selection.row_images { self.value_at(snapshot, &key, commit_ts.prev())? } else { None };
        self.raw_key.clear();
        decode_raw(key.as_bytes(), &mut self.raw_key)?;
        let (value, old_value) = (value.as_deref(), old_value.as_deref());
        Change {
            commit_ts: CommitTs(commit_ts),
            start_ts: write.start_ts,
            key: &self.raw_key,
            value,
            old_value,
        }
        .write(&mut self.data);
        Ok(None)
    }

    fn value_at(
        &mut self,
        snapshot: &dyn Snapshot,
        key: &DataKey,
        ts: TimeStamp,
    ) -> Result<Option<Bytes>, CommandError> {
        let options =
            IteratorOptions { usage: IteratorUse::Versions, fill_cache: true, ..Default::default() };
        let versions = self.versions.get_or_insert_with(|| snapshot.iterator(Cf::Write, options));
        versions.seek(&key.with_ts(ts))?;
        while versions.valid() && versions.key().starts_with(key.as_bytes()) {
            let write = WriteRef::parse(versions.value())?;
            if matches!(write.write_type, WriteType::Put | WriteType::Delete) {
                return value_of(&mut self.values, snapshot, key, write);
            }
            versions.next()?;
        }
        Ok(None)
    }
}

fn value_of(
    values: &mut Option<UncachedValues>,
    snapshot: &dyn Snapshot,
    key: &DataKey,
    write: WriteRef<'_>,
) -> Result<Option<Bytes>, CommandError> {
    Ok(match (write.write_type, write.short_value, values) {
        (WriteType::Put, Some(value), _) => Some(Bytes::copy_from_slice(value)),
        (WriteType::Put, None, Some(values)) => {
            Some(values.load(snapshot, key, write.start_ts, &Default::default())?)
        }
        (WriteType::Put, None, None) => Some(load_long_value(snapshot, key, write.start_ts)?),
        _ => None,
    })
}
