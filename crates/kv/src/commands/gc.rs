//! Garbage collection of versions: below the safe point nobody reads, so of each key only the newest value there has to
//! stay. The exception is a table that a branch has pinned, where the newest value at each pin stays too.
//!
//! Two steps: [`find_garbage`] walks a range of a snapshot and lists keys that look wasteful; [`GcKeys`] looks at each
//! of them again under its latch and deletes. The latch keeps a rollback from rewriting a record that is being deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_codec::{CommitTs, TimeStamp, mvcc::WriteType};

use super::{CommandContext, WriteCommand};
use crate::mvcc::large_values::{Head, Reference};
use crate::pins::{Pins, is_pinned};
use crate::{
    Cf, Durability, IteratorOptions, Snapshot,
    error::CommandError,
    mvcc::{DataKey, MvccReader, MvccTxn, split_ts, write_head},
};

/// Bounds the time for which the writers of a hot row wait for its latch.
const DELETIONS_MAX: usize = 2048;
const STEPS_BEFORE_SEEK: usize = 16;

pub(crate) struct GcKeys<'a> {
    pub keys: &'a [DataKey],
    pub safe_point: TimeStamp,
    pub pins: &'a Pins,
    /// Where the previous command stopped within the first key.
    pub resume: Option<Position>,
}

/// How far the versions of a key have been collected.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    next: TimeStamp,
    /// The put or deletion that a reader at the safe point sees, once it has been passed.
    visible: Option<CommitTs>,
    /// The oldest one so far that such a reader or a pin sees.
    kept: Option<(CommitTs, WriteType)>,
}

#[derive(Default)]
pub(crate) struct Collected {
    pub versions: usize,
    pub finished_keys: usize,
    pub resume: Option<Position>,
}

impl WriteCommand for GcKeys<'_> {
    type Answer = Collected;
    const DURABILITY: Durability = Durability::Buffered;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.keys.iter()
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, Collected), CommandError> {
        let mut txn = MvccTxn::default();
        let mut collected = Collected { resume: self.resume, ..Collected::default() };
        for key in self.keys {
            self.collect_key(&mut txn, &mut context.reader, key, &mut collected)?;
            if collected.resume.is_some() {
                break;
            }
            collected.finished_keys += 1;
        }
        Ok((txn, collected))
    }
}

impl GcKeys<'_> {
    fn collect_key(
        &self,
        txn: &mut MvccTxn,
        reader: &mut MvccReader<'_>,
        key: &DataKey,
        collected: &mut Collected,
    ) -> Result<(), CommandError> {
        let mut at =
            collected.resume.take().unwrap_or(Position { next: self.safe_point, visible: None, kept: None });
        let pins = self.pins.of(key);
        let mut large_values = BTreeSet::new();
        while let Some((commit_ts, write)) = reader.seek_write(key, at.next)? {
            if txn.batch.ops().len() >= DELETIONS_MAX {
                collected.resume = Some(at);
                break;
            }
            if matches!(write.write_type, WriteType::Put | WriteType::Delete)
                && at.kept.is_none_or(|(newer, _)| is_pinned(pins, commit_ts.0, newer.0))
            {
                // A deletion is needed only to hide a value.
                if let (Some((newer, WriteType::Delete)), WriteType::Delete) = (at.kept, write.write_type) {
                    collected.versions += 1;
                    txn.delete_write(key, newer);
                }
                at.visible = at.visible.or(Some(commit_ts));
                at.kept = Some((commit_ts, write.write_type));
            } else {
                collected.versions += 1;
                txn.delete_write(key, commit_ts);
                if write.write_type == WriteType::Put && write.short_value.is_none() {
                    match Head::load(&**reader.snapshot(), key, write.start_ts)? {
                        Some(head) => {
                            txn.batch.delete(Cf::Default, Head::key(key, write.start_ts));
                            large_values.extend(head.references);
                        }
                        None => txn.delete_value(key, write.start_ts),
                    }
                }
            }
            if commit_ts.0.is_zero() {
                break;
            }
            at.next = commit_ts.0.prev();
        }
        let Some((visible_ts, (kept_ts, write_type))) = at.visible.zip(at.kept) else { return Ok(()) };
        // A deletion goes last, or the versions below it would reappear.
        if write_type == WriteType::Delete && collected.resume.is_none() {
            collected.versions += 1;
            txn.delete_write(key, kept_ts);
        }
        if !large_values.is_empty() {
            retain_unreferenced(reader, key, visible_ts, &mut large_values)?;
            retain_unpinned(reader, key, pins, &mut large_values)?;
            large_values.into_iter().for_each(|value| value.delete(&mut txn.batch, key));
        }
        Ok(())
    }
}

