//! A closed log, opened without changing its files.

use std::path::Path;

use rocksdb::DB;
use tidewater_disk::{DirectoryLock, RocksWatermark};

use super::{View, get_in, open_read_only};
use crate::device::journal::changes::Changes;
use crate::device::{DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, Urgency, Written};

/// The directory of a [`RocksDevice`](super::RocksDevice), locked for reading. Every write fails.
pub struct ReadOnlyLog {
    db: DB,
    /// What only the journal has.
    replayed: Changes,
    _lock: DirectoryLock,
}

impl ReadOnlyLog {
    /// Recovers the log in memory. A log that has lost synced writes is refused.
    pub fn open(path: &Path) -> Result<Self, DeviceError> {
        let lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let state = RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?;
        let (db, replayed) = open_read_only(path, path, state)?;
        Ok(Self { db, replayed: replayed.unwrap_or_default(), _lock: lock })
    }

    fn view(&self, start: &[u8], end: &[u8]) -> View<'_> {
        let mut changes = Changes::default();
        changes.apply(self.replayed.ops_in(start, end));
        View { db: &self.db, snapshot: None, changes }
    }
}

impl LogDevice for ReadOnlyLog {
    fn submit(&self, _: Vec<LogOp>, _: Urgency, written: Written) {
        written(Err(DeviceError::Failed { operation: "write", reason: "it is open for reading".to_owned() }));
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        get_in(&self.db, &self.replayed, key)
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        self.view(start, end).scan(start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        self.view(start, end).last(start, end)
    }
}
