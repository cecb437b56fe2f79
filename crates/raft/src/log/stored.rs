//! Reads the log of a group that is not running, for recovery tools.

use std::sync::Arc;

use super::{GroupLog, READ_BYTES_MAX, TailMemory};
use crate::{Committed, DeviceError, LogDevice, LogOp, Position, machine::plain_entry};

/// The log of a stopped member.
pub struct StoredLog(GroupLog);

impl StoredLog {
    /// Opens the log of a group, which may be empty.
    pub fn open(device: Arc<dyn LogDevice>, group_id: u64) -> Result<Self, DeviceError> {
        GroupLog::open(device, group_id, &TailMemory::new(0)).map(Self)
    }

    /// The last entry that was ever appended, even if it has been purged.
    pub fn last(&self) -> Option<Position> {
        self.0.state.lock().last.as_ref().map(Position::of)
    }

    /// The last entry that is known to be committed. Later ones may be committed too.
    pub fn committed(&self) -> Option<Position> {
        self.0.state.lock().committed.as_ref().map(Position::of)
    }

    /// A bounded batch of the entries after `index`, committed or not. It is empty at the end of the log.
    pub fn entries_after(&self, index: Option<u64>) -> Result<Vec<Committed>, DeviceError> {
        let start = index.map_or(0, |index| index.saturating_add(1));
        Ok(self.0.read(start, u64::MAX, READ_BYTES_MAX)?.into_iter().map(plain_entry).collect())
    }
}

/// All entries of a group after `index`, committed or not.
pub fn read_entries(
    device: Arc<dyn LogDevice>,
    group_id: u64,
    index: Option<u64>,
) -> Result<Vec<Committed>, DeviceError> {
    let (log, mut entries) = (StoredLog::open(device, group_id)?, Vec::<Committed>::new());
    loop {
        let batch = log.entries_after(entries.last().map(|entry| entry.position.index).or(index))?;
        if batch.is_empty() {
            return Ok(entries);
        }
        entries.extend(batch);
    }
}

/// The operations that delete the log and the vote of a group.
pub fn remove_ops(group_id: u64) -> Vec<LogOp> {
    super::remove_ops(group_id)
}
