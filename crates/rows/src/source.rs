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
use crate::key_set::{KEY_BYTES, collection_bytes_max};
use crate::large_values::unused_columns;
use crate::operators::{Hooks, Operators};
use crate::plans::{is_independent_scan, runs_programs, skips_locked};
use crate::row_locks::{BlockedProbes, LockAtOnce, LockList, RangeLocking};
use crate::session::{WriteContext, WriteSession};
use crate::stored_rows::{Pass, RowFileWriter, RowsRead, StoredRows};
use crate::transaction::WriteTransaction;

/// Reads all rows of a plan below a writer, as the statement sees them.
pub async fn read_rows(
    session: &mut dyn WriteSession,
    plan: &PhysicalPlan,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<RowsRead, DmlError> {
    Ok(store_rows(session, plan, planned, context).await?.load().await?)
}

/// Like [`read_rows`], in bounded memory.
pub(crate) async fn store_rows(
    session: &mut dyn WriteSession,
    plan: &PhysicalPlan,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<StoredRows, DmlError> {
    let mut source = RowSource::open(session, plan, planned, context).await?;
    let first = source.read_first(session).await?;
    source.store(session, first).await
}

/// The input of INSERT, UPDATE or DELETE. It never shows the writes of the statement itself.
pub(crate) enum WriterInput {
    /// Read to the end before the first write. `blocked` is left for the step that locks the rows to change.
    Stored { rows: StoredRows, pass: Pass, blocked: BlockedProbes },
    /// A large scan whose ranges are locked, which protects all its rows. `first` precedes the rows of `source`.
    Scanned { first: std::vec::IntoIter<Chunk>, source: Box<RowSource> },
    /// Read on demand, so that stored functions see the rows that the statement has already written.
    Called(Box<RowSource>),
}

impl WriterInput {
    pub(crate) async fn open(
        session: &mut dyn WriteSession,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &WriteContext<'_>,
    ) -> Result<Self, DmlError> {
        let mut source = RowSource::open(session, plan, planned, context).await?;
        if writes_between_calls(&planned.plan) {
            return Ok(Self::Called(Box::new(source)));
        }
        let locks = Arc::clone(&source.requests.list);
        if !matches!(&*planned.plan.root, PhysicalPlan::Insert(_)) {
            locks.defer_probes();
        }
        let first = source.read_first(session).await?;
        let open = session.writing()?;
        if !source.has_ended && may_stream(open, plan, planned, context) {
            // The scan has noted all its ranges, so a conflict shows before anything is computed from the rows.
            on_heap(|| locks.lock_noted(open)).await?;
            return Ok(Self::Scanned { first: first.into_iter(), source: Box::new(source) });
        }
        let rows = source.store(session, first).await?;
        Ok(Self::Stored { pass: rows.pass().await?, rows, blocked: locks.take_deferred_probes() })
    }

    /// All rows, if they are known in advance.
    pub(crate) fn stored(&self) -> Option<&StoredRows> {
        match self {
            Self::Stored { rows, .. } => Some(rows),
            Self::Scanned { .. } | Self::Called(_) => None,
        }
    }

    pub(crate) async fn next(&mut self, session: &mut dyn WriteSession) -> Result<Option<Chunk>, DmlError> {
        match self {
            Self::Stored { pass, .. } => Ok(pass.next().await?),
            Self::Scanned { first, .. } if first.len() > 0 => Ok(first.next()),
            Self::Scanned { source, .. } | Self::Called(source) => Box::pin(source.next(session)).await,
        }
    }
}

/// Whether a statement may write while `input` is still being read, with the result of reading all rows first.
fn may_stream(
    open: &WriteTransaction,
    input: &PhysicalPlan,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> bool {
    let changes_rows = !matches!(&*planned.plan.root, PhysicalPlan::Insert(_));
    // Rows that no range protects must be locked in key order, and only row locks outlast XA PREPARE.
    let locks_by_ranges =
        RangeLocking::of(open, context.scope) == RangeLocking::Lock && !open.keeps_shared_row_locks;
    is_independent_scan(input) && !runs_programs(planned) && (locks_by_ranges || !changes_rows)
}

/// A running plan that reads the transaction's state as of the start of the statement.
pub(crate) struct RowSource {
    operator: BoxedOperator,
    requests: Requests,
    operators: Box<dyn Operators>,
    /// For the rows of [`Self::read_first`].
    memory: MemoryReservation,
    has_ended: bool,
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
        let locks = Arc::new(LockList::new(planned, open, context, at_once));
        let (sender, calls) = Calls::of(planned, Host::Writer);
        let hooks = Hooks {
            locks: Arc::clone(&locks),
            lock_points: changes.then_some(LockWait::Default),
            calls: sender,
        };
        let operators = session.operators(planned, context, snapshot, hooks);
        let mut operator = operators.build_with(plan, None)?;
        let memory = operators.exec().memory.child("rows to write").reservation();
        let mut requests = Requests { calls, at_once: receiver, list: locks };
        requests.serve(session, operator.open()).await?;
        Ok(Self { operator, requests, operators, memory, has_ended: false })
    }

    /// Reads as many rows as may stay in memory.
    async fn read_first(&mut self, session: &mut dyn WriteSession) -> Result<Vec<Chunk>, DmlError> {
        let room = usize::try_from(self.operators.exec().memory.room() / 4).unwrap_or(usize::MAX);
        let bytes_max = collection_bytes_max(&session.writing()?.txn).min(room);
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        while bytes <= bytes_max
            && let Some(chunk) = self.next(session).await?
        {
            let size = chunk.memory_size();
            bytes += size + chunk.num_rows() * KEY_BYTES;
            // The chunk that exceeds the limit is passed to a file or to the writer immediately.
            if bytes <= bytes_max {
                self.memory.grow(size)?;
            }
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    /// Keeps the result of [`Self::read_first`] and all further rows.
    async fn store(
        mut self,
        session: &mut dyn WriteSession,
        first: Vec<Chunk>,
    ) -> Result<StoredRows, DmlError> {
        if self.has_ended {
            return Ok(StoredRows::InMemory(RowsRead { chunks: first, memory: Some(self.memory) }));
        }
        on_heap(|| async move {
            let mut file = RowFileWriter::new(self.operators.exec(), self.operator.schema());
            self.memory.free();
            first.into_iter().try_for_each(|chunk| file.push(chunk))?;
            while let Some(chunk) = self.next(session).await? {
                file.push(chunk)?;
            }
            Ok(file.finish()?)
        })
        .await
    }

    async fn next(&mut self, session: &mut dyn WriteSession) -> Result<Option<Chunk>, DmlError> {
        let chunk = self.requests.serve(session, self.operator.next()).await?;
        let locks = &self.requests.list;
        if chunk.is_none() {
            self.has_ended = true;
            self.operator.close().await;
            let open = session.writing()?;
            on_heap(|| locks.lock_noted(open)).await?;
        } else if locks.is_full() {
            let open = session.writing()?;
            on_heap(|| locks.lock_page(open)).await?;
        }
        Ok(chunk)
    }
}

struct Requests {
    calls: Calls,
    at_once: Option<mpsc::UnboundedReceiver<LockAtOnce>>,
    /// Keys to lock after the last row, or when there are many.
    list: Arc<LockList>,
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
                Some(call) = self.calls.next() => {
                    // As in InnoDB, a row is locked before the function that it is passed to takes locks of its own.
                    self.list.lock_page(session.writing()?).await?;
                    self.calls.serve(session, call).await?;
                }
                Some(request) = async { self.at_once.as_mut()?.recv().await } => {
                    let skipped = request.kind.lock(session.writing()?, request.keys).await?;
                    // An operator that has been dropped needs no response.
                    let _ = request.skipped.send(skipped);
                }
                () = self.list.filled() => self.list.lock_page(session.writing()?).await?,
            }
        }
    }
}
