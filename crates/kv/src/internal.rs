//! Items that only other Tidewater crates use. They are not part of the stable API.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_proto::internal::{LoadReport, StoreReport};
use tidewater_proto::{PdService, StoreConnector};
use tidewater_types::internal::Shortcuts;

pub use crate::ballast::{release_ballast_if_needed, watch_with_ballast};
pub use crate::cache_sizes::CacheSizes;
pub use crate::cpu::CpuGauge;
pub use crate::engine::Simulated;
pub use crate::engine::journal::{Database, JournalDevice, JournalWriter, Lap, Recovered, Salt, Synced};
pub use crate::generation::accept_directory;
pub use crate::meta::collected_safe_point;
use crate::{Engine, Node, NodeConfig, NodeError};

/// Forced recovery after the loss of a majority of stores.
pub mod forced {
    pub use crate::forced::{
        ForcedError, KeyRange, Loss, NewRegion, Plan, ReplicaReport, StoreReport, Survivor, apply,
        check_unchanged, copy_logged_writes, pending_plan, plan, survey,
    };
}

/// The node's own records in a directory that has not been opened for writing.
#[cfg(feature = "rocksdb")]
pub fn stored_metadata(engine: &crate::VerifiedEngine) -> Result<&dyn Engine, crate::EngineError> {
    Ok(engine.metadata()?)
}

/// Like [`Node::open_in_cluster`] with `peers`, and like [`Node::open`] without. The engine has its own shortcuts.
pub fn open_node(
    config: NodeConfig,
    engine: Arc<dyn Engine>,
    pd: Arc<dyn PdService>,
    peers: Option<Arc<dyn StoreConnector>>,
    shortcuts: Shortcuts,
) -> BoxFuture<'static, Result<Arc<Node>, NodeError>> {
    Node::open_with(config, engine, pd, peers, shortcuts)
}

/// Makes the store's garbage collection disregard the pins of branches: a fault for simulations.
pub fn ignore_pins(node: &Node) {
    node.collector.pins.is_blind.store(true, std::sync::atomic::Ordering::Relaxed);
}

/// Lets another part of the process add to each load report that the store sends to PD.
pub fn add_load_source(node: &Node, source: impl FnMut(&mut LoadReport) + Send + 'static) {
    node.load_sources().add(Box::new(source));
}

/// Lets another part of the process add to the store's responses to PD's surveys.
pub fn add_survey_source(node: &Node, source: impl Fn(&mut StoreReport) + Send + 'static) {
    node.load_sources().add_to_surveys(Box::new(source));
}

/// Like [`VerifiedEngine::open`](crate::VerifiedEngine::open), with a choice of shortcuts.
#[cfg(feature = "rocksdb")]
pub fn open_engine(
    engine: crate::VerifiedEngine,
    config: &crate::RocksConfig,
    shortcuts: Shortcuts,
) -> Result<crate::RocksEngine, crate::EngineError> {
    engine.open_with(config, shortcuts)
}

/// Copies a closed database into a new directory. Each of the two is encrypted if its directory is.
#[cfg(feature = "rocksdb")]
pub fn copy_engine(
    engine: &crate::VerifiedEngine,
    target: &std::path::Path,
) -> Result<(), crate::EngineError> {
    engine.copy_to(target)
}
