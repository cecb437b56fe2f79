//! The readers' side of a part: all versions since its file was built, located in the file and decoded.
//!
//! Rows are only appended, so a column is decoded once and a query pays only for the changes since the previous one.
//! A separate index in key order says which version a timestamp sees and which row of the file that replaces.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_chunk::concat_arrays;
use tidewater_codec::TimeStamp;
use tidewater_columnar::{Column, ColumnFile, ColumnName};

use super::change_log::ChangeLog;
use super::warm_start::SavedVersion;
use super::{BLOCK_BYTES_MAX, ColumnarError};
use crate::coprocessor::Outputs;

/// The columns of the last block are copied whenever it has grown, so blocks are short.
const BLOCK_ROWS_MAX: usize = 1024;

pub(super) struct Delta {
    /// Ordered by key, then by timestamp, then by arrival.
    versions: Arc<Vec<Version>>,
    blocks: Vec<Block>,
    pub(super) block_rows: usize,
}

#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) key: Arc<[u8]>,
    commit_ts: TimeStamp,
    /// The first row of the file whose key is not smaller.
    pub(crate) position: u32,
    /// Whether that row has this key.
    pub(crate) replaces: bool,
    /// `None` for a deletion.
    pub(crate) slot: Option<Slot>,
    pub(crate) row_bytes: u32,
}

/// The place of a row in the delta.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    pub(crate) block: u32,
    pub(crate) row: u32,
}

/// A key with its row as of a timestamp.
pub(super) type Resolved = (Arc<[u8]>, TimeStamp, Option<Bytes>);

#[derive(Default)]
struct Block {
    rows: Vec<(Arc<[u8]>, Bytes)>,
    bytes: usize,
    is_full: bool,
    /// Each covers a prefix of `rows`. It is plain until it covers a full block.
    columns: Vec<(ColumnName, Arc<Column>)>,
}

/// The delta as one scan sees it.
pub(crate) struct DeltaView {
    versions: Arc<Vec<Version>>,
    read_ts: TimeStamp,
    /// The scan's outputs for each [`Slot::block`].
    pub(crate) blocks: Vec<Arc<[Arc<Column>]>>,
}

impl Delta {
    pub(super) fn new(block_rows: usize) -> Self {
        Self { versions: Arc::default(), blocks: Vec::new(), block_rows: block_rows.min(BLOCK_ROWS_MAX) }
    }

    /// After an error the delta is incomplete.
    pub(super) fn extend(&mut self, file: &ColumnFile, changes: Vec<Resolved>) -> std::io::Result<()> {
        let (mut added, mut current) = (Vec::with_capacity(changes.len()), None);
        for (key, commit_ts, row) in changes {
            let at = file.block_of(&key);
            let (position, replaces) = match file.blocks().get(at) {
                None => (file.rows(), false),
                Some(block) if *key > *block.last_key() => (block.first_row() + block.rows(), false),
                Some(block) => {
                    let (_, keys) = match current.take().filter(|(loaded, _)| *loaded == at) {
                        Some(loaded) => current.insert(loaded),
                        None => current.insert((at, file.keys(at)?)),
                    };
                    let found = keys.find(&key);
                    (block.first_row() + found.unwrap_or_else(|| keys.seek(&key, 0)), found.is_some())
                }
            };
            added.push(self.store((key, commit_ts, row), position as u32, replaces));
        }
        self.insert(added);
        Ok(())
    }

    /// The keys of the versions at exactly this timestamp.
    pub(super) fn keys_at(&self, commit_ts: TimeStamp) -> Vec<Arc<[u8]>> {
        let versions = self.versions.iter().filter(|version| version.commit_ts == commit_ts);
        versions.map(|version| Arc::clone(&version.key)).collect()
    }

    pub(super) fn saved(&self) -> Vec<SavedVersion> {
        let saved = |version: &Version| SavedVersion {
            key: version.key.to_vec(),
            commit_ts: version.commit_ts.into_inner(),
            position: version.position,
            replaces: version.replaces,
            row: version.slot.map(|slot| self.blocks[slot.block as usize].rows[slot.row as usize].1.clone()),
        };
        self.versions.iter().map(saved).collect()
    }

    pub(super) fn restore(&mut self, saved: Vec<SavedVersion>) {
        let version = |SavedVersion { key, commit_ts, position, replaces, row }| {
            self.store((key.into(), TimeStamp::new(commit_ts), row), position, replaces)
        };
        let added = saved.into_iter().map(version).collect();
        self.insert(added);
    }

