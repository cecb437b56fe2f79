//! The records of the channels, as JSON among the metadata keys. SQL cannot read them, which protects the password.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidewater_backup::internal::REPLICA_CHANNELS as CHANNELS;
use tidewater_codec::{Key, meta_key};
use tidewater_statement::error::from_txn;
use tidewater_txn::{Transaction, TxnClient, TxnKind, TxnOptions};
use tidewater_types::SqlError;

use crate::config::Config;
use crate::failure::fatal;
use crate::progress::Progress;

pub(crate) const CHANNELS_MAX: usize = 64;
pub(crate) const WORKERS_MAX: u8 = 16;
/// The first byte of every record.
const FORMAT_VERSION: u8 = 1;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Channel {
    pub(crate) name: String,
    pub(crate) config: Config,
    pub(crate) state: State,
    /// The cluster in which the channel was last started. A restored copy has another ID.
    #[serde(default)]
    pub(crate) cluster_id: u64,
    /// Identifies the replica to its source unless `server_id` is set.
    pub(crate) replica_id: u32,
    /// The values of `gtid_purged` and `gtid_slave_pos` that the channel has last taken into account.
    pub(crate) declared_gtids: String,
    pub(crate) source_error: Option<LastError>,
    pub(crate) apply_error: Option<LastError>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    #[default]
    Stopped,
    Running,
    /// The run has yet to confirm that it has ended.
    Stopping,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LastError {
    pub(crate) code: u16,
    pub(crate) message: String,
    pub(crate) at_micros: i64,
}

/// The locked records of one channel. Dropping this changes nothing.
pub(crate) struct Locked {
    txn: Transaction,
    pub(crate) channel: Channel,
    pub(crate) progress: Progress,
}

impl Locked {
    /// Waits for the commits in progress. A channel that does not exist has the default settings.
    pub(crate) async fn open(client: &TxnClient, name: &str) -> Result<Self, SqlError> {
        let mut txn = begin(client, TxnKind::Pessimistic).await?;
        let channel = get_for_update(&mut txn, &channel_key(name)).await?;
        let channel = channel.unwrap_or_else(|| Channel { name: name.to_owned(), ..Channel::default() });
        let mut records = Vec::new();
        for worker in 0..WORKERS_MAX {
            records.extend(get_for_update::<Progress>(&mut txn, &progress_key(name, worker)).await?);
        }
        Ok(Self { txn, channel, progress: latest(records) })
    }

    /// Lets the channel run in a cluster. A copy gets its own identity, or the source would disconnect the original.
    pub(crate) fn bind(&mut self, cluster_id: u64) {
        if std::mem::replace(&mut self.channel.cluster_id, cluster_id) != cluster_id {
            self.channel.replica_id =
                (self.txn.start_ts().into_inner() % u64::from(u32::MAX >> 1)) as u32 | (1 << 31);
        }
    }

    /// Stores the progress under a new epoch, so that no earlier run can commit after this.
    pub(crate) fn fence(&mut self) -> Result<(), SqlError> {
        self.progress.epoch = self.txn.start_ts().into_inner();
        (0..WORKERS_MAX).try_for_each(|worker| {
            put(&mut self.txn, progress_key(&self.channel.name, worker), &self.progress)
        })
    }

    pub(crate) async fn commit(&mut self) -> Result<(), SqlError> {
        put(&mut self.txn, channel_key(&self.channel.name), &self.channel)?;
        commit(&mut self.txn).await
    }

    /// Deletes the channel, except for its progress.
    pub(crate) async fn delete(&mut self) -> Result<(), SqlError> {
        for key in [channel_key(&self.channel.name), activity_key(&self.channel.name)] {
            self.txn.delete(key).map_err(|error| from_txn(&error))?;
        }
        commit(&mut self.txn).await
    }
}

impl Channel {
    pub(crate) fn has_source(&self) -> bool {
        !self.config.source.host.is_empty()
    }
}

pub(crate) async fn cluster_id(client: &TxnClient) -> Result<u64, SqlError> {
    client.cluster_id().await.map_err(|error| from_txn(&error))
}

pub(crate) async fn channels(client: &TxnClient) -> Result<Vec<Channel>, SqlError> {
    scan(client, CHANNELS).await
}

pub(crate) async fn progress(client: &TxnClient, channel: &str) -> Result<Progress, SqlError> {
    Ok(latest(scan(client, &progress_hash(channel)).await?))
}

pub(crate) fn progress_key(channel: &str, worker: u8) -> Key {
    meta_key::hash_key(&progress_hash(channel), &[worker])
}

pub(crate) fn activity_key(channel: &str) -> Key {
    meta_key::hash_key(b"ReplicaActivity", channel.as_bytes())
}

pub(crate) async fn begin(client: &TxnClient, kind: TxnKind) -> Result<Transaction, SqlError> {
    client.begin(TxnOptions { kind, ..TxnOptions::default() }).await.map_err(|error| from_txn(&error))
}

pub(crate) async fn commit(txn: &mut Transaction) -> Result<(), SqlError> {
    txn.commit().await.map(drop).map_err(|error| from_txn(&error))
}

pub(crate) async fn get<T: DeserializeOwned>(txn: &Transaction, key: &Key) -> Result<Option<T>, SqlError> {
    txn.get(key).await.map_err(|error| from_txn(&error))?.as_deref().map(decode).transpose()
}

pub(crate) fn put(txn: &mut Transaction, key: Key, record: &impl Serialize) -> Result<(), SqlError> {
    txn.put(key, encode(record)?).map_err(|error| from_txn(&error))
}

pub(crate) fn encode(record: &impl Serialize) -> Result<Vec<u8>, SqlError> {
    let mut value = vec![FORMAT_VERSION];
    serde_json::to_writer(&mut value, record).map_err(fatal)?;
    Ok(value)
}

async fn get_for_update<T: DeserializeOwned>(
    txn: &mut Transaction,
    key: &Key,
) -> Result<Option<T>, SqlError> {
    Box::pin(txn.get_for_update(key))
        .await
        .map_err(|error| from_txn(&error))?
        .as_deref()
        .map(decode)
        .transpose()
}

pub(crate) async fn scan<T: DeserializeOwned>(client: &TxnClient, hash: &[u8]) -> Result<Vec<T>, SqlError> {
    let (txn, prefix) = (begin(client, TxnKind::Optimistic).await?, meta_key::hash_prefix(hash));
    let pairs = txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await;
    pairs.map_err(|error| from_txn(&error))?.iter().map(|(_, value)| decode(value)).collect()
}

fn channel_key(channel: &str) -> Key {
    meta_key::hash_key(CHANNELS, channel.as_bytes())
}

fn progress_hash(channel: &str) -> Vec<u8> {
    format!("ReplicaProgress:{channel}").into_bytes()
}

fn latest(records: Vec<Progress>) -> Progress {
    records.into_iter().max_by_key(|progress| progress.sequence).unwrap_or_default()
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, SqlError> {
    let record = value.strip_prefix(&[FORMAT_VERSION]).and_then(|json| serde_json::from_slice(json).ok());
    record.ok_or_else(|| fatal("a replication record is damaged or was written by a newer release"))
}
