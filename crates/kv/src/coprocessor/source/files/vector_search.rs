//! Narrows the scan below `ORDER BY distance LIMIT k` to the nearest rows of each file.
//!
//! Before the first block of a part is read, its index is searched among the rows that are in range, unchanged and
//! pass the WHERE clause. The scan then emits only these candidates and the changed rows. The top-N above computes
//! exact distances and merges them.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use arrow::array::{BinaryArray, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use tidewater_chunk::Chunk;
use tidewater_columnar::Rows;
use tidewater_columnar::replica::SEARCH_WIDTH_SHIFT;
use tidewater_expr::{EvalContext, Expr, filter_mask};
use tidewater_plan::CopOp;
use tidewater_proto::coprocessor::KeyRange;
use tidewater_types::Datum;
use tidewater_types::vector::{self, Metric};
use tidewater_vector::{Index, Search};

use super::open_part::{BlockError, OpenPart};
use super::window::Window;
use crate::coprocessor::batch::{Batch, materialize};
use crate::coprocessor::scan::Demand;

/// Costly conditions are first tried on these multiples of the limit, and only then on all rows.
const OVERFETCH_FACTORS: [usize; 2] = [4, 32];

/// A request for the rows nearest to a constant vector.
pub(crate) struct Nearest {
    /// The output of the scan that holds the vectors.
    output: usize,
    metric: Metric,
    query: Vec<f32>,
    limit: usize,
    width: usize,
    /// The conditions that the scan's filter has not taken over, such as those on JSON values.
    conditions: Vec<Expr>,
}

/// The rows of one file that the scan emits.
pub(super) struct Candidates {
    /// In ascending order.
    rows: Vec<u32>,
    /// The index that found them, and the output that it holds. `None` if they are all rows that qualify.
    index: Option<(Arc<Index>, usize)>,
}

impl Nearest {
    /// Returns `None` unless the request's flags accept an approximate result and its steps are a top-N by distance.
    pub(crate) fn of(flags: u64, steps: &[CopOp], eval: &EvalContext) -> Option<Self> {
        let width @ 1.. = (flags >> SEARCH_WIDTH_SHIFT) as usize else { return None };
        let (mut conditions, mut steps) = (Vec::new(), steps);
        while let [CopOp::Selection(more), rest @ ..] = steps {
            conditions.extend_from_slice(more);
            steps = rest;
        }
        let CopOp::TopN { by, limit } = steps.first()? else { return None };
        let Expr::Function(call) = &by.first().filter(|key| !key.desc)?.expr else { return None };
        let metric = Metric::from_function(call.function.name)?;
        let ([Expr::Column(column), query] | [query, Expr::Column(column)]) = &call.args[..] else {
            return None;
        };
        // The top-N reports an invalid constant.
        let Datum::Bytes(query) = query.is_constant().then(|| query.eval_datum(eval))?.ok()? else {
            return None;
        };
        let (query, limit) = (vector::elements(&query).collect(), usize::try_from(*limit).ok()?);
        Some(Self { output: column.index, metric, query, limit, width, conditions })
    }

    fn search(
        &self,
        open: &OpenPart,
        index: Arc<Index>,
        mut allowed: BooleanBuffer,
        eval: &EvalContext,
    ) -> Result<Candidates, BlockError> {
        let search = |allowed: &BooleanBuffer, limit| {
            let rows = index.search(&Search { query: &self.query, limit, width: self.width }, allowed)?;
            Some(Candidates { rows, index: Some((Arc::clone(&index), self.output)) })
        };
        if !self.conditions.is_empty() {
            for factor in OVERFETCH_FACTORS {
                let Some(found) = search(&allowed, self.limit.saturating_mul(factor)) else { break };
                let rows = self.passing(open, &found, eval)?;
                if rows.len() >= self.limit {
                    return Ok(Candidates { rows, ..found });
                }
            }
            let mut mask = BooleanBufferBuilder::new(allowed.len());
            append_rows(&mut mask, 0, &Rows::Listed(self.passing(open, &Candidates::all(&allowed), eval)?));
            mask.resize(allowed.len());
            allowed = mask.finish();
        }
        Ok(search(&allowed, self.limit).unwrap_or_else(|| Candidates::all(&allowed)))
    }

    /// The candidates for which the conditions hold.
    fn passing(
        &self,
        open: &OpenPart,
        candidates: &Candidates,
        eval: &EvalContext,
    ) -> Result<Vec<u32>, BlockError> {
        let (mut inputs, mut passing) = (Vec::new(), Vec::new());
        self.conditions
            .iter()
            .for_each(|condition| condition.columns(&mut |column| inputs.push(column.index)));
        for (at, block) in open.part.file.blocks().iter().enumerate() {
            eval.check_killed()?;
            let rows = candidates.between(block.first_row(), block.first_row() + block.rows());
            if !rows.is_empty() {
                let chunk = candidates.decode(open, at, rows, &|output| inputs.contains(&output))?;
                let mask = filter_mask(&self.conditions, eval, &chunk)?;
                passing.extend(
                    rows.iter().zip(&mask).filter(|(_, holds)| *holds == Some(true)).map(|(row, _)| *row),
                );
            }
        }
        Ok(passing)
    }
}

