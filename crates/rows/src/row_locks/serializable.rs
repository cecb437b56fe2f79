//! Protects SERIALIZABLE transactions from each other's phantoms where range locks are not used.
//!
//! Each table has a set of *stripe* keys, which act as a table lock with an intention mode:
//!
//! | the statement | locks |
//! | --- | --- |
//! | reads by unique key | no stripe; it locks the key, whether or not there is a row |
//! | scans | all stripes, shared |
//! | inserts, or writes by unique key | the stripe of its connection, exclusively |
//! | scans to write or FOR UPDATE | all stripes, exclusively |

use std::collections::BTreeMap;

use tidewater_codec::{Key, TableId, physical_key};
use tidewater_planner::{LockWait, PhysicalPlan, TableAccess};
use tidewater_statement::Planned;

use super::LockKind;
use crate::error::DmlError;
use crate::transaction::WriteTransaction;

/// Writers whose connection ids are equal modulo this number wait for each other.
const STRIPES: u8 = 32;

/// Locks the stripes that a statement of a SERIALIZABLE transaction needs.
pub(crate) async fn lock_tables(
    open: &mut WriteTransaction,
    connection: u64,
    planned: &Planned,
) -> Result<(), DmlError> {
    let (scanned, wait) = match clause_wait(&planned.plan.root) {
        // Such a statement asks for an inconsistent view.
        LockWait::SkipLocked => (&[][..], LockWait::Default),
        wait => (&planned.plan.traits.scanned_tables[..], wait),
    };
    let mut tables: BTreeMap<TableId, bool> = scanned.iter().map(|id| (*id, false)).collect();
    for named in &planned.plan.tables {
        let Some(table) = planned.schema.table(&named.database, &named.table) else { continue };
        let is_exclusive = match named.access {
            TableAccess::Select => false,
            TableAccess::Lock => scanned.contains(&table.id),
            TableAccess::Insert | TableAccess::Update | TableAccess::Delete => !table.is_view(),
        };
        if is_exclusive {
            tables.insert(table.id, true);
        }
    }
    let own = (connection % u64::from(STRIPES)) as u8;
    for (id, is_exclusive) in tables {
        let stripes = if scanned.contains(&id) { 0..STRIPES } else { own..own + 1 };
        let keys: Vec<_> = stripes.map(|stripe| stripe_key(id, stripe)).collect();
        LockKind { shared: !is_exclusive, wait }.lock(open, keys).await?;
    }
    Ok(())
}

/// The first NOWAIT, WAIT or SKIP LOCKED among the plan's locking clauses.
fn clause_wait(root: &PhysicalPlan) -> LockWait {
    let mut stack = vec![root];
    while let Some(node) = stack.pop() {
        match node {
            PhysicalPlan::SelectLock(lock) if lock.wait != LockWait::Default => return lock.wait,
            _ => stack.extend(node.children().into_iter().map(|child| &**child)),
        }
    }
    LockWait::Default
}

/// These keys sort before the table's index entries and rows.
fn stripe_key(table: TableId, stripe: u8) -> Key {
    Key::new([physical_key::table_prefix(table.unpartitioned()).as_bytes(), &[stripe]].concat())
}
