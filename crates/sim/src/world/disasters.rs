//! Stores are lost for good during splits and merges, or start on older copies of their disks.
//!
//! Every transaction writes new keys, so a missing key is a lost commit. `DISASTER_SEEDS=A..B` plays other seeds.

use std::collections::BTreeSet;
use std::ops::Range;

use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_kv::internal::forced::{self, Loss, Plan, StoreReport};
use tidewater_kv::{Cf, IteratorOptions};

use super::*;
use crate::{Failure, simulate, supervise};

const SEEDS: Range<u64> = 0..9;
/// A planted bug must show in one of so many seeds.
const BUG_SEEDS: u64 = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// Entries that a survivor has logged but not applied are dropped.
    SkipLog,
    /// The longest log wins, even that of a replica that has missed a split or merge.
    IgnoreEpochs,
    /// PD does not record the generations of the stores.
    IgnoreGenerations,
}

/// An acknowledged transaction.
#[derive(Debug, Clone)]
struct Commit {
    keys: Vec<String>,
    commit_ts: u64,
    /// Taken after the acknowledgement.
    later_ts: u64,
}

type Ledger = Arc<Mutex<Vec<Commit>>>;

fn finding(text: impl Into<String>) -> Finding {
    Finding { text: text.into(), keys: Vec::new() }
}

async fn commit(client: &TxnClient, keys: Vec<String>) -> Option<Commit> {
    let mut txn =
        client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await.ok()?;
    keys.iter().try_for_each(|key| txn.put(wire(key), key.clone())).ok()?;
    let commit_ts = txn.commit().await.ok()?.into_inner();
    Some(Commit { keys, commit_ts, later_ts: client.current_timestamp().await.ok()?.into_inner() })
}

async fn write_forever(client: TxnClient, ledger: Ledger, mut rng: SmallRng, writer: u64) {
    for serial in 0u64.. {
        let count = rng.random_range(1..=2);
        let keys = (0..count).map(|part| format!("k{}/{writer}/{serial}/{part}", rng.random_range(0..7)));
        let keys = keys.collect();
        let committed = commit(&client, keys).await;
        ledger.lock().extend(committed);
        sleep(Duration::from_millis(rng.random_range(1..40))).await;
    }
}

impl World {
    fn regions(&self) -> Vec<tidewater_pd::RegionInfo> {
        self.pds.driver().map_or(Vec::new(), |driver| driver.regions(&[], &[], usize::MAX))
    }

    async fn wait_until(&self, what: &str, is_so: impl Fn() -> bool) -> Result<(), Finding> {
        let deadline = Instant::now() + SETTLE_MAX;
        while !is_so() {
            if Instant::now() > deadline {
                return Err(finding(format!("never {what}; {}", self.tell_regions())));
            }
            sleep(START_LOOK).await;
        }
        Ok(())
    }

    async fn await_three_replicas(&self) -> Result<(), Finding> {
        let is_whole = |region: &tidewater_pd::RegionInfo| {
            let nodes = self.stores.nodes();
            let votes_at = |node: &&Arc<tidewater_kv::Node>| {
                let mut infos = node.replica_infos().into_iter();
                infos.any(|info| info.region_id == region.id && info.version > 0 && info.role != "Learner")
            };
            region.peers.len() == 3 && nodes.iter().filter(votes_at).count() >= 3
        };
        let all_whole =
            || Some(self.regions()).is_some_and(|all| !all.is_empty() && all.iter().all(is_whole));
        self.wait_until("three replicas", all_whole).await
    }

    async fn stored_keys(&self) -> Result<BTreeSet<String>, Finding> {
        let client = self.calm_client();
        let now = client.current_timestamp().await.map_err(|error| finding(error.to_string()))?;
        let all = client.snapshot(StartTs(now)).scan(wire("k")..wire("l")).collect(usize::MAX).await;
        let all = all.map_err(|error| finding(format!("cannot read: {error}; {}", self.tell_regions())))?;
        Ok(all.into_iter().map(|(_, value)| text(value)).collect())
    }

