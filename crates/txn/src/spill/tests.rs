use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_types::{Failure, Remedy};

use super::*;
use crate::buffer::{SecondaryIndex, WriteKind, Writes};
use crate::internal::ScanOrder;
use crate::scan::Direction;
use crate::{BufferView, Locking, Presumption, Stage, Write, WriteBuffer};

fn spilling(threshold: usize, quota: u64) -> (WriteBuffer, Arc<Spill>) {
    let (mut buffer, spill) =
        (WriteBuffer::new(), Spill::in_directory(&std::env::temp_dir(), threshold, quota));
    buffer.enable_spill(&spill);
    (buffer, spill)
}

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn put(buffer: &mut WriteBuffer, number: u32, value: &[u8]) -> Result<(), TxnError> {
    let value = Some(Bytes::copy_from_slice(value));
    buffer.write(key(number), Write { value, presumption: Presumption::None, locking: Locking::Guarded })
}

fn value(buffer: &WriteBuffer, number: u32) -> Option<Bytes> {
    buffer.lookup(&key(number)).unwrap()?.value
}

fn all<T>(items: impl Iterator<Item = Result<T, TxnError>>) -> Vec<T> {
    items.map(Result::unwrap).collect()
}

fn is_within(range: &Range<Key>, key: &[u8]) -> bool {
    range.start <= Key::new(key) && (range.end.is_empty() || Key::new(key) < range.end)
}

/// Each write with the step that made it.
type Map = BTreeMap<Bytes, (Write, usize)>;

/// A buffer beside its model, in which a stage is a copy of the whole map.
struct Trial {
    rng: SmallRng,
    keys: u32,
    buffer: WriteBuffer,
    model: Map,
    /// Each with the step that opened it.
    stages: Vec<(Stage, usize, Map)>,
    /// Readers that were opened earlier, and what they must still see.
    held: Option<(Writes, BufferView, Map)>,
}

impl Trial {
    fn step(&mut self, step: usize) {
        match self.rng.random_range(0..200) {
            0..120 => self.write(step),
            120..135 => self.check_presumption(),
            135..155 => self.stages.push((self.buffer.stage(), step, self.model.clone())),
            155..160 if !self.stages.is_empty() => {
                let position = self.rng.random_range(0..self.stages.len());
                self.buffer.dissolve(self.stages.remove(position).0);
            }
            160..170 => {
                if let Some((stage, ..)) = self.close_stage() {
                    self.buffer.release(stage);
                }
            }
            170..175 => {
                if let Some((stage, _, before)) = self.close_stage() {
                    let (undone, changes) = (self.buffer.writes_undone(), before != self.model);
                    self.buffer.rollback_to(stage);
                    assert!(!changes || self.buffer.writes_undone() > undone);
                    self.model = before;
                }
            }
            175 => {
                let range = self.range();
                self.buffer.forget(&range);
                self.maps().for_each(|map| map.retain(|key, _| !is_within(&range, key)));
            }
            176 if self.rng.random_bool(0.2) => {
                let range = Key::new(&key(self.keys / 4)[..])..Key::new(&key(self.keys * 3 / 4)[..]);
                self.buffer.keep_only(&range);
                self.model.retain(|key, _| is_within(&range, key));
                self.stages.clear();
            }
            177..180 => self.renew_readers(),
            180..184 => self.check_search(),
            _ => self.check_cursors(),
        }
        let key = self.key();
        assert_eq!(self.buffer.lookup(&key).unwrap().as_ref(), self.model.get(&key).map(|(write, _)| write));
        assert_eq!(self.buffer.is_empty(), self.model.is_empty());
        assert!(self.buffer.len() >= self.model.len());
    }

    fn write(&mut self, step: usize) {
        let (key, rng) = (self.key(), &mut self.rng);
        let len = if rng.random_bool(0.03) { rng.random_range(0..6000) } else { rng.random_range(0..12) };
        let value = rng.random_bool(0.8).then(|| Bytes::from(vec![rng.random_range(0..20_u8); len]));
        let presumption = if rng.random_bool(0.2) { Presumption::NotExists } else { Presumption::None };
        let locking = [Locking::WithStatement, Locking::AtCommit, Locking::Guarded][rng.random_range(0..3)];
        let mut write = Write { value, presumption, locking };
        self.buffer.write(key.clone(), write.clone()).unwrap();
        write.presumption = self.model.get(&key).map_or(presumption, |(known, _)| known.presumption);
        self.model.insert(key, (write, step));
    }

