//! Stored functions. An operator cannot reach the session, so it sends each call there and waits for the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_codec::TableId;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Operator};
use tidewater_expr::{Expr, StoredFunction};
use tidewater_statement::Planned;
use tidewater_types::internal::variable_bytes;
use tidewater_types::{Datum, FieldType};
use tokio::sync::{mpsc, oneshot};

use crate::call_order::unbatched_calls;
use crate::error::DmlError;
use crate::session::WriteSession;

/// A batch of rows ends when its strings and JSON documents reach this size.
const BATCH_BYTES: usize = 1 << 20;

/// The operators' end of the calls of one statement.
#[derive(Clone)]
pub struct CallSender {
    sender: mpsc::UnboundedSender<Request>,
    unbatched: Arc<BTreeSet<u32>>,
}

/// A call of a stored function or sequence.
#[non_exhaustive]
pub struct Call {
    /// What is called.
    pub function: Arc<StoredFunction>,
    /// The values of the arguments.
    pub arguments: Vec<(Datum, FieldType)>,
}

/// A call, and where its result goes.
type Request = (Call, oneshot::Sender<Datum>);

/// The statement within which a function or trigger runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// It only reads.
    Query,
    /// It writes or locks.
    Writer,
}

/// The session's end of the calls of one statement.
pub struct Calls {
    receiver: Option<mpsc::UnboundedReceiver<Request>>,
    host: Host,
    tables: Vec<TableId>,
}

impl Calls {
    /// Creates both ends. A plan without calls needs no sender.
    pub fn of(planned: &Planned, host: Host) -> (Option<CallSender>, Self) {
        if !planned.plan.traits.calls_functions {
            return (None, Self { receiver: None, host, tables: Vec::new() });
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        let sender = CallSender { sender, unbatched: Arc::new(unbatched_calls(&planned.plan)) };
        let tables = planned.tables().map(|table| table.id).collect();
        (Some(sender), Self { receiver: Some(receiver), host, tables })
    }

    /// Serves calls until `work`, which drives their operators, is done.
    pub async fn serve_during<T>(
        &mut self,
        session: &mut dyn WriteSession,
        work: impl Future<Output = T>,
    ) -> Result<T, DmlError> {
        let interrupt = session.interrupt().clone();
        let mut work = std::pin::pin!(interrupt.interruptible(work));
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done?),
                Some(call) = self.next() => self.serve(session, call).await?,
            }
        }
    }

    pub(crate) async fn next(&mut self) -> Option<Request> {
        self.receiver.as_mut()?.recv().await
    }

    pub(crate) async fn serve(
        &self,
        session: &mut dyn WriteSession,
        (call, result): Request,
    ) -> Result<(), DmlError> {
        let StoredFunction { database, name, of_sequence, through, .. } = &*call.function;
        let value = match *of_sequence {
            Some(asked) => {
                session.call_sequence((database, name), asked, &call.arguments, through.map(TableId)).await?
            }
            None => session.call_function(call, self.host, &self.tables).await?,
        };
        // An operator that has gone needs no result.
        let _ = result.send(value);
        Ok(())
    }
}

/// Adds the result of a stored function to each row.
pub struct CallFunction {
    ctx: ExecContext,
    child: BoxedOperator,
    schema: Vec<FieldType>,
    function: Arc<StoredFunction>,
    /// The guard, then the function's own.
    args: Vec<Expr>,
    session: CallSender,
    batch_rows: usize,
    /// The child's current chunk and the position of its next row; `None` after the last chunk.
    input: Option<(Chunk, usize)>,
}

impl CallFunction {
    /// Creates the operator of a plan node.
    pub fn new(
        ctx: &ExecContext,
        node: &tidewater_planner::Generate,
        function: &Arc<StoredFunction>,
        child: BoxedOperator,
        session: CallSender,
    ) -> Self {
        Self {
            ctx: ctx.clone(),
            child,
            schema: node.base.field_types(),
            function: Arc::clone(function),
            args: node.args.clone(),
            batch_rows: if session.unbatched.contains(&node.base.id) { 1 } else { ctx.max_chunk_rows },
            session,
            input: Some((Chunk::new(Vec::new(), 0), 0)),
        }
    }

    async fn next_input(&mut self) -> Result<Option<Chunk>, ExecError> {
        while let Some((chunk, position)) = &mut self.input {
            if *position < chunk.num_rows() {
                *position += 1;
                return Ok(Some(chunk.slice(*position - 1, 1)));
            }
            self.input = self.child.next().await?.map(|chunk| (chunk, 0));
        }
        Ok(None)
    }

    async fn call(&mut self, row: Chunk) -> Result<Datum, ExecError> {
        let mut values = self.args.iter().map(|arg| {
            let value =
                Chunk::new(vec![arg.eval(&self.ctx.eval, &row)?], 1).datum(0, 0, arg.field_type_ref());
            Ok::<_, ExecError>((value, arg.field_type()))
        });
        if values.next().transpose()?.is_none_or(|(guard, _)| guard != Datum::Int(1)) {
            return Ok(Datum::Null);
        }
        let (result, answer) = oneshot::channel();
        let call =
            Call { function: Arc::clone(&self.function), arguments: values.collect::<Result<_, _>>()? };
        // A session that does not answer has ended the statement.
        self.session.sender.send((call, result)).map_err(|_| ExecError::Killed)?;
        answer.await.map_err(|_| ExecError::Killed)
    }
}

#[async_trait]
impl Operator for CallFunction {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let mut memory = self.ctx.memory.reservation();
        let mut rows = ChunkBuilder::new(&self.schema, 1);
        let (mut count, mut bytes) = (0, 0);
        while count < self.batch_rows
            && bytes < BATCH_BYTES
            && let Some(row) = self.next_input().await?
        {
            let mut values = row.row(0, self.child.schema());
            values.push(self.call(row).await?);
            for size in values.iter().map(variable_bytes).filter(|size| *size > 0) {
                memory.grow(size)?;
                bytes += size;
            }
            rows.push_row(&values);
            count += 1;
        }
        Ok((count > 0).then(|| rows.finish()))
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
