//! The standalone server, and its planted bugs.

use std::collections::BTreeMap;
use std::io::Write;

use tidewater_sim::{
    Incident, Options, Path, Sabotage, SqlTable, Standalone, StandaloneBug, StandaloneReport,
};
use tidewater_types::internal::Shortcuts;

use super::{SABOTAGE_SEEDS, stride};

const TABLES: [SqlTable; 5] =
    [SqlTable::Accounts, SqlTable::Items, SqlTable::Lists, SqlTable::Moves, SqlTable::Families];
const SEEDS: u64 = 20;
const STEPS: usize = 10;

fn short(seed: u64, table: SqlTable) -> Standalone {
    let mut run = Standalone::new(seed, table);
    run.options.steps = STEPS;
    run
}

fn play(run: &Standalone) -> StandaloneReport {
    run.run().unwrap_or_else(|failure| panic!("{failure}"))
}

/// `TIDEWATER_SEED` selects the first seed.
#[test]
fn workloads_survive_crashes_on_every_path() {
    let first = std::env::var("TIDEWATER_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let (mut paths, mut acknowledged, mut schema_changes) = (BTreeMap::<Path, u64>::new(), 0, 0);
    let mut count = 0;
    for (seed, table) in (first..first + SEEDS).zip(TABLES.into_iter().cycle()) {
        // Without `--full`, this ends when every workload, every path and a schema change have run.
        if stride() > 1 && count >= TABLES.len() && paths.len() == Path::ALL.len() && schema_changes > 0 {
            break;
        }
        let StandaloneReport { report, paths: used, .. } = play(&short(seed, table));
        used.into_iter().for_each(|(path, times)| *paths.entry(path).or_default() += times);
        count += 1;
        acknowledged += report.acknowledged;
        schema_changes += report.schema_changes;
    }
    let _ = writeln!(
        std::io::stderr(),
        "standalone: {count} seeds, {acknowledged} acknowledged, {schema_changes} schema changes, {paths:?}"
    );
    assert_eq!(Vec::from_iter(paths.into_keys()), Path::ALL);
    assert!(acknowledged >= 10 * count as u64 && schema_changes > 0);
}

#[test]
fn equal_seeds_give_equal_histories() {
    let run = short(6, SqlTable::Items);
    assert_eq!(play(&run), play(&run));
}

#[test]
fn disabled_shortcuts_are_not_used() {
    let mut run = short(0, SqlTable::Accounts);
    run.shortcuts = Shortcuts::NONE;
    let StandaloneReport { report, paths, .. } = play(&run);
    assert!(report.acknowledged > 0);
    for path in
        [Path::DirectGet, Path::DirectScan, Path::DirectLock, Path::CommitAcrossRegions, Path::CachedResponse]
    {
        assert_eq!(paths.get(&path), None, "{path:?}");
    }
    assert!(run.command().contains("--standalone --steps 10 --disable-shortcuts="), "{}", run.command());
}

#[test]
fn options_of_clusters_are_refused() {
    let mut run = short(0, SqlTable::Accounts);
    let usual = run.options.clone();
    for (options, reason) in [
        (usual.clone().replicated(), "no replicas"),
        (Options { sabotage: Some(Sabotage::ForgetLogSync), ..usual }, "only in clusters"),
        (Options::new(0, tidewater_sim::Workload::Bank), "only SQL"),
    ] {
        run.options = options;
        assert!(run.run().is_err_and(|failure| failure.finding().contains(reason)), "{reason}");
    }
}

/// Requires a run that fails with the planted bug and passes without it. All shortcuts are enabled, and there are no
/// columnar replicas.
fn find(first_seed: u64, spared: &[Incident], plant: impl Fn(&mut Standalone)) -> String {
    find_in(SqlTable::Accounts, first_seed, spared, plant)
}

fn find_in(table: SqlTable, first_seed: u64, spared: &[Incident], plant: impl Fn(&mut Standalone)) -> String {
    let mut seeds = (first_seed..first_seed + SABOTAGE_SEEDS).filter(|seed| seed % 3 != 2);
    let found = seeds.find_map(|seed| {
        let mut healthy = short(seed, table);
        (healthy.shortcuts, healthy.options.spared) = (Shortcuts::ALL, spared.to_vec());
        let mut broken = healthy.clone();
        plant(&mut broken);
        let failure = broken.run().err()?;
        play(&healthy);
        let finding: String = failure.finding().chars().take(200).collect();
        let _ = writeln!(std::io::stderr(), "{}: {finding}", broken.command());
        Some(failure.finding().to_owned())
    });
    found.expect("the checks find the bug")
}

fn find_bug(bug: StandaloneBug, first_seed: u64) -> String {
    find(first_seed, &Incident::ALL, |run| run.bug = Some(bug))
}

#[test]
fn direct_reads_that_ignore_their_snapshot_are_found() {
    find_bug(StandaloneBug::DirectReadLatest, 15);
}

#[test]
fn torn_commits_across_regions_are_found() {
    find_bug(StandaloneBug::TornCommit, 0);
}

#[test]
fn stale_cached_responses_are_found() {
    let finding = find_bug(StandaloneBug::StaleCachedResponse, 0);
    assert!(finding.contains("COUNT(*)"), "{finding}");
}

#[test]
fn stored_placeholders_of_large_values_are_found() {
    let finding = find_bug(StandaloneBug::StorePlaceholder, 0);
    assert!(finding.contains("wrong body"), "{finding}");
}

#[test]
fn prepared_transactions_that_lose_their_locks_are_found() {
    let finding = find_bug(StandaloneBug::PreparedLocksExpire, 1);
    assert!(finding.contains("prepared transaction"), "{finding}");
}

#[test]
fn commits_that_a_crash_loses_are_found() {
    find(0, &[], |run| run.options.sabotage = Some(Sabotage::ForgetSync));
}

#[test]
fn reads_that_skip_locks_in_memory_are_found() {
    find_bug(StandaloneBug::SkipMemoryLocks, 0);
}

#[test]
fn journal_records_that_are_acknowledged_before_their_sync_are_found() {
    let finding = find(0, &[], |run| run.bug = Some(StandaloneBug::UnsyncedJournal));
    assert!(finding.contains("journal"), "{finding}");
}

#[test]
fn writes_that_do_not_cut_dead_spans_are_found() {
    find_in(SqlTable::Items, 0, &Incident::ALL, |run| run.bug = Some(StandaloneBug::UncutDeadSpan));
}