impl Candidates {
    /// Searches the part for the leading `ranges`. Returns `None` if it is to be scanned as usual.
    pub(super) fn find(
        open: &OpenPart,
        ranges: &VecDeque<KeyRange>,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Self>, BlockError> {
        let Some(nearest) = demand.nearest.clone() else { return Ok(None) };
        let index =
            open.part.vector_indexes.get(&open.part.file, open.position(nearest.output), nearest.metric)?;
        let Some(index) = index else { return Ok(None) };
        nearest.search(open, index, allowed_rows(open, ranges, demand, eval)?, eval).map(Some)
    }

    pub(super) fn are_from_index(&self) -> bool {
        self.index.is_some()
    }

    /// The candidates in a window.
    pub(super) fn select(&self, open: &OpenPart, window: &Window) -> io::Result<Option<Batch>> {
        let first_row = open.part.file.blocks()[window.block].first_row();
        let rows = self.between(first_row + window.run.start, first_row + window.run.end);
        (!rows.is_empty())
            .then(|| self.decode(open, window.block, rows, &|_| true).map(Batch::of_chunk))
            .transpose()
    }

    fn all(allowed: &BooleanBuffer) -> Self {
        Self { rows: allowed.set_indices().map(|row| row as u32).collect(), index: None }
    }

    fn between(&self, start: usize, end: usize) -> &[u32] {
        let position = |bound| self.rows.partition_point(|row| (*row as usize) < bound);
        &self.rows[position(start)..position(end)]
    }

    /// Decodes rows of one block. Vectors come from the index if possible, so their large blocks stay out of the cache.
    fn decode(
        &self,
        open: &OpenPart,
        block: usize,
        rows: &[u32],
        is_wanted: &dyn Fn(usize) -> bool,
    ) -> io::Result<Chunk> {
        let vectors =
            self.index.as_ref().filter(|(_, output)| is_wanted(*output)).and_then(|(index, output)| {
                let stored = rows.iter().map(|row| vector::encode(index.vector(*row)?.into_iter()).ok());
                Some((*output, BinaryArray::from_iter_values(stored.collect::<Option<Vec<_>>>()?)))
            });
        let is_loaded =
            |output| is_wanted(output) && vectors.as_ref().is_none_or(|(indexed, _)| *indexed != output);
        let columns = open.columns(block, is_loaded)?;
        let unread: Vec<_> = (0..columns.len()).filter(|output| !is_loaded(*output)).collect();
        let first_row = open.part.file.blocks()[block].first_row() as u32;
        let batch =
            Batch::new(columns.into(), Rows::Listed(rows.iter().map(|row| row - first_row).collect()));
        let mut arrays = materialize(&[batch], &unread).into_columns();
        if let Some((output, vectors)) = vectors {
            arrays[output] = Arc::new(vectors);
        }
        Ok(Chunk::new(arrays, rows.len()))
    }
}

/// One bit per row of the file, set if the scan's filter would select it in one of the windows to come.
fn allowed_rows(
    open: &OpenPart,
    ranges: &VecDeque<KeyRange>,
    demand: &mut Demand,
    eval: &EvalContext,
) -> Result<BooleanBuffer, BlockError> {
    let file = &open.part.file;
    let mut ranges: VecDeque<_> =
        ranges.iter().take_while(|range| open.serves(&range.start)).cloned().collect();
    let mut mask = BooleanBufferBuilder::new(file.rows());
    while ranges.front().is_some_and(|range| open.serves(&range.start)) {
        let window = Window::new(open, &ranges)?;
        window.remove_from(&mut ranges);
        if window.rows > 0 && !open.is_excluded(window.block, demand) {
            let columns = open.columns(window.block, |output| demand.filter.reads(output))?;
            if let Some(rows) = demand.filter.select(&columns, window.run, window.visible, eval)? {
                append_rows(&mut mask, file.blocks()[window.block].first_row(), &rows);
            }
        }
    }
    mask.resize(file.rows());
    Ok(mask.finish())
}

/// Extends a mask by ascending rows, which count from `first_row`.
fn append_rows(mask: &mut BooleanBufferBuilder, first_row: usize, rows: &Rows) {
    match rows {
        Rows::Runs(runs) => {
            for run in runs {
                mask.resize(first_row + run.start);
                mask.append_n(run.len(), true);
            }
        }
        Rows::Listed(rows) => {
            mask.resize(first_row + rows.last().map_or(0, |last| *last as usize + 1));
            rows.iter().for_each(|row| mask.set_bit(first_row + *row as usize, true));
        }
    }
}
