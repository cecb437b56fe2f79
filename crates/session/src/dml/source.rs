//! The rows below a writer or a locking query. Their operators send function calls and lock requests to the session.

use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecError, MemoryReservation};
use tidewater_planner::{LockWait, PhysicalPlan};
use tokio::sync::mpsc;

use super::DmlError;
use crate::context::Statement;
use crate::programs::{Calls, Host, writes_between_calls};
use crate::query::Planned;
use crate::row_locks::{LockAtOnce, LockList, PointLocks};
use crate::session::Session;

/// Rows that a statement has read before it does something with them, and the charge for them.
pub(crate) struct RowsRead {
    pub(crate) chunks: Vec<Chunk>,
    pub(crate) memory: MemoryReservation,
}

/// The input of INSERT or UPDATE.
pub(super) enum WriterInput {
    Buffered {
        chunks: std::vec::IntoIter<Chunk>,
        _memory: MemoryReservation,
    },
    /// Read on demand, so that stored functions see the rows that the statement has already written.
    Streamed(Box<RowSource>),
}

impl WriterInput {
    pub(super) async fn open(
        session: &mut Session,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &Statement,
    ) -> Result<Self, DmlError> {
        let source = RowSource::open(session, plan, planned, context).await?;
        if writes_between_calls(&planned.plan) {
            return Ok(Self::Streamed(Box::new(source)));
        }
        let RowsRead { chunks, memory } = source.read_all(session).await?;
        Ok(Self::Buffered { chunks: chunks.into_iter(), _memory: memory })
    }

    /// The remaining rows, if they are known in advance.
    pub(super) fn buffered(&self) -> Option<&[Chunk]> {
        match self {
            Self::Buffered { chunks, .. } => Some(chunks.as_slice()),
            Self::Streamed(_) => None,
        }
    }

    pub(super) async fn next(&mut self, session: &mut Session) -> Result<Option<Chunk>, DmlError> {
        match self {
            Self::Buffered { chunks, .. } => Ok(chunks.next()),
            Self::Streamed(source) => Box::pin(source.next(session)).await,
        }
    }
}

/// A running plan that reads the transaction's state as of the start of the statement.
pub(super) struct RowSource {
    operator: BoxedOperator,
    requests: Requests,
    /// Keys to lock after the last row.
    locks: Arc<LockList>,
    memory: MemoryReservation,
}

impl RowSource {
    pub(super) async fn open(
        session: &mut Session,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &Statement,
    ) -> Result<Self, DmlError> {
        let open = session.transaction.writing()?;
        let (snapshot, points) = (open.writer_snapshot(), PointLocks::of(&planned.plan, open.isolation));
        let mut builder = session.builder(&planned.plan, snapshot, &planned.schema, context);
        let changes = matches!(&*planned.plan.root, PhysicalPlan::Update(_) | PhysicalPlan::Delete(_));
        builder.leaves.read.lock_points = changes.then_some(LockWait::Default);
        let locks = builder.leaves.lock_at_once(points);
        let mut requests = Requests { calls: Calls::of(&mut builder, planned, Host::Writer), locks };
        let mut operator = builder.build(plan)?;
        let memory = builder.leaves.read.exec.memory.child("rows to write").reservation();
        requests.serve(session, operator.open()).await?;
        Ok(Self { operator, requests, locks: builder.leaves.locks, memory })
    }

    pub(super) async fn read_all(mut self, session: &mut Session) -> Result<RowsRead, DmlError> {
        let mut chunks = Vec::new();
        while let Some(chunk) = self.next(session).await? {
            self.memory.grow(chunk.memory_size())?;
            chunks.push(chunk);
        }
        Ok(RowsRead { chunks, memory: self.memory })
    }

    async fn next(&mut self, session: &mut Session) -> Result<Option<Chunk>, DmlError> {
        if let Some(chunk) = self.requests.serve(session, self.operator.next()).await? {
            return Ok(Some(chunk));
        }
        self.operator.close().await;
        let mut noted = self.locks.take();
        // Each locking clause has its own mode and wait. Exclusive locks go first, because upgrades may deadlock.
        while let Some(kind) = noted.iter().map(|(_, kind)| *kind).min_by_key(|kind| kind.shared) {
            let (own, others): (Vec<_>, Vec<_>) = noted.into_iter().partition(|(_, other)| *other == kind);
            session.lock(own.into_iter().map(|(key, _)| key).collect(), kind).await?;
            noted = others;
        }
        Ok(None)
    }
}

struct Requests {
    calls: Calls,
    locks: mpsc::UnboundedReceiver<LockAtOnce>,
}

impl Requests {
    async fn serve<T>(
        &mut self,
        session: &mut Session,
        mut work: impl Future<Output = Result<T, ExecError>> + Unpin,
    ) -> Result<T, DmlError> {
        loop {
            tokio::select! {
                biased;
                result = &mut work => return Ok(result?),
                Some(call) = self.calls.next() => Box::pin(session.serve_call(call, &self.calls)).await?,
                Some(request) = self.locks.recv() => {
                    let skipped = session.lock(request.keys, request.kind).await?;
                    // An operator that has been dropped needs no response.
                    let _ = request.skipped.send(skipped);
                }
            }
        }
    }
}
