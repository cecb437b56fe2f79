use std::collections::BTreeSet;

use proptest::prelude::*;
use tidewater_types::internal::{Shortcut, Shortcuts};

use super::*;

fn key(byte: u8) -> DataKey {
    DataKey::from_raw(&[byte])
}

fn holder(start_ts: u64) -> Holder {
    let start_ts = StartTs::new(start_ts);
    Holder { start_ts, ttl_ms: 10, locked_ts: start_ts.0, tag: RequestTag::default() }
}

fn table() -> Arc<RangeLocks> {
    Arc::new(RangeLocks::new(ConcurrencyManager::new(TimeStamp::ZERO), Arc::default()))
}

fn grant(locks: &RangeLocks, start_ts: u64, (start, end): (u8, u8), mode: Mode) -> Grant {
    let span = key(start)..key(end);
    let checked = locks.overlaps(&span, StartTs::new(start_ts), mode);
    locks.grant(holder(start_ts), (&span, mode), &checked, || None, |_| true)
}

proptest! {
    #[test]
    fn spans_agree_with_a_set_of_keys(steps in prop::collection::vec((any::<bool>(), 0..24u8, 1..8u8), 1..24)) {
        let small = Shortcuts::default().without(Shortcut::WritesInMemory);
        let (mut spans, mut model) = (Spans::new(&Arc::new(LockSpace::new(None, small))), BTreeSet::new());
        for (adds, start, len) in steps {
            let (span, keys) = (key(start)..key(start + len), start..start + len);
            prop_assert_eq!(spans.covers(&span), keys.clone().all(|byte| model.contains(&byte)));
            let inside = (0..32).filter(|byte| spans.within(&span).any(|part| part.contains(&key(*byte))));
            prop_assert!(inside.eq(model.range(keys.clone()).copied()));
            if adds {
                spans.insert(span, RequestTag::default());
                model.extend(keys);
            } else {
                prop_assert_eq!(spans.remove(&span), keys.filter(|byte| model.remove(byte)).count() > 0);
            }
            prop_assert!((0..32).filter(|byte| spans.tag_at(&key(*byte)).is_some()).eq(model.iter().copied()));
        }
    }
}

#[test]
fn each_mode_excludes_its_accesses() {
    let excluded = |mode| {
        let locks = table();
        assert_eq!(grant(&locks, 1, (2, 5), mode), Grant::Whole);
        assert!(locks.blockers(&key(2), StartTs::new(1), Access::Insert).is_empty(), "its own range");
        assert!(locks.blockers(&key(5), StartTs::new(2), Access::Insert).is_empty(), "the end is excluded");
        [Access::Read, Access::Write, Access::Insert]
            .map(|access| !locks.blockers(&key(2), StartTs::new(2), access).is_empty())
    };
    assert_eq!(excluded(Mode::Exclusive), [true, true, true]);
    assert_eq!(excluded(Mode::Shared), [false, true, true]);
    assert_eq!(excluded(Mode::Gap), [false, false, true]);
    assert_eq!(excluded(Mode::Probe), [false, false, false]);
}

#[test]
fn a_range_ends_before_an_admitted_write() {
    let (locks, writer) = (table(), StartTs::new(2));
    assert_eq!(locks.intend(holder(2), &[(key(6), Access::Insert)], || true), None);
    let prewriting = locks.admit_prewrite(writer, [(&key(4), Some(Access::Insert))].into_iter()).unwrap();
    assert_eq!(grant(&locks, 1, (0, 9), Mode::Shared), Grant::Until(key(4)));
    drop(prewriting);
    assert_eq!(grant(&locks, 1, (0, 9), Mode::Shared), Grant::Until(key(6)));
    assert_eq!(
        locks.intend(holder(2), &[(key(7), Access::Insert), (key(5), Access::Insert)], || true),
        Some(1)
    );

    // A gap is granted over an intention, whose write still passes.
    assert_eq!(grant(&locks, 3, (0, 9), Mode::Gap), Grant::Whole);
    assert!(locks.admit_prewrite(writer, [(&key(8), Some(Access::Insert))].into_iter()).is_err());
    let prewriting = locks.admit_prewrite(writer, [(&key(6), Some(Access::Insert))].into_iter()).unwrap();
    assert_eq!(prewriting.complete(), Some(writer));
    assert_eq!(grant(&locks, 1, (0, 9), Mode::Shared), Grant::Until(key(7)));
}

#[test]
fn a_range_granted_after_a_check_is_noticed() {
    let (locks, span) = (table(), key(0)..key(9));
    let (generation, checked) = (locks.generation(), locks.overlaps(&span, StartTs::new(2), Mode::Shared));
    grant(&locks, 1, (2, 5), Mode::Exclusive);
    assert_eq!(locks.grant(holder(2), (&span, Mode::Shared), &checked, || None, |_| true), Grant::Outdated);
    let admits =
        |byte| locks.admit_locks(generation, StartTs::new(2), Access::Write, [&key(byte)].into_iter(), || ());
    assert_eq!([admits(2), admits(5)], [false, true]);
}

#[test]
fn a_lease_ends_when_a_part_is_forgotten_or_expires() {
    let (locks, start_ts) = (table(), StartTs::new(1));
    let lock = || {
        grant(&locks, 1, (2, 5), Mode::Shared);
        locks.lease(start_ts, &[key(2)..key(5)], Mode::Shared).unwrap()
    };
    let first = lock();
    locks.forget(&(key(5)..key(9)));
    assert_eq!(lock(), first);
    locks.forget(&(key(4)..key(9)));
    let second = lock();
    assert!(!locks.is_held(start_ts, first) && locks.is_held(start_ts, second));
    locks.concurrency.note_read(TimeStamp::compose(10, 0));
    locks.renew(start_ts, 100);
    assert!(!locks.is_held(start_ts, second));
    assert!(locks.blockers(&key(3), StartTs::new(2), Access::Insert).is_empty());
}

#[test]
fn an_inherited_intention_lasts_until_another_transaction_scans_it() {
    let (old, new, region, writer) = (table(), table(), key(0)..key(9), StartTs::new(1));
    let writes = [2, 4, 6, 9].map(|byte| (key(byte), Access::Insert));
    assert_eq!(old.intend(holder(1), &writes, || true), None);
    new.inherit_intentions(&region, old.intentions_in(&region, usize::MAX));
    let intended = || [2, 4, 6, 9].map(|byte| new.is_intended(&key(byte), writer));
    assert_eq!(intended(), [true, true, true, false]);

    assert_eq!(grant(&new, 1, (2, 3), Mode::Shared), Grant::Whole);
    assert_eq!(grant(&new, 2, (0, 9), Mode::Gap), Grant::Whole);
    assert_eq!(intended(), [true, true, true, false], "neither waits for a write");
    assert_eq!(grant(&new, 2, (3, 6), Mode::Shared), Grant::Whole);
    assert_eq!(grant(&new, 3, (6, 7), Mode::Probe), Grant::Whole);
    assert_eq!(new.intentions_in(&region, usize::MAX), [(key(2), writer)]);
    new.forget(&region);
    assert_eq!(intended(), [false; 4]);
}
