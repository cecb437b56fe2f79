//! Runs in which a store, a PD member and a client share a process.

use tidewater_pd::{RegionInfo, ReplicaRole};
use tidewater_txn::Snapshot;
use tidewater_types::internal::Shortcut;
use tokio::time::timeout;

use super::*;
use crate::nodes::NodeBug;
use crate::{Failure, SqlTable, judge, simulate, supervise};

/// The seeds among whose runs with nodes a test must succeed.
const SEEDS: u64 = 15;
const REPEATED_READS: usize = 3;
const KEY: &str = "k0";
/// The request timeout. It is short, so that a client continues to use the components that still respond.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(40);
/// Long enough for new leaders of PD and of a region.
const ELECTIONS: Duration = Duration::from_secs(3);

/// Runs `work` in a started cluster, and then all checkers.
fn play<T>(options: &Options, work: impl AsyncFnOnce(&mut World) -> T) -> Result<T, Box<Failure>> {
    simulate(options, async {
        let mut world = World::new(options);
        let verdict = supervise(async {
            world.start().await;
            world.open(options.workload).await;
            let result = work(&mut world).await;
            judge(&world, options).await.map(|()| result)
        });
        let verdict = verdict.await;
        verdict.map_err(|finding| Failure::new(options, finding, &world.network.journal, &world.history))
    })
}

async fn read_and_take_timestamps(client: TxnClient, history: Arc<History>) {
    loop {
        let began = history.tick();
        if let Ok(Ok(value)) =
            timeout(CLIENT_TIMEOUT, client.snapshot(Snapshot::LATEST).get(&wire(KEY))).await
        {
            history.read(KEY, began, value.map(text));
        }
        let _ = timeout(CLIENT_TIMEOUT, client.current_timestamp()).await;
        sleep(CLIENT_TIMEOUT).await;
    }
}

/// The node that leads PD or the region of the key, whichever the bug concerns, once that has three voters.
fn leader(world: &World, bug: NodeBug) -> Option<usize> {
    let region: RegionInfo = world.pds.driver()?.region_of_key(wire(KEY).encode().as_bytes())?;
    let voters = region.peers.iter().filter(|peer| peer.role == ReplicaRole::Voter).count();
    (0..REPLICATED_STORES).filter(|_| voters >= 3).find(|index| match bug {
        NodeBug::TimestampWithoutLease => world.pds.member(*index).is_some_and(|member| member.is_leading()),
        _ => (world.stores.node(*index))
            .is_some_and(|store| store.served_regions().iter().any(|served| served.id == region.id)),
    })
}

/// Cuts a leader's node off while the clients of all nodes keep reading, and writes through its successor.
async fn isolate_leader(world: &World, bug: NodeBug) {
    let write = async |value: &str| world.write(&[(KEY.to_owned(), value.to_owned())].into()).await;
    sleep(ELECTIONS).await;
    let clients = world.clients.iter().map(|host| host.process().0);
    let clients: Vec<_> =
        clients.map(|client| tokio::spawn(read_and_take_timestamps(client, world.history.clone()))).collect();
    write("old").await;
    let isolated = loop {
        sleep(5 * CLIENT_TIMEOUT).await;
        if let Some(index) = leader(world, bug) {
            break Place::Store(index);
        }
    };
    let ways =
        (0..REPLICATED_STORES).map(Place::Store).flat_map(|other| [(isolated, other), (other, isolated)]);
    world.network.cut(ways.collect(), SETTLE_MAX);
    sleep(ELECTIONS).await;
    write("new").await;
    sleep(5 * CLIENT_TIMEOUT).await;
    clients.iter().for_each(JoinHandle::abort);
    world.end_faults().await;
}

/// Returns what the first run finds that fails with the bug. That run must pass without it.
fn find(bug: NodeBug) -> String {
    let run = |options: &Options, planted| {
        play(options, async |world: &mut World| {
            world.network.nodes.plant(planted);
            isolate_leader(world, bug).await;
        })
    };
    let runs = (0..SEEDS).map(|seed| Options {
        spared: Incident::ALL.into(),
        clients: REPLICATED_STORES as u64,
        ..Options::new(seed, Workload::Registers).replicated()
    });
    let failure =
        runs.filter(|run| Nodes::of(run).are_colocated).find_map(|each| run(&each, Some(bug)).err());
    let failure = failure.expect("a checker finds the bug");
    println!("{bug:?}: seed {}: {}", failure.options.seed, failure.finding);
    run(&failure.options, None).unwrap_or_else(|other| panic!("{other}"));
    failure.finding
}

#[test]
fn a_direct_read_without_the_lease_is_found() {
    let finding = find(NodeBug::ReadWithoutLease);
    assert!(finding.contains("was there already") || finding.contains("a newer value"), "{finding}");
}

#[test]
fn a_local_timestamp_without_the_lease_is_found() {
    let finding = find(NodeBug::TimestampWithoutLease);
    assert!(finding.contains("was given out"), "{finding}");
}

/// Reads all keys of one snapshot several times, so that the node's follower takes over, and then of the next.
async fn read_repeatedly(host: Arc<ClientHost>, history: Arc<History>, keys: Vec<String>) {
    let read_snapshot = async |client: TxnClient| {
        let began = history.tick();
        let snapshot = client.snapshot(StartTs(client.current_timestamp().await.ok()?));
        for _ in 0..REPEATED_READS {
            let mut reads = BTreeMap::new();
            for key in &keys {
                reads.insert(key.clone(), snapshot.get(&wire(key)).await.ok()?.map(text));
            }
            let number = history.begin(TxnKind::Optimistic, began, snapshot.ts().into_inner());
            // Several records have this timestamp.
            history.note(number, |record| (record.is_stale, record.reads) = (true, reads));
            sleep(CLIENT_TIMEOUT).await;
        }
        Some(())
    };
    loop {
        let (client, _, life) = host.process();
        tokio::select! {
            biased;
            () = life.ended() => {}
            _ = read_snapshot(client) => {}
        }
        sleep(CLIENT_TIMEOUT).await;
    }
}

