//! Crashes of a journaled log on a simulated disk, compared with a plain map.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::changes::Order;
use super::*;

const BLOCKS: usize = 64;
const SECTOR_BYTES: usize = 512;
const KEYS: u8 = 24;

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

fn apply(map: &mut Map, ops: &[LogOp]) {
    for op in ops {
        match op {
            LogOp::Put(key, value) => drop(map.insert(key.clone(), value.clone())),
            LogOp::DeleteRange(start, end) => map.retain(|key, _| key < start || key >= end),
        }
    }
}

/// The power fails during a chosen write.
struct Disk {
    rng: RefCell<SmallRng>,
    ring: RefCell<Vec<u8>>,
    /// The database when it was last synced, and after each later write.
    database: RefCell<Vec<Map>>,
    watermark: Cell<u64>,
    writes_left: Cell<usize>,
    /// The planted bug: a record is acknowledged while it is only in the drive's cache.
    skips_sync: bool,
    cached: RefCell<Option<(usize, Vec<u8>)>>,
    /// Runs within the next write to the database, as another thread would.
    meanwhile: RefCell<Option<Box<dyn FnOnce()>>>,
}

impl Disk {
    fn new(seed: u64, skips_sync: bool) -> Rc<Self> {
        Rc::new(Self {
            rng: RefCell::new(SmallRng::seed_from_u64(seed)),
            ring: RefCell::new(vec![0; BLOCKS * BLOCK_BYTES]),
            database: RefCell::new(vec![Map::new()]),
            watermark: Cell::new(0),
            writes_left: Cell::new(usize::MAX),
            skips_sync,
            cached: RefCell::default(),
            meanwhile: RefCell::default(),
        })
    }

    fn below(&self, bound: usize) -> usize {
        self.rng.borrow_mut().random_range(0..bound)
    }

    fn has_power(&self) -> bool {
        self.writes_left.get() > 0
    }

    fn finish_write(&self) -> Result<(), DeviceError> {
        self.writes_left.set(self.writes_left.get().saturating_sub(1));
        let reason = "the power has failed".to_owned();
        if self.has_power() { Ok(()) } else { Err(DeviceError::Failed { operation: "write", reason }) }
    }

    fn latest(&self) -> Map {
        self.database.borrow().last().unwrap().clone()
    }

    /// Loses the cached record, or leaves each of its sectors old, new or garbled; and keeps a prefix of the database.
    fn crash(&self) {
        if let Some((offset, blocks)) = self.cached.take() {
            let (mut ring, outcome) = (self.ring.borrow_mut(), self.below(3));
            for (old, new) in ring[offset..].chunks_mut(SECTOR_BYTES).zip(blocks.chunks(SECTOR_BYTES)) {
                match if outcome < 2 { outcome } else { self.below(3) } {
                    0 => {}
                    1 => old.copy_from_slice(new),
                    _ => old.fill(0x55),
                }
            }
        }
        let mut database = self.database.borrow_mut();
        let kept = database[self.below(database.len())].clone();
        *database = vec![kept];
        self.writes_left.set(usize::MAX);
    }

    fn sync_ring(&self) {
        if let Some((offset, blocks)) = self.cached.take() {
            self.ring.borrow_mut()[offset..][..blocks.len()].copy_from_slice(&blocks);
        }
    }

    fn replay(&self) -> std::io::Result<Option<Changes>> {
        let database = self.latest();
        let checkpoint = database.get(CHECKPOINT_KEY).map(|stored| Position::decode(stored).unwrap());
        assert_eq!(checkpoint.is_some(), database.get(FORMAT_KEY).is_some_and(|format| format[3] == 2));
        let (bytes, cipher) = (self.ring.borrow(), LogCipher::default());
        checkpoint
            .map(|checkpoint| ring::replay(&bytes, checkpoint, self.watermark.get(), &cipher))
            .transpose()
    }

    fn open(self: &Rc<Self>) -> std::io::Result<JournaledLog<Rc<Self>>> {
        self.write_database(&opening_ops(self.replay()?.as_ref()), Urgency::Now).unwrap();
        self.watermark.set(0);
        Ok(JournaledLog::new(self.clone(), LogCipher::default()))
    }
}

impl Storage for Rc<Disk> {
    fn journal_bytes(&self) -> usize {
        BLOCKS * BLOCK_BYTES
    }

    /// The records of earlier runs stay, as they may on a real disk.
    fn create_journal(&self) -> Result<u64, DeviceError> {
        Ok(self.rng.borrow_mut().random())
    }

