//! Selection: keeps the rows for which all conditions are true.

use arrow::array::BooleanArray;
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::{Expr, ExprError, filter_mask};
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::{RuntimeFilter, can_skip_rows};

/// WHERE and HAVING.
pub struct Selection {
    ctx: ExecContext,
    child: BoxedOperator,
    conditions: Vec<Expr>,
    /// The conditions set user variables, which the next row may read.
    by_row: bool,
}

impl Selection {
    /// Rows of `child` for which every condition is true (NULL is not).
    pub fn new(ctx: &ExecContext, child: BoxedOperator, conditions: Vec<Expr>) -> Selection {
        let by_row = conditions.iter().any(Expr::sets_variable);
        Selection { ctx: ctx.clone(), child, conditions, by_row }
    }

    fn mask(&self, chunk: &Chunk) -> Result<BooleanArray, ExprError> {
        let mask = |rows: &Chunk| filter_mask(&self.conditions, &self.ctx.eval, rows);
        if !self.by_row {
            return mask(chunk);
        }
        (0..chunk.num_rows()).map(|row| Ok(Some(mask(&chunk.slice(row, 1))?.value(0)))).collect()
    }
}

#[async_trait]
impl Operator for Selection {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        if can_skip_rows(&self.conditions) {
            self.child.push_filter(column, filter);
        }
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        let mut unread = columns.to_vec();
        for condition in &self.conditions {
            condition.columns(&mut |column| unread.retain(|index| *index != column.index));
        }
        self.child.allow_dictionaries(&unread);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        if !can_skip_rows(&self.conditions) {
            return Ok(Vec::new());
        }
        let parts = self.child.share(workers).await?;
        let select = |part| Box::new(Self::new(&self.ctx, part, self.conditions.clone())) as BoxedOperator;
        Ok(parts.into_iter().map(select).collect())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while let Some(chunk) = self.child.next().await? {
            self.ctx.kill.check()?;
            let kept = chunk.filter(&self.mask(&chunk)?);
            if !kept.is_empty() {
                return Ok(Some(kept));
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
