//! The first rows of a sorted input, and those that are equal to the last of them.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::sort_key::{SortKey, SortKeys};

/// Ends an input early for a top-N whose first keys it is sorted by. It passes whole chunks, so some more rows may
/// come out.
pub(crate) struct WithTies {
    ctx: ExecContext,
    child: BoxedOperator,
    keys: SortKeys,
    left: u64,
    /// The last of the first rows, once it has come.
    last: Option<Chunk>,
    is_done: bool,
}

impl WithTies {
    pub(crate) fn new(ctx: &ExecContext, child: BoxedOperator, keys: Vec<SortKey>, count: u64) -> Self {
        Self {
            ctx: ctx.clone(),
            child,
            keys: SortKeys::new(ctx, keys),
            left: count.max(1),
            last: None,
            is_done: false,
        }
    }
}

#[async_trait]
impl Operator for WithTies {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if self.is_done {
            return Ok(None);
        }
        let Some(chunk) = self.child.next().await? else { return Ok(None) };
        let rows = chunk.num_rows();
        if self.last.is_none() && self.left <= rows as u64 {
            self.last = Some(chunk.slice(self.left as usize - 1, 1));
        }
        self.left = self.left.saturating_sub(rows as u64);
        if let Some(last) = self.last.as_ref().filter(|_| rows > 0) {
            let end = self.keys.encode(&self.ctx, &chunk.slice(rows - 1, 1))?;
            self.is_done = self.keys.encode(&self.ctx, last)?.row(0) != end.row(0);
        }
        Ok(Some(chunk))
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
