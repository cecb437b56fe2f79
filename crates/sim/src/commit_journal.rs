//! The commit journal of a standalone server, on a disk that tears writes.
//!
//! The store's own [`JournalWriter`] runs here, with the memory engine in place of RocksDB and a buffer in place of the
//! files `JOURNAL` and `WATERMARK`.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_kv::internal::{Database, JournalDevice, JournalWriter, Lap, Recovered, Salt, Synced};
use tidewater_kv::{
    Cf, Durability, Engine, EngineError, EngineIterator, IteratorOptions, MemoryEngine, Snapshot, WriteBatch,
    WriteOp,
};

/// Small, so that a run has many laps.
const CAPACITY: usize = 16 << 10;
/// The unit in which a write is kept or lost. A real sector would hold most records whole.
const SECTOR_BYTES: usize = 64;
/// Below all keys of a store.
const MARK_PREFIX: &[u8] = b"\0journal/";

pub(crate) struct CommitJournal {
    pub(crate) writer: JournalWriter<Logged>,
    device: Arc<Device>,
}

/// The files of a journal while no process has them open.
pub(crate) struct Files {
    bytes: Vec<u8>,
    watermark: Synced,
    rng: SmallRng,
    is_enabled: bool,
    /// A planted bug: a sync returns before the records are durable.
    skips_sync: bool,
}

pub(crate) struct Logged(Arc<MemoryEngine>);

/// Hides the marks, which RocksDB keeps in a family of their own.
struct WithoutMarks(Arc<dyn Snapshot>);

struct Device(Mutex<State>);

/// The offset of each record that is not durable, with the bytes that it has replaced.
type Unsynced = Vec<(usize, Vec<u8>)>;

struct State {
    /// As the process sees them.
    files: Files,
    unsynced: Unsynced,
    /// The same, and the watermark, as they were when the last sync began.
    before_sync: Option<(Unsynced, Synced)>,
    recorded: Synced,
}

impl Files {
    pub(crate) fn new(seed: u64, is_enabled: bool, skips_sync: bool) -> Self {
        let (bytes, rng) = (vec![0; CAPACITY], SmallRng::seed_from_u64(seed));
        Self { bytes, watermark: Synced::default(), rng, is_enabled, skips_sync }
    }
}

impl CommitJournal {
    /// Verifies and replays the journal, as a start does. A power failure alone must never make that fail.
    pub(crate) fn recover(engine: Arc<MemoryEngine>, files: Files) -> Self {
        let mark = |key: &[u8]| Ok(engine.get(Cf::Default, &[MARK_PREFIX, key].concat())?.map(Vec::from));
        let recovered = Recovered::read(mark).expect("a memory engine does not fail");
        assert!(!recovered.has_lost_log(files.watermark), "the engine's log has lost synced commits");
        let lap = recovered.salt.map(|salt| Lap::new(files.bytes.clone(), Some(salt)));
        if let Some(lap) = &lap {
            assert_eq!(lap.first_damage(), None, "the journal has a damaged record before its end");
            assert!(!recovered.has_lost_records(lap, files.watermark), "the journal has lost synced records");
        }
        let (is_enabled, recorded) = (files.is_enabled, files.watermark);
        let device =
            Arc::new(Device(Mutex::new(State { files, unsynced: Vec::new(), before_sync: None, recorded })));
        let writer = JournalWriter::recover(Logged(engine), device.clone(), &recovered, lap, is_enabled);
        Self { writer: writer.expect("a memory engine does not fail"), device }
    }

