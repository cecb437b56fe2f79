//! The receiving end of an exchange between threads or between stores.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::{ExecError, Operator, RuntimeFilter};

/// Where an [`ExchangeReceiver`] gets its rows. Dropping it tells the senders that no more are needed.
#[async_trait]
pub trait ChunkSource: Send {
    /// Called before the first `receive`. The senders may omit rows that fail the filters on these columns.
    fn start(&mut self, _filters: &[(usize, RuntimeFilter)]) {}
    /// Returns the next rows, or `None` after all of them. A sender that disappears causes an error.
    async fn receive(&mut self) -> Result<Option<Chunk>, ExecError>;
}

/// A leaf that returns the rows of a [`ChunkSource`].
pub struct ExchangeReceiver {
    schema: Vec<FieldType>,
    filters: Vec<(usize, RuntimeFilter)>,
    /// `None` after the end.
    source: Option<Box<dyn ChunkSource>>,
}

impl ExchangeReceiver {
    /// Creates a receiver for rows of these types.
    pub fn new(schema: Vec<FieldType>, source: Box<dyn ChunkSource>) -> Self {
        Self { schema, filters: Vec::new(), source: Some(source) }
    }
}

#[async_trait]
impl Operator for ExchangeReceiver {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.filters.push((column, filter.clone()));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        if let Some(source) = &mut self.source {
            source.start(&self.filters);
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let Some(source) = &mut self.source else { return Ok(None) };
        let chunk = source.receive().await?;
        if chunk.is_none() {
            self.source = None;
        }
        Ok(chunk)
    }

    async fn close(&mut self) {
        self.source = None;
    }
}
