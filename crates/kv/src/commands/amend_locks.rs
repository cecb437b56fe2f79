//! Changes locks that a transaction already holds: extends their life, fills in their writes, or stops pushes.
//!
//! Unlike a prewrite, this never creates a lock, so a delayed duplicate cannot revive a finished transaction.

use tidewater_codec::mvcc::{LockType, SHORT_VALUE_LEN_MAX};
use tidewater_codec::{StartTs, TimeStamp};

use super::prewrite::{Change, Mutation};
use super::{CommandContext, WriteCommand};
use crate::Durability;
use crate::error::CommandError;
use crate::mvcc::{DataKey, MvccTxn};

pub(crate) struct AmendLocks {
    pub mutations: Vec<Mutation>,
    pub start_ts: StartTs,
    pub ttl_ms: u64,
    /// Readers wait from now on. The client must take its first commit timestamp afterwards, so that it is above all
    /// that have pushed.
    pub refuses_pushes: bool,
}

impl WriteCommand for AmendLocks {
    type Answer = ();
    const DURABILITY: Durability = Durability::Sync;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.mutations.iter().map(|mutation| &mutation.key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, ()), CommandError> {
        let (mut txn, start_ts) = (MvccTxn::default(), self.start_ts);
        for Mutation { key, change, .. } in &self.mutations {
            let mut lock = match context.reader.load_lock(key)? {
                Some(lock) if lock.start_ts == start_ts && lock.lock_type != LockType::Pessimistic => lock,
                _ => return Err(CommandError::TxnLockNotFound { key: key.raw(), start_ts }),
            };
            match (lock.lock_type, change) {
                (LockType::Lock, Change::Delete) => lock.lock_type = LockType::Delete,
                (LockType::Lock, Change::Put(value) | Change::Insert(value)) => {
                    lock.lock_type = LockType::Put;
                    if value.len() > SHORT_VALUE_LEN_MAX {
                        txn.put_value(key, start_ts, value.to_vec());
                    } else {
                        lock.short_value = Some(value.to_vec());
                    }
                }
                _ if lock.ttl_ms >= self.ttl_ms && !self.refuses_pushes => continue,
                _ => {}
            }
            if self.refuses_pushes {
                lock.min_commit_ts = TimeStamp::ZERO;
            }
            lock.ttl_ms = lock.ttl_ms.max(self.ttl_ms);
            txn.put_lock(key, lock);
        }
        Ok((txn, ()))
    }
}
