//! AUTO_INCREMENT values and hidden row ids, from ranges that a node takes ahead.
//!
//! The counter in storage holds the last value of the last range taken. A node that stops loses the rest of its
//! range: values are unique and grow on each node, but have gaps, as in MySQL after a crash.
//!
//! With [`IdCache::Ordered`] a node takes nothing ahead, so values rise across all nodes (`ordered`).
//!
//! Counters lie under TiDB's keys: most tables have one for both kinds. Tidewater 0.1 counted AUTO_INCREMENT by a key
//! of its own in all tables. Where that key is, it counts, too, and is moved along, so that nodes of both versions may
//! number rows side by side.

mod ordered;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_catalog::TableInfo;
use tidewater_codec::{DbId, Key, StartTs, TableId, meta_key};
use tidewater_txn::{Remedy, Transaction, TxnClient, TxnError, TxnKind, TxnOptions};

use crate::error::TableError;

/// Values of the first range a node takes; small, so that a restart leaves a small gap.
const RANGE_FIRST: u64 = 1_000;
/// Ranges double up to this.
const RANGE_MAX: u64 = 256_000;
/// A range takes at most this fraction of the values the column has left, because its unused part may be lost.
const RANGE_SHARE_DIVISOR: u64 = 1024;
/// Tries to move the counter against others who move it too.
const TRIES_MAX: usize = 64;

/// Which counter of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AutoIdKind {
    /// AUTO_INCREMENT of a table that [counts it apart](tidewater_catalog::TableInfo::counts_apart).
    AutoIncrement,
    /// AUTO_INCREMENT of a table that counts it with the hidden row ids.
    AutoIncrementWithRowIds,
    /// Hidden row ids.
    RowId,
}

const KINDS: [AutoIdKind; 3] =
    [AutoIdKind::AutoIncrement, AutoIdKind::AutoIncrementWithRowIds, AutoIdKind::RowId];

impl AutoIdKind {
    /// The counter of a table's AUTO_INCREMENT column.
    pub fn of_column(table: &TableInfo) -> AutoIdKind {
        if table.counts_apart() { AutoIdKind::AutoIncrement } else { AutoIdKind::AutoIncrementWithRowIds }
    }
}

/// How many values a node reserves ahead of their use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdCache {
    /// Ranges that grow with demand.
    Adaptive,
    /// Ranges of at most this many values.
    Fixed(u64),
    /// None: every allocation updates the stored counter.
    Ordered,
}

/// The counters of all tables, as one node knows them.
pub struct AutoIds {
    client: Arc<TxnClient>,
    tables: Mutex<HashMap<(TableId, AutoIdKind), Arc<AutoId>>>,
}

/// One counter of one table.
pub struct AutoId {
    client: Arc<TxnClient>,
    key: Key,
    /// A second counter of the same values, if an earlier version has left one.
    older_key: Option<Key>,
    range: Mutex<Range>,
    /// Held while a range is fetched, so that it is fetched once.
    refill: tokio::sync::Mutex<()>,
    /// Requests that wait for the next update of an ordered counter.
    queue: Mutex<Vec<ordered::Waiter>>,
}

/// Values `next ..= last` are ours to give.
#[derive(Debug, Clone, Copy)]
struct Range {
    next: u64,
    last: u64,
    step: u64,
    /// Whether the counter was ever read.
    known: bool,
    cache: IdCache,
    /// The largest value of the column.
    max: u64,
}

impl Range {
    const UNKNOWN: Self =
        Self { next: 1, last: 0, step: RANGE_FIRST, known: false, cache: IdCache::Adaptive, max: u64::MAX };

    /// How many values to reserve after `used`.
    fn size_after(&self, used: u64) -> u64 {
        let size = match self.cache {
            IdCache::Adaptive => self.step,
            IdCache::Fixed(size) => size,
            IdCache::Ordered => 0,
        };
        size.min(self.max.saturating_sub(used) / RANGE_SHARE_DIVISOR)
    }

