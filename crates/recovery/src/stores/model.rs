//! Tests the planner against a model of Raft groups that split, merge and change members while some replicas lag.
//!
//! The key space has a few cells. Each write gives a cell a higher serial number, so the model knows how new each
//! store's copy of each cell is without looking at epochs or logs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tidewater_codec::Key;
use tidewater_kv::internal::forced::{KeyRange, Loss, ReplicaReport, StoreReport, plan};

const CELLS: usize = 8;
const STORES: usize = 5;
const SEEDS: u64 = 3_000;

/// A committed entry, as the state after it. Each has a term of its own.
#[derive(Clone, Default)]
struct Entry {
    cells: Range<usize>,
    version: u64,
    /// Stores, in two sets during a change.
    voters: Vec<BTreeSet<usize>>,
    merging_into: Option<(u64, Range<usize>)>,
    write: Option<(usize, u64)>,
    splits_off: Option<u64>,
    absorbs: Option<u64>,
}

#[derive(Clone, Default)]
struct Replica {
    /// The last entry in its log, and the last that it knows to be committed.
    logged: usize,
    known: usize,
    /// The region and entry that created it, and that merged it away.
    parent: Option<(u64, usize)>,
    target: Option<(u64, usize)>,
}

#[derive(Default)]
struct Store {
    replicas: BTreeMap<u64, Replica>,
    data: [Option<u64>; CELLS],
    /// A peer ID is made of the region and the store, so a store joins a group once.
    former: BTreeSet<u64>,
}

struct Model {
    rng: SmallRng,
    logs: BTreeMap<u64, Vec<Entry>>,
    live: Vec<u64>,
    stores: [Store; STORES],
    truth: [u64; CELLS],
    counter: u64,
}

fn bound(cell: usize) -> Vec<u8> {
    if cell.is_multiple_of(CELLS) { Vec::new() } else { Key::new([cell as u8]).encode().into_bytes() }
}

fn keys(cells: &Range<usize>) -> KeyRange {
    KeyRange::new(&bound(cells.start), &bound(cells.end))
}

fn peer(region: u64, store: usize) -> u64 {
    1_000 * region + store as u64
}

impl Model {
    fn new(seed: u64) -> Self {
        let first = Entry { cells: 0..CELLS, version: 1, voters: vec![[0, 1, 2].into()], ..Entry::default() };
        let mut stores: [Store; STORES] = Default::default();
        for store in &mut stores[..3] {
            (store.replicas, store.data) = ([(1, Replica::default())].into(), [Some(0); CELLS]);
        }
        let (rng, logs) = (SmallRng::seed_from_u64(seed), [(1, vec![first])].into());
        Self { rng, logs, live: vec![1], stores, truth: [0; CELLS], counter: 1 }
    }

    /// The current state of a region, as the beginning of its next entry.
    fn state(&self, region: u64) -> Entry {
        let last = self.logs[&region].last().expect("a log begins with its origin");
        Entry { write: None, splits_off: None, absorbs: None, ..last.clone() }
    }

    /// Sends a replica the entries that it lacks, until it is no member.
    fn catch_up(&mut self, at: usize, region: u64) {
        let (store, log) = (&mut self.stores[at], &self.logs[&region]);
        let Some(mut replica) = store.replicas.get(&region).cloned() else { return };
        while replica.logged + 1 < log.len() && log[replica.logged].voters.iter().any(|set| set.contains(&at))
        {
            replica.logged += 1;
            let (entry, origin) = (&log[replica.logged], Some((region, replica.logged)));
            if let Some((cell, serial)) = entry.write {
                store.data[cell] = Some(serial);
            }
            if let Some(part) = entry.splits_off {
                store.replicas.insert(part, Replica { parent: origin, ..Replica::default() });
            }
            if let Some(source) = entry.absorbs {
                store.replicas.get_mut(&source).expect("every store has prepared it").target = origin;
            }
        }
        if self.rng.random_bool(0.4) {
            replica.known = self.rng.random_range(replica.known..=replica.logged);
        }
        store.replicas.insert(region, replica);
    }

    /// Lets a store apply all of all its logs.
    fn level(&mut self, at: usize) {
        // A part has a higher ID than its parent.
        for region in self.logs.keys().copied().collect::<Vec<_>>() {
            self.catch_up(at, region);
        }
        let replicas = &mut self.stores[at].replicas;
        replicas.values_mut().for_each(|replica| replica.known = replica.logged);
        replicas.retain(|_, replica| replica.target.is_none());
    }

