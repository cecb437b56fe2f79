//! The writes whose protection a transaction's later reads rely on.
//!
//! An application may write a row and then check a condition without locking. This is safe if every transaction that
//! changes the condition first locks the range of such rows, and so waits for the write. A store that has lost the
//! intention or the key lock grants that range, and the scan leaves no version. The commit of a transaction that has
//! read after writing therefore requires that both were kept.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_proto::internal::command::VERIFIED_INTENTIONS_MAX;

#[derive(Default)]
pub(super) struct Announced {
    /// The intentions that stores have recorded.
    keys: BTreeSet<Bytes>,
    /// Further ones, possibly repeated. Most transactions never rely on theirs, so these are sorted only when needed.
    unsorted: Vec<Bytes>,
    /// Some were not recorded, or are too many for a leader to pass on. None is verified then.
    is_incomplete: bool,
    is_relied_on: bool,
}

impl Announced {
    pub(super) fn rely(&mut self) {
        self.is_relied_on = true;
        self.sort();
    }

    pub(super) fn is_relied_on(&self) -> bool {
        self.is_relied_on
    }

    /// Whether the commit requires the intention on this key.
    pub(super) fn requires(&self, key: &[u8]) -> bool {
        self.is_relied_on && self.keys.contains(key)
    }

    pub(super) fn add(&mut self, keys: impl ExactSizeIterator<Item = Bytes>) {
        if self.keys.len() + self.unsorted.len() + keys.len() > VERIFIED_INTENTIONS_MAX {
            self.sort();
        }
        if self.is_incomplete || self.keys.len() + keys.len() > VERIFIED_INTENTIONS_MAX {
            return self.give_up();
        }
        match self.is_relied_on {
            true => self.keys.extend(keys),
            false => self.unsorted.extend(keys),
        }
    }

    pub(super) fn remove(&mut self, keys: &[Bytes]) {
        self.sort();
        for key in keys {
            self.keys.remove(key);
        }
    }

    pub(super) fn give_up(&mut self) {
        self.keys.clear();
        self.unsorted.clear();
        self.is_incomplete = true;
    }

    fn sort(&mut self) {
        self.keys.extend(self.unsorted.drain(..));
    }
}
