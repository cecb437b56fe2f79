//! What a statement's operators read from: `distsql`'s readers, virtual tables, stored functions.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_catalog::TableInfo;
use tidewater_chunk::Chunk;
use tidewater_distsql::{ReadContext, UnionScanReader, build_lookup_reader, build_reader};
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Leaves, Operator, Values};
use tidewater_expr::StoredFunction;
use tidewater_planner::{self as planner, PhysicalPlan, ScanColumn};
use tidewater_rows::{CallFunction, CallSender, LockList, LockRows};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::error::unsupported;
use crate::infoschema::Row;

/// Builds the operators of a statement.
pub(crate) type Builder = tidewater_executor::Builder<StatementLeaves>;

/// Computes the rows of virtual tables, for which others may have to be asked.
pub(crate) type VirtualRows = Arc<dyn Fn(&Arc<TableInfo>) -> AskedRows + Send + Sync>;

/// Rows that are on their way.
type AskedRows = BoxFuture<'static, Result<Vec<Row>, SqlError>>;

/// The leaves of one statement.
#[derive(Clone)]
pub(crate) struct StatementLeaves {
    pub(crate) read: ReadContext,
    pub(crate) virtual_rows: Option<VirtualRows>,
    /// Keys that locking reads have seen; locked when the statement has run.
    pub(crate) locks: Arc<LockList>,
    /// Where calls of stored functions go.
    pub(crate) calls: Option<CallSender>,
}

impl StatementLeaves {
    fn virtual_scan(&self, node: &planner::VirtualTableScan) -> BoxedOperator {
        let schema = node.base.field_types();
        Box::new(VirtualScan {
            ctx: self.exec().clone(),
            columns: node.columns.clone(),
            asked: self.virtual_rows.as_ref().map(|provider| provider(&node.table.info)),
            values: Values::empty(self.exec(), schema),
        })
    }
}

impl Leaves for StatementLeaves {
    fn exec(&self) -> &ExecContext {
        &self.read.exec
    }

    fn with_exec(&self, exec: &ExecContext) -> Self {
        Self { read: self.read.with_exec(exec.clone()), ..self.clone() }
    }

    fn reader(&self, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        match plan {
            PhysicalPlan::VirtualTableScan(node) => Ok(Some(self.virtual_scan(node))),
            plan => {
                build_reader(self.locks.point_context(&self.read, plan).as_ref().unwrap_or(&self.read), plan)
            }
        }
    }

    fn lookup(&self, plan: &PhysicalPlan, keys: &[Vec<Datum>]) -> Result<Option<BoxedOperator>, ExecError> {
        build_lookup_reader(&self.read, plan, keys)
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

/// Gives the rows of a virtual table; they are asked for when it is opened.
struct VirtualScan {
    ctx: ExecContext,
    columns: Arc<[ScanColumn]>,
    /// Until it is opened.
    asked: Option<AskedRows>,
    values: Values,
}

#[async_trait]
impl Operator for VirtualScan {
    fn schema(&self) -> &[FieldType] {
        self.values.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        let Some(asked) = self.asked.take() else { return Ok(()) };
        let cell = |row: &Row, column: &ScanColumn| match column {
            ScanColumn::Column(offset) => row.get(*offset).cloned().unwrap_or(Datum::Null),
            ScanColumn::RowId | ScanColumn::Partition => Datum::Null,
        };
        let rows = asked.await.map_err(ExecError::Sql)?;
        let rows = rows.iter().map(|row| self.columns.iter().map(|column| cell(row, column)).collect());
        let rows = rows.collect();
        self.values = Values::from_rows(&self.ctx, self.values.schema().to_vec(), rows);
        self.values.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.values.next().await
    }

    async fn close(&mut self) {
        self.values.close().await;
    }
}