    /// Skips the values up to an explicit one. Returns `false` if the stored counter may be below it.
    fn skip_to(&mut self, value: u64) -> bool {
        let is_covered = self.known && value <= self.last;
        if is_covered {
            self.next = self.next.max(value.saturating_add(1));
        }
        is_covered
    }

    /// Takes the requested values if the range holds them, and returns the first.
    fn take(&mut self, request: Request) -> Result<Option<u64>, TableError> {
        let (first, last) = request.starting_at(self.next).ok_or(TableError::AutoIncrementExhausted)?;
        Ok((self.known && last <= self.last).then(|| {
            self.next = last + 1;
            first
        }))
    }
}

/// A request for `count` values of the sequence `offset + n * increment`, none above `max`.
#[derive(Debug, Clone, Copy)]
struct Request {
    count: u64,
    increment: u64,
    offset: u64,
    max: u64,
}

impl Request {
    /// The first and last value if `from` is the smallest unused one; `None` if they do not fit the column.
    fn starting_at(self, from: u64) -> Option<(u64, u64)> {
        let first = align(from, self.increment, self.offset);
        let last = first.checked_add(self.count.saturating_sub(1).checked_mul(self.increment)?)?;
        // As in MySQL, the largest 64-bit value is never generated.
        (last <= self.max && last < u64::MAX).then_some((first, last))
    }
}

impl AutoIds {
    /// No range taken yet.
    pub fn new(client: Arc<TxnClient>) -> Self {
        Self { client, tables: Mutex::default() }
    }

    /// The counter of a table. A statement asks once, not once per row.
    pub fn counter(&self, database: DbId, table: TableId, kind: AutoIdKind) -> Arc<AutoId> {
        let mut tables = self.tables.lock();
        let counter = tables.entry((table, kind)).or_insert_with(|| {
            let (key, older_key) = keys_of(database, table, kind);
            Arc::new(AutoId {
                client: self.client.clone(),
                key,
                older_key,
                range: Mutex::new(Range::UNKNOWN),
                queue: Mutex::default(),
                refill: tokio::sync::Mutex::new(()),
            })
        });
        Arc::clone(counter)
    }

    /// A counter that begins with `first` and counts in memory alone, for a table that nobody else fills.
    pub fn unshared(&self, first: u64) -> Arc<AutoId> {
        Arc::new(AutoId {
            client: self.client.clone(),
            // All values are its own from the start: none is ever fetched.
            key: Key::new(Vec::new()),
            older_key: None,
            range: Mutex::new(Range { next: first, last: u64::MAX, known: true, ..Range::UNKNOWN }),
            queue: Mutex::default(),
            refill: tokio::sync::Mutex::new(()),
        })
    }

    /// Forgets the counters of a table that was dropped, emptied or given new numbers.
    pub fn forget(&self, table: TableId) {
        let mut tables = self.tables.lock();
        for kind in KINDS {
            tables.remove(&(table, kind));
        }
    }

    /// A counter whose range may be returned. Explicit values of a column can lie in a range of the row ids that share
    /// its counter.
    fn returnable(&self, table: TableId, kind: AutoIdKind) -> Option<Arc<AutoId>> {
        let tables = self.tables.lock();
        let is_shared =
            kind == AutoIdKind::RowId && tables.contains_key(&(table, AutoIdKind::AutoIncrementWithRowIds));
        tables.get(&(table, kind)).filter(|_| !is_shared).cloned()
    }

