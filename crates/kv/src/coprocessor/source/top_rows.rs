//! Finds a first bound for a top-N in the block that the zone maps rank highest.
//!
//! A top-N tightens its bound as it reads. That excludes nothing if the best rows come last, as the newest rows of a
//! table do. Any N rows of the request that pass its filter give a valid bound, even if a later page returns them.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_chunk::arrow_type;
use tidewater_columnar::{gather, integers};
use tidewater_executor::KeyFilter;
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::{CopOp, SortItem};
use tidewater_proto::coprocessor::KeyRange;

use super::{RangeSource, columnar_source};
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
        let step = steps.iter().find(|step| !matches!(step, CopOp::Selection(left) if left.is_empty()))?;
        let CopOp::TopN { by, limit } = step else { return None };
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
        let ranges = self.best_ranges(cursor, outputs)?;
        let mut sample = RangeSource::new(cursor.view().clone(), ranges, Direction::Forward, false);
        let mut values = Vec::new();
        for batch in columnar_source(&sample, outputs)?.read(&mut sample, self.count, demand, eval).ok()?? {
            let keys = gather(&[(&*batch.columns[self.column], &batch.rows)]);
            let valid = integers(&keys)?.into_iter().enumerate().filter(|(row, _)| keys.is_valid(*row));
            values.extend(valid.map(|(_, value)| if self.is_descending { -value } else { value }));
        }
        let last = self.count.checked_sub(1).filter(|last| *last < values.len())?;
        let value = *values.select_nth_unstable(last).1;
        Some(if self.is_descending { KeyFilter::at_least(-value) } else { KeyFilter::at_most(value) })
    }

    /// The ranges of the scan from the best block on, unless it begins there anyway.
    fn best_ranges(&self, cursor: &mut RangeSource, outputs: &Outputs) -> Option<Vec<KeyRange>> {
        let (name, start, end) = (&outputs.names_in_files()?[self.column], cursor.next_key()?, cursor.end());
        let ranked = cursor.view().parts.overlapping(&start, end).iter().flat_map(|part| {
            let position = part.file.position(name);
            part.file.blocks().iter().filter_map(move |block| {
                let (min, max) = block.zone(position?).bounds?;
                Some((if self.is_descending { -max } else { min }, block))
            })
        });
        // The last block may have too few rows in the ranges.
        let (_, best) = ranked
            .filter(|(_, block)| *block.end() > *start && (end.is_empty() || block.last_key() < end))
            .filter(|(_, block)| block.rows() >= self.count)
            .min_by_key(|(rank, _)| *rank)?;
        let first = Some(Bytes::copy_from_slice(best.start())).filter(|first| *first > start)?;
        let rest = cursor.ranges_mut().iter().filter(|range| range.end.is_empty() || range.end > first);
        Some(
            rest.map(|range| KeyRange { start: (&range.start).max(&first).clone(), end: range.end.clone() })
                .collect(),
        )
    }
}
