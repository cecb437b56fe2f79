//! Locks of point reads that follow from their place in the plan, where `reads` does not decide.
//!
//! A point read locks its keys whether or not a row is found and passes the filters. It therefore waits for an
//! uncommitted insert or update of the row, as in InnoDB.

use std::sync::{Arc, OnceLock};

use tidewater_codec::TableId;
use tidewater_planner::{LockWait, PhysicalPlan};
use tidewater_statement::Planned;
use tidewater_sysvars::Isolation;

use super::{LockKind, address};
use crate::written_as::shares_rows;

/// By the address of the plan node.
#[derive(Clone, Default)]
pub(crate) struct PointLocks(Option<Arc<[PointLock]>>);

/// A node without a kind takes no lock.
type PointLock = (usize, Option<LockKind>);

impl PointLocks {
    pub(crate) fn of(planned: &Planned, isolation: Isolation) -> Self {
        let by_isolation: &[OnceLock<Self>; 3] = planned.derived(Default::default);
        by_isolation[isolation as usize].get_or_init(|| Self::find(planned, isolation)).clone()
    }

    fn find(planned: &Planned, isolation: Isolation) -> Self {
        let (plan, mut locks) = (&planned.plan, Vec::new());
        let is_serializable = isolation == Isolation::Serializable;
        if !plan.traits.takes_locks && plan.traits.stored_tables.len() < 2 && !is_serializable {
            return Self(None);
        }
        let changed: Vec<TableId> = match &*plan.root {
            PhysicalPlan::Update(node) => {
                node.targets.iter().map(|target| target.table.source.info.id).collect()
            }
            PhysicalPlan::Delete(node) => {
                node.targets.iter().map(|target| target.table.source.info.id).collect()
            }
            _ => Vec::new(),
        };
        let other =
            (isolation != Isolation::ReadCommitted || shares_rows(planned)).then_some(LockKind::SHARED);
        let implied = |table: TableId| {
            ((is_serializable || !changed.is_empty()) && !changed.contains(&table)).then_some(other)
        };
        let mut stack: Vec<(&PhysicalPlan, Option<LockKind>)> = vec![(&plan.root, None)];
        while let Some((node, clause)) = stack.pop() {
            let table = match node {
                PhysicalPlan::PointGet(get) if get.lock.is_none() => Some(get.table.info.id),
                PhysicalPlan::BatchPointGet(get) if get.lock.is_none() => Some(get.table.info.id),
                _ => None,
            };
            let kind = table.and_then(|table| clause.map(Some).or(implied(table)));
            locks.extend(kind.map(|kind| (address(node), kind)));
            let below = match node {
                PhysicalPlan::SelectLock(lock) if lock.wait == LockWait::SkipLocked => continue,
                PhysicalPlan::SelectLock(lock) => Some(LockKind::of(lock)),
                // READ COMMITTED keeps no lock on a row that a filter rejects.
                PhysicalPlan::Selection(_) if isolation == Isolation::ReadCommitted => None,
                PhysicalPlan::Selection(_) | PhysicalPlan::Projection(_) => clause,
                _ => None,
            };
            stack.extend(node.children().into_iter().map(|child| (&**child, below)));
        }
        Self(Some(locks.into()))
    }

    pub(super) fn get(&self, node: &PhysicalPlan) -> Option<Option<LockKind>> {
        self.0.as_ref()?.iter().find(|(known, _)| *known == address(node)).map(|(_, kind)| *kind)
    }
}
