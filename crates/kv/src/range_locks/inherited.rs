//! The intentions that earlier leaders have passed on.
//!
//! Their transactions renew and release intentions only at the store that recorded them. An inherited one therefore
//! blocks nothing. It is dropped when another transaction locks a range over it, so its presence at prewrite shows that
//! no locking scan has missed the write.

use std::collections::BTreeSet;

use tidewater_codec::{StartTs, TimeStamp};

use super::Span;
use crate::mvcc::DataKey;

/// A rollback does not remove entries. Those of transactions older than this are purged at the next inheritance.
const AGE_MS_MAX: u64 = 60 * 60 * 1_000;

/// A key, and the transaction that intends to write it.
pub(crate) type Intended = (DataKey, StartTs);

#[derive(Default)]
pub(super) struct Inherited(BTreeSet<Intended>);

impl Inherited {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, key: &DataKey, start_ts: StartTs) -> bool {
        self.0.contains(&(key.clone(), start_ts))
    }

    pub(super) fn within(&self, span: &Span) -> impl Iterator<Item = &Intended> {
        let end = span.end.clone();
        self.0.range((span.start.clone(), StartTs::default())..).take_while(move |(key, _)| *key < end)
    }

    pub(super) fn add(&mut self, intended: impl Iterator<Item = Intended>, now: TimeStamp) {
        self.0.extend(intended);
        self.0
            .retain(|(_, start_ts)| now.physical_ms().saturating_sub(start_ts.0.physical_ms()) < AGE_MS_MAX);
    }

    pub(super) fn remove(&mut self, keys: &[DataKey], start_ts: StartTs) {
        if !self.is_empty() {
            for key in keys {
                self.0.remove(&(key.clone(), start_ts));
            }
        }
    }

    /// Drops the entries in a span, except those of one transaction.
    pub(super) fn forget(&mut self, span: &Span, except: Option<StartTs>) {
        if self.is_empty() {
            return;
        }
        let dropped: Vec<_> =
            self.within(span).filter(|(_, owner)| Some(*owner) != except).cloned().collect();
        for intended in &dropped {
            self.0.remove(intended);
        }
    }
}
