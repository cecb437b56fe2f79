//! Stored functions. An operator cannot reach the session, so it sends each call there and waits for the result.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use tidewater_catalog::ProgramKind;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_codec::TableId;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Operator};
use tidewater_expr::{Expr, StoredFunction};
use tidewater_types::{Datum, FieldType, SqlError};
use tokio::sync::{mpsc, oneshot};

use super::call_order::unbatched_calls;
use super::{Host, no_such_program};
use crate::context::Statement;
use crate::dml::DmlError;
use crate::error::from_exec;
use crate::leaves::Builder;
use crate::prepared::Parameter;
use crate::privileges::Rights;
use crate::query::Planned;
use crate::result::{RecordSet, Source};
use crate::session::Session;
use crate::transaction::Reads;

/// A batch of rows ends when its strings reach this size.
const BATCH_BYTES: usize = 1 << 20;

/// The operators' end of the calls of one statement.
#[derive(Clone)]
pub(crate) struct CallSender {
    sender: mpsc::UnboundedSender<Call>,
    unbatched: Arc<BTreeSet<u32>>,
}

pub(crate) struct Call {
    function: Arc<StoredFunction>,
    arguments: Vec<Parameter>,
    result: oneshot::Sender<Datum>,
}

/// The session's end of the calls of one statement.
pub(crate) struct Calls {
    receiver: Option<mpsc::UnboundedReceiver<Call>>,
    host: Host,
    tables: Vec<TableId>,
}

impl Calls {
    /// Receives the calls of the operators that `builder` makes from now on.
    pub(crate) fn of(builder: &mut Builder, planned: &Planned, host: Host) -> Self {
        if !planned.plan.traits.calls_functions {
            return Self { receiver: None, host, tables: Vec::new() };
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        builder.leaves.calls =
            Some(CallSender { sender, unbatched: Arc::new(unbatched_calls(&planned.plan)) });
        Self { receiver: Some(receiver), host, tables: planned.tables().map(|table| table.id).collect() }
    }

    pub(crate) async fn next(&mut self) -> Option<Call> {
        self.receiver.as_mut()?.recv().await
    }
}

impl Session {
    pub(crate) async fn serve_call(&mut self, call: Call, calls: &Calls) -> Result<(), DmlError> {
        let (schema, kind) = (self.transaction.schema(&self.env), ProgramKind::Function);
        let StoredFunction { database, name, field_type, of_sequence, through } = &*call.function;
        let view = through.map(TableId);
        if let Some(asked) = of_sequence {
            let _ =
                call.result.send(self.call_sequence(database, name, *asked, &call.arguments, view).await?);
            return Ok(());
        }
        let info = schema.program(database, kind, name).filter(|info| {
            // It may have been defined anew since the plan was made.
            info.parameters.len() == call.arguments.len()
                && info.returns.iter().all(|result| result.field_type == *field_type)
        });
        let info = info.ok_or_else(|| no_such_program(kind, database, name))?;
        self.check_within(view, |privileges| privileges.check_routine(database, info, Rights::EXECUTE))?;
        let mut invocation = self.invocation(database, info, &call.arguments, Some(calls.host))?;
        invocation.invoker = view.map(|view| self.view_definer(view)).transpose()?;
        // An operator that has gone needs no result.
        let _ = call.result.send(self.run_hosted(invocation, &calls.tables).await?.value);
        Ok(())
    }

    /// Serves calls until `work`, which drives their operators, is done.
    pub(crate) async fn serving<T>(
        &mut self,
        calls: &mut Calls,
        work: impl Future<Output = T>,
    ) -> Result<T, DmlError> {
        let process = Arc::clone(&self.env.process);
        let mut work = std::pin::pin!(process.interrupt.interruptible(work));
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done?),
                Some(call) = calls.next() => self.serve_call(call, calls).await?,
            }
        }
    }

    /// Runs a query that calls stored functions to its end. They may write, so it has a transaction and can be undone.
    pub(crate) async fn run_calling(
        &mut self,
        planned: &Planned,
        context: &Statement,
    ) -> Result<RecordSet, SqlError> {
        let autocommit = !self.transaction.locks_reads(&self.env);
        if autocommit {
            self.transaction.next.pessimistic = Some(true);
        }
        let stage = self.transaction.open(&self.env).await?.txn.savepoint();
        let rows = self.read_calling(planned, context).await;
        match (&mut self.transaction.current, &rows) {
            (_, Ok(_)) if autocommit => self.transaction.commit(&self.env).await?,
            (_, Err(_)) if autocommit => self.transaction.rollback(&self.env).await,
            (Some(open), Ok(_)) => open.txn.release(stage),
            (Some(open), Err(_)) => open.txn.rollback_to(stage),
            (None, _) => {}
        }
        Ok(rows?.ending(self.statement_end()))
    }

    async fn read_calling(&mut self, planned: &Planned, context: &Statement) -> Result<RecordSet, SqlError> {
        let snapshot =
            match self.transaction.locks_reads(&self.env) || self.env.statement.stale_read.is_some() {
                true => self.transaction.read_snapshot(&self.env, Reads::Rows).await?,
                false => self.transaction.take_view(&self.env).await?,
            };
        self.transaction.check_schema(&self.env, planned, snapshot.ts()).await?;
        let mut builder = self.builder(&planned.plan, snapshot, &planned.schema, context);
        let mut calls = Calls::of(&mut builder, planned, Host::Query);
        let mut operator = builder.build(&planned.plan.root).map_err(from_exec)?;
        let rows = async {
            self.serving(&mut calls, operator.open()).await??;
            let rows =
                self.buffered(RecordSet::new(Arc::clone(&planned.fields), Source::Inline(operator), None));
            self.serving(&mut calls, rows).await
        };
        match rows.await {
            Ok(rows) => rows,
            Err(error) => Err(self.end_in_transaction(error).await),
        }
    }
}

/// Adds the result of a stored function to each row.
pub(crate) struct CallFunction {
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
    pub(crate) fn new(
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
            Ok::<_, ExecError>(Parameter { value, field_type: arg.field_type() })
        });
        if values.next().transpose()?.is_none_or(|guard| guard.value != Datum::Int(1)) {
            return Ok(Datum::Null);
        }
        let (result, answer) = oneshot::channel();
        let call = Call {
            function: Arc::clone(&self.function),
            arguments: values.collect::<Result<_, _>>()?,
            result,
        };
        // A session that does not answer has ended the statement.
        self.session.sender.send(call).map_err(|_| ExecError::Killed)?;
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
            for value in &values {
                if let Datum::Bytes(text) = value {
                    memory.grow(text.len())?;
                    bytes += text.len();
                }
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