    fn check_presumption(&mut self) {
        let key = self.key();
        self.buffer.presumption_checked(&key);
        let Some(&(_, written)) = self.model.get(&key) else { return };
        for (write, _) in self.maps().filter_map(|map| map.get_mut(&key)).filter(|(_, step)| *step == written)
        {
            write.presumption = Presumption::None;
        }
    }

    /// Usually the innermost, but sometimes one from long ago.
    fn close_stage(&mut self) -> Option<(Stage, usize, Map)> {
        if self.rng.random_bool(0.1) {
            self.stages.truncate(self.rng.random_range(0..=self.stages.len()) + 1);
        }
        self.stages.pop()
    }

    fn check_cursors(&mut self) {
        let (range, other) = (self.range(), self.range());
        let mut expected = pairs(&self.model, |key, _| is_within(&range, key));
        assert_eq!(self.buffer.has_writes(&range), !expected.is_empty());
        let mut writes = self.buffer.writes(&range);
        assert_eq!(all(writes.by_ref()), expected);
        let (inside, outside): (Vec<_>, Vec<_>) =
            expected.iter().cloned().partition(|(key, _)| is_within(&other, key));
        assert_eq!((all(writes.within(&other)), all(writes.without(&other))), (inside, outside));
        expected.reverse();
        assert_eq!(all(self.buffer.scan(&range, Direction::Backward)), expected);
        let view = self.buffer.view();
        assert_eq!(view.has_writes(&range), !expected.is_empty());
        assert_eq!(all(view.scan(&range, Direction::Backward)), values(expected));
        if let Some((stage, opened, _)) = self.stages.get(self.rng.random_range(0..=self.stages.len())) {
            let (writes, expected) =
                (self.buffer.writes_since(*stage), pairs(&self.model, |_, step| step > *opened));
            let extents = writes.extents();
            for (key, write) in &expected {
                assert!(extents.of(&[WriteKind::of(write)]).is_some_and(|extent| is_within(&extent, key)));
            }
            assert_eq!(all(writes), expected);
        }
    }

    /// The secondary key of a value is its first two bytes, so some are prefixes of others.
    fn check_search(&mut self) {
        let secondary = |value: &[u8]| Key::new(&value[..value.len().min(2)]);
        let first = self.rng.random_range(0..20_u8);
        let range = Key::new([first])..Key::new([first, self.rng.random_range(0..40)]);
        let index = SecondaryIndex {
            name: Vec::new(),
            indexed: Range::default(),
            secondary_keys: &|_, value| Ok(vec![secondary(value)]),
            file_error: |error| error,
        };
        let paged = Key::new([first / 2])..range.end.clone();
        let mut expected = values(pairs(&self.model, |_, _| true));
        expected.retain(|(_, value)| paged.contains(&secondary(value)));
        expected.sort_by_key(|(_, value)| secondary(value));
        for order in [ScanOrder::Ascending, ScanOrder::Descending] {
            let (mut keys, mut rest) = (Vec::new(), Some(paged.clone()));
            while let Some(range) = rest {
                let page =
                    index.page(&self.buffer.view(), &range, order, self.rng.random_range(1..9)).unwrap();
                keys.extend(page.keys);
                rest = page.rest;
            }
            assert!(keys.iter().eq(expected.iter().map(|(key, _)| key)), "{order:?}");
            expected.reverse();
        }
        let Some(found) = index.search(&self.buffer.view(), std::slice::from_ref(&range)).unwrap() else {
            return;
        };
        for (key, value) in values(pairs(&self.model, |_, _| true)) {
            assert!(found.contains(&key) || !range.contains(&secondary(&value)), "{key:?}");
        }
    }

    fn renew_readers(&mut self) {
        let readers = (self.buffer.writes(&Range::default()), self.buffer.view(), self.model.clone());
        let Some((writes, view, model)) = self.held.replace(readers) else { return };
        let expected = pairs(&model, |_, _| true);
        assert_eq!(all(writes), expected);
        for (key, write) in &expected {
            assert_eq!(view.lookup(key).unwrap().as_ref(), Some(&write.value));
        }
        assert_eq!(all(view.scan(&Range::default(), Direction::Forward)), values(expected));
    }

