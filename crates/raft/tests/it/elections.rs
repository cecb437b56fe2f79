//! Who stands for election, and who does not though nothing is heard of the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_proto::raftpb::{self, request::Body};
use tidewater_raft::Transport;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Fate, GROUP, Wire, peer, restless};

/// Has a store say something that is for no group, now and for as long as the cluster lives.
fn keep_talking(cluster: &Cluster, from_store: u64) {
    let (network, stores) = (cluster.network.clone(), cluster.stores.keys().copied().collect::<Vec<_>>());
    tokio::spawn(async move {
        loop {
            for to_store in stores.iter().filter(|store| **store != from_store) {
                let sign = raftpb::Request { from_store, to_store: *to_store, ..Default::default() };
                let _ = Wire(network.clone()).send(sign).await;
            }
            sleep(Duration::from_millis(100)).await;
        }
    });
}

fn terms(cluster: &Cluster) -> Vec<u64> {
    (1..=3).map(|store| cluster.group(store).status().term).collect()
}

/// An election would give a store that is late with everything even more to do.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_late_leader_whose_store_lives_is_asked_before_anybody_stands() {
    let cluster = Cluster::start(3, restless()).await;
    let leader = cluster.leader().await;
    let before = terms(&cluster);
    let is_late = Arc::new(AtomicBool::new(true));
    let late = is_late.clone();
    *cluster.network.tamper.lock() = Some(Box::new(move |request| match request.body {
        Some(Body::Append(_)) if late.load(Ordering::Relaxed) => Fate::Hangs,
        _ => Fate::Arrives,
    }));
    keep_talking(&cluster, leader);
    // Four times as long as others would have waited.
    sleep(Duration::from_secs(5)).await;
    assert_eq!(terms(&cluster), before);
    is_late.store(false, Ordering::Relaxed);
    assert_eq!(cluster.leader().await, leader);
    // If it stays so nobody knows what is wrong, and another one leads.
    is_late.store(true, Ordering::Relaxed);
    let is_replaced = || terms(&cluster).into_iter().min() > before.iter().copied().max();
    cluster.wait("nobody stands", || is_replaced().then_some(())).await;
}

/// Its store goes on with other groups.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_member_that_has_stopped_is_replaced_though_its_store_lives() {
    let cluster = Cluster::start(3, restless()).await;
    cluster.put("a").await;
    let leader = cluster.leader().await;
    keep_talking(&cluster, leader);
    let others: Vec<_> = (1..=3).filter(|store| *store != leader).collect();
    let since = Instant::now();
    cluster.node(leader).stop(GROUP).await;
    let new = || others.iter().any(|store| cluster.group(*store).has_lease()).then_some(());
    cluster.wait("nobody leads", new).await;
    assert!(since.elapsed() < Duration::from_secs(2), "{:?}", since.elapsed());
}

/// The laggard still follows the dead leader, and does not know the only other voter.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_voter_that_has_missed_a_change_elects_the_new_member() {
    let mut cluster = Cluster::start(3, restless()).await;
    cluster.put("a").await;
    let leader = cluster.leader().await;
    let others: Vec<_> = (1..=3).filter(|store| *store != leader).collect();
    let (laggard, leaver) = (others[0], others[1]);
    cluster.add_store(4);
    cluster.boot(4);
    cluster.open(4).await;
    cluster.isolate(laggard, true);
    cluster.group(leader).add_learner(peer(4), 4).await.unwrap();
    cluster.group(leader).change_voters([peer(4)], [peer(leaver)]).await.unwrap();
    cluster.kill(leader).await;
    cluster.kill(leaver).await;
    cluster.isolate(laggard, false);
    assert_eq!(cluster.leader().await, 4);
}