    fn write_journal(&self, offset: usize, blocks: &[u8]) -> Result<(), DeviceError> {
        assert_eq!([offset, blocks.len(), blocks.as_ptr().addr()].map(|number| number % BLOCK_BYTES), [0; 3]);
        if self.has_power() {
            self.sync_ring();
            self.cached.replace(Some((offset, blocks.to_vec())));
        }
        self.finish_write()?;
        if !self.skips_sync {
            self.sync_ring();
        }
        Ok(())
    }

    fn write_database(&self, ops: &[LogOp], urgency: Urgency) -> Result<(), DeviceError> {
        let mut meanwhile = self.meanwhile.take();
        if let Some(run) = meanwhile.take_if(|_| self.below(2) == 0) {
            run();
        }
        if self.has_power() {
            let mut map = self.latest();
            apply(&mut map, ops);
            self.database.borrow_mut().push(map);
        }
        if let Some(run) = meanwhile {
            run();
        }
        self.finish_write()?;
        if urgency == Urgency::Now {
            self.database.replace(vec![self.latest()]);
        }
        Ok(())
    }

    /// A planted bug must be found by its lost data, so it leaves no watermark.
    fn record_watermark(&self, block: u64) {
        if !self.skips_sync && self.below(4) == 0 {
            self.watermark.set(block);
        }
    }
}

/// A log from its opening to a crash.
struct Run {
    disk: Rc<Disk>,
    log: JournaledLog<Rc<Disk>>,
    /// The content at the last urgent write that succeeded, and after each later write.
    possible: RefCell<Vec<Map>>,
}

impl Run {
    fn key(&self) -> Vec<u8> {
        vec![1 + self.disk.below(KEYS.into()) as u8]
    }

    fn write(&self, value_bytes_max: usize) {
        let op = |_| match self.disk.below(6) {
            0 => LogOp::DeleteRange(self.key(), self.key()),
            _ => LogOp::Put(self.key(), vec![self.disk.below(256) as u8; self.disk.below(value_bytes_max)]),
        };
        let ops: Vec<_> = (0..self.disk.below(4)).map(op).collect();
        let urgency = if self.disk.below(3) == 0 { Urgency::Later } else { Urgency::Now };
        let mut map = self.possible.borrow().last().unwrap().clone();
        apply(&mut map, &ops);
        let is_written = self.log.write(ops, urgency).is_ok();
        if is_written && urgency == Urgency::Now {
            self.possible.borrow_mut().clear();
        }
        self.possible.borrow_mut().push(map);
        if is_written && self.disk.below(3) == 0 {
            self.check_reads();
        }
    }

    fn check_reads(&self) {
        let (start, end, expected) = (self.key(), self.key(), self.possible.borrow().last().unwrap().clone());
        let within = |map: &Map, start: &[u8], end: &[u8], order| {
            let mut found: Vec<_> = map
                .iter()
                .filter(|(key, _)| (start..end).contains(&&key[..]))
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect();
            if order == Order::Descending {
                found.reverse();
            }
            found
        };
        for order in [Order::Ascending, Order::Descending] {
            let (changes, stored) = self.log.view(&start, &end, || self.disk.latest());
            if start < end {
                let found = changes.get(&start).unwrap_or_else(|| stored.get(&start).cloned());
                assert!(found.as_ref() == expected.get(&start), "the value of {start:?}");
            }
            let read = |from: Vec<u8>, to: Vec<u8>| within(&stored, &from, &to, order).into_iter().map(Ok);
            let found: Vec<_> =
                changes.read((&start[..], &end[..]), order, read).map(Result::unwrap).collect();
            assert!(found == within(&expected, &start, &end, order), "{start:?} to {end:?}, {order:?}");
        }
    }

    /// Writes small rounds while the checkpoint is under way. Others would wait for it.
    fn checkpoint(self: &Rc<Self>) {
        let run = self.clone();
        let has_room = move |log: &JournaledLog<Rc<Disk>>| {
            let (next, state) = (log.next.lock(), log.state.lock());
            next.payload.len() < 2000 && state.head.unwrap().block - state.tail < BLOCKS as u64
        };
        self.disk.meanwhile.replace(Some(Box::new(move || {
            while has_room(&run.log) && run.disk.below(5) > 0 {
                run.write(100);
            }
        })));
        self.log.checkpoint();
        self.disk.meanwhile.take();
    }
}

