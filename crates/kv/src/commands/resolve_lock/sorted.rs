//! Resolves a *run*: consecutive records of the lock family that belong to one large transaction. Its versions enter
//! the engine as a sorted run, and one range tombstone removes its locks.

use std::ops::Range;

use tidewater_codec::bytes::read_compact_bytes;
use tidewater_codec::mvcc::Lock;
use tidewater_codec::{CommitTs, DecodeError, Pairs, StartTs, number};

use super::is_large_secondary;
use crate::commands::commit::version_of;
use crate::commands::rollback::discard_value;
use crate::error::CommandError;
use crate::mvcc::DataKey;
use crate::{Cf, EngineIterator, IteratorOptions, Snapshot, WriteBatch};

/// Engine keys.
pub(crate) type KeySpan = Range<Vec<u8>>;

/// The writes that resolve a run, in the order in which they are made.
#[derive(Default)]
pub(crate) struct ResolvedRun {
    /// The write records of a commit.
    pub versions: Pairs,
    /// Deletes the long values of a rollback.
    pub values: WriteBatch,
    /// The keys of a rollback, with empty values.
    pub unwritten: Pairs,
    /// The locks to remove.
    pub span: KeySpan,
}

/// The first run in a span whose size is at least the start of `bytes`, with that size. It is cut off at the end of
/// `bytes`.
pub(crate) fn find_run(
    snapshot: &dyn Snapshot,
    span: &KeySpan,
    start_ts: StartTs,
    bytes: &Range<usize>,
) -> Result<Option<(KeySpan, usize)>, CommandError> {
    let (mut locks, mut run, mut size) = (open(snapshot, span)?, KeySpan::default(), 0);
    while locks.valid() && size < bytes.end {
        if owner(locks.value())? == start_ts {
            if size == 0 {
                locks.key().clone_into(&mut run.start);
            }
            locks.key().clone_into(&mut run.end);
            size += locks.key().len() + locks.value().len();
        } else if size >= bytes.start {
            break;
        } else {
            size = 0;
        }
        locks.next()?;
    }
    run.end.push(0);
    Ok((size >= bytes.start).then_some((run, size)))
}

/// Resolves about `size` bytes of the locks in a latched span, up to the first that belongs to another transaction or
/// needs more care.
pub(crate) fn resolve_run(
    snapshot: &dyn Snapshot,
    (span, size): (KeySpan, usize),
    start_ts: StartTs,
    commit_ts: Option<CommitTs>,
) -> Result<ResolvedRun, CommandError> {
    let mut locks = open(snapshot, &span)?;
    // A version is smaller than its lock.
    let versions = Pairs::with_capacity(if commit_ts.is_some() { size } else { 0 });
    let (mut run, mut record) = (ResolvedRun { span, versions, ..Default::default() }, Vec::new());
    // All locks name the same primary.
    let (mut primary, mut version_key, mut resolved) = (None, Vec::new(), 0);
    while locks.valid() {
        let (key, lock) = (locks.key(), Lock::decode(locks.value())?);
        let primary = primary.get_or_insert_with(|| DataKey::from_raw(&lock.primary));
        let is_allowed = |commit: CommitTs| commit.0 > start_ts.0 && commit.0 >= lock.min_commit_ts;
        if resolved >= size
            || lock.start_ts != start_ts
            || !is_large_secondary(&lock, key == primary.as_bytes())
            || !commit_ts.is_none_or(is_allowed)
        {
            run.span.end = key.to_vec();
            break;
        }
        resolved += key.len() + locks.value().len();
        match commit_ts {
            Some(commit_ts) => {
                key.clone_into(&mut version_key);
                number::write_u64_desc(commit_ts.into_inner(), &mut version_key);
                record.clear();
                version_of(lock, commit_ts).encode(&mut record);
                run.versions.push(&version_key, &record);
            }
            None => {
                discard_value(&mut run.values, snapshot, &DataKey::from_engine(key), &lock)?;
                run.unwritten.push(key, &[]);
            }
        }
        locks.next()?;
    }
    Ok(run)
}

fn open(snapshot: &dyn Snapshot, span: &KeySpan) -> Result<Box<dyn EngineIterator>, CommandError> {
    let options = IteratorOptions::range(span.start.clone(), Some(span.end.clone()));
    let mut locks = snapshot.iterator(Cf::Lock, IteratorOptions { fill_cache: false, ..options });
    locks.seek(&span.start)?;
    Ok(locks)
}

/// The transaction of a lock record, without decoding the rest.
fn owner(record: &[u8]) -> Result<StartTs, DecodeError> {
    let mut input = record.get(1..).ok_or(DecodeError::UnexpectedEnd("lock"))?;
    read_compact_bytes(&mut input)?;
    number::read_var_u64(&mut input).map(StartTs::new)
}