    fn maps(&mut self) -> impl Iterator<Item = &mut Map> {
        self.stages.iter_mut().map(|(.., map)| map).chain([&mut self.model])
    }

    fn key(&mut self) -> Bytes {
        key(self.rng.random_range(0..self.keys))
    }

    fn range(&mut self) -> Range<Key> {
        let start = self.rng.random_range(0..self.keys);
        let [first, last] =
            [start, start + self.rng.random_range(0..self.keys / 2)].map(|n| Key::new(&key(n)[..]));
        match self.rng.random_range(0..10) {
            0 => Key::default()..last,
            1 => first..Key::default(),
            2 => last..first,
            3 => first.clone()..Key::new([first.as_bytes(), &[0]].concat()),
            _ => first..last,
        }
    }
}

fn pairs(map: &Map, wanted: impl Fn(&Bytes, usize) -> bool) -> Vec<(Bytes, Write)> {
    let pairs = map.iter().filter(|(key, (_, step))| wanted(key, *step));
    pairs.map(|(key, (write, _))| (key.clone(), write.clone())).collect()
}

fn values(pairs: Vec<(Bytes, Write)>) -> Vec<(Bytes, Bytes)> {
    pairs.into_iter().filter_map(|(key, write)| Some((key, write.value?))).collect()
}

#[test]
fn a_buffer_that_spills_behaves_like_a_stack_of_maps() {
    for seed in 0..24 {
        println!("seed {seed}");
        let (buffer, spill) = spilling([0, Spill::FEW_KEYS, 8000][seed % 3], u64::MAX);
        let (rng, keys) = (SmallRng::seed_from_u64(seed as u64), [8, 40, 200, 1000][seed % 4]);
        let mut trial = Trial { rng, keys, buffer, model: Map::new(), stages: Vec::new(), held: None };
        (1..1500).for_each(|step| trial.step(step));
        trial.renew_readers();
        drop(trial);
        assert_eq!((spill.disk_bytes(), spill.bytes()), (0, 0));
    }
}

#[test]
fn scans_that_jump_over_deletions_miss_no_value() {
    for seed in 0..8 {
        println!("seed {seed}");
        let (buffer, _) = spilling([8000, usize::MAX][seed % 2], u64::MAX);
        let rng = SmallRng::seed_from_u64(seed as u64);
        let mut trial = Trial { rng, keys: 60, buffer, model: Map::new(), stages: Vec::new(), held: None };
        for step in (1..1500).step_by(2) {
            trial.step(step);
            let key = trial.key();
            let mut write = Write { value: None, presumption: Presumption::None, locking: Locking::Guarded };
            trial.buffer.write(key.clone(), write.clone()).unwrap();
            write.presumption =
                trial.model.get(&key).map_or(Presumption::None, |(known, _)| known.presumption);
            trial.model.insert(key, (write, step + 1));
            let (range, view) = (trial.range(), trial.buffer.view());
            let mut expected = values(pairs(&trial.model, |key, _| is_within(&range, key)));
            for direction in [Direction::Forward, Direction::Backward] {
                assert_eq!(all(view.scan(&range, direction)), expected);
                expected.reverse();
            }
        }
    }
}

#[test]
fn thousands_of_statements_and_savepoints_leave_few_runs_and_can_be_undone() {
    let (mut buffer, _) = spilling(0, u64::MAX);
    let mut savepoints = Vec::new();
    for number in 0..3000_u32 {
        savepoints.push(buffer.stage());
        let statement = buffer.stage();
        put(&mut buffer, number + 1, b"row").unwrap();
        put(&mut buffer, 0, &number.to_be_bytes()).unwrap();
        assert_eq!(buffer.writes_since(statement).count(), 2);
        buffer.release(statement);
        assert!(buffer.layers().iter().count() < 32 && buffer.memory_bytes() < 8000);
    }
    for number in [2999, 1700, 1] {
        buffer.rollback_to(savepoints[number as usize]);
        assert_eq!((value(&buffer, 0), value(&buffer, number + 1)), (Some(key(number - 1)), None));
        assert_eq!(buffer.writes(&Range::default()).count(), number as usize + 1);
    }
    buffer.rollback_to(savepoints[0]);
    assert!(buffer.is_empty() && !buffer.has_spilled());
}

