//! Seeded runtimes and reserved ports, so that a test has the same outcome in every run.
//!
//! `#[tokio::test]` has no option for a seed, but it takes `runtime::Builder` and `pin!` from the crate that its
//! `crate` option names. `#[tokio::test(crate = "testkit", start_paused = true)]` therefore runs a seeded test.

mod ports;
pub mod runtime;

pub use ports::reserve_port;
pub use tokio::pin;

/// Returns how many seeds a random test runs: `full` under `cargo xtask ci --full`, and otherwise `short`.
pub fn seeds(short: u64, full: u64) -> u64 {
    if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { full } else { short }
}
