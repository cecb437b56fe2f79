//! Materialized views, branches and transactional DDL under faults, and a planted bug in each.

use tidewater_sim::{Incident, Report, Scenario, ScenarioBug, Subject, Topology};

use super::stride;

/// Of each topology, in the full suite. Otherwise only the first is played.
const SEEDS: u64 = 4;
/// A planted bug must be found within this many runs.
const BUG_SEEDS: u64 = 6;

#[test]
fn views_equal_their_queries() {
    play_seeds(Subject::Views, Topology::Replicated);
}

#[test]
fn branches_equal_their_models() {
    play_seeds(Subject::Branches, Topology::Single);
}

#[test]
fn migrations_are_atomic() {
    play_seeds(Subject::Migrations, Topology::Single);
}

#[test]
fn a_change_that_a_view_misses_is_found() {
    find(Subject::Views, ScenarioBug::SkipViewChanges);
}

#[test]
fn a_delete_that_leaves_no_marker_on_a_branch_is_found() {
    find(Subject::Branches, ScenarioBug::OmitDeleteMarkers);
}

#[test]
fn garbage_collection_below_a_branch_is_found() {
    find(Subject::Branches, ScenarioBug::IgnorePins);
}

#[test]
fn a_migration_that_commits_only_its_rows_is_found() {
    find(Subject::Migrations, ScenarioBug::CommitWithoutDefinition);
}

fn short(subject: Subject, seed: u64, topology: Topology) -> Scenario {
    let mut run = Scenario::new(subject, seed, topology);
    (run.steps, run.clients) = (3, 2);
    run
}

fn play(run: &Scenario) -> Report {
    run.run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// `TIDEWATER_SEED` selects the first seed. Of the clusters, only `usual` is played outside the full suite.
fn play_seeds(subject: Subject, usual: Topology) {
    let first = std::env::var("TIDEWATER_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let mut reports = Vec::new();
    let topologies = if stride() == 1 { Topology::ALL } else { &[Topology::Standalone, usual] };
    for &topology in topologies {
        let seeds = (first..first + SEEDS).step_by(stride());
        reports.extend(seeds.map(|seed| play(&short(subject, seed, topology))));
    }
    eprintln!("{reports:?}");
    assert!(reports.iter().any(|report| report.acknowledged > 0 && report.incidents > 0));
}

fn find(subject: Subject, bug: ScenarioBug) {
    let found = (0..BUG_SEEDS).find_map(|seed| {
        let mut run = short(subject, seed, Topology::Standalone);
        run.spared = Incident::ALL.into_iter().filter(|incident| *incident != Incident::Split).collect();
        run.bug = Some(bug);
        run.run().err()
    });
    let failure = found.expect("the checker finds the bug");
    eprintln!("{}", failure.finding());
    let mut healthy = failure.run;
    healthy.bug = None;
    assert!(play(&healthy).acknowledged > 0);
}
