//! The persistent state of columnar replicas, among the node's own keys in the engine.
//!
//! ```text
//! \x01columnar1/d                 Declaration
//! \x01columnar1/p id 0            PartRecord, written after the file is durable
//! \x01columnar1/p id 1            the file itself, if the engine has no directory
//! \x01columnar1/p id 2            the part is void
//! \x01columnar1/p id 3 sequence   the keys and commit timestamps of one write
//! \x01columnar1/p id 4            WarmState, as of the last clean shutdown
//! ```
//!
//! The `1` is the format version. The void mark has its own key because a writer may set it before the builder has
//! written the record.

use std::collections::BTreeMap;

use prost::Message;
use tidewater_codec::{Pairs, TimeStamp};

use super::change_log::Change;
use super::warm_start::WarmState;
use crate::{Cf, Durability, Engine, EngineError, IteratorOptions, Snapshot, WriteBatch};

pub(super) const DECLARATION_KEY: &[u8] = b"\x01columnar1/d";
pub(super) const FILE_SUFFIX: &str = ".col";
const PART_PREFIX: &[u8] = b"\x01columnar1/p";
const RECORD: u8 = 0;
const FILE: u8 = 1;
const VOID: u8 = 2;
const CHANGES: u8 = 3;
const WARM_STATE: u8 = 4;
/// Commits wait for the engine while a batch of deletions is written.
const DELETIONS_PER_BATCH: usize = 512;

/// Describes a file. The file's footer repeats it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PartRecord {
    #[prost(int64, tag = "1")]
    pub(super) table_id: i64,
    /// The newest put or delete that the file reflects.
    #[prost(uint64, tag = "2")]
    pub(super) newest_ts: u64,
    /// Identifies the declared columns and indexes.
    #[prost(fixed64, tag = "3")]
    pub(super) fingerprint: u64,
    /// The size of the keys and rows before encoding.
    #[prost(uint64, tag = "4")]
    pub(super) row_bytes: u64,
    #[prost(bytes = "vec", tag = "5")]
    pub(super) start: Vec<u8>,
}

/// All records of one part.
#[derive(Default)]
pub(super) struct StoredPart {
    pub(super) record: Option<PartRecord>,
    pub(super) file: Option<Vec<u8>>,
    pub(super) is_void: bool,
    pub(super) changes: Vec<Change>,
    pub(super) next_sequence: u64,
    pub(super) warm_state: WarmState,
}

pub(super) fn file_name(table_id: i64, id: u64) -> String {
    format!("{table_id}-{id}{FILE_SUFFIX}")
}

pub(super) fn put_part(batch: &mut WriteBatch, id: u64, record: &PartRecord, file: Option<Vec<u8>>) {
    batch.put(Cf::Default, key(id, RECORD, &[]), record.encode_to_vec());
    if let Some(file) = file {
        batch.put(Cf::Default, key(id, FILE, &[]), file);
    }
}

pub(super) fn put_changes(batch: &mut WriteBatch, id: u64, sequence: u64, changes: &[Change]) {
    let mut pairs = Pairs::with_capacity(48 * changes.len());
    changes.iter().for_each(|change| pairs.push(&change.key, &change.commit_ts.into_inner().to_be_bytes()));
    batch.put(Cf::Default, key(id, CHANGES, &sequence.to_be_bytes()), pairs.into_bytes());
}

pub(super) fn put_warm_state(batch: &mut WriteBatch, id: u64, state: &WarmState) {
    batch.put(Cf::Default, key(id, WARM_STATE, &[]), state.encode_to_vec());
}

/// A batch after which recovery ignores these parts.
pub(super) fn voiding(ids: impl IntoIterator<Item = u64>) -> WriteBatch {
    let mut batch = WriteBatch::new();
    ids.into_iter().for_each(|id| batch.put(Cf::Default, key(id, VOID, &[]), Vec::new()));
    batch
}

/// Deletes in key order, so the record never outlives the void mark.
pub(super) fn delete_part(engine: &dyn Engine, id: u64) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    scan(&*engine.snapshot(), id, id + 1, &mut |key, _| {
        if batch.ops().len() == DELETIONS_PER_BATCH {
            engine.write(std::mem::take(&mut batch), Durability::Buffered)?;
        }
        batch.delete(Cf::Default, key.to_vec());
        Ok(())
    })?;
    if batch.is_empty() { Ok(()) } else { engine.write(batch, Durability::Buffered) }
}

pub(super) fn load_parts(snapshot: &dyn Snapshot) -> Result<BTreeMap<u64, StoredPart>, EngineError> {
    let mut parts = BTreeMap::<u64, StoredPart>::new();
    scan(snapshot, 0, u64::MAX, &mut |key, value| {
        if let Some((id, rest)) = key[PART_PREFIX.len()..].split_first_chunk() {
            let part = parts.entry(u64::from_be_bytes(*id)).or_default();
            part.is_void = part.is_void || part.add(rest, value).is_none();
        }
        Ok(())
    })?;
    Ok(parts)
}

impl StoredPart {
    /// Returns `None` for the void mark and for a record that is not understood.
    fn add(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match key {
            [RECORD] => self.record = Some(PartRecord::decode(value).ok()?),
            [FILE] => self.file = Some(value.to_vec()),
            [CHANGES, sequence @ ..] => {
                self.next_sequence = u64::from_be_bytes(sequence.try_into().ok()?).checked_add(1)?;
                for (key, ts) in Pairs::from_bytes(value.to_vec()).ok()?.iter() {
                    self.changes
                        .push(Change::stored(key, TimeStamp::new(u64::from_be_bytes(ts.try_into().ok()?))));
                }
            }
            [WARM_STATE] => self.warm_state = WarmState::decode(value).ok()?,
            _ => return None,
        }
        Some(())
    }
}

fn key(id: u64, kind: u8, suffix: &[u8]) -> Vec<u8> {
    [PART_PREFIX, &id.to_be_bytes(), &[kind], suffix].concat()
}

fn scan(
    snapshot: &dyn Snapshot,
    first_id: u64,
    end_id: u64,
    visit: &mut impl FnMut(&[u8], &[u8]) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let (lower, upper) = (key(first_id, RECORD, &[]), key(end_id, RECORD, &[]));
    let options = IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower.clone(), Some(upper)) };
    let mut records = snapshot.iterator(Cf::Default, options);
    records.seek(&lower)?;
    while records.valid() {
        visit(records.key(), records.value())?;
        records.next()?;
    }
    Ok(())
}
