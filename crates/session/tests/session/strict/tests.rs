//! The mismatches with TiKV that SQL files cannot show, and proof that the model finds the others.

use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message;
use tidewater_backup::{BackupError, holding_gc};
use tidewater_codec::{Key, StartTs};
use tidewater_proto::{PdService, StoreRequest, StoreService, kvrpcpb, pdpb, tipb};
use tidewater_session::{Session, TableSplit};
use tidewater_txn::{LockOptions, Locking, Transaction, TxnError, TxnKind, TxnOptions};

use super::Tikv;
use crate::harness::{Answer, code, root};
use crate::nodes::must;

const HOUR_MICROS: i64 = 3_600_000_000;

async fn open() -> (Tikv, Session) {
    let tikv = Tikv::open(TableSplit::Never).await;
    let session = root(&tikv.database);
    (tikv, session)
}

async fn column(session: &mut Session, sql: &str) -> Vec<String> {
    let Answer::Rows(rows) = must(session, sql).await else { panic!("{sql} returns no rows") };
    rows.concat()
}

async fn begin(tikv: &Tikv) -> Transaction {
    let options = TxnOptions { kind: TxnKind::Pessimistic, ..Default::default() };
    tikv.database.services().client.begin(options).await.unwrap()
}

fn change_scan(request: &mut StoreRequest, change: fn(&mut tipb::Executor)) {
    if let StoreRequest::Coprocessor(request) = request {
        let mut dag = tipb::DagRequest::decode(request.data.clone()).unwrap();
        change(&mut dag.executors[0]);
        request.data = dag.encode_to_vec().into();
    }
}

#[tokio::test]
async fn the_model_punishes_careless_scans() {
    let (tikv, mut session) = open().await;
    let create = "CREATE TABLE t (k VARCHAR(9) COLLATE latin1_swedish_ci PRIMARY KEY CLUSTERED, a INT, b INT, \
                  UNIQUE (a, b))";
    must(&mut session, create).await;
    must(&mut session, "INSERT INTO t VALUES ('x', 5, 1)").await;
    let (by_prefix, by_key) = ("SELECT b FROM t WHERE a = 5", "SELECT k FROM t USE INDEX (PRIMARY)");
    assert_eq!(column(&mut session, by_prefix).await, ["1"]);
    assert_eq!(column(&mut session, by_key).await, ["x"]);
    *tikv.store.sabotage.lock() = Some(|request| {
        change_scan(request, |scan| {
            scan.idx_scan.iter_mut().for_each(|scan| scan.unique = Some(true));
            if let Some(scan) = &mut scan.tbl_scan {
                scan.primary_prefix_column_ids.clear();
                scan.columns.iter_mut().for_each(|column| column.collation = -8);
            }
        });
    });
    assert!(column(&mut session, by_prefix).await.is_empty());
    assert_ne!(column(&mut session, by_key).await, ["x"]);
    *tikv.store.sabotage.lock() = None;

    let context = Some(kvrpcpb::Context { request_source: "_omitting_2".to_owned(), ..Default::default() });
    tikv.store
        .call(StoreRequest::Get(kvrpcpb::GetRequest { context, key: "t".into(), version: 1 }))
        .await
        .unwrap();
    tikv.store.call(StoreRequest::Gc(Default::default())).await.unwrap_err();
    assert_eq!(tikv.take_violations().len(), 2);
    tikv.close().await;
}

