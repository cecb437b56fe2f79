//! The Raft log of a cluster store that is opened without [`RaftSettings`]. It must be as durable as the engine, so it
//! is kept in the engine's directory, or else in the engine itself.

use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_raft::{DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, Urgency, Written};

use crate::{
    Cf, Durability, Engine, EngineError, EngineIterator, IteratorOptions, RaftSettings, WriteBatch, WriteOp,
    meta::RAFT_LOG_PREFIX,
};

pub(crate) fn settings(engine: &Arc<dyn Engine>) -> Result<RaftSettings, DeviceError> {
    #[cfg(feature = "rocksdb")]
    if let Some(directory) = engine.directory() {
        let log = tidewater_raft::RocksDevice::open(directory.join("raft"))?;
        let spools = tidewater_raft::Spools::in_folder(directory.join("snap")).map_err(failed)?;
        return Ok(RaftSettings { spools, ..RaftSettings::new(Arc::new(log)) });
    }
    let log = EngineLog { engine: engine.clone(), state: Mutex::new(Ok(())) };
    // A received snapshot would not survive a crash, so it is installed in one write.
    Ok(RaftSettings { install_bytes_max: usize::MAX, ..RaftSettings::new(Arc::new(log)) })
}

struct EngineLog {
    engine: Arc<dyn Engine>,
    /// Orders writes. After a failure all of them fail, so that the log has no holes.
    state: Mutex<Result<(), EngineError>>,
}

fn failed(error: impl ToString) -> DeviceError {
    DeviceError::Failed { operation: "access its storage", reason: error.to_string() }
}

fn engine_key(key: &[u8]) -> Vec<u8> {
    [RAFT_LOG_PREFIX, key].concat()
}

fn entry(cursor: &dyn EngineIterator) -> KeyAndValue {
    (cursor.key()[RAFT_LOG_PREFIX.len()..].to_vec(), cursor.value().to_vec())
}

impl EngineLog {
    fn cursor(&self, start: &[u8], end: &[u8]) -> Box<dyn EngineIterator> {
        self.engine
            .snapshot()
            .iterator(Cf::Default, IteratorOptions::range(engine_key(start), Some(engine_key(end))))
    }

    fn write(&self, ops: Vec<LogOp>, urgency: Urgency) -> Result<(), EngineError> {
        let mut batch = WriteBatch::new();
        for op in ops {
            match op {
                LogOp::Put(key, value) => batch.put(Cf::Default, engine_key(&key), value),
                LogOp::DeleteRange(start, end) if start < end => self.delete(&mut batch, &start, &end)?,
                LogOp::DeleteRange(..) => {}
            }
        }
        self.engine
            .write(batch, if urgency == Urgency::Now { Durability::Sync } else { Durability::Buffered })
    }

    /// Deletes key by key, because the engine's range deletion is not atomic with a batch.
    fn delete(&self, batch: &mut WriteBatch, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        let range = engine_key(start)..engine_key(end);
        let pending = batch.ops().iter().map(|(WriteOp::Put { key, .. } | WriteOp::Delete { key, .. })| key);
        let mut keys: Vec<_> = pending.filter(|key| range.contains(*key)).cloned().collect();
        let mut cursor = self.cursor(start, end);
        cursor.seek(&range.start)?;
        while cursor.valid() {
            keys.push(cursor.key().to_vec());
            cursor.next()?;
        }
        keys.into_iter().for_each(|key| batch.delete(Cf::Default, key));
        Ok(())
    }
}

impl LogDevice for EngineLog {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        let mut state = self.state.lock();
        if state.is_ok() {
            *state = self.write(ops, urgency);
        }
        let result = state.clone().map_err(failed);
        drop(state);
        written(result);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        Ok(self.engine.get(Cf::Default, &engine_key(key)).map_err(failed)?.map(Vec::from))
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        let (mut cursor, mut found, mut bytes) = (self.cursor(start, end), Vec::new(), 0);
        cursor.seek(&engine_key(start)).map_err(failed)?;
        while cursor.valid() && (found.is_empty() || bytes + cursor.value().len() <= bytes_max) {
            bytes += cursor.value().len();
            found.push(entry(&*cursor));
            cursor.next().map_err(failed)?;
        }
        Ok(found)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        let mut cursor = self.cursor(start, end);
        Ok(cursor.seek_to_last().map_err(failed)?.then(|| entry(&*cursor)))
    }
}
