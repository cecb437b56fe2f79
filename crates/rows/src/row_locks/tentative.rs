//! At READ COMMITTED, an UPDATE or DELETE locks a row that it finds by key in order to wait for the newest version. As
//! in InnoDB, it releases the lock if its filter rejects that version.

use std::collections::BTreeSet;

use tidewater_codec::Key;
use tidewater_distsql::internal::listed_row_keys;
use tidewater_planner::PhysicalPlan;
use tidewater_sysvars::Isolation;
use tidewater_txn::internal::{is_untouched, release_unwritten};

use crate::error::DmlError;
use crate::key_set::KeySet;
use crate::session::{Scope, WriteContext};
use crate::transaction::WriteTransaction;

/// The keys that the transaction had not locked before the statement. They outlast its attempts, as their locks do.
#[derive(Default)]
pub(crate) struct TentativeLocks(BTreeSet<Key>);

impl TentativeLocks {
    /// Notes the rows that the input of a statement names by primary key, before it is read.
    pub(crate) fn note_input(
        &mut self,
        open: &WriteTransaction,
        context: &WriteContext<'_>,
        input: &PhysicalPlan,
    ) -> Result<(), DmlError> {
        if let PhysicalPlan::Selection(filter) = input
            && applies(open, context)
        {
            self.note(open, context, &listed_row_keys(&filter.child, context.eval)?);
        }
        Ok(())
    }

    /// Notes keys before they are locked.
    pub(crate) fn note(&mut self, open: &WriteTransaction, context: &WriteContext<'_>, keys: &[Key]) {
        if applies(open, context) {
            self.0.extend(keys.iter().filter(|key| is_untouched(&open.txn, key)).cloned());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Releases all but the keys of the rows that have passed the filter.
    pub(crate) async fn release(
        &mut self,
        open: &mut WriteTransaction,
        accepted: &KeySet,
    ) -> Result<(), DmlError> {
        let mut rejected = Vec::new();
        for key in &self.0 {
            if !accepted.contains(key)? {
                rejected.push(key.clone());
            }
        }
        release_unwritten(&mut open.txn, rejected).await;
        Ok(())
    }
}

fn applies(open: &WriteTransaction, context: &WriteContext<'_>) -> bool {
    open.isolation == Isolation::ReadCommitted && context.scope == Scope::Transaction && open.is_pessimistic()
}
