//! Feeds the change logs from the apply stream.
//!
//! HOT: a commit costs a binary search for each key. No row is decoded, and only deletions of versions read the engine.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use tidewater_codec::mvcc::WriteType;

use super::change_log::{Change, ChangeLog, Content, Pressure};
use super::{ColumnStore, ColumnarError, Layout, records};
use crate::apply::{ApplyObserver, RegionEvent};
use crate::mvcc::{WriteRef, decode_raw, split_ts, write_head};
use crate::replication::Outcome;
use crate::{Cf, Durability, IteratorOptions, Snapshot, WriteBatch, WriteOp};

/// The maximum number of row blocks in an ingested run that is logged, which covers large but scattered updates. A
/// longer run invalidates its parts.
const INGESTED_BLOCKS_MAX: usize = 4;

/// A change in progress.
pub(crate) struct Observed {
    _epoch: Arc<()>,
    /// See [`Change::write`].
    write: Option<Arc<()>>,
    logs: Vec<Arc<ChangeLog>>,
    records: WriteBatch,
}

impl ApplyObserver for ColumnStore {
    type Pending = Observed;

    fn before(&self, event: &RegionEvent<'_>) -> Option<Observed> {
        let layout = self.layout.read();
        // Even a change outside all parts holds the epoch: a build may be about to start in its range.
        let mut observed = Observed {
            _epoch: Arc::clone(&layout.epoch),
            write: None,
            logs: Vec::new(),
            records: WriteBatch::new(),
        };
        if layout.parts.is_empty() && layout.building.is_empty() {
            return Some(observed);
        }
        match event {
            RegionEvent::Write { batch, .. } => {
                let mut versions = batch.ops().iter().filter_map(|op| match op {
                    WriteOp::Put { cf: Cf::Write, key, value } => Some((&key[..], Some(&value[..]))),
                    WriteOp::Delete { cf: Cf::Write, key } => Some((&key[..], None)),
                    _ => None,
                });
                self.log_write(&layout, &mut versions, &mut observed);
                return Some(observed);
            }
            RegionEvent::Ingest { records, .. } => {
                let logs = || records.iter().flat_map(|(key, _)| layout.logs_of(key));
                if logs().nth(INGESTED_BLOCKS_MAX * self.block_rows).is_none() {
                    let mut versions = records.iter().map(|(key, record)| (key, Some(record)));
                    self.log_write(&layout, &mut versions, &mut observed);
                    drop(layout);
                    self.persist_changes(&mut observed);
                    return Some(observed);
                }
                for log in logs() {
                    observed.position_of(log);
                }
            }
            RegionEvent::DeleteRange { lower, upper, .. } | RegionEvent::Snapshot { lower, upper } => {
                let logs = layout.parts.iter().map(|part| &part.log).chain(&layout.building);
                observed
                    .logs
                    .extend(logs.filter(|log| log.lower[..] < **upper && **lower < log.upper[..]).cloned());
            }
            RegionEvent::IngestLocks { .. } | RegionEvent::ClearLocks { .. } => return None,
            RegionEvent::Split { .. } | RegionEvent::Merge { .. } | RegionEvent::Role { .. } => return None,
        }
        observed.logs.iter().for_each(|log| log.void("replaced"));
        drop(layout);
        self.persist_voiding(&observed.logs);
        Some(observed)
    }

    fn records(&self, observed: &mut Observed) -> WriteBatch {
        std::mem::take(&mut observed.records)
    }

    fn after(&self, observed: Observed, outcome: Outcome) {
        if outcome != Outcome::Visible {
            observed.logs.iter().for_each(|log| log.void("error"));
        }
    }
}

impl ColumnStore {
    /// `versions` are `write` records by their keys; `None` deletes one.
    fn log_write(
        &self,
        layout: &Layout,
        versions: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        observed: &mut Observed,
    ) {
        let mut changes = SmallVec::<[SmallVec<[Change; 1]>; 4]>::new();
        let (mut deletions, mut buffer) = (None, Vec::new());
        for (key, record) in versions {
            for log in layout.logs_of(key) {
                let at = observed.position_of(log);
                changes.resize_with(observed.logs.len(), SmallVec::new);
                match record {
                    _ if log.is_void() => {}
                    Some(value) => {
                        match self.change_of(key, value, observed.write.get_or_insert_default(), &mut buffer)
                        {
                            Ok(change) => changes[at].extend(change),
                            Err(_) => log.void("error"),
                        }
                    }
                    None => {
                        let deletions =
                            deletions.get_or_insert_with(|| Deletions::new(self.engine.snapshot()));
                        if !deletions.is_garbage(key).unwrap_or(false) {
                            log.void("replaced");
                        }
                    }
                }
            }
        }
        for (log, changes) in observed.logs.iter().zip(&changes) {
            if changes.is_empty() && !log.is_void() {
                continue;
            }
            match log.append(changes) {
                Some(sequence) => records::put_changes(&mut observed.records, log.id, sequence, changes),
                // Every batch that is not logged carries the mark, because any of them may be written first.
                None => observed.records.append(records::voiding([log.id])),
            }
        }
    }

