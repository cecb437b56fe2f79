//! Where the frames of a batch begin, or end.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, BinaryArray};
use tidewater_chunk::Chunk;
use tidewater_expr::internal::{in_pass_of, sorts_by_instant};
use tidewater_expr::{Expr, FrameBound};
use tidewater_types::FieldType;

use super::layout::Place;
use super::paged_rows::PagedRows;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::EncodedRows;
use crate::sort_key::{SortKey, SortKeys, SortOrder};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Side {
    Start = 0,
    End = 1,
}

/// One side of all frames of a function.
pub(super) struct Bounds {
    side: Side,
    order: SortOrder,
    /// The ordered keys of all rows, if the side is found by value.
    keys: Option<PagedRows>,
    /// What the last search by value has found.
    last: usize,
}

impl Bounds {
    pub(super) fn new(side: Side, order: SortOrder) -> Bounds {
        Bounds { side, order, keys: None, last: 0 }
    }

    pub(super) fn push(
        &mut self,
        ctx: &ExecContext,
        bound: &FrameBound,
        chunk: &Chunk,
    ) -> Result<(), ExecError> {
        let FrameBound::Value { key, .. } = bound else { return Ok(()) };
        let more = self.ordered(ctx, key, chunk)?;
        let column = BinaryArray::from_iter_values((0..more.len()).map(|row| more.row(row)));
        let keys = self.keys.get_or_insert_with(|| PagedRows::new(ctx, Some(vec![FieldType::string()])));
        keys.push(ctx, Chunk::new(vec![Arc::new(column)], more.len()))
    }

    pub(super) fn finish_input(&mut self) -> Result<(), ExecError> {
        self.keys.iter_mut().try_for_each(PagedRows::finish)
    }

    /// The first row of each frame, or the first one behind it.
    pub(super) fn of(
        &mut self,
        ctx: &ExecContext,
        bound: &FrameBound,
        chunk: &Chunk,
        places: &[Place],
    ) -> Result<Vec<usize>, ExecError> {
        let side = self.side;
        let edge = |range: &Range<usize>| if side == Side::Start { range.start } else { range.end };
        match bound {
            FrameBound::Unbounded => Ok(places.iter().map(|at| edge(&at.partition)).collect()),
            FrameBound::Peers => Ok(places.iter().map(|at| edge(&at.peers)).collect()),
            FrameBound::Rows(offset) => {
                let moved = |at: &Place| (at.row + side as usize).saturating_add_signed(*offset as isize);
                Ok(places.iter().map(|at| moved(at).clamp(at.partition.start, at.partition.end)).collect())
            }
            FrameBound::Value { key, limit, .. } => {
                let limits = match sorts_by_instant(key.field_type_ref(), &ctx.eval.time_zone) {
                    true => self.ordered_instants(ctx, key, limit, chunk)?,
                    false => self.ordered(ctx, limit, chunk)?,
                };
                places.iter().enumerate().map(|(row, at)| self.search(at, limits.row(row))).collect()
            }
        }
    }

    /// A binary search that stays within a doubling distance of the last result. It looks both ways: a month after two
    /// times, the earlier one may give the later limit.
    fn search(&mut self, at: &Place, limit: &[u8]) -> Result<usize, ExecError> {
        let keys = self.keys.as_mut().expect("a batch has rows");
        let Range { mut start, mut end } = at.partition;
        let (near, mut distance) = (self.last.clamp(start, end), 0);
        while start < end {
            let probe = start.midpoint(end).clamp(near.saturating_sub(distance), near + distance);
            let probe = probe.clamp(start, end - 1);
            let (block, row) = keys.locate(probe)?;
            let order = block.column(0).as_binary::<i32>().value(row).cmp(limit);
            if order.is_lt() || (order.is_eq() && self.side == Side::End) {
                start = probe + 1;
            } else {
                end = probe;
            }
            distance = (2 * distance + 1).min(at.partition.len());
        }
        self.last = start;
        Ok(start)
    }

    /// The limits of a TIMESTAMP key are local times. One that occurs twice is taken in the pass of its row.
    fn ordered_instants(
        &self,
        ctx: &ExecContext,
        key: &Expr,
        limit: &Expr,
        chunk: &Chunk,
    ) -> Result<EncodedRows, ExecError> {
        let (keys, limits) = (key.eval(&ctx.eval, chunk)?, limit.eval(&ctx.eval, chunk)?);
        let limits = Chunk::new(vec![in_pass_of(&limits, &keys, &ctx.eval.time_zone)], chunk.num_rows());
        self.ordered(ctx, &Expr::column(0, key.field_type(), "limit"), &limits)
    }

    fn ordered(&self, ctx: &ExecContext, expr: &Expr, chunk: &Chunk) -> Result<EncodedRows, ExecError> {
        Ok(SortKeys::new(ctx, vec![SortKey { expr: expr.clone(), order: self.order }]).encode(ctx, chunk)?)
    }
}
