//! Window: the window functions that share one PARTITION BY and ORDER BY, over rows that come in that order.
//!
//! Rows gather in a *batch* until a partition ends. The rows themselves wait in a run, and apart from them the
//! arguments that functions read in other rows; both may spill. ROW_NUMBER, RANK and DENSE_RANK only count, so with
//! these alone each chunk is a batch.

mod aggregate;
mod bounds;
mod function;
mod layout;
mod paged_rows;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::{Expr, WindowCall};
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::sort_key::{SortKey, SortOrder};
use crate::spill::RunWriter;
use function::Function;
use layout::{Border, Borders, Layout};

/// The functions of a [`Window`], and the order of its input.
#[derive(Clone, Debug)]
pub struct WindowSpec {
    /// Rows with equal values come together.
    pub partition_by: Vec<Expr>,
    /// The order within a partition.
    pub order_by: Vec<SortKey>,
    /// Each adds a column.
    pub calls: Vec<WindowCall>,
}

/// Gives the child's rows in their order, with a further column for each function.
pub struct Window {
    ctx: ExecContext,
    child: BoxedOperator,
    spec: WindowSpec,
    schema: Vec<FieldType>,
    borders: Borders,
    layout: Layout,
    /// The first rows of the partition behind the batch.
    ahead: Option<(Chunk, Vec<Border>)>,
    is_child_done: bool,
    batch: Option<Batch>,
}

struct Batch {
    rows: BoxedOperator,
    /// What is left of the last chunk of `rows`.
    rest: Option<Chunk>,
    functions: Vec<Function>,
    _layout_memory: MemoryReservation,
}

impl Window {
    /// `child` has to give its rows ordered by the partition's keys, then by the order's.
    pub fn new(ctx: &ExecContext, child: BoxedOperator, spec: WindowSpec) -> Window {
        let schema =
            child.schema().iter().cloned().chain(spec.calls.iter().map(WindowCall::field_type)).collect();
        let (borders, layout) = (Borders::new(&spec), Layout::default());
        Window {
            ctx: ctx.clone(),
            child,
            spec,
            schema,
            borders,
            layout,
            ahead: None,
            is_child_done: false,
            batch: None,
        }
    }

    async fn next_rows(&mut self) -> Result<Option<(Chunk, Vec<Border>)>, ExecError> {
        if self.ahead.is_some() || self.is_child_done {
            return Ok(self.ahead.take());
        }
        let Some(chunk) = self.child.next().await? else {
            self.is_child_done = true;
            return Ok(None);
        };
        let borders = self.borders.of(&self.ctx, &chunk)?;
        Ok(Some((chunk, borders)))
    }

    async fn next_batch(&mut self) -> Result<Option<Batch>, ExecError> {
        let WindowSpec { calls, order_by, .. } = &self.spec;
        let only_counts = calls
            .iter()
            .all(|call| matches!(call, WindowCall::RowNumber | WindowCall::Rank | WindowCall::DenseRank));
        let order = order_by.first().map_or(SortOrder::Ascending, |key| key.order);
        let mut functions: Vec<_> = calls.iter().map(|call| Function::new(&self.ctx, call, order)).collect();
        let mut rows = RunWriter::new(&self.ctx, self.child.schema());
        let (mut all_borders, mut memory) = (Vec::new(), self.ctx.memory.reservation());
        while let Some((mut chunk, mut borders)) = self.next_rows().await? {
            let last_start = borders.iter().rposition(|border| *border == Border::Partition);
            if let Some(cut) = last_start.filter(|cut| !only_counts && cut + rows.rows() > 0) {
                self.ahead = Some((chunk.slice(cut, chunk.num_rows() - cut), borders.split_off(cut)));
                chunk = chunk.slice(0, cut);
            }
            if !chunk.is_empty() {
                functions.iter_mut().try_for_each(|function| function.push(&self.ctx, &chunk))?;
                memory.grow(borders.len())?;
                all_borders.append(&mut borders);
                rows.push(chunk)?;
            }
            if only_counts || self.ahead.is_some() {
                break;
            }
        }
        if rows.rows() == 0 {
            return Ok(None);
        }
        self.layout.begin_batch(all_borders);
        functions.iter_mut().try_for_each(Function::finish_input)?;
        Ok(Some(Batch {
            rows: rows.finish()?.scan(&self.ctx),
            rest: None,
            functions,
            _layout_memory: memory,
        }))
    }
}

impl Batch {
    async fn next(&mut self, ctx: &ExecContext, layout: &mut Layout) -> Result<Option<Chunk>, ExecError> {
        let chunk = if self.rest.is_some() { self.rest.take() } else { self.rows.next().await? };
        let Some(chunk) = chunk else { return Ok(None) };
        let rows =
            self.functions.iter().fold(chunk.num_rows(), |rows, function| function.rows_per_chunk(ctx, rows));
        self.rest = (rows < chunk.num_rows()).then(|| chunk.slice(rows, chunk.num_rows() - rows));
        let (chunk, places) = (chunk.slice(0, rows), layout.advance(rows));
        let mut columns = chunk.columns().to_vec();
        for function in &mut self.functions {
            columns.push(function.values(ctx, &chunk, &places)?);
        }
        Ok(Some(Chunk::new(columns, rows)))
    }
}

#[async_trait]
impl Operator for Window {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            if let Some(batch) = &mut self.batch
                && let Some(chunk) = batch.next(&self.ctx, &mut self.layout).await?
            {
                return Ok(Some(chunk));
            }
            // Its memory is the next one's.
            self.batch = None;
            self.batch = self.next_batch().await?;
            if self.batch.is_none() {
                return Ok(None);
            }
        }
    }

    async fn close(&mut self) {
        (self.batch, self.ahead, self.is_child_done) = (None, None, true);
        self.child.close().await;
    }
}