#[test]
fn savepoints_that_are_replaced_keep_no_versions() {
    for threshold in [0, usize::MAX] {
        let (mut buffer, _) = spilling(threshold, u64::MAX);
        let mut savepoints = [buffer.stage(), buffer.stage()];
        for number in 0..500_u32 {
            let savepoint = &mut savepoints[number as usize % 2];
            buffer.dissolve(*savepoint);
            *savepoint = buffer.stage();
            put(&mut buffer, 0, &number.to_be_bytes()).unwrap();
            assert!(buffer.len() < 100 && buffer.memory_bytes() < 2000);
        }
        buffer.rollback_to(savepoints[0]);
        assert_eq!(value(&buffer, 0), Some(key(497)));
    }
}

#[test]
fn the_extents_of_rows_and_of_index_entries_are_apart() {
    let (mut buffer, _) = spilling(8000, u64::MAX);
    let stage = buffer.stage();
    for number in 0..1000 {
        put(&mut buffer, number * 7 % 1000, b"entry").unwrap();
        let row = Write { value: None, presumption: Presumption::None, locking: Locking::WithStatement };
        buffer.write(key(5000 + number), row).unwrap();
    }
    let extents = buffer.writes_since(stage).extents();
    let keys = |first, last| Some(Key::new(&key(first)[..])..Key::new(&key(last)[..]).next());
    assert!(buffer.has_spilled());
    assert_eq!(extents.of(&[WriteKind::Unlocked]), keys(0, 999));
    assert_eq!(extents.of(&[WriteKind::Existing, WriteKind::New]), keys(5000, 5999));
    assert_eq!(extents.of(&[WriteKind::New]), None);
}

#[test]
fn overwritten_values_count_as_long_as_their_blocks_may_be_in_memory() {
    let (mut buffer, _) = spilling(1 << 20, u64::MAX);
    put(&mut buffer, 0, b"first").unwrap();
    buffer.spill_now().unwrap();
    for number in 1..=20 {
        put(&mut buffer, number, b"kept").unwrap();
        (0..100).for_each(|_| put(&mut buffer, 0, &[7; 300]).unwrap());
    }
    assert!(buffer.memory_bytes() > 20 * 100 * 300);
    buffer.spill_now().unwrap();
    assert_eq!((buffer.memory_bytes(), value(&buffer, 20)), (0, Some(Bytes::from("kept"))));
}

#[test]
fn a_merge_spans_several_spills_and_starts_again_after_a_rollback() {
    let (mut buffer, _) = spilling(usize::MAX, u64::MAX);
    let mut stages = Vec::new();
    for run in 0..8 {
        stages.push(buffer.stage());
        // The last run is too small to pay for the merge.
        (0..if run < 7 { 100 } else { 1 }).for_each(|row| put(&mut buffer, row * 8 + run, b"old").unwrap());
        buffer.spill_now().unwrap();
    }
    assert_eq!(buffer.layers().iter().count(), 8);
    buffer.rollback_to(stages[7]);
    let mut spills = 0;
    while spills == 0 || buffer.layers().iter().count() >= 8 {
        (0..20).for_each(|row| put(&mut buffer, 1000 + spills * 20 + row, b"new").unwrap());
        buffer.spill_now().unwrap();
        spills += 1;
    }
    assert_eq!((spills, value(&buffer, 7)), (3, None));
    assert_eq!(buffer.writes(&Range::default()).count(), 760);
    buffer.rollback_to(stages[3]);
    assert_eq!((buffer.len(), buffer.writes(&Range::default()).count()), (300, 300));
}