#[tokio::test]
async fn garbage_collection_removes_dropped_tables_and_old_backups_are_refused() {
    let (tikv, mut session) = open().await;
    let services = tikv.database.services().clone();
    must(&mut session, "CREATE TABLE t (a INT PRIMARY KEY)").await;
    must(&mut session, "CREATE TABLE kept (a INT PRIMARY KEY)").await;
    must(&mut session, "INSERT INTO t VALUES (1)").await;
    let old = StartTs(services.client.current_timestamp().await.unwrap());
    must(&mut session, "DROP TABLE t").await;
    tikv.pd.has_tiflash.store(true, Ordering::Relaxed);
    tikv.clock.advance_micros(HOUR_MICROS);
    assert!(!tidewater_schema::collect_garbage(&services).await.unwrap().is_empty());
    let late = holding_gc(&*tikv.pd, old, "", async {}).await;
    assert!(matches!(late, Err(BackupError::Collected { .. })), "{late:?}");

    // A round that stops halfway leaves PD's first safe point above the second.
    tikv.clock.advance_micros(HOUR_MICROS);
    let now = StartTs(services.client.current_timestamp().await.unwrap());
    tidewater_schema::claim_versions(&services).await.unwrap();
    let request = pdpb::UpdateServiceGcSafePointRequest {
        service_id: "gc_worker".into(),
        ttl: i64::MAX,
        safe_point: now.into_inner(),
        ..Default::default()
    };
    tikv.pd.update_service_gc_safe_point(request).await.unwrap();
    tidewater_schema::collect_garbage(&services).await.unwrap();
    holding_gc(&*tikv.pd, now, "", async {}).await.unwrap();
    assert!(column(&mut session, "OPTIMIZE TABLE kept").await.contains(&"OK".to_owned()));
    assert!(services.client.destroy_range(Key::new("t")..Key::default()).await.is_err());
    tikv.close().await;
}

#[tokio::test]
async fn requests_stay_within_the_limits() {
    let (tikv, mut session) = open().await;
    must(&mut session, "CREATE TABLE t (k VARBINARY(3000) PRIMARY KEY, v LONGBLOB)").await;
    assert_eq!(code(&mut session, "INSERT INTO t VALUES ('a', REPEAT('x', 9 << 20))").await, 8025);
    must(&mut session, "INSERT INTO t VALUES ('a', REPEAT('x', 7 << 20))").await;
    assert_eq!(column(&mut session, "SELECT LENGTH(v) FROM t").await, [(7 << 20).to_string()]);

    // Each lock repeats the long primary key.
    let mut txn = begin(&tikv).await;
    let primary = Key::new([&b"t"[..], &[0; 3000]].concat());
    txn.lock_keys([primary], LockOptions::default()).await.unwrap();
    for number in 0..3000 {
        txn.put(Key::new(format!("t\0a{number}")), "v").unwrap();
    }
    txn.commit().await.unwrap();
    tikv.close().await;
}

#[tokio::test]
async fn a_backward_scan_needs_no_upper_bound() {
    let (tikv, _session) = open().await;
    let mut txn = begin(&tikv).await;
    txn.put(Key::new(*b"t\xfe"), "v").unwrap();
    txn.commit().await.unwrap();
    let found =
        begin(&tikv).await.snapshot().scan_reverse(Key::new(*b"t\xfd")..Key::default()).collect(9).await;
    assert_eq!(found.unwrap().len(), 1);
    // Only storage with API version 1 takes such a range.
    assert!(tikv.take_violations().iter().all(|violation| violation.contains("invalid key mode")));
    tikv.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_waits_for_a_live_lock_and_reports_a_lost_one() {
    let (tikv, _session) = open().await;
    let (first, second) = (Key::new("t\0a"), Key::new("t\0b"));
    let mut holder = begin(&tikv).await;
    holder.lock_keys([second.clone()], LockOptions::default()).await.unwrap();
    let mut writer = begin(&tikv).await;
    writer.lock_keys([first.clone()], LockOptions::default()).await.unwrap();
    writer.put_with(second.clone(), "writer", Locking::Guarded).unwrap();
    let commit = tokio::spawn(async move { writer.commit().await });
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!commit.is_finished());
    holder.rollback().await.unwrap();
    commit.await.unwrap().unwrap();

    let mut loser = begin(&tikv).await;
    loser.lock_keys([first.clone()], LockOptions::default()).await.unwrap();
    loser.put(first.clone(), "loser").unwrap();
    // The lock expires, and another transaction writes the key.
    tikv.clock.advance_micros(30_000_000);
    let mut winner = begin(&tikv).await;
    winner.put(first, "winner").unwrap();
    winner.commit().await.unwrap();
    let lost = loser.commit().await;
    assert!(matches!(lost, Err(TxnError::RolledBack { .. })), "{lost:?}");
    tikv.close().await;
}