    fn store(&mut self, (key, commit_ts, row): Resolved, position: u32, replaces: bool) -> Version {
        let row_bytes = row.as_ref().map_or(0, Bytes::len) as u32;
        let slot = row.map(|row| self.push(&key, row));
        Version { key, commit_ts, position, replaces, slot, row_bytes }
    }

    fn insert(&mut self, added: Vec<Version>) {
        let versions = Arc::make_mut(&mut self.versions);
        versions.extend(added);
        // The stable sort merges two ascending runs. Positions decide most comparisons without reading the keys.
        versions.sort_by(|a, b| (a.position, &a.key, a.commit_ts).cmp(&(b.position, &b.key, b.commit_ts)));
    }

    fn push(&mut self, key: &Arc<[u8]>, row: Bytes) -> Slot {
        if self.blocks.last().is_none_or(|block| block.is_full) {
            self.blocks.push(Block::default());
        }
        let at = self.blocks.len() - 1;
        let block = &mut self.blocks[at];
        block.bytes += row.len();
        block.rows.push((Arc::clone(key), row));
        block.is_full = block.rows.len() >= self.block_rows || block.bytes >= BLOCK_BYTES_MAX;
        Slot { block: at as u32, row: block.rows.len() as u32 - 1 }
    }

    pub(super) fn view(
        &mut self,
        log: &ChangeLog,
        outputs: &Outputs,
        read_ts: TimeStamp,
    ) -> Result<DeltaView, ColumnarError> {
        let blocks =
            self.blocks.iter_mut().map(|block| block.columns(log, outputs)).collect::<Result<_, _>>()?;
        Ok(DeltaView { versions: Arc::clone(&self.versions), read_ts, blocks })
    }
}

impl Block {
    fn columns(&mut self, log: &ChangeLog, outputs: &Outputs) -> Result<Arc<[Arc<Column>]>, ColumnarError> {
        let names = outputs.names();
        let mut behind: Vec<_> =
            (0..names.len()).map(|output| (self.decoded_rows(&names[output]), output)).collect();
        behind
            .retain(|(rows, output)| *rows < self.rows.len() && !names[..*output].contains(&names[*output]));
        behind.sort_unstable();
        for group in behind.chunk_by(|a, b| a.0 == b.0) {
            let picked: Vec<_> = group.iter().map(|(_, output)| *output).collect();
            let rows = &self.rows[group[0].0..];
            let mut decoder = outputs.block_decoder(&picked, rows.len());
            rows.iter().try_for_each(|(key, row)| decoder.push(key, row))?;
            for (output, mut array) in picked.into_iter().zip(decoder.finish()?) {
                let name = &names[output];
                let old = self.position(name).map(|at| self.columns.swap_remove(at).1);
                if let Some(Column::Plain(head)) = old.as_deref() {
                    array = concat_arrays(&[head.as_ref(), array.as_ref()]);
                }
                let column = if self.is_full { Column::encode(array) } else { Column::Plain(array) };
                log.account(column.bytes(), old.map_or(0, |old| old.bytes()));
                self.columns.push((name.clone(), Arc::new(column)));
            }
        }
        let column = |name| Arc::clone(&self.columns[self.position(name).expect("a block has rows")].1);
        Ok(names.iter().map(column).collect())
    }

    fn position(&self, name: &ColumnName) -> Option<usize> {
        self.columns.iter().position(|(own, _)| own == name)
    }

    fn decoded_rows(&self, name: &ColumnName) -> usize {
        match self.position(name).map(|at| &*self.columns[at].1) {
            None => 0,
            Some(Column::Plain(array)) => array.len(),
            Some(_) => self.rows.len(),
        }
    }
}

impl DeltaView {
    /// For each key in `start..end` that has changed by the scan's timestamp, the version that it sees, in key order.
    /// Each bound comes with its [`Version::position`], which spares the search a cache miss for each key.
    pub(crate) fn visible<'a>(
        &'a self,
        start: (u32, &[u8]),
        end: (u32, &[u8]),
    ) -> impl Iterator<Item = &'a Version> + use<'a> {
        let rest = &self.versions
            [self.versions.partition_point(|version| (version.position, &*version.key) < start)..];
        let is_inside = |version: &Version| (version.position, &*version.key) < end;
        let count = match rest.first() {
            Some(first) if is_inside(first) => rest.partition_point(is_inside),
            _ => 0,
        };
        rest[..count]
            .chunk_by(|a, b| a.position == b.position && ((a.replaces && b.replaces) || a.key == b.key))
            .filter_map(|versions| versions.iter().rfind(|version| version.commit_ts <= self.read_ts))
    }
}
