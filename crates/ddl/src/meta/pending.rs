//! Records of DDL in progress: lock requests and staged tables.

use std::collections::BTreeMap;

use tidewater_catalog::TableInfo;
use tidewater_codec::{Key, TableId, meta_key, physical_key};
use tidewater_types::ErrorCode;

use super::jobs::QUEUE;
use super::{Meta, job_key, parse};
use crate::error::{DdlError, outdated, reject};
use crate::metadata_locks::Request;
use crate::signals::Topic;
use crate::staged_tables::StagedRecord;

/// Under the empty field: the metadata lock requests of all jobs.
const LOCK_REQUESTS: &[u8] = b"TidewaterDDLLockRequests";
/// Tables that are being filled, by id.
pub(super) const STAGED_TABLES: &[u8] = b"TidewaterStagedTables";

pub(crate) fn lock_requests_key() -> Key {
    meta_key::hash_key(LOCK_REQUESTS, b"")
}

pub(crate) fn staged_table_key(id: TableId) -> Key {
    job_key(STAGED_TABLES, id.0)
}

impl Meta<'_> {
    /// The lock requests by ID. That of a job has the job's ID and ends with it, even if it was not withdrawn.
    pub(crate) async fn lock_requests(&mut self) -> Result<BTreeMap<i64, Request>, DdlError> {
        let stored: Option<BTreeMap<i64, Request>> = self.get_json(&lock_requests_key()).await?;
        let mut requests = BTreeMap::new();
        for (job, request) in stored.unwrap_or_default() {
            if request.owner.is_some() || self.txn.get(&job_key(QUEUE, job)).await?.is_some() {
                requests.insert(job, request);
            }
        }
        Ok(requests)
    }

    pub(crate) async fn put_lock_request(
        &mut self,
        job: i64,
        request: Option<&Request>,
    ) -> Result<(), DdlError> {
        let mut requests = self.lock_requests().await?;
        requests.remove(&job);
        requests.extend(request.map(|request| (job, request.clone())));
        self.signal(Topic::News);
        self.put_json(lock_requests_key(), &requests)
    }

    /// Fails unless a key has this value. It is written again, so that a concurrent change conflicts.
    pub(crate) async fn require_value(&mut self, key: Key, value: bytes::Bytes) -> Result<(), DdlError> {
        if self.txn.get(&key).await?.as_ref() != Some(&value) {
            return Err(DdlError::NotOwner);
        }
        Ok(self.txn.put(key, value)?)
    }

    pub(crate) async fn staged_tables(&mut self) -> Result<Vec<StagedRecord>, DdlError> {
        self.scan_with(meta_key::hash_prefix(STAGED_TABLES), |_| true, parse_staged).await
    }

    pub(crate) async fn staged_table(&mut self, id: TableId) -> Result<Option<StagedRecord>, DdlError> {
        self.txn.get(&staged_table_key(id)).await?.as_deref().map(parse_staged).transpose()
    }

    pub(crate) async fn check_empty(&mut self, table: &TableInfo) -> Result<(), DdlError> {
        for physical in Vec::from_iter(table.physical_tables()) {
            if !self.txn.scan(physical_key::row_range(physical)).collect(1).await?.is_empty() {
                let message = format!(
                    "Cannot import: table '{}' is not empty; set the option append to add rows",
                    table.name
                );
                return Err(reject(ErrorCode::UnknownError, message));
            }
        }
        Ok(())
    }

    pub(crate) fn put_staged_table(
        &mut self,
        id: TableId,
        record: Option<&StagedRecord>,
    ) -> Result<(), DdlError> {
        match record {
            Some(record) => self.put_json(job_key(STAGED_TABLES, id.0), record),
            None => Ok(self.txn.delete(job_key(STAGED_TABLES, id.0))?),
        }
    }

    /// Fails if the table has been discarded, and conflicts with a transaction that is discarding it.
    pub(crate) async fn confirm_staged_table(&mut self, id: TableId) -> Result<(), DdlError> {
        let record = self.staged_table(id).await?.ok_or_else(outdated)?;
        self.put_staged_table(id, Some(&record))
    }
}

/// Not generic, for the same reason as `parse_table`.
#[inline(never)]
fn parse_staged(value: &[u8]) -> Result<StagedRecord, DdlError> {
    parse(value)
}