    fn order_merge(&self, rng: &mut SmallRng) {
        let regions = self.regions();
        if let Some(driver) = self.pds.driver().filter(|_| regions.len() > 1) {
            let left = rng.random_range(0..regions.len() - 1);
            let (source, target) = if rng.random() { (left, left + 1) } else { (left + 1, left) };
            let (source, target) = (regions[source].id, regions[target].id);
            tokio::spawn(async move { driver.merge_regions(source, target).await });
        }
    }

    fn order_split(&self, rng: &mut SmallRng) {
        let (client, cut) =
            (self.calm_client(), format!("k{}/{}", rng.random_range(0..7), rng.random_range(0..3)));
        tokio::spawn(async move { client.split_regions([wire(&cut)]).await });
    }

    fn is_merging(&self, index: usize) -> bool {
        let range = IteratorOptions::range(b"\x01merging".to_vec(), Some(b"\x01merginh".to_vec()));
        self.stores.engine(index).snapshot().iterator(Cf::Default, range).seek_to_last().unwrap_or(false)
    }

    /// Returns during a merge, during a split, or after one survivor has been cut off for a while.
    async fn await_bad_moment(&self, seed: u64, survivor: usize, rng: &mut SmallRng) {
        if seed % 3 == 2 {
            let others = (0..self.stores.hosts.len()).map(Place::Store);
            let ways =
                others.flat_map(|other| [(other, Place::Store(survivor)), (Place::Store(survivor), other)]);
            self.network.cut(ways.collect(), CALM);
            for _ in 0..8 {
                self.order_split(rng);
                sleep(Duration::from_millis(250)).await;
            }
        }
        if seed.is_multiple_of(3) {
            self.network.heal_all();
            for step in (0..5_000).take_while(|_| !self.is_merging(survivor)) {
                if step % 200 == 0 {
                    self.order_merge(rng);
                }
                sleep(Duration::from_millis(1)).await;
            }
        } else {
            self.order_split(rng);
        }
        sleep(Duration::from_millis(rng.random_range(0..25))).await;
    }
}

/// Whether the plan admits that a key of the transaction may have lost it, which can roll the others back.
fn is_reported(plan: &Plan, commit: &Commit) -> bool {
    let holds_key = |new: &&forced::NewRegion| {
        commit.keys.iter().any(|key| new.range.contains(wire(key).encode().as_bytes()))
    };
    plan.regions.iter().filter(holds_key).any(|new| match new.loss {
        Loss::Nothing => false,
        Loss::After(ts) => commit.later_ts > ts,
        _ => true,
    })
}

/// The keys whose commit a replica on a survivor has applied.
fn applied_keys(
    world: &World,
    survivors: &[usize],
    reports: &[StoreReport],
    ledger: &[Commit],
) -> Vec<String> {
    let has = |index: usize, report: &StoreReport, key: &str, commit_ts: u64| {
        let key = wire(key).encode();
        let version = [&b"z"[..], &key.with_ts(TimeStamp::new(commit_ts))].concat();
        report.replicas.iter().any(|replica| replica.range.contains(key.as_bytes()))
            && world.stores.engine(index).get(Cf::Write, &version).is_ok_and(|found| found.is_some())
    };
    let keys = ledger.iter().flat_map(|commit| commit.keys.iter().map(|key| (key, commit.commit_ts)));
    let applied =
        keys.filter(|(key, ts)| survivors.iter().zip(reports).any(|(at, report)| has(*at, report, key, *ts)));
    applied.map(|(key, _)| key.clone()).collect()
}