    /// Appends an entry, and sends it to at least a majority of each set of voters.
    fn commit(&mut self, region: u64, entry: Entry) {
        let sets = entry.voters.clone();
        self.logs.get_mut(&region).expect("a region").push(entry);
        for set in sets {
            let mut voters = Vec::from_iter(set);
            voters.shuffle(&mut self.rng);
            for &at in &voters[..self.rng.random_range(2..=3)] {
                if !self.stores[at].replicas.contains_key(&region) {
                    self.level(at);
                }
                self.catch_up(at, region);
            }
        }
    }

    fn step(&mut self) {
        let index = self.rng.random_range(0..self.live.len());
        let (region, mut entry) = (self.live[index], self.state(self.live[index]));
        self.counter += 1;
        if let Some((target, _)) = entry.merging_into {
            return self.finish_merge(index, target);
        }
        // A target changes nothing but its data until the merge ends.
        let is_target =
            self.live.iter().any(|id| self.state(*id).merging_into.is_some_and(|to| to.0 == region));
        match self.rng.random_range(0..10) {
            _ if entry.voters.len() == 2 && self.rng.random() => self.finish_change(region),
            0 | 1 if !is_target && entry.voters.len() == 1 && entry.cells.len() > 1 => {
                let cut = self.rng.random_range(entry.cells.start + 1..entry.cells.end);
                entry.version += 1;
                self.logs.insert(self.counter, vec![Entry { cells: cut..entry.cells.end, ..entry.clone() }]);
                self.live.insert(index + 1, self.counter);
                self.commit(
                    region,
                    Entry { cells: entry.cells.start..cut, splits_off: Some(self.counter), ..entry },
                );
            }
            2 if !is_target && entry.voters.len() == 1 => self.begin_change(region),
            3 if !is_target && entry.voters.len() == 1 => self.prepare_merge(index),
            _ => {
                let cell = self.rng.random_range(entry.cells.clone());
                self.truth[cell] = self.counter;
                self.commit(region, Entry { write: Some((cell, self.counter)), ..entry });
            }
        }
    }

    fn begin_change(&mut self, region: u64) {
        let (mut entry, at) = (self.state(region), self.rng.random_range(0..STORES));
        let store = &mut self.stores[at];
        if entry.voters[0].contains(&at) || entry.cells.clone().any(|cell| store.data[cell].is_some()) {
            return;
        }
        if store.replicas.contains_key(&region) || store.former.contains(&region) {
            return;
        }
        // The newcomer gets a snapshot.
        let logged = self.logs[&region].len();
        store.replicas.insert(region, Replica { logged, known: logged, ..Replica::default() });
        entry.cells.clone().for_each(|cell| store.data[cell] = Some(self.truth[cell]));
        let mut next = Vec::from_iter(entry.voters[0].iter().copied());
        next[self.rng.random_range(0..3)] = at;
        entry.voters.push(next.into_iter().collect());
        self.commit(region, entry);
    }

    fn finish_change(&mut self, region: u64) {
        let mut entry = self.state(region);
        let old = entry.voters.remove(0);
        let at = *old.difference(&entry.voters[0]).next().expect("one leaves");
        let cells = entry.cells.clone();
        self.commit(region, entry);
        // Otherwise its replica lingers.
        if self.rng.random() {
            self.level(at);
            self.stores[at].replicas.remove(&region);
            self.stores[at].former.insert(region);
            cells.for_each(|cell| self.stores[at].data[cell] = None);
        }
    }

    fn prepare_merge(&mut self, index: usize) {
        let neighbor = if self.rng.random() { index + 1 } else { index.wrapping_sub(1) };
        let Some(&target) = self.live.get(neighbor) else { return };
        let (region, mut entry, other) = (self.live[index], self.state(self.live[index]), self.state(target));
        let is_target =
            self.live.iter().any(|id| self.state(*id).merging_into.is_some_and(|to| to.0 == target));
        if other.voters == entry.voters && other.merging_into.is_none() && !is_target {
            (entry.version, entry.merging_into) = (entry.version + 1, Some((target, other.cells)));
            self.commit(region, entry);
        }
    }

    fn finish_merge(&mut self, index: usize, target: u64) {
        let (region, source, mut entry) =
            (self.live[index], self.state(self.live[index]), self.state(target));
        if self.rng.random_bool(0.2) {
            self.commit(target, Entry { version: entry.version + 1, ..entry });
            return self.commit(region, Entry { version: source.version + 1, merging_into: None, ..source });
        }
        source.voters[0].iter().for_each(|at| self.level(*at));
        entry.cells = entry.cells.start.min(source.cells.start)..entry.cells.end.max(source.cells.end);
        self.live.remove(index);
        self.commit(
            target,
            Entry { version: entry.version.max(source.version) + 1, absorbs: Some(region), ..entry },
        );
    }

