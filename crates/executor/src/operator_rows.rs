//! Row counts by plan node. Unlike [`RuntimeStats`](crate::RuntimeStats), they are cheap enough for every statement.

use std::sync::Arc;

use futures::TryFutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::{BoxedOperator, ExecError, Operator, RuntimeFilter};

/// The rows that each node of one plan has produced. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct OperatorRows(Arc<Mutex<Counts>>);

/// Sorted by node ID.
type Counts = SmallVec<[(u32, u64); 8]>;

impl OperatorRows {
    /// Returns `None` if the node has not run.
    pub fn get(&self, plan_id: u32) -> Option<u64> {
        let counts = self.0.lock();
        counts.binary_search_by_key(&plan_id, |(id, _)| *id).ok().map(|at| counts[at].1)
    }

    /// Adds to the count of a node.
    pub fn add(&self, plan_id: u32, rows: u64) {
        let mut counts = self.0.lock();
        match counts.binary_search_by_key(&plan_id, |(id, _)| *id) {
            Ok(at) => counts[at].1 += rows,
            Err(at) => counts.insert(at, (plan_id, rows)),
        }
    }
}

/// Counts the rows of an operator if `rows` is present.
pub(crate) fn counted(inner: BoxedOperator, plan_id: u32, rows: Option<&OperatorRows>) -> BoxedOperator {
    match rows {
        Some(rows) => Box::new(Counted { inner, plan_id, rows: rows.clone() }),
        None => inner,
    }
}

struct Counted {
    inner: BoxedOperator,
    plan_id: u32,
    rows: OperatorRows,
}

// Written out so that `open` and `close` do not allocate.
impl Operator for Counted {
    fn schema(&self) -> &[FieldType] {
        self.inner.schema()
    }

    fn expect_rows(&mut self, rows: u64) {
        self.inner.expect_rows(rows);
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.inner.push_filter(column, filter);
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        self.inner.allow_dictionaries(columns);
    }

    fn open<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<(), ExecError>> {
        self.inner.open()
    }

    fn share<'s: 'f, 'f>(
        &'s mut self,
        workers: usize,
    ) -> BoxFuture<'f, Result<Vec<BoxedOperator>, ExecError>> {
        Box::pin(async move {
            let parts = self.inner.share(workers).await?;
            Ok(parts.into_iter().map(|part| counted(part, self.plan_id, Some(&self.rows))).collect())
        })
    }

    fn next<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<Option<Chunk>, ExecError>> {
        let (plan_id, rows) = (self.plan_id, &self.rows);
        let count =
            move |chunk: &Option<Chunk>| rows.add(plan_id, chunk.as_ref().map_or(0, Chunk::num_rows) as u64);
        // This wrapper surrounds every operator, so it is also where a resource group slows down a computation.
        match tidewater_meter::pause() {
            None => Box::pin(self.inner.next().inspect_ok(count)),
            Some(pause) => {
                let inner = &mut self.inner;
                Box::pin(async move {
                    pause.await;
                    inner.next().await.inspect(count)
                })
            }
        }
    }

    fn close<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, ()> {
        self.inner.close()
    }
}
