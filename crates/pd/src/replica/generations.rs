//! The generation of this member's directory, and those that it has seen of the others.
//!
//! They are local records, not replicated ones, because they decide whether Raft may run at all.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;
use tidewater_proto::internal::MemberGeneration;

use super::found::Identity;
use crate::storage::{Storage, Store};
use crate::{OpenError, StorageError, records};

pub(super) struct Generations {
    store: Store,
    /// Never ahead of the storage.
    own: Mutex<MemberGeneration>,
    /// By member ID.
    seen: Mutex<BTreeMap<u64, MemberGeneration>>,
}

impl Generations {
    pub(super) fn load(
        identity: &Identity,
        stored: &BTreeMap<String, Vec<u8>>,
        storage: Arc<dyn Storage>,
    ) -> Result<Self, OpenError> {
        let mut own = MemberGeneration { member_id: identity.id, instance: identity.instance, number: 0 };
        let mut seen = BTreeMap::new();
        for (name, value) in
            stored.iter().filter(|(name, _)| name.starts_with(records::MEMBER_GENERATION_PREFIX))
        {
            let generation: MemberGeneration = records::decode_message(name, value)?;
            match generation.member_id == own.member_id {
                true => own.number = generation.number,
                false => drop(seen.insert(generation.member_id, generation)),
            }
        }
        Ok(Self { store: Store::Local(storage), own: Mutex::new(own), seen: Mutex::new(seen) })
    }

    pub(super) fn own(&self) -> MemberGeneration {
        *self.own.lock()
    }

    pub(super) fn seen(&self) -> Vec<MemberGeneration> {
        self.seen.lock().values().copied().collect()
    }

    /// Raises this member's generation. Only one task calls it.
    pub(super) async fn advance(&self) -> Result<(), StorageError> {
        let mut next = self.own();
        next.number += 1;
        self.write(next).await?;
        *self.own.lock() = next;
        Ok(())
    }

    /// Whether a later generation of the same directory has been seen.
    pub(super) fn is_outdated(&self, other: &MemberGeneration) -> bool {
        self.seen.lock().get(&other.member_id).is_some_and(|seen| is_later(seen, other))
    }

    /// Records the generation of another member.
    pub(super) async fn witness(&self, other: MemberGeneration) -> Result<(), StorageError> {
        {
            let mut seen = self.seen.lock();
            // Another instance with the same ID has lost its data, which is detected when it publishes itself.
            if other.number == 0 || seen.get(&other.member_id).is_some_and(|seen| !is_later(&other, seen)) {
                return Ok(());
            }
            seen.insert(other.member_id, other);
        }
        self.write(other).await
    }

    async fn write(&self, generation: MemberGeneration) -> Result<(), StorageError> {
        let name = records::member_generation(generation.member_id);
        self.store.write(vec![(name, Some(generation.encode_to_vec()))]).await
    }
}

/// Whether `one` is a later generation of the same directory as `other`.
pub(super) fn is_later(one: &MemberGeneration, other: &MemberGeneration) -> bool {
    (one.member_id, one.instance) == (other.member_id, other.instance) && one.number > other.number
}
