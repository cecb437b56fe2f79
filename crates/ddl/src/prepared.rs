//! The metadata locks of prepared XA transactions, which outlive their sessions and nodes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidewater_codec::{StartTs, TableId};
use tidewater_txn::{PreparedTransaction, TxnClient};

use crate::error::DdlError;

/// What is stored with a prepared XA transaction. The session keeps its own metadata locks until this is durable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct XaNote {
    /// The `formatID` of its identifier.
    pub format_id: i64,
    /// The tables in which it has written or locked rows. DDL on them waits until it ends.
    pub tables: BTreeSet<TableId>,
}

impl XaNote {
    /// Returns the note of a transaction, or `None` if it was not prepared through SQL.
    pub fn of(prepared: &PreparedTransaction) -> Option<Self> {
        serde_json::from_slice(&prepared.note).ok()
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers can be serialized")
    }
}

/// The prepared transactions that a lock request waits for: those that exist when all nodes have granted it.
#[derive(Default)]
pub(crate) struct PreparedBlockers(Option<BTreeSet<StartTs>>);

impl PreparedBlockers {
    pub(crate) async fn have_ended(
        &mut self,
        client: &TxnClient,
        tables: &BTreeSet<TableId>,
    ) -> Result<bool, DdlError> {
        let mut current = on_tables(client, tables).await?;
        current.retain(|start| self.0.as_ref().is_none_or(|known| known.contains(start)));
        Ok(self.0.insert(current).is_empty())
    }
}

/// Returns the prepared transactions that use any of the tables.
pub(crate) async fn on_tables(
    client: &TxnClient,
    tables: &BTreeSet<TableId>,
) -> Result<BTreeSet<StartTs>, DdlError> {
    let mut all = client.prepared_transactions().await?;
    all.retain(|prepared| XaNote::of(prepared).is_some_and(|note| !note.tables.is_disjoint(tables)));
    Ok(all.iter().map(|prepared| prepared.start).collect())
}
