//! The prewrite of many ascending keys, whose locks enter the engine as a sorted run.

use tidewater_codec::mvcc::SHORT_VALUE_LEN_MAX;
use tidewater_codec::{Pairs, TimeStamp};

use super::{Change, Checked, CommitPath, Prewrite, PrewriteAnswer, write_locks};
use crate::commands::CommandContext;
use crate::commands::resolve_lock::sorted::KeySpan;
use crate::error::CommandError;
use crate::mvcc::{DataKey, MvccTxn};

/// The type, the timestamps and the other numbers of a lock record, and its lengths in a run.
const LOCK_FIELDS_BYTES: usize = 64;
/// The client deals with these before it repeats the request.
const LOCKS_REPORTED_MAX: usize = 1_024;

impl Prewrite {
    /// Whether the command may be executed by [`Self::execute_sorted`].
    pub(crate) fn is_sorted(&self) -> bool {
        self.path == CommitPath::TwoPhase
            && self.is_large()
            && !self.mutations.is_empty()
            && !self.mutations.iter().any(|mutation| mutation.must_be_held)
            && self.mutations.is_sorted_by(|one, next| one.key < next.key)
    }

    /// The first and the last key of a command that [is sorted](Self::is_sorted).
    pub(crate) fn bounds(&self) -> (&DataKey, &DataKey) {
        (&self.mutations[0].key, &self.mutations[self.mutations.len() - 1].key)
    }

    /// The engine keys from the first to the last of [`Self::bounds`].
    pub(crate) fn span(&self) -> KeySpan {
        let (first, last) = self.bounds();
        first.to_vec()..[last.as_bytes(), &[0]].concat()
    }

    /// A generous estimate of the size of the lock records.
    pub(crate) fn lock_bytes(&self) -> usize {
        let value_len = |change: &Change| match change {
            Change::Put(value) | Change::Insert(value) if value.len() <= SHORT_VALUE_LEN_MAX => value.len(),
            _ => 0,
        };
        let fixed = LOCK_FIELDS_BYTES + self.primary.as_bytes().len();
        self.mutations.iter().map(|each| fixed + each.key.as_bytes().len() + value_len(&each.change)).sum()
    }

    /// Makes the same checks as `execute`. The run has to be written before the transaction.
    ///
    /// A lock with a long value stays in the transaction, so that a crash leaves no value without its lock.
    pub(crate) fn execute_sorted(
        &self,
        context: &mut CommandContext<'_>,
    ) -> Result<(Pairs, MvccTxn, PrewriteAnswer), CommandError> {
        let answer =
            |locked| PrewriteAnswer { locked, min_commit_ts: TimeStamp::ZERO, one_phase_commit_ts: None };
        let refusal = |locked| Ok((Pairs::default(), MvccTxn::default(), answer(locked)));
        context.concurrency.note_read(self.start_ts.0);
        let primary = DataKey::from_raw(self.primary.as_bytes());
        let (mut run, mut txn) = (Pairs::with_capacity(self.lock_bytes()), MvccTxn::default());
        let mut record = Vec::new();
        let (mut locked, mut checked, mut batched) = (Vec::new(), Vec::new(), Vec::new());
        let mut accesses = Vec::with_capacity(self.mutations.len());
        // No waiter can join the queue of a latched key.
        let may_have_waiters = !context.waits.is_idle();
        for mutation in &self.mutations {
            match self.prewrite_key(context, mutation, mutation.key == primary, &mut checked) {
                Ok(Checked::Passed | Checked::DoneBefore { .. }) => {}
                Ok(Checked::CommittedBefore { .. }) => return refusal(Vec::new()),
                Err(error @ CommandError::Locked { .. }) => locked.push(error),
                Err(error) => return Err(error),
            }
            if locked.len() >= LOCKS_REPORTED_MAX {
                break;
            }
            let Some(new) = checked.pop() else { continue };
            accesses.push((&mutation.key, new.access));
            if !new.long_value.is_empty() {
                batched.push(new);
                continue;
            }
            record.clear();
            new.lock.encode(&mut record);
            run.push(new.key.as_bytes(), &record);
            // The scheduler tells waiters and range locks only of a transaction that is not empty.
            if new.replaces_pessimistic || txn.pessimistic.is_empty() {
                txn.forget_pessimistic(&new.key);
            }
            txn.newest_ts = txn.newest_ts.max(self.start_ts.0).max(new.lock.min_commit_ts);
            if may_have_waiters {
                txn.acquired.push((new.key, self.start_ts));
            }
        }
        self.check_not_collected(context)?;
        if !locked.is_empty() {
            return refusal(locked);
        }
        match context.ranges.admit_prewrite(self.start_ts, accesses.iter().copied()) {
            Ok(prewriting) => txn.prewriting = Some(prewriting),
            Err((key, holder)) => return refusal(vec![holder.refusal(&key)]),
        }
        write_locks(&mut txn, batched);
        Ok((run, txn, answer(Vec::new())))
    }
}
