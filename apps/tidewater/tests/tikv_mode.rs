//! The programs on a cluster that passes for TiKV, because its store is registered with TiKV's version.

use std::process::Command;
use std::sync::Arc;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tidewater_cdc::KeyFeed;
use tidewater_codec::{Key, meta_key};
use tidewater_proto::{PdService, pdpb};
use tidewater_rpc::{ChannelOptions, GrpcConnector, GrpcPd};
use tidewater_txn::internal::{Feature, open_cluster};
use tidewater_txn::{TxnClient, TxnConfig, TxnKind, TxnOptions};
use tidewater_types::internal::Shortcuts;

use crate::cluster_process::{Part, accepted, free_address, free_port, root_at};
use crate::refusals::refused_with;

const MANUAL: &str = include_str!("../../../docs/operations/tikv.md");

#[test]
fn the_manual_lists_the_refused_features() {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("Unsupported features")).unwrap();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next());
    let listed: Vec<_> = rows.skip(2).map(str::to_lowercase).collect();
    assert_eq!(listed, Vec::from_iter(Feature::ALL.iter().map(|feature| feature.name().to_lowercase())));
}

async fn register_as(pd: &dyn PdService, version: &str) {
    let mut store = pd.get_all_stores(Default::default()).await.unwrap().stores.remove(0);
    version.clone_into(&mut store.version);
    pd.put_store(pdpb::PutStoreRequest { store: Some(store), ..Default::default() }).await.unwrap();
}

async fn put(client: &TxnClient, key: Key, value: &'static str) {
    let mut txn = client.begin(TxnOptions { kind: TxnKind::Optimistic, ..Default::default() }).await.unwrap();
    txn.put(key, value).unwrap();
    txn.commit().await.unwrap();
}

