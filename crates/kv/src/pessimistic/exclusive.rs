//! The exclusive locks of a store: those of small transactions in one map, and those of each large one in pages.

use std::collections::{BTreeMap, btree_map::Entry};
use std::ops::Bound;
use std::sync::Arc;

use tidewater_codec::{StartTs, TimeStamp, mvcc::Lock};
use tidewater_meter::RequestTag;

use crate::lock_pages::{LockSpace, Overflow, PagedMap, tagged, untagged};
use crate::mvcc::DataKey;

/// Each lock with the statement that took it. A key has at most one.
#[derive(Default)]
pub(super) struct ExclusiveLocks {
    small: BTreeMap<DataKey, (Box<Lock>, RequestTag)>,
    large: BTreeMap<StartTs, Large>,
    overflow: Overflow,
}

struct Large {
    locks: PagedMap,
    /// As the newest lock names it.
    primary: DataKey,
}

fn decode(value: &[u8]) -> (Lock, RequestTag) {
    let (tag, lock) = untagged(value);
    (Lock::decode(lock).expect("a page holds the locks that were encoded into it"), tag)
}

impl Large {
    fn put(&mut self, key: &DataKey, lock: &Lock, tag: RequestTag) {
        let tag = self.locks.get(key.as_bytes(), |value| untagged(value).0).unwrap_or(tag);
        self.locks.insert(key.as_bytes(), &tagged(tag, &lock.to_bytes()));
        self.primary = DataKey::from_raw(&lock.primary);
    }
}

impl ExclusiveLocks {
    /// The locks of small transactions, and one for each large transaction.
    pub(super) fn entries(&self) -> usize {
        self.small.len() + self.large.len()
    }

    pub(super) fn pages_of(&self, start_ts: StartTs) -> Option<&PagedMap> {
        self.large.get(&start_ts).map(|own| &own.locks)
    }

    pub(super) fn get(&self, key: &DataKey) -> Option<(Lock, RequestTag)> {
        let small = self.small.get(key).map(|(lock, tag)| (Lock::clone(lock), *tag));
        small.or_else(|| self.large.values().find_map(|own| own.locks.get(key.as_bytes(), decode)))
    }

    /// A heartbeat or a later statement only renews a lock, which keeps its tag.
    pub(super) fn put(&mut self, key: DataKey, lock: Box<Lock>, tag: RequestTag) {
        self.large.retain(|start_ts, own| {
            *start_ts == lock.start_ts || !own.locks.remove(key.as_bytes()) || !own.locks.is_empty()
        });
        if let Some(own) = self.large.get_mut(&lock.start_ts) {
            self.small.remove(&key);
            return own.put(&key, &lock, tag);
        }
        match self.small.entry(key) {
            Entry::Occupied(mut held) if held.get().0.start_ts == lock.start_ts => held.get_mut().0 = lock,
            Entry::Occupied(mut held) => *held.get_mut() = (lock, tag),
            Entry::Vacant(free) => {
                free.insert((lock, tag));
            }
        }
    }

    /// If the lock is the expired primary of a large transaction, its other locks go too. Otherwise each would cost the
    /// next transaction that wants its key several requests.
    pub(super) fn remove(&mut self, key: &DataKey, now: impl Fn() -> TimeStamp) {
        if self.small.remove(key).is_some() {
            return;
        }
        self.large.retain(|start_ts, own| {
            let has_expired = |value: &[u8]| {
                start_ts.0.physical_ms().saturating_add(decode(value).0.ttl_ms) < now().physical_ms()
            };
            let is_abandoned =
                own.primary == *key && own.locks.get(key.as_bytes(), has_expired) == Some(true);
            own.locks.remove(key.as_bytes());
            !is_abandoned && !own.locks.is_empty()
        });
    }

    /// Moves the locks of the largest transactions to pages if the map has too many.
    pub(super) fn make_room(&mut self, space: &Arc<LockSpace>) {
        let owners = self.small.values().map(|(lock, _)| lock.start_ts);
        let moved = self.overflow.select(space, self.small.len(), owners);
        if moved.is_empty() {
            return;
        }
        self.small.retain(|key, (lock, tag)| {
            let is_moved = moved.contains(&lock.start_ts);
            if is_moved {
                let new = || Large { locks: PagedMap::new(space), primary: key.clone() };
                self.large.entry(lock.start_ts).or_insert_with(new).put(key, lock, *tag);
            }
            !is_moved
        });
    }

    pub(super) fn forget(&mut self, lower: &DataKey, upper: &DataKey) {
        let keys: Vec<_> = self.small.range::<DataKey, _>(lower..upper).map(|(key, _)| key.clone()).collect();
        keys.iter().for_each(|key| drop(self.small.remove(key)));
        self.large.retain(|_, own| {
            own.locks.remove_range(lower.as_bytes(), upper.as_bytes());
            !own.locks.is_empty()
        });
    }

    /// See [`PessimisticLocks::range`](super::PessimisticLocks::range).
    pub(super) fn range(
        &self,
        lower: &DataKey,
        upper: Option<&DataKey>,
        limit: usize,
        wanted: &dyn Fn(&Lock) -> bool,
    ) -> Vec<(DataKey, Lock)> {
        let range = (Bound::Included(lower), upper.map_or(Bound::Unbounded, Bound::Excluded));
        let small = self.small.range::<DataKey, _>(range).filter(|(_, (lock, _))| wanted(lock)).take(limit);
        let mut found: Vec<_> = small.map(|(key, (lock, _))| (key.clone(), Lock::clone(lock))).collect();
        for own in self.large.values() {
            let before = found.len();
            own.locks.scan(lower.as_bytes(), &mut |key, value| {
                let (lock, _) = decode(value);
                let goes_on = found.len() - before < limit
                    && upper.is_none_or(|upper| key < upper.as_bytes())
                    && wanted(&lock);
                found.extend(goes_on.then(|| (DataKey::from_engine(key), lock)));
                goes_on
            });
            found.sort_by(|a, b| a.0.cmp(&b.0));
            found.truncate(limit);
        }
        found
    }
}
