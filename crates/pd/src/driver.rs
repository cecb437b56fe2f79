pub(crate) mod admin;
pub(crate) mod checks;
mod counters;
mod gauges;
mod gc;
mod generations;
mod keyspaces;
mod load;
mod manual_operators;
mod opening;
mod plans;
mod region_commands;
mod regions;
mod rules;
mod safe_points;
pub(crate) mod schedulers;
mod service;
mod status;
pub(crate) mod stores;
mod version;

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tidewater_proto::{PdError, pdpb};

use crate::clock::Clock;
use crate::cluster::{Cluster, Update};
use crate::error::storage_failed;
use crate::id::IdAllocator;
use crate::key_values::KeySpace;
use crate::status::Surveys;
use crate::storage::{Batch, Store};
use crate::tso::Oracle;

use plans::Plans;

/// The placement driver of a cluster, in this process.
///
/// Cheap to share through its `Arc`; every method may be called from many tasks at once.
pub struct PlacementDriver {
    cluster_id: u64,
    clock: Clock,
    store: Store,
    oracle: Arc<Oracle>,
    timestamps_issued: metrics::Counter,
    ids: Arc<IdAllocator>,
    cluster: Arc<RwLock<Cluster>>,
    /// Held from deciding on a change until it is durable and applied; readers only take `cluster`.
    writer: Arc<tokio::sync::Mutex<()>>,
    plans: Mutex<Plans>,
    keys: Arc<KeySpace>,
    surveys: Surveys,
}

tidewater_types::internal::send_and_sync!(PlacementDriver {
    cluster_id,
    clock,
    store,
    oracle,
    timestamps_issued,
    ids,
    cluster,
    writer,
    plans,
    keys,
    surveys
});

impl PlacementDriver {
    /// The id every client and store must name.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The time by the driver's clock, in microseconds since 1970.
    pub fn now_micros(&self) -> i64 {
        self.clock.time_of_day()
    }

    /// How many regions are known.
    pub fn region_count(&self) -> usize {
        self.cluster.read().regions.len()
    }

    pub(crate) fn keys(&self) -> &KeySpace {
        &self.keys
    }

    fn header(&self) -> Option<pdpb::ResponseHeader> {
        Some(pdpb::ResponseHeader { cluster_id: self.cluster_id, error: None })
    }

    /// Decides on changes, makes them durable, applies them. `decide` sees a state no other writer can change
    /// meanwhile.
    async fn update<T, F>(&self, decide: F) -> Result<T, PdError>
    where
        T: Send + 'static,
        F: FnOnce(&Cluster) -> Result<(Vec<Update>, T), PdError> + Send + 'static,
    {
        let (writer, cluster, store) = (self.writer.clone(), self.cluster.clone(), self.store.clone());
        let (clock, oracle) = (self.clock.clone(), self.oracle.clone());
        let work = async move {
            let _writer = writer.lock().await;
            let (updates, answer) = decide(&cluster.read())?;
            let mut changes = Batch::new();
            updates.iter().for_each(|update| {
                update.write_to(&mut changes, &|at| clock.store_deadline(at, oracle.issued_micros()))
            });
            if !changes.is_empty() {
                // What is changed comes after what is late.
                let (late, mut batch) = cluster.read().late_leaders();
                batch.append(&mut changes);
                store.write(batch).await.map_err(|error| storage_failed(&error))?;
                cluster.write().regions.note_stored(&late);
            }
            let mut cluster = cluster.write();
            updates.into_iter().for_each(|update| cluster.apply(update));
            Ok(answer)
        };
        self.store.run(work).await
    }
}
