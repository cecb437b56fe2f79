//! Finds a first bound for a top-N in the block that the zone maps rank highest.
//!
//! A top-N tightens its bound as it reads. That excludes nothing if the best rows come last, as the newest rows of a
//! table do. Any N rows of the request that pass its filter give a valid bound, even if a later page returns them.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_chunk::arrow_type;
use tidewater_columnar::{Zone, gather, integers};
use tidewater_executor::KeyFilter;
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::{CopOp, SortItem};
use tidewater_proto::coprocessor::KeyRange;

use super::{RangeSource, columnar_source};
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::Demand;
use crate::mvcc::Direction;

/// A top-N directly above a scan, whose first key is an integer or temporal column.
pub(in crate::coprocessor) struct TopRows {
    pub(in crate::coprocessor) column: usize,
    is_descending: bool,
    count: usize,
}

impl TopRows {
    pub(in crate::coprocessor) fn of(steps: &[CopOp]) -> Option<Self> {
        let CopOp::TopN { by, limit } = first_step(steps)? else { return None };
        let SortItem { expr: Expr::Column(column), desc } = by.first()? else { return None };
        let top = Self { column: column.index, is_descending: *desc, count: usize::try_from(*limit).ok()? };
        arrow_type(&column.field_type).is_integer().then_some(top)
    }

    /// Reads one block without moving the cursor. Errors are left for the scan to report.
    pub(in crate::coprocessor) fn bound(
        &self,
        cursor: &mut RangeSource,
        outputs: &Arc<Outputs>,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Option<KeyFilter> {
        // The bound would be a local time, which does not sort as the instant does.
        if outputs.local_zone(self.column).is_some_and(|zone| !zone.has_one_offset()) {
            return None;
        }
        let ranking = Ranking { column: self.column, is_descending: self.is_descending };
        let start = ranking.best_block(cursor, outputs, self.count)?;
        if start <= cursor.next_key()? {
            return None;
        }
        let batches = Ranking::read(cursor, start, outputs, demand, eval)?;
        let mut values =
            Vec::from_iter(batches.iter().flat_map(|own| ranking.ranks(own)).map(|(rank, _)| rank));
        let last = self.count.checked_sub(1).filter(|last| *last < values.len())?;
        let value = *values.select_nth_unstable(last).1;
        Some(if self.is_descending { KeyFilter::at_least(-value) } else { KeyFilter::at_most(value) })
    }
}

/// An order of the values of one output. The best value has the lowest rank.
#[derive(Clone, Copy)]
pub(super) struct Ranking {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

impl Ranking {
    pub(super) fn best_in(self, zone: Zone) -> Option<i128> {
        zone.bounds.map(|(min, max)| if self.is_descending { -max } else { min })
    }

    /// The rank of each value that is not NULL, with its position among the selected rows.
    pub(super) fn ranks(self, batch: &Batch) -> impl Iterator<Item = (i128, usize)> + use<> {
        let keys = gather(&[(&*batch.columns[self.column], &batch.rows)]);
        let (values, nulls) = (integers(&keys).unwrap_or_default(), keys.nulls().cloned());
        let ranks = values.into_iter().map(move |value| if self.is_descending { -value } else { value });
        ranks.zip(0..).filter(move |(_, at)| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*at)))
    }

    /// The start of the block that the zone maps rank best, among those with at least `rows_min` rows.
    pub(super) fn best_block(
        self,
        cursor: &mut RangeSource,
        outputs: &Outputs,
        rows_min: usize,
    ) -> Option<Bytes> {
        let (name, start, end) = (&outputs.names_in_files()?[self.column], cursor.next_key()?, cursor.end());
        let ranked = cursor.view().parts.overlapping(&start, end).iter().flat_map(|part| {
            let position = part.file.position(name);
            part.file
                .blocks()
                .iter()
                .filter_map(move |block| Some((self.best_in(block.zone(position?))?, block)))
        });
        // The last block may have too few rows in the ranges.
        let (_, best) = ranked
            .filter(|(_, block)| *block.end() > *start && (end.is_empty() || block.last_key() < end))
            .filter(|(_, block)| block.rows() >= rows_min)
            .min_by_key(|(rank, _)| *rank)?;
        Some(Bytes::copy_from_slice(best.start()))
    }

    /// The scan's rows in one block from `first` on. Does not move the cursor.
    pub(super) fn read(
        cursor: &mut RangeSource,
        first: Bytes,
        outputs: &Arc<Outputs>,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Option<Vec<Batch>> {
        let rest = cursor.ranges_mut().iter().filter(|range| range.end.is_empty() || range.end > first);
        let ranges = rest
            .map(|range| KeyRange { start: (&range.start).max(&first).clone(), end: range.end.clone() })
            .collect();
        let mut sample = RangeSource::new(cursor.view().clone(), ranges, Direction::Forward, false);
        columnar_source(&sample, outputs)?.read(&mut sample, 1, demand, eval).ok()?
    }
}

/// The step that receives the rows of the scan's own filter.
pub(super) fn first_step(steps: &[CopOp]) -> Option<&CopOp> {
    steps.iter().find(|step| !matches!(step, CopOp::Selection(left) if left.is_empty()))
}