    fn report(&mut self, at: usize) -> StoreReport {
        let (store, mut report) = (&self.stores[at], StoreReport::default());
        (report.cluster_id, report.store_id, report.highest_id) = (1, at as u64, peer(self.counter, STORES));
        let is_open =
            |(region, index): (u64, usize)| store.replicas.get(&region).is_some_and(|r| r.known < index);
        for (&region, replica) in &store.replicas {
            let (log, mut each) = (&self.logs[&region], ReplicaReport::default());
            let (known, last) = (&log[replica.known], &log[replica.logged]);
            (each.region_id, each.peer_id, each.version) = (region, peer(region, at), known.version);
            (each.range, each.extent) = (keys(&known.cells), keys(&known.cells));
            for entry in &log[replica.known..=replica.logged] {
                each.extent.extend(&keys(&entry.cells));
                entry.merging_into.iter().for_each(|(_, cells)| each.extent.extend(&keys(cells)));
            }
            each.merging_into = known.merging_into.as_ref().map(|(target, _)| *target);
            each.last = (replica.logged as u64, replica.logged as u64);
            each.voters =
                last.voters.iter().map(|set| set.iter().map(|at| peer(region, *at)).collect()).collect();
            each.members = last.voters.iter().flatten().map(|at| (peer(region, *at), *at as u64)).collect();
            each.absorbed_by = replica.target.map(|(target, _)| target);
            each.is_tentative = replica.logged == 0 && replica.parent.is_some_and(is_open);
            if replica.logged > 0 && last.merging_into.is_none() && self.rng.random_bool(0.1) {
                // A deposed leader has a longer log, with splits that were never committed.
                each.last.1 += 100;
                let mut part = each.clone();
                (part.region_id, part.version) = (peer(region, at), last.version + 9);
                (part.range, part.last, part.is_tentative) = (keys(&last.cells), (0, 0), true);
                report.replicas.push(part);
            }
            report.replicas.push(each);
        }
        report
    }
}

#[test]
fn every_key_gets_one_owner_with_the_newest_surviving_data() {
    let mut outcomes = BTreeMap::<&str, u64>::new();
    for seed in 0..SEEDS {
        let mut model = Model::new(seed);
        (0..seed % 80).for_each(|_| model.step());
        let mut survivors = Vec::from_iter(0..STORES);
        survivors.shuffle(&mut model.rng);
        survivors.truncate(model.rng.random_range(1..=STORES));
        let reports: Vec<_> = survivors.iter().map(|at| model.report(*at)).collect();
        let plan = plan(&reports).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        for cell in 0..CELLS {
            let (key, context) = (bound(cell), format!("seed {seed}, cell {cell}"));
            let owners: Vec<_> = plan.regions.iter().filter(|new| new.range.contains(&key)).collect();
            for report in &reports {
                let own =
                    plan.survivors.iter().find(|own| own.store_id == report.store_id).expect("it survives");
                for replica in report.replicas.iter().filter(|replica| replica.extent.contains(&key)) {
                    assert_eq!(own.retired.contains_key(&replica.region_id), !owners.is_empty(), "{context}");
                }
            }
            let newest = survivors.iter().filter_map(|at| model.stores[*at].data[cell]).max();
            let outcome = match owners[..] {
                [] => {
                    let current =
                        model.live.iter().map(|id| model.state(*id)).find(|e| e.cells.contains(&cell));
                    for voters in current.expect("the regions cover all keys").voters {
                        assert!(voters.iter().filter(|at| survivors.contains(at)).count() >= 2, "{context}");
                    }
                    "kept"
                }
                [new] => {
                    assert_eq!(model.stores[new.store_id as usize].data[cell], newest, "{context}");
                    assert_eq!(new.loss == Loss::Everything, newest.is_none(), "{context}");
                    assert!(new.loss != Loss::Nothing || newest == Some(model.truth[cell]), "{context}");
                    match newest {
                        None => "empty",
                        Some(serial) if serial < model.truth[cell] => "behind",
                        Some(_) => "current",
                    }
                }
                _ => panic!("{context}: {owners:?}"),
            };
            *outcomes.entry(outcome).or_default() += 1;
        }
    }
    assert!(outcomes.len() == 4 && outcomes.values().all(|count| *count > SEEDS / 20), "{outcomes:?}");
}

#[test]
fn the_loss_of_one_store_of_three_costs_nothing() {
    for seed in 0..SEEDS / 10 {
        let mut model = Model::new(seed);
        (0..40).for_each(|_| model.step());
        (0..STORES).for_each(|at| model.level(at));
        let lost = seed as usize % STORES;
        let reports: Vec<_> = (0..STORES).filter(|at| *at != lost).map(|at| model.report(at)).collect();
        let plan = plan(&reports).expect("the reports are consistent");
        assert!(plan.regions.iter().all(|new| new.loss == Loss::Nothing), "seed {seed}: {plan:?}");
    }
}
