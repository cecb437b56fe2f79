use std::sync::Arc;

use futures::FutureExt;
use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::LockMode;

use crate::table_locks::Mode::{Read, Write};
use crate::table_locks::{GivesWay, Held, TableLocks, all_tables};
use crate::{Mode, Tables, has_newer_tables, require_readable};

fn table(name: &str, mode: Mode) -> Tables {
    Tables::from([(("shop".into(), name.into()), mode)])
}

fn is_granted(request: &Held) -> bool {
    request.granted().now_or_never().is_some()
}

#[test]
fn only_readers_share_a_table() {
    for (held, wanted) in [(Read, Read), (Read, Write), (Write, Read), (Write, Write)] {
        let (locks, shares) = (Arc::<TableLocks>::default(), (held, wanted) == (Read, Read));
        let lock = locks.request(1, table("t", held));
        assert!(is_granted(&lock));
        assert_eq!(locks.try_enter(2, &table("t", wanted), GivesWay::ToGranted).is_ok(), shares);
        assert_eq!(is_granted(&locks.request(2, table("t", wanted))), shares);
        assert!(is_granted(&locks.request(2, table("other", wanted))));
        drop(lock);
        assert!(locks.is_idle());
    }
}

#[test]
fn a_lock_waits_for_writers_and_holds_back_new_ones() {
    let (locks, wanted) = (Arc::<TableLocks>::default(), table("t", Write));
    let first = locks.try_enter(1, &wanted, GivesWay::ToAll).unwrap();
    let lock = locks.request(2, table("t", Read));
    let mut granted = Box::pin(lock.granted());
    assert!(locks.try_enter(3, &wanted, GivesWay::ToAll).is_err());
    // The transaction that the lock waits for must be able to finish.
    let second = locks.try_enter(1, &wanted, GivesWay::ToGranted).unwrap();
    drop(first);
    assert!((&mut granted).now_or_never().is_none());
    drop(second);
    assert!(granted.now_or_never().is_some());
}

#[test]
fn requests_queue_in_order_until_one_is_cancelled() {
    let locks = Arc::<TableLocks>::default();
    let [first, writer, last] = [(1, Read), (2, Write), (3, Read)]
        .map(|(connection, mode)| locks.request(connection, table("t", mode)));
    assert_eq!([&first, &writer, &last].map(is_granted), [true, false, false]);
    let listed: Vec<_> = locks.list().iter().map(|lock| (lock.connection, lock.is_granted)).collect();
    assert_eq!(listed, [(1, true), (2, false), (3, false)]);
    drop(writer);
    assert!(is_granted(&last));
}

#[test]
fn a_released_lock_passes_to_the_next_request_at_once() {
    let (locks, wanted) = (Arc::<TableLocks>::default(), table("t", Write));
    let [first, _next] = [1, 2].map(|connection| locks.request(connection, wanted.clone()));
    assert!(is_granted(&first));
    drop(first);
    assert!(locks.try_enter(3, &wanted, GivesWay::ToGranted).is_err());
}

#[test]
fn the_global_read_lock_covers_every_table() {
    let locks = Arc::<TableLocks>::default();
    let claim = locks.try_enter(1, &table("t", Write), GivesWay::ToAll).unwrap();
    let lock = locks.request(2, Tables::from([(all_tables(), Read)]));
    assert!(!is_granted(&lock));
    drop(claim);
    assert!(is_granted(&lock));
    assert!(locks.try_enter(1, &table("new", Read), GivesWay::ToGranted).is_ok());
    assert!(locks.try_enter(1, &table("new", Write), GivesWay::ToGranted).is_err());
    assert_eq!(locks.list()[0].table, None);
}

#[test]
fn a_snapshot_cannot_read_a_table_that_was_created_later() {
    let [old, new] = [(1, "old"), (2, "new")]
        .map(|(id, name)| Arc::new(TableInfo { update_ts: 5, ..TableInfo::new(TableId(id), name) }));
    let mut then = InfoSchemaBuilder::new();
    then.put_database(DbInfo::new(DbId(1), "shop")).put_table(DbId(1), Arc::clone(&old));
    let (then, tables) = (then.build(1), [(&old, LockMode::Write), (&new, LockMode::Read)]);
    assert!(!has_newer_tables(&tables[..1], &then));
    assert!(has_newer_tables(&tables, &then));
    assert_eq!(require_readable(&tables, &then).unwrap_err().code, 1412);
}
