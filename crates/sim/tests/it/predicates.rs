//! Locking reads of predicates, and the planted bugs that lose their ranges.

use std::io::Write;

use tidewater_sim::{Incident, Report, Scenario, ScenarioBug, Subject, Topology};

use super::stride;

const STEPS: usize = 7;
/// Of each topology, in the full suite. Otherwise only the first is played.
const SEEDS: u64 = 4;
/// A planted bug must be found within this many runs.
const BUG_SEEDS: u64 = 10;

fn short(seed: u64, topology: Topology) -> Scenario {
    let mut run = Scenario::new(Subject::Predicates, seed, topology);
    (run.steps, run.clients) = (STEPS, 2);
    run
}

fn play(run: &Scenario) -> Report {
    run.run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// `TIDEWATER_SEED` selects the first seed.
#[test]
fn no_committed_transaction_has_a_phantom() {
    let first = std::env::var("TIDEWATER_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    for &topology in Topology::ALL {
        let seeds = (first..first + SEEDS).step_by(stride());
        let reports: Vec<Report> = seeds.map(|seed| play(&short(seed, topology))).collect();
        let _ = writeln!(std::io::stderr(), "predicates {}: {reports:?}", topology.name());
        assert!(reports.iter().any(|report| report.acknowledged > 0 && report.incidents > 0), "{reports:?}");
    }
}

/// The SQL nodes of this seed share their processes with stores.
#[test]
fn no_transaction_beside_its_store_has_a_phantom() {
    let report = play(&short(3, Topology::Replicated));
    assert!(report.acknowledged > 0 && report.incidents > 0, "{report:?}");
}

/// Requires a run that has a phantom with the bug, and passes without it. `cause` is the only kind of incident.
fn find(bug: ScenarioBug, topology: Topology, cause: Incident) {
    let found = (0..BUG_SEEDS).find_map(|seed| {
        let mut run = short(seed, topology);
        run.spared = Incident::ALL.into_iter().filter(|incident| *incident != cause).collect();
        run.bug = Some(bug);
        run.run().err()
    });
    let failure = found.expect("the checker finds the bug");
    assert!(failure.finding().starts_with("phantom"), "{failure}");
    let _ = writeln!(std::io::stderr(), "found by {}", failure.run.command());
    let mut healthy = failure.run.clone();
    healthy.bug = None;
    assert!(play(&healthy).acknowledged > 0);
}

#[test]
fn a_range_that_a_standalone_server_drops_at_a_split_is_found() {
    find(ScenarioBug::DropAtSplit, Topology::Standalone, Incident::Split);
}

#[test]
fn a_range_that_a_cluster_drops_at_a_split_is_found() {
    find(ScenarioBug::DropAtSplit, Topology::Single, Incident::Split);
}

#[test]
fn a_range_that_is_dropped_at_a_leader_change_is_found() {
    find(ScenarioBug::DropAtLeaderChange, Topology::Replicated, Incident::Operator);
}

#[test]
fn equal_seeds_give_equal_histories() {
    let mut run = short(2, Topology::Standalone);
    run.steps = 3;
    assert_eq!(play(&run), play(&run));
}

#[test]
fn a_leader_change_bug_is_refused_without_replicas() {
    let mut run = short(0, Topology::Standalone);
    run.bug = Some(ScenarioBug::DropAtLeaderChange);
    let failure = run.run().expect_err("a standalone server has no leaders");
    assert!(failure.finding().contains("requires replicas"), "{failure}");
    assert!(failure.to_string().contains("--predicates --standalone --steps 7"), "{failure}");
}
