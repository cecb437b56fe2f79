//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::locking::{ScanLocker, locking_reader, scanned_ranges};
