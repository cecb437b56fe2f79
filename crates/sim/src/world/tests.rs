//! A region moves while its sender or its receiver crashes, between any two of their writes; and what a seed would take
//! long to meet.

mod lost_inserts;

use std::sync::atomic::{AtomicBool, Ordering};

use tidewater_pd::OperatorError;
use tidewater_proto::internal::{command, rangelockpb};

use super::*;
use crate::sabotage::Sabotage;
use crate::sql::{SqlServer, calm_database, connect, insist, say};
use crate::workload::SqlTable;
use crate::{check, columnar};

/// Whose power fails.
const SENDER: usize = 0;
const RECEIVER: usize = 1;
/// Covers the writes of one store during a move.
const MOVE_WRITES: u64 = 30;

/// The first store has all regions; the second one comes and gets its share. Returns whether the crash came about.
async fn move_with_crash(stores: usize, victim: usize, writes: u64) -> bool {
    let options = Options::new(writes, Workload::Bank);
    let world = World::with_stores(stores, &options, Shortcuts::ALL);
    world.pds.start();
    world.stores.start(SENDER, 0).await;
    world.open(Workload::Bank).await;
    // A transaction whose locks travel.
    let client = world.calm_client();
    let mut locks = client.begin(TxnOptions::default()).await.expect("a transaction");
    let keys = Workload::Bank.keys();
    locks.lock_keys(keys.iter().map(|key| wire(key)), Default::default()).await.expect("locks");
    let has_crashed = std::sync::Arc::new(AtomicBool::new(false));
    if victim == SENDER {
        trap(&world, victim, writes, &has_crashed);
    }
    let stores = world.stores.clone();
    tokio::spawn(async move { stores.start(RECEIVER, 0).await });
    if victim == RECEIVER {
        while world.stores.nodes().len() < 2 {
            sleep(Duration::from_millis(1)).await;
        }
        trap(&world, victim, writes, &has_crashed);
    }
    sleep(CALM).await;
    if !has_crashed.load(Ordering::SeqCst) {
        return false;
    }
    world.settle().await.expect("one owner for each region");
    let counts: Vec<usize> = world.stores.nodes().iter().map(|node| node.region_count()).collect();
    assert_eq!(counts.iter().sum::<usize>(), 3, "{counts:?}");
    assert!(counts.iter().all(|count| *count > 0), "nothing has moved: {counts:?}");
    let _ = locks.rollback().await;
    let truth = world.truth(Workload::Bank).await.expect("every key is served");
    // Nothing is lost, nothing is there twice, and everybody sees it.
    check::check(Workload::Bank, &world.history, &truth, &BTreeMap::new())
        .expect("the content is what it was");
    assert!(truth.values().all(|versions| versions.len() == 1), "{truth:?}");
    true
}

fn trap(world: &World, victim: usize, writes: u64, has_crashed: &Arc<AtomicBool>) {
    let (stores, has_crashed) = (world.stores.clone(), has_crashed.clone());
    let crash = move || {
        has_crashed.store(true, Ordering::SeqCst);
        stores.crash_for(victim, Duration::from_millis(100));
        if let Some(third) = stores.hosts.len().checked_sub(1).filter(|last| *last > RECEIVER) {
            // The driver forgets what it has ordered, and finds another store to send the region to.
            stores.pds.crash(0);
            stores.pds.boot(0);
            tokio::spawn(async move { stores.start(third, 0).await });
        }
    };
    world.stores.set_trap(victim, writes, Box::new(crash));
}

#[test]
fn a_crash_at_any_write_of_a_move_loses_and_doubles_nothing() {
    for (stores, victim) in [(2, SENDER), (2, RECEIVER), (3, SENDER), (3, RECEIVER)] {
        let mut points = 0;
        // A Raft log is probed regularly, so the writes never end.
        for writes in 1..=MOVE_WRITES {
            let runtime =
                testkit::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            if !runtime.expect("a runtime").block_on(move_with_crash(stores, victim, writes)) {
                break;
            }
            points += 1;
        }
        assert!(points >= 2, "only {points} writes belong to a move");
        println!("{points} crash points");
    }
}

