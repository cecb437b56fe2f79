//! A column file together with the changes since it was built.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_columnar::ColumnFile;

use super::change_log::{CHANGE_BYTES, Change, ChangeLog, Content, Pressure};
use super::delta::{Delta, DeltaView, Resolved};
use super::past::{self, PastDeltas, PastId};
use super::records::PartRecord;
use super::vector_index::PartIndexes;
use super::{ColumnStore, ColumnarError, is_held};
use crate::coprocessor::Outputs;
use crate::mvcc::{DataKey, IsolationLevel, PassableLocks, PointGetter};
use crate::{Cf, Engine, Snapshot};

pub(crate) struct Part {
    pub(crate) file: ColumnFile,
    pub(crate) vector_indexes: PartIndexes,
    pub(super) record: PartRecord,
    pub(super) log: Arc<ChangeLog>,
    /// Set by scans and cleared by maintenance.
    pub(super) was_read: AtomicBool,
    engine: Weak<dyn Engine>,
    pub(super) delta: Mutex<Delta>,
    past: Mutex<PastDeltas>,
    /// For each column of the file, whether a scan has asked for it.
    columns_read: Vec<AtomicBool>,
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
        let columns_read = file.column_names().iter().map(|_| AtomicBool::new(false)).collect();
        let (was_read, past) = Default::default();
        Self { file, vector_indexes, record, log, was_read, engine, delta, past, columns_read }
    }

    /// What a scan must apply to the file. The caller has taken its snapshot, and checks the locks in it.
    pub(crate) fn delta(&self, outputs: &Outputs, read_ts: TimeStamp) -> Result<DeltaView, ColumnarError> {
        self.was_read.store(true, Ordering::Relaxed);
        if self.log.budget.pressure() == Pressure::Exhausted && self.log.count() > 0 {
            return Err(ColumnarError::DeltaFull);
        }
        let mut delta = self.delta.lock();
        self.absorb(&mut delta, read_ts)?;
        let file_ts = TimeStamp::new(self.record.newest_ts);
        if read_ts >= file_ts {
            return delta.view(&self.log, outputs, read_ts);
        }
        let (late, mut undo) = (delta.keys_at(file_ts), Delta::new(delta.block_rows));
        drop(delta);
        let id = PastId { read_ts, late_commits: late.len() };
        self.past.lock().view(id, &self.log, outputs, |account| {
            let rows = self.past_rows(late, read_ts, account)?;
            undo.extend(&self.file, rows).inspect_err(|error| self.mark_damaged(error))?;
            Ok(undo)
        })
    }

    /// Has a column of the file preloaded after a restart.
    pub(crate) fn note_read(&self, column: usize) {
        if let Some(is_read) = self.columns_read.get(column) {
            is_read.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn read_columns(&self) -> impl Iterator<Item = usize> {
        (0..self.columns_read.len()).filter(|column| self.columns_read[*column].load(Ordering::Relaxed))
    }

    /// Frees the deltas of old snapshots that are no longer read, or all of them if memory is short.
    pub(super) fn expire_past(&self) {
        match self.past.try_lock() {
            Some(mut past) if self.log.budget.pressure() > Pressure::Low => *past = PastDeltas::default(),
            Some(mut past) => past.expire(),
            None => {}
        }
    }

    /// Does ahead of time what the next scan would have to.
    pub(super) fn catch_up(&self) {
        if let Err(error) = self.absorb(&mut self.delta.lock(), TimeStamp::MAX) {
            tracing::debug!(%error, file = self.file.name(), "failed to load changed rows");
        }
    }

    /// Has the part rebuilt after its file could not be read, unless it has been replaced or the error is temporary.
    pub(crate) fn mark_damaged(&self, error: &std::io::Error) {
        if self.log.is_current() && error.kind() != std::io::ErrorKind::ResourceBusy {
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
        delta.extend(&self.file, resolved).inspect_err(|error| {
            self.mark_damaged(error);
            // The changes are lost even if the file is intact.
            self.log.void("error");
        })?;
        result
    }

    /// The rows that may differ between the file and an older snapshot. `keys` are those of late commits.
    fn past_rows(
        &self,
        mut keys: Vec<Arc<[u8]>>,
        read_ts: TimeStamp,
        account: &ChangeLog,
    ) -> Result<Vec<Resolved>, ColumnarError> {
        let newer = past::keys_after(&self.file, read_ts).inspect_err(|error| self.mark_damaged(error))?;
        keys.extend(newer.ok_or(ColumnarError::Outdated)?);
        keys.sort_unstable();
        keys.dedup();
        if keys.len() > past::keys_max(self.file.rows()) {
            return Err(ColumnarError::Outdated);
        }
        let snapshot = self.snapshot()?;
        let resolve = |key: Arc<[u8]>| {
            if self.log.budget.pressure() > Pressure::Low {
                return Err(ColumnarError::DeltaFull);
            }
            let row = self.read_row(&snapshot, &key, read_ts)?;
            account.account(CHANGE_BYTES + key.len() + row.as_ref().map_or(0, Bytes::len), 0);
            Ok((key, read_ts, row))
        };
        keys.into_iter().map(resolve).collect()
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
        let snapshot = self.snapshot()?;
        if is_being_written
            && snapshot.get(Cf::Write, &DataKey::from_raw(&key).with_ts(change.commit_ts))?.is_none()
        {
            return Ok(None);
        }
        // A version that GC has removed reads as a deletion. Either it was one, or a later change supersedes it.
        let row = self.read_row(&snapshot, &key, ts)?;
        self.log.account(row.as_ref().map_or(0, Bytes::len), 0);
        Ok(Some((key, ts, row)))
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, ColumnarError> {
        Ok(self.engine.upgrade().ok_or(ColumnarError::Outdated)?.snapshot())
    }

    fn read_row(
        &self,
        snapshot: &Arc<dyn Snapshot>,
        key: &[u8],
        ts: TimeStamp,
    ) -> Result<Option<Bytes>, ColumnarError> {
        let none = PassableLocks::default();
        let row = PointGetter::new(snapshot, ts, IsolationLevel::ReadCommitted, &none, true).get(key)?;
        // Otherwise the range may have been deleted before the row was read.
        if !self.log.is_current() {
            return Err(ColumnarError::Outdated);
        }
        Ok(row)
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
