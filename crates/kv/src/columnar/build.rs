//! Writes column files from the newest committed rows. Memory is bounded by one block and the file's vector indexes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message;
use tidewater_codec::TimeStamp;
use tidewater_codec::mvcc::WriteType;
use tidewater_columnar::{FileWriter, SegmentKeys};

use super::change_log::ChangeLog;
use super::past::LatestCommits;
use super::records::{self, PartRecord};
use super::schema::Schema;
use super::vector_index::IndexWriter;
use super::{BLOCK_BYTES_MAX, ColumnStore, ColumnarError, Part, Span};
use crate::mvcc::{DataKey, WriteRef, data_range, decode_raw, large_values, split_ts};
use crate::{Cf, EngineError, EngineIterator, IteratorOptions, Snapshot};

/// A file may be this full, so that a few inserted rows do not split it.
const FILL_MAX: f64 = 1.25;
/// After this many old versions of a key, a seek passes the rest.
const OLD_VERSIONS_MAX: usize = 16;

/// Whether the rows of these parts fit into one file. This saves the scan of [`first_cut`] when few have changed.
pub(super) fn fit_one_file(store: &ColumnStore, parts: &[Arc<Part>]) -> bool {
    let fill = |part: &Arc<Part>| {
        let (rows, changes) = (part.file.rows(), part.log.count());
        // The log knows the size of a long row only after a scan has loaded it, hence the limit on the changes.
        (changes <= rows / 8)
            .then(|| store.fill(rows + changes, part.record.row_bytes as usize + part.log.bytes()))
    };
    !parts.is_empty() && parts.iter().map(fill).sum::<Option<f64>>().is_some_and(|fill| fill < FILL_MAX)
}

/// Where the first file of a range should end.
pub(super) fn first_cut(store: &ColumnStore, span: &Span) -> Result<Vec<u8>, ColumnarError> {
    let mut rows = NewestRows::new(store.engine.snapshot(), span)?;
    let (mut count, mut bytes, mut cut) = (0, 0, None);
    while let Some((key, row)) = rows.next()? {
        let fill = store.fill(count, bytes);
        if fill >= 1.0 {
            let cut = cut.get_or_insert_with(|| key.to_vec());
            if fill >= FILL_MAX {
                return Ok(std::mem::take(cut));
            }
        }
        (count, bytes) = (count + 1, bytes + key.len() + row.len());
    }
    Ok(span.end.clone())
}

/// Builds the file for a log. All changes that began before the log was registered have finished.
pub(super) fn build(
    store: &ColumnStore,
    schema: &Schema,
    log: &Arc<ChangeLog>,
) -> Result<Part, ColumnarError> {
    let (span, table_id) = (&log.span, schema.table_id());
    let mut rows = NewestRows::new(store.engine.snapshot(), span)?;
    rows.latest = Some(LatestCommits::default());
    let name = records::file_name(table_id, log.id);
    let mut writer = FileWriter::create(&*store.storage, &name, &span.start, schema.names.clone())?;
    let (all, mut row_bytes) = ((0..schema.names.len()).collect::<Vec<_>>(), 0);
    let mut indexes = IndexWriter::new(schema)?;
    let is_cancelled = || log.is_void() || store.is_closed.load(Ordering::SeqCst);
    loop {
        if is_cancelled() {
            return Err(ColumnarError::Outdated);
        }
        let mut decoder = schema.outputs.block_decoder(&all, store.block_rows);
        let (mut keys, mut bytes) = (SegmentKeys::default(), 0);
        while keys.len() < store.block_rows
            && bytes < BLOCK_BYTES_MAX
            && let Some((key, row)) = rows.next()?
        {
            keys.push(key);
            decoder.push(key, row)?;
            bytes += key.len() + row.len();
        }
        if bytes == 0 {
            break;
        }
        let arrays = decoder.finish()?;
        writer.add_block(keys, &arrays)?;
        indexes.add_block(&arrays, &is_cancelled)?;
        row_bytes += bytes as u64;
    }
    let (newest_ts, fingerprint) = (rows.newest_ts.into_inner(), schema.fingerprint);
    let record = PartRecord { table_id, newest_ts, fingerprint, row_bytes, start: span.start.clone() };
    indexes.finish(&mut writer)?;
    rows.latest.map_or(Ok(()), |latest| latest.attach_to(&mut writer))?;
    writer.finish(&span.end, &record.encode_to_vec())?;
    let file = store.open_file(log.id, &record)?;
    Ok(Part::new(store, record, file, Arc::clone(log)))
}