/// Returns whether every recovery found a prefix of the writes that includes the acknowledged ones.
fn survives_crashes(seed: u64, skips_sync: bool) -> bool {
    let (disk, mut possible) = (Disk::new(seed, skips_sync), vec![Map::new()]);
    for _ in 0..8 {
        let log = disk.open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let mut found = disk.latest();
        found.remove(FORMAT_KEY);
        if !possible.contains(&found) {
            return false;
        }
        let run = Rc::new(Run { disk: disk.clone(), log, possible: RefCell::new(vec![found]) });
        disk.writes_left.set(1 + disk.below(150));
        // Some runs fill the ring, and some have large rounds.
        let (checkpoint_odds, value_bytes_max) =
            ([3, 20, 1000][disk.below(3)], [200, 2500, 5000][disk.below(3)]);
        while disk.has_power() {
            if disk.below(10) == 0 {
                let _ = run.log.start_journal();
            } else if disk.below(checkpoint_odds) == 0 {
                run.checkpoint();
            } else if disk.below(300) == 0 {
                if run.log.close().is_ok() && disk.latest().contains_key(CHECKPOINT_KEY) {
                    return false;
                }
                break;
            } else {
                run.write(value_bytes_max);
            }
        }
        disk.crash();
        possible = run.possible.take();
    }
    true
}

#[test]
fn acknowledged_writes_survive_crashes() {
    for seed in 0..30 {
        assert!(survives_crashes(seed, false), "seed {seed}");
    }
}

#[test]
fn the_crashes_find_a_write_that_is_acknowledged_before_its_sync() {
    assert!((0..60).any(|seed| !survives_crashes(seed, true)));
}

fn journaled() -> (Rc<Disk>, JournaledLog<Rc<Disk>>) {
    let disk = Disk::new(0, false);
    let log = disk.open().unwrap();
    log.start_journal().unwrap();
    (disk, log)
}

fn put(key: u8, bytes: usize) -> Vec<LogOp> {
    vec![LogOp::Put(vec![key], vec![key; bytes])]
}

#[test]
fn a_small_round_is_one_write_and_replaced_values_never_reach_the_database() {
    let (disk, log) = journaled();
    let before = disk.writes_left.get();
    for _ in 0..BLOCKS / 2 {
        assert!(!log.is_checkpoint_due());
        log.write(put(1, 10), Urgency::Later).unwrap();
        log.write(put(2, 500), Urgency::Now).unwrap();
    }
    assert_eq!((before - disk.writes_left.get(), log.pending_bytes()), (BLOCKS / 2, 512));
    log.checkpoint();
    assert_eq!((before - disk.writes_left.get(), log.pending_bytes()), (BLOCKS / 2 + 1, 0));
    assert!(!log.is_checkpoint_due());
}

#[test]
fn a_damaged_record_is_a_torn_tail_only_if_nothing_shows_that_it_was_synced() {
    let (disk, log) = journaled();
    (1..=3).for_each(|key| log.write(put(key, 10), Urgency::Now).unwrap());
    for (record, watermark, is_refused) in [(0, 0, true), (1, 0, true), (2, 3, true), (2, 2, false)] {
        disk.watermark.set(watermark);
        // Every byte of the header and the payload.
        for offset in (0..44).map(|offset| record * BLOCK_BYTES + offset) {
            disk.ring.borrow_mut()[offset] ^= 1;
            assert_eq!(disk.replay().is_err(), is_refused, "offset {offset}");
            disk.ring.borrow_mut()[offset] ^= 1;
        }
    }
}

#[test]
fn records_are_not_replayed_over_a_large_round_that_the_database_has_lost() {
    let (disk, log) = journaled();
    log.write(put(1, 10), Urgency::Now).unwrap();
    let older = disk.latest();
    log.write(put(2, 10_000), Urgency::Now).unwrap();
    log.write(put(3, 10), Urgency::Now).unwrap();
    disk.database.replace(vec![older]);
    disk.watermark.set(0);
    assert!(disk.replay().is_err());
}

#[test]
fn every_write_fails_after_a_failed_checkpoint() {
    let (disk, log) = journaled();
    (0..BLOCKS / 2).for_each(|_| log.write(put(1, 10), Urgency::Now).unwrap());
    disk.writes_left.set(0);
    log.checkpoint();
    disk.writes_left.set(usize::MAX);
    assert!(log.write(put(2, 10), Urgency::Now).is_err() && log.close().is_err());
    assert_eq!(log.view(&[1], &[2], || ()).0.get(&[1]), Some(Some(vec![1; 10])));
}
