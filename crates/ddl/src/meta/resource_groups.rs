//! The records of resource control. `tidewater-groups` defines their contents.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tidewater_codec::{TimeStamp, meta_key};

use super::{Meta, job_key};
use crate::error::DdlError;

/// Under the empty field: all groups and watches.
const GROUPS: &[u8] = b"SqlResourceGroups";
/// The time and content of each node's last report, by node number.
const DEMAND: &[u8] = b"SqlResourceDemand";

impl Meta<'_> {
    /// Reads the record of the resource groups.
    pub async fn resource_groups<T: DeserializeOwned>(&mut self) -> Result<Option<T>, DdlError> {
        self.get_json(&meta_key::hash_key(GROUPS, b"")).await
    }

    /// Replaces the record of the resource groups.
    pub fn put_resource_groups(&mut self, groups: &impl Serialize) -> Result<(), DdlError> {
        self.put_json(meta_key::hash_key(GROUPS, b""), groups)
    }

    /// Stores a node's report, and returns those that other nodes have stored within `lifetime`.
    pub async fn exchange_resource_demand<T: Serialize + DeserializeOwned>(
        &mut self,
        node_number: u16,
        report: T,
        lifetime: Duration,
    ) -> Result<Vec<T>, DdlError> {
        let (own, now_ms) =
            (i64::from(node_number), TimeStamp::new(self.txn.start_ts().into_inner()).physical_ms());
        let mut reports = self.by_id::<(u64, T)>(DEMAND).await?;
        reports.retain(|(node, (ms, _))| {
            *node != own && Duration::from_millis(now_ms.saturating_sub(*ms)) < lifetime
        });
        self.put_json(job_key(DEMAND, own), &(now_ms, report))?;
        Ok(reports.into_iter().map(|(_, (_, report))| report).collect())
    }
}
