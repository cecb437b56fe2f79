//! When the tables of a cluster were last written, in seconds since the epoch.

use std::collections::BTreeMap;

use tidewater_codec::{Key, TableId};

use super::{Meta, job_key, parse};
use crate::error::DdlError;

const UPDATE_TIMES: &[u8] = b"SqlUpdateTimes";

pub(super) fn key(table: TableId) -> Key {
    job_key(UPDATE_TIMES, table.0)
}

impl Meta<'_> {
    /// When each table was last written, in seconds since the epoch, as far as the SQL nodes have reported it.
    pub async fn update_times(&mut self) -> Result<BTreeMap<TableId, i64>, DdlError> {
        Ok(self.by_id(UPDATE_TIMES).await?.into_iter().map(|(id, secs)| (TableId(id), secs)).collect())
    }

    /// Stores those of the times that are later than the stored ones.
    pub async fn advance_update_times(&mut self, times: BTreeMap<TableId, i64>) -> Result<(), DdlError> {
        let keys: Vec<Key> = times.keys().copied().map(key).collect();
        let stored = self.txn.batch_get(&keys).await?;
        for (key, secs) in keys.into_iter().zip(times.into_values()) {
            if stored.get(&key).map(|value| parse::<i64>(value)).transpose()? < Some(secs) {
                self.put_json(key, &secs)?;
            }
        }
        Ok(())
    }
}
