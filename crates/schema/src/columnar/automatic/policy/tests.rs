use super::*;

const START: i64 = 1_700_000_000 * SECOND;
const T: TableId = TableId(1);
const MB: u64 = 1_000_000;

/// A server whose replicas take `size` bytes, and become available after their estimated build time.
struct World {
    now: i64,
    observed_since: i64,
    settings: Settings,
    capacity: u64,
    size: u64,
    has_silent_store: bool,
    tables: BTreeMap<TableId, Replica>,
    ready_at: BTreeMap<TableId, i64>,
    records: Records,
}

impl World {
    fn new(tables: i64) -> Self {
        Self {
            now: START,
            observed_since: START,
            settings: Settings { is_enabled: true, is_recording: true, disk_percent: 20, cpu_percent: 10 },
            capacity: 100_000 * MB,
            size: 50 * MB,
            has_silent_store: false,
            tables: (1..=tables).map(|id| (TableId(id), Replica::None)).collect(),
            ready_at: BTreeMap::new(),
            records: Records::new(),
        }
    }

    fn used(&self) -> u64 {
        self.tables.values().filter(|replica| replica.is_automatic()).count() as u64 * self.size
    }

    /// Lets time pass, and runs one report on each of `scanned`, which takes `millis` from rows or from columns.
    /// Without the second, the optimizer ignores the replica.
    fn step(&mut self, elapsed: i64, scanned: &[TableId], millis: (u64, Option<u64>)) -> Changes {
        self.now += elapsed;
        let mut scans = BTreeMap::new();
        for table in scanned {
            let mut own =
                TableScans { first_micros: self.now, last_micros: self.now, ..TableScans::default() };
            match millis.1.filter(|_| self.tables[table] == Replica::Available) {
                Some(millis) => own.from_columns.add(1, Timing { count: 1, micros: millis * 1000 }),
                None => own.from_rows.add(1, Timing { count: 1, micros: millis.0 * 1000 }),
            };
            scans.insert(*table, own);
        }
        for (table, replica) in &mut self.tables {
            if *replica == Replica::Building && self.ready_at[table] <= self.now {
                *replica = Replica::Available;
            }
        }
        let disk = Disk {
            free_bytes: self.capacity.saturating_sub(self.used()),
            table_bytes: self.tables.keys().map(|table| (*table, self.size)).collect(),
            stores: 1,
            is_partial: self.has_silent_store,
        };
        let Self { now, observed_since, settings, .. } = *self;
        let facts = Facts { now, observed_since, settings, tables: &self.tables, disk: Some(&disk) };
        observe(&mut self.records, &scans, &facts);
        let changes = decide(&mut self.records, &facts);
        for table in &changes.removed {
            assert!(self.tables.insert(*table, Replica::None).unwrap().is_automatic());
        }
        let ready = now + (changes.added.len() as u64 * self.size / BUILD_BYTES_PER_MICRO) as i64;
        for table in &changes.added {
            assert_eq!(self.tables.insert(*table, Replica::Building), Some(Replica::None));
            self.ready_at.insert(*table, ready);
        }
        changes
    }

    /// Runs a report on every table at each interval.
    fn run(&mut self, duration: i64, interval: i64, millis: (u64, Option<u64>)) {
        let all: Vec<_> = self.tables.keys().copied().collect();
        (0..duration / interval).for_each(|_| _ = self.step(interval, &all, millis));
    }

    fn actions(&self) -> Vec<Action> {
        self.records[&T].decisions.iter().map(|decision| decision.action).collect()
    }
}

#[test]
fn a_replica_that_gains_is_built_soon_and_kept_until_it_is_unused() {
    let mut world = World::new(1);
    world.run(20 * SECOND, 5 * SECOND, (400, Some(100)));
    assert_eq!(world.tables[&T], Replica::Available);
    world.run(11 * MINUTE, MINUTE, (400, Some(100)));
    assert_eq!((world.records[&T].phase, world.records[&T].gain), (Phase::Kept, Some(4.0)));
    world.step(2 * DAY, &[], (0, None));
    // The server was stopped for a week.
    world.observed_since = world.now + 7 * DAY;
    world.step(7 * DAY, &[], (0, None));
    assert_eq!(world.tables[&T], Replica::Available);
    assert_eq!(world.step(HOUR, &[], (0, None)).removed, [T]);
    assert_eq!(world.actions(), [Action::Build, Action::Keep, Action::Drop]);
}

#[test]
fn rare_cheap_or_brief_scans_get_no_replica() {
    for (duration, interval, millis) in
        [(30 * DAY, DAY, 60_000), (MINUTE, 5 * SECOND, 10), (9 * SECOND, SECOND, 900)]
    {
        let mut world = World::new(1);
        world.run(duration, interval, (millis, Some(1)));
        assert!(world.actions().is_empty());
        world.step(3 * HOUR, &[], (0, None));
        assert!(world.records.is_empty());
    }
}

