//! Merge: several ordered inputs as one ordered output.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use arrow::array::UInt32Array;
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::EncodedRows;
use crate::operator::{BoxedOperator, Operator};
use crate::sort_key::{SortKey, SortKeys};

/// Gives the rows of all children in order, each child being in order itself; of equal rows those of earlier children
/// come first.
pub struct Merge {
    ctx: ExecContext,
    children: Vec<BoxedOperator>,
    schema: Vec<FieldType>,
    keys: SortKeys,
    heads: Vec<Head>,
    /// The rows of each child that follow its head.
    waiting: Vec<Pieces>,
}

enum Head {
    Unknown,
    Rows { chunk: Chunk, keys: EncodedRows, position: usize },
    Finished,
}

impl Merge {
    /// Merges `children` by `keys`.
    pub fn new(
        ctx: &ExecContext,
        schema: Vec<FieldType>,
        children: Vec<BoxedOperator>,
        keys: Vec<SortKey>,
    ) -> Merge {
        let keys = SortKeys::new(ctx, keys);
        let heads = children.iter().map(|_| Head::Unknown).collect();
        let waiting = children.iter().map(|_| Pieces::default()).collect();
        Merge { ctx: ctx.clone(), children, schema, keys, heads, waiting }
    }

    /// Makes every child's head known.
    async fn fill(&mut self) -> Result<(), ExecError> {
        for ((child, head), waiting) in self.children.iter_mut().zip(&mut self.heads).zip(&mut self.waiting) {
            let is_used_up = match head {
                Head::Unknown => true,
                Head::Rows { chunk, position, .. } => *position == chunk.num_rows(),
                Head::Finished => false,
            };
            if is_used_up {
                *head = loop {
                    if let Some((chunk, keys)) = self.keys.next_piece(&self.ctx, waiting)? {
                        break Head::Rows { chunk, keys, position: 0 };
                    }
                    let Some(chunk) = child.next().await? else { break Head::Finished };
                    waiting.begin(chunk);
                };
            }
        }
        Ok(())
    }

    /// The child of each next row, up to the last row of a head: the rows behind that one are not known.
    fn winners(&self) -> Vec<usize> {
        let entry = |child: usize, row: usize| match &self.heads[child] {
            Head::Rows { keys, position, .. } if position + row < keys.len() => {
                Some(Reverse((keys.row(position + row), child, row)))
            }
            _ => None,
        };
        let mut heap: BinaryHeap<_> = (0..self.heads.len()).filter_map(|child| entry(child, 0)).collect();
        let mut winners = Vec::new();
        while winners.len() < self.ctx.max_chunk_rows.max(1)
            && let Some(mut smallest) = heap.peek_mut()
        {
            let Reverse((_, child, row)) = *smallest;
            winners.push(child);
            let Some(next) = entry(child, row + 1) else { break };
            *smallest = next;
        }
        winners
    }

    /// Takes the winners' rows off the heads.
    fn gather(&mut self, winners: &[usize]) -> Chunk {
        let mut counts = vec![0; self.heads.len()];
        winners.iter().for_each(|child| counts[*child] += 1);
        let (mut pieces, mut next, mut rows) = (Vec::new(), Vec::new(), 0);
        for (head, count) in self.heads.iter_mut().zip(counts) {
            next.push(rows as u32);
            if let (Head::Rows { chunk, position, .. }, 1..) = (head, count) {
                pieces.push(chunk.slice(*position, count));
                *position += count;
                rows += count;
            }
        }
        let order = winners.iter().map(|child| {
            next[*child] += 1;
            next[*child] - 1
        });
        Chunk::concat(&pieces).take(&UInt32Array::from_iter_values(order))
    }
}

#[async_trait]
impl Operator for Merge {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        for child in &mut self.children {
            child.open().await?;
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        self.fill().await?;
        let winners = self.winners();
        Ok((!winners.is_empty()).then(|| self.gather(&winners)))
    }

    async fn close(&mut self) {
        for child in &mut self.children {
            child.close().await;
        }
        self.heads.iter_mut().for_each(|head| *head = Head::Finished);
    }
}
