//! Seeds of every workload, and the faults of our own. `cargo xtask sim` plays more.

#[path = "it/features.rs"]
mod features;
#[path = "it/large.rs"]
mod large;
#[path = "it/predicates.rs"]
mod predicates;
#[path = "it/standalone.rs"]
mod standalone;

use std::io::Write;
use std::time::Duration;

use tidewater_sim::{
    FIRST_CHANGE_FEED_SEED, FIRST_VARIED_SEED, Habitat, Incident, Options, Report, Sabotage, SqlTable,
    Workload, run, shrink,
};

/// The server's allocator. These tests would spend about 7% of their time in the system's.
#[global_allocator]
static ALLOCATOR: tidewater_daemon::Allocator = tidewater_daemon::Allocator;

/// Seeds of each workload with replicas: five stores and three members of the placement driver. Many short runs meet
/// more than a few long ones, and most of a run is what befalls the cluster meanwhile.
const REPLICATED_SEEDS: u64 = 30;
const REPLICATED_STEPS: usize = 6;
/// Likewise with three SQL nodes: statements are much more work than keys and values, and a change of the schema waits
/// for every node.
const REPLICATED_SQL_SEEDS: u64 = 14;
/// Changes that copy a table take many steps.
const REBUILD_SEEDS: u64 = 6;
/// Leaders that are cut off and hand over while others read.
const READERS_SEEDS: u64 = 6;
/// With single copies, which move as a whole, a run takes a tenth of the time.
const SINGLE_SEEDS: u64 = 17;
const SINGLE_SQL_SEEDS: u64 = 5;
const SINGLE_SQL_STEPS: usize = 10;
/// A fault of our own must show within so many runs.
const SABOTAGE_SEEDS: u64 = 100;
const READERS_STEPS: usize = 40;

fn replicated(seed: u64, workload: Workload) -> Options {
    Options { steps: REPLICATED_STEPS, ..Options::new(seed, workload).replicated() }
}

/// Only every fourth run is played, except by `cargo xtask ci --full`.
fn stride() -> usize {
    if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 1 } else { 4 }
}

fn play(kind: &str, runs: impl Iterator<Item = Options>) {
    let (mut count, mut acknowledged, mut unknown, mut simulated) = (0u64, 0, 0, Duration::ZERO);
    let (mut name, mut schema_changes) = ("", 0);
    for (index, options) in runs.enumerate() {
        // Few seeds may complete no schema change, so none is skipped until one has.
        if index % stride() != 0 && (schema_changes > 0 || !options.workload.is_sql()) {
            continue;
        }
        let report = run(&options).unwrap_or_else(|failure| panic!("{failure}"));
        let Report { acknowledged: done, unknown: dark, simulated: took, .. } = report.clone();
        name = options.workload.name();
        count += 1;
        acknowledged += done;
        unknown += dark;
        simulated += took;
        schema_changes += report.schema_changes;
    }
    // Not captured, so that whoever waits sees it.
    let _ = writeln!(
        std::io::stderr(),
        "{name} {kind}: {count} seeds, {acknowledged} acknowledged, {unknown} unknown, {schema_changes} schema changes, {simulated:?} simulated"
    );
    let wanted = if name.starts_with("sql-") { 4 } else { 10 };
    assert!(acknowledged >= count * wanted, "only {acknowledged} operations in {count} runs");
    assert!(schema_changes > 0 || !name.starts_with("sql-"), "nobody has changed the schema");
}

fn play_single(workload: Workload) {
    play("single", (0..SINGLE_SEEDS).map(|seed| Options::new(seed, workload)));
}

fn play_replicated(workload: Workload) {
    play("replicated", (0..REPLICATED_SEEDS).map(|seed| replicated(seed, workload)));
}

#[test]
fn play_bank_and_keep_the_money() {
    play_single(Workload::Bank);
}

#[test]
fn play_replicated_bank_and_keep_the_money() {
    play_replicated(Workload::Bank);
}

#[test]
fn play_lists_of_one_order() {
    play_single(Workload::Lists);
}

#[test]
fn play_replicated_lists_of_one_order() {
    play_replicated(Workload::Lists);
}

#[test]
fn play_registers_that_hold_what_was_written_last() {
    play_single(Workload::Registers);
}

