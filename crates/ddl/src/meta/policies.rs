//! Placement policies in storage: one hash, by name.

use tidewater_catalog::{CiName, PlacementPolicy};
use tidewater_codec::{Key, meta_key};

use super::Meta;
use crate::error::DdlError;

const HASH: &[u8] = b"PlacementPolicies";

fn key(name: &CiName) -> Key {
    meta_key::hash_key(HASH, name.lower().as_bytes())
}

impl Meta<'_> {
    pub(crate) async fn policy(&mut self, name: &CiName) -> Result<Option<PlacementPolicy>, DdlError> {
        self.get_json(&key(name)).await
    }

    pub(crate) async fn policies(&mut self) -> Result<Vec<PlacementPolicy>, DdlError> {
        self.scan_json(meta_key::hash_prefix(HASH), |_| true).await
    }

    /// `None` removes the policy of the name.
    pub(crate) fn set_policy(
        &mut self,
        name: &CiName,
        policy: Option<&PlacementPolicy>,
    ) -> Result<(), DdlError> {
        match policy {
            Some(policy) => self.put_json(key(name), policy),
            None => Ok(self.txn.delete(key(name))?),
        }
    }
}
