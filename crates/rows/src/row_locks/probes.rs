//! At READ COMMITTED, a scan that locks waits for the uncommitted writes among the keys that it has visited, since
//! their rows may come to match. As in InnoDB, it keeps no lock on them.
//!
//! If a holder has committed, the statement runs again. Nothing stops further writers meanwhile, so only the first
//! attempts probe.

use std::ops::Range;

use tidewater_codec::Key;
use tidewater_planner::LockWait;
use tidewater_txn::TxnError;
use tidewater_txn::internal::{RangeMode, ScanOrder, await_keys, lock_scanned};

use super::lock_wait;
use crate::error::DmlError;
use crate::transaction::WriteTransaction;

/// One attempt sees all writes that preceded the statement. A limit or a join can lead the next ones to other keys.
const PROBING_ATTEMPTS_MAX: u32 = 3;

/// Whether the scans of the current attempt probe.
pub(super) fn is_probing(open: &WriteTransaction) -> bool {
    open.failed_attempts < PROBING_ATTEMPTS_MAX
}

/// The keys that one scan has visited.
pub(super) struct Probe {
    pub(super) ranges: Vec<Range<Key>>,
    pub(super) wait: LockWait,
}

/// Probes that have met a lock. The statement must [wait](Self::wait) for them before it uses its rows.
#[derive(Default)]
#[must_use]
pub(crate) struct BlockedProbes(Vec<Probe>);

impl BlockedProbes {
    /// Sends a probe without waiting, and keeps it if it is blocked.
    pub(super) async fn try_probe(
        &mut self,
        open: &mut WriteTransaction,
        probe: Probe,
    ) -> Result<(), DmlError> {
        if probe.ranges.is_empty() {
            return Ok(());
        }
        match send(open, probe.ranges.clone(), LockWait::NoWait).await {
            Err(DmlError::Txn(TxnError::LockNotAvailable { .. })) => self.0.push(probe),
            result => result?,
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits before the statement locks its matching rows, so that the holders can still lock those. If one of the rows
    /// is locked too, it does nothing: the queue of a row serves requests in order, and probes wake all at once.
    pub(crate) async fn wait_if_free(
        &mut self,
        open: &mut WriteTransaction,
        rows: &[Key],
    ) -> Result<(), DmlError> {
        if self.is_empty() {
            return Ok(());
        }
        let check = await_keys(&open.txn, rows, true, tidewater_txn::LockWait::NoWait);
        match open.interrupt.interruptible(check).await? {
            Ok(()) => self.wait(open).await,
            Err(TxnError::LockNotAvailable { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails with a write conflict if a holder commits a change to the visited keys.
    pub(crate) async fn wait(&mut self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        for probe in std::mem::take(&mut self.0) {
            send(open, probe.ranges, probe.wait).await?;
        }
        Ok(())
    }
}

async fn send(open: &mut WriteTransaction, ranges: Vec<Range<Key>>, wait: LockWait) -> Result<(), DmlError> {
    let probing =
        lock_scanned(&mut open.txn, ranges, RangeMode::Probe, ScanOrder::Ascending, lock_wait(wait));
    Ok(open.interrupt.interruptible(probing).await??)
}