#[test]
fn play_replicated_registers_that_hold_what_was_written_last() {
    play_replicated(Workload::Registers);
}

#[test]
fn play_raw_keys_that_are_linearizable() {
    play_single(Workload::Raw);
}

#[test]
fn play_replicated_raw_keys_that_are_linearizable() {
    play_replicated(Workload::Raw);
}

#[test]
fn play_rows_that_agree_with_their_index() {
    play_single(Workload::Index);
}

#[test]
fn play_replicated_rows_that_agree_with_their_index() {
    play_replicated(Workload::Index);
}

fn play_sql(table: SqlTable) {
    let workload = Workload::Sql(table);
    let seeds = if matches!(table, SqlTable::Moves | SqlTable::Families) {
        REBUILD_SEEDS
    } else {
        testkit::seeds(REBUILD_SEEDS, REPLICATED_SQL_SEEDS)
    };
    let single = |seed| Options { steps: SINGLE_SQL_STEPS, ..Options::new(seed, workload) };
    // A job waits for the lease of each crashed SQL node, and its client's node rarely survives that long. In this run
    // SQL nodes do not crash, so every DDL statement has to return despite the other incidents.
    let stable_nodes = |options| std::iter::once(Options { spared: vec![Incident::ClientCrash], ..options });
    let crashing_nodes = (0..seeds).map(|seed| replicated(seed, workload));
    play("replicated", stable_nodes(replicated(0, workload)).chain(crashing_nodes));
    play("single", stable_nodes(single(0)).chain((0..SINGLE_SQL_SEEDS).map(single)));
}

#[test]
fn play_sql_accounts_while_the_schema_changes() {
    play_sql(SqlTable::Accounts);
}

#[test]
fn play_sql_lists_while_the_schema_changes() {
    play_sql(SqlTable::Lists);
}

#[test]
fn play_sql_rows_that_agree_with_their_indexes_while_these_come_and_go() {
    play_sql(SqlTable::Items);
}

#[test]
fn play_sql_accounts_while_partitions_and_primary_keys_change() {
    play_sql(SqlTable::Moves);
}

#[test]
fn play_sql_cascades_that_leave_no_orphan() {
    play_sql(SqlTable::Families);
}

/// The first seed is odd, so that it disables shortcuts.
#[test]
fn clusters_run_with_fewer_shortcuts_prepared_statements_and_large_values() {
    let first =
        std::env::var("TIDEWATER_SEED").map_or(FIRST_VARIED_SEED + 5, |seed| seed.parse().expect("a number"));
    let tables = [SqlTable::Accounts, SqlTable::Items, SqlTable::Moves, SqlTable::Lists];
    let runs = (first..).zip(tables).map(|(seed, table)| Options {
        replicated: table == SqlTable::Items,
        spared: vec![Incident::ClientCrash],
        ..replicated(seed, Workload::Sql(table))
    });
    play("varied", runs);
}

/// Seeds 2 and 5 have learners on labeled stores. The network is reliable, because one lost message ends an MPP query.
#[test]
fn columns_and_mpp_agree_with_rows() {
    let runs = [(5, SqlTable::Items), (2, SqlTable::Accounts), (8, SqlTable::Moves)];
    for (seed, table) in runs.into_iter().step_by(stride()) {
        let options =
            Options { spared: vec![Incident::BadNetwork], ..replicated(seed, Workload::Sql(table)) };
        let report = run(&options).unwrap_or_else(|failure| panic!("{failure}"));
        assert!(report.acknowledged > 0 && report.incidents > 0, "{report:?}");
    }
}

#[test]
fn column_files_that_miss_changes_after_a_crash_are_found() {
    let spared: Vec<_> =
        Incident::ALL.into_iter().filter(|incident| *incident != Incident::StoreCrash).collect();
    let options = |seed| Options {
        steps: SINGLE_SQL_STEPS,
        spared: spared.clone(),
        sabotage: Some(Sabotage::LoseChangeLog),
        ..Options::new(seed, Workload::Sql(SqlTable::Accounts))
    };
    // With these seeds, changes stay in the delta for long enough to meet a crash.
    let mut failures = (5..SABOTAGE_SEEDS)
        .step_by(6)
        .filter_map(|seed| run(&options(seed)).err())
        .inspect(|failure| eprintln!("{}", failure.finding));
    let failure = failures
        .find(|failure| failure.finding.contains("but columns"))
        .expect("the checker finds the fault");
    play_twice(&Options { sabotage: None, ..failure.options });
}

