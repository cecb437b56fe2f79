//! Pessimistic locks on their way from one leader to the next.
//!
//! They are in the leader's memory, and would be lost with its leadership. So before it hands over it writes them into
//! the log, and every member keeps them in memory as it applies that entry: whoever leads next goes on with them.
//! Nothing of this is stored, nor needed after a crash.
//!
//! A lock is good as long as nobody has written its key since. So here it goes with the next entry that writes the key,
//! if the old leader goes on after all; and all of them go with the first command of a later leader, which has taken
//! them over by then.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use tidewater_codec::{StartTs, mvcc::Lock};
use tidewater_proto::internal::rangelockpb::HeldRange;
use tidewater_proto::regionpb;

use super::command::{INTENTION_FAMILY, RANGE_FAMILY};
use crate::{
    Cf,
    mvcc::{DataKey, split_ts},
    pessimistic::decode_from_peer,
    range_locks::Intended,
};

/// The locks that a leader has handed over, and nobody has taken yet.
#[derive(Debug, Clone, Default)]
pub(crate) struct HandedLocks {
    /// The term of who handed them over.
    term: u64,
    /// As they would be stored, by engine keys.
    locks: BTreeMap<Bytes, Vec<Bytes>>,
    /// Writes do not void these, because a commit validates a range that has changed its leader.
    pub ranges: Vec<HeldRange>,
    intended: Vec<Intended>,
}

impl HandedLocks {
    pub(super) fn new(term: u64, locks: Vec<regionpb::Op>) -> Self {
        let mut handed = Self { term, ..Self::default() };
        for lock in locks {
            match lock.cf {
                RANGE_FAMILY => {
                    handed.ranges.extend(lock.value.and_then(|range| HeldRange::decode(range).ok()))
                }
                INTENTION_FAMILY => {
                    let parts = split_ts(&lock.key).ok();
                    handed.intended.extend(parts.map(|(key, ts)| (DataKey::from_engine(key), StartTs(ts))));
                }
                _ => handed.locks.entry(lock.key).or_default().extend(lock.value),
            }
        }
        handed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// A command of this term was applied.
    pub(super) fn note_command(&mut self, term: u64) {
        if term > self.term {
            self.locks.clear();
            self.ranges.clear();
            self.intended.clear();
        }
    }

    /// Keys were written.
    pub(super) fn note_written(&mut self, ops: &[regionpb::Op]) {
        for op in ops {
            match Cf::ALL.get(op.cf as usize) {
                Some(Cf::Lock) => drop(self.locks.remove(&op.key)),
                Some(Cf::Write) => {
                    if let Ok((key, _)) = split_ts(&op.key) {
                        self.locks.remove(key);
                    }
                }
                // A long value comes with the lock, or the record, that it belongs to.
                Some(Cf::Default) | None => {}
            }
        }
    }

    /// The intentions for the leader of a term. A leader in between may have granted ranges without writing to the log.
    pub(crate) fn take_intentions(&mut self, term: u64) -> Vec<Intended> {
        let intended = std::mem::take(&mut self.intended);
        if term == self.term + 1 { intended } else { Vec::new() }
    }

    /// What is left of them. One that cannot be read is lost.
    pub(crate) fn into_locks(self) -> impl Iterator<Item = (DataKey, Lock)> {
        self.locks.into_iter().flat_map(|(key, locks)| {
            locks
                .into_iter()
                .filter_map(move |lock| Some((DataKey::from_engine(&key), decode_from_peer(&lock).ok()?)))
        })
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::{StartTs, TimeStamp, mvcc::LockType};

    use super::*;

    fn key(raw: &str) -> DataKey {
        DataKey::from_raw(raw.as_bytes())
    }

    fn op(cf: Cf, key: Vec<u8>, value: Option<Vec<u8>>) -> regionpb::Op {
        regionpb::Op { cf: cf as u32, key: key.into(), value: value.map(Bytes::from) }
    }

    fn handed() -> HandedLocks {
        let lock = Lock::new(LockType::Pessimistic, b"a".to_vec(), StartTs::new(7), 3000);
        let ops = ["a", "b", "c", "d"].map(|raw| op(Cf::Lock, key(raw).to_vec(), Some(lock.to_bytes())));
        HandedLocks::new(5, ops.into())
    }

    fn left(handed: HandedLocks) -> Vec<String> {
        handed
            .into_locks()
            .map(|(key, _)| String::from_utf8_lossy(key.raw().as_bytes()).into_owned())
            .collect()
    }

    #[test]
    fn intentions_reach_only_the_next_leader() {
        let intention = |key: Bytes| regionpb::Op { cf: INTENTION_FAMILY, key, value: None };
        let sent = intention(key("a").with_ts(TimeStamp::new(7)).into());
        assert_eq!(HandedLocks::new(5, vec![sent.clone()]).take_intentions(6), [(key("a"), StartTs::new(7))]);
        assert!(HandedLocks::new(5, vec![sent]).take_intentions(7).is_empty());
        assert!(HandedLocks::new(5, vec![intention(Bytes::new())]).take_intentions(6).is_empty());
    }

    #[test]
    fn all_holders_of_a_shared_lock_are_handed_over() {
        let locks = [7, 8].map(|ts| Lock::new(LockType::Shared, b"a".to_vec(), StartTs::new(ts), 3000));
        let sent = locks.clone().map(crate::pessimistic::encode_for_peer);
        assert_eq!(Lock::decode(&sent[0]).unwrap().lock_type, LockType::Pessimistic, "for older releases");
        let handed = HandedLocks::new(5, sent.map(|lock| op(Cf::Lock, key("a").to_vec(), Some(lock))).into());
        assert_eq!(handed.into_locks().map(|(_, lock)| lock).collect::<Vec<_>>(), locks);
    }

    #[test]
    fn who_goes_on_after_all_voids_what_it_writes() {
        let mut handed = handed();
        handed.note_command(5);
        handed.note_written(&[
            op(Cf::Lock, key("a").to_vec(), None),
            op(Cf::Write, key("c").with_ts(TimeStamp::new(9)), Some(Vec::new())),
            op(Cf::Default, key("d").with_ts(TimeStamp::new(9)), Some(Vec::new())),
        ]);
        assert_eq!(left(handed), ["b", "d"]);
    }

    #[test]
    fn once_a_successor_has_written_they_are_old() {
        let mut handed = handed();
        handed.note_command(6);
        assert!(handed.is_empty() && left(handed).is_empty());
    }
}
