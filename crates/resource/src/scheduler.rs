//! Divides the CPU time of a process among ranks of work.
//!
//! Ordering a run queue would not protect short statements, because a scan that occupies an idle core delays the next
//! arrival. The scheduler instead keeps cores free. If higher ranks use `d` cores, it reserves `d + 3√d` for them (the
//! square-root staffing rule of queueing theory), and a token bucket limits a lower rank to the rest.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{Debt, TokenBucket};

const RANKS: usize = 7;
/// How often the limits are recomputed, and the half-life of past demand.
const WINDOW: Duration = Duration::from_millis(50);
const HEADROOM: f64 = 3.0;
/// Below this demand in cores, nothing is reserved.
const DEMAND_MIN: f64 = 0.005;
/// An allowance for the network and protocol work of a statement or request, which no meter sees.
const REQUEST_OVERHEAD: Duration = Duration::from_micros(100);

/// The priority of a resource group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Priority {
    /// Yields to both others.
    Low = 2,
    /// The default.
    #[default]
    Medium = 4,
    /// Yields to no other.
    High = 6,
}

impl Priority {
    /// The rank below all priorities.
    pub const LOWEST_RANK: u8 = 0;

    /// The rank of work within its group's rate.
    pub fn rank(self) -> u8 {
        self as u8
    }

    /// The rank of work beyond its group's rate.
    pub fn burst_rank(self) -> u8 {
        self.rank() - 1
    }

    /// Returns the priority to which a rank belongs.
    pub fn of_rank(rank: u8) -> Self {
        [Self::Low, Self::Medium].into_iter().find(|priority| rank <= priority.rank()).unwrap_or(Self::High)
    }

    /// The name in SQL and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Low => "LOW",
            Self::Medium => "MEDIUM",
            Self::High => "HIGH",
        }
    }
}

/// The CPU limits of one process. Work takes part through a [`Lane`](crate::Lane).
#[derive(Debug)]
pub struct Scheduler {
    cores: f64,
    /// Their tokens are seconds of CPU time.
    buckets: [TokenBucket; RANKS],
    demand: Mutex<Demand>,
}

#[derive(Debug)]
struct Demand {
    window_start: Instant,
    window_cpu: [Duration; RANKS],
    cores: [f64; RANKS],
}

impl Default for Scheduler {
    /// Schedules all cores that the process may use.
    fn default() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, usize::from))
    }
}

impl Scheduler {
    /// Creates a scheduler for a number of cores.
    pub fn new(cores: usize) -> Self {
        let demand =
            Demand { window_start: Instant::now(), window_cpu: Default::default(), cores: [0.0; RANKS] };
        Self { cores: cores.max(1) as f64, buckets: Default::default(), demand: Mutex::new(demand) }
    }

    /// Returns the number of cores.
    pub fn cores(&self) -> f64 {
        self.cores
    }

    pub(crate) fn charge(&self, rank: u8, cpu: Duration, new_requests: u32) -> Option<Debt> {
        let rank = usize::from(rank).min(RANKS - 1);
        self.update_limits().window_cpu[rank] += cpu + REQUEST_OVERHEAD * new_requests;
        self.buckets[rank].charge(cpu.as_secs_f64())
    }

    pub(crate) async fn wait(&self, debt: Debt) {
        while let Some(time) = debt.next_sleep() {
            tokio::time::sleep(time).await;
            // Once the higher ranks are idle, only waiters are left to lift the limit.
            drop(self.update_limits());
        }
    }

    fn update_limits(&self) -> MutexGuard<'_, Demand> {
        let now = Instant::now();
        let mut demand = self.demand.lock();
        let elapsed = now - demand.window_start;
        if elapsed < WINDOW {
            return demand;
        }
        demand.window_start = now;
        let (used, decay) =
            (std::mem::take(&mut demand.window_cpu), 0.5_f64.powf(elapsed.div_duration_f64(WINDOW)));
        for (cores, cpu) in demand.cores.iter_mut().zip(used) {
            *cores = (*cores * decay).max(cpu.div_duration_f64(elapsed));
        }
        for (rank, bucket) in self.buckets.iter().enumerate() {
            bucket.set_rate(self.limit(&demand.cores[rank + 1..]));
        }
        demand
    }

    /// Returns the cores that a rank may use, given the demand of the ranks above it in ascending order.
    fn limit(&self, above: &[f64]) -> Option<f64> {
        let limits = (0..above.len()).filter_map(|nearest| {
            let demand: f64 = above[nearest..].iter().sum();
            let free = self.cores - demand - HEADROOM * demand.sqrt();
            (demand >= DEMAND_MIN).then(|| free.max(self.cores * guaranteed_share(nearest + 1)))
        });
        limits.reduce(f64::min)
    }
}

/// The part of the CPU that a rank keeps beside a busy one this many ranks higher.
fn guaranteed_share(distance: usize) -> f64 {
    match distance {
        1 => 0.25,
        2 => 0.1,
        _ => 0.03,
    }
}
