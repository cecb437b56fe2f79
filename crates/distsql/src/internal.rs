//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::context::DirtyPage;
pub use crate::locking::{JoinedScan, ScanLocker, Wanted, locking_reader, scanned_ranges};
pub use crate::point::{limited_point_reader, listed_row_keys, point_row, read_point_with_own_rows, row_of};
pub use crate::table_cache::table_cache_beside;
pub use crate::union_scan::PAGE_BYTES as DIRTY_PAGE_BYTES;