#[test]
fn play_replicated_registers_for_readers_while_leaders_are_cut_off() {
    play("replicated", (0..READERS_SEEDS).map(|seed| replicated(seed, Workload::Readers)));
}

#[test]
fn play_registers_for_readers_while_stores_restart() {
    play_single(Workload::Readers);
}

fn play_twice(options: &Options) -> u64 {
    let [first, second] = [run(options).expect("fine"), run(options).expect("fine")];
    assert_eq!(first, second, "{}", options.command());
    first.digest
}

#[test]
fn equal_seeds_give_equal_histories() {
    for (workload, seed) in Workload::ALL.into_iter().filter(|workload| !workload.is_sql()).zip(3..) {
        let one = play_twice(&Options::new(seed, workload));
        play_twice(&replicated(seed, workload));
        let other = run(&Options::new(seed + 1, workload)).expect("fine").digest;
        assert_ne!(one, other, "seeds make a difference");
    }
}

/// Regions split, merge, move and change leaders, and nothing fails: nobody has to wait as long as for an election.
#[test]
fn changes_of_regions_hold_nobody_up() {
    let befalls = |incident| matches!(incident, Incident::Split | Incident::Operator);
    let spared: Vec<_> = Incident::ALL.into_iter().filter(|incident| !befalls(*incident)).collect();
    let mut incidents = 0;
    for seed in 0..3 {
        let options =
            Options { steps: 500, spared: spared.clone(), ..Options::new(seed, Workload::Raw).replicated() };
        let report = run(&options).unwrap_or_else(|failure| panic!("{failure}"));
        incidents += report.incidents;
        assert!(report.longest < Duration::from_millis(350), "{:?}: {}", report.longest, options.command());
    }
    assert!(incidents > 0, "somebody has to split and move regions");
}

#[test]
fn equal_seeds_give_equal_histories_of_sql_nodes() {
    for (workload, seed) in
        Workload::ALL.into_iter().filter(|workload| workload.is_sql()).zip(3..).step_by(stride())
    {
        let short = |seed| Options { steps: REPLICATED_STEPS, ..Options::new(seed, workload) };
        let one = play_twice(&short(seed));
        let other = run(&short(seed + 1)).expect("fine").digest;
        assert_ne!(one, other, "seeds make a difference");
    }
    play_twice(&replicated(3, Workload::Sql(SqlTable::Lists)));
}

/// Where to begin to look for a fault: the workload that shows it best, and a seed that is known to have shown it,
/// which saves time.
fn beginning(sabotage: Sabotage) -> (Workload, u64) {
    match sabotage {
        Sabotage::ForgetSync => (Workload::Bank, 4),
        Sabotage::LosePrewrites => (Workload::Bank, 1),
        Sabotage::RepeatTimestamps => (Workload::Bank, 2),
        Sabotage::ForgetReads => (Workload::Readers, 6),
        Sabotage::SkipMemoryLocks => (Workload::Lists, 0),
        Sabotage::DropRollbacks => (Workload::Index, 12),
        Sabotage::LoseWindow => (Workload::Index, 4),
        Sabotage::ApplyTwice => (Workload::Bank, 1),
        Sabotage::SnapshotWithoutLocks => (Workload::Index, 4),
        Sabotage::SplitKeepsVersion => (Workload::Index, 4),
        // Who scans by old boundaries misses what was split off.
        Sabotage::DropEpochCheck => (Workload::Index, 2),
        Sabotage::LowerCommitTs => (Workload::Index, 4),
        Sabotage::ForgetLogSync => (Workload::Bank, 1),
        Sabotage::ForgetPdLogSync => (Workload::Lists, 13),
        Sabotage::ReadWithoutLease => (Workload::Readers, 1),
        Sabotage::SkipLeaderFence => (Workload::Readers, 0),
        Sabotage::LosePartitionCopies => (Workload::Sql(SqlTable::Moves), 6),
        Sabotage::LoseChangeLog => (Workload::Sql(SqlTable::Moves), 7),
        Sabotage::DropLockRecords => (Workload::Registers, 1),
        _ => (Workload::Bank, 0),
    }
}

