//! Raises the store's format once the cluster version is 0.2, so that release 0.1.1 refuses the data.
//!
//! The Raft log starts to use its journal at the same time, and the engine to partition its table files.
//!
//! PD refuses such a release from the moment of the change, so the format may follow a heartbeat interval later.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidewater_proto::PdService;
use tidewater_proto::internal::{ClusterVersion, VersionRequest};
use tidewater_raft::LogDevice;
use tidewater_types::internal::{Shortcut, Shortcuts};

use super::{Node, NodeError};
use crate::apply::ApplyStream;
use crate::{Durability, Engine, EngineError, NodeConfig, WriteBatch, meta};

/// Brings the format of a store that is being opened in line with the cluster version.
pub(super) async fn adopt(
    engine: &dyn Engine,
    stream: &ApplyStream,
    pd: &dyn PdService,
    log: Option<&dyn LogDevice>,
) -> Result<(), NodeError> {
    if meta::is_finalized(engine)? || is_finalized(pd).await? {
        raise_format(engine, stream, log)?;
    }
    Ok(())
}

/// Does the same at intervals until the node is gone. It continues after the change, because a write that was already
/// under way can put an older format back.
pub(super) async fn follow(node: Weak<Node>, pd: Arc<dyn PdService>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let stored = node.upgrade().map(|node| meta::is_finalized(&*node.scheduler.engine));
        let Some(stored) = stored else { return };
        // The heartbeats report it if PD is unreachable.
        if matches!(stored, Ok(true)) || !matches!(is_finalized(&*pd).await, Ok(true)) {
            continue;
        }
        let Some(node) = node.upgrade() else { return };
        let log = log_to_journal(&node.config, node.shortcuts);
        if let Err(error) = raise_format(&*node.scheduler.engine, &node.scheduler.stream, log) {
            tracing::warn!(%error, "failed to raise the store format");
        }
    }
}

/// The Raft log, unless its journal is switched off.
pub(super) fn log_to_journal(config: &NodeConfig, shortcuts: Shortcuts) -> Option<&dyn LogDevice> {
    config.raft.as_ref().filter(|_| shortcuts.has(Shortcut::Journal)).map(|raft| &*raft.device)
}

async fn is_finalized(pd: &dyn PdService) -> Result<bool, NodeError> {
    let response = pd.cluster_version(VersionRequest::default()).await?;
    Ok(response.active_version() >= ClusterVersion::V0_2)
}

fn raise_format(
    engine: &dyn Engine,
    stream: &ApplyStream,
    log: Option<&dyn LogDevice>,
) -> Result<(), EngineError> {
    if !meta::is_finalized(engine)? {
        let mut batch = WriteBatch::new();
        meta::put_format(&mut batch, meta::FINALIZED_FORMAT_VERSION);
        engine.write(batch, Durability::Sync)?;
    }
    stream.keep_format();
    engine.use_finalized_format();
    if let Some(log) = log {
        log.enable_journal();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row_cache::RowCache;
    use crate::{Cf, MemoryEngine};

    #[test]
    fn large_values_and_columnar_replicas_do_not_lower_a_finalized_format() {
        let (engine, stream) = (MemoryEngine::new(), ApplyStream::new(RowCache::new(0)));
        let write = || {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Default, b"z123456789".to_vec(), b"piece".to_vec());
            meta::change_format(&engine, &mut batch, meta::COLUMNAR_FORMAT_VERSION).unwrap();
            stream.note_format(&mut batch);
            engine.write(batch, Durability::Sync).unwrap();
            engine.get(Cf::Default, b"\x01format").unwrap().unwrap().last().copied()
        };
        assert_eq!(write(), Some(4));
        raise_format(&engine, &stream, None).unwrap();
        assert_eq!(write(), Some(5));
        meta::check_format(&engine).unwrap();
    }
}