    pub(crate) fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.device.0.lock().before_sync = None;
        let mut payload = Vec::with_capacity(batch.size() + 10 * batch.ops().len());
        for op in batch.ops() {
            match op {
                WriteOp::Put { cf, key, value } => encode(&mut payload, *cf, key, Some(value)),
                WriteOp::Delete { cf, key } => encode(&mut payload, *cf, key, None),
            }
        }
        self.writer.write(payload, durability)
    }

    /// What a power failure leaves. If the last write `is_unacknowledged`, the failure may interrupt its sync.
    pub(crate) fn remains(&self, is_unacknowledged: bool) -> Files {
        let State { files, unsynced, before_sync, recorded } = &mut *self.device.0.lock();
        let (mut bytes, mut rng) = (files.bytes.clone(), SmallRng::seed_from_u64(files.rng.random()));
        let (unsynced, watermark) = match before_sync.as_ref().filter(|_| is_unacknowledged) {
            Some((unsynced, watermark)) => (unsynced, *watermark),
            None => (&*unsynced, if rng.random() { *recorded } else { files.watermark }),
        };
        for (offset, replaced) in unsynced.iter().rev() {
            let loss = [0.0, 0.3, 1.0][rng.random_range(0..3)];
            for (sector, old) in bytes[*offset..].chunks_mut(SECTOR_BYTES).zip(replaced.chunks(SECTOR_BYTES))
            {
                if rng.random_bool(loss) {
                    sector[..old.len()].copy_from_slice(old);
                }
            }
        }
        Files { bytes, watermark, rng, is_enabled: files.is_enabled, skips_sync: files.skips_sync }
    }
}

impl JournalDevice for Device {
    fn capacity(&self) -> usize {
        CAPACITY
    }

    fn write_at(&self, offset: usize, record: &[u8]) -> Result<(), EngineError> {
        let State { files, unsynced, .. } = &mut *self.0.lock();
        let place = &mut files.bytes[offset..offset + record.len()];
        // A new lap has made the records of the last one irrelevant.
        if offset == 0 {
            unsynced.clear();
        }
        unsynced.push((offset, place.to_vec()));
        place.copy_from_slice(record);
        Ok(())
    }

    fn sync(&self) -> Result<(), EngineError> {
        let state = &mut *self.0.lock();
        if !state.files.skips_sync {
            state.before_sync = Some((std::mem::take(&mut state.unsynced), state.files.watermark));
        }
        Ok(())
    }

    fn new_salt(&self) -> Result<Salt, EngineError> {
        Ok(self.0.lock().files.rng.random())
    }

    fn record_watermark(&self, synced: Synced) {
        self.0.lock().recorded = synced;
    }

    fn publish_watermark(&self) {
        let state = &mut *self.0.lock();
        state.files.watermark = state.recorded;
    }
}

impl Database for Logged {
    type Batch = Vec<u8>;
    type Snapshot = Arc<dyn Snapshot>;

    fn payload(batch: &Vec<u8>) -> &[u8] {
        batch
    }

    fn batch_of(payload: &[u8]) -> Vec<u8> {
        payload.to_vec()
    }

    fn put_mark(&self, batch: &mut Vec<u8>, key: &[u8], value: &[u8]) {
        encode(batch, Cf::Default, &[MARK_PREFIX, key].concat(), Some(value));
    }

    fn apply(&self, batch: Vec<u8>) -> Result<(), EngineError> {
        self.log(batch, Durability::Buffered)
    }

    fn log(&self, batch: Vec<u8>, durability: Durability) -> Result<(), EngineError> {
        self.0.write(decode(&batch), durability)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(WithoutMarks(self.0.snapshot()))
    }
}

impl Snapshot for WithoutMarks {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(cf, key)
    }

    fn iterator(&self, cf: Cf, options: IteratorOptions) -> Box<dyn EngineIterator> {
        self.0.iterator(cf, IteratorOptions { lower: options.lower.max(vec![MARK_PREFIX[0] + 1]), ..options })
    }
}

/// Appends the family, whether there is a value, and the key and the value with their lengths.
fn encode(payload: &mut Vec<u8>, cf: Cf, key: &[u8], value: Option<&[u8]>) {
    payload.extend([cf as u8, value.is_some().into()]);
    for bytes in std::iter::once(key).chain(value) {
        payload.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        payload.extend_from_slice(bytes);
    }
}

fn decode(mut payload: &[u8]) -> WriteBatch {
    fn take(payload: &mut &[u8]) -> Vec<u8> {
        let (length, rest) = payload.split_first_chunk().expect("the checksum covers the payload");
        let (bytes, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        *payload = rest;
        bytes.to_vec()
    }
    let mut batch = WriteBatch::new();
    while let [cf, has_value, rest @ ..] = payload {
        payload = rest;
        let (cf, key) = (Cf::ALL[usize::from(*cf)], take(&mut payload));
        match has_value {
            0 => batch.delete(cf, key),
            _ => batch.put(cf, key, take(&mut payload)),
        }
    }
    batch
}
