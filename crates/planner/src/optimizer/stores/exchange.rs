//! How rows are divided among the tasks of a fragment, and the exchanges that change it.

use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{ExchangeType, PhysicalPlan};
use tidewater_types::TypeCode;

use crate::optimizer::access::schema_width;
use crate::optimizer::distribution::{column_id, has_subset, projected_keys};
use crate::optimizer::reader::Task;
use crate::optimizer::{Optimizer, bind_all, cost};

/// The division that an operator requires of its input.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Layout {
    Any,
    /// Rows with equal values of these expressions are in the same task.
    Grouped(Vec<Expr>),
    /// One task has all rows.
    Single,
}

impl Layout {
    /// A layout that keeps groups together. Any subset of their keys does.
    pub(super) fn grouped<'e>(keys: impl IntoIterator<Item = &'e Expr>) -> Self {
        let keys: Vec<_> =
            keys.into_iter().filter(|key| is_hashable(key) && !key.is_constant()).cloned().collect();
        if keys.is_empty() { Self::Single } else { Self::Grouped(keys) }
    }

    pub(super) fn accepts(&self, placement: &Placement) -> bool {
        match (self, placement) {
            (Self::Any, _) | (_, Placement::Single) => true,
            (Self::Grouped(keys), Placement::Partitioned(own)) => has_subset(own, keys),
            (Self::Single, Placement::Partitioned(_)) => false,
        }
    }
}

/// The division that a plan on the stores delivers.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Placement {
    /// Each row is in one task. For each of these lists of column ids, that is the task that their values hash to,
    /// or that reads these values of a scan that is divided by key.
    Partitioned(Vec<Vec<u64>>),
    /// A chain of operators above a pass-through exchange.
    Single,
}

impl Placement {
    pub(crate) const ARBITRARY: Self = Self::Partitioned(Vec::new());

    pub(super) fn keys(&self) -> &[Vec<u64>] {
        if let Self::Partitioned(keys) = self { keys } else { &[] }
    }

    pub(super) fn project(&mut self, exprs: &[Expr], schema: &[ColumnRef]) {
        if let Self::Partitioned(keys) = self {
            *keys = projected_keys(keys, exprs, schema);
        }
    }
}

/// Whether values that compare as equal have one representation to hash.
pub(super) fn is_hashable(key: &Expr) -> bool {
    use TypeCode::{Bit, Enum, Json, Null, Set};
    !matches!(key.field_type_ref().code, Json | Enum | Set | Bit | Null)
}

impl Optimizer<'_> {
    /// Adds an exchange unless the task has the layout already.
    pub(super) fn arrange(&self, task: Task, layout: &Layout) -> Task {
        match layout {
            _ if layout.accepts(&task.placement) => task,
            Layout::Grouped(keys) => self.exchange(task, ExchangeType::Hash(keys), 1.0),
            _ => self.exchange(task, ExchangeType::PassThrough, 1.0),
        }
    }

    /// Ends a fragment. `share` is the part of its rows that runtime filters leave.
    pub(super) fn exchange(&self, task: Task, kind: ExchangeType<'_>, share: f64) -> Task {
        let (tasks, rows, below) = (self.mpp.tasks(), task.rows() * share, task.cost_at_root());
        let child = Arc::new(task.close());
        let transfer = cost::network(rows, schema_width(child.schema().iter()));
        let (plan, placement, work) = match kind {
            ExchangeType::Hash(keys) => {
                let ids: Option<Vec<u64>> = keys.iter().map(column_id).collect();
                let keys = bind_all(keys.to_vec(), child.schema());
                let plan = PhysicalPlan::exchange(ExchangeType::Hash(&keys), child);
                (plan, Placement::Partitioned(Vec::from_iter(ids)), cost::exchange(rows) + 2.0 * transfer)
            }
            ExchangeType::PassThrough => {
                (PhysicalPlan::exchange(kind, child), Placement::Single, transfer * tasks)
            }
            _ => (PhysicalPlan::exchange(kind, child), Placement::ARBITRARY, transfer * (1.0 + tasks)),
        };
        Task { placement, ..Task::root(plan, below + work + cost::FRAGMENT * tasks) }
    }
}