type KeyAndRow<'a> = (&'a [u8], &'a [u8]);

/// The newest committed row of each key. Unlike a scanner, it finds the timestamp from which its result is valid, and
/// keeps long rows out of the engine's cache.
struct NewestRows {
    snapshot: Arc<dyn Snapshot>,
    writes: Box<dyn EngineIterator>,
    values: Box<dyn EngineIterator>,
    /// The last data key whose newest put or delete was seen.
    settled: Vec<u8>,
    key: Vec<u8>,
    row: Vec<u8>,
    newest_ts: TimeStamp,
    latest: Option<LatestCommits>,
    /// The versions of `settled` that have been passed.
    old_versions: usize,
}

impl NewestRows {
    fn new(snapshot: Arc<dyn Snapshot>, span: &Span) -> Result<Self, EngineError> {
        let (lower, upper) = data_range(&span.start, &span.end);
        let options =
            IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower.clone(), Some(upper)) };
        let [mut writes, values] = [Cf::Write, Cf::Default].map(|cf| snapshot.iterator(cf, options.clone()));
        writes.seek(&lower)?;
        let (settled, key, row) = Default::default();
        Ok(Self {
            snapshot,
            writes,
            values,
            settled,
            key,
            row,
            newest_ts: TimeStamp::ZERO,
            latest: None,
            old_versions: 0,
        })
    }

    fn next(&mut self) -> Result<Option<KeyAndRow<'_>>, ColumnarError> {
        while self.writes.valid() {
            let is_row = self.take_version()?;
            if self.old_versions < OLD_VERSIONS_MAX {
                self.writes.next()?;
            } else {
                self.old_versions = 0;
                self.writes.seek(&[&self.settled[..], &[0xff; 9]].concat())?;
            }
            if is_row {
                return Ok(Some((&self.key, &self.row)));
            }
        }
        Ok(None)
    }

    /// Returns whether the version under the cursor is the row of its key.
    fn take_version(&mut self) -> Result<bool, ColumnarError> {
        let (key, commit_ts) = split_ts(self.writes.key())?;
        if key == self.settled {
            self.old_versions += 1;
            return Ok(false);
        }
        let write = WriteRef::parse(self.writes.value())?;
        if matches!(write.write_type, WriteType::Lock | WriteType::Rollback) {
            return Ok(false);
        }
        key.clone_into(&mut self.settled);
        (self.newest_ts, self.old_versions) = (self.newest_ts.max(commit_ts), 0);
        self.key.clear();
        decode_raw(key, &mut self.key)?;
        if let Some(latest) = &mut self.latest {
            latest.add(&self.key, commit_ts);
        }
        if write.write_type == WriteType::Delete {
            return Ok(false);
        }
        if let Some(row) = write.short_value {
            row.clone_into(&mut self.row);
            return Ok(true);
        }
        let key = DataKey::from_engine(key);
        if move_to(&mut *self.values, &key.with_ts(write.start_ts.0))? {
            self.values.value().clone_into(&mut self.row);
        } else {
            self.row =
                large_values::load(&*self.snapshot, &key, write.start_ts, &Default::default())?.0.into();
        }
        Ok(true)
    }
}

/// Returns whether the key exists.
fn move_to(values: &mut dyn EngineIterator, key: &[u8]) -> Result<bool, EngineError> {
    let is_next = values.valid() && values.next()? && values.key() == key;
    Ok(is_next || (values.seek(key)? && values.key() == key))
}
