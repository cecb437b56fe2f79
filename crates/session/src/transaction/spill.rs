//! The temporary files of transactions, which share a directory and a quota with those of operators.

use std::path::PathBuf;
use std::sync::Arc;

use tidewater_executor::MemoryTracker;
use tidewater_txn::Transaction;
use tidewater_txn::internal::{Spill, TempSpace, enable_spill};
use tidewater_types::internal::{Shortcut, Shortcuts};

use crate::variables::GlobalVariables;

/// Where the transactions of a node spill.
pub(crate) struct TransactionSpill {
    spill: Arc<Spill>,
    variables: Arc<GlobalVariables>,
}

impl TransactionSpill {
    pub(crate) fn new(variables: &Arc<GlobalVariables>, disk: &MemoryTracker, shortcuts: Shortcuts) -> Self {
        let space = Box::new(Space { variables: Arc::clone(variables), disk: disk.clone() });
        let threshold = (!shortcuts.has(Shortcut::WritesInMemory)).then_some(Spill::FEW_KEYS);
        Self { spill: Spill::new(space, threshold), variables: Arc::clone(variables) }
    }

    /// Lets a transaction spill, unless `tidb_enable_tmp_storage_on_oom` forbids temporary files.
    pub(super) fn enable(&self, txn: &mut Transaction) {
        if self.variables.spilling().is_some() {
            enable_spill(txn, &self.spill);
        }
    }
}

struct Space {
    variables: Arc<GlobalVariables>,
    disk: MemoryTracker,
}

impl TempSpace for Space {
    fn directory(&self) -> PathBuf {
        self.variables.values().by_name("tmpdir").into()
    }

    fn reserve(&self, bytes: u64) -> bool {
        if let Some((_, quota)) = self.variables.spilling() {
            self.disk.set_quota(quota);
        }
        self.disk.consume(bytes).is_ok()
    }

    fn release(&self, bytes: u64) {
        self.disk.release(bytes);
    }
}