    /// Returns the unused values above `used` that this node has reserved for a table, unless a later range was taken.
    #[doc(hidden)]
    pub fn release(&self, table: TableId, used: u64) -> futures::future::BoxFuture<'_, ()> {
        Box::pin(async move {
            for kind in KINDS {
                let Some(counter) = self.returnable(table, kind) else { continue };
                let _guard = counter.refill.lock().await;
                // Running statements lose the range first, so none of them can take a value that is returned.
                let range = {
                    let mut range = counter.range.lock();
                    let empty = Range { cache: range.cache, max: range.max, ..Range::UNKNOWN };
                    std::mem::replace(&mut *range, empty)
                };
                let next = range.next.max(used.saturating_add(1));
                if range.known && range.cache != IdCache::Ordered && next <= range.last {
                    // A failure only leaves a gap.
                    let _ = counter.give_back(Range { next, ..range }).await;
                }
            }
        })
    }

    /// The next AUTO_INCREMENT value of a table, as far as this node knows.
    pub fn peek(&self, table: TableId) -> Option<u64> {
        self.known_range(table).map(|range| range.next)
    }

    fn known_range(&self, table: TableId) -> Option<Range> {
        let tables = self.tables.lock();
        let of = |kind| tables.get(&(table, kind));
        let range =
            *of(AutoIdKind::AutoIncrement).or_else(|| of(AutoIdKind::AutoIncrementWithRowIds))?.range.lock();
        range.known.then_some(range)
    }

    /// For each table, an AUTO_INCREMENT value above all that any node has generated. It is the exact next value unless
    /// another node holds the newest range. An explicit value that another node has written can exceed it.
    pub async fn next_values(
        &self,
        tables: &[(DbId, Arc<TableInfo>)],
    ) -> Result<HashMap<TableId, u64>, TableError> {
        if tables.is_empty() {
            return Ok(HashMap::new());
        }
        let keys = |(database, table): &(DbId, Arc<TableInfo>)| {
            let (key, older_key) = keys_of(*database, table.id, AutoIdKind::of_column(table));
            older_key.into_iter().chain([key])
        };
        let all_keys: Vec<Key> = tables.iter().flat_map(keys).collect();
        let snapshot = self.client.snapshot(StartTs(self.client.current_timestamp().await?));
        let values = snapshot.batch_get(&all_keys).await?;
        let next = |table: &(DbId, Arc<TableInfo>)| {
            let stored = keys(table).filter_map(|key| number(values.get(&key)?)).max().unwrap_or(0);
            let own = self.known_range(table.1.id).filter(|range| range.last >= stored);
            (table.1.id, own.map_or(stored.saturating_add(1), |range| range.next))
        };
        Ok(tables.iter().map(next).collect())
    }

    /// Gives the unused rests of all ranges back, where nobody took a later range: the next start has no gap.
    ///
    /// Only the sole node of a database may call it: the explicit values of other nodes can lie in its ranges.
    pub async fn give_back(&self) {
        let known: Vec<_> = self.tables.lock().keys().copied().collect();
        let mut counters: Vec<_> =
            known.into_iter().filter_map(|(table, kind)| self.returnable(table, kind)).collect();
        counters.sort_by(|a, b| a.key.cmp(&b.key));
        for counter in counters {
            let range = *counter.range.lock();
            if range.known && range.next <= range.last {
                // A failure costs a gap, nothing more.
                let _ = counter.give_back(range).await;
            }
        }
    }
}

impl AutoId {
    /// Sets how values are reserved from now on, and the largest value of the column.
    pub fn configure(&self, cache: IdCache, max: u64) {
        let mut range = self.range.lock();
        (range.cache, range.max) = (cache, max);
    }

    /// The first of `count` values of the sequence `offset + n * increment`; the others follow in steps of
    /// `increment`. `max` is the largest value the column takes.
    pub async fn next(&self, count: u64, increment: u64, offset: u64, max: u64) -> Result<u64, TableError> {
        let increment = increment.max(1);
        // MySQL ignores an offset larger than the increment.
        let offset = if offset > increment { 1 } else { offset.max(1) };
        let request = Request { count, increment, offset, max };
        let cache = {
            let mut range = self.range.lock();
            if range.cache != IdCache::Ordered
                && let Some(first) = range.take(request)?
            {
                return Ok(first);
            }
            range.cache
        };
        match cache {
            IdCache::Ordered => Box::pin(self.submit(ordered::Change::Take(request))).await,
            IdCache::Adaptive | IdCache::Fixed(_) => Box::pin(self.fetch(request)).await,
        }
    }

