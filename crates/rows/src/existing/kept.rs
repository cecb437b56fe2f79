//! The duplicates that an optimistic statement leaves unwritten. Its result depends on them, but its commit checks only
//! the keys that it has written or locked.

use tidewater_codec::Key;
use tidewater_txn::TxnError;
use tidewater_types::on_heap;

use crate::error::DmlError;
use crate::key_set::{KeySet, Purpose};
use crate::session::WriteContext;
use crate::transaction::WriteTransaction;

pub(crate) struct KeptDuplicates {
    keys: KeySet,
    is_autocommit: bool,
}

impl KeptDuplicates {
    pub(crate) fn new(context: &WriteContext<'_>) -> Self {
        Self { keys: KeySet::default(), is_autocommit: context.is_autocommit() }
    }

    /// Notes a row or a unique entry, unless it is written. A pessimistic statement has locked it already.
    pub(crate) fn note(&mut self, open: &WriteTransaction, key: Key) -> Result<(), TxnError> {
        if !open.is_pessimistic() && open.own_write(&key)?.is_none() {
            self.keys.insert(&open.txn, key)?;
        }
        Ok(())
    }

    /// Ends the statement. A transaction that stays optimistic takes the locks at its commit.
    pub(crate) async fn lock(&self, open: &mut WriteTransaction, purpose: Purpose) -> Result<(), DmlError> {
        if self.keys.is_empty() {
            return Ok(());
        }
        // A commit without writes checks nothing, so it would not wait for the locks of others.
        if self.is_autocommit && open.txn.buffer().is_empty() {
            open.txn.try_make_pessimistic();
        }
        on_heap(|| self.keys.lock(open, purpose)).await
    }
}
