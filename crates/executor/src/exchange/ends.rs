//! Operators that stand below a worker's operators in place of the exchange's input.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::{BoxedOperator, ExecError, Operator, RuntimeFilter};

/// An operator that is open already, and so must receive neither filters nor another `open`.
pub(super) struct Opened(pub(super) BoxedOperator);

// Written out so that `next` does not allocate.
impl Operator for Opened {
    fn schema(&self) -> &[FieldType] {
        self.0.schema()
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        self.0.allow_dictionaries(columns);
    }

    fn open<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<(), ExecError>> {
        Box::pin(async { Ok(()) })
    }

    fn next<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, Result<Option<Chunk>, ExecError>> {
        self.0.next()
    }

    fn close<'s: 'f, 'f>(&'s mut self) -> BoxFuture<'f, ()> {
        self.0.close()
    }
}

/// The numbers of the inputs, and their columns, that a filter has reached.
pub(super) type Reached = Arc<Mutex<Vec<(usize, usize)>>>;

/// An empty input that records where a worker's operators would send a filter.
pub(super) struct Tracer {
    pub(super) schema: Vec<FieldType>,
    pub(super) input: usize,
    pub(super) reached: Reached,
}

#[async_trait]
impl Operator for Tracer {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, _: &RuntimeFilter) {
        self.reached.lock().push((self.input, column));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        Ok(None)
    }

    async fn close(&mut self) {}
}
