//! Opening a driver over what an earlier one has left.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tidewater_types::clock::WallClock;

use super::PlacementDriver;
use super::plans::Plans;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::id::IdAllocator;
use crate::key_values::KeySpace;
use crate::merge::Merges;
use crate::replica::Leadership;
use crate::schedule::Coordinator;
use crate::settings::Settings;
use crate::storage::{Batch, Storage, Store};
use crate::tso::Oracle;
use crate::{OpenError, PdConfig, records};

impl PlacementDriver {
    /// Opens the driver over what an earlier one left in `storage`, or founds a new cluster in an empty one.
    pub fn open(
        config: PdConfig,
        storage: Arc<dyn Storage>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Arc<Self>, OpenError> {
        let stored = storage.load()?;
        if stored.contains_key(records::APPLIED) {
            return Err(OpenError::Member);
        }
        let opening = Opening::prepare(&config, &stored, Store::Local(storage.clone()), clock)?;
        storage.write(opening.batch.clone())?;
        Ok(Arc::new(opening.finish(config)))
    }

    /// Opens the driver of the member that leads, over what its leadership has found.
    pub(crate) async fn lead(
        config: PdConfig,
        leadership: Arc<Leadership>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Arc<Self>, OpenError> {
        let stored = leadership.load().await?;
        let store = Store::Replicated(leadership);
        let opening = Opening::prepare(&config, &stored, store.clone(), clock)?;
        store.write(opening.batch.clone()).await?;
        let driver = opening.finish(config);
        driver.keys.watch_leases();
        Ok(Arc::new(driver))
    }
}

/// What a driver begins with.
struct Opening {
    cluster_id: u64,
    cluster: Cluster,
    oracle: Oracle,
    window: i64,
    ids: IdAllocator,
    clock: Arc<dyn WallClock>,
    store: Store,
    keys: Arc<KeySpace>,
    /// To be durable before the driver answers anybody.
    batch: Batch,
}

impl Opening {
    fn prepare(
        config: &PdConfig,
        stored: &BTreeMap<String, Vec<u8>>,
        store: Store,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, OpenError> {
        let (cluster, counters) = Cluster::load(stored)?;
        let oracle = Oracle::new(&config.tso, clock.clone(), store.clone(), counters.tso_window);
        let (window, mut batch) = oracle.first_window();
        // Zero means "no cluster" on the wire.
        let new_id = || config.cluster_id.unwrap_or(clock.now_micros().unsigned_abs()).max(1);
        let cluster_id = counters.cluster_id.unwrap_or_else(new_id);
        if counters.cluster_id.is_none() {
            batch.push((records::CLUSTER_ID.to_owned(), Some(records::encode_u64(cluster_id))));
        }
        let keys = KeySpace::load(stored, store.clone(), clock.clone())?;
        let ids = IdAllocator::new(store.clone(), config.id_step, counters.id_bound);
        Ok(Self { cluster_id, cluster, oracle, window, ids, clock, store, keys, batch })
    }

    /// The batch is durable.
    fn finish(mut self, config: PdConfig) -> PlacementDriver {
        self.oracle.note_window(self.window);
        let clock = Clock::new(self.clock);
        // The oracle starts at the stored window, of which the last driver may have used nothing.
        let window_micros = i64::try_from(config.tso.window.as_micros()).unwrap_or(i64::MAX);
        let issued_micros = self.oracle.issued_micros().saturating_sub(window_micros);
        self.cluster.load_deadlines(&|stored| clock.load_deadline(stored, issued_micros));
        let opened_micros = clock.now_micros();
        let given = Settings { schedule: config.schedule, replication: config.replication };
        let in_force = given.with(&self.cluster.settings);
        let mut coordinator = Coordinator::new(in_force.replication, opened_micros);
        coordinator.schedulers().set(&self.cluster.resting);
        let plans =
            Plans { given, config: in_force.schedule, merges: Merges::new(opened_micros), coordinator };
        PlacementDriver {
            cluster_id: self.cluster_id,
            clock,
            store: self.store,
            oracle: Arc::new(self.oracle),
            timestamps_issued: metrics::counter!("tidewater_pd_timestamps_total"),
            ids: Arc::new(self.ids),
            cluster: Arc::new(RwLock::new(self.cluster)),
            writer: Arc::default(),
            plans: Mutex::new(plans),
            keys: self.keys,
            surveys: crate::status::Surveys::new(opened_micros),
        }
    }
}
