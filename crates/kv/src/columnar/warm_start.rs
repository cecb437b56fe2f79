//! Carries the work that scans have done on a part across a clean shutdown.
//!
//! Loading a change costs a random read of the engine and the keys of a block, which the first query would wait for.
//! The saved state is only a cache: the change log decides which versions exist, so a stale state is harmless.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use prost::Message;
use tokio::time::{Duration, Instant};

use super::change_log::Pressure;
use super::{ColumnStore, Part, records};
use crate::{Durability, WriteBatch};

/// A shutdown saves no further parts after this long.
const SAVING_MAX: Duration = Duration::from_secs(1);
/// Limits the memory of the deltas that are saved.
const SAVED_BYTES_MAX: usize = 128 << 20;
/// Preloading lets other maintenance run after this long.
const PRELOADING_SLICE: Duration = Duration::from_millis(100);

#[derive(Clone, PartialEq, Message)]
pub(super) struct WarmState {
    /// The positions of the file's columns that scans have read.
    #[prost(uint32, repeated, tag = "1")]
    columns: Vec<u32>,
    /// In the order of the delta.
    #[prost(message, repeated, tag = "2")]
    versions: Vec<SavedVersion>,
}

/// A version of the delta with its row.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SavedVersion {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) commit_ts: u64,
    #[prost(uint32, tag = "3")]
    pub(super) position: u32,
    #[prost(bool, tag = "4")]
    pub(super) replaces: bool,
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) row: Option<Bytes>,
}

pub(super) fn save(store: &ColumnStore) {
    let (began, mut batch, mut room) = (Instant::now(), WriteBatch::new(), SAVED_BYTES_MAX);
    for part in store.parts().iter().take_while(|_| began.elapsed() < SAVING_MAX) {
        let columns = part.read_columns().map(|column| column as u32).collect();
        let mut state = WarmState { columns, versions: Vec::new() };
        if part.log.bytes() <= room {
            part.catch_up();
        }
        if let Some(rest) = room.checked_sub(part.log.bytes()) {
            (state.versions, room) = (part.delta.lock().saved(), rest);
        }
        if state != WarmState::default() && !part.log.is_void() {
            records::put_warm_state(&mut batch, part.log.id, &state);
        }
    }
    if !batch.is_empty()
        && let Err(error) = store.engine.write(batch, Durability::Sync)
    {
        tracing::warn!(%error, "failed to save the changed rows of column files; the next start will load them");
    }
}

/// Moves the changes of a recovered part into its delta, as far as they were saved.
pub(super) fn restore(part: &Part, state: WarmState) {
    state.columns.iter().for_each(|column| part.note_read(*column as usize));
    if state.versions.is_empty() || part.log.budget.pressure() > Pressure::Low {
        return;
    }
    let mut changes = part.log.take(tidewater_codec::TimeStamp::MAX);
    let mut counts = BTreeMap::<(&[u8], u64), usize>::new();
    for change in &changes {
        *counts.entry((&change.key[..], change.commit_ts.into_inner())).or_default() += 1;
    }
    // Late commits and versions that were written twice depend on what else the engine holds.
    let mut versions = state.versions;
    versions.retain(|version| {
        version.commit_ts > part.record.newest_ts
            && counts.get(&(&version.key[..], version.commit_ts)) == Some(&1)
    });
    changes.retain(|change| {
        let wanted = (&change.key[..], change.commit_ts.into_inner());
        versions.binary_search_by(|version| (&version.key[..], version.commit_ts).cmp(&wanted)).is_err()
    });
    part.log.put_back(changes);
    part.log.account(versions.iter().flat_map(|version| &version.row).map(Bytes::len).sum(), 0);
    part.delta.lock().restore(versions);
}

/// The columns that were in use before the restart and are still to be loaded.
pub(super) struct Preload {
    /// The cheapest come last and are loaded first, since a query on numbers loses the most time to a cold cache.
    columns: Vec<(Weak<Part>, usize)>,
    /// The cache's number of lookups if no scan has used it since the last step.
    lookups: u64,
}

impl Preload {
    pub(super) fn new(store: &ColumnStore) -> Self {
        let parts = store.parts();
        let mut columns =
            Vec::from_iter(parts.iter().flat_map(|part| part.read_columns().map(move |at| (part, at))));
        columns.sort_by_key(|(part, at)| {
            Reverse(part.file.blocks().first().map(|block| block.zone(*at).text_bytes / block.rows().max(1)))
        });
        let columns = columns.into_iter().map(|(part, at)| (Arc::downgrade(part), at)).collect();
        Self { columns, lookups: lookups(store) }
    }

    /// Loads columns until half of the cache is used, and returns whether to continue at once. It gives way to scans,
    /// which need the cores and load their own columns.
    pub(super) fn step(&mut self, store: &ColumnStore) -> bool {
        let began = Instant::now();
        while began.elapsed() < PRELOADING_SLICE {
            if store.blocks.bytes() as u64 >= store.cache.capacity / 2 {
                self.columns.clear();
            }
            if std::mem::replace(&mut self.lookups, lookups(store)) != self.lookups {
                return false;
            }
            let Some((part, column)) = self.columns.pop() else { return false };
            let Some(part) = part.upgrade().filter(|part| part.log.is_current()) else { continue };
            let blocks = part.file.blocks().len();
            self.lookups += blocks as u64;
            if let Err(error) = (0..blocks).try_for_each(|block| part.file.column(block, column).map(drop)) {
                part.mark_damaged(&error);
            }
        }
        true
    }
}

fn lookups(store: &ColumnStore) -> u64 {
    store.blocks.hits() + store.blocks.misses()
}
