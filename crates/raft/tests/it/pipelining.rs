//! Overlapping rounds, and batches for the follower that is not needed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tidewater_proto::raftpb::{Request, request::Body};
use tidewater_raft::internal::Pacing;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Fate, restless};

const MILLI: Duration = Duration::from_millis(1);

fn tamper(cluster: &Cluster, fate: impl FnMut(&mut Request) -> Fate + Send + 'static) {
    *cluster.network.tamper.lock() = Some(Box::new(fate));
}

fn entries_of(request: &Request) -> usize {
    match &request.body {
        Some(Body::Append(append)) => append.entries.len(),
        _ => 0,
    }
}

/// Proposes at these times, and returns how long each proposal took.
async fn propose_at(cluster: &Cluster, millis: impl IntoIterator<Item = u32>) -> Vec<Duration> {
    let group = &cluster.group(cluster.leader().await);
    join_all(millis.into_iter().map(async |at| {
        sleep(at * MILLI).await;
        let started = Instant::now();
        group.propose(Bytes::from(at.to_string())).await.unwrap();
        started.elapsed()
    }))
    .await
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn each_writer_waits_for_one_round_trip() {
    let cluster = Cluster::start(3, restless()).await;
    cluster.leader().await;
    tamper(&cluster, |_| Fate::IsAnsweredAfter(19 * MILLI));
    cluster.put("the group learns that rounds are slow").await;
    let took = propose_at(&cluster, (0..50).map(|number| number * 3)).await;
    assert!(took.iter().all(|took| (20 * MILLI..=22 * MILLI).contains(took)), "{took:?}");
    cluster.converge(1..=3, 51).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_reordered_append_is_sent_at_most_twice() {
    for seed in 0..8 {
        let cluster = Cluster::start(3, restless()).await;
        cluster.put("first").await;
        cluster.converge(1..=3, 1).await;
        let (mut random, sent) = (SmallRng::seed_from_u64(seed), Arc::new(Mutex::new(0)));
        let counted = sent.clone();
        tamper(&cluster, move |request| {
            *counted.lock() += entries_of(request);
            Fate::ArrivesAfter(random.random_range(1..15) * MILLI)
        });
        propose_at(&cluster, (0..200).map(|number| number * 2)).await;
        cluster.converge(1..=3, 201).await;
        let sent = *sent.lock();
        assert!((401..=800).contains(&sent), "seed {seed}: {sent} entries were sent to two followers");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_spare_follower_gets_batches_and_takes_over_without_a_pause() {
    let cluster = Cluster::start(3, restless()).await;
    let leader = cluster.leader().await;
    let (near, far) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let requests = Arc::new(Mutex::new([0; 4]));
    let counted = requests.clone();
    tamper(&cluster, move |request| {
        counted.lock()[request.to_store as usize] += usize::from(entries_of(request) > 0);
        if request.to_store == far { Fate::IsAnsweredAfter(MILLI) } else { Fate::Arrives }
    });
    let took = propose_at(&cluster, 0..200).await;
    assert!(took[10..].iter().all(|took| *took <= 2 * MILLI), "{took:?}");
    let requests = *requests.lock();
    assert!(requests[far as usize] * 3 < requests[near as usize], "{requests:?}");

    tamper(&cluster, move |request| if request.to_store == near { Fate::Hangs } else { Fate::Arrives });
    let took = propose_at(&cluster, (0..20).map(|number| number * 10)).await;
    assert!(took[0] <= 7 * MILLI && took[1..].iter().all(|took| *took <= 2 * MILLI), "{took:?}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_late_response_does_not_extend_the_lease() {
    let cluster = Cluster::start(3, restless()).await;
    let leader = cluster.leader().await;
    cluster.put("first").await;
    sleep(50 * MILLI).await;
    // The followers hear nothing after the second entry. The commit of the first falls between the two responses.
    let started = Instant::now();
    tamper(&cluster, move |_| match started.elapsed() < 20 * MILLI {
        true => Fate::IsAnsweredAfter(300 * MILLI),
        false => Fate::Hangs,
    });
    propose_at(&cluster, [0, 10]).await;
    assert!(cluster.group(leader).has_lease());
    tokio::time::sleep_until(started + 600 * MILLI).await;
    assert!(!cluster.group(leader).has_lease());
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn without_the_shortcuts_each_follower_gets_every_round_in_turn() {
    let cluster =
        Cluster::start_paced(3, restless(), Pacing { pipelines: false, delays_spares: false }).await;
    let far = cluster.leader().await % 3 + 1;
    tamper(&cluster, |_| Fate::IsAnsweredAfter(19 * MILLI));
    let took = propose_at(&cluster, [0, 5]).await;
    assert!(took[1] >= 35 * MILLI, "{took:?}");

    sleep(100 * MILLI).await;
    let requests = Arc::new(Mutex::new(0));
    let counted = requests.clone();
    tamper(&cluster, move |request| {
        *counted.lock() += usize::from(entries_of(request) > 0);
        if request.to_store == far { Fate::IsAnsweredAfter(MILLI) } else { Fate::Arrives }
    });
    propose_at(&cluster, (0..50).map(|number| number * 3)).await;
    cluster.converge(1..=3, 52).await;
    assert_eq!(*requests.lock(), 100);
}