/// Rows as they were have no values of a type that their column got later: who read them by the new schema saw nothing
/// there, and who deleted one left its entry in the index behind.
#[test]
fn a_transaction_goes_by_the_schema_of_its_snapshot() {
    let options = Options {
        spared: Incident::ALL.into(),
        clients: 1,
        ..Options::new(1, Workload::Sql(SqlTable::Accounts))
    };
    let runtime = testkit::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let world = World::new(&options);
        world.start().await;
        world.open(options.workload).await;
        let (database, _) = world.sql_nodes[0].running().expect("a node");
        let [mut early, mut other] = [(); 2].map(|()| connect(&database).expect("a connection"));
        for sql in ["BEGIN OPTIMISTIC", "SELECT @@tidb_current_ts"] {
            say(&mut early, sql).await.expect("a snapshot");
        }
        say(&mut other, "ALTER TABLE t MODIFY COLUMN v VARCHAR(10)").await.expect("the table is not in use");
        let row = say(&mut early, "SELECT * FROM t WHERE id < 2 ORDER BY id").await.expect("rows").rows;
        assert_eq!(row, [["0", "100"], ["1", "100"]], "as they were");
        let error = say(&mut early, "DELETE FROM t WHERE id = 1").await.expect_err("the table has changed");
        assert_eq!(error.code, 1412, "{error}");
        say(&mut early, "COMMIT").await.expect("nothing was written");
        say(&mut other, "ALTER TABLE t ADD COLUMN b INT DEFAULT 7").await.expect("the lock is released");
        say(&mut early, "ADMIN CHECK TABLE t").await.expect("every entry has its row");
        let row = say(&mut early, "SELECT v, b FROM t WHERE id = 1").await.expect("rows").rows;
        assert_eq!(row, [["100", "7"]], "as it is");
    });
}

/// A region whose member on this store could lead it and leads nothing: that store has served no reads.
async fn region_with_an_idle_member(world: &World) -> (u64, u64) {
    loop {
        let nodes = world.stores.nodes();
        let is_idle =
            |store: u64| nodes.iter().any(|node| node.store_id() == store && node.region_count() == 0);
        let regions = world.pds.driver().map_or(Vec::new(), |driver| driver.regions(&[], &[], usize::MAX));
        let first = regions.first().filter(|region| region.peers.len() == 3);
        let idle = first.and_then(|region| region.peers.iter().find(|peer| is_idle(peer.store_id)));
        if let (Some(region), Some(peer)) = (first, idle) {
            return (region.id, peer.store_id);
        }
        sleep(START_LOOK).await;
    }
}

/// A writer has its timestamp, somebody reads after that, and the write arrives at a leader that has served no reads.
async fn write_to_a_new_leader(sabotage: Option<Sabotage>) -> Result<(), Finding> {
    let spared = Incident::ALL.into();
    let options = Options { spared, sabotage, ..Options::new(1, Workload::Bank).replicated() };
    let world = Arc::new(World::new(&options));
    world.start().await;
    world.open(Workload::Bank).await;
    // The first key, which stays in the first region whatever is merged or cut.
    let key = "k0".to_owned();
    let (region_id, successor) = region_with_an_idle_member(&world).await;
    world.stores.gate.close(region_id);
    let (writing, values) = (world.clone(), BTreeMap::from([(key.clone(), "later".to_owned())]));
    let writer = tokio::spawn(async move { writing.write(&values).await });
    while world.stores.gate.waiting() == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    let began = world.history.tick();
    let reader = world.calm_client().begin(TxnOptions::default()).await.expect("a transaction");
    let number = world.history.begin(TxnKind::Optimistic, began, reader.start_ts().into_inner());
    let value = reader.snapshot().get(&wire(&key)).await.expect("the old leader answers").map(text);
    world.history.note(number, |txn| txn.reads.insert(key, value));
    let driver = world.pds.driver().expect("a driver that leads");
    while let Err(error) = driver.transfer_leader(region_id, successor).await {
        // The schedulers may have something in mind with the region.
        assert!(matches!(error, OperatorError::Busy { .. }), "{error}");
        sleep(Duration::from_millis(10)).await;
    }
    world.stores.until_serves(successor, region_id, CALM).await;
    world.stores.gate.open(region_id);
    writer.await.expect("it commits");
    let truth = world.truth(Workload::Bank).await?;
    check::check(Workload::Registers, &world.history, &truth, &BTreeMap::new())
}

