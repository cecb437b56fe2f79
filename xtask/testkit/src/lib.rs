//! Seeded runtimes and reserved ports, so that a test has the same outcome in every run.
//!
//! `#[tokio::test]` has no option for a seed, but it takes `runtime::Builder` and `pin!` from the crate that its
//! `crate` option names. `#[tokio::test(crate = "testkit", start_paused = true)]` therefore runs a seeded test.

mod ports;
pub mod runtime;

pub use ports::reserve_port;
pub use tokio::pin;
