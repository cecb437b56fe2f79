//! Projection: computes expressions over each row.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_expr::{Expr, ExprError};
use tidewater_types::{FieldType, TypeCode};

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::budget_share;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::{RuntimeFilter, can_skip_rows, filterable_column};
use crate::spill::materialize;

/// Computed strings may be of any length. This many rows show how long they are.
const PROBE_ROWS: usize = 32;
/// A chunk of them may take this fraction of the statement's share of memory, subject to a minimum size.
const SHARE_DIVISOR: u64 = 32;
const CHUNK_BYTES_MIN: u64 = 256 << 10;

/// The SELECT list and other computed columns.
pub struct Projection {
    ctx: ExecContext,
    child: BoxedOperator,
    expressions: Vec<Expr>,
    schema: Vec<FieldType>,
    /// Row by row and not column by column: the expressions set values that the next row may read.
    by_row: bool,
    /// The child has yet to be read to its end, so that its own assignments come before all of these.
    waits_for_child: bool,
    /// The child returns single rows, each of which must be computed before the next is requested.
    is_interleaved: bool,
    child_has_ended: bool,
    pieces: Pieces,
    /// How many rows are computed at a time, if their size depends on the expressions.
    rows_max: Option<usize>,
    /// The rest of a longer chunk.
    rest: Option<Chunk>,
}

impl Projection {
    /// One output column per expression.
    pub fn new(ctx: &ExecContext, child: BoxedOperator, expressions: Vec<Expr>) -> Projection {
        let schema = expressions.iter().map(|expression| expression.field_type()).collect();
        let sets_variable = expressions.iter().any(Expr::sets_variable);
        let by_row = sets_variable || sets_and_reads_insert_id(&expressions);
        let makes_strings = expressions.iter().any(computes_string);
        Projection {
            ctx: ctx.clone(),
            child,
            expressions,
            schema,
            by_row,
            waits_for_child: sets_variable,
            is_interleaved: false,
            child_has_ended: false,
            pieces: Pieces::default(),
            rows_max: makes_strings.then_some(PROBE_ROWS),
            rest: None,
        }
    }

    /// Alternates with a filter below that shares user variables with the expressions.
    pub(crate) fn interleaved(self) -> Self {
        Self { is_interleaved: true, ..self }
    }

    async fn next_interleaved(&mut self) -> Result<Option<Chunk>, ExecError> {
        let (mut rows, mut bytes, bytes_max) = (Vec::new(), 0, self.ctx.chunk_bytes_max());
        while !self.child_has_ended && rows.len() < self.ctx.max_chunk_rows && bytes < bytes_max {
            match self.child.next().await? {
                Some(row) => {
                    let row = project(&self.ctx, &self.expressions, &row)?;
                    bytes += row.memory_size();
                    rows.push(row);
                }
                None => self.child_has_ended = true,
            }
        }
        Ok((!rows.is_empty()).then(|| Chunk::concat(&rows)))
    }

    /// Computes the next piece of the current chunk.
    fn next_piece(&mut self) -> Result<Option<Chunk>, ExecError> {
        let projected =
            self.pieces.next(&self.ctx.eval, |piece| project(&self.ctx, &self.expressions, piece))?;
        Ok(projected.map(|(_, projected)| projected))
    }

    fn next_by_row(&mut self, chunk: &Chunk) -> Result<Chunk, ExecError> {
        let (mut rows, mut bytes, bytes_max) = (Vec::new(), 0, self.ctx.chunk_bytes_max());
        while rows.len() < chunk.num_rows() && bytes < bytes_max {
            let row = project(&self.ctx, &self.expressions, &chunk.slice(rows.len(), 1))?;
            bytes += row.memory_size();
            rows.push(row);
        }
        let left = chunk.num_rows() - rows.len();
        self.rest = (left > 0).then(|| chunk.slice(rows.len(), left));
        Ok(Chunk::concat(&rows))
    }

    /// Computes the first rows of a long chunk, and learns from them how many the memory allows at a time.
    fn next_within_budget(&mut self, chunk: Chunk, rows_max: usize) -> Result<Option<Chunk>, ExecError> {
        let (share, count) = (budget_share(&self.ctx.memory), chunk.num_rows());
        let rows = if share == u64::MAX { count } else { rows_max.min(count) };
        self.rest = (rows < count).then(|| chunk.slice(rows, count - rows));
        self.pieces.begin(if rows < count { chunk.slice(0, rows) } else { chunk });
        let projected = self.next_piece()?;
        if let Some(projected) = &projected {
            let row_bytes = (projected.memory_size() / projected.num_rows()) as u64 + 1;
            self.rows_max = Some(((share / SHARE_DIVISOR).max(CHUNK_BYTES_MIN) / row_bytes).max(1) as usize);
        }
        Ok(projected)
    }
}

fn sets_and_reads_insert_id(expressions: &[Expr]) -> bool {
    let is_called_with = |count: usize| {
        let is_call =
            |part: &Expr| part.as_call("last_insert_id").is_some_and(|call| call.args.len() == count);
        expressions.iter().any(|expression| expression.contains(&is_call))
    };
    is_called_with(1) && is_called_with(0)
}

/// Whether the size of the values is unrelated to that of the rows.
pub(crate) fn computes_string(expression: &Expr) -> bool {
    let field_type = expression.field_type_ref();
    (field_type.is_string() || field_type.code == TypeCode::Json) && !matches!(expression, Expr::Column(_))
}

/// The values of the expressions for each row.
pub(crate) fn project<'a>(
    ctx: &ExecContext,
    expressions: impl IntoIterator<Item = &'a Expr>,
    chunk: &Chunk,
) -> Result<Chunk, ExprError> {
    let expressions = expressions.into_iter();
    let mut columns = Vec::with_capacity(expressions.size_hint().0);
    for expression in expressions {
        columns.push(expression.eval(&ctx.eval, chunk)?);
    }
    Ok(Chunk::new(columns, chunk.num_rows()))
}

#[async_trait]
impl Operator for Projection {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn expect_rows(&mut self, rows: u64) {
        self.child.expect_rows(rows);
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        if let Some(input) = filterable_column(&self.expressions[column])
            && can_skip_rows(&self.expressions)
        {
            self.child.push_filter(input, filter);
        }
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if self.is_interleaved {
            return self.next_interleaved().await;
        }
        if std::mem::take(&mut self.waits_for_child) {
            materialize(&self.ctx, &mut self.child).await?;
        }
        if let Some(projected) = self.next_piece()? {
            return Ok(Some(projected));
        }
        let chunk = if self.rest.is_some() { self.rest.take() } else { self.child.next().await? };
        let Some(chunk) = chunk else { return Ok(None) };
        self.ctx.kill.check()?;
        if let Some(rows_max) = self.rows_max.filter(|_| !self.by_row && chunk.num_rows() > PROBE_ROWS) {
            return self.next_within_budget(chunk, rows_max);
        }
        if !self.by_row || chunk.num_rows() <= 1 {
            self.pieces.begin(chunk);
            return self.next_piece();
        }
        self.next_by_row(&chunk).map(Some)
    }

    async fn close(&mut self) {
        self.pieces.clear();
        self.rest = None;
        self.child.close().await;
    }
}
