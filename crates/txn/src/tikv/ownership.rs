//! Keeps Tidewater and TiDB from using the same keys. Both store their schema under `m` and their rows under `t`, in
//! formats that are similar enough to be misread.
//!
//! TiDB reads `DDLTableVersion` before its first write, and stops if the value is not a number. Tidewater stores a
//! sentence there, which TiDB then prints. Both write the key in a transaction, so only one of them can be first.

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, meta_key};
use tidewater_proto::keyspacepb::KeyspaceState;

use super::{ClusterError, Feature, Unsupported};
use crate::internal::new_client_for;
use crate::{Keyspace, Snapshot, TxnClient, TxnConfig, TxnError, TxnKind, TxnOptions};

/// This is a stored format: a different text would make existing data look like TiDB's.
const MARK: &[u8] = b"this data belongs to Tidewater; TiDB must not use it";
/// TiDB passed this version of its system tables in 2018. Tidewater's versions are far below it.
const TIDB_BOOTSTRAP_VERSION_MIN: i64 = 20;
/// The first bytes of the keys of metadata and of tables.
const SQL_PREFIXES: [u8; 2] = *b"mt";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contents {
    Marked,
    /// Tidewater's data, restored from a backup of Tidewater stores.
    Unmarked,
    Empty,
    Tidb,
    Other,
}

fn mark_key() -> Key {
    meta_key::string_key(b"DDLTableVersion")
}

fn sql_ranges() -> [Range<Key>; 2] {
    SQL_PREFIXES.map(|prefix| Key::new([prefix])..Key::new([prefix + 1]))
}

/// Returns the ranges that a backup of everything covers. On TiKV, the other keys belong to other applications.
pub fn owned_ranges(client: &TxnClient) -> Vec<Range<Key>> {
    if client.cluster.is_tikv() { sql_ranges().into() } else { vec![Key::default()..Key::default()] }
}

/// Fails if a key of a backup is outside [`owned_ranges`].
pub fn check_restored_key(client: &TxnClient, key: &[u8]) -> Result<(), Unsupported> {
    match key.first() {
        Some(first) if SQL_PREFIXES.contains(first) => Ok(()),
        _ => Feature::KeyValueRestore.require(client),
    }
}

/// Fails if the client's part of a TiKV cluster holds the data of TiDB or another application. It writes nothing.
pub fn check_owner(client: &TxnClient) -> BoxFuture<'_, Result<(), ClusterError>> {
    Box::pin(async move {
        if client.cluster.is_tikv() {
            is_marked(client, StartTs(client.current_timestamp().await?)).await?;
        }
        Ok(())
    })
}

/// Like [`check_owner`], and then marks the data so that TiDB refuses it.
pub fn take_ownership(client: &TxnClient) -> BoxFuture<'_, Result<(), ClusterError>> {
    Box::pin(async move {
        while client.cluster.is_tikv() {
            let mut txn =
                client.begin(TxnOptions { kind: TxnKind::Optimistic, ..Default::default() }).await?;
            if is_marked(client, txn.start_ts()).await? {
                break;
            }
            txn.put(mark_key(), MARK)?;
            match txn.commit().await {
                Ok(_) => break,
                Err(TxnError::WriteConflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    })
}

async fn is_marked(client: &TxnClient, ts: StartTs) -> Result<bool, ClusterError> {
    let keyspace = client.config().keyspace;
    let owner = match contents(&client.snapshot(ts)).await? {
        Contents::Marked => return Ok(true),
        Contents::Unmarked | Contents::Empty if keyspace.is_some() => return Ok(false),
        Contents::Unmarked | Contents::Empty => return check_keyspaces(client, ts).await.map(|()| false),
        Contents::Tidb => "TiDB",
        Contents::Other => "another application",
    };
    let place = keyspace.map_or("the cluster".to_owned(), |own| format!("keyspace {}", own.id()));
    Err(ClusterError::Occupied { place, owner })
}

/// A node outside all keyspaces advances the GC safe point for each of them, so none may belong to TiDB.
async fn check_keyspaces(client: &TxnClient, ts: StartTs) -> Result<(), ClusterError> {
    let cluster = &client.cluster;
    for keyspace in cluster.pd.keyspaces().await? {
        if keyspace.state() == KeyspaceState::Tombstone {
            continue;
        }
        let config = TxnConfig { keyspace: Keyspace::new(keyspace.id), ..cluster.config.clone() };
        let (pd, connector) = (Arc::clone(&cluster.pd), Arc::clone(cluster.stores.connector()));
        let inside = new_client_for(cluster.store_kind, pd, connector, config, cluster.shortcuts);
        match contents(&inside.snapshot(ts)).await.map_err(ClusterError::from) {
            Ok(Contents::Tidb) => {
                let place = format!("keyspace \"{}\" of the cluster", keyspace.name);
                return Err(ClusterError::Occupied { place, owner: "TiDB" });
            }
            Ok(_) => {}
            // PD lists a default keyspace even if the stores cannot have any.
            Err(ClusterError::ApiVersion) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn contents(snapshot: &Snapshot) -> Result<Contents, TxnError> {
    if let Some(mark) = snapshot.get(&mark_key()).await? {
        return Ok(if mark[..] == *MARK { Contents::Marked } else { Contents::Tidb });
    }
    if let Some(version) = snapshot.get(&meta_key::bootstrap()).await? {
        return Ok(match String::from_utf8_lossy(&version).parse::<i64>() {
            Ok(TIDB_BOOTSTRAP_VERSION_MIN..) => Contents::Tidb,
            Ok(_) => Contents::Unmarked,
            Err(_) => Contents::Other,
        });
    }
    for range in sql_ranges() {
        if snapshot.scan(range).key_only().next().await?.is_some() {
            return Ok(Contents::Other);
        }
    }
    Ok(Contents::Empty)
}
