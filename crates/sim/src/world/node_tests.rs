//! Runs in which a store, a PD member and a client share a process.

use super::*;
use crate::nodes::NodeBug;
use crate::{Failure, SqlTable, judge, play, run, simulate};

/// The seeds with nodes among which a planted bug must be found.
const SEEDS: u64 = 100;
const CONFIRMING_RUNS: usize = 6;

/// Returns the first run that fails with the bug. It must pass without.
fn find(bug: NodeBug, first_seed: u64) -> Box<Failure> {
    let spared: Vec<_> = Incident::ALL.into_iter().filter(|kind| *kind != Incident::Partition).collect();
    let options =
        |seed| Options { spared: spared.clone(), ..Options::new(seed, Workload::Readers).replicated() };
    let mut runs = (first_seed..first_seed + SEEDS).map(options).filter(|run| Nodes::of(run).are_colocated);
    let failure = runs.find_map(|options| simulate(&options, play(&options, Some(bug))).err());
    let failure = failure.expect("a checker finds the bug");
    println!("{bug:?}: seed {}: {}", failure.options.seed, failure.finding);
    run(&failure.options).unwrap_or_else(|other| panic!("{other}"));
    failure
}

#[test]
fn a_direct_read_without_the_lease_is_found() {
    let failure = find(NodeBug::ReadWithoutLease, 0);
    assert!(failure.finding.contains("read"), "{failure}");
}

#[test]
fn a_local_timestamp_without_the_lease_is_found() {
    let failure = find(NodeBug::TimestampWithoutLease, 0);
    assert!(failure.finding.contains("was given out"), "{failure}");
}

/// A store confirms locks in several regions only if it leads them all, which needs the leaders to gather first.
#[test]
fn direct_prewrites_confirm_shared_and_range_locks_under_faults() {
    let mut confirmed = [0; 2];
    let spared = vec![Incident::ClientCrash, Incident::Operator];
    let runs = (0..SEEDS).map(|seed| Options {
        spared: spared.clone(),
        clients: 1,
        ..Options::new(seed, Workload::Sql(SqlTable::Families)).replicated()
    });
    for options in runs.filter(|run| Nodes::of(run).are_colocated).take(CONFIRMING_RUNS) {
        let run = async {
            let mut world = World::new(&options);
            world.start().await;
            world.open(options.workload).await;
            world.work(&options).await;
            let verdict = judge(&world, &options).await;
            verdict
                .map_err(|finding| Failure::new(&options, finding, &world.network.journal, &world.history))?;
            Ok(world.network.nodes.confirmations.each_ref().map(|count| count.load(Ordering::Relaxed)))
        };
        let counts = simulate(&options, run).unwrap_or_else(|failure| panic!("{failure}"));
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
