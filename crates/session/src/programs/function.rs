//! Stored functions. An operator cannot reach the session, so it sends each call there and waits for the result.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_catalog::ProgramKind;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_codec::TableId;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Operator};
use tidewater_expr::{Expr, StoredFunction};
use tidewater_types::{Datum, FieldType, SqlError};
use tokio::sync::{mpsc, oneshot};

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

pub(crate) type CallSender = mpsc::UnboundedSender<Call>;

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
        builder.leaves.calls = Some(sender);
        Self { receiver: Some(receiver), host, tables: planned.tables().map(|table| table.id).collect() }
    }

    pub(crate) async fn next(&mut self) -> Option<Call> {
        self.receiver.as_mut()?.recv().await
    }
}

impl Session {
    pub(crate) async fn serve_call(&mut self, call: Call, calls: &Calls) -> Result<(), DmlError> {
        let (schema, kind) = (self.schema(), ProgramKind::Function);
        let StoredFunction { database, name, field_type, of_sequence, through } = &*call.function;
        if let Some(asked) = of_sequence {
            let _ = call.result.send(self.call_sequence(database, name, *asked, &call.arguments).await?);
            return Ok(());
        }
        let info = schema.program(database, kind, name).filter(|info| {
            // It may have been defined anew since the plan was made.
            info.parameters.len() == call.arguments.len()
                && info.returns.iter().all(|result| result.field_type == *field_type)
        });
        let info = info.ok_or_else(|| no_such_program(kind, database, name))?;
        let definer = through.and_then(|view| self.privileges_of_view(tidewater_codec::TableId(view)));
        if definer.is_none_or(|definer| definer.check_routine(database, info, Rights::EXECUTE).is_err()) {
            self.privileges().check_routine(database, info, Rights::EXECUTE)?;
        }
        let invocation = self.invocation(database, info, &call.arguments, Some(calls.host))?;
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
        let process = Arc::clone(&self.process);
        let mut work = std::pin::pin!(process.interruptible(work));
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
        let autocommit = !self.locks_reads();
        if autocommit {
            self.next_transaction.pessimistic = Some(true);
        }
        let stage = self.open_transaction().await?.txn.savepoint();
        let rows = self.read_calling(planned, context).await;
        match (&mut self.txn, &rows) {
            (_, Ok(_)) if autocommit => self.commit_open().await?,
            (_, Err(_)) if autocommit => self.rollback_open().await,
            (Some(open), Ok(_)) => open.txn.release(stage),
            (Some(open), Err(_)) => open.txn.rollback_to(stage),
            (None, _) => {}
        }
        Ok(rows?.ending(self.statement_end()))
    }

    async fn read_calling(&mut self, planned: &Planned, context: &Statement) -> Result<RecordSet, SqlError> {
        let snapshot = match self.locks_reads() || self.stale_read.is_some() {
            true => self.read_snapshot(Reads::Rows).await?,
            false => self.take_view().await?,
        };
        self.check_schema(planned, snapshot.ts()).await?;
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
    pub(crate) ctx: ExecContext,
    pub(crate) child: BoxedOperator,
    pub(crate) schema: Vec<FieldType>,
    pub(crate) function: Arc<StoredFunction>,
    /// The guard, then the function's own.
    pub(crate) args: Vec<Expr>,
    pub(crate) session: CallSender,
}

impl CallFunction {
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
        self.session.send(call).map_err(|_| ExecError::Killed)?;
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
        let Some(chunk) = self.child.next().await? else { return Ok(None) };
        let (rows, mut memory) = (chunk.num_rows(), self.ctx.memory.reservation());
        let mut results = ChunkBuilder::new(std::slice::from_ref(&self.function.field_type), rows);
        for row in 0..rows {
            let result = self.call(chunk.slice(row, 1)).await?;
            if let Datum::Bytes(text) = &result {
                memory.grow(text.len())?;
            }
            results.push_row(&[result]);
        }
        Ok(Some(Chunk::new([chunk.into_columns(), results.finish().into_columns()].concat(), rows)))
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
