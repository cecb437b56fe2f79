//! Regions with replicas on several stores: what must not get lost, and who must not wait.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::FutureExt;
use tidewater_kv::{Cf, Disk, DiskSpace, DiskWatch, Durability, Engine, WriteBatch};
use tidewater_proto::{
    Keys, StoreRequest, StoreResponse, StoreService,
    internal::command::Read,
    kvrpcpb,
    raftpb::{self, refusal::Reason, request::Body, response::Body as Answer},
};
use tidewater_raft::{LogDevice, LogOp, MemoryDevice, RaftConfig, RaftNode, Spools, Transport, Urgency};
use tokio::time::{Instant, sleep, timeout};

use crate::{call, stores::Stores, support::*};

/// All that is on a log's device.
fn content(log: &MemoryDevice) -> Vec<(Vec<u8>, Vec<u8>)> {
    log.scan(&[], &[u8::MAX; 20], usize::MAX).unwrap()
}

struct NoWay;

#[async_trait::async_trait]
impl Transport for NoWay {
    async fn send(&self, _: raftpb::Request) -> Result<raftpb::Response, tidewater_raft::SendError> {
        Err(tidewater_raft::SendError("nobody is there".to_owned()))
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_log_of_a_member_whose_region_is_not_here_yet_is_left_alone() {
    let stores = Stores::start(1).await;
    let machine = &stores.machines[0];
    let raft =
        RaftNode::new(1, RaftConfig::default(), machine.log.clone(), Spools::in_memory(), Arc::new(NoWay));
    raft.unwrap().create_origin(77).await.unwrap();
    let of_group =
        || content(&machine.log).into_iter().filter(|(key, _)| key.starts_with(&77_u64.to_be_bytes()));
    let before: Vec<_> = of_group().collect();
    let request = raftpb::Request {
        group_id: 77,
        from_peer: 8,
        from_store: 2,
        to_peer: 9,
        to_store: machine.node().store_id(),
        body: Some(Body::Append(raftpb::AppendRequest::default())),
    };
    let answer = call!(machine, Raft, request);
    assert!(matches!(answer.body, Some(Answer::Refusal(refusal)) if refusal.reason() == Reason::NotReady));
    assert_eq!(of_group().collect::<Vec<_>>(), before);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn parts_that_a_power_failure_has_taken_back_are_there_when_the_store_opens() {
    let mut stores = Stores::start(1).await;
    let whole = stores.pd.regions()[0].id;
    let (part, part_of_part) = (stores.split("m").await, stores.split("t").await);
    stores.write("x", "1").await;
    stores.crash(0).await;
    stores.boot(0).await;
    // Before anybody else has had a turn, as another store's message might.
    let ids: Vec<_> = stores.machines[0].node().replica_infos().iter().map(|info| info.region_id).collect();
    assert_eq!(ids, [whole, part, part_of_part]);
    assert_eq!(stores.value("x").await.as_deref(), Some("1"));
}

/// Waits until a store has applied as much of the region of a key as its leader.
async fn catch_up(stores: &Stores, index: usize, key: &str) {
    let (leader, region_id) = (stores.leader(key).await, stores.pd.region_of(key.as_bytes()).id);
    let applied = |index: usize| stores.machines[index].replica(region_id)?.applied;
    stores.wait("it stays behind", || applied(index).filter(|own| Some(*own) >= applied(leader))).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn no_snapshot_is_installed_into_a_part_that_has_not_started() {
    let stores = Stores::start(3).await;
    let whole = stores.pd.regions()[0].id;
    let index = (stores.leader("x").await + 1) % 3;
    let machine = &stores.machines[index];
    let version = |region_id| machine.replica(region_id).map(|replica| replica.version);
    let before = version(whole);
    stores.network.cut_regions.lock().insert((machine.address.clone(), whole));
    let part = stores.split("m").await;
    stores.write("x", "1").await;
    let part_of_part = stores.split("t").await;
    stores.write("x", "2").await;
    stores.wait("no empty member is created", || version(part_of_part)).await;
    machine.device.hold(part);
    stores.network.cut_regions.lock().clear();
    stores.wait("the split is not applied", || (version(whole) > before).then_some(())).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(version(part_of_part), Some(0));
    machine.device.release();
    catch_up(&stores, index, "m").await;
    catch_up(&stores, index, "x").await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_region_is_not_read_while_its_split_is_undecided() {
    let stores = Stores::start(3).await;
    stores.write("x", "1").await;
    let leader = stores.leader("x").await;
    let (machine, context) = (&stores.machines[leader], stores.context(leader, "x"));
    let get = kvrpcpb::GetRequest { context: context.clone(), key: bytes("x"), version: stores.ts().await };
    let split = kvrpcpb::SplitRegionRequest { context, split_keys: vec![bytes("m")], ..Default::default() };
    // The lease outlasts both requests, and the entry outlasts its caller.
    let moment = Duration::from_millis(20);
    stores.network.cut.lock().insert(machine.address.clone());
    assert!(timeout(moment, machine.call(StoreRequest::SplitRegion(split))).await.is_err());
    assert!(timeout(moment, machine.call(StoreRequest::Get(get))).await.is_err(), "the read does not wait");
    stores.network.cut.lock().clear();
    stores.wait("the region is not split", || (stores.pd.regions().len() == 2).then_some(())).await;
    assert_eq!(stores.value("a").await, None);
    assert_eq!(stores.value("x").await.as_deref(), Some("1"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_merged_source_is_deleted_when_a_snapshot_takes_its_target_past_the_merge() {
    let raft = RaftConfig { log_entries_max: 16, log_entries_kept: 1, ..RaftConfig::default() };
    let stores = Stores::start_with(vec![None; 3], raft).await;
    let (target, source) = (stores.pd.regions()[0].id, stores.split("m").await);
    let leader = stores.leader("a").await;
    stores.transfer(source, leader).await;
    let index = (leader + 1) % 3;
    let machine = &stores.machines[index];
    stores.write("x", "1").await;
    catch_up(&stores, index, "x").await;
    // The store confirms that its source is prepared, and misses the commit. A merge begins only if all members answer.
    let version = || stores.machines[leader].replica(source).map(|replica| replica.version);
    let (unprepared, deadline) = (version(), Instant::now() + Duration::from_secs(60));
    while version() == unprepared {
        assert!(Instant::now() < deadline, "the source is not prepared");
        *stores.pd.merges.lock() = vec![(source, target)];
        sleep(Duration::from_millis(1)).await;
    }
    stores.network.cut_regions.lock().insert((machine.address.clone(), target));
    stores
        .wait("the regions are not merged", || stores.pd.region_by_id(source).is_none().then_some(()))
        .await;
    stores.split("c").await;
    for number in 0..64 {
        stores.write("a", &number.to_string()).await;
    }
    sleep(Duration::from_secs(15)).await;
    assert!(machine.replica(source).is_some(), "the target may still need its source");
    stores.network.cut_regions.lock().clear();
    catch_up(&stores, index, "x").await;
    assert!(machine.replica(source).is_none());
}

fn held(request: kvrpcpb::PrewriteRequest, for_update_ts: u64) -> kvrpcpb::PrewriteRequest {
    let action = kvrpcpb::prewrite_request::PessimisticAction::DoPessimisticCheck;
    let pessimistic_actions = vec![action.into(); request.mutations.len()];
    kvrpcpb::PrewriteRequest { for_update_ts, pessimistic_actions, ..request }
}

/// Locks a key at the store that leads; returns the start of the transaction, and the moment the lock is from.
async fn lock_key(stores: &Stores, key: &str) -> (u64, u64) {
    let start = stores.ts().await;
    // The lock is all that keeps this transaction from a conflict.
    stores.write(key, "before").await;
    let (leader, now) = (stores.leader(key).await, stores.ts().await);
    let request =
        kvrpcpb::PessimisticLockRequest { context: stores.context(leader, key), ..lock(start, now, &[key]) };
    let answer = call!(stores.machines[leader], PessimisticLock, request);
    assert_eq!((answer.region_error, answer.errors), (None, Vec::new()));
    (start, now)
}

async fn write_locked(stores: &Stores, key: &str, (start, now): (u64, u64)) -> Vec<kvrpcpb::KeyError> {
    let leader = stores.leader(key).await;
    let request = kvrpcpb::PrewriteRequest {
        context: stores.context(leader, key),
        try_one_pc: true,
        ..held(prewrite(start, &[(key, "locked")]), now)
    };
    let answer = call!(stores.machines[leader], Prewrite, request);
    assert_eq!(answer.region_error, None);
    answer.errors
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lock_does_not_outlive_another_leader_of_a_part() {
    let stores = Stores::start(3).await;
    let first = stores.leader("k").await;
    let other = (first + 1) % 3;
    let txn = lock_key(&stores, "k").await;
    // The part that the key is in gets its first leader elsewhere.
    stores.network.modest.lock().insert(stores.machines[first].address.clone());
    let part = stores.split("c").await;
    assert_ne!(stores.leader("k").await, first);
    stores.network.modest.lock().clear();
    if stores.leader("k").await != other {
        stores.transfer(part, other).await;
    }
    stores.write("k", "meanwhile").await;
    stores.transfer(part, first).await;
    assert_ne!(write_locked(&stores, "k", txn).await, [], "an update is lost");
    assert_eq!(stores.value("k").await.as_deref(), Some("meanwhile"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn locks_go_with_the_leadership() {
    let stores = Stores::start(3).await;
    let region_id = stores.pd.regions()[0].id;
    let txn = lock_key(&stores, "k").await;
    let first = stores.leader("k").await;
    let locked = |answer: kvrpcpb::PessimisticLockResponse| {
        answer.region_error.is_none() && answer.errors[0].locked.is_some()
    };
    // By order, and when a store is about to stop.
    stores.transfer(region_id, (first + 1) % 3).await;
    stores.machines[(first + 1) % 3].node().hand_over(Duration::from_secs(5)).await;
    let last = stores.leader("k").await;
    assert_ne!(last, (first + 1) % 3);
    let now = stores.ts().await;
    let rival =
        kvrpcpb::PessimisticLockRequest { context: stores.context(last, "k"), ..lock(now, now, &["k"]) };
    assert!(locked(call!(stores.machines[last], PessimisticLock, rival.clone())));
    assert_eq!(write_locked(&stores, "k", txn).await, []);
    assert_eq!(stores.value("k").await.as_deref(), Some("locked"));
    // What was handed over is not found again by a later leader.
    stores.transfer(region_id, first).await;
    let now = stores.ts().await;
    let rival =
        kvrpcpb::PessimisticLockRequest { context: stores.context(first, "k"), ..lock(now, now, &["k"]) };
    assert_eq!(call!(stores.machines[first], PessimisticLock, rival).errors, []);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn who_waits_for_a_lock_hears_that_the_region_was_cut() {
    let stores = Stores::start(1).await;
    let txn = lock_key(&stores, "k").await;
    let now = stores.ts().await;
    let context = stores.context(0, "k");
    let request = kvrpcpb::PessimisticLockRequest { context, wait_timeout: 0, ..lock(now, now, &["k"]) };
    let node = stores.machines[0].node().clone();
    let waits = tokio::spawn(async move { node.call(StoreRequest::PessimisticLock(request)).await });
    stores.wait("nobody waits", || (stores.machines[0].node().lock_wait_count() > 0).then_some(())).await;
    stores.split("c").await;
    assert_eq!(write_locked(&stores, "k", txn).await, []);
    let Ok(StoreResponse::PessimisticLock(answer)) = waits.await.unwrap() else { panic!("another answer") };
    assert!(answer.region_error.is_some_and(|error| error.epoch_not_match.is_some()));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn who_writes_at_a_leader_that_is_cut_off_hears_that_nobody_knows() {
    let stores = Stores::start(3).await;
    stores.write("k", "1").await;
    let leader = stores.leader("k").await;
    stores.network.cut.lock().insert(stores.machines[leader].address.clone());
    let answer = timeout(Duration::from_secs(3), stores.try_write(leader, "k", "2")).await;
    let error = answer.expect("it hangs").region_error.expect("nobody else has it");
    assert!(error.not_leader.is_some() && error.undetermined_result.is_some(), "{error:?}");
    stores.network.cut.lock().clear();
    stores.write("k", "3").await;
    assert_eq!(stores.value("k").await.as_deref(), Some("3"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_silent_placement_driver_keeps_no_leader_from_serving() {
    let stores = Stores::start(3).await;
    let (whole, part) = (stores.pd.regions()[0].id, stores.split("m").await);
    stores.write("a", "1").await;
    stores.write("x", "1").await;
    let leader = stores.leader("a").await;
    let damaged = (leader + 1) % 3;
    if stores.machines[damaged].serves(part) {
        stores.transfer(part, leader).await;
    }
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, b"za-what-nobody-else-has".to_vec(), vec![7]);
    stores.machines[damaged].engine.write(batch, Durability::Sync).unwrap();
    stores.pd.ignores_stores.store(true, Ordering::SeqCst);
    stores.machines[leader].node().check_consistency(whole).await.unwrap();
    stores
        .wait("it is not found", || (stores.machines[damaged].node().damaged_count() > 0).then_some(()))
        .await;
    let since = Instant::now();
    stores.transfer(part, damaged).await;
    assert!(since.elapsed() < Duration::from_secs(2), "{:?}", since.elapsed());
}

/// A disk of which a test says how much room is left.
struct Room(AtomicU64);

impl Disk for Room {
    fn space(&self) -> Option<DiskSpace> {
        Some(DiskSpace { total: 1 << 30, available: self.0.load(Ordering::Relaxed) })
    }
}

const RESERVE: u64 = 1 << 20;

/// Writes a key at a store again and again until that is refused for a full disk, or is not.
async fn write_until(stores: &Stores, index: usize, is_refused: bool) {
    for _ in 0..100 {
        let error = stores.try_write(index, "k", "more").await.region_error;
        if error.is_some_and(|error| error.disk_full.is_some()) == is_refused {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("refused: {}", !is_refused);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn full_disks_of_followers_are_not_filled_by_their_leader() {
    let rooms = [0; 3].map(|_| Arc::new(Room(AtomicU64::new(1 << 29))));
    let disks = rooms.iter().map(|disk| Some(DiskWatch { disk: disk.clone(), reserve_bytes: RESERVE }));
    let stores = Stores::start_on(disks.collect()).await;
    let region_id = stores.pd.regions()[0].id;
    stores.write("k", "1").await;
    let leader = stores.leader("k").await;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let leave = async |index: usize, available: u64| {
        rooms[index].0.store(available, Ordering::Relaxed);
        sleep(Duration::from_secs(2)).await;
    };
    // One has no room at all: the others go on, and it takes nothing.
    leave(one, RESERVE / 8).await;
    let before = content(&stores.machines[one].log).len();
    for number in 0..20 {
        stores.write("k", &number.to_string()).await;
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(content(&stores.machines[one].log).len(), before);
    // Another one has little: what makes the data larger would soon have no majority.
    leave(other, RESERVE / 2).await;
    write_until(&stores, leader, true).await;
    // There is room again, and what was missed comes.
    leave(one, 1 << 29).await;
    leave(other, 1 << 29).await;
    write_until(&stores, leader, false).await;
    let applied =
        |index: usize| stores.machines[index].replica(region_id).and_then(|replica| replica.applied);
    stores.wait("it stays behind", || (applied(one) == applied(leader)).then_some(())).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_whose_engine_fails_says_so() {
    let stores = Stores::start(3).await;
    stores.write("k", "1").await;
    let leader = stores.leader("k").await;
    let broken = &stores.machines[(leader + 1) % 3];
    broken.engine.fails.store(true, Ordering::SeqCst);
    stores.write("k", "2").await;
    let reason =
        timeout(Duration::from_secs(5), broken.node().failed()).await.expect("it goes on as a ghost");
    assert!(reason.contains("the disk is gone"), "{reason}");
}

/// Everything was applied, and yet others may rely on what is missing: the vote, and entries that came after.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_log_that_has_lost_its_end_is_noticed() {
    let mut stores = Stores::start(3).await;
    for number in 0..10 {
        stores.write("k", &number.to_string()).await;
    }
    sleep(Duration::from_secs(1)).await;
    let victim = (stores.leader("k").await + 1) % 3;
    stores.kill(victim).await;
    let log = stores.machines[victim].log.clone();
    let entries: Vec<_> =
        content(&log).into_iter().map(|(key, _)| key).filter(|key| key.len() == 17).collect();
    let cut = entries[entries.len() - 3].clone();
    log.submit(vec![LogOp::DeleteRange(cut, vec![u8::MAX; 20])], Urgency::Now, Box::new(|_| ()));
    stores.boot(victim).await;
    assert_eq!(stores.machines[victim].node().damaged_count(), 1);
    stores.write("k", "on").await;
    assert_eq!(stores.value("k").await.as_deref(), Some("on"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn regions_report_themselves_as_often_as_there_is_need() {
    let stores = Stores::start(1).await;
    let pd = &stores.pd;
    stores.write("k", "v").await;
    // A store reports itself ten times per second.
    let reports = async || {
        sleep(Duration::from_secs(2)).await;
        let before = pd.heartbeats.load(Ordering::SeqCst);
        sleep(Duration::from_secs(6)).await;
        pd.heartbeats.load(Ordering::SeqCst) - before
    };
    assert!((55..=60).contains(&reports().await));
    pd.wishes.lock().is_calm = true;
    assert!((9..=10).contains(&reports().await));
    let before = pd.heartbeats.load(Ordering::SeqCst);
    stores.write("k", "w").await;
    // What was written, and that no more was.
    sleep(Duration::from_millis(250)).await;
    assert!(pd.heartbeats.load(Ordering::SeqCst) >= before + 2);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_read_that_stalls_beyond_the_lease_takes_no_snapshot() {
    let stores = Stores::start(3).await;
    stores.write("a", "1").await;
    stores.write("b", "2").await;
    for later in [Keys::One(b"b"), Keys::Ascending(b"b", b"c")] {
        // A read wakes the group, which renews the lease.
        assert_eq!(stores.value("a").await.as_deref(), Some("1"));
        let leader = stores.leader("a").await;
        let (context, ts) = (stores.context(leader, "a").unwrap(), stores.ts().await);
        let parts = [Keys::Ascending(b"a", b"b"), later];
        let read = Read { context: &context, ts, parts: &parts, omitted: &[], keys_only: false };
        let mut visited = Vec::new();
        let elapsed = stores.machines[leader].node().read_now(read, &mut |_, key, _| {
            // The first poll moves the clock.
            let _ = tokio::time::advance(Duration::from_secs(10)).now_or_never();
            visited.push(key.to_vec());
            true
        });
        assert_eq!((elapsed, visited), (None, vec![b"a".to_vec()]));
    }
}