    /// A row was written with an explicit value: later values are larger.
    pub async fn rebase(&self, value: u64) -> Result<(), TableError> {
        if self.range.lock().skip_to(value) {
            return Ok(());
        }
        if self.range.lock().cache == IdCache::Ordered {
            return Box::pin(self.submit(ordered::Change::SkipTo(value))).await.map(drop);
        }
        let _guard = self.refill.lock().await;
        if self.range.lock().skip_to(value) {
            return Ok(());
        }
        let before = *self.range.lock();
        let (last, stored) =
            self.move_counter(|stored| stored.max(value) + before.size_after(stored.max(value))).await?;
        self.replace_range(stored.max(value), last);
        Ok(())
    }

    /// Makes the values after `used` and up to `last` this node's range.
    fn replace_range(&self, used: u64, last: u64) {
        let mut range = self.range.lock();
        (range.next, range.last, range.known) = (used.saturating_add(1), last, true);
    }

    /// Returns the last value that an [unshared](AutoIds::unshared) counter has generated or skipped.
    #[doc(hidden)]
    pub fn last_used(&self) -> u64 {
        self.range.lock().next.saturating_sub(1)
    }

    /// The largest value that any node has taken.
    pub async fn reserved(&self) -> Result<u64, TableError> {
        let mut txn =
            self.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
        let (stored, _) = self.stored(&mut txn).await?;
        txn.rollback().await?;
        Ok(stored)
    }

    /// Has the next range begin behind `last`, even if larger values were taken. All nodes must have
    /// [forgotten](AutoIds::forget) their ranges, and none may take one meanwhile.
    #[deprecated(
        since = "0.1.2",
        note = "a delayed call can reissue values; use `ALTER TABLE .. AUTO_INCREMENT`"
    )]
    pub async fn restart_behind(&self, last: u64) -> Result<(), TableError> {
        self.move_counter(|_| last).await.map(drop)
    }

    /// Like [`Self::restart_behind`], unless a node has taken values beyond `reserved`.
    #[doc(hidden)]
    pub async fn restart_unless_advanced(&self, last: u64, reserved: u64) -> Result<(), TableError> {
        self.move_counter(|stored| if stored > reserved { stored.max(last) } else { last }).await.map(drop)
    }

    /// Reserves a range that holds the requested values, and takes them.
    async fn fetch(&self, request: Request) -> Result<u64, TableError> {
        let _guard = self.refill.lock().await;
        loop {
            let before = {
                let mut range = self.range.lock();
                if let Some(first) = range.take(request)? {
                    return Ok(first);
                }
                *range
            };
            // If another node has taken a range since ours, the rest of ours becomes a gap.
            let is_adjacent = |stored| before.known && stored == before.last;
            let extend = |stored: u64| {
                let from = if is_adjacent(stored) { before.next } else { stored.saturating_add(1) };
                request
                    .starting_at(from)
                    .map_or(stored, |(_, last)| last.max(stored + before.size_after(stored)))
            };
            let (last, stored) = self.move_counter(extend).await?;
            let mut range = self.range.lock();
            if !is_adjacent(stored) {
                range.next = range.next.max(stored.saturating_add(1));
            }
            (range.last, range.step, range.known) = (last, (range.step * 2).min(RANGE_MAX), true);
        }
    }

    /// Moves the counter in a transaction of its own; gives the new and the old value.
    async fn move_counter(&self, next: impl Fn(u64) -> u64) -> Result<(u64, u64), TableError> {
        let mut tries = 0;
        loop {
            // After a conflict, queue for the counter: a node closer to the store would win every race.
            let kind = if tries == 0 { TxnKind::Optimistic } else { TxnKind::Pessimistic };
            match Box::pin(self.try_move(kind, &next)).await {
                Ok(moved) => return Ok(moved),
                Err(error) => match error.remedy() {
                    Remedy::RestartTransaction | Remedy::RetryStatement if tries < TRIES_MAX => tries += 1,
                    _ => return Err(error.into()),
                },
            }
        }
    }

    async fn try_move(&self, kind: TxnKind, next: &impl Fn(u64) -> u64) -> Result<(u64, u64), TxnError> {
        let mut txn = self.client.begin(TxnOptions { kind, ..TxnOptions::default() }).await?;
        let (stored, keys) = self.stored(&mut txn).await?;
        let moved = next(stored);
        if moved == stored {
            txn.rollback().await?;
            return Ok((moved, stored));
        }
        for key in keys {
            txn.put(key.clone(), moved.to_string().into_bytes())?;
        }
        txn.commit().await?;
        Ok((moved, stored))
    }

    /// The counter's value, and the keys that have to hold it.
    async fn stored(&self, txn: &mut Transaction) -> Result<(u64, Vec<&Key>), TxnError> {
        let mut stored = read(txn, &self.key).await?.and_then(number).unwrap_or(0);
        let mut keys = vec![&self.key];
        if let Some(older_key) = &self.older_key
            && let Some(older) = read(txn, older_key).await?
        {
            stored = stored.max(number(older).unwrap_or(0));
            keys.push(older_key);
        }
        Ok((stored, keys))
    }

    async fn give_back(&self, range: Range) -> Result<(), TxnError> {
        let mut txn =
            self.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
        let (stored, keys) = self.stored(&mut txn).await?;
        if stored != range.last {
            return txn.rollback().await;
        }
        for key in keys {
            txn.put(key.clone(), (range.next - 1).to_string().into_bytes())?;
        }
        txn.commit().await?;
        let mut current = self.range.lock();
        current.known = false;
        current.next = 1;
        current.last = 0;
        Ok(())
    }
}

