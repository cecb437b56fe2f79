//! A column file together with the changes since it was built.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_columnar::ColumnFile;

use super::change_log::{Change, ChangeLog, Content, Pressure};
use super::delta::{Delta, DeltaView, Resolved};
use super::records::PartRecord;
use super::vector_index::PartIndexes;
use super::{ColumnStore, ColumnarError, is_held};
use crate::coprocessor::Outputs;
use crate::mvcc::{DataKey, IsolationLevel, PassableLocks, PointGetter};
use crate::{Cf, Engine};

pub(crate) struct Part {
    pub(crate) file: ColumnFile,
    pub(crate) vector_indexes: PartIndexes,
    pub(super) record: PartRecord,
    pub(super) log: Arc<ChangeLog>,
    /// Set by scans and cleared by maintenance.
    pub(super) was_read: AtomicBool,
    engine: Weak<dyn Engine>,
    delta: Mutex<Delta>,
}

/// The parts of all tables, in key order. They do not overlap.
#[derive(Clone, Default)]
pub(crate) struct Parts(Option<Arc<[Arc<Part>]>>);

impl Part {
    pub(super) fn new(
        store: &ColumnStore,
        record: PartRecord,
        file: ColumnFile,
        log: Arc<ChangeLog>,
    ) -> Self {
        let (engine, delta) = (Arc::downgrade(&store.engine), Mutex::new(Delta::new(store.block_rows)));
        let vector_indexes = store.vector_indexes.for_part(log.id);
        Self { file, vector_indexes, record, log, was_read: AtomicBool::new(false), engine, delta }
    }

    /// What a scan must apply to the file. The caller has taken its snapshot, and checks the locks in it.
    pub(crate) fn delta(&self, outputs: &Outputs, read_ts: TimeStamp) -> Result<DeltaView, ColumnarError> {
        self.was_read.store(true, Ordering::Relaxed);
        if read_ts.into_inner() < self.record.newest_ts {
            return Err(ColumnarError::Outdated);
        }
        if self.log.budget.pressure() == Pressure::Exhausted && self.log.count() > 0 {
            return Err(ColumnarError::DeltaFull);
        }
        let mut delta = self.delta.lock();
        self.absorb(&mut delta, read_ts)?;
        delta.view(&self.log, outputs, read_ts)
    }

    /// Does ahead of time what the next scan would have to.
    pub(super) fn catch_up(&self) {
        if let Err(error) = self.absorb(&mut self.delta.lock(), TimeStamp::MAX) {
            tracing::debug!(%error, file = self.file.name(), "changed rows were not loaded");
        }
    }

    /// Has the part rebuilt after its file could not be read.
    pub(crate) fn mark_damaged(&self, error: &std::io::Error) {
        if !self.log.is_void() {
            report_damage(self.file.name(), error);
            self.log.void("error");
        }
    }

    /// Moves the pending changes of the log into the delta.
    fn absorb(&self, delta: &mut Delta, read_ts: TimeStamp) -> Result<(), ColumnarError> {
        let mut changes = self.log.take(read_ts);
        // Checked second, because voiding discards the pending changes.
        if self.log.is_void() {
            return Err(ColumnarError::Outdated);
        }
        if changes.is_empty() {
            return Ok(());
        }
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        let (mut resolved, mut left, mut result) = (Vec::with_capacity(changes.len()), Vec::new(), Ok(()));
        for change in changes {
            match result.is_ok().then(|| self.resolve(&change)) {
                Some(Ok(Some(version))) => resolved.push(version),
                Some(Ok(None)) | None => left.push(change),
                Some(Err(error)) => {
                    result = Err(error);
                    left.push(change);
                }
            }
        }
        self.log.put_back(left);
        delta.extend(&self.file, resolved).inspect_err(|error| self.mark_damaged(error))?;
        result
    }

    /// Returns `None` if the row must come from the engine, which does not have it yet.
    fn resolve(&self, change: &Change) -> Result<Option<Resolved>, ColumnarError> {
        let (key, file_ts) = (Arc::clone(&change.key), TimeStamp::new(self.record.newest_ts));
        let ts = change.commit_ts.max(file_ts);
        match &change.content {
            Content::Row(row) if ts > file_ts => return Ok(Some((key, ts, Some(row.clone())))),
            Content::Deleted if ts > file_ts => return Ok(Some((key, ts, None))),
            // A late commit supersedes the file's row, but a backdated one may not. Only the engine can tell.
            Content::Row(_) | Content::Deleted | Content::Stored => {}
        }
        if self.log.budget.pressure() >= Pressure::Critical {
            return Err(ColumnarError::DeltaFull);
        }
        let is_being_written = is_held(&change.write);
        let snapshot = self.engine.upgrade().ok_or(ColumnarError::Outdated)?.snapshot();
        if is_being_written
            && snapshot.get(Cf::Write, &DataKey::from_raw(&key).with_ts(change.commit_ts))?.is_none()
        {
            return Ok(None);
        }
        // A version that GC has removed reads as a deletion. Either it was one, or a later change supersedes it.
        let none = PassableLocks::default();
        let row = PointGetter::new(&snapshot, ts, IsolationLevel::ReadCommitted, &none, true).get(&key)?;
        // Otherwise the range may have been deleted before the row was read.
        if !self.log.is_current() {
            return Err(ColumnarError::Outdated);
        }
        self.log.account(row.as_ref().map_or(0, |row| row.len()), 0);
        Ok(Some((key, ts, row)))
    }
}

impl Parts {
    pub(super) fn new(mut parts: Vec<Arc<Part>>) -> Self {
        parts.sort_by(|a, b| a.file.start().cmp(b.file.start()));
        Self((!parts.is_empty()).then(|| parts.into()))
    }

    /// The parts that overlap a range of user keys. An empty end is unbounded.
    pub(crate) fn overlapping(&self, start: &[u8], end: &[u8]) -> &[Arc<Part>] {
        let rest = &self[self.partition_point(|part| part.file.end() <= start)..];
        &rest[..rest.partition_point(|part| end.is_empty() || part.file.start() < end)]
    }
}

impl std::ops::Deref for Parts {
    type Target = [Arc<Part>];

    fn deref(&self) -> &[Arc<Part>] {
        self.0.as_deref().unwrap_or_default()
    }
}

pub(super) fn report_damage(file: &str, error: &std::io::Error) {
    tracing::warn!(file, %error, "column file is damaged or unreadable; reading rows until it is rebuilt");
    metrics::counter!("tidewater_kv_columnar_damaged_files_total").increment(1);
}
