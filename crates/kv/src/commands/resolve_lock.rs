//! Resolve: locks of finished transactions are committed or rolled back, as their primaries decided.

pub(crate) mod sorted;

use tidewater_codec::mvcc::{Lock, LockType};
use tidewater_codec::{CommitTs, StartTs, TimeStamp};
use tidewater_proto::internal::command::LARGE_TXN_KEYS;

use super::rollback::{Protection, discard_value};
use super::{CommandContext, WriteCommand, cleanup::cleanup_key, commit::commit_key};
use crate::{
    Durability,
    error::CommandError,
    mvcc::{DataKey, MvccTxn},
};

/// One key of one finished transaction.
#[derive(Debug, Clone)]
pub(crate) struct LockToResolve {
    pub key: DataKey,
    pub start_ts: StartTs,
    /// Absent: rolled back.
    pub commit_ts: Option<CommitTs>,
}

pub(crate) struct ResolveLocks {
    pub locks: Vec<LockToResolve>,
}

impl WriteCommand for ResolveLocks {
    type Answer = ();
    // The primary decides; a lost resolution is repeated by the next who meets the lock.
    const DURABILITY: Durability = Durability::Buffered;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.locks.iter().map(|lock| &lock.key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, ()), CommandError> {
        let mut txn = MvccTxn::default();
        for LockToResolve { key, start_ts, commit_ts } in &self.locks {
            // Somebody else may have resolved it in the meantime: what is not locked needs nothing.
            let Some(lock) = context.reader.load_lock(key)?.filter(|lock| lock.start_ts == *start_ts) else {
                continue;
            };
            match commit_ts {
                Some(commit_ts) if commit_ts.0 <= start_ts.0 => {
                    return Err(CommandError::CommitTsInvalid { start_ts: *start_ts, commit_ts: *commit_ts });
                }
                Some(commit_ts) => commit_key(&mut txn, context, key, *start_ts, *commit_ts)?,
                None if is_large_secondary(&lock, lock.primary == key.raw().as_bytes()) => {
                    discard_value(&mut txn.batch, &**context.reader.snapshot(), key, &lock)?;
                    txn.unlock(key, &lock);
                }
                None => cleanup_key(
                    &mut txn,
                    &mut context.reader,
                    key,
                    *start_ts,
                    TimeStamp::ZERO,
                    Protection::Unprotected,
                )?,
            }
        }
        Ok((txn, ()))
    }
}

/// Whether a lock is rolled back without a record. Millions of records would slow later reads, and only that of the
/// primary decides: a lock from a late prewrite is rolled back again by the next request that encounters it.
fn is_large_secondary(lock: &Lock, is_primary: bool) -> bool {
    lock.txn_size >= LARGE_TXN_KEYS
        && !is_primary
        && lock.lock_type != LockType::Pessimistic
        && lock.async_commit_secondaries.is_none()
}
