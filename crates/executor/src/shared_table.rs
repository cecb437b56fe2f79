//! SharedTable: a common table expression that several places of a statement read. Its plan runs once, when the first
//! of them opens.

use std::sync::Arc;

use async_trait::async_trait;
use futures::lock::Mutex;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::spill::{Run, RunWriter};
use crate::values::Values;

/// See the module documentation.
pub struct SharedTable {
    ctx: ExecContext,
    state: Mutex<State>,
}

enum State {
    /// No scan has been opened yet.
    Waiting(BoxedOperator),
    Ready(Arc<Run>),
    /// The plan failed, and the statement with it.
    Failed,
}

impl SharedTable {
    /// The rows that `plan` gives.
    pub fn new(ctx: &ExecContext, plan: BoxedOperator) -> Arc<SharedTable> {
        Arc::new(SharedTable { ctx: ctx.clone(), state: Mutex::new(State::Waiting(plan)) })
    }

    async fn rows(&self) -> Result<Arc<Run>, ExecError> {
        let mut state = self.state.lock().await;
        match std::mem::replace(&mut *state, State::Failed) {
            State::Waiting(mut plan) => {
                plan.open().await?;
                let rows = RunWriter::new(&self.ctx, plan.schema()).drain(&mut plan).await?;
                plan.close().await;
                *state = State::Ready(rows);
            }
            other => *state = other,
        }
        match &*state {
            State::Ready(rows) => Ok(Arc::clone(rows)),
            State::Waiting(_) | State::Failed => Err(ExecError::InvalidPlan {
                reason: "a common table expression was read again after it failed",
            }),
        }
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
}
