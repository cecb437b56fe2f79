//! The options that depend on where a database is stored.

use std::io;
use std::path::Path;

use rocksdb::Options;

use crate::env::configure;

/// Several times what RocksDB preallocates for one log or table.
const PREALLOCATION_FREE_BYTES_MIN: u64 = 512 << 20;

/// Returns the default options for a database in `directory`, with its encryption.
///
/// # Errors
/// The directory is encrypted but not unlocked.
pub fn options_for(directory: &Path) -> io::Result<Options> {
    let mut options = Options::default();
    let available = rustix::fs::statvfs(directory).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    // Preallocation would take the last free space, which the other files of a server need to record deletions.
    if available.is_ok_and(|bytes| bytes < PREALLOCATION_FREE_BYTES_MIN) {
        options = options.get_options_from_string("allow_fallocate=false").map_err(io::Error::other)?;
    }
    configure(&mut options, directory)?;
    Ok(options)
}
