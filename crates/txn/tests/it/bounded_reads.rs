//! Scans and lookups that end at a size return what a map has, whether or not the store knows the limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::{Key, StartTs};
use tidewater_txn::TxnConfig;
use tidewater_txn::internal::{KeyPages, keys_exist, new_client, page_bytes};
use tidewater_types::internal::{Shortcut, Shortcuts};

use crate::cluster::{StoreKind, TestCluster, key};

const VALUE_BYTES_MAX: usize = 1_500;

fn random_key(random: &mut SmallRng) -> Key {
    key(&format!("{}{:02}", ["a", "m", "x"][random.random_range(0..3)], random.random_range(0..60)))
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn pages_end_at_their_size_and_omit_nothing() {
    for seed in 0..testkit::seeds(12, 400) {
        let (random, kind) =
            (&mut SmallRng::seed_from_u64(seed), [StoreKind::Real, StoreKind::Fake][seed as usize % 2]);
        let (cluster, mut model) = (TestCluster::start(kind, TxnConfig::default()).await, BTreeMap::new());
        cluster.split_at(&["a30", "m", "x"][..random.random_range(0..4)]).await;
        let mut txn = cluster.optimistic().await;
        for number in 0..100 {
            // Sums of these lengths often reach the limit exactly.
            let length = [1, 1, 256, 512, VALUE_BYTES_MAX][random.random_range(0..5)];
            let (key, value) = (random_key(random), Bytes::from(vec![number; length]));
            txn.put(key.clone(), value.clone()).unwrap();
            model.insert(key, value);
        }
        txn.commit().await.unwrap();
        let shortcuts = Shortcuts::ALL.without(Shortcut::WritesInMemory);
        let client =
            new_client(cluster.pd.clone(), cluster.connector.clone(), TxnConfig::default(), shortcuts);
        let snapshot = client.snapshot(StartTs(client.current_timestamp().await.unwrap()));
        let bytes_max = page_bytes(&snapshot) + VALUE_BYTES_MAX;

        for is_reverse in [false, true] {
            let all = key("")..key("");
            let (mut scan, mut pairs) =
                (if is_reverse { snapshot.scan_reverse(all) } else { snapshot.scan(all) }, Vec::new());
            while let Some(page) = scan.next_page().await.unwrap() {
                let bytes: usize = page.iter().map(|(_, value)| value.len()).sum();
                assert!(bytes < bytes_max || kind == StoreKind::Fake, "seed {seed}: a page of {bytes} bytes");
                pairs.extend(page);
            }
            if is_reverse {
                pairs.reverse();
            }
            assert!(pairs == Vec::from_iter(model.clone()), "seed {seed}: the scan differs");
        }

        let keys: Vec<Key> = (0..300).map(|_| random_key(random)).collect();
        let (mut pages, mut values) = (KeyPages::default(), Vec::new());
        while values.len() < keys.len() {
            let rest = Vec::from_iter(&keys[values.len()..]);
            let page = pages.next(&snapshot, &rest).await.unwrap();
            let distinct: BTreeMap<_, _> = rest.iter().zip(&page).collect();
            let bytes: usize = distinct.into_values().flatten().map(Bytes::len).sum();
            assert!(!page.is_empty() && bytes < bytes_max, "seed {seed}: a page of {bytes} bytes");
            values.extend(page);
        }
        assert!(values.iter().map(Option::as_ref).eq(keys.iter().map(|key| model.get(key))), "seed {seed}");
        let exist = keys_exist(&snapshot, &keys).await.unwrap();
        assert!(exist.into_iter().eq(values.iter().map(Option::is_some)), "seed {seed}");
    }
}
