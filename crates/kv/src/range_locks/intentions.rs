//! The writes that transactions have announced, and the new keys that they have reserved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_codec::{StartTs, TimeStamp};

use super::Span;
use crate::lock_pages::{LockSpace, PagedMap, number};
use crate::mvcc::DataKey;
use crate::shared_locks::Holder;

/// Expired intentions are purged whenever the number of their transactions has doubled, from this number on.
const PURGE_TRANSACTIONS_MIN: usize = 64;

#[derive(Default)]
pub(super) struct Intentions {
    by_owner: BTreeMap<StartTs, Own>,
    /// The owners that have reserved a key.
    reservers: BTreeSet<StartTs>,
    purge_at: usize,
}

pub(super) struct Own {
    pub(super) holder: Holder,
    /// The value of a reserved key is the number of its reservation. That of any other key is empty.
    pub(super) keys: PagedMap,
}

impl Own {
    pub(super) fn is_reserved(&self, key: &DataKey) -> Option<bool> {
        self.keys.get(key.as_bytes(), |value| !value.is_empty())
    }

    /// `keys` are sorted.
    pub(super) fn has_any(&self, keys: &[DataKey]) -> bool {
        let Some((first, last)) = keys.first().zip(keys.last()) else { return false };
        self.keys.ceiling(first.as_bytes(), |key, _| key <= last.as_bytes()) == Some(true)
            && keys.iter().any(|key| self.keys.contains(key.as_bytes()))
    }

    /// The keys in a span, or none if they are more than `limit`.
    pub(super) fn few_in(&self, span: &Span, limit: usize) -> Vec<DataKey> {
        let mut keys = Vec::new();
        self.keys.scan(span.start.as_bytes(), &mut |key, _| {
            let is_inside = key < span.end.as_bytes();
            keys.extend(is_inside.then(|| DataKey::from_engine(key)));
            is_inside && keys.len() <= limit
        });
        if keys.len() <= limit { keys } else { Vec::new() }
    }

    pub(super) fn first_in(&self, span: &Span) -> Option<DataKey> {
        self.keys
            .ceiling(span.start.as_bytes(), |key, _| DataKey::from_engine(key))
            .filter(|key| *key < span.end)
    }
}

impl Intentions {
    pub(super) fn is_empty(&self) -> bool {
        self.by_owner.is_empty()
    }

    pub(super) fn of(&self, start_ts: StartTs) -> Option<&Own> {
        self.by_owner.get(&start_ts)
    }

    pub(super) fn holder_mut(&mut self, start_ts: StartTs) -> Option<&mut Holder> {
        self.by_owner.get_mut(&start_ts).map(|own| &mut own.holder)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Own> {
        self.by_owner.values()
    }

    pub(super) fn reservers(&self) -> impl ExactSizeIterator<Item = &Own> {
        self.reservers.iter().map(|start_ts| &self.by_owner[start_ts])
    }

    /// Adds keys, and reserves them if `reservation` is not zero. A key that is reserved stays as it is.
    pub(super) fn add(
        &mut self,
        space: &Arc<LockSpace>,
        now: TimeStamp,
        holder: Holder,
        keys: &mut dyn Iterator<Item = &DataKey>,
        reservation: u64,
    ) {
        let has_expired = self.of(holder.start_ts).is_some_and(|own| !own.holder.is_live_at(now));
        if has_expired
            || self.by_owner.len() >= self.purge_at
            || !self.reservers.is_empty()
            || space.is_full()
        {
            self.retain(|own| own.holder.is_live_at(now));
            self.purge_at = PURGE_TRANSACTIONS_MIN.max(self.by_owner.len() * 2);
        }
        let new = || Own { holder, keys: PagedMap::new(space) };
        let own = self.by_owner.entry(holder.start_ts).or_insert_with(new);
        own.holder.ttl_ms = own.holder.ttl_ms.max(holder.ttl_ms);
        let value: &[u8] = if reservation == 0 { &[] } else { &reservation.to_le_bytes() };
        own.keys.insert_all(&mut keys.map(DataKey::as_bytes), value, |value| !value.is_empty());
        if reservation != 0 {
            self.reservers.insert(holder.start_ts);
        }
    }

    /// Removes keys; only those of one reservation if that is not zero. Returns whether the transaction had any.
    pub(super) fn withdraw(&mut self, start_ts: StartTs, keys: &[DataKey], reservation: u64) -> bool {
        let Some(own) = self.by_owner.get_mut(&start_ts) else { return false };
        let is_chosen = |value: &[u8]| reservation == 0 || number(value) == reservation;
        own.keys.remove_all(&mut keys.iter().map(DataKey::as_bytes), &is_chosen);
        if own.keys.is_empty() {
            self.remove(start_ts);
        }
        true
    }

    pub(super) fn remove(&mut self, start_ts: StartTs) -> Option<Own> {
        self.reservers.remove(&start_ts);
        self.by_owner.remove(&start_ts)
    }

    pub(super) fn forget(&mut self, span: &Span) {
        self.retain(|own| {
            own.keys.remove_range(span.start.as_bytes(), span.end.as_bytes());
            !own.keys.is_empty()
        });
    }

    fn retain(&mut self, mut keeps: impl FnMut(&mut Own) -> bool) {
        self.by_owner.retain(|_, own| keeps(own));
        self.reservers.retain(|start_ts| self.by_owner.contains_key(start_ts));
    }
}
