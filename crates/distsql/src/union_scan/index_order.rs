//! The written rows in the order of an index, a few at a time. A loop that steps through them with `LIMIT` would
//! otherwise read all of the remaining ones at each step.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_codec::{Key, PhysicalTableId};
use tidewater_executor::{ExecContext, ExecError, SortOrder};
use tidewater_plan::{IndexScan, PhysicalPlan, Ranges, UnionScan};
use tidewater_types::internal::Shortcut;

use crate::context::{DirtyRows, IndexSearch, ReadContext};
use crate::reader::{index_scan_ranges, stored_in};

/// The most rows of a page. For a larger limit, it costs less to read the rows in key order and sort them.
const PAGE_ROWS_MAX: usize = 1024;

pub(super) struct IndexOrder {
    table: Arc<TableInfo>,
    stored_in: PhysicalTableId,
    index: IndexInfo,
    /// What is left to read, the next range first.
    ranges: VecDeque<Range<Key>>,
    order: SortOrder,
    page_rows: usize,
}

impl IndexOrder {
    /// `None` unless the plan scans one sequence of index entries, whose order is the one that it keeps.
    pub(super) fn of(ctx: &ReadContext, plan: &UnionScan, wanted: u64) -> Result<Option<Self>, ExecError> {
        let scan = match &*plan.child {
            PhysicalPlan::IndexReader(node) => &node.scan,
            PhysicalPlan::IndexLookUp(node) => &node.index_scan,
            _ => return Ok(None),
        };
        if wanted > PAGE_ROWS_MAX as u64 || !ctx.uses(Shortcut::OwnRowsByIndex) || !is_eligible(plan, scan) {
            return Ok(None);
        }
        let [stored_in] = stored_in(&plan.table, ctx)?[..] else { return Ok(None) };
        let mut ranges = index_scan_ranges(ctx, &plan.table, scan)?;
        if plan.desc {
            ranges.reverse();
        }
        Ok(Some(Self {
            table: Arc::clone(&plan.table.info),
            stored_in,
            index: scan.index.clone(),
            ranges: ranges.into(),
            order: super::order_of(plan),
            page_rows: (wanted as usize).max(1),
        }))
    }

    /// The keys of the next rows. They can be none although more follow.
    pub(super) fn next_keys(
        &mut self,
        ctx: &ExecContext,
        dirty: &dyn DirtyRows,
    ) -> Result<Option<Vec<Bytes>>, ExecError> {
        let Some(range) = self.ranges.pop_front() else { return Ok(None) };
        let search = IndexSearch {
            table: &self.table,
            stored_in: self.stored_in,
            index: &self.index,
            ranges: &[range],
        };
        let page = dirty.index_page(ctx, &search, self.order, self.page_rows)?;
        if let Some(rest) = page.rest {
            self.ranges.push_front(rest);
            self.page_rows = (2 * self.page_rows).min(PAGE_ROWS_MAX);
        }
        Ok(Some(page.keys))
    }
}

fn is_eligible(plan: &UnionScan, scan: &IndexScan) -> bool {
    let keeps_its_order = match plan.order[..] {
        // Without an order, the rows of a full scan are read page by page anyway.
        [] => !scan.is_full,
        _ => scan.keep_order && scan.desc == plan.desc,
    };
    keeps_its_order && scan.index.is_ordered() && !matches!(scan.ranges, Ranges::Lookup { .. })
}
