//! One window function over one batch.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array, Int64Array, UInt32Array};
use tidewater_chunk::{Chunk, concat_arrays, take_array};
use tidewater_expr::internal::Pieces;
use tidewater_expr::{Expr, WindowCall};

use super::aggregate::FrameAggregates;
use super::bounds::{Bounds, Side};
use super::layout::Place;
use super::paged_rows::PagedRows;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::projection::project;
use crate::sort_key::SortOrder;

pub(super) struct Function {
    call: WindowCall,
    /// The arguments of all rows.
    inputs: PagedRows,
    starts: Bounds,
    ends: Bounds,
    aggregates: FrameAggregates,
}

impl Function {
    pub(super) fn new(ctx: &ExecContext, call: &WindowCall, order: SortOrder) -> Function {
        let schema = match call {
            // One value may hold all of its arguments, so these have to fit into the quota.
            WindowCall::Aggregate(call, _) if !FrameAggregates::merges(call) => None,
            _ => Some(call.inputs().into_iter().map(Expr::field_type).collect()),
        };
        Function {
            call: call.clone(),
            inputs: PagedRows::new(ctx, schema),
            starts: Bounds::new(Side::Start, order),
            ends: Bounds::new(Side::End, order),
            aggregates: FrameAggregates::default(),
        }
    }

    pub(super) fn push(&mut self, ctx: &ExecContext, chunk: &Chunk) -> Result<(), ExecError> {
        if let Some(frame) = self.call.frame() {
            self.starts.push(ctx, &frame.start, chunk)?;
            self.ends.push(ctx, &frame.end, chunk)?;
        }
        let mut pieces = Pieces::of(chunk.clone());
        while let Some((_, inputs)) =
            pieces.next(&ctx.eval, |piece| project(ctx, self.call.inputs(), piece))?
        {
            self.inputs.push(ctx, inputs)?;
        }
        Ok(())
    }

    pub(super) fn finish_input(&mut self) -> Result<(), ExecError> {
        self.starts.finish_input()?;
        self.ends.finish_input()?;
        self.inputs.finish()
    }

    /// For how many of `rows` its values fit into one chunk.
    pub(super) fn rows_per_chunk(&self, ctx: &ExecContext, rows: usize) -> usize {
        match &self.call {
            // A value may hold the arguments of all rows.
            WindowCall::Aggregate(call, _) if !FrameAggregates::merges(call) => {
                (self.inputs.rows_per_chunk(ctx, usize::MAX) / self.inputs.num_rows()).clamp(1, rows)
            }
            _ => self.inputs.rows_per_chunk(ctx, rows),
        }
    }

    /// Its values for the rows of `chunk`, which stand at `places`.
    pub(super) fn values(
        &mut self,
        ctx: &ExecContext,
        chunk: &Chunk,
        places: &[Place],
    ) -> Result<ArrayRef, ExecError> {
        let frames = self.frames(ctx, chunk, places)?;
        Ok(match &self.call {
            WindowCall::RowNumber => integers(places, |place| place.number),
            WindowCall::Rank => integers(places, |place| place.rank),
            WindowCall::DenseRank => integers(places, |place| place.dense_rank),
            WindowCall::Ntile(buckets) => integers(places, |place| bucket(place, *buckets)),
            WindowCall::PercentRank => {
                ratios(places, |at| (at.peers.start - at.partition.start, at.partition.len() - 1))
            }
            WindowCall::CumeDist => {
                ratios(places, |at| (at.peers.end - at.partition.start, at.partition.len()))
            }
            &WindowCall::Shifted { offset, ref default, .. } => {
                let shifted = |at: &Place| {
                    at.row.checked_add_signed(offset as isize).filter(|row| at.partition.contains(row))
                };
                self.pick(places.iter().map(shifted), Some(default.eval(&ctx.eval, chunk)?))?
            }
            &WindowCall::NthValue(_, index, _) => {
                self.pick(frames.into_iter().map(|mut frame| frame.nth(index as usize)), None)?
            }
            WindowCall::LastValue(..) => {
                self.pick(frames.into_iter().map(|mut frame| frame.next_back()), None)?
            }
            WindowCall::Aggregate(call, _) => self.aggregates.of(ctx, call, &mut self.inputs, frames)?,
        })
    }

    /// The argument in these rows; where there is no row, the default of that place or NULL.
    fn pick(
        &mut self,
        rows: impl Iterator<Item = Option<usize>>,
        defaults: Option<ArrayRef>,
    ) -> Result<ArrayRef, ExecError> {
        let rows: Vec<Option<usize>> = rows.collect();
        let found = self
            .inputs
            .take(&UInt32Array::from_iter_values(rows.iter().map(|row| row.unwrap_or(0) as u32)))?;
        let choice = |(place, row): (usize, &Option<usize>)| match row {
            Some(_) => Some(place as u32),
            None => defaults.is_some().then_some((rows.len() + place) as u32),
        };
        let choices = rows.iter().enumerate().map(choice).collect();
        Ok(match &defaults {
            Some(defaults) => {
                take_array(&concat_arrays(&[found.column(0).as_ref(), defaults.as_ref()]), &choices)
            }
            None => take_array(found.column(0), &choices),
        })
    }

    /// Empty for a function without frames.
    fn frames(
        &mut self,
        ctx: &ExecContext,
        chunk: &Chunk,
        places: &[Place],
    ) -> Result<Vec<Range<usize>>, ExecError> {
        let Some(frame) = self.call.frame() else { return Ok(Vec::new()) };
        let starts = self.starts.of(ctx, &frame.start, chunk, places)?;
        let ends = self.ends.of(ctx, &frame.end, chunk, places)?;
        Ok(starts.into_iter().zip(ends).map(|(start, end)| start..end.max(start)).collect())
    }
}

fn integers(places: &[Place], value: impl Fn(&Place) -> i64) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(places.iter().map(value)))
}

fn ratios(places: &[Place], parts: impl Fn(&Place) -> (usize, usize)) -> ArrayRef {
    let ratios = places.iter().map(parts).map(|(part, whole)| part as f64 / whole.max(1) as f64);
    Arc::new(Float64Array::from_iter_values(ratios))
}

/// NTILE: the first buckets take the rows that are left over, one each.
fn bucket(place: &Place, buckets: u64) -> i64 {
    let (rows, row) = (place.partition.len() as u64, (place.row - place.partition.start) as u64);
    let (size, larger) = (rows / buckets, rows % buckets);
    let index = if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size };
    index as i64 + 1
}
