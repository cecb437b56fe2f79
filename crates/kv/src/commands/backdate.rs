//! Backdate: writes values as if they had been committed at a past snapshot, without locks and without conflicts.
//!
//! It is for keys that are derived from what that snapshot shows and that no client reads yet: the entries of an index
//! under construction. Whatever a writer has done or will do to such a key since the snapshot lies above and wins.
//!
//! That holds only while the writer's deletions are still there. So a request is declined once garbage collection may
//! have passed its snapshot.

use tidewater_codec::mvcc::{SHORT_VALUE_LEN_MAX, Write, WriteType};
use tidewater_codec::{CommitTs, StartTs};

use super::{CommandContext, WriteCommand};
use crate::Durability;
use crate::concurrency::ConcurrencyManager;
use crate::error::CommandError;
use crate::mvcc::{DataKey, MvccTxn};

/// Far below the shortest life of old versions: a former leader of the region may have collected garbage, too.
const AGE_MS_MAX: u64 = 60_000;

pub(crate) struct Backdate {
    pub pairs: Vec<(DataKey, Vec<u8>)>,
    /// No other transaction begins or commits at either, so no record is overwritten.
    pub start_ts: StartTs,
    pub commit_ts: CommitTs,
}

impl WriteCommand for Backdate {
    /// Whether the values were written.
    type Answer = bool;

    const DURABILITY: Durability = Durability::Sync;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.pairs.iter().map(|(key, _)| key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, bool), CommandError> {
        let mut txn = MvccTxn::default();
        if !may_backdate(self.start_ts, self.commit_ts, context.concurrency) {
            return Ok((txn, false));
        }
        for (key, value) in &self.pairs {
            let is_short = value.len() <= SHORT_VALUE_LEN_MAX;
            if !is_short {
                txn.put_value(key, self.start_ts, value.clone());
            }
            txn.put_write(
                key,
                self.commit_ts,
                &Write::new(WriteType::Put, self.start_ts, is_short.then(|| value.clone())),
            );
        }
        Ok((txn, true))
    }
}

/// Whether no deletion that lies above this commit can have been collected.
pub(crate) fn may_backdate(start_ts: StartTs, commit_ts: CommitTs, concurrency: &ConcurrencyManager) -> bool {
    let age_ms = concurrency.max_ts().physical_ms().saturating_sub(commit_ts.0.physical_ms());
    commit_ts.0 > start_ts.0 && commit_ts.0 > concurrency.collected() && age_ms <= AGE_MS_MAX
}
