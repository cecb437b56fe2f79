//! The governor against a model of a process.

use std::sync::atomic::AtomicU64;

use super::*;

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 1000 * MIB;

/// Fills up as far as it is allowed to.
struct Cache {
    capacity: u64,
    allowed: AtomicU64,
    held: AtomicU64,
    /// The allocator's free memory, which is resident until it is released.
    freed: Arc<AtomicU64>,
}

impl Consumer for Cache {
    fn bytes(&self) -> u64 {
        self.held.load(Relaxed)
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.capacity)
    }

    fn restrict(&self, bytes_max: u64) {
        self.allowed.store(bytes_max.min(self.capacity), Relaxed);
        self.freed.fetch_add(self.held.fetch_min(bytes_max, Relaxed).saturating_sub(bytes_max), Relaxed);
    }
}

#[derive(Default)]
struct Work(AtomicU64);

impl Consumer for Work {
    fn bytes(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Server,
    /// Freed memory is reused, but never returned.
    Fragmented,
    Library,
}

struct Allocator(Kind, Arc<AtomicU64>);

impl Process for Allocator {
    fn release(&mut self) {
        if self.0 != Kind::Fragmented {
            self.1.store(0, Relaxed);
        }
    }

    fn is_shared(&self) -> bool {
        self.0 == Kind::Library
    }
}

struct Model<'b> {
    governor: Governor<'b>,
    caches: [Arc<Cache>; 2],
    work: Arc<Work>,
    freed: Arc<AtomicU64>,
    untracked: u64,
    now: Instant,
}

impl<'b> Model<'b> {
    fn new(budget: &'b Budget, kind: Kind) -> Self {
        budget.set_limit(LIMIT);
        let freed = Arc::new(AtomicU64::new(0));
        let caches = [400 * MIB, 100 * MIB].map(|capacity| {
            let cache = Cache { capacity, allowed: capacity.into(), held: 0.into(), freed: freed.clone() };
            budget.track("cache", Class::Cache, cache)
        });
        let work = budget.track("work", Class::Work, Work::default());
        let governor = Governor::new(budget, Box::new(Allocator(kind, freed.clone())));
        Self { governor, caches, work, freed, untracked: 50 * MIB, now: Instant::now() }
    }

    fn cached(&self) -> u64 {
        self.caches.iter().map(|cache| cache.bytes()).sum()
    }

    /// Runs one step, and fills the caches at 100 MiB per second until the next.
    fn step(&mut self) -> Duration {
        let Self { governor, caches, work, freed, untracked, now } = self;
        let cached = || caches.iter().map(|cache| cache.bytes()).sum::<u64>();
        let pause = governor.step(*now, &|| cached() + work.bytes() + freed.load(Relaxed) + *untracked);
        *now += pause;
        for cache in caches {
            let added =
                (cache.allowed.load(Relaxed) - cache.bytes()).min(pause.as_millis() as u64 * MIB / 20);
            cache.held.fetch_add(added, Relaxed);
            freed.fetch_sub(added.min(freed.load(Relaxed)), Relaxed);
        }
        pause
    }

    /// Returns the highest pressure during that time.
    fn run(&mut self, seconds: u64) -> Pressure {
        let (end, mut highest) = (self.now + Duration::from_secs(seconds), Pressure::None);
        while self.now < end {
            self.step();
            highest = highest.max(self.governor.budget.pressure());
        }
        highest
    }
}

#[test]
fn caches_yield_before_work_spills_and_grow_back() {
    let budget = Budget::new();
    let mut model = Model::new(&budget, Kind::Server);
    assert_eq!(model.step(), Duration::from_millis(385));
    assert_eq!((model.run(20), model.cached()), (Pressure::None, 500 * MIB));
    // The floors are a sixteenth of the limit and a quarter of the smaller cache.
    let floors = LIMIT / 16 + 25 * MIB;
    assert_eq!(budget.room(), 820 * MIB - 50 * MIB - floors);

    model.work.0.store(500 * MIB, Relaxed);
    assert!(model.run(20) <= Pressure::Shrink);
    assert!((120 * MIB..=160 * MIB).contains(&model.cached()), "{}", model.cached());
    for (work, pressure) in [(640, Pressure::Spill), (700, Pressure::Queue), (800, Pressure::Cancel)] {
        model.work.0.store(work * MIB, Relaxed);
        assert_eq!((model.run(2), model.cached()), (pressure, floors));
    }
    assert_eq!((model.step(), budget.room()), (PAUSE_MIN, 0));

    model.work.0.store(0, Relaxed);
    assert_eq!((model.run(20), model.cached()), (Pressure::None, 500 * MIB));
}

#[test]
fn random_work_that_obeys_the_pressure_stays_within_the_limit() {
    for mut seed in 1..=20_u64 {
        let budget = Budget::new();
        let mut model = Model::new(&budget, Kind::Server);
        for _ in 0..2000 {
            let pause = model.step().as_millis() as u64;
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (roll, held) = (seed >> 33, model.work.bytes());
            let held = match budget.pressure() {
                Pressure::Cancel => 0,
                _ if roll % 100 == 0 => held / 4,
                _ => held + roll % (pause * GROWTH_BYTES_PER_MS),
            };
            model.work.0.store(held, Relaxed);
            assert!(held + model.cached() + model.untracked + model.freed.load(Relaxed) <= LIMIT);
        }
    }
}

#[test]
fn memory_that_stays_resident_does_not_empty_the_caches() {
    let budget = Budget::new();
    let mut model = Model::new(&budget, Kind::Fragmented);
    model.untracked = 230 * MIB;
    assert_eq!(model.run(120), Pressure::Shrink);
    assert!(model.cached() > 400 * MIB, "{}", model.cached());
}

#[test]
fn a_host_program_alone_only_shrinks_caches() {
    let budget = Budget::new();
    let mut model = Model::new(&budget, Kind::Library);
    model.untracked = 900 * MIB;
    assert_eq!(model.run(2), Pressure::Shrink);
    assert!(budget.room() >= SHARED_WORK_BYTES_MIN);
    model.work.0.store(SHARED_WORK_BYTES_MIN, Relaxed);
    assert_eq!(model.run(2), Pressure::Cancel);
}

#[test]
fn a_ceiling_only_lowers_the_thresholds() {
    let budget = Budget::new();
    budget.observe(u64::MAX / 2);
    assert_eq!((budget.pressure(), budget.room(), budget.share(4, 1, 9)), (Pressure::None, u64::MAX, 9));
    budget.set_limit(1000);
    for (ceiling, cancel, shrink) in [(None, 900, 700), (Some(5000), 900, 700), (Some(450), 450, 350)] {
        budget.set_ceiling(ceiling);
        assert_eq!(
            [Pressure::Cancel, Pressure::Shrink].map(|level| budget.threshold(level)),
            [cancel, shrink]
        );
    }
}

#[test]
fn a_report_adds_up_to_the_resident_memory() {
    let budget = Budget::new();
    let mut model = Model::new(&budget, Kind::Server);
    model.run(20);
    drop(budget.track("dropped", Class::Reserved, Work(1.into())));
    let report = budget.report_with(Some(600 * MIB));
    let rows: Vec<_> = report.consumers.iter().map(|row| (&*row.class, row.bytes, row.capacity)).collect();
    assert_eq!(
        rows,
        [("cache", 500 * MIB, Some(500 * MIB)), ("work", 0, None), ("unaccounted", 100 * MIB, None)]
    );
    assert!(Resident::open().and_then(|resident| resident.bytes()).is_some_and(|bytes| bytes > 0));
}