/// Returns what the run has covered.
async fn lose_majority(world: &mut World, seed: u64, bug: Option<Bug>) -> Result<Vec<&'static str>, Finding> {
    let mut rng = SmallRng::seed_from_u64(seed);
    world.start().await;
    world.await_three_replicas().await?;
    let ledger = Ledger::default();
    let writer = |number| {
        write_forever(
            world.calm_client(),
            ledger.clone(),
            SmallRng::seed_from_u64(seed ^ number << 32),
            number,
        )
    };
    let writers: Vec<_> = (0..3).map(|number| tokio::spawn(writer(number))).collect();
    let spared = Incident::ALL.into_iter();
    let spared: Vec<_> = spared
        .filter(|each| ![Incident::Partition, Incident::Split, Incident::Operator].contains(each))
        .collect();
    for _ in 0..12 {
        sleep(Duration::from_millis(120)).await;
        world.befall(&mut rng, &spared);
        world.order_merge(&mut rng);
    }
    let mut machines: Vec<usize> = (0..world.stores.hosts.len()).collect();
    machines.rotate_left(rng.random_range(0..REPLICATED_STORES));
    let (survivors, lost) = machines.split_at(if seed % 3 == 2 { 3 } else { rng.random_range(1..=3) });
    world.await_bad_moment(seed, survivors[0], &mut rng).await;

    machines.iter().for_each(|index| world.stores.switch_off(*index));
    writers.iter().for_each(JoinHandle::abort);
    world.network.heal_all();
    let ledger = ledger.lock().clone();
    let mut reports: Vec<_> = survivors.iter().map(|index| world.stores.survey(*index)).collect();
    let must_survive = applied_keys(world, survivors, &reports, &ledger);
    if bug == Some(Bug::IgnoreEpochs) {
        reports.iter_mut().flat_map(|report| &mut report.replicas).for_each(|replica| replica.version = 1);
    }
    let plan = forced::plan(&reports).map_err(|error| finding(error.to_string()))?;
    world.network.journal.note(format_args!("{plan:?}"));
    for &index in survivors {
        let mut writes = rng.random_range(1..4);
        while !world.stores.apply_plan(index, &plan, writes, bug == Some(Bug::SkipLog)).await {
            writes += rng.random_range(1..8);
        }
    }
    survivors.iter().for_each(|index| world.stores.switch_on(*index));
    world.wait_until("a start of the survivors", || world.stores.nodes().len() == survivors.len()).await?;

    let stored = world.stored_keys().await?;
    let missing: Vec<_> =
        ledger.iter().filter(|commit| commit.keys.iter().any(|key| !stored.contains(key))).collect();
    if let Some(commit) = missing.iter().find(|commit| !is_reported(&plan, commit)) {
        return Err(finding(format!("lost without a report: {commit:?}")));
    }
    if let Some(key) = must_survive.iter().find(|key| !stored.contains(*key)) {
        return Err(finding(format!("lost although a survivor had it: {key}")));
    }
    if !plan.regions.is_empty() {
        replace_lost_stores(world, lost, &plan, &stored).await?;
    }
    let replicas = || reports.iter().flat_map(|report| &report.replicas);
    let covered = [
        ("a merge", replicas().any(|each| each.merging_into.is_some())),
        (
            "an unapplied split",
            replicas().any(|each| each.merging_into.is_none() && each.extent != each.range),
        ),
        ("a lost commit", !missing.is_empty()),
    ];
    Ok(covered
        .into_iter()
        .filter(|(_, is_so)| *is_so && !plan.regions.is_empty())
        .map(|(what, _)| what)
        .collect())
}

/// The lost stores are denied, and new ones get replicas of everything.
async fn replace_lost_stores(
    world: &World,
    lost: &[usize],
    plan: &Plan,
    stored: &BTreeSet<String>,
) -> Result<(), Finding> {
    for &index in lost {
        let store_id = world.stores.survey(index).store_id;
        // A store without replicas may return, and would become a voter just before it loses its disk.
        if plan.lost_stores.contains(&store_id) {
            world.stores.switch_on(index);
            sleep(Duration::from_millis(300)).await;
            if world.stores.node(index).is_some() {
                return Err(finding(format!("lost store {store_id} is back")));
            }
            world.stores.switch_off(index);
        }
        world.stores.replace_disk(index);
        world.stores.switch_on(index);
    }
    let keys: Vec<_> = (0..7).map(|number| format!("k{number}/after")).collect();
    commit(&world.calm_client(), keys.clone())
        .await
        .ok_or_else(|| finding("a write fails after the recovery"))?;
    world.await_three_replicas().await?;
    world.settle().await?;
    // A transaction whose outcome was open may still have committed.
    let now = world.stored_keys().await?;
    if let Some(key) = stored.iter().chain(&keys).find(|key| !now.contains(*key)) {
        return Err(finding(format!("lost after the recovery: {key}")));
    }
    world.await_stale_replicas().await?;
    world.compare_replicas().await
}

