//! At READ COMMITTED, a read that locks waits for the uncommitted writes among the keys that it has visited, since
//! their rows may come to match. As in InnoDB, it keeps no lock on them.
//!
//! If a holder has committed, the statement runs again. Nothing stops further writers meanwhile, so it does that only a
//! few times.

use std::ops::Range;

use tidewater_codec::{Key, StartTs};
use tidewater_planner::LockWait;
use tidewater_txn::TxnError;
use tidewater_txn::internal::{RangeMode, ScanOrder, await_keys, check_conflict, lock_scanned};

use super::{LockKind, Timing, lock_wait};
use crate::error::DmlError;
use crate::transaction::WriteTransaction;

/// One repetition sees all writes that preceded the statement. A limit or a join can lead it to other keys.
const PROBE_CONFLICTS_MAX: u32 = 3;
/// A statement whose probe is blocked looks for the holder's lock among this many of its matching rows.
pub(crate) const CHECKED_ROWS_MAX: usize = 1024;

/// Whether the reads of the current attempt probe.
pub(super) fn is_probing(open: &WriteTransaction) -> bool {
    open.probe_conflicts < PROBE_CONFLICTS_MAX
}

/// The keys that one read has visited.
pub(super) struct Probe {
    pub(super) ranges: Vec<Range<Key>>,
    pub(super) wait: LockWait,
}

/// Probes that have met a lock, each with its holder. The statement must [wait](Self::wait) before it locks its rows.
#[derive(Default)]
#[must_use]
pub(crate) struct BlockedProbes(Vec<(Probe, StartTs)>);

impl BlockedProbes {
    /// Sends probes without waiting.
    pub(super) async fn among(open: &mut WriteTransaction, mut probes: Vec<Probe>) -> Result<Self, DmlError> {
        // One probe reports a conflict only after it has passed all its ranges, so a busy table hides no other.
        probes.dedup_by(|next, probe| {
            probe.wait == next.wait && {
                probe.ranges.append(&mut next.ranges);
                true
            }
        });
        let mut blocked = Vec::new();
        for probe in probes.into_iter().filter(|probe| !probe.ranges.is_empty()) {
            match send(open, probe.ranges.clone(), LockWait::NoWait).await {
                Err(DmlError::Txn(TxnError::LockNotAvailable { holder, .. })) => {
                    blocked.push((probe, holder))
                }
                result => result?,
            }
        }
        Ok(Self(blocked))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits for the holders, and fails with a write conflict if one commits a change to the visited keys.
    ///
    /// Probes wake all at once. If the first holder has one of the matching `rows`, the statement therefore queues for
    /// that row, which keeps the order of arrival. As in InnoDB, it holds the rows before it, but none after it.
    pub(crate) async fn wait(
        self,
        open: &mut WriteTransaction,
        rows: &[(Key, LockKind)],
    ) -> Result<(), DmlError> {
        let Some((_, first_holder)) = self.0.first() else { return Ok(()) };
        let rows = &rows[..rows.len().min(CHECKED_ROWS_MAX)];
        let keys = Vec::from_iter(rows.iter().map(|(key, _)| key.clone()));
        let check = await_keys(&open.txn, &keys, true, tidewater_txn::LockWait::NoWait);
        match open.interrupt.interruptible(check).await? {
            Err(TxnError::LockNotAvailable { key, holder }) => {
                if let Some((_, kind)) = rows.iter().find(|(row, _)| *row == key && holder == *first_holder) {
                    let earlier = rows.iter().filter(|(row, own)| *row <= key && own == kind);
                    kind.lock_existing(open, earlier.map(|(row, _)| row.clone()).collect(), Timing::End)
                        .await?;
                }
            }
            result => result?,
        }
        for (probe, _) in self.0 {
            send(open, probe.ranges, probe.wait).await?;
        }
        Ok(())
    }
}

async fn send(open: &mut WriteTransaction, ranges: Vec<Range<Key>>, wait: LockWait) -> Result<(), DmlError> {
    // An earlier conflict of this attempt does not count.
    check_conflict(&open.txn)?;
    let probing =
        lock_scanned(&mut open.txn, ranges, RangeMode::Probe, ScanOrder::Ascending, lock_wait(wait));
    let result = open.interrupt.interruptible(probing).await?;
    open.probe_conflicts += u32::from(matches!(result, Err(TxnError::WriteConflict { .. })));
    Ok(result?)
}
