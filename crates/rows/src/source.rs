//! The rows below a writer or a locking query. Their operators send function calls and lock requests to the session.

use std::sync::Arc;
use std::task::Poll;

use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecError, MemoryReservation};
use tidewater_planner::{LockWait, PhysicalPlan};
use tidewater_statement::Planned;
use tidewater_types::on_heap;
use tokio::sync::mpsc;

use crate::call_order::writes_between_calls;
use crate::calls::{Calls, Host};
use crate::error::DmlError;
use crate::large_values::unused_columns;
use crate::operators::Hooks;
use crate::plans::skips_locked;
use crate::row_locks::{LockAtOnce, LockList};
use crate::session::{WriteContext, WriteSession};

/// Rows that a statement has read before it does something with them, and the charge for them.
pub struct RowsRead {
    /// The rows.
    pub chunks: Vec<Chunk>,
    /// Their charge against the memory quota. A single row has none.
    pub memory: Option<MemoryReservation>,
}

/// Reads all rows of a plan below a writer, as the statement sees them.
pub async fn read_rows(
    session: &mut dyn WriteSession,
    plan: &PhysicalPlan,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<RowsRead, DmlError> {
    RowSource::open(session, plan, planned, context).await?.read_all(session).await
}

/// The input of INSERT or UPDATE.
pub(crate) enum WriterInput {
    Buffered {
        chunks: std::vec::IntoIter<Chunk>,
        _memory: Option<MemoryReservation>,
    },
    /// Read on demand, so that stored functions see the rows that the statement has already written.
    Streamed(Box<RowSource>),
}

impl WriterInput {
    pub(crate) async fn open(
        session: &mut dyn WriteSession,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &WriteContext<'_>,
    ) -> Result<Self, DmlError> {
        let source = RowSource::open(session, plan, planned, context).await?;
        if writes_between_calls(&planned.plan) {
            return Ok(Self::Streamed(Box::new(source)));
        }
        let RowsRead { chunks, memory } = source.read_all(session).await?;
        Ok(Self::Buffered { chunks: chunks.into_iter(), _memory: memory })
    }

    /// The remaining rows, if they are known in advance.
    pub(crate) fn buffered(&self) -> Option<&[Chunk]> {
        match self {
            Self::Buffered { chunks, .. } => Some(chunks.as_slice()),
            Self::Streamed(_) => None,
        }
    }

    pub(crate) async fn next(&mut self, session: &mut dyn WriteSession) -> Result<Option<Chunk>, DmlError> {
        match self {
            Self::Buffered { chunks, .. } => Ok(chunks.next()),
            Self::Streamed(source) => Box::pin(source.next(session)).await,
        }
    }
}

/// A running plan that reads the transaction's state as of the start of the statement.
pub(crate) struct RowSource {
    operator: BoxedOperator,
    requests: Requests,
    /// Keys to lock after the last row.
    locks: Arc<LockList>,
    memory: MemoryReservation,
}

impl RowSource {
    pub(crate) async fn open(
        session: &mut dyn WriteSession,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &WriteContext<'_>,
    ) -> Result<Self, DmlError> {
        let open = session.writing()?;
        let snapshot = open.writer_snapshot().omitting_large_values(unused_columns(planned, context.scope));
        let changes = matches!(&*planned.plan.root, PhysicalPlan::Update(_) | PhysicalPlan::Delete(_));
        let (at_once, receiver) = skips_locked(planned).then(mpsc::unbounded_channel).unzip();
        let locks = Arc::new(LockList::new(planned, open, context.scope, at_once));
        let (sender, calls) = Calls::of(planned, Host::Writer);
        let hooks = Hooks {
            locks: Arc::clone(&locks),
            lock_points: changes.then_some(LockWait::Default),
            calls: sender,
        };
        let operators = session.operators(planned, context, snapshot, hooks);
        let mut operator = operators.build_with(plan, None)?;
        let memory = operators.exec().memory.child("rows to write").reservation();
        let mut requests = Requests { calls, locks: receiver };
        requests.serve(session, operator.open()).await?;
        Ok(Self { operator, requests, locks, memory })
    }

    pub(crate) async fn read_all(mut self, session: &mut dyn WriteSession) -> Result<RowsRead, DmlError> {
        let mut chunks = Vec::new();
        while let Some(chunk) = self.next(session).await? {
            self.memory.grow(chunk.memory_size())?;
            chunks.push(chunk);
        }
        Ok(RowsRead { chunks, memory: Some(self.memory) })
    }

    async fn next(&mut self, session: &mut dyn WriteSession) -> Result<Option<Chunk>, DmlError> {
        if let Some(chunk) = self.requests.serve(session, self.operator.next()).await? {
            return Ok(Some(chunk));
        }
        self.operator.close().await;
        let open = session.writing()?;
        on_heap(|| self.locks.lock_noted(open)).await?;
        Ok(None)
    }
}

struct Requests {
    calls: Calls,
    locks: Option<mpsc::UnboundedReceiver<LockAtOnce>>,
}

impl Requests {
    async fn serve<T>(
        &mut self,
        session: &mut dyn WriteSession,
        mut work: impl Future<Output = Result<T, ExecError>> + Unpin,
    ) -> Result<T, DmlError> {
        // Most operators finish without a request.
        match futures::poll!(&mut work) {
            Poll::Ready(result) => Ok(result?),
            Poll::Pending => on_heap(|| self.serve_pending(session, work)).await,
        }
    }

    async fn serve_pending<T>(
        &mut self,
        session: &mut dyn WriteSession,
        mut work: impl Future<Output = Result<T, ExecError>> + Unpin,
    ) -> Result<T, DmlError> {
        loop {
            tokio::select! {
                biased;
                result = &mut work => return Ok(result?),
                Some(call) = self.calls.next() => self.calls.serve(session, call).await?,
                Some(request) = async { self.locks.as_mut()?.recv().await } => {
                    let skipped = request.kind.lock(session.writing()?, request.keys).await?;
                    // An operator that has been dropped needs no response.
                    let _ = request.skipped.send(skipped);
                }
            }
        }
    }
}