fn succeed(arguments: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_tidewater")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

async fn start_sql(arguments: &[&str]) -> (Part, Conn) {
    let port = free_port();
    let part =
        Part::start("sql", &[&["sql", "--status", "0", "-P", &port.to_string()][..], arguments].concat());
    (part, accepted(&root_at(port)).await)
}

async fn column(conn: &mut Conn, sql: &str) -> Vec<String> {
    conn.query(sql).await.expect(sql)
}

/// Runs statements up to the first error. Without one, returns the warnings of the last.
async fn complaint(conn: &mut Conn, statements: &str) -> String {
    for statement in statements.split("; ") {
        if let Err(error) = conn.query_drop(statement).await {
            return error.to_string();
        }
    }
    format!("{:?}", conn.query::<(String, u16, String), _>("SHOW WARNINGS").await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_beside_tidb_has_a_database_without_the_refused_features() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (pd_address, store) = (free_address().0, free_address().0);
    let address = pd_address.as_str();
    let _pd =
        Part::start("pd", &["pd", "--client-urls", &format!("http://{address}"), "--data-dir", &path("pd")]);
    let place = ["store", "--addr", &store, "--status-addr", "127.0.0.1:0", "--data-dir", &path("store")];
    let _store = Part::start("store", &[&place[..], &["--pd", address]].concat());
    let pd = GrpcPd::connect(&[address.to_owned()], ChannelOptions::default()).await.unwrap();
    let connector = Arc::new(GrpcConnector::new(ChannelOptions::default()));
    let outside = TxnClient::new(pd.clone(), connector.clone(), TxnConfig::default());
    let refused_sql = |more: &[&str]| {
        refused_with(&[&["sql", "--path", address, "-P", "0", "--status", "0"][..], more].concat())
    };
    let contains = |said: String, part: &str| assert!(said.contains(part), "no {part:?} in: {said}");

    put(&outside, Key::new("a key-value client"), "1").await;
    succeed(&["backup", "--pd", address, "--to", &path("not-sql")]);
    for name in ["shop", "copy"] {
        pd.create_keyspace(name).await.unwrap();
    }
    contains(refused_sql(&["--keyspace-name", "shop"]), "requires TiKV");
    register_as(&*pd, "8.1.2").await;
    contains(refused_sql(&[]), "is too old");
    register_as(&*pd, "8.5.3").await;
    put(&outside, meta_key::bootstrap(), "220").await;
    contains(refused_sql(&[]), "the cluster holds the data of TiDB");
    contains(refused_with(&["backup", "--pd", address, "--to", &path("tidb")]), "the data of TiDB");
    contains(refused_sql(&["--keyspace-name", "typo"]), "does not exist");

    let (_shop, mut shop) = start_sql(&["--path", address, "--keyspace-name", "shop"]).await;
    let setup = "USE test; CREATE TABLE t (id INT PRIMARY KEY, v INT, e VECTOR(1)); \
                 INSERT INTO t (id, v) VALUES (1, 10), (7, 70); CREATE INDEX v ON t (v); ADMIN CHECK TABLE t";
    assert_eq!(complaint(&mut shop, setup).await, "[]");
    shop.query_drop("SPLIT TABLE t BY (5)").await.unwrap();
    let regions: Vec<mysql_async::Row> = shop.query("SHOW TABLE t REGIONS").await.unwrap();
    assert!(regions.iter().any(|row| row.get::<String, _>(1).unwrap().ends_with("_r_5")), "{regions:?}");
    assert_eq!(column(&mut shop, "SELECT @@tidewater_range_locks + 0 = 0").await, ["1"]);

    let archive = format!("'local://{}'", path("archive"));
    for feature in Feature::ALL {
        let statements: &[&str] = match feature {
            Feature::ColumnarReplicas => &["ALTER TABLE t SET TIFLASH REPLICA 1"],
            Feature::VectorIndexes => &[
                "CREATE VECTOR INDEX e ON t ((VEC_L2_DISTANCE(e)))",
                "ALTER TABLE t ADD COLUMN w INT, ADD VECTOR INDEX e ((VEC_L2_DISTANCE(e)))",
                "CREATE TABLE u (e VECTOR(1), VECTOR INDEX ((VEC_L2_DISTANCE(e))))",
            ],
            Feature::Branches => &["CREATE DATABASE branch CLONE shop"],
            Feature::RangeLocks => {
                &["SET tidewater_range_locks = 1", "SET GLOBAL tidewater_range_locks = ON"]
            }
            Feature::PreparedTransactions => {
                let prepare = "XA START 'x'; UPDATE t SET v = 71 WHERE id = 7; XA END 'x'; XA PREPARE 'x'";
                contains(complaint(&mut shop, prepare).await, feature.refusal());
                shop.query_drop("XA COMMIT 'x' ONE PHASE").await.unwrap();
                &[]
            }
            Feature::PlacementPolicies => &["CREATE PLACEMENT POLICY p FOLLOWERS = 2"],
            Feature::BinaryLog => {
                contains(refused_sql(&["--keyspace-name", "shop", "--log-bin"]), feature.refusal());
                &[]
            }
            Feature::ChangeFeed => {
                let opening =
                    open_cluster(pd.clone(), connector.clone(), TxnConfig::default(), Shortcuts::ALL, None);
                let feed = KeyFeed::new(opening.await.unwrap(), "test", Vec::new());
                contains(feed.subscribe().await.unwrap_err().to_string(), feature.refusal());
                &[]
            }
            Feature::IncrementalBackup => &["BACKUP DATABASE * TO {archive} INCREMENTAL"],
            Feature::LogBackup => &["BACKUP LOGS TO {archive}"],
            Feature::KeyValueRestore => {
                let restore =
                    ["restore", "--pd", address, "--keyspace-name", "copy", "--from", &path("not-sql")];
                contains(refused_with(&restore), feature.refusal());
                &[]
            }
            Feature::HeldLocks => &["SELECT * FROM performance_schema.data_locks"],
            Feature::LockHistory => &[
                "SELECT * FROM information_schema.deadlocks",
                "SELECT * FROM information_schema.lock_wait_history",
                "SHOW ENGINE INNODB STATUS",
            ],
            Feature::KeyTraffic => &["SELECT * FROM information_schema.key_traffic"],
            Feature::ComponentAccess => &["SET CONFIG tikv storage.block-cache = '4GiB'", "SHOW CONFIG"],
            Feature::ClusterTools => {
                contains(refused_with(&["ctl", "--pd", address, "regions"]), feature.refusal());
                contains(refused_with(&["recover", "tables", "--pd", address]), feature.refusal());
                &[]
            }
        };
        for sql in statements {
            let said = complaint(&mut shop, &sql.replace("{archive}", &archive)).await;
            assert!(said.contains("1235") && said.contains(feature.refusal()), "{sql}: {said}");
        }
    }

    shop.query_drop(format!("BACKUP DATABASE * TO {archive}")).await.unwrap();
    succeed(&["backup", "--pd", address, "--keyspace-name", "shop", "--to", &path("shop")]);
    succeed(&["restore", "--pd", address, "--keyspace-name", "copy", "--from", &path("shop")]);
    std::fs::write(path("copy.toml"), "keyspace-name = 'copy'").unwrap();
    let (_copy, mut copy) = start_sql(&["--path", address, "-C", &path("copy.toml")]).await;
    copy.query_drop("DROP TABLE test.t").await.unwrap();
    copy.query_drop(format!("RESTORE DATABASE test FROM {archive}")).await.unwrap();
    copy.query_drop("DELETE FROM test.t WHERE v = 10").await.unwrap();
    assert_eq!(column(&mut shop, "SELECT SUM(v) FROM test.t").await, ["81"]);
    assert_eq!(column(&mut copy, "SELECT SUM(v) FROM test.t").await, ["71"]);
    // The refused incremental backup is listed as a failed job.
    for (conn, count) in [(&mut shop, 3), (&mut copy, 0)] {
        assert_eq!(conn.query::<mysql_async::Row, _>("SHOW BACKUPS").await.unwrap().len(), count);
    }
    contains(complaint(&mut copy, &format!("BACKUP DATABASE * TO {archive}")).await, "another cluster");
    let tidb = outside.snapshot(tidewater_txn::Snapshot::LATEST).scan(Key::new("m")..Key::new("u"));
    assert_eq!(tidb.collect(9).await.unwrap().len(), 1, "nothing was written outside the keyspaces");
}
