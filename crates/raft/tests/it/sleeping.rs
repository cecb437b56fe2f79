//! Groups in which nothing happens cost nothing, and wake when they must.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::raftpb::{self, request::Body, response};
use tidewater_raft::{RaftConfig, Role, Transport};
use tokio::time::sleep;

use super::cluster::{Cluster, Fate, Wire};

async fn sleeping_cluster() -> Cluster {
    let cluster =
        Cluster::start(3, RaftConfig { sleep_after: Some(Duration::from_secs(1)), ..RaftConfig::default() })
            .await;
    cluster.put("a").await;
    sleep(Duration::from_secs(10)).await;
    cluster
}

fn messages(cluster: &Cluster) -> u64 {
    cluster.network.sent.load(Ordering::Relaxed)
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn nothing_is_said_while_nothing_happens_and_a_proposal_wakes_everybody() {
    let cluster = sleeping_cluster().await;
    let before = messages(&cluster);
    sleep(Duration::from_secs(600)).await;
    // Two stores look after the third, twice in the time of an election; the group itself is silent.
    let looks = 2 * 600_000 / (cluster.config.election_timeout_max.as_millis() as u64 / 2);
    let said = messages(&cluster) - before;
    assert!(said <= looks + looks / 20, "they talk in their sleep: {said}");
    let leader = (1..=3).find(|store| cluster.role(*store) == Role::Leader).unwrap();
    let group = cluster.group(leader);
    // Nobody was asked for ten minutes: that nobody answered is not silence, nor is it when the group is woken.
    assert_eq!(group.silent_members(Duration::from_secs(3)), []);
    // The lease has run out; asking the others renews it.
    assert!(!group.has_lease());
    assert_eq!(group.read_barrier().await, Ok(()));
    assert_eq!(group.silent_members(Duration::from_secs(3)), []);
    // It sleeps again, and takes the next proposal at once.
    sleep(Duration::from_secs(10)).await;
    assert!(group.is_asleep() && !group.has_lease());
    group.propose("b".into()).await.unwrap();
    cluster.converge(1..=3, 2).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_leader_that_dies_while_all_sleep_is_missed() {
    let cluster = sleeping_cluster().await;
    let leader = (1..=3).find(|store| cluster.role(*store) == Role::Leader).unwrap();
    cluster.kill(leader).await;
    let others: Vec<_> = (1..=3).filter(|store| *store != leader).collect();
    let since = tokio::time::Instant::now();
    cluster.leader().await;
    assert!(since.elapsed() < Duration::from_secs(5), "{:?}", since.elapsed());
    cluster.put("b").await;
    cluster.converge(others, 2).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn members_that_are_away_keep_nobody_awake_and_are_brought_up_to_date() {
    let cluster = sleeping_cluster().await;
    let all_sleep = async |stores: &[u64]| {
        let asleep = || stores.iter().all(|store| cluster.group(*store).is_asleep()).then_some(());
        cluster.wait("they do not sleep", asleep).await;
    };
    // The leader dies. It lacks what its successor begins with, and has never answered it.
    let dead = (1..=3).find(|store| cluster.role(*store) == Role::Leader).unwrap();
    let others: Vec<_> = (1..=3).filter(|store| *store != dead).collect();
    cluster.kill(dead).await;
    cluster.put("b").await;
    all_sleep(&others).await;
    sleep(Duration::from_secs(600)).await;
    assert!(others.iter().all(|store| cluster.group(*store).is_asleep()), "something has woken them");
    cluster.restart(dead).await;
    cluster.converge(1..=3, 2).await;
    all_sleep(&[1, 2, 3]).await;
    // Nobody dies, but a sleeper cannot be reached while something happens.
    let leader = (1..=3).find(|store| cluster.role(*store) == Role::Leader).unwrap();
    let away = (1..=3).find(|store| *store != leader).unwrap();
    cluster.isolate(away, true);
    cluster.group(leader).propose("c".into()).await.unwrap();
    all_sleep(&(1..=3).filter(|store| *store != away).collect::<Vec<_>>()).await;
    cluster.isolate(away, false);
    cluster.converge(1..=3, 3).await;
    all_sleep(&[1, 2, 3]).await;
}

/// A store that has too much to do answers late. To wake all groups that it leads would give it more to do, and so on
/// for ever.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_leader_that_answers_late_is_not_taken_for_dead() {
    let cluster = sleeping_cluster().await;
    let leader = (1..=3).find(|store| cluster.role(*store) == Role::Leader).unwrap();
    let followers: Vec<_> = (1..=3).filter(|store| *store != leader).collect();
    let all_sleep = || followers.iter().all(|store| cluster.group(*store).is_asleep());
    // Looks are for no group.
    *cluster.network.tamper.lock() = Some(Box::new(move |request| match request.body {
        None if request.to_store == leader => Fate::Hangs,
        _ => Fate::Arrives,
    }));
    let say_something = async || {
        for to_store in &followers {
            let sign = raftpb::Request { from_store: leader, to_store: *to_store, ..Default::default() };
            let _ = Wire(cluster.network.clone()).send(sign).await;
        }
        sleep(Duration::from_millis(100)).await;
    };
    for _ in 0..30 {
        say_something().await;
        assert!(all_sleep(), "it says something all the time");
    }
    // One that does not answer for long may hear nobody: its groups are woken to see, whatever it says.
    let mut woken = false;
    for _ in 0..100 {
        say_something().await;
        woken |= !all_sleep();
    }
    assert!(woken, "it has not answered for ten seconds");
}

/// A heart beat may be on its way when its leader falls asleep. The clock of a member that it woke would run alone,
/// miss the leader, and wake everybody.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_late_heart_beat_wakes_nobody() {
    let cluster =
        Cluster::start(3, RaftConfig { sleep_after: Some(Duration::from_secs(1)), ..RaftConfig::default() })
            .await;
    let last = Arc::new(Mutex::new(None));
    let kept = last.clone();
    *cluster.network.tamper.lock() = Some(Box::new(move |request| {
        if let Some(Body::Append(append)) = &request.body
            && append.entries.is_empty()
        {
            *kept.lock() = Some(request.clone());
        }
        Fate::Arrives
    }));
    cluster.put("a").await;
    sleep(Duration::from_secs(10)).await;
    let asleep = || (1..=3).all(|store| cluster.group(store).is_asleep());
    assert!(asleep());
    let late: raftpb::Request = last.lock().take().unwrap();
    let follower = cluster.group(late.to_store);
    let answer = Wire(cluster.network.clone()).send(late.clone()).await.unwrap();
    assert!(matches!(answer.body, Some(response::Body::Append(_))), "it is answered as ever: {answer:?}");
    assert!(asleep());
    // Of another term it would be news.
    let Some(Body::Append(append)) = &late.body else { unreachable!() };
    let newer = append.vote.map(|vote| raftpb::Vote { term: vote.term + 1, ..vote });
    let body = Some(Body::Append(raftpb::AppendRequest { vote: newer, ..append.clone() }));
    let _ = Wire(cluster.network.clone()).send(raftpb::Request { body, ..late }).await;
    assert!(!follower.is_asleep());
}
