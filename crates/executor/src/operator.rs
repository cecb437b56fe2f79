//! The one interface of all operators, and small helpers to drive them.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::error::ExecError;
use crate::runtime_filter::RuntimeFilter;

/// A node of a running plan: gives chunks until there are no more.
///
/// `open` and `next` are async only because leaves wait for the network. A chunk is never empty.
/// After an error or `None` only `close` may be called; dropping an operator at any point frees what it holds.
#[async_trait]
pub trait Operator: Send {
    /// Types of the produced columns.
    fn schema(&self) -> &[FieldType];
    /// Permits the operator to omit rows whose value in `column` fails the filter. Called before `open`.
    fn push_filter(&mut self, _column: usize, _filter: &RuntimeFilter) {}
    /// Permits the operator to return these columns, and no others, as Arrow dictionaries with 16-bit keys that are
    /// never NULL. May be called before any `next`.
    fn allow_dictionaries(&mut self, _columns: &[usize]) {}
    /// Hints that about this many rows will be taken, so reading far ahead is wasted. Called before `open`.
    fn expect_rows(&mut self, _rows: u64) {}
    /// Asks a reader for its rows in the order of the keys that it scans. Called before `open`.
    #[doc(hidden)]
    fn keep_scan_order(&mut self) {}
    /// Prepares the operator and its children; called once before the first `next`.
    async fn open(&mut self) -> Result<(), ExecError>;
    /// Divides the work among at most `workers` open operators, which replace this one and together return its rows
    /// in any order. Returns none if the operator cannot be divided. Called between `open` and the first `next`.
    async fn share(&mut self, _workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        Ok(Vec::new())
    }
    /// The next chunk, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Chunk>, ExecError>;
    /// Frees resources early.
    async fn close(&mut self);
}

/// An owned operator.
pub type BoxedOperator = Box<dyn Operator>;

/// Opens, drains and closes an operator.
pub async fn collect(operator: &mut dyn Operator) -> Result<Vec<Chunk>, ExecError> {
    let mut chunks = Vec::new();
    operator.open().await?;
    while let Some(chunk) = operator.next().await? {
        chunks.push(chunk);
    }
    operator.close().await;
    Ok(chunks)
}