/// The key of a counter, and the key under which an earlier version may have kept the same values.
fn keys_of(database: DbId, table: TableId, kind: AutoIdKind) -> (Key, Option<Key>) {
    let (apart, shared) = (meta_key::auto_increment(database, table), meta_key::row_id(database, table));
    match kind {
        AutoIdKind::AutoIncrement => (apart, None),
        AutoIdKind::AutoIncrementWithRowIds => (shared, Some(apart)),
        AutoIdKind::RowId => (shared, None),
    }
}

async fn read(txn: &mut Transaction, key: &Key) -> Result<Option<bytes::Bytes>, TxnError> {
    if txn.is_pessimistic() { txn.get_for_update(key).await } else { txn.get(key).await }
}

fn number(value: impl AsRef<[u8]>) -> Option<u64> {
    std::str::from_utf8(value.as_ref()).ok()?.parse().ok()
}

/// The first value of `offset + n * increment` at or after `from`.
fn align(from: u64, increment: u64, offset: u64) -> u64 {
    if from <= offset {
        return offset;
    }
    let past = (from - offset) % increment;
    if past == 0 { from } else { from.saturating_add(increment - past) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_shrink_with_the_values_a_column_has_left() {
        let size = |cache, max, used| Range { cache, max, ..Range::UNKNOWN }.size_after(used);
        assert_eq!(size(IdCache::Adaptive, 255, 0), 0);
        assert_eq!(size(IdCache::Adaptive, 65_535, 0), 63);
        assert_eq!(size(IdCache::Adaptive, u64::MAX, 0), RANGE_FIRST);
        assert_eq!(size(IdCache::Fixed(10), u64::MAX, 0), 10);
        assert_eq!(size(IdCache::Fixed(10), u64::MAX, u64::MAX - 5), 0);
    }

    #[test]
    fn sequences_step_as_mysqls() {
        assert_eq!(align(1, 1, 1), 1);
        assert_eq!(align(1, 10, 5), 5);
        assert_eq!(align(6, 10, 5), 15);
        assert_eq!(align(15, 10, 5), 15);
        assert_eq!(align(16, 10, 5), 25);
    }
}
