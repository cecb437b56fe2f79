//! What a statement's operators read from: `distsql`'s readers, virtual tables, stored functions.

use std::sync::Arc;

use tidewater_distsql::{CopReader, ReadContext, UnionScanReader, build_lookup_reader, build_reader};
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Leaves};
use tidewater_expr::StoredFunction;
use tidewater_mpp::MppStatement;
use tidewater_planner::{self as planner, PhysicalPlan, ScanMethod};
use tidewater_rows::{CallFunction, CallSender, LockList, LockRows};
use tidewater_sysviews::VirtualRows;
use tidewater_types::Datum;

use crate::error::unsupported;
use crate::files::StatementFiles;

/// Builds the operators of a statement.
pub(crate) type Builder = tidewater_executor::Builder<StatementLeaves>;

/// The leaves of one statement.
#[derive(Clone)]
pub(crate) struct StatementLeaves {
    pub(crate) read: ReadContext,
    pub(crate) virtual_rows: Option<VirtualRows>,
    pub(crate) files: Option<Arc<StatementFiles>>,
    /// Keys that locking reads have seen; locked when the statement has run.
    pub(crate) locks: Arc<LockList>,
    /// Where calls of stored functions go.
    pub(crate) calls: Option<CallSender>,
    pub(crate) vector_search_width: u64,
    /// Replaces the concurrency of `read` on the inner side of index joins.
    pub(crate) lookup_join_concurrency: Option<usize>,
    /// Set if the statement scans a table that has a columnar replica.
    pub(crate) mpp: Option<Arc<MppStatement>>,
    /// False for statements that write or lock.
    pub(crate) may_read_ahead: bool,
}

impl Leaves for StatementLeaves {
    fn exec(&self) -> &ExecContext {
        &self.read.exec
    }

    fn with_exec(&self, exec: &ExecContext) -> Self {
        Self { read: self.read.with_exec(exec.clone()), ..self.clone() }
    }

    fn reader(&self, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        if let Some(mpp) = &self.mpp
            && let Some(gather) = mpp.reader(&self.read, plan)?
        {
            self.read.work.iter().for_each(|work| work.mark_incomplete());
            self.locks.note_scans(&self.read, plan)?;
            return Ok(Some(gather));
        }
        match plan {
            PhysicalPlan::VirtualTableScan(node) => {
                let file = self.files.as_ref().and_then(|files| files.scan(self.exec(), node));
                Ok(file.or_else(|| self.virtual_rows.as_ref().map(|rows| rows.scan(self.exec(), node))))
            }
            PhysicalPlan::TableReader(node) if matches!(node.scan.method(), ScanMethod::VectorIndex(_)) => {
                self.locks.note_scans(&self.read, plan)?;
                Ok(Some(Box::new(CopReader::nearest(&self.read, node, self.vector_search_width)?)))
            }
            plan => match self.locks.scan_reader(&self.read, plan, None)? {
                Some(reader) => Ok(Some(reader)),
                None => {
                    let locking = self.locks.point_context(&self.read, plan);
                    let read = locking.as_ref().unwrap_or(&self.read);
                    match self.locks.limited_point_reader(read, plan) {
                        Some(reader) => Ok(Some(reader)),
                        None => build_reader(read, plan),
                    }
                }
            },
        }
    }

    fn locks_as_it_reads(&self, plan: &PhysicalPlan) -> bool {
        self.locks.locks_as_it_reads(plan)
    }

    fn locks_any_read(&self, plan: &PhysicalPlan) -> bool {
        self.locks.locks_any_read(plan)
    }

    fn join_input(
        &self,
        join: &planner::HashJoin,
        side: planner::BuildSide,
        rows: BoxedOperator,
    ) -> BoxedOperator {
        self.locks.join_input(&self.read, join, side, rows)
    }

    fn may_read_ahead(&self) -> bool {
        self.may_read_ahead
    }

    fn lookup(&self, plan: &PhysicalPlan, keys: &[Vec<Datum>]) -> Result<Option<BoxedOperator>, ExecError> {
        let limited = self.lookup_join_concurrency.map(|requests| ReadContext {
            scan_concurrency: requests,
            lookup_concurrency: requests,
            ..self.read.clone()
        });
        let read = limited.as_ref().unwrap_or(&self.read);
        match self.locks.scan_reader(read, plan, Some(keys))? {
            Some(reader) => Ok(Some(reader)),
            None => build_lookup_reader(read, plan, keys),
        }
    }

    fn union_scan(
        &self,
        node: &planner::UnionScan,
        rows: BoxedOperator,
        keys: Option<Arc<[Vec<Datum>]>>,
    ) -> BoxedOperator {
        Box::new(UnionScanReader::new(&self.read, node, rows).looking_up(keys))
    }

    fn select_lock(&self, node: &planner::SelectLock, rows: BoxedOperator, wanted: u64) -> BoxedOperator {
        Box::new(LockRows::new(node, rows, wanted, Arc::clone(&self.locks), &self.exec().eval.time_zone))
    }

    fn call_function(
        &self,
        ctx: &ExecContext,
        node: &planner::Generate,
        function: &Arc<StoredFunction>,
        rows: BoxedOperator,
    ) -> Result<BoxedOperator, ExecError> {
        let session = self
            .calls
            .clone()
            .ok_or_else(|| ExecError::Sql(unsupported("stored functions in this statement")))?;
        Ok(Box::new(CallFunction::new(ctx, node, function, rows, session)))
    }
}
