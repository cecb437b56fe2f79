//! One part as a scan sees it: its columns, its delta at the scan's timestamp, and the keys that are free of locks.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, BooleanBufferBuilder, NullArray};
use arrow::datatypes::UInt64Type;
use tidewater_codec::mvcc::Lock;
use tidewater_columnar::{Column, ColumnName, Rows, Zone, gather};
use tidewater_expr::{EvalContext, ExprError};
use tidewater_types::{Time, TimeZone};

use super::vector_search::Candidates;
use super::window::{ChangedRows, Window};
use crate::columnar::{ColumnarError, DeltaView, Part};
use crate::coprocessor::ReadView;
use crate::coprocessor::batch::Batch;
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::Demand;
use crate::mvcc::{LockVerdict, data_range, decode_raw, judge_lock};
use crate::{Cf, IteratorOptions};

/// No time zone is further from UTC.
const OFFSET_SECONDS_MAX: i32 = 26 * 3600;

pub(super) struct OpenPart {
    pub(super) part: Arc<Part>,
    pub(super) delta: DeltaView,
    /// The result of a vector search, which replaces the filter.
    pub(super) candidates: Option<Candidates>,
    /// For each output, its position in the file, and the time zone to convert it to.
    columns: Vec<(usize, Option<TimeZone>)>,
    /// Stands for a column that has not been loaded.
    absent: Arc<Column>,
    unlocked: Range<Vec<u8>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum BlockError {
    #[error(transparent)]
    File(#[from] io::Error),
    #[error(transparent)]
    Filter(#[from] ExprError),
}

impl OpenPart {
    /// Opens a part for the keys from `start`, which it covers, to `end`.
    pub(super) fn new(
        view: &ReadView,
        part: &Arc<Part>,
        outputs: &Outputs,
        names: &[ColumnName],
        start: &[u8],
        end: &[u8],
    ) -> Result<Self, ColumnarError> {
        let column = |(output, name)| Some((part.file.position(name)?, outputs.local_zone(output).cloned()));
        let columns =
            names.iter().enumerate().map(column).collect::<Option<_>>().ok_or(ColumnarError::Outdated)?;
        let end = if end <= start { part.file.end() } else { end.min(part.file.end()) };
        Ok(Self {
            part: Arc::clone(part),
            columns,
            delta: part.delta(outputs, view.read_ts)?,
            candidates: None,
            absent: Arc::new(Column::Plain(Arc::new(NullArray::new(0)))),
            unlocked: start.to_vec()..end_of_unlocked(view, start, end)?,
        })
    }

    pub(super) fn serves(&self, key: &[u8]) -> bool {
        (&self.unlocked.start[..]..self.end()).contains(&key)
    }

    pub(super) fn end(&self) -> &[u8] {
        &self.unlocked.end
    }

    /// Whether the zone maps rule out all rows of a block.
    pub(super) fn is_excluded(&self, block: usize, demand: &Demand) -> bool {
        let zone_of = |output| self.zone(block, output);
        demand.filter.excludes(&zone_of) || demand.extremes.as_ref().is_some_and(|own| own.excludes(&zone_of))
    }

    /// The unchanged rows of a window that pass the filter.
    pub(super) fn select(
        &self,
        window: &Window,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Batch>, BlockError> {
        if let Some(candidates) = &self.candidates {
            return Ok(candidates.select(self, window)?);
        }
        let mut columns = self.columns(window.block, |output| demand.filter.reads(output))?;
        let Some(rows) = demand.filter.select(&columns, window.run.clone(), window.visible.clone(), eval)?
        else {
            return Ok(None);
        };
        self.load(window.block, &mut columns, |output| !demand.unread.contains(&output))?;
        Ok(Some(Batch::new(columns.into(), rows)))
    }

    /// The changed rows that pass the filter, by block of the delta.
    pub(super) fn select_changed(
        &self,
        changed: &ChangedRows,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Vec<(u32, Batch)>, ExprError> {
        let mut masks: Vec<_> = self.delta.blocks.iter().map(|_| BooleanBufferBuilder::new(0)).collect();
        for (slot, _) in &changed.rows {
            let (mask, row) = (&mut masks[slot.block as usize], slot.row as usize);
            if row >= mask.len() {
                mask.resize(row + 1);
            }
            mask.set_bit(row, true);
        }
        let mut batches = Vec::new();
        for ((block, columns), mut mask) in (0..).zip(&self.delta.blocks).zip(masks) {
            if !mask.is_empty()
                && let Some(rows) = demand.filter.select(columns, 0..mask.len(), Some(mask.finish()), eval)?
            {
                batches.push((block, Batch::new(Arc::clone(columns), rows)));
            }
        }
        Ok(batches)
    }

    /// The position of an output among the columns of the file.
    pub(super) fn position(&self, output: usize) -> usize {
        self.columns[output].0
    }

    /// The outputs of a block, with placeholders for those that are not wanted.
    pub(super) fn columns(
        &self,
        block: usize,
        is_wanted: impl Fn(usize) -> bool,
    ) -> io::Result<Vec<Arc<Column>>> {
        let mut columns = vec![Arc::clone(&self.absent); self.columns.len()];
        self.load(block, &mut columns, is_wanted)?;
        Ok(columns)
    }

    fn load(
        &self,
        block: usize,
        columns: &mut [Arc<Column>],
        is_wanted: impl Fn(usize) -> bool,
    ) -> io::Result<()> {
        for (output, (column, (position, time_zone))) in columns.iter_mut().zip(&self.columns).enumerate() {
            if Arc::ptr_eq(column, &self.absent) && is_wanted(output) {
                *column = self.part.file.column(block, *position)?;
                if let Some(time_zone) = time_zone {
                    let stored = gather(&[(&**column, &Rows::run(0..self.part.file.blocks()[block].rows()))]);
                    let local = stored
                        .as_primitive::<UInt64Type>()
                        .unary::<_, UInt64Type>(|own| to_local(time_zone, own));
                    *column = Arc::new(Column::Plain(Arc::new(local)));
                }
            }
        }
        Ok(())
    }

    fn zone(&self, block: usize, output: usize) -> Zone {
        let (position, time_zone) = &self.columns[output];
        let mut zone = self.part.file.blocks()[block].zone(*position);
        if time_zone.is_some() {
            // Local times need not ascend with UTC, so the bounds are widened instead of converted.
            let shift = |bound: i128, seconds| i128::from(to_local(&TimeZone::fixed(seconds), bound as u64));
            zone.bounds = zone
                .bounds
                .map(|(min, max)| (shift(min, -OFFSET_SECONDS_MAX), shift(max, OFFSET_SECONDS_MAX)));
        }
        zone
    }
}

/// Files keep TIMESTAMP values in UTC.
fn to_local(time_zone: &TimeZone, packed: u64) -> u64 {
    Time::from_packed(packed).map_or(packed, |stored| time_zone.timestamp_to_local(stored).packed())
}

/// The first key with a lock that concerns the reader, or `end`. The row source reports that lock or reads through it.
fn end_of_unlocked(view: &ReadView, start: &[u8], end: &[u8]) -> Result<Vec<u8>, ColumnarError> {
    let ((lower, upper), mut key) = (data_range(start, end), Vec::new());
    let mut locks = view.snapshot.iterator(Cf::Lock, IteratorOptions::range(lower.clone(), Some(upper)));
    locks.seek(&lower)?;
    while locks.valid() {
        key.clear();
        decode_raw(locks.key(), &mut key)?;
        let lock = Lock::decode(locks.value())?;
        if judge_lock(&lock, &key, view.read_ts, view.isolation, &view.passable) != LockVerdict::Passes {
            return Ok(key);
        }
        locks.next()?;
    }
    Ok(end.to_vec())
}
