//! Locks of LOCK TABLES that hold on all SQL nodes: a record in the store for each.
//!
//! Every node queues the records in the order of their ids, which is that of their commits, so no two nodes let two
//! requests wait for each other. A node *confirms* a lock when none of its transactions writes the tables any more. The
//! lock is held once all live nodes have done so, and counts as long as its own node is there.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::error::DdlError;
use crate::lease_recovery::evict_if_gone;
use crate::worker::Ddl;

/// The locks that one connection has or waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableLock {
    node: i64,
    /// The connection's id.
    pub connection: u64,
    /// What it locks.
    pub tables: Vec<LockedTable>,
    confirmed_by: BTreeSet<i64>,
}

/// One table of a [`TableLock`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockedTable {
    /// The name of its database.
    pub database: String,
    /// Its name.
    pub table: String,
    /// Whether readers are kept out, too.
    pub is_write: bool,
}

impl Ddl {
    /// Asks all nodes for locks. Gives the request's id.
    pub async fn request_table_lock(
        &self,
        connection: u64,
        tables: Vec<LockedTable>,
    ) -> Result<i64, DdlError> {
        let lock = TableLock { node: self.node(), connection, tables, confirmed_by: BTreeSet::new() };
        self.with_meta(move |meta| {
            let lock = lock.clone();
            Box::pin(async move {
                let id = meta.news().await?.1.table_locks as i64;
                meta.bump_notice(|notices| notices.table_locks += 1).await?;
                meta.put_table_lock(id, Some(&lock))?;
                Ok(id)
            })
        })
        .await
    }

    /// All requests with their ids, the oldest first. Those of nodes that are gone are removed.
    pub fn table_locks(&self) -> BoxFuture<'_, Result<Vec<(i64, TableLock)>, DdlError>> {
        Box::pin(async move {
            let own = self.node();
            self.with_meta(move |meta| {
                Box::pin(async move {
                    let mut live = Vec::new();
                    for (id, lock) in meta.table_locks().await? {
                        match lock.node != own && evict_if_gone(meta, lock.node).await? {
                            true => meta.put_table_lock(id, None)?,
                            false => live.push((id, lock)),
                        }
                    }
                    Ok(live)
                })
            })
            .await
        })
    }

    /// Says that this node keeps its other clients away from the tables of a request.
    pub async fn confirm_table_lock(&self, id: i64) -> Result<(), DdlError> {
        let node = self.node();
        self.with_meta(move |meta| {
            Box::pin(async move {
                let Some(mut lock) = meta.table_lock(id).await? else { return Ok(()) };
                lock.confirmed_by.insert(node);
                meta.put_table_lock(id, Some(&lock))
            })
        })
        .await
    }

    /// Whether all live nodes have confirmed a request.
    ///
    /// # Errors
    /// The request is gone, because this node was out of touch.
    pub async fn is_table_lock_held(&self, id: i64) -> Result<bool, DdlError> {
        let own = self.node();
        self.with_meta(move |meta| {
            Box::pin(async move {
                let lock = meta.table_lock(id).await?.ok_or(DdlError::OutOfDate)?;
                if !lock.confirmed_by.contains(&own) {
                    return Ok(false);
                }
                // A node that comes later finds the request before it lets clients in.
                for (node, _) in meta.nodes().await? {
                    if !lock.confirmed_by.contains(&node) && !evict_if_gone(meta, node).await? {
                        return Ok(false);
                    }
                }
                Ok(true)
            })
        })
        .await
    }

    /// Ends a request, held or not.
    pub async fn release_table_lock(&self, id: i64) -> Result<(), DdlError> {
        self.with_meta(move |meta| {
            Box::pin(async move {
                meta.put_table_lock(id, None)?;
                meta.bump_notice(|notices| notices.table_locks += 1).await
            })
        })
        .await
    }
}

/// Adds tables to a lock of this node that is held. The other nodes have to confirm it again.
pub fn extend_table_lock(
    ddl: &Ddl,
    id: i64,
    tables: Vec<LockedTable>,
) -> BoxFuture<'_, Result<(), DdlError>> {
    Box::pin(async move {
        let own = ddl.node();
        ddl.with_meta(move |meta| {
            let tables = tables.clone();
            Box::pin(async move {
                let mut lock = meta.table_lock(id).await?.ok_or(DdlError::OutOfDate)?;
                lock.tables.extend(tables);
                lock.confirmed_by.retain(|node| *node == own);
                meta.put_table_lock(id, Some(&lock))?;
                meta.bump_notice(|notices| notices.table_locks += 1).await
            })
        })
        .await
    })
}

impl TableLock {
    /// Whether the lock may have been granted without the confirmation of a node whose lease had expired.
    pub fn may_have_bypassed(&self, node: i64) -> bool {
        self.confirmed_by.contains(&self.node) && !self.confirmed_by.contains(&node)
    }

    /// Whether a connection of the node with this id has asked for it.
    pub fn is_of(&self, node: i64) -> bool {
        self.node == node
    }
}
