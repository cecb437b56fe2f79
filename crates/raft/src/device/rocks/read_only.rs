//! A closed log, opened without changing its files.

use std::path::Path;

use rocksdb::DB;
use tidewater_disk::{DirectoryLock, RocksWatermark};

use super::{failed, last_in, open_read_only, scan_in};
use crate::device::{DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, Urgency, Written};

/// The directory of a [`RocksDevice`](super::RocksDevice), locked for reading. Every write fails.
pub struct ReadOnlyLog {
    db: DB,
    _lock: DirectoryLock,
}

impl ReadOnlyLog {
    /// Recovers the log in memory. A log that has lost synced writes is refused.
    pub fn open(path: &Path) -> Result<Self, DeviceError> {
        let lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let state = RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?;
        Ok(Self { db: open_read_only(path, state)?, _lock: lock })
    }
}

impl LogDevice for ReadOnlyLog {
    fn submit(&self, _: Vec<LogOp>, _: Urgency, written: Written) {
        written(Err(DeviceError::Failed { operation: "write", reason: "it is open for reading".to_owned() }));
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        self.db.get(key).map_err(failed("read"))
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        scan_in(&self.db, start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        last_in(&self.db, start, end)
    }
}