/// Removes from `values` those that the key's lock or a version since `oldest` refers to.
fn retain_unreferenced(
    reader: &mut MvccReader<'_>,
    key: &DataKey,
    oldest: CommitTs,
    values: &mut BTreeSet<Reference>,
) -> Result<(), CommandError> {
    let (mut lock, mut at) = (reader.load_lock(key)?, TimeStamp::MAX);
    while !values.is_empty() {
        let start_ts = if let Some(lock) = lock.take() {
            lock.start_ts
        } else if let Some((commit_ts, write)) = reader.seek_change(key, at)?.filter(|(ts, _)| *ts >= oldest)
        {
            at = commit_ts.0.prev();
            write.start_ts
        } else {
            break;
        };
        for reference in Head::load(&**reader.snapshot(), key, start_ts)?.unwrap_or_default().references {
            values.remove(&reference);
        }
    }
    Ok(())
}

/// Removes from `values` those that the versions at the `pins` refer to.
fn retain_unpinned(
    reader: &mut MvccReader<'_>,
    key: &DataKey,
    pins: &[TimeStamp],
    values: &mut BTreeSet<Reference>,
) -> Result<(), CommandError> {
    for pin in pins.iter().rev() {
        let Some((_, write)) = reader.seek_change(key, *pin)? else { break };
        let head = Head::load(&**reader.snapshot(), key, write.start_ts)?;
        for reference in head.unwrap_or_default().references {
            values.remove(&reference);
        }
    }
    Ok(())
}

/// Keys with something to delete, and where to go on: absent at the end of the range.
pub(crate) struct Garbage {
    pub keys: Vec<DataKey>,
    pub resume: Option<Vec<u8>>,
    /// There are versions above the safe point or pinned ones, so a later collection may find more.
    pub has_recent: bool,
}

/// Looks at up to `versions_max` versions of the engine range `lower..upper` for at most `keys_max` wasteful keys.
pub(crate) fn find_garbage(
    snapshot: &Arc<dyn Snapshot>,
    lower: &[u8],
    upper: &[u8],
    safe_point: TimeStamp,
    pins: &Pins,
    keys_max: usize,
    versions_max: usize,
) -> Result<Garbage, CommandError> {
    let options =
        IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower.to_vec(), Some(upper.to_vec())) };
    let mut writes = snapshot.iterator(Cf::Write, options);
    let mut keys = Vec::new();
    let mut current = Vec::new();
    let (mut kept, mut listed, mut has_recent) = (None, false, false);
    let mut valid = writes.seek(lower)?;
    let (mut versions, mut key_versions) = (0, 0);
    while valid {
        let (key, commit_ts) = split_ts(writes.key())?;
        if key != current {
            if keys.len() >= keys_max || versions >= versions_max {
                return Ok(Garbage { keys, resume: Some(key.to_vec()), has_recent });
            }
            current.clear();
            current.extend_from_slice(key);
            (kept, listed, key_versions) = (None, false, 0);
        }
        versions += 1;
        has_recent |= commit_ts > safe_point;
        if commit_ts <= safe_point && !listed {
            let is_put = write_head(writes.value())? == WriteType::Put;
            let is_needed = |newer| is_pinned(pins.of(&DataKey::from_engine(&current)), commit_ts, newer);
            if is_put && kept.is_none_or(is_needed) {
                has_recent |= kept.is_some();
                kept = Some(commit_ts);
            } else {
                keys.push(DataKey::from_engine(&current));
                listed = true;
            }
        }
        key_versions += 1;
        valid = match (key_versions > STEPS_BEFORE_SEEK, listed) {
            (true, true) => writes.seek(&[&current[..], &[0xff; 9]].concat())?,
            (true, false) if commit_ts > safe_point => {
                writes.seek(&DataKey::from_engine(&current).with_ts(safe_point))?
            }
            _ => writes.next()?,
        };
    }
    Ok(Garbage { keys, resume: None, has_recent })
}
