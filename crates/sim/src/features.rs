//! What a seed varies in a SQL workload besides its statements and faults.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_types::internal::{Shortcut, Shortcuts};

/// From this seed on, clusters disable shortcuts at random, and their SQL workloads use prepared statements, large
/// values and cached aggregates. A standalone server does so with every seed.
pub const FIRST_VARIED_SEED: u64 = 100_000_000;

/// The probability that a shortcut stays enabled in a run that disables some.
const ENABLED_PROBABILITY: f64 = 0.6;

/// Optional parts of a SQL workload.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Features {
    /// Prepared statements, large values, cached aggregates, short range scans and autocommit statements by key.
    pub(crate) extended: bool,
    /// XA transactions. In a cluster, a delayed request can prepare a branch after its client has looked for it, and
    /// the clients have no periodic recovery for that case.
    pub(crate) xa: bool,
    /// Reads from followers, which never use direct calls.
    pub(crate) follower_reads: bool,
}

impl Features {
    pub(crate) const STANDALONE: Self = Self { extended: true, xa: true, follower_reads: false };

    pub(crate) const fn of_cluster(seed: u64) -> Self {
        Self { extended: seed >= FIRST_VARIED_SEED, xa: false, follower_reads: true }
    }
}

/// Even seeds run the default configuration. Odd seeds disable a random subset of the shortcuts. Every second
/// of those makes transactions spill.
pub(crate) fn shortcuts(seed: u64) -> Shortcuts {
    let mut rng = SmallRng::seed_from_u64(seed ^ 0x5407_7c07);
    let is_enabled = |_: &Shortcut| seed.is_multiple_of(2) || rng.random_bool(ENABLED_PROBABILITY);
    let drawn: Shortcuts = Shortcut::ALL.iter().copied().filter(is_enabled).collect();
    if seed % 4 == 3 { drawn.without(Shortcut::WritesInMemory) } else { drawn }
}

pub(crate) fn cluster_shortcuts(seed: u64) -> Shortcuts {
    if seed >= FIRST_VARIED_SEED { shortcuts(seed) } else { Shortcuts::ALL }
}
