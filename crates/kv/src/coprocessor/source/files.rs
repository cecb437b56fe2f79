//! Reads a columnar replica, one block at a time.
//!
//! Rows that have changed are masked, so the block is still filtered in its encoded form. Their visible versions come
//! from the delta. An ordered scan interleaves them with each block. Otherwise they are *deferred* until the file or
//! the page ends, because a filter has a fixed cost per batch.
//!
//! HOT: a full scan reads no keys, and loads a column only for blocks in which rows pass the filter.

mod open_part;
mod vector_search;
mod window;

use std::sync::Arc;

use tidewater_columnar::{ColumnName, Rows};
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;

use super::{RangeSource, ScanSource};
use crate::columnar::{Part, Slot};
use crate::coprocessor::batch::{Batch, materialize};
use crate::coprocessor::outputs::Outputs;
use crate::coprocessor::scan::Demand;
use open_part::{BlockError, OpenPart};
use vector_search::Candidates;
use window::ChangedRows;

pub(crate) use vector_search::Nearest;
pub(super) use window::Window;

pub(super) struct FileSource {
    outputs: Arc<Outputs>,
    names: Vec<ColumnName>,
    open: Option<OpenPart>,
    /// The last part that could not serve this scan.
    declined: Option<Arc<Part>>,
    /// Rows of the delta of `open` that the cursor has passed.
    deferred: ChangedRows,
}

impl FileSource {
    pub(super) fn new(outputs: &Arc<Outputs>) -> Option<Self> {
        let (names, outputs) = (outputs.names_in_files()?, Arc::clone(outputs));
        Some(Self { outputs, names, open: None, declined: None, deferred: ChangedRows::default() })
    }

    /// Whether the scan continues in the open part.
    fn continues(&self, cursor: &mut RangeSource) -> bool {
        self.open.as_ref().zip(cursor.next_key()).is_some_and(|(open, key)| open.serves(&key))
    }

    fn enter(&mut self, cursor: &mut RangeSource) -> Option<OpenPart> {
        let key = cursor.next_key()?;
        let view = cursor.view();
        let part = view.parts.overlapping(&key, &[]).first().filter(|part| *part.file.start() <= *key)?;
        if self.declined.as_ref().is_some_and(|declined| Arc::ptr_eq(declined, part)) {
            return None;
        }
        let open = OpenPart::new(view, part, &self.outputs, &self.names, &key, cursor.end());
        if let Err(error) = &open {
            tracing::debug!(%error, file = part.file.name(), "reading rows instead of a column file");
            self.declined = Some(Arc::clone(part));
        }
        open.ok().filter(|open| open.serves(&key))
    }

    fn take_deferred(&mut self, demand: &mut Demand, eval: &EvalContext) -> Result<Vec<Batch>, ExecError> {
        let Some(open) = &self.open else { return Ok(Vec::new()) };
        let batches = open.select_changed(&std::mem::take(&mut self.deferred), demand, eval)?;
        Ok(batches.into_iter().map(|(_, batch)| batch).collect())
    }

    fn read_window(
        &mut self,
        cursor: &mut RangeSource,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Vec<Batch>, BlockError> {
        let open = self.open.as_mut().expect("the caller has entered a part");
        if open.candidates.is_none()
            && let Some(candidates) = Candidates::find(open, cursor.ranges_mut(), demand, eval)?
        {
            cursor.counts.index_searches += u64::from(candidates.are_from_index());
            open.candidates = Some(candidates);
        }
        let window = Window::new(open, cursor.ranges_mut())?;
        let is_skipped = window.rows > 0 && open.is_excluded(window.block, demand);
        let stable = if is_skipped || window.rows == 0 { None } else { open.select(&window, demand, eval)? };
        // The file can no longer fail, so the cursor may move.
        cursor.advance(&window);
        cursor.counts.skipped_blocks += u64::from(is_skipped);
        if demand.is_unordered || window.changed.rows.is_empty() {
            self.deferred.append(window.changed);
            return Ok(stable.into_iter().collect());
        }
        let changed = open.select_changed(&window.changed, demand, eval)?;
        Ok(interleave(&window, stable, changed, &demand.unread).into_iter().collect())
    }
}

impl ScanSource for FileSource {
    fn read(
        &mut self,
        cursor: &mut RangeSource,
        _rows: usize,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Vec<Batch>>, ExecError> {
        let continues = self.continues(cursor);
        if cursor.has_deferred_rows && (!continues || self.deferred.is_full()) {
            cursor.has_deferred_rows = false;
            return self.take_deferred(demand, eval).map(Some);
        }
        if !continues {
            // Released first, so that the delta can grow in place.
            self.open = None;
            let Some(open) = self.enter(cursor) else { return Ok(None) };
            if demand.nearest.is_none() {
                (0..self.names.len())
                    .filter(|output| demand.filter.reads(*output) || !demand.unread.contains(output))
                    .for_each(|output| open.part.note_read(open.position(output)));
            }
            self.open = Some(open);
        }
        let batches = match self.read_window(cursor, demand, eval) {
            Ok(batches) => batches,
            Err(BlockError::Filter(error)) => return Err(error.into()),
            Err(BlockError::File(error)) => {
                let batches = self.take_deferred(demand, eval)?;
                self.declined =
                    self.open.take().map(|open| open.part).inspect(|part| part.mark_damaged(&error));
                batches
            }
        };
        cursor.has_deferred_rows = !self.deferred.rows.is_empty();
        Ok(Some(batches))
    }

    fn reads_blocks(&self) -> bool {
        true
    }
}

/// Brings the selected rows of a window into key order. `changed` has a batch for each block of the delta.
fn interleave(
    window: &Window,
    stable: Option<Batch>,
    changed: Vec<(u32, Batch)>,
    unread: &[usize],
) -> Option<Batch> {
    if changed.is_empty() {
        return stable;
    }
    let positions = stable.as_ref().map_or(Vec::new(), |batch| batch.rows.positions());
    let mut slots = Vec::new();
    for (block, batch) in &changed {
        slots.extend(batch.rows.positions().into_iter().map(|row| Slot { block: *block, row }));
    }
    let (mut order, mut next) = (Vec::with_capacity(positions.len() + slots.len()), 0);
    for (slot, position) in &window.changed.rows {
        if let Ok(at) = slots.binary_search(slot) {
            let before = positions.partition_point(|own| own < position) as u32;
            order.extend((next..before).chain([(positions.len() + at) as u32]));
            next = before;
        }
    }
    order.extend(next..positions.len() as u32);
    let batches: Vec<_> = stable.into_iter().chain(changed.into_iter().map(|(_, batch)| batch)).collect();
    Some(Batch { rows: Rows::Listed(order), ..Batch::of_chunk(materialize(&batches, unread)) })
}