#[test]
fn a_replica_without_gain_is_retried_ever_more_rarely() {
    for with_columns in [Some(400), None] {
        let mut world = World::new(1);
        world.run(DAY, MINUTE, (400, with_columns));
        let decisions = &world.records[&T].decisions;
        let pauses: Vec<_> =
            decisions[1..].chunks_exact(2).map(|pair| (pair[1].micros - pair[0].micros) / MINUTE).collect();
        assert_eq!(pauses, [33, 63, 123, 243, 483]);
        assert!(decisions[1].reason.starts_with("no gain"));
        assert_eq!(decisions[1].gain, with_columns.map(|_| 1.0));
        // The rows have become slow, which only matters if the optimizer would read the replica.
        world.run(HOUR, MINUTE, (4000, with_columns));
        assert_eq!(
            world.records[&T].phase,
            if with_columns.is_some() { Phase::Kept } else { Phase::Dropped }
        );
    }
}

#[test]
fn builds_keep_within_the_cpu_budget() {
    // Each takes two minutes. Six may be spent at once, and six more in each hour.
    let mut world = World::new(40);
    world.size = 1200 * MB - 10;
    world.settings.disk_percent = 100;
    world.run(5 * HOUR, 10 * SECOND, (400, Some(100)));
    assert!((16..=18).contains(&(world.used() / world.size)), "{}", world.used() / world.size);
}

#[test]
fn random_histories_respect_users_and_budgets() {
    let mut seen = Vec::new();
    for seed in 1..=100_u64 {
        let mut state = seed;
        let mut random = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let (mut world, mut dropped) = (World::new(6), BTreeMap::new());
        for _ in 0..400 {
            let table = TableId(1 + random(6) as i64);
            match random(60) {
                0 => _ = world.tables.insert(table, Replica::Defined),
                1 => _ = world.tables.insert(table, Replica::Declined),
                2..=5 if !world.tables[&table].is_automatic() => {
                    _ = world.tables.insert(table, Replica::None)
                }
                6 | 7 => world.settings.is_enabled = random(4) > 0,
                8 => world.capacity = (300 + random(2000)) * MB,
                _ => {}
            }
            dropped.retain(|table, _| world.tables[table] == Replica::None);
            let scanned: Vec<_> = world.tables.keys().copied().filter(|_| random(3) > 0).collect();
            let elapsed = [SECOND, 5 * SECOND, MINUTE, MINUTE, 5 * MINUTE][random(5) as usize];
            let elapsed = if random(100) == 0 { 4 * DAY } else { elapsed };
            // `step` asserts that only automatic replicas are removed, and that only open tables get one.
            let changes = world.step(elapsed, &scanned, (500, Some(100 + random(800))));
            assert!(world.used() <= world.capacity / 5, "seed {seed}");
            assert!(world.settings.is_enabled || world.used() == 0, "seed {seed}");
            for (tables, action) in [(&changes.added, Action::Build), (&changes.removed, Action::Drop)] {
                for table in tables {
                    let last = world.records[table].decisions.last().unwrap();
                    assert_eq!((last.micros, last.action), (world.now, action), "seed {seed}");
                }
            }
            for table in &changes.added {
                assert!(dropped.get(table).is_none_or(|at| world.now - at >= RETRY_MIN), "seed {seed}");
            }
            dropped.extend(
                changes.removed.iter().filter(|_| world.settings.is_enabled).map(|table| (*table, world.now)),
            );
            for record in world.records.values() {
                assert!(record.decisions.len() <= 16);
                seen.extend((!seen.contains(&record.phase)).then_some(record.phase));
            }
        }
    }
    assert_eq!(seen.len(), 7, "the histories reach every phase: {seen:?}");
}

#[test]
fn without_recording_or_a_store_nothing_is_built_but_the_disk_budget_holds() {
    for (is_recording, has_silent_store) in [(false, false), (true, true)] {
        let mut world = World::new(2);
        (0..4).for_each(|_| _ = world.step(5 * SECOND, &[T], (400, Some(100))));
        (world.settings.is_recording, world.has_silent_store) = (is_recording, has_silent_store);
        world.run(MINUTE, 5 * SECOND, (400, Some(100)));
        assert_eq!(Vec::from_iter(world.tables.values().copied()), [Replica::Available, Replica::None]);
        world.capacity = 4 * world.size;
        assert_eq!(world.step(MINUTE, &[], (0, None)), Changes { added: Vec::new(), removed: vec![T] });
    }
}
