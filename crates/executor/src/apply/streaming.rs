//! An inner join by apply that holds no inner rows, for inner sides that may be whole tables.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::filter_mask;
use tidewater_types::FieldType;

use super::{NestedLoopApply, pair};
use crate::error::ExecError;
use crate::join_spec::JoinKind;
use crate::operator::{BoxedOperator, Operator};

struct StreamingApply {
    apply: NestedLoopApply,
    /// The outer rows that are left of a chunk; `inner` runs for the first of them.
    rows: Chunk,
    inner: Option<BoxedOperator>,
    /// The rest of the last chunk of `inner`.
    unpaired: Option<Chunk>,
}

impl NestedLoopApply {
    /// An inner join hands each inner chunk on at once, and shares no runs. Other kinds stay as they are.
    pub fn streaming(self) -> BoxedOperator {
        if self.spec.kind != JoinKind::Inner {
            return Box::new(self);
        }
        Box::new(StreamingApply {
            rows: Chunk::empty(&self.outer_schema),
            apply: self,
            inner: None,
            unpaired: None,
        })
    }
}

#[async_trait]
impl Operator for StreamingApply {
    fn schema(&self) -> &[FieldType] {
        self.apply.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.apply.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let Self { apply, rows, inner, unpaired } = self;
        loop {
            apply.ctx.kill.check()?;
            if let Some(running) = inner {
                let chunk = if unpaired.is_some() { unpaired.take() } else { running.next().await? };
                let Some(chunk) = chunk else {
                    running.close().await;
                    (*inner, *rows) = (None, rows.slice(1, rows.num_rows() - 1));
                    continue;
                };
                let pairs = pair(rows, 0, apply.piece(&chunk, 0, usize::MAX, rows.slice(0, 1).memory_size()));
                let left = chunk.num_rows() - pairs.num_rows();
                *unpaired = (left > 0).then(|| chunk.slice(pairs.num_rows(), left));
                let pairs = pairs.filter(&filter_mask(&apply.spec.conditions, &apply.ctx.eval, &pairs)?);
                if pairs.num_rows() > 0 {
                    return Ok(Some(pairs));
                }
            } else if rows.num_rows() > 0 {
                let made = apply.make_inner(&apply.bound(rows, 0))?;
                inner.insert(made).open().await?;
            } else {
                let Some(next) = apply.outer.next().await? else { return Ok(None) };
                *rows = next;
            }
        }
    }

    async fn close(&mut self) {
        if let Some(mut inner) = self.inner.take() {
            inner.close().await;
        }
        self.apply.close().await;
    }
}