#[test]
fn large_runs_are_merged_only_when_they_are_searched_or_many() {
    for (is_searched, runs_max) in [(false, 32..=34), (true, 7..=16)] {
        let ((mut buffer, _), mut most_runs) = (spilling(usize::MAX, u64::MAX), 0);
        for run in 0..36 {
            for row in 0..600 {
                let number = row * 257 % 600 * 36 + run;
                assert!(!is_searched || value(&buffer, number).is_none());
                put(&mut buffer, number, &key(number)).unwrap();
            }
            buffer.spill_now().unwrap();
            most_runs = most_runs.max(buffer.layers().iter().filter(|layer| layer.tier == 0).count());
        }
        assert!(runs_max.contains(&most_runs) && buffer.layers().iter().count() < 16, "{most_runs}");
        let pairs = all(buffer.writes(&Range::default())).into_iter().map(|(key, write)| (key, write.value));
        assert!(pairs.eq((0..36 * 600).map(|number| (key(number), Some(key(number))))));
    }
}

#[test]
fn the_index_of_a_run_is_a_small_part_of_it() {
    let (mut buffer, spill) = spilling(2 << 20, u64::MAX);
    (0..30_000).for_each(|number| put(&mut buffer, number, &[7; 100]).unwrap());
    assert!(spill.bytes() * 1000 < spill.disk_bytes(), "{} of {}", spill.bytes(), spill.disk_bytes());
    assert!((0..30_000).step_by(97).all(|number| value(&buffer, number).is_some()));
    assert!(spill.bytes() * 40 < spill.disk_bytes(), "{} of {}", spill.bytes(), spill.disk_bytes());
}

#[test]
fn a_search_finds_exactly_its_keys_and_indexes_each_run_once() {
    let (mut buffer, _) = spilling(4000, u64::MAX);
    (0..300).for_each(|number| put(&mut buffer, number, &key(number / 2)).unwrap());
    let calls = std::cell::Cell::new(0);
    let index = SecondaryIndex {
        name: Vec::new(),
        indexed: Range::default(),
        secondary_keys: &|_, value| {
            calls.set(calls.get() + 1);
            Ok(vec![Key::new(value)])
        },
        file_error: |error| error,
    };
    let search = |from, to| index.search(&buffer.view(), &[Key::new(&key(from)[..])..Key::new(&key(to)[..])]);
    for number in 0..150 {
        assert_eq!(
            search(number, number + 1).unwrap(),
            Some(BTreeSet::from([2 * number, 2 * number + 1].map(key)))
        );
    }
    assert_eq!((search(0, 150).unwrap(), calls.get()), (None, 300));
}

#[test]
fn a_scan_skips_the_segments_that_a_rollback_has_undone() {
    let (mut buffer, _) = spilling(usize::MAX, u64::MAX);
    [0, 5_000, 9_999].into_iter().for_each(|number| put(&mut buffer, 2 * number, b"kept").unwrap());
    let stage = buffer.stage();
    (0..10_000).for_each(|number| put(&mut buffer, 2 * number + 1, &[7; 400]).unwrap());
    buffer.spill_now().unwrap();
    buffer.rollback_to(stage);
    for direction in [Direction::Forward, Direction::Backward] {
        let (mut merger, mut visited) = (scan::Merger::new(Range::default(), direction), 0);
        merger.open(&buffer.layers().list).unwrap();
        while merger.key().is_some() {
            visited += 1;
            merger.advance().unwrap();
        }
        assert!(visited < 2_500, "{visited} keys");
        assert_eq!(buffer.layers().scan(&Range::default(), direction, 0).count(), 3);
    }
}

#[test]
fn the_writes_since_a_stage_are_found_without_reading_earlier_segments() {
    let (mut buffer, _) = spilling(usize::MAX, u64::MAX);
    (0..10_000).for_each(|number| put(&mut buffer, number, &[7; 400]).unwrap());
    let stage = buffer.stage();
    [5_000, 9_999].into_iter().for_each(|number| put(&mut buffer, number, b"later").unwrap());
    buffer.spill_now().unwrap();
    // The scan begins in the first block of the first segment, so only its second block can tell.
    let file = buffer.layers().list[0].run.handle();
    std::os::unix::fs::FileExt::write_all_at(file, b"damage", 12_000).unwrap();
    assert!(buffer.writes(&Range::default()).any(|write| write.is_err()));
    let keys: Vec<_> = all(buffer.writes_since(stage)).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [5_000, 9_999].map(key));
}

