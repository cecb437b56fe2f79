//! XA transactions that the source has prepared but not finished.
//!
//! Their row events are stored with the position of `XA PREPARE`, and applied with that of `XA COMMIT`. The source
//! keeps the rows locked in between, so no other transaction in the log depends on them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidewater_binlog_client::RowsEvent;
use tidewater_codec::meta_key;
use tidewater_statement::error::from_txn;
use tidewater_txn::{Transaction, TxnClient};
use tidewater_types::SqlError;

use crate::store;

/// The most memory for all prepared transactions of a channel, as in [`crate::progress::Unit::cost`].
pub(crate) const PREPARED_COST_MAX: usize = 128 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Prepared {
    /// As the source writes it in statements.
    pub(crate) xid: String,
    pub(crate) rows: Vec<RowsEvent>,
    pub(crate) row_count: u64,
    pub(crate) cost: usize,
}

/// A change to the stored transactions.
#[derive(Debug)]
pub(crate) enum XaStep {
    Prepare(Prepared),
    Finish(String),
}

impl XaStep {
    pub(crate) fn write(&self, txn: &mut Transaction, channel: &str) -> Result<(), SqlError> {
        let key = |xid: &str| meta_key::hash_key(&hash(channel), xid.as_bytes());
        match self {
            Self::Prepare(prepared) => store::put(txn, key(&prepared.xid), prepared),
            Self::Finish(xid) => txn.delete(key(xid)).map_err(|error| from_txn(&error)),
        }
    }
}

/// Returns the stored transactions by their XID.
pub(crate) async fn load(client: &TxnClient, channel: &str) -> Result<BTreeMap<String, Prepared>, SqlError> {
    let all: Vec<Prepared> = store::scan(client, &hash(channel)).await?;
    Ok(all.into_iter().map(|prepared| (prepared.xid.clone(), prepared)).collect())
}

fn hash(channel: &str) -> Vec<u8> {
    format!("ReplicaPrepared:{channel}").into_bytes()
}
