//! A database configured by the function that `tidewater serve` and the library use.

use std::sync::Arc;

use tidewater_embedded::internal::{Setup, open_database};
use tidewater_embedded::{Database, OpenOptions};
use tidewater_types::clock::ManualClock;

use crate::harness::NOW_MICROS;

/// Opens a database with a fixed seed. Its clock stands at [`NOW_MICROS`], unless `setup` has another.
pub async fn open(options: OpenOptions, mut setup: Setup) -> Database {
    setup.clock.get_or_insert_with(|| Arc::new(ManualClock::new(NOW_MICROS)));
    open_database(OpenOptions { seed: 1, ..options }, &Default::default(), Default::default(), setup)
        .await
        .expect("the database opens")
}
