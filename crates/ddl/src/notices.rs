//! Acknowledged [`Notices`]: a change of accounts or global variables waits until every live node has loaded it.
//!
//! A node writes its first acknowledgement before it first loads that state. A node without one is therefore not waited
//! for: either it will see the change when it starts, or it runs a version that never acknowledges.

use serde::{Deserialize, Serialize};
use tidewater_codec::{Key, meta_key};

use crate::error::DdlError;
use crate::lease_recovery::evict_if_gone;
use crate::meta::Notices;
use crate::signals::Topic;
use crate::worker::Ddl;

#[derive(Serialize, Deserialize)]
struct Acknowledgement {
    node: i64,
    loaded: Notices,
}

/// Node numbers are reused, so the number of these records is bounded.
fn key(node_number: u16) -> Key {
    meta_key::hash_key(b"SqlNoticesLoaded", &node_number.to_be_bytes())
}

impl Ddl {
    /// Records that this node has loaded the accounts and global variables up to these counters.
    pub async fn acknowledge(&self, loaded: Notices) -> Result<(), DdlError> {
        if !self.is_one_of_several() {
            return Ok(());
        }
        let (node, number) = (self.node(), self.number());
        self.with_meta(move |meta| {
            Box::pin(async move {
                meta.signal(Topic::Progress);
                meta.put_json(key(number), &Acknowledgement { node, loaded })
            })
        })
        .await
    }

    /// Waits until every other node has loaded the committed changes of accounts and global variables, or has lost its
    /// lease. The caller limits the wait.
    pub async fn wait_for_acknowledgements(&self) -> Result<(), DdlError> {
        if !self.is_one_of_several() {
            return Ok(());
        }
        let (_, committed) = self.with_meta(|meta| Box::pin(meta.news())).await?;
        let mut progress = self.signals.listen(Topic::Progress);
        // A notice that was committed by a SQL transaction has not been signaled yet.
        self.signals.broadcast(Topic::News.bit());
        while self.is_any_node_behind(committed).await? {
            progress.next().await;
        }
        Ok(())
    }

    /// A node that is behind and out of lease is evicted, so that it learns what it has missed before it continues.
    async fn is_any_node_behind(&self, committed: Notices) -> Result<bool, DdlError> {
        let own = self.node();
        self.with_meta(move |meta| {
            Box::pin(async move {
                for (id, record) in meta.nodes().await?.into_iter().filter(|(id, _)| *id != own) {
                    if let Some(Acknowledgement { node, loaded }) = meta.get_json(&key(record.number)).await?
                        && node == id
                        && (loaded.accounts < committed.accounts || loaded.variables < committed.variables)
                        && !evict_if_gone(meta, id).await?
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            })
        })
        .await
    }
}
