//! A memory engine that counts the movements of its iterators.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tidewater_kv::{
    Cf, Durability, Engine, EngineError, EngineIterator, IteratorOptions, MemoryEngine, Snapshot, WriteBatch,
    WriteCost,
};

/// An engine, a snapshot or an iterator, with the number of seeks and steps among row versions.
pub struct Counting<T>(pub T, pub Arc<AtomicUsize>);

impl Engine for Counting<MemoryEngine> {
    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Counting(self.0.snapshot(), Arc::clone(&self.1)))
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(cf, key)
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.0.write(batch, durability)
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

impl Snapshot for Counting<Arc<dyn Snapshot>> {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(cf, key)
    }

    fn iterator(&self, cf: Cf, options: IteratorOptions) -> Box<dyn EngineIterator> {
        let iterator = self.0.iterator(cf, options);
        if cf == Cf::Write { Box::new(Counting(iterator, Arc::clone(&self.1))) } else { iterator }
    }
}

impl Counting<Box<dyn EngineIterator>> {
    fn counted(&mut self) -> &mut dyn EngineIterator {
        self.1.fetch_add(1, Relaxed);
        &mut *self.0
    }
}

impl EngineIterator for Counting<Box<dyn EngineIterator>> {
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.counted().seek(key)
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.counted().seek_for_prev(key)
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        self.counted().seek_to_last()
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        self.counted().next()
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        self.counted().prev()
    }

    fn valid(&self) -> bool {
        self.0.valid()
    }

    fn key(&self) -> &[u8] {
        self.0.key()
    }

    fn value(&self) -> &[u8] {
        self.0.value()
    }
}