/// Runs a workload under faults in the runs with nodes, and yields the number of reads that followers served directly.
fn follower_reads(
    workload: Workload,
    bug: Option<NodeBug>,
) -> impl Iterator<Item = Result<u64, Box<Failure>>> {
    let seeds = std::env::var("FOLLOWER_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    let runs = (0..seeds).map(move |seed| Options::new(seed, workload).replicated());
    runs.filter(|run| Nodes::of(run).are_colocated).map(move |options| {
        play(&options, async |world: &mut World| {
            world.network.nodes.plant(bug);
            let read = |host| read_repeatedly(Arc::clone(host), world.history.clone(), workload.keys());
            let readers: Vec<_> = world.clients.iter().map(read).map(tokio::spawn).collect();
            world.work(&options).await;
            readers.iter().for_each(JoinHandle::abort);
            world.network.nodes.follower_reads.load(Ordering::Relaxed)
        })
    })
}

#[test]
fn own_followers_serve_snapshots_under_faults() {
    let counts =
        follower_reads(Workload::Bank, None).map(|run| run.unwrap_or_else(|failure| panic!("{failure}")));
    let counts: Vec<u64> = counts.collect();
    println!("{counts:?}");
    assert!(counts.iter().sum::<u64>() >= 10, "{counts:?}");
}

/// The direct reads of followers in a new cluster whose clients all looked up the region before it had replicas.
fn follower_reads_in_a_new_cluster(shortcuts: Shortcuts) -> u64 {
    let runs = (0..SEEDS).map(|seed| Options {
        spared: Incident::ALL.into(),
        clients: REPLICATED_STORES as u64,
        ..Options::new(seed, Workload::Registers).replicated()
    });
    let options = runs.into_iter().find(|run| Nodes::of(run).are_colocated).expect("a run with nodes");
    let reads = simulate(&options, async {
        let world = World::with_shortcuts(&options, shortcuts);
        world.start().await;
        let locate = async |host: &Arc<ClientHost>| host.process().0.locate(&wire(KEY)).await;
        for region in futures::future::join_all(world.clients.iter().map(locate)).await {
            assert!(region.expect("the first region").epoch().1 <= 2, "the region has only one voter");
        }
        let read = |host| read_repeatedly(Arc::clone(host), world.history.clone(), vec![KEY.to_owned(); 2]);
        let readers: Vec<_> = world.clients.iter().map(read).map(tokio::spawn).collect();
        sleep(4 * ELECTIONS).await;
        readers.iter().for_each(JoinHandle::abort);
        Ok(world.network.nodes.follower_reads.load(Ordering::Relaxed))
    });
    reads.unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn a_node_finds_the_replica_that_it_receives_later() {
    let reads = follower_reads_in_a_new_cluster(Shortcuts::ALL);
    assert!(reads >= 100, "{reads}");
    assert_eq!(follower_reads_in_a_new_cluster(Shortcuts::ALL.without(Shortcut::OwnFollower)), 0);
}

#[test]
fn a_follower_read_above_the_closed_timestamp_is_found() {
    let failure = follower_reads(Workload::Bank, Some(NodeBug::ReadAboveClosedTs)).find_map(Result::err);
    println!("{}", failure.expect("a checker finds the bug").finding);
}

/// A store confirms locks in several regions only if it leads them all, which needs the leaders to gather first.
#[test]
fn direct_prewrites_confirm_shared_and_range_locks_under_faults() {
    let mut confirmed = [0; 2];
    let spared = vec![Incident::ClientCrash, Incident::Operator];
    // Few runs confirm shared locks. The search ends with the first that does.
    let runs = (0..8 * SEEDS).map(|seed| Options {
        spared: spared.clone(),
        clients: 1,
        ..Options::new(seed, Workload::Sql(SqlTable::Families)).replicated()
    });
    for options in runs.filter(|run| Nodes::of(run).are_colocated) {
        let counts = play(&options, async |world: &mut World| {
            world.work(&options).await;
            world.network.nodes.confirmations.each_ref().map(|count| count.load(Ordering::Relaxed))
        });
        let counts = counts.unwrap_or_else(|failure| panic!("{failure}"));
        println!("seed {}: {counts:?}", options.seed);
        confirmed = [confirmed[0] + counts[0], confirmed[1] + counts[1]];
        if !confirmed.contains(&0) {
            return;
        }
    }
    panic!("shared locks and range locks were confirmed {confirmed:?} times");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_components_of_a_node_fail_together() {
    let world = World::new(&Options::new(3, Workload::Bank).replicated());
    world.start().await;
    let lives: Vec<_> = world.clients.iter().map(|client| client.process().2).collect();
    world.pds.restart_after(1, CALM);
    assert_eq!([0, 1, 2].map(|index| lives[index].is_over()), [false, true, false]);
    assert_eq!([0, 1, 2].map(|index| world.stores.node(index).is_none()), [false, true, false]);

    let network = &world.network;
    network.cut([(Place::Store(0), Place::Store(2)), (Place::Store(0), Place::Pd(0))].into(), CALM);
    assert!(network.pass(Place::Client(0), Place::Pd(2)).await.is_err());
    assert!(network.pass(Place::Client(0), Place::Pd(0)).await.is_ok());

    let started = Instant::now();
    network.pause(Place::Store(2), CALM);
    assert!(network.pass(Place::Pd(2), Place::Client(0)).await.is_ok());
    assert_eq!(started.elapsed(), CALM);
}
