//! Keeps a store from running on an older copy of its directory, or with a PD that runs on one.
//!
//! ```text
//! start:  report n ─► register ─► write n + 1 ─► report n + 1 ─► start Raft
//! later:  write n + 1, once PD has confirmed n ─► report it
//! ```
//!
//! A generation is durable before it is reported, so a crash never leaves the store behind PD's record. The check comes
//! before the write, so that repeated starts cannot make a copy catch up.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidewater_proto::internal::GenerationRequest;
use tidewater_proto::{PdError, PdService, metapb, pdpb};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::health::Health;
use crate::meta::{self, Generation};
use crate::{Durability, Engine, EngineError, NodeError, WriteBatch, WriteCost};

/// A copy of a running store that is younger than this may pass.
const INTERVAL_MAX: Duration = Duration::from_secs(2);
/// How long a store that stops waits for PD.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// More generations than a store passes in a century.
const RECOVERY_MARGIN: u64 = 1 << 32;

/// Owns the generation of a running store.
pub(crate) struct GenerationKeeper {
    engine: Arc<dyn Engine>,
    pd: Arc<dyn PdService>,
    /// For a PD that has forgotten the store in a forced recovery.
    registration: metapb::Store,
    generation: Arc<Mutex<Generation>>,
}

enum Verdict {
    Accepted,
    Unregistered,
    Refused(String),
}

/// Refuses an older copy before the store registers.
pub(crate) async fn check(engine: &dyn Engine, pd: &dyn PdService) -> Result<(), NodeError> {
    let Some(store_id) = meta::load_store_id(engine)? else { return Ok(()) };
    let mut generation = meta::load_generation(engine)?;
    admit(report(pd, store_id, &mut generation).await?)
}

fn admit(verdict: Verdict) -> Result<(), NodeError> {
    match verdict {
        Verdict::Refused(reason) => Err(PdError::InvalidValue { reason }.into()),
        Verdict::Accepted | Verdict::Unregistered => Ok(()),
    }
}

async fn report(pd: &dyn PdService, store_id: u64, generation: &mut Generation) -> Result<Verdict, PdError> {
    let Generation { current, confirmed } = *generation;
    let response =
        pd.note_generation(GenerationRequest { header: None, store_id, current, confirmed }).await?;
    let recorded = response.recorded;
    if recorded > current {
        return Ok(Verdict::Refused(format!(
            "the data directory of store {store_id} is an older copy: it has generation {current}, but PD has seen \
             generation {recorded}. It could erase acknowledged commits. Restore the current directory, or run \
             `tidewater ctl store {store_id} destroyed` and join again with an empty directory. If the other \
             replicas are lost too, see `tidewater recover --help`"
        )));
    }
    if response.is_pd_behind {
        return Ok(Verdict::Refused(format!(
            "PD has lost changes, so it runs on an older copy of its data: it had recorded generation {confirmed} of \
             store {store_id}, but now has generation {recorded}. This store may hold commits that the others lack. \
             Keep its directory, stop the cluster, and see `tidewater recover --help`"
        )));
    }
    if recorded == current {
        generation.confirmed = current;
    }
    Ok(if response.is_store_unknown { Verdict::Unregistered } else { Verdict::Accepted })
}

/// Makes PD accept a directory that an operator has chosen as the survivor, even if it is an older copy.
pub fn accept_directory(engine: &dyn Engine) -> Result<(), EngineError> {
    let current = meta::load_generation(engine)?.current.saturating_add(RECOVERY_MARGIN);
    write(engine, Generation { current, confirmed: 0 })
}

fn write(engine: &dyn Engine, generation: Generation) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    meta::put_generation(&mut batch, generation);
    engine.write(batch, Durability::Sync)
}

impl GenerationKeeper {
    /// Begins a new generation of a store that has passed [`check`] and is registered.
    pub(crate) async fn start(
        engine: Arc<dyn Engine>,
        pd: Arc<dyn PdService>,
        registration: metapb::Store,
    ) -> Result<Arc<Self>, NodeError> {
        let generation = Arc::new(Mutex::new(meta::load_generation(&*engine)?));
        let keeper = Self { engine, pd, registration, generation };
        let mut generation = keeper.advance(keeper.generation.clone().lock_owned().await).await?;
        admit(report(&*keeper.pd, keeper.registration.id, &mut generation).await?)?;
        Ok(Arc::new(keeper))
    }

    /// Outdates the copies that were taken while the store ran.
    pub(crate) async fn close(&self, health: &Health) {
        if let Ok(Err(error)) = tokio::time::timeout(CLOSE_TIMEOUT, self.step(health)).await {
            tracing::debug!(%error, "failed to report the last generation of the store");
        }
    }

    async fn step(&self, health: &Health) -> Result<(), NodeError> {
        let mut generation = self.generation.clone().lock_owned().await;
        if health.failure_reason().is_some() {
            return Ok(());
        }
        if generation.confirmed == generation.current && !health.is_exhausted() {
            generation = self.advance(generation).await?;
        }
        match report(&*self.pd, self.registration.id, &mut generation).await? {
            Verdict::Accepted => {}
            Verdict::Unregistered => {
                let store = Some(self.registration.clone());
                self.pd.put_store(pdpb::PutStoreRequest { store, ..Default::default() }).await?;
            }
            Verdict::Refused(reason) => health.note_failure(reason),
        }
        Ok(())
    }

    /// The guard travels with the write, so that writes stay in order even if the caller gives up.
    async fn advance(
        &self,
        mut generation: OwnedMutexGuard<Generation>,
    ) -> Result<OwnedMutexGuard<Generation>, EngineError> {
        let engine = self.engine.clone();
        let work = move || -> Result<_, EngineError> {
            let next = Generation { current: generation.current.saturating_add(1), ..*generation };
            debug_assert!(next.confirmed < next.current, "PD has confirmed a generation that is not durable");
            write(&*engine, next)?;
            *generation = next;
            Ok(generation)
        };
        if self.engine.write_cost() == WriteCost::Memory {
            return work();
        }
        tokio::task::spawn_blocking(work).await.map_err(|error| EngineError::Failed {
            operation: "record the store's generation",
            reason: error.to_string(),
        })?
    }
}

/// Raises the generation at intervals until the node is gone.
pub(crate) async fn keep(keeper: Weak<GenerationKeeper>, health: Arc<Health>, heartbeat_interval: Duration) {
    loop {
        tokio::time::sleep(heartbeat_interval.min(INTERVAL_MAX)).await;
        let Some(keeper) = keeper.upgrade() else { return };
        // The heartbeats report it if PD is unreachable.
        if let Err(error) = keeper.step(&health).await {
            tracing::debug!(%error, "failed to report the generation of the store");
        }
    }
}