/// Two stores commit without the third. One of them then returns on an older copy, while the other is down.
async fn restore_older_copy(world: &mut World, bug: Option<Bug>) -> Result<Vec<&'static str>, Finding> {
    let (witness, absent, restored) = (0, 1, 2);
    let stores = world.stores.clone();
    world.pds.ignores_generations.store(bug == Some(Bug::IgnoreGenerations), Ordering::Relaxed);
    world.start().await;
    world.await_three_replicas().await?;
    sleep(REPLICATED_CALM).await;
    stores.switch_off(restored);
    let copy = stores.copy_disk(restored);
    stores.switch_on(restored);
    world.wait_until("a restart", || stores.node(restored).is_some()).await?;
    stores.switch_off(absent);
    let keys: Vec<_> = (0..7).map(|number| format!("k{number}")).collect();
    commit(&world.calm_client(), keys.clone()).await.ok_or_else(|| finding("two stores do not commit"))?;

    [witness, restored].into_iter().for_each(|index| stores.switch_off(index));
    stores.restore_disk(restored, copy);
    [absent, restored].into_iter().for_each(|index| stores.switch_on(index));
    sleep(CALM).await;
    if stores.node(restored).is_none() {
        stores.switch_on(witness);
    }
    let stored = world.stored_keys().await?;
    match keys.iter().find(|key| !stored.contains(*key)) {
        Some(key) => Err(finding(format!("lost without a report: {key}"))),
        None => Ok(Vec::new()),
    }
}

fn play(seed: u64, has_older_copy: bool, bug: Option<Bug>) -> Result<Vec<&'static str>, Box<Failure>> {
    let options =
        Options { clients: 0, spared: vec![Incident::BadNetwork], ..Options::new(seed, Workload::Bank) };
    let options = options.replicated();
    simulate(&options, async {
        let count = if has_older_copy { STORES } else { REPLICATED_STORES };
        let mut world = World::with_stores(count, &options, Shortcuts::ALL);
        let verdict = match has_older_copy {
            true => supervise(restore_older_copy(&mut world, bug)).await,
            false => supervise(lose_majority(&mut world, seed, bug)).await,
        };
        verdict.map_err(|finding| Failure::new(&options, finding, &world.network.journal, &world.history))
    })
}

fn describe(failure: &Failure) -> String {
    format!("seed {}: {}\n{}", failure.options.seed, failure.finding, failure.incidents)
}

#[test]
fn a_forced_recovery_loses_only_what_its_plan_reports() {
    let chosen = std::env::var("DISASTER_SEEDS").ok().map(|seeds| {
        let (first, end) = seeds.split_once("..").expect("a range");
        first.parse().expect("a seed")..end.parse().expect("a seed")
    });
    let mut covered = BTreeSet::new();
    for seed in chosen.unwrap_or(SEEDS) {
        let more = play(seed, false, None).unwrap_or_else(|failure| panic!("{}", describe(&failure)));
        println!("seed {seed}: {more:?}");
        covered.extend(more);
    }
    assert!(covered.contains("a merge") && covered.contains("a lost commit"), "{covered:?}");
}

#[test]
fn planted_bugs_of_a_forced_recovery_are_found() {
    for bug in [Bug::SkipLog, Bug::IgnoreEpochs] {
        // In every third seed, one survivor misses splits.
        let mut failures = (0..BUG_SEEDS).filter_map(|number| play(3 * number + 2, false, Some(bug)).err());
        // Depending on the timing, the same bug can also leave a region without a leader.
        let loss = failures.find(|failure| failure.finding.starts_with("lost "));
        println!("{bug:?}: seed {}", loss.unwrap_or_else(|| panic!("{bug:?} loses nothing")).options.seed);
    }
}

#[test]
fn an_older_copy_of_a_store_cannot_erase_commits() {
    play(1, true, None).unwrap_or_else(|failure| panic!("{}", describe(&failure)));
    let failure = play(1, true, Some(Bug::IgnoreGenerations)).expect_err("the copy forms a majority");
    assert!(failure.finding.starts_with("lost "), "{}", describe(&failure));
}
