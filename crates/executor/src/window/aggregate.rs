//! Aggregates of frames, in time that does not depend on their length.
//!
//! A segment tree holds partial results of 8, 64, 512, .. rows (Leis et al.: "Efficient processing of window functions
//! in analytical SQL queries", 2015). A frame is its ragged edges on one level and a frame of whole nodes on the next.
//! Neighbors mostly have the same frame there, which is computed once: each level has a quarter of the work of the one
//! below. Frames are groups to the aggregators of GROUP BY, so every aggregate works, a column at a time.

use std::ops::Range;

use arrow::array::{ArrayRef, UInt32Array};
use tidewater_chunk::{Chunk, take_array};
use tidewater_expr::{AggregateCall, AggregateFunction, Aggregator};
use tidewater_types::FieldType;

use super::paged_rows::PagedRows;
use crate::context::ExecContext;
use crate::error::ExecError;

const FAN_OUT: usize = 8;
/// Frames with no more rows than this together are summed up row by row, which also rounds doubles as MySQL does.
const DIRECT_ROWS_MAX: usize = 16 * 1024;
/// Rows that an aggregator takes at once.
const STEP_ROWS: usize = 4096;

#[derive(Default)]
pub(super) struct FrameAggregates {
    /// The tree above the rows as far as it was needed.
    levels: Vec<PagedRows>,
    /// The last frame and its result: the chunks of a large partition often all have the same.
    last: Option<(Range<usize>, ArrayRef)>,
}

impl FrameAggregates {
    /// Whether partial results are small, and can be merged in any order.
    pub(super) fn merges(call: &AggregateCall) -> bool {
        call.can_split() && call.function != AggregateFunction::GroupConcat
    }

    /// One result for each frame of `rows`.
    pub(super) fn of(
        &mut self,
        ctx: &ExecContext,
        call: &AggregateCall,
        rows: &mut PagedRows,
        frames: Vec<Range<usize>>,
    ) -> Result<ArrayRef, ExecError> {
        let (frames, positions) = distinct(frames);
        if let (Some((known, result)), [only]) = (&self.last, frames.as_slice())
            && known == only
        {
            return Ok(take_array(result, &positions));
        }
        let is_short = frames.iter().map(Range::len).sum::<usize>() <= DIRECT_ROWS_MAX;
        let mut states = if is_short || !Self::merges(call) {
            fold(ctx, call, rows, frames.iter().map(Range::clone))?
        } else {
            self.climb(ctx, &call.split(0), rows, 0, &frames)?
        };
        let results = states.finish()?;
        self.last = frames.last().map(|frame| (frame.clone(), results.slice(frames.len() - 1, 1)));
        Ok(take_array(&results, &positions))
    }

    /// The merged states of frames of one level; level 0 is `rows`.
    fn climb(
        &mut self,
        ctx: &ExecContext,
        calls: &(AggregateCall, AggregateCall),
        rows: &mut PagedRows,
        level: usize,
        frames: &[Range<usize>],
    ) -> Result<Box<dyn Aggregator>, ExecError> {
        let ((partial, merging), is_top) = (calls, self.levels.len() == level);
        let (call, nodes) =
            if level == 0 { (partial, &mut *rows) } else { (merging, &mut self.levels[level - 1]) };
        let inner = |frame: &Range<usize>| frame.start.div_ceil(FAN_OUT)..frame.end / FAN_OUT;
        let edges = frames.iter().map(|frame| match inner(frame) {
            inner if inner.is_empty() => frame.clone().chain(0..0),
            inner => (frame.start..inner.start * FAN_OUT).chain(inner.end * FAN_OUT..frame.end),
        });
        let groups: Vec<u32> = (0..frames.len() as u32).collect();
        let mut states = merging.aggregator(&ctx.eval)?;
        states.update(&fold(ctx, call, nodes, edges)?.finish_partial()?, &groups, groups.len())?;
        let (above, positions) = distinct(frames.iter().map(inner));
        if above.iter().any(|frame| !frame.is_empty()) {
            if is_top {
                let next = level_above(ctx, call, nodes, partial.partial_types())?;
                self.levels.push(next);
            }
            let partials = self.climb(ctx, calls, rows, level + 1, &above)?.finish_partial()?;
            states.update(
                Chunk::new(partials, above.len()).take(&positions).columns(),
                &groups,
                groups.len(),
            )?;
        }
        Ok(states)
    }
}

fn level_above(
    ctx: &ExecContext,
    call: &AggregateCall,
    nodes: &mut PagedRows,
    schema: Vec<FieldType>,
) -> Result<PagedRows, ExecError> {
    let mut level = PagedRows::new(ctx, Some(schema));
    let (count, step) = (nodes.num_rows() / FAN_OUT, nodes.rows_per_chunk(ctx, ctx.max_chunk_rows));
    for first in (0..count).step_by(step) {
        let parents = first..count.min(first + step);
        let children = parents.clone().map(|parent| parent * FAN_OUT..(parent + 1) * FAN_OUT);
        level.push(ctx, Chunk::new(fold(ctx, call, nodes, children)?.finish_partial()?, parents.len()))?;
    }
    level.finish().map(|()| level)
}

/// Aggregates groups of rows, which may overlap.
fn fold(
    ctx: &ExecContext,
    call: &AggregateCall,
    rows: &mut PagedRows,
    groups: impl ExactSizeIterator<Item = impl Iterator<Item = usize>>,
) -> Result<Box<dyn Aggregator>, ExecError> {
    let (mut states, count) = (call.aggregator(&ctx.eval)?, groups.len());
    states.resize(count);
    let mut pairs =
        groups.enumerate().flat_map(|(group, rows)| rows.map(move |row| (row as u32, group as u32)));
    loop {
        ctx.kill.check()?;
        let (positions, ids): (Vec<u32>, Vec<u32>) =
            pairs.by_ref().take(rows.rows_per_chunk(ctx, STEP_ROWS)).unzip();
        if ids.is_empty() {
            return Ok(states);
        }
        states.update(rows.take(&positions.into())?.columns(), &ids, count)?;
    }
}

/// The frames without those that equal the one before, and where each frame stands among these.
fn distinct(frames: impl IntoIterator<Item = Range<usize>>) -> (Vec<Range<usize>>, UInt32Array) {
    let (mut distinct, mut positions) = (Vec::new(), Vec::new());
    for frame in frames {
        if distinct.last() != Some(&frame) {
            distinct.push(frame);
        }
        positions.push(distinct.len() as u32 - 1);
    }
    (distinct, positions.into())
}
