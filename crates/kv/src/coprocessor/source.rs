//! Where a scan gets its rows.
//!
//! All sources advance one cursor, [`RangeSource`], so a scan can change between them at any key. It asks its columnar
//! source first, [`files`] or [`memory`], and reads [`rows`] wherever that declines.

mod extremes;
mod files;
mod memory;
mod ranges;
mod rows;
mod top_rows;

use std::sync::Arc;

use tidewater_codec::{ColumnId, TimeStamp};
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_types::internal::Shortcuts;

use super::batch::Batch;
use super::branch::Overlay;
use super::outputs::Outputs;
use super::scan::Demand;
use crate::Snapshot;
use crate::columnar::Parts;
use crate::key_traffic::KeyTraffic;
use crate::mvcc::{IsolationLevel, PassableLocks};
use crate::row_cache::{RowCache, Ticket};

pub(super) use extremes::Extremes;
pub(super) use files::Nearest;
pub(crate) use memory::CachedRegion;
pub(crate) use ranges::RangeSource;
#[cfg(test)]
pub(super) use ranges::is_point;
pub(super) use rows::RowSource;
pub(super) use top_rows::TopRows;

pub(super) trait ScanSource: Send {
    /// Advances the cursor by about `rows` rows, and returns those that pass the filter. Returns `None`, and consumes
    /// nothing, if it cannot serve the cursor's position.
    fn read(
        &mut self,
        cursor: &mut RangeSource,
        rows: usize,
        demand: &mut Demand,
        eval: &EvalContext,
    ) -> Result<Option<Vec<Batch>>, ExecError>;

    /// Reports what the scan has read, from any source.
    fn note(&self, _rows: u64, _ranges: usize) {}

    /// Whether even the first read can take a whole block from disk.
    fn reads_blocks(&self) -> bool {
        false
    }
}

/// What a request reads: a state of the engine, and which versions of it.
#[derive(Clone)]
pub(crate) struct ReadView {
    pub(crate) snapshot: Arc<dyn Snapshot>,
    pub(crate) read_ts: TimeStamp,
    pub(crate) isolation: IsolationLevel,
    pub(crate) passable: PassableLocks,
    pub(crate) fill_cache: bool,
    pub(crate) shortcuts: Shortcuts,
    /// The columns whose large values the read need not return.
    pub(crate) omitted: Vec<ColumnId>,
    /// The newest versions of hot keys, where the read may go by them. The ticket is older than `snapshot`.
    pub(crate) hot_rows: Option<(Arc<RowCache>, Ticket)>,
    /// The region's decoded columns, where the read may go by them.
    pub(crate) cached: Option<CachedRegion>,
    /// The column files that belong to `snapshot`. Cleared unless the request can use them.
    pub(crate) parts: Parts,
    /// Where to record the extent of the scan.
    pub(crate) traffic: Option<Arc<KeyTraffic>>,
    /// Present if the request reads the base of a branch table.
    pub(crate) overlay: Option<Arc<Overlay>>,
}

/// The source to try before the rows, if any.
pub(super) fn columnar_source(cursor: &RangeSource, outputs: &Arc<Outputs>) -> Option<Box<dyn ScanSource>> {
    let view = cursor.view();
    // Cached columns hold the ID of the base.
    if view.overlay.is_some() && outputs.has_table_id() {
        return None;
    }
    if view.parts.is_empty() {
        let cached = view.cached.clone().filter(|_| cursor.is_dense())?;
        return Some(Box::new(memory::SegmentReader::new(cached, Arc::clone(outputs), view.read_ts)));
    }
    Some(Box::new(cursor.is_plain().then(|| files::FileSource::new(outputs))??))
}
