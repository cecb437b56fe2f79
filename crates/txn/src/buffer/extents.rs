//! Where the writes of each kind lie, so that a pass that looks for one kind need not read the others.

use std::ops::Range;

use tidewater_codec::Key;

use super::{Locking, Presumption, Write};

/// What a write may need at the end of its statement.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WriteKind {
    /// A lock, unless the transaction already holds the key.
    Existing,
    /// A lock that checks the presumption.
    New,
    /// An intention.
    Unlocked,
}

impl WriteKind {
    const ALL: [Self; 3] = [Self::Existing, Self::New, Self::Unlocked];

    pub(crate) fn of(write: &Write) -> Self {
        match (write.locking, write.presumption) {
            (Locking::WithStatement, Presumption::None) => Self::Existing,
            (Locking::WithStatement, Presumption::NotExists) => Self::New,
            (Locking::AtCommit | Locking::Guarded, _) => Self::Unlocked,
        }
    }
}

/// The first and the last key of each [`WriteKind`].
#[derive(Debug, Default)]
pub(crate) struct Extents([Option<(Vec<u8>, Vec<u8>)>; WriteKind::ALL.len()]);

impl Extents {
    /// Adds a key that is not below any other of its kind.
    #[inline]
    pub(crate) fn push(&mut self, kind: WriteKind, key: &[u8]) {
        match &mut self.0[kind as usize] {
            Some((_, last)) => key.clone_into(last),
            empty => *empty = Some((key.to_vec(), key.to_vec())),
        }
    }

    pub(crate) fn include(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = own.take().into_iter().chain(other.clone()).reduce(hull);
        }
    }

    /// A range with all keys of these kinds; `None` if there are none.
    pub(crate) fn of(&self, kinds: &[WriteKind]) -> Option<Range<Key>> {
        let (first, last) = kinds.iter().filter_map(|kind| self.0[*kind as usize].clone()).reduce(hull)?;
        Some(Key::new(first)..Key::new(last).next())
    }
}

fn hull(one: (Vec<u8>, Vec<u8>), other: (Vec<u8>, Vec<u8>)) -> (Vec<u8>, Vec<u8>) {
    (one.0.min(other.0), one.1.max(other.1))
}
