//! The writes that transactions have announced, and the new keys that they have reserved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_codec::{StartTs, TimeStamp};

use super::Span;
use super::intended_keys::IntendedKeys;
use crate::lock_pages::LockSpace;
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
    pub(super) keys: IntendedKeys,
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
        let new = || Own { holder, keys: IntendedKeys::default() };
        let own = self.by_owner.entry(holder.start_ts).or_insert_with(new);
        own.holder.ttl_ms = own.holder.ttl_ms.max(holder.ttl_ms);
        own.keys.add(space, keys, reservation);
        if reservation != 0 {
            self.reservers.insert(holder.start_ts);
        }
    }

    /// Removes keys; only those of one reservation if that is not zero. Returns whether the transaction had any.
    pub(super) fn withdraw(&mut self, start_ts: StartTs, keys: &[DataKey], reservation: u64) -> bool {
        let Some(own) = self.by_owner.get_mut(&start_ts) else { return false };
        own.keys.remove(keys, reservation);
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
            own.keys.remove_span(span);
            !own.keys.is_empty()
        });
    }

    fn retain(&mut self, mut keeps: impl FnMut(&mut Own) -> bool) {
        self.by_owner.retain(|_, own| keeps(own));
        self.reservers.retain(|start_ts| self.by_owner.contains_key(start_ts));
    }
}
