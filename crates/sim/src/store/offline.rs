//! What an operator does to the disk of a stopped store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidewater_kv::internal::forced::{self, Plan, StoreReport};
use tidewater_kv::{
    Cf, Durability, Engine, EngineError, IteratorOptions, Snapshot, WriteBatch, WriteCost, WriteOp,
};
use tidewater_raft::{LogDevice, LogOp, Urgency};

use super::{State, Stores};

/// A log that has crashed never answers.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The contents of a store's engine and log.
pub(crate) struct Image {
    data: WriteBatch,
    log: Vec<LogOp>,
}

impl Stores {
    /// Cuts the power until [`Self::switch_on`].
    pub(crate) fn switch_off(&self, index: usize) {
        self.network.journal.note(format_args!("{} is switched off", self.hosts[index].place));
        self.crash(index);
    }

    pub(crate) fn switch_on(self: &Arc<Self>, index: usize) {
        let (stores, generation) = (self.clone(), self.hosts[index].state.lock().generation);
        tokio::spawn(async move { stores.start(index, generation).await });
    }

    pub(crate) fn engine(&self, index: usize) -> Arc<dyn Engine> {
        self.hosts[index].state.lock().engine.clone()
    }

    /// The next start is that of a new store.
    pub(crate) fn replace_disk(&self, index: usize) {
        let mut state = self.hosts[index].state.lock();
        let empty = State::new(self.hosts[index].disk.clone(), None);
        *state = State { generation: state.generation, disks_lost: state.disks_lost + 1, ..empty };
    }

    pub(crate) fn copy_disk(&self, index: usize) -> Image {
        let (state, mut data) = (self.hosts[index].state.lock(), WriteBatch::new());
        for cf in Cf::ALL {
            let mut records = state.engine.snapshot().iterator(cf, IteratorOptions::default());
            records.seek(&[]).expect("memory does not fail");
            while records.valid() {
                data.put(cf, records.key().to_vec(), records.value().to_vec());
                records.next().expect("memory does not fail");
            }
        }
        let log = state.log.scan(&[0], &[u8::MAX; 9], usize::MAX).expect("memory does not fail");
        Image { data, log: log.into_iter().map(|(key, value)| LogOp::Put(key, value)).collect() }
    }

    pub(crate) fn restore_disk(&self, index: usize, image: Image) {
        let mut state = self.hosts[index].state.lock();
        let empty = State::new(self.hosts[index].disk.clone(), None);
        *state = State { generation: state.generation, disks_lost: state.disks_lost, ..empty };
        state.engine.write(image.data, Durability::Sync).expect("the disk works");
        state.log.submit(image.log, Urgency::Now, Box::new(drop));
    }

    pub(crate) fn survey(&self, index: usize) -> StoreReport {
        let state = self.hosts[index].state.lock();
        let log: Arc<dyn LogDevice> = state.log.clone();
        forced::survey(&*state.engine, &log, &state.spools).expect("a stopped store can be surveyed")
    }

    /// Applies a plan, with a power failure after the given number of writes. Returns whether it finished first.
    pub(crate) async fn apply_plan(
        self: &Arc<Self>,
        index: usize,
        plan: &Plan,
        writes: u64,
        skips_log: bool,
    ) -> bool {
        let stores = self.clone();
        self.set_trap(index, writes, Box::new(move || stores.switch_off(index)));
        let (own, log, spools, generation) = {
            let state = self.hosts[index].state.lock();
            (state.engine.clone(), state.log.clone(), state.spools.clone(), state.generation)
        };
        let engine: Arc<dyn Engine> =
            if skips_log { Arc::new(WithoutData(own.clone())) } else { own.clone() };
        let applied = tokio::time::timeout(APPLY_TIMEOUT, forced::apply(plan, engine, log, spools)).await;
        own.clear_trap();
        if self.hosts[index].state.lock().generation != generation {
            return false;
        }
        applied.expect("the disk answers").expect("the plan fits the store");
        true
    }
}

/// A planted bug: the writes of logged entries do not reach the engine.
struct WithoutData(Arc<dyn Engine>);

impl Engine for WithoutData {
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        let mut kept = WriteBatch::new();
        for op in batch.into_ops() {
            match op {
                WriteOp::Put { cf, key, value } if !key.starts_with(b"z") => kept.put(cf, key, value),
                WriteOp::Delete { cf, key } => kept.delete(cf, key),
                WriteOp::Put { .. } => {}
            }
        }
        self.0.write(kept, durability)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.0.snapshot()
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(cf, key)
    }

    fn delete_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        self.0.delete_range(cf, start, end)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.0.flush()
    }

    fn approximate_size(&self, cf: Cf, start: &[u8], end: &[u8]) -> u64 {
        self.0.approximate_size(cf, start, end)
    }

    fn write_cost(&self) -> WriteCost {
        self.0.write_cost()
    }
}
