//! What the engine shows of a range to a request for a range lock: durable locks, existing keys and recent writes.

use std::sync::Arc;

use tidewater_codec::{
    StartTs, TimeStamp,
    mvcc::{Lock, WriteType},
};

use super::{DataKey, Direction, split_ts, write_head};
use crate::error::CommandError;
use crate::range_locks::Span;
use crate::{Cf, EngineIterator, IteratorOptions, Snapshot};

/// Older versions of a key are stepped over this many times before a seek passes the rest.
const STEPS_BEFORE_SEEK: usize = 8;
/// After this many keys, a walk asks the engine whether it is among deleted rows.
const KEYS_BEFORE_SKIP: usize = 16;
/// After this many keys, a walk lets other tasks run.
const KEYS_BEFORE_YIELD: usize = 4096;

/// The first lock of another transaction in the engine.
pub(crate) fn first_foreign_lock(
    snapshot: &Arc<dyn Snapshot>,
    span: &Span,
    start_ts: StartTs,
) -> Result<Option<DataKey>, CommandError> {
    let mut locks = snapshot.iterator(Cf::Lock, bounds(span));
    let mut is_valid = locks.seek(span.start.as_bytes())?;
    while is_valid && Lock::decode(locks.value())?.start_ts == start_ts {
        is_valid = locks.next()?;
    }
    Ok(is_valid.then(|| DataKey::from_engine(locks.key())))
}

/// All keys that a client has read in some ranges of a branch table, including those of the base.
pub(crate) struct BranchKeys {
    pub keys: Vec<DataKey>,
    pub read_ts: TimeStamp,
}

/// The first key that exists in its newest version. The base of a branch table is not here, so any of its keys may
/// exist, or with `listed` any that is listed or has been written since.
pub(crate) async fn first_existing_key(
    snapshot: &Arc<dyn Snapshot>,
    span: &Span,
    listed: Option<&BranchKeys>,
) -> Result<Option<DataKey>, CommandError> {
    let (known, above) = match listed {
        _ if !span.start.is_of_branch() => (None, TimeStamp::ZERO),
        Some(listed) => (listed.keys.iter().filter(|key| span.contains(*key)).min(), listed.read_ts),
        None => return Ok(Some(span.start.clone())),
    };
    let mut found = None;
    let visit = &mut |key: &[u8], _, write_type| {
        found = (write_type == WriteType::Put).then(|| DataKey::from_engine(key));
        found.is_none()
    };
    walk(snapshot, span, above, TimeStamp::MAX, visit).await?;
    Ok(found.into_iter().chain(known.cloned()).min())
}

/// The newest put or deletion above `read_ts`. Keys that neither existed then nor exist now may be left out.
pub(crate) async fn newest_change(
    snapshot: &Arc<dyn Snapshot>,
    span: &Span,
    read_ts: TimeStamp,
) -> Result<Option<(TimeStamp, DataKey)>, CommandError> {
    let mut newest: Option<(TimeStamp, DataKey)> = None;
    let visit = &mut |key: &[u8], commit_ts, _| {
        if newest.as_ref().is_none_or(|(known, _)| *known < commit_ts) {
            newest = Some((commit_ts, DataKey::from_engine(key)));
        }
        true
    };
    walk(snapshot, span, read_ts, read_ts, visit).await?;
    Ok(newest)
}

/// Receives a key, and the timestamp and type of its newest change. Returns whether the walk is to continue.
type Visitor<'v> = dyn FnMut(&[u8], TimeStamp, WriteType) -> bool + Send + 'v;

/// Visits the keys whose newest change is above `above`, except those known to be deleted since `deleted_ts`.
async fn walk(
    snapshot: &Arc<dyn Snapshot>,
    span: &Span,
    above: TimeStamp,
    deleted_ts: TimeStamp,
    visit: &mut Visitor<'_>,
) -> Result<(), CommandError> {
    let mut writes = snapshot.iterator(Cf::Write, bounds(span));
    let (mut is_valid, mut keys, mut current) = (writes.seek(span.start.as_bytes())?, 0_usize, Vec::new());
    while is_valid {
        let (key, commit_ts) = split_ts(writes.key())?;
        if commit_ts > above {
            match write_head(writes.value())? {
                WriteType::Lock | WriteType::Rollback => {
                    is_valid = super::record::pass_unchanged(&mut *writes)?;
                    continue;
                }
                change if !visit(key, commit_ts, change) => break,
                _ => {}
            }
        }
        key.clone_into(&mut current);
        keys += 1;
        let skip = || snapshot.skip_deleted(&current, Direction::Forward, deleted_ts);
        is_valid = match keys.is_multiple_of(KEYS_BEFORE_SKIP).then(skip).flatten() {
            Some(end) => writes.seek(&end)?,
            None => next_key(&mut *writes, &current)?,
        };
        if keys.is_multiple_of(KEYS_BEFORE_YIELD) {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Moves past all versions of a key.
fn next_key(writes: &mut dyn EngineIterator, key: &[u8]) -> Result<bool, CommandError> {
    for _ in 0..STEPS_BEFORE_SEEK {
        match writes.next_entry()? {
            Some((version, _)) if version.starts_with(key) => {}
            entry => return Ok(entry.is_some()),
        }
    }
    Ok(writes.seek(&[DataKey::from_engine(key).with_ts(TimeStamp::ZERO), vec![0]].concat())?)
}

fn bounds(span: &Span) -> IteratorOptions {
    IteratorOptions::range(span.start.to_vec(), Some(span.end.to_vec()))
}
