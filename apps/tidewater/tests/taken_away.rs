//! Machines leave for good while clients work: a store that is emptied, one that has lost its disk, a member of the
//! placement driver.

use serde_json::Value;

use crate::cluster_process::ClusterProcess;
use crate::ctl::{Ctl, stores_of, until};
use crate::transfers::{Transfers, open_accounts};

const STORES: usize = 4;
const PDS: usize = 3;
const REPLICAS: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn machines_are_taken_away_and_nothing_is_missing() {
    let mut cluster = ClusterProcess::start_with(STORES, PDS);
    let addresses: Vec<_> = (0..PDS).map(|index| cluster.pd_address_of(index)).collect();
    let ctl = Ctl(addresses.join(","));
    let _report = ReportOnFailure(&ctl);
    // Half a minute would be most of this test.
    ctl.text(&["config", "set", "max-store-silence", "5s"]);
    // They were started one after the other, and so have their ids in that order.
    let ids = store_ids(&ctl);
    let (emptied, lost) = (ids[0], ids[1]);
    open_accounts(&cluster.options()).await;
    until("all regions have their replicas", || is_placed(&ctl, &[])).await;
    let transfers = Transfers::start(vec![cluster.options()]);
    transfers.progress().await;

    ctl.text(&["store", &emptied.to_string(), "offline"]);
    until("the store is empty and has left", || state_of(&ctl, emptied) == "Tombstone").await;
    cluster.stores[0].stop();
    assert!(!store_ids(&ctl).contains(&emptied));
    let refusal = cluster.stores[0].refused();
    assert!(refusal.contains("removed from the cluster"), "{refusal}");
    until("all regions have their replicas elsewhere", || is_placed(&ctl, &[emptied])).await;
    transfers.progress().await;

    cluster.stores[1].kill();
    // The one that gives out timestamps; its process may do what it likes.
    let leader = ctl.json(&["members"])["leader"]["name"].as_str().expect("a leader").to_owned();
    ctl.text(&["members", "remove", &leader]);
    transfers.progress().await;
    let members = ctl.text(&["members"]);
    assert!(!members.contains(&leader) && members.lines().count() == PDS, "{members}");

    cluster.wipe_store(1);
    let refusal = cluster.stores[1].refused();
    let destroyed = ["store", &lost.to_string(), "destroyed"];
    assert!(refusal.contains(&format!("tidewater ctl {}", destroyed.join(" "))), "{refusal}");
    until("the silent store counts as destroyed", || ctl.run(&destroyed).status.success()).await;
    cluster.stores[1].restart();
    until("a new store has its replicas", || is_placed(&ctl, &[emptied, lost])).await;
    until("the old one has left", || state_of(&ctl, lost) == "Tombstone").await;
    transfers.progress().await;
    transfers.finish().await;
}

/// Prints what the placement driver knows if the test fails: a wait that ran out does not tell what was stuck.
struct ReportOnFailure<'a>(&'a Ctl);

impl Drop for ReportOnFailure<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for page in ["stores", "regions", "operators"] {
                eprintln!("{}", String::from_utf8_lossy(&self.0.run(&[page]).stdout));
            }
        }
    }
}

fn store_ids(ctl: &Ctl) -> Vec<u64> {
    let page = ctl.json(&["stores"]);
    let stores = page["stores"].as_array().expect("stores");
    stores.iter().filter_map(|store| store["store"]["id"].as_u64()).collect()
}

fn state_of(ctl: &Ctl, store_id: u64) -> Value {
    ctl.json(&["store", &store_id.to_string()])["store"]["state_name"].clone()
}

/// Whether every region has all of its replicas, and none on a store that is gone.
fn is_placed(ctl: &Ctl, gone: &[u64]) -> bool {
    let page = ctl.json(&["regions", "--limit", "0"]);
    let regions = page["regions"].as_array().expect("regions");
    let is_whole = |region: &Value| {
        let peers = region["peers"].as_array().expect("peers");
        let voters = peers.iter().filter(|peer| peer["role_name"] == "Voter").count();
        voters == REPLICAS && !stores_of(region).iter().any(|store_id| gone.contains(store_id))
    };
    !regions.is_empty() && regions.iter().all(is_whole)
}