    fn change_of(
        &self,
        versioned_key: &[u8],
        record: &[u8],
        write: &Arc<()>,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Change>, ColumnarError> {
        let record = WriteRef::parse(record)?;
        let content = match (record.write_type, record.short_value) {
            (WriteType::Lock | WriteType::Rollback, _) => return Ok(None),
            (WriteType::Delete, _) => Content::Deleted,
            (WriteType::Put, Some(row)) if self.budget.pressure() == Pressure::Low => {
                Content::Row(Bytes::copy_from_slice(row))
            }
            (WriteType::Put, _) => Content::Stored,
        };
        let (key, commit_ts) = split_ts(versioned_key)?;
        buffer.clear();
        buffer.reserve(key.len());
        decode_raw(key, buffer)?;
        Ok(Some(Change { key: buffer[..].into(), commit_ts, content, write: Arc::downgrade(write) }))
    }

    /// An ingested run has no batch for the records. A change that a crash leaves without its version is harmless,
    /// because it is read from the engine.
    fn persist_changes(&self, observed: &mut Observed) {
        let records = std::mem::take(&mut observed.records);
        if !records.is_empty() && self.engine.write(records, Durability::Sync).is_err() {
            observed.logs.iter().for_each(|log| log.void("error"));
            self.persist_voiding(&observed.logs);
        }
    }

    /// Ingestion and range deletion bypass the engine's log, so the marks must be durable first.
    fn persist_voiding(&self, logs: &[Arc<ChangeLog>]) {
        if !logs.is_empty()
            && let Err(error) =
                self.engine.write(records::voiding(logs.iter().map(|log| log.id)), Durability::Sync)
        {
            tracing::warn!(%error, "failed to mark column files as invalid; deleting them");
            for part in self.parts().iter().filter(|part| part.log.is_void()) {
                if let Err(error) = self.storage.remove(part.file.name()) {
                    tracing::error!(%error, file = part.file.name(), "failed to delete an invalid column file");
                }
            }
        }
    }
}

impl Layout {
    /// The logs that cover an engine key: that of its part, and that of the part's successor.
    fn logs_of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Arc<ChangeLog>> {
        let part = self.parts.get(self.parts.partition_point(|part| part.log.upper[..] <= *key));
        let logs = part.map(|part| &part.log).into_iter().chain(&self.building);
        logs.filter(move |log| log.lower[..] <= *key && *key < log.upper[..])
    }
}

impl Observed {
    fn position_of(&mut self, log: &Arc<ChangeLog>) -> usize {
        self.logs.iter().rposition(|known| Arc::ptr_eq(known, log)).unwrap_or_else(|| {
            self.logs.push(Arc::clone(log));
            self.logs.len() - 1
        })
    }
}

/// Distinguishes garbage collection from a replicated range deletion. Both arrive as deletions of single versions.
struct Deletions {
    snapshot: Arc<dyn Snapshot>,
    key: Vec<u8>,
    /// The newest put or delete of `key`.
    newest: Option<(Vec<u8>, WriteType)>,
}

impl Deletions {
    fn new(snapshot: Arc<dyn Snapshot>) -> Self {
        Self { snapshot, key: Vec::new(), newest: None }
    }

    /// Whether the current row is the same without this version.
    fn is_garbage(&mut self, version: &[u8]) -> Result<bool, ColumnarError> {
        let (key, _) = split_ts(version)?;
        if key != self.key {
            self.newest = self.find_newest(key)?;
            key.clone_into(&mut self.key);
        }
        Ok(match &self.newest {
            Some((newest, write_type)) if newest == version => *write_type == WriteType::Delete,
            Some((newest, _)) if newest[..] < *version => true,
            // A rollback or lock record. One that is missing may be a put of this same batch.
            _ => self.snapshot.get(Cf::Write, version)?.is_some(),
        })
    }

    fn find_newest(&self, key: &[u8]) -> Result<Option<(Vec<u8>, WriteType)>, ColumnarError> {
        let range = IteratorOptions::range(key.to_vec(), Some([key, &[0xff; 9]].concat()));
        let mut versions = self.snapshot.iterator(Cf::Write, range);
        versions.seek(key)?;
        while versions.valid() {
            if let write_type @ (WriteType::Put | WriteType::Delete) = write_head(versions.value())? {
                return Ok(Some((versions.key().to_vec(), write_type)));
            }
            versions.next()?;
        }
        Ok(None)
    }
}
