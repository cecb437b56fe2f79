//! Peers come and go: a change that fails holds up no other, and a removed peer leaves no replica behind.

use std::time::Duration;

use tidewater_proto::{
    PdService, metapb,
    pdpb::ConfChangeType::{AddLearnerNode, RemoveNode},
    raftpb::{self, request::Body},
};
use tokio::time::{Instant, sleep};

use crate::{
    call,
    stores::{Stores, peer_change},
};

/// Long enough for a group to fall asleep, and for several checks for stale replicas.
const IDLE: Duration = Duration::from_secs(30);

/// The only region, and the store and peer of one of its followers.
async fn follower(stores: &Stores) -> (u64, usize, metapb::Peer) {
    let index = (stores.leader("k").await + 1) % stores.machines.len();
    let context = stores.context(index, "k").unwrap();
    (context.region_id, index, context.peer.unwrap())
}

async fn until_empty(stores: &Stores, index: usize) {
    let node = stores.machines[index].node();
    stores.wait("the replica stays", || (node.replica_count() == 0).then_some(())).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_learner_that_misses_its_removal_is_destroyed() {
    for idle in [Duration::ZERO, IDLE] {
        let stores = Stores::start(3).await;
        stores.write("k", "1").await;
        let (region_id, index, voter) = follower(&stores).await;
        stores.change_peer(region_id, RemoveNode, voter).await;
        until_empty(&stores, index).await;
        let learner = metapb::Peer { id: stores.pd.alloc_id(1).await.unwrap(), ..voter };
        stores.change_peer(region_id, AddLearnerNode, learner).await;
        let machine = &stores.machines[index];
        stores.wait("no snapshot comes", || machine.replica(region_id)?.applied).await;
        sleep(idle).await;
        assert_eq!(machine.replica(region_id).unwrap().is_asleep, idle == IDLE);
        stores.network.cut.lock().insert(machine.address.clone());
        stores.change_peer(region_id, RemoveNode, learner).await;
        until_empty(&stores, index).await;
        assert_eq!(stores.value("k").await.as_deref(), Some("1"));
    }
}

/// Replaces a follower by a learner that receives only the first pieces of its snapshot.
async fn starved_learner(stores: &Stores, pieces: u32) -> (u64, usize, metapb::Peer) {
    stores.write("k", "1").await;
    let (region_id, index, voter) = follower(stores).await;
    stores.change_peer(region_id, RemoveNode, voter).await;
    until_empty(stores, index).await;
    *stores.network.first_lost_piece.lock() = Some(pieces);
    let learner = metapb::Peer { id: stores.pd.alloc_id(1).await.unwrap(), ..voter };
    stores.change_peer(region_id, AddLearnerNode, learner).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stores.machines[index].replica(region_id).map(|replica| replica.version), Some(0));
    (region_id, index, learner)
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_learner_that_is_removed_before_or_during_its_snapshot_is_deleted() {
    for pieces in [0, 1] {
        let stores = Stores::start(3).await;
        let (region_id, index, learner) = starved_learner(&stores, pieces).await;
        stores.change_peer(region_id, RemoveNode, learner).await;
        let since = Instant::now();
        until_empty(&stores, index).await;
        assert!(since.elapsed() < Duration::from_secs(15), "{:?} after {pieces} pieces", since.elapsed());
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_learner_whose_snapshot_stalls_keeps_running() {
    let stores = Stores::start(3).await;
    let (region_id, index, _) = starved_learner(&stores, 1).await;
    let machine = &stores.machines[index];
    stores.network.cut.lock().insert(machine.address.clone());
    sleep(IDLE).await;
    assert!(machine.replica(region_id).is_some());
    *stores.network.first_lost_piece.lock() = None;
    stores.network.cut.lock().clear();
    stores.wait("the snapshot does not resume", || machine.replica(region_id)?.applied).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_member_that_is_cut_off_keeps_its_replica() {
    let stores = Stores::start(3).await;
    let (region_id, index, peer) = follower(&stores).await;
    stores.network.cut.lock().insert(stores.machines[index].address.clone());
    stores.split("m").await;
    sleep(IDLE).await;
    assert_eq!(stores.machines[index].replica(region_id).map(|replica| replica.peer_id), Some(peer.id));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_replica_that_gets_no_snapshot_stops_and_remembers_its_vote() {
    let stores = Stores::start(1).await;
    let machine = &stores.machines[0];
    let votes_for = async |candidate: u64| {
        let vote = raftpb::VoteRequest {
            vote: Some(raftpb::Vote { term: 5, peer_id: candidate, committed: false }),
            leadership_transfer: true,
            ..Default::default()
        };
        let request = raftpb::Request {
            group_id: 77,
            from_peer: candidate,
            from_store: 2,
            to_peer: 80,
            to_store: machine.node().store_id(),
            body: Some(Body::Vote(vote)),
        };
        match call!(machine, Raft, request).body {
            Some(raftpb::response::Body::Vote(vote)) => vote.granted,
            other => panic!("{other:?}"),
        }
    };
    assert!(votes_for(78).await);
    stores.wait("the replica stays", || machine.replica(77).is_none().then_some(())).await;
    assert!(!votes_for(79).await);
    assert!(votes_for(78).await);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_learner_that_is_refused_or_unreachable_holds_up_no_other_order() {
    for is_refused in [true, false] {
        let stores = Stores::start(3).await;
        let (region_id, index, voter) = follower(&stores).await;
        let store_id = if is_refused { voter.store_id } else { 999 };
        let learner = metapb::Peer { id: stores.pd.alloc_id(1).await.unwrap(), store_id, ..voter };
        stores.pd.orders.lock().insert(region_id, peer_change(AddLearnerNode, learner));
        sleep(Duration::from_secs(1)).await;
        let since = Instant::now();
        stores.transfer(region_id, index).await;
        assert!(since.elapsed() < Duration::from_secs(2), "{:?} of simulated time", since.elapsed());
    }
}
