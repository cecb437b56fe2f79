//! What offline tools need to know about the log of a stopped placement driver.

use std::collections::BTreeMap;

use super::Batch;
use crate::records;

/// The content of a placement driver's log, read without starting the driver.
#[derive(Debug)]
pub struct LogSummary {
    records: BTreeMap<String, Vec<u8>>,
}

impl LogSummary {
    pub(super) fn new(records: BTreeMap<String, Vec<u8>>) -> Self {
        Self { records }
    }

    /// The id of the cluster, once a store has bootstrapped it.
    pub fn cluster_id(&self) -> Option<u64> {
        self.number(records::CLUSTER_ID).filter(|_| self.records.contains_key(records::BOOTSTRAPPED))
    }

    /// Whether the log belongs to a member of a replicated placement driver.
    pub fn is_member(&self) -> bool {
        self.records.contains_key(records::APPLIED)
    }

    /// The records that must accompany the data into a new cluster: keyspaces, GC safe points, and a timestamp window
    /// later than `newest_ms`, the physical part of the newest timestamp in the data.
    pub fn portable_records(&self, newest_ms: u64) -> Batch {
        let window = self.number(records::TSO_WINDOW).unwrap_or(0).max(newest_ms.saturating_add(1));
        let mut batch = vec![(records::TSO_WINDOW.to_owned(), Some(records::encode_u64(window)))];
        let portable = self.records.iter().filter(|(name, _)| {
            name.starts_with(records::KEYSPACE_PREFIX)
                || [records::GC_SAFE_POINT, records::TXN_SAFE_POINT].contains(&name.as_str())
        });
        batch.extend(portable.map(|(name, value)| (name.clone(), Some(value.clone()))));
        batch
    }

    /// All records.
    #[doc(hidden)]
    pub fn into_records(self) -> BTreeMap<String, Vec<u8>> {
        self.records
    }

    fn number(&self, name: &str) -> Option<u64> {
        records::decode_u64(name, self.records.get(name)?).ok()
    }
}