/// What a new leader's timestamp is for.
#[test]
fn a_new_leader_commits_above_the_reads_of_the_old_one() {
    let play = |sabotage| {
        let runtime =
            testkit::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(write_to_a_new_leader(sabotage))
    };
    play(None).expect("the write is above the read");
    let finding = play(Some(Sabotage::SkipLeaderFence)).expect_err("the write is below the read");
    assert!(finding.text.starts_with("read "), "{}", finding.text);
}

/// Random runs may compare rows with rows, because stores fall back to them. Here files must serve after each fault.
async fn read_column_files_after_faults(seed: u64) {
    let (workload, outage) = (Workload::Sql(SqlTable::Accounts), Duration::from_millis(700));
    let options =
        Options { clients: 1, spared: Incident::ALL.into(), ..Options::new(seed, workload).replicated() };
    let world = World::new(&options);
    world.start().await;
    world.open(workload).await;
    let database = calm_database(world.calm_client()).await.expect("a node");
    let session = &mut connect(&database).expect("a session");
    let learners = REPLICATED_STORES..world.stores.hosts.len();
    assert!(!learners.is_empty(), "the seed has labeled stores");
    for (number, incident) in
        [Incident::Partition, Incident::Split, Incident::StoreCrash].into_iter().enumerate()
    {
        for learner in learners.clone() {
            match incident {
                // The learners miss the next commits, but still receive queries.
                Incident::Partition => {
                    let ways =
                        (0..REPLICATED_STORES).map(|voter| (Place::Store(voter), Place::Store(learner)));
                    world.network.cut(ways.collect(), outage);
                }
                Incident::StoreCrash => world.stores.crash_for(learner, outage),
                _ => drop(insist(session, &format!("SPLIT TABLE t BY ({learner})")).await.expect("a split")),
            }
        }
        for sql in [
            format!("REPLACE INTO done VALUES ({number})"),
            format!("UPDATE t SET v = 0 WHERE id = {number}"),
        ] {
            insist(session, &sql).await.expect("learners do not block writes");
        }
        assert_eq!(columnar::difference(session).await.expect("results"), None, "during {incident:?}");
        columnar::wait_until_used(session).await.expect("the files serve again");
        assert_eq!(columnar::difference(session).await.expect("results"), None, "after {incident:?}");
    }
}

#[test]
fn learners_read_column_files_after_lag_splits_and_crashes() {
    // Changes stay in the delta with seed 5, and cause rebuilds with seed 2.
    for seed in [5, 2] {
        let runtime =
            testkit::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(read_column_files_after_faults(seed));
    }
}

/// The response to a one-phase commit is lost, and the store that gets the retry cannot confirm the range locks.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_repeated_commit_is_reported_as_committed_although_its_locks_are_gone() {
    let world = World::new(&Options { spared: Incident::ALL.into(), ..Options::new(0, Workload::Bank) });
    world.start().await;
    let store = world.stores.node(0).expect("the store runs");
    let region =
        store.served_regions().into_iter().find(|region| region.start_key.is_empty()).expect("a region");
    let context = kvrpcpb::Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        peer: region.peers.first().copied(),
        is_retry_request: true,
        ..Default::default()
    };
    let key = bytes::Bytes::from_static(b"k0");
    let commit = command::Commit {
        context,
        mutations: vec![command::Mutation {
            op: kvrpcpb::Op::Put,
            key: key.clone(),
            value: key.clone(),
            check: Default::default(),
            conflict_ts: 0,
            must_be_held: false,
            assertion: Default::default(),
        }],
        primary: key.clone(),
        start_ts: world.calm_client().current_timestamp().await.expect("a timestamp").into_inner(),
        path: command::CommitPath::OnePhase { or_async: None },
        ..Default::default()
    };
    let without_lease = rangelockpb::Claim { start: key, end: "k1".into(), ..Default::default() };
    let retry = command::Commit { ranges: Some(vec![without_lease]), ..commit.clone() };
    let mut timestamps = Vec::new();
    for commit in [commit, retry] {
        match store.execute(command::Command::Commit(commit)).await {
            Ok(Ok(command::Output::Prewritten(prewritten))) => timestamps.push(prewritten.commit_ts),
            other => panic!("{other:?}"),
        }
    }
    assert!(timestamps[0] != 0 && timestamps[1] == timestamps[0], "{timestamps:?}");
}