#[test]
fn a_write_beyond_the_quota_fails_and_loses_nothing() {
    for quota in [0, 500, 3000, 20_000] {
        let (mut buffer, spill) = spilling(Spill::FEW_KEYS, quota);
        let stage = buffer.stage();
        let (written, error) = (0..).find_map(|n| Some((n, put(&mut buffer, n, &[1; 30]).err()?))).unwrap();
        assert_eq!((error.to_sql_error().code, error.remedy()), (1878, Remedy::ReportStatement));
        assert!(spill.disk_bytes() <= quota);
        let keys: Vec<_> = all(buffer.writes(&Range::default())).into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, (0..written).map(key).collect::<Vec<_>>());
        buffer.rollback_to(stage);
        assert_eq!(spill.disk_bytes(), 0);
        put(&mut buffer, 0, b"small").unwrap();
    }
}

#[test]
fn a_missing_directory_is_an_error_until_it_exists_and_files_have_no_names() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("spill");
    let mut map = SpillMap::new(&Spill::in_directory(&directory, 0, u64::MAX));
    map.insert(key(1), key(10)).unwrap();
    let error = map.insert(key(2), key(20)).unwrap_err().to_sql_error();
    assert!(error.code == 1878 && error.message.starts_with("Temporary file"), "{error:?}");
    std::fs::create_dir(&directory).unwrap();
    map.insert(key(3), key(30)).unwrap();
    map.remove(&key(1)).unwrap();
    assert!(map.has_spilled() && std::fs::read_dir(&directory).unwrap().next().is_none());
    assert_eq!(all(map.range(&Range::default())), [(key(3), key(30))]);
    assert_eq!((map.get(&key(1)).unwrap(), map.get(&key(3)).unwrap()), (None, Some(key(30))));
}

#[test]
fn a_damaged_block_is_an_error_for_every_reader() {
    let (mut buffer, _) = spilling(usize::MAX, u64::MAX);
    (0..100).for_each(|number| put(&mut buffer, number, b"value").unwrap());
    buffer.spill_now().unwrap();
    put(&mut buffer, 200, b"in memory").unwrap();
    buffer.layers().damage();
    assert!(buffer.lookup(&key(0)).unwrap_err().to_string().contains("checksum mismatch"));
    assert!(buffer.view().lookup(&key(0)).is_err());
    assert!(matches!(buffer.writes(&Range::default()).collect::<Vec<_>>()[..], [Err(_)]));
    assert!(buffer.scan(&Range::default(), Direction::Backward).last().unwrap().is_err());
    let insert = Write { value: None, presumption: Presumption::NotExists, locking: Locking::default() };
    assert!(buffer.write(key(0), insert).is_err());
}

#[test]
#[should_panic = "cannot lend its writes"]
fn a_buffer_that_has_spilled_does_not_answer_from_memory_alone() {
    let (mut buffer, _) = spilling(0, u64::MAX);
    (0..2).for_each(|number| put(&mut buffer, number, b"value").unwrap());
    buffer.get(&key(0));
}

#[test]
fn concurrent_buffers_share_the_budget_and_spill_early_under_pressure() {
    static BUDGET: Budget = Budget::new();
    const LIMIT: usize = 64 << 20;
    BUDGET.set_limit(LIMIT as u64);
    let space = OwnSpace { directory: std::env::temp_dir(), room: u64::MAX.into() };
    let spill = Spill::with_budget(Box::new(space), None, &BUDGET);
    let (value, mut peak) = (Bytes::from(vec![0; 16 << 10]), 0);
    let mut maps: Vec<_> = (0..32).map(|_| SpillMap::new(&spill)).collect();
    // One after the other, so that each meets the idle ones before it.
    for index in 0..maps.len() {
        for number in 0..100 {
            maps[index].insert(key(number), value.clone()).unwrap();
            peak = peak.max(maps.iter().map(SpillMap::memory_bytes).sum());
        }
    }
    assert!(!maps[0].has_spilled() && peak < LIMIT / 4, "{peak}");
    drop(maps);
    assert_eq!(spill.buffer_bytes.load(Relaxed), 0);

    BUDGET.observe(Pressure::Spill.threshold(LIMIT as u64));
    let mut map = SpillMap::new(&spill);
    (0..20).for_each(|number| map.insert(key(number), value.clone()).unwrap());
    assert!(map.has_spilled());
}
