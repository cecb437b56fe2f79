use tidewater_catalog::DbInfo;

use super::*;

const ORDERS: TableId = TableId(10);
const STOCK: TableId = TableId(11);

/// Each version changes `orders` in a way that can coexist with the version before.
fn schema(version: u32) -> Arc<InfoSchema> {
    let mut builder = InfoSchemaBuilder::new();
    builder.put_database(DbInfo::new(DbId(1), "shop"));
    builder.put_table(DbId(1), TableInfo { update_ts: version.into(), ..TableInfo::new(ORDERS, "orders") });
    builder.put_table(DbId(1), TableInfo::new(STOCK, "stock"));
    Arc::new(builder.build(version.into()))
}

fn lock(set: &LockSet, table: TableId) -> Result<(), LockConflict> {
    set.acquire(&[(schema(1).table_by_id(table).unwrap(), LockMode::Write)], || schema(1))
}

fn transaction(node: &Arc<MetadataLocks>, table: TableId) -> Result<LockSet, LockConflict> {
    let set = node.lock_set(1, 0, LockScope::Transaction);
    lock(&set, table).map(|()| set)
}

fn request(node: &MetadataLocks, id: u64, kind: RequestKind) {
    node.install(1, Some(&Request { id, kind, tables: [ORDERS].into(), owner: None }));
}

#[test]
fn a_barrier_waits_only_for_earlier_locks_on_its_tables() {
    let node = MetadataLocks::new();
    let (earlier, _unrelated) = (transaction(&node, ORDERS).unwrap(), transaction(&node, STOCK).unwrap());
    request(&node, 7, RequestKind::Barrier);
    let _later = transaction(&node, ORDERS).unwrap();
    assert!(node.grant().is_empty());
    let releases = node.releases();
    drop(earlier);
    assert!(releases.has_changed().unwrap());
    assert_eq!(node.grant(), [7]);
}

#[test]
fn an_exclusive_request_stops_transactions_but_not_queries() {
    let node = MetadataLocks::new();
    request(&node, 7, RequestKind::Exclusive);
    assert_eq!(transaction(&node, ORDERS).err(), Some(LockConflict::Closed(ORDERS)));
    let query = node.lock_set(2, 0, LockScope::Query);
    lock(&query, ORDERS).unwrap();
    assert_eq!(node.grant(), [7]);
}

#[test]
fn a_drain_lets_started_transactions_finish_and_stops_new_ones() {
    let node = MetadataLocks::new();
    request(&node, 7, RequestKind::Exclusive);
    let started = transaction(&node, STOCK).unwrap();
    assert_eq!(lock(&started, ORDERS), Err(LockConflict::Closed(ORDERS)));
    request(&node, 8, RequestKind::Drain);
    assert!(node.grant().is_empty());
    assert_eq!(transaction(&node, STOCK).err(), Some(LockConflict::Closed(STOCK)));
    lock(&started, ORDERS).unwrap();
    drop(started);
    assert_eq!(node.grant(), [8]);
}

#[test]
fn a_transaction_keeps_its_version_until_the_lock_is_revoked() {
    let node = MetadataLocks::new();
    let set = transaction(&node, ORDERS).unwrap();
    let seen = || set.schema(schema(2)).table_by_id(ORDERS).unwrap().update_ts;
    assert_eq!((seen(), node.oldest_version(&schema(2))), (1, 1));
    node.revoke_outdated(&schema(2));
    assert_eq!((seen(), node.oldest_version(&schema(2))), (2, 2));
    let outdated = set.acquire(&[(schema(1).table_by_id(ORDERS).unwrap(), LockMode::Read)], || schema(2));
    assert_eq!(outdated, Err(LockConflict::Changed));
}

fn owned(id: u64, connection: u64, table: TableId) -> Request {
    let owner = Some(Owner { node: 0, connection, start_ts: connection });
    Request { id, kind: RequestKind::Exclusive, tables: [table].into(), owner }
}

#[test]
fn an_owned_request_ignores_the_locks_of_its_owner_and_holds_back_jobs() {
    let node = MetadataLocks::new();
    let own = transaction(&node, ORDERS).unwrap();
    assert!(node.install_unless_contended(2, &owned(6, 1, ORDERS)));
    assert!(!node.install_unless_contended(3, &owned(8, 2, ORDERS)));
    assert_eq!(node.grant(), [6]);
    drop(own);
    request(&node, 7, RequestKind::Barrier);
    assert_eq!(node.grant(), [6]);
    let releases = node.releases();
    node.install(2, None);
    assert!(releases.has_changed().unwrap() && !node.has_owned_requests());
    assert_eq!(node.grant(), [7]);
}

#[test]
fn a_transaction_whose_lock_was_revoked_is_excluded_from_a_locked_table() {
    let node = MetadataLocks::new();
    let set = transaction(&node, ORDERS).unwrap();
    assert!(node.install_unless_contended(2, &owned(6, 2, ORDERS)));
    assert!(!set.is_excluded_from([ORDERS].into_iter()));
    node.revoke_outdated(&schema(1));
    assert!(set.is_excluded_from([ORDERS].into_iter()) && !set.is_excluded_from([STOCK].into_iter()));
}

#[test]
fn a_transaction_does_not_wait_for_one_that_waits_for_it() {
    let node = MetadataLocks::new();
    let set = transaction(&node, STOCK).unwrap();
    assert!(node.install_unless_contended(2, &owned(6, 2, ORDERS)));
    assert_eq!(node.grant(), [6]);
    assert_eq!(lock(&set, ORDERS), Err(LockConflict::Closed(ORDERS)));
    assert!(node.install_unless_contended(3, &owned(7, 2, STOCK)));
    assert_eq!(lock(&set, ORDERS), Err(LockConflict::Deadlock));
}