/// Which run finds a fault, and what it finds.
fn found(sabotage: Sabotage) -> Option<(u64, String)> {
    let (workload, first) = beginning(sabotage);
    (first..first + SABOTAGE_SEEDS).find_map(|seed| {
        let usual = Options::new(seed, workload);
        // A leader has to be asked after it was deposed, and before all have noticed: writers must not be done by then.
        let steps = if workload == Workload::Readers { READERS_STEPS } else { usual.steps };
        let replicated = sabotage.habitat() == Habitat::Replicated;
        // Faults of schema changes need writes during the copy. Incidents delay jobs until the writers have finished.
        let spared = if workload.is_sql() { Incident::ALL.to_vec() } else { Vec::new() };
        let options = Options { steps, replicated, spared, ..usual };
        let failure = run(&Options { sabotage: Some(sabotage), ..options.clone() }).err()?;
        // It must be the fault that shows, and nothing else.
        if let Err(other) = run(&options) {
            panic!("{other}");
        }
        Some((seed, failure.finding))
    })
}

/// One of several tests, so that they run side by side.
fn find_faults(part: usize, parts: usize) {
    let all = Sabotage::ALL.into_iter().enumerate().filter(|(index, _)| index % parts == part);
    let missed: Vec<_> = all
        .map(|(_, sabotage)| sabotage)
        .filter(|sabotage| match found(*sabotage) {
            Some((seed, finding)) => {
                let finding: String = finding.chars().take(200).collect();
                let _ = writeln!(std::io::stderr(), "{sabotage:?}: seed {seed}: {finding}");
                false
            }
            None => true,
        })
        .collect();
    assert!(missed.is_empty(), "nobody noticed {missed:?}");
}

#[test]
fn faults_of_our_own_are_found() {
    find_faults(0, 2);
}

#[test]
fn other_faults_of_our_own_are_found() {
    find_faults(1, 2);
}

#[test]
fn unconfirmed_shared_locks_are_found() {
    let options = |seed| Options {
        sabotage: Some(Sabotage::DropLockRecords),
        ..Options::new(seed, Workload::Registers)
    };
    let failure =
        (0..SABOTAGE_SEEDS).find_map(|seed| run(&options(seed)).err()).expect("the checker finds the fault");
    assert!(failure.finding.starts_with("a shared lock"), "{failure}");
}

#[test]
fn a_failure_is_made_smaller() {
    let options =
        |seed| Options { sabotage: Some(Sabotage::ReadLatest), ..Options::new(seed, Workload::Bank) };
    // Shrinking repeats a run many times, so only the seeds with a single store are tried.
    let failure = (0..SABOTAGE_SEEDS)
        .step_by(3)
        .find_map(|seed| run(&options(seed)).err())
        .expect("reads that ignore their snapshot are found");
    let options = failure.options.clone();
    let (smallest, runs) = shrink(failure);
    let Options { steps, clients, spared, .. } = &smallest.options;
    assert!(runs > 0 && *steps * *clients as usize * 2 < options.steps * options.clients as usize);
    assert!(spared.len() > Incident::ALL.len() / 2, "{spared:?}");
    let again = run(&smallest.options).expect_err("it fails again");
    assert_eq!(again.finding, smallest.finding);
    assert!(again.to_string().contains("--without"), "{again}");
}

#[test]
fn the_change_feed_equals_the_snapshots_and_the_binary_log() {
    let tables = [SqlTable::Items, SqlTable::Moves, SqlTable::Families, SqlTable::Lists];
    let runs = (FIRST_CHANGE_FEED_SEED..).zip(tables);
    play("with a change feed", runs.map(|(seed, table)| replicated(seed, Workload::Sql(table))));
}

#[test]
fn a_change_that_the_feed_loses_is_found() {
    let options = Options::new(FIRST_CHANGE_FEED_SEED + 2, Workload::Sql(SqlTable::Accounts));
    let failure = run(&Options { steps: 2, sabotage: Some(Sabotage::LoseChangeLog), ..options }).unwrap_err();
    assert!(failure.finding.contains("change feed"), "{failure}");
}
