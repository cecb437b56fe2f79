//! Reads the keys and short ranges that a statement is about to need one by one, so that they share round trips.
//!
//! It keeps only what a snapshot returns, so it never changes a result. Whatever does not fit is read when it is used.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use tidewater_codec::{Key, StartTs};
use tidewater_proto::Keys;
use tidewater_types::internal::Shortcut;

use crate::bounded_reads::{KeyPages, page_bytes};
use crate::scan::Scan;
use crate::{Snapshot, Transaction, TxnError, TxnScan};

/// A range with this many keys is not kept. They share the cost of its own request.
const RANGE_KEYS_LIMIT: usize = 64;
/// The ranges of one direct read, or of concurrent requests.
const CONCURRENT_RANGES_MAX: usize = 128;
/// The memory of an entry beside its key and value.
const ENTRY_BYTES: usize = 96;

type Pairs = Vec<(Key, Bytes)>;

/// Values of one snapshot, of about [`page_bytes`] in all.
#[derive(Default)]
pub struct ReadAhead {
    ts: Option<StartTs>,
    values: HashMap<Key, Option<Bytes>>,
    ranges: HashMap<Range<Key>, Pairs>,
    bytes: usize,
    pages: KeyPages,
}

impl ReadAhead {
    /// Whether the reader of a snapshot is to read ahead.
    pub fn is_enabled(snapshot: &Snapshot) -> bool {
        snapshot.cluster().shortcuts.has(Shortcut::ReadAhead)
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        *self = Self { pages: self.pages, ..Self::default() };
    }

    /// Whether nothing more will be read.
    pub fn is_full(&self, snapshot: &Snapshot) -> bool {
        self.is_of(snapshot) && self.bytes >= page_bytes(snapshot)
    }

    /// Reads keys in their order, until it is full.
    pub async fn read_keys(&mut self, snapshot: &Snapshot, keys: &[Key]) -> Result<(), TxnError> {
        self.move_to(snapshot);
        let keys: Vec<&Key> = keys.iter().filter(|key| !self.values.contains_key(*key)).collect();
        let mut rest = &keys[..];
        while !rest.is_empty() && !self.is_full(snapshot) {
            for (value, key) in self.pages.next(snapshot, rest).await?.into_iter().zip(rest) {
                self.bytes += size(key, value.as_deref().unwrap_or_default());
                self.values.insert(Key::clone(key), value);
                rest = &rest[1..];
            }
        }
        Ok(())
    }

    /// Reads ranges in their order, until it is full. With `is_key_only`, their values become empty; otherwise they
    /// must be short, as those of index entries are.
    pub async fn read_ranges(
        &mut self,
        snapshot: &Snapshot,
        ranges: &[Range<Key>],
        is_key_only: bool,
    ) -> Result<(), TxnError> {
        self.move_to(snapshot);
        let ranges: Vec<_> = ranges.iter().filter(|range| !self.ranges.contains_key(*range)).collect();
        for ranges in ranges.chunks(CONCURRENT_RANGES_MAX) {
            if self.is_full(snapshot) {
                break;
            }
            let pages = match read_directly(snapshot, ranges, is_key_only) {
                Some(pages) => pages,
                None => {
                    let scan = |range: &&Range<Key>| {
                        let mut scan = snapshot.scan(Range::clone(range)).expecting(RANGE_KEYS_LIMIT as u32);
                        scan.key_only = is_key_only;
                        scan.collect(RANGE_KEYS_LIMIT)
                    };
                    try_join_all(Vec::from_iter(ranges.iter().map(scan))).await?
                }
            };
            for (range, pairs) in ranges.iter().zip(pages) {
                if pairs.len() < RANGE_KEYS_LIMIT && !self.is_full(snapshot) {
                    self.bytes += size(&range.start, range.end.as_bytes());
                    self.bytes += pairs.iter().map(|(key, value)| size(key, value)).sum::<usize>();
                    self.ranges.insert(Range::clone(range), pairs);
                }
            }
        }
        Ok(())
    }

    /// The value of a key in the snapshot, if that key was read.
    pub fn value(&self, snapshot: &Snapshot, key: &Key) -> Option<&Option<Bytes>> {
        self.values.get(key).filter(|_| self.is_of(snapshot))
    }

    /// All pairs of a range in the snapshot, if that range was read.
    pub fn pairs(&self, snapshot: &Snapshot, range: &Range<Key>) -> Option<&[(Key, Bytes)]> {
        self.ranges.get(range).filter(|_| self.is_of(snapshot)).map(Vec::as_slice)
    }

    /// Like [`Transaction::scan_over`], without a request if the range was read.
    pub fn scan<'t>(&self, txn: &'t Transaction, snapshot: &Snapshot, range: Range<Key>) -> TxnScan<'t> {
        match self.pairs(snapshot, &range) {
            Some(pairs) => TxnScan::over(txn, Scan::of_pairs(snapshot.clone(), pairs.to_vec()), &range),
            None => txn.scan_over(snapshot, range),
        }
    }

    fn is_of(&self, snapshot: &Snapshot) -> bool {
        self.ts == Some(snapshot.ts())
    }

    fn move_to(&mut self, snapshot: &Snapshot) {
        if !self.is_of(snapshot) {
            self.clear();
            self.ts = Some(snapshot.ts());
        }
    }
}

/// The first [`RANGE_KEYS_LIMIT`] pairs of each range, from a store in this process.
fn read_directly(snapshot: &Snapshot, ranges: &[&Range<Key>], is_key_only: bool) -> Option<Vec<Pairs>> {
    let parts: Vec<_> =
        ranges.iter().map(|range| Keys::Ascending(range.start.as_bytes(), range.end.as_bytes())).collect();
    let (mut pages, mut first) = (vec![Pairs::new(); parts.len()], 0);
    // A visitor can only end the whole read, so a long range is followed by another read.
    while first < parts.len() {
        let mut next = parts.len();
        snapshot.try_read(&parts[first..], &mut |position, key, value| {
            let page = &mut pages[first + position];
            page.push((
                Key::new(key),
                if is_key_only { Bytes::new() } else { Bytes::copy_from_slice(value) },
            ));
            if page.len() == RANGE_KEYS_LIMIT {
                next = first + position + 1;
            }
            page.len() < RANGE_KEYS_LIMIT
        })?;
        first = next;
    }
    Some(pages)
}

fn size(key: &Key, value: &[u8]) -> usize {
    ENTRY_BYTES + key.as_bytes().len() + value.len()
}
