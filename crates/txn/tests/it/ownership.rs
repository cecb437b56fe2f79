//! Sharing a TiKV cluster: whose data is refused, and who advances the GC safe point.

use std::time::Duration;

use tidewater_codec::{Key, StartTs, meta_key};
use tidewater_proto::PdService;
use tidewater_txn::internal::{self, check_owner, new_client_for, take_ownership};
use tidewater_txn::{Keyspace, TxnClient, TxnConfig, TxnKind, TxnOptions};
use tidewater_types::internal::Shortcuts;

use crate::cluster::{StoreKind, TestCluster, key, value};

async fn on_tikv(cluster: &TestCluster, keyspace: Option<&str>) -> TxnClient {
    let mut config = TxnConfig::default();
    if let Some(name) = keyspace {
        config.keyspace = Keyspace::new(cluster.pd.create_keyspace(name).await.unwrap().id);
    }
    let (pd, connector) = (cluster.pd.clone(), cluster.connector.clone());
    new_client_for(internal::StoreKind::Tikv, pd, connector, config, Shortcuts::ALL)
}

/// Writes `name=value`. A capitalized name is a metadata key.
async fn write(client: &TxnClient, pair: &str) {
    let (name, text) = pair.split_once('=').unwrap();
    let is_metadata = name.starts_with(char::is_uppercase);
    let mut txn = client.begin(TxnOptions { kind: TxnKind::Optimistic, ..Default::default() }).await.unwrap();
    txn.put(if is_metadata { meta_key::string_key(name.as_bytes()) } else { key(name) }, value(text))
        .unwrap();
    txn.commit().await.unwrap();
}

async fn key_count(cluster: &TestCluster) -> usize {
    let snapshot = cluster.client.snapshot(StartTs(cluster.client.current_timestamp().await.unwrap()));
    snapshot.scan(Key::default()..Key::default()).collect(99).await.unwrap().len()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn foreign_data_is_refused_before_any_write() {
    let (a, b) = (Some("a"), Some("b"));
    // What exists and where, where Tidewater starts, and a part of the refusal.
    let cases = [
        ("other=1", None, None, ""),
        ("BootstrapKey=7", None, None, ""),
        ("BootstrapKey=-460000000000000000", None, None, ""),
        ("BootstrapKey=220", None, None, "the cluster holds the data of TiDB"),
        ("DDLTableVersion=3", None, None, "the cluster holds the data of TiDB"),
        ("NextGlobalID=1", None, None, "another application"),
        ("tenant=1", None, None, "another application"),
        ("DDLTableVersion=3", None, a, ""),
        ("DDLTableVersion=3", b, a, ""),
        ("DDLTableVersion=3", a, a, "holds the data of TiDB"),
        ("BootstrapKey=220", a, None, "keyspace \"a\" of the cluster holds the data of TiDB"),
        ("tenant=1", a, None, ""),
    ];
    for case @ (pair, place, own, refusal) in cases {
        let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
        write(&on_tikv(&cluster, place).await, pair).await;
        let client = on_tikv(&cluster, own).await;
        let checked = check_owner(&client).await;
        assert_eq!(key_count(&cluster).await, 1, "{case:?}");
        for result in [checked, take_ownership(&client).await, take_ownership(&client).await] {
            let said = result.err().map(|error| error.to_string()).unwrap_or_default();
            assert!(said.contains(refusal) && said.is_empty() == refusal.is_empty(), "{case:?}: {said}");
        }
        assert_eq!(key_count(&cluster).await, 1 + usize::from(refusal.is_empty()), "{case:?}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_mark_is_no_number_and_survives_a_tidb_in_another_keyspace() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let (one, other) = (on_tikv(&cluster, None).await, on_tikv(&cluster, None).await);
    futures::future::try_join(take_ownership(&one), take_ownership(&other)).await.unwrap();
    let mark = cluster.optimistic().await.get(&meta_key::string_key(b"DDLTableVersion")).await.unwrap();
    assert_eq!(mark.as_deref(), Some(&b"this data belongs to Tidewater; TiDB must not use it"[..]));
    write(&on_tikv(&cluster, Some("tidb")).await, "DDLTableVersion=3").await;
    take_ownership(&one).await.unwrap();
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_keyspace_holds_the_safe_point_back_but_does_not_advance_it() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let (inside, outside) = (on_tikv(&cluster, Some("a")).await, on_tikv(&cluster, None).await);
    let now = || async { StartTs(outside.current_timestamp().await.unwrap()) };
    tokio::time::sleep(Duration::from_secs(600)).await;
    let open = inside.snapshot(now().await);
    tokio::time::sleep(Duration::from_secs(600)).await;
    inside.claim_versions("reader", Duration::from_secs(86_400)).await.unwrap();
    assert_eq!(inside.collect_garbage(now().await).await.unwrap(), StartTs::default());
    assert_eq!(cluster.pd.get_gc_safe_point(Default::default()).await.unwrap().safe_point, 0);
    let advanced = outside.collect_garbage(now().await).await.unwrap();
    assert!(StartTs::default() < advanced && advanced < open.ts(), "{advanced}");
    assert_eq!(inside.collect_garbage(now().await).await.unwrap(), advanced);
}
