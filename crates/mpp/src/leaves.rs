//! The leaves of a fragment, on a store or on a SQL node that runs an MPP plan itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_distsql::{CopStats, ReadContext, build_reader};
use tidewater_executor::{BoxedOperator, Builder, ExecContext, ExecError, Leaves, NodeStats, Workers};
use tidewater_expr::StoredFunction;
use tidewater_plan::{Generate, PhysicalPlan, SelectLock, UnionScan};
use tidewater_types::Datum;

/// The operators of a decoded fragment's leaves, by the numbers of the working tables that stand for them.
pub(crate) type Inputs = BTreeMap<u64, BoxedOperator>;

pub(crate) fn builder(
    read: ReadContext,
    inputs: Inputs,
    workers: Workers,
    stats: Option<NodeStats>,
) -> Builder<FragmentLeaves> {
    let rows = read.cop_stats.as_ref().and_then(CopStats::row_counts).cloned();
    let mut builder = Builder::new(FragmentLeaves { read, inputs: Arc::new(Mutex::new(inputs)) }, workers);
    builder.stats = stats;
    if let Some(rows) = rows {
        builder.count_rows(rows);
    }
    builder
}

#[derive(Clone)]
pub(crate) struct FragmentLeaves {
    read: ReadContext,
    inputs: Arc<Mutex<Inputs>>,
}

impl Leaves for FragmentLeaves {
    fn exec(&self) -> &ExecContext {
        &self.read.exec
    }

    fn with_exec(&self, exec: &ExecContext) -> Self {
        Self { read: self.read.with_exec(exec.clone()), inputs: Arc::clone(&self.inputs) }
    }

    fn reader(&self, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        match plan {
            PhysicalPlan::WorkingTable(node) => Ok(self.inputs.lock().remove(&node.table)),
            plan => build_reader(&self.read, plan),
        }
    }

    fn lookup(&self, _: &PhysicalPlan, _: &[Vec<Datum>]) -> Result<Option<BoxedOperator>, ExecError> {
        Err(ExecError::InvalidPlan { reason: "an index join in an MPP fragment" })
    }

    fn union_scan(&self, _: &UnionScan, _: BoxedOperator, _: Option<Arc<[Vec<Datum>]>>) -> BoxedOperator {
        unreachable!("fragments do not read uncommitted rows")
    }

    fn select_lock(&self, _: &SelectLock, _: BoxedOperator, _: u64) -> BoxedOperator {
        unreachable!("fragments do not lock rows")
    }

    fn call_function(
        &self,
        _: &ExecContext,
        _: &Generate,
        _: &Arc<StoredFunction>,
        _: BoxedOperator,
    ) -> Result<BoxedOperator, ExecError> {
        Err(ExecError::InvalidPlan { reason: "a stored function in an MPP fragment" })
    }
}
