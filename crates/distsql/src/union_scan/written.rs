//! The written rows that a union scan adds, a page at a time: a reader under a limit decodes few of them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_catalog::TableInfo;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace, physical_key};
use tidewater_executor::{ChunkSizer, ExecContext, ExecError, Operator, SortOrder};
use tidewater_expr::{Expr, filter_mask};
use tidewater_plan::{ScanColumn, UnionScan};
use tidewater_types::FieldType;

use super::index_order::IndexOrder;
use crate::context::{DirtyPage, DirtyRows};
use crate::error::ReadError;
use crate::rows::decode_rows;

/// A page of written rows ends when its values have this size.
pub const PAGE_BYTES: usize = 4 << 20;

/// The rows in some ranges of row keys that fulfil the scan's conditions, in the scan's direction.
pub(super) struct Written {
    ctx: ExecContext,
    dirty: Arc<dyn DirtyRows>,
    /// What is left to read, the next range first.
    ranges: VecDeque<Range<Key>>,
    /// Supplies further ranges, each of one row.
    index: Option<IndexOrder>,
    order: SortOrder,
    sizer: ChunkSizer,
    table: Arc<TableInfo>,
    columns: Arc<[ScanColumn]>,
    conditions: Vec<Expr>,
    schema: Vec<FieldType>,
}

impl Written {
    pub(super) fn new(
        ctx: &ExecContext,
        plan: &UnionScan,
        dirty: Arc<dyn DirtyRows>,
        mut ranges: Vec<Range<Key>>,
    ) -> Self {
        if plan.desc {
            ranges.reverse();
        }
        Self {
            ctx: ctx.clone(),
            dirty,
            ranges: ranges.into(),
            index: None,
            order: super::order_of(plan),
            sizer: ctx.chunk_sizer(),
            table: Arc::clone(&plan.table.info),
            columns: Arc::clone(&plan.columns),
            conditions: plan.conditions.clone(),
            schema: plan.base.field_types(),
        }
    }

    /// Takes its rows from an index instead of from ranges.
    pub(super) fn by(self, index: IndexOrder) -> Self {
        Self { index: Some(index), ..self }
    }

    fn next_page(&mut self) -> Result<Vec<(RowPlace, Bytes)>, ReadError> {
        let (mut rows, mut bytes, size) = (Vec::new(), 0, self.sizer.advance());
        while rows.len() < size
            && bytes < PAGE_BYTES
            && let Some(range) = self.ranges.pop_front()
        {
            let page = self.dirty.try_page(&range, self.order, size - rows.len())?;
            if let DirtyPage::Full(page) = &page
                && let Some((last, _)) = page.last()
            {
                let last = super::range_of_key(last);
                self.ranges.push_front(match self.order {
                    SortOrder::Ascending => last.end..range.end,
                    SortOrder::Descending => range.start..last.start,
                });
            }
            let (DirtyPage::Full(page) | DirtyPage::Last(page)) = page;
            for (key, value) in page {
                bytes += value.len();
                let (table, handle) = physical_key::decode_row_key(&key)?;
                rows.push((RowPlace { table, handle }, value));
            }
        }
        Ok(rows)
    }
}

#[async_trait]
impl Operator for Written {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            let page = self.next_page()?;
            if page.is_empty() {
                let Some(index) = &mut self.index else { return Ok(None) };
                let Some(keys) = index.next_keys(&self.ctx, &*self.dirty)? else { return Ok(None) };
                self.ranges.extend(keys.iter().map(|key| super::range_of_key(key)));
                continue;
            }
            let rows = decode_rows(&self.ctx.eval.time_zone, &self.table, &self.columns, &page)?;
            let rows = rows.filter(&filter_mask(&self.conditions, &self.ctx.eval, &rows)?);
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
    }

    async fn close(&mut self) {
        self.ranges.clear();
        self.index = None;
    }
}
