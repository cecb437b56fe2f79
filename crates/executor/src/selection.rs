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
use crate::spill::materialize;

/// WHERE and HAVING.
pub struct Selection {
    ctx: ExecContext,
    child: BoxedOperator,
    conditions: Vec<Expr>,
    /// The conditions set user variables, which the next row may read.
    by_row: bool,
    /// Returns each row before it tests the next.
    is_interleaved: bool,
    /// The child has yet to be read to its end, so that its own assignments come first.
    waits_for_child: bool,
    /// How many more rows a limit takes, if the conditions have effects that must not occur for later rows.
    wanted: Option<u64>,
    /// The rows of the current chunk behind the last one that was wanted.
    rest: Option<Chunk>,
    /// Whether the child, too, is to expect only the rows of a limit.
    pub(crate) passes_on_hint: bool,
}

impl Selection {
    /// Rows of `child` for which every condition is true (NULL is not).
    pub fn new(ctx: &ExecContext, child: BoxedOperator, conditions: Vec<Expr>) -> Selection {
        let by_row = conditions.iter().any(Expr::sets_variable);
        Selection {
            ctx: ctx.clone(),
            child,
            conditions,
            by_row,
            is_interleaved: false,
            waits_for_child: false,
            wanted: None,
            rest: None,
            passes_on_hint: false,
        }
    }

    /// Alternates with a select list above that shares user variables with the conditions.
    pub(crate) fn interleaved(self, waits_for_child: bool) -> Self {
        Self { is_interleaved: true, waits_for_child, ..self }
    }

    fn mask(&self, chunk: &Chunk) -> Result<BooleanArray, ExprError> {
        let mask = |rows: &Chunk| filter_mask(&self.conditions, &self.ctx.eval, rows);
        if !self.by_row {
            return mask(chunk);
        }
        (0..chunk.num_rows()).map(|row| Ok(Some(mask(&chunk.slice(row, 1))?.value(0)))).collect()
    }

    /// Filters rows until `wanted` have passed, and saves the others for the next call.
    fn first_matches(&mut self, chunk: &Chunk, wanted: u64) -> Result<Chunk, ExecError> {
        let (mut mask, mut passed) = (Vec::new(), 0);
        while mask.len() < chunk.num_rows() && passed < wanted.max(1) {
            self.ctx.kill.check()?;
            let passes = filter_mask(&self.conditions, &self.ctx.eval, &chunk.slice(mask.len(), 1))?.value(0);
            passed += u64::from(passes);
            mask.push(passes);
        }
        let left = chunk.num_rows() - mask.len();
        self.rest = (left > 0).then(|| chunk.slice(mask.len(), left));
        self.wanted = Some(wanted.saturating_sub(passed));
        Ok(chunk.slice(0, mask.len()).filter(&mask.into()))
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

    fn expect_rows(&mut self, rows: u64) {
        self.wanted = self.conditions.iter().any(Expr::has_effect).then_some(rows);
        if self.passes_on_hint {
            self.child.expect_rows(rows);
        }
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
        if std::mem::take(&mut self.waits_for_child) {
            materialize(&self.ctx, &mut self.child).await?;
        }
        loop {
            let chunk = if self.rest.is_some() { self.rest.take() } else { self.child.next().await? };
            let Some(chunk) = chunk else { return Ok(None) };
            self.ctx.kill.check()?;
            let kept = match self.wanted {
                _ if self.is_interleaved => self.first_matches(&chunk, 1)?,
                Some(wanted) => self.first_matches(&chunk, wanted)?,
                None => chunk.filter(&self.mask(&chunk)?),
            };
            if !kept.is_empty() {
                return Ok(Some(kept));
            }
        }
    }

    async fn close(&mut self) {
        self.rest = None;
        self.child.close().await;
    }
}
