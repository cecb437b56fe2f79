//! The operators that a writer has its session build.

use std::sync::Arc;

use tidewater_chunk::ChunkBuilder;
use tidewater_executor::{BoxedOperator, Builder, ExecContext, ExecError, Leaves, Run, WorkingRows, collect};
use tidewater_planner::{DuplicateReads, LockWait, PhysicalPlan};
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType};

use crate::calls::{CallSender, Calls, Host};
use crate::error::DmlError;
use crate::row_locks::LockList;
use crate::session::{WriteContext, WriteSession};

/// An executor [`Builder`] without the type of its leaves.
pub trait Operators: Send + Sync {
    /// Returns the context of the operators.
    fn exec(&self) -> &ExecContext;
    /// Builds the operators of a plan, optionally with the id and the rows of a working table.
    fn build_with(
        &self,
        plan: &PhysicalPlan,
        table: Option<(u64, WorkingRows)>,
    ) -> Result<BoxedOperator, ExecError>;
}

impl<L: Leaves + Sync> Operators for Builder<L> {
    fn exec(&self) -> &ExecContext {
        self.leaves.exec()
    }

    fn build_with(
        &self,
        plan: &PhysicalPlan,
        table: Option<(u64, WorkingRows)>,
    ) -> Result<BoxedOperator, ExecError> {
        let Some((id, rows)) = table else { return self.build(plan) };
        let mut builder = self.clone();
        builder.working_tables.insert(id, rows);
        builder.build(plan)
    }
}

/// Where the leaves of a plan send their requests.
#[derive(Default)]
#[non_exhaustive]
pub struct Hooks {
    /// Receives the keys to lock.
    pub locks: Arc<LockList>,
    /// Whether point reads lock their keys, and how they wait.
    pub lock_points: Option<LockWait>,
    /// Receives the calls of stored functions.
    pub calls: Option<CallSender>,
}

/// A plan that is run for single rows.
pub(crate) struct RowReads {
    operators: Box<dyn Operators>,
    calls: Calls,
    locks: Arc<LockList>,
    /// The working table that is the row, and its columns.
    row: u64,
    row_types: Vec<FieldType>,
    pub(crate) plan: Arc<PhysicalPlan>,
}

impl RowReads {
    pub(crate) fn new(
        session: &mut dyn WriteSession,
        reads: &DuplicateReads,
        planned: &Planned,
        context: &WriteContext<'_>,
        row_types: &[FieldType],
    ) -> Result<Box<Self>, DmlError> {
        let open = session.writing()?;
        let (snapshot, locks) =
            (open.writer_snapshot(), Arc::new(LockList::new(planned, open, context, None)));
        let (sender, calls) = Calls::of(planned, Host::Writer);
        let operators = session.operators(
            planned,
            context,
            snapshot,
            Hooks { calls: sender, locks: Arc::clone(&locks), ..Hooks::default() },
        );
        let (plan, row_types) = (Arc::clone(&reads.plan), row_types.to_vec());
        Ok(Box::new(Self { operators, calls, locks, row: reads.row, row_types, plan }))
    }

    pub(crate) async fn of(
        &mut self,
        session: &mut dyn WriteSession,
        row: &[Datum],
    ) -> Result<Vec<Datum>, DmlError> {
        let mut chunk = ChunkBuilder::new(&self.row_types, 1);
        chunk.push_row(row);
        let row = Run::of(self.operators.exec(), self.row_types.clone(), chunk.finish());
        let mut operator =
            self.operators.build_with(&self.plan, Some((self.row, WorkingRows::Known(row))))?;
        let chunks = Box::pin(self.calls.serve_during(session, collect(&mut *operator))).await??;
        Box::pin(self.locks.lock_noted(session.writing()?)).await?;
        let types = self.plan.field_types();
        let found = chunks.iter().find(|chunk| chunk.num_rows() > 0);
        Ok(found.map_or_else(|| vec![Datum::Null; types.len()], |chunk| chunk.row(0, &types)))
    }
}
