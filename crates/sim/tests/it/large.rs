//! Transactions that spill, against a model.

use tidewater_sim::{Incident, Report, Scenario, ScenarioBug, Subject, Topology};

use super::stride;

/// Of each topology, in the full suite. Otherwise only the first is played.
const SEEDS: u64 = 4;
/// The planted bug must be found within this many runs.
const BUG_SEEDS: u64 = 6;

fn short(seed: u64, topology: Topology) -> Scenario {
    let mut run = Scenario::new(Subject::LargeTransactions, seed, topology);
    (run.steps, run.clients) = (4, 2);
    run
}

fn play(run: &Scenario) -> Report {
    run.run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// `TIDEWATER_SEED` selects the first seed.
#[test]
fn large_transactions_are_atomic() {
    let first = std::env::var("TIDEWATER_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let mut reports = Vec::new();
    for &topology in Topology::ALL {
        reports.extend((first..first + SEEDS).step_by(stride()).map(|seed| play(&short(seed, topology))));
    }
    assert!(reports.iter().any(|report| report.acknowledged > 0), "{reports:?}");
    assert!(reports.iter().any(|report| report.unknown > 0), "no commit was interrupted: {reports:?}");
}

#[test]
fn a_committed_range_that_is_rolled_back_is_found() {
    let found = (0..BUG_SEEDS).find_map(|seed| {
        let mut run = short(seed, Topology::Standalone);
        run.spared = Incident::ALL.into_iter().filter(|incident| *incident != Incident::Split).collect();
        run.bug = Some(ScenarioBug::RollBackAtResolution);
        run.run().err()
    });
    let mut healthy = found.expect("the checker finds the bug").run;
    healthy.bug = None;
    let report = play(&healthy);
    assert!(report.acknowledged > 0);
    assert_eq!(report, play(&healthy), "equal seeds give equal histories");
}
