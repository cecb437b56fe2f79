//! Named locks (`GET_LOCK()`) that hold on all SQL nodes: a record in the store for each lock that is held.
//!
//! A record is valid while its node has a lease; `lease_recovery` describes how a node learns that it has lost one.
//!
//! Connections that wait for a lock while holding another are listed under a single key. Concurrent additions therefore
//! conflict, and exactly one of them finds the cycle of a deadlock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::DdlError;
use crate::lease_recovery::evict_if_gone;
use crate::members::is_gone;
use crate::worker::Ddl;

/// Who holds a named lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NamedLock {
    node: i64,
    connection: u64,
}

/// For each waiting connection, its node and the name it waits for.
pub(crate) type NamedLockWaits = BTreeMap<u64, (i64, String)>;

impl Ddl {
    /// Takes a named lock for a connection of this node, unless one of another node has it.
    pub async fn take_named_lock(&self, name: &str, connection: u64) -> Result<bool, DdlError> {
        self.take_named_locks(vec![name.to_owned()], connection).await
    }

    /// Takes all of the locks or none.
    pub(crate) async fn take_named_locks(
        &self,
        names: Vec<String>,
        connection: u64,
    ) -> Result<bool, DdlError> {
        let node = self.node();
        self.with_meta(move |meta| {
            let names = names.clone();
            Box::pin(async move {
                for name in &names {
                    if let Some(held) = meta.named_lock(name).await?
                        && held.node != node
                        && !evict_if_gone(meta, held.node).await?
                    {
                        return Ok(false);
                    }
                }
                for name in &names {
                    meta.put_named_lock(name, Some(&NamedLock { node, connection }))?;
                }
                Ok(true)
            })
        })
        .await
    }

    /// Gives back those of the named locks that the connection has.
    pub async fn release_named_locks(&self, names: &[String], connection: u64) -> Result<(), DdlError> {
        let (node, names) = (self.node(), names.to_vec());
        self.with_meta(move |meta| {
            let names = names.clone();
            Box::pin(async move {
                for name in &names {
                    let held = meta.named_lock(name).await?;
                    // Deleting an absent record makes a delayed commit of its acquisition conflict.
                    if held.is_none_or(|held| held.node == node && held.connection == connection) {
                        meta.put_named_lock(name, None)?;
                    }
                }
                Ok(())
            })
        })
        .await
    }

    /// Returns those of the given locks, each a name and a connection of this node, that the store no longer records.
    pub async fn lost_named_locks(
        &self,
        mut held: Vec<(String, u64)>,
    ) -> Result<Vec<(String, u64)>, DdlError> {
        let names: Vec<String> = held.iter().map(|(name, _)| name.clone()).collect();
        let stored = self.with_meta(move |meta| Box::pin(meta.named_locks(names.clone()))).await?;
        held.retain(|(name, connection)| {
            stored.get(name).is_none_or(|lock| (lock.node, lock.connection) != (self.node(), *connection))
        });
        Ok(held)
    }

    /// Records that a connection of this node waits for a lock. Returns `false` instead if that would be a deadlock.
    pub async fn begin_named_lock_wait(&self, name: &str, connection: u64) -> Result<bool, DdlError> {
        let (node, name) = (self.node(), name.to_owned());
        self.with_meta(move |meta| {
            let name = name.clone();
            Box::pin(async move {
                let mut waits = NamedLockWaits::new();
                for (waiter, wait) in meta.named_lock_waits().await? {
                    if !is_gone(meta, Some(wait.0)).await? {
                        waits.insert(waiter, wait);
                    }
                }
                let mut awaited = &name;
                for _ in 0..waits.len() {
                    let holder = meta.named_lock(awaited).await?;
                    let Some((_, next)) = holder.and_then(|holder| waits.get(&holder.connection)) else {
                        break;
                    };
                    if meta.named_lock(next).await?.is_some_and(|holder| holder.connection == connection) {
                        return Ok(false);
                    }
                    awaited = next;
                }
                waits.insert(connection, (node, name));
                meta.put_named_lock_waits(&waits)?;
                Ok(true)
            })
        })
        .await
    }

    /// Removes the record of [`begin_named_lock_wait`](Self::begin_named_lock_wait), if there is one.
    pub async fn end_named_lock_wait(&self, name: &str, connection: u64) -> Result<(), DdlError> {
        let wait = (self.node(), name.to_owned());
        self.with_meta(move |meta| {
            let wait = wait.clone();
            Box::pin(async move {
                let mut waits = meta.named_lock_waits().await?;
                // As in a release, the write also stops a delayed commit.
                if waits.remove(&connection).is_none_or(|stored| stored == wait) {
                    meta.put_named_lock_waits(&waits)
                } else {
                    Ok(())
                }
            })
        })
        .await
    }

    /// The connection that has a named lock, on any node.
    pub async fn named_lock_holder(&self, name: &str) -> Result<Option<u64>, DdlError> {
        let name = name.to_owned();
        self.with_meta(move |meta| {
            let name = name.clone();
            Box::pin(async move {
                let Some(held) = meta.named_lock(&name).await? else { return Ok(None) };
                let is_gone = is_gone(meta, Some(held.node)).await?;
                Ok((!is_gone).then_some(held.connection))
            })
        })
        .await
    }
}
