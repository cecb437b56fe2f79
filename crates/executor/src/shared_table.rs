//! SharedTable: a common table expression that several places of a statement read. Its plan runs once, when the first
//! of them opens.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_types::{FieldType, SqlError};

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::spill::{Run, RunWriter};
use crate::values::Values;

/// See the module documentation.
pub struct SharedTable {
    /// Any reader continues the work: the one that began it may be in a worker that a `LIMIT` has ended.
    rows: Shared<BoxFuture<'static, Result<Arc<Run>, Arc<Failure>>>>,
}

/// The error of the plan. Errors cannot be cloned, so only the first reader receives the original.
struct Failure {
    original: Mutex<Option<ExecError>>,
    copy: Option<SqlError>,
}

impl Failure {
    fn new(error: ExecError) -> Arc<Failure> {
        Arc::new(Failure { copy: error.to_sql_error(), original: Mutex::new(Some(error)) })
    }

    fn report(&self) -> ExecError {
        let error = self.original.lock().take().or_else(|| self.copy.clone().map(ExecError::Sql));
        error.unwrap_or(ExecError::InvalidPlan {
            reason: "a common table expression was read again after it failed",
        })
    }
}

impl SharedTable {
    /// The rows that `plan` gives.
    pub fn new(ctx: &ExecContext, mut plan: BoxedOperator) -> Arc<SharedTable> {
        let ctx = ctx.clone();
        let rows = async move {
            plan.open().await?;
            let rows = RunWriter::new(&ctx, plan.schema()).drain(&mut plan).await?;
            plan.close().await;
            Ok(rows)
        };
        Arc::new(SharedTable { rows: rows.map_err(Failure::new).boxed().shared() })
    }

    async fn rows(&self) -> Result<Arc<Run>, ExecError> {
        self.rows.clone().await.map_err(|failure| failure.report())
    }
}

/// Reads a [`SharedTable`].
pub struct SharedScan {
    ctx: ExecContext,
    table: Arc<SharedTable>,
    /// Which of its columns.
    positions: Vec<usize>,
    schema: Vec<FieldType>,
    rows: BoxedOperator,
}

impl SharedScan {
    /// The columns at these positions, which are of these types, in all rows of the table.
    pub fn new(
        ctx: &ExecContext,
        table: Arc<SharedTable>,
        positions: Vec<usize>,
        schema: Vec<FieldType>,
    ) -> SharedScan {
        let rows = Box::new(Values::empty(ctx, schema.clone()));
        SharedScan { ctx: ctx.clone(), table, positions, schema, rows }
    }
}

#[async_trait]
impl Operator for SharedScan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.rows = self.table.rows().await?.scan_columns(&self.ctx, self.positions.clone());
        self.rows.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.rows.next().await
    }

    async fn close(&mut self) {
        self.rows.close().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::oneshot;
    use tidewater_types::Datum;

    use super::*;
    use crate::collect;

    #[test]
    fn all_readers_get_all_rows() {
        let ctx = ExecContext::default();
        let schema = vec![FieldType::int()];
        let plan = Values::from_rows(&ctx, schema.clone(), vec![vec![Datum::Int(1)], vec![Datum::Int(2)]]);
        let table = SharedTable::new(&ctx, Box::new(plan));
        for _ in 0..2 {
            let mut scan = SharedScan::new(&ctx, Arc::clone(&table), vec![0], schema.clone());
            let chunks = futures::executor::block_on(collect(&mut scan)).unwrap();
            assert_eq!(chunks.iter().map(Chunk::num_rows).sum::<usize>(), 2);
        }
    }

    /// Waits for the result of its `open`, and has no rows.
    struct Waiting(oneshot::Receiver<Result<(), ExecError>>);

    #[async_trait]
    impl Operator for Waiting {
        fn schema(&self) -> &[FieldType] {
            &[]
        }

        async fn open(&mut self) -> Result<(), ExecError> {
            (&mut self.0).await.unwrap()
        }

        async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
            Ok(None)
        }

        async fn close(&mut self) {}
    }

    #[test]
    fn later_readers_get_the_outcome_of_an_abandoned_one() {
        for (outcome, expected) in [(Ok(()), None), (Err(ExecError::Killed), Some(1317))] {
            let (sender, receiver) = oneshot::channel();
            let table = SharedTable::new(&ExecContext::default(), Box::new(Waiting(receiver)));
            assert!(table.rows().now_or_never().is_none());
            assert!(sender.send(outcome).is_ok());
            for _ in 0..2 {
                let rows = futures::executor::block_on(table.rows());
                assert_eq!(rows.err().and_then(|error| error.code()), expected);
            }
        }
    }
}
