//! A copy of a new database, from which others begin without creating their system tables again.

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_txn::{TxnClient, TxnError, TxnOptions};
use tidewater_types::SqlError;

use crate::Database;

/// The keys and values of a database at one timestamp. Opening a database from it is like restoring a backup.
#[derive(Debug)]
pub struct Template {
    pairs: Vec<(Key, Bytes)>,
}

impl Template {
    /// Copies a database into memory. It must be small, and no schema change may be running.
    pub async fn capture(database: &Database) -> Result<Self, SqlError> {
        let read = async {
            let mut txn = database.client().begin(TxnOptions::default()).await?;
            let pairs = txn.snapshot().scan(Key::default()..Key::default()).collect(usize::MAX).await?;
            txn.rollback().await.map(|()| Self { pairs })
        };
        read.await.map_err(|error| tidewater_statement::error::from_txn(&error))
    }

    /// Fills a store. One that already has data is left as it is.
    pub(crate) async fn apply(&self, client: &TxnClient) -> Result<(), TxnError> {
        let mut txn = client.begin(TxnOptions::default()).await?;
        if txn.snapshot().scan(Key::default()..Key::default()).next().await?.is_some() {
            return txn.rollback().await;
        }
        for (key, value) in &self.pairs {
            txn.put(key.clone(), value.clone())?;
        }
        txn.commit().await.map(drop)
    }
}
