//! UnionScan: what the current transaction has written, merged into what its readers see of the store.
//!
//! Rows of the snapshot whose handle was written are dropped; buffered rows that fulfil the conditions are added. Only
//! those in the reader's ranges are decoded, so a lookup costs no more in a transaction that has written much. The
//! writes are those from before the statement: it does not see the rows it writes itself.

mod index_order;
mod written;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, physical_key};
use tidewater_executor::{
    BoxedOperator, ExecContext, ExecError, Merge, Operator, RuntimeFilter, Sort, SortKey, SortOrder,
};
use tidewater_expr::Expr;
use tidewater_plan::{PhysicalPlan, Ranges, UnionScan};
use tidewater_types::{Datum, FieldType};

use self::index_order::IndexOrder;
pub use self::written::PAGE_BYTES;
use self::written::Written;
use crate::build::lookup_ranges;
use crate::context::{DirtyRows, IndexSearch, ReadContext};
use crate::error::ReadError;
use crate::handles::HandleReader;
use crate::reader::{planned_ranges, stored_in};

/// See the module documentation.
pub struct UnionScanReader {
    ctx: ReadContext,
    plan: UnionScan,
    schema: Vec<FieldType>,
    child: Option<BoxedOperator>,
    lookup_keys: Option<Arc<[Vec<Datum>]>>,
    /// The rows that a limit above takes.
    wanted: u64,
    /// The child without overwritten rows, joined with the added ones; made by `open`.
    merged: Option<BoxedOperator>,
}

impl UnionScanReader {
    /// Merges the writes of `ctx.dirty` into `child`.
    pub fn new(ctx: &ReadContext, plan: &UnionScan, child: BoxedOperator) -> UnionScanReader {
        UnionScanReader {
            ctx: ctx.clone(),
            plan: plan.clone(),
            schema: plan.base.field_types(),
            child: Some(child),
            lookup_keys: None,
            wanted: u64::MAX,
            merged: None,
        }
    }

    /// Below an index join: the keys that the child looks up. Without them, all written rows are candidates.
    #[must_use]
    pub fn looking_up(self, lookup_keys: Option<Arc<[Vec<Datum>]>>) -> UnionScanReader {
        UnionScanReader { lookup_keys, ..self }
    }

    /// Ranges of row keys with all written rows that the child would meet if they were stored.
    fn candidates(&self, dirty: &dyn DirtyRows) -> Result<Vec<Range<Key>>, ExecError> {
        let (ctx, table) = (&self.ctx, &self.plan.table);
        let scan = match &*self.plan.child {
            PhysicalPlan::TableReader(node) => Some((None, &node.scan.ranges)),
            PhysicalPlan::IndexReader(node) if !node.scan.is_full => {
                Some((Some(&node.scan.index), &node.scan.ranges))
            }
            PhysicalPlan::IndexLookUp(node) if !node.index_scan.is_full => {
                Some((Some(&node.index_scan.index), &node.index_scan.ranges))
            }
            _ => None,
        };
        let (index, ranges) = match (scan, &self.lookup_keys) {
            (Some((index, Ranges::Lookup { .. })), Some(keys)) => {
                (index, lookup_ranges(ctx, table, index, keys)?)
            }
            (Some((_, Ranges::Lookup { .. })) | None, _) => {
                (None, stored_in(table, ctx)?.into_iter().map(physical_key::row_range).collect())
            }
            (Some((index, ranges)), _) => (index, planned_ranges(ctx, table, index, ranges)?),
        };
        let Some(index) = index else { return Ok(ranges) };
        let mut rows = Vec::new();
        for stored_in in stored_in(table, ctx)? {
            let search = IndexSearch { table: &table.info, stored_in, index, ranges: &ranges };
            match dirty.by_index(&ctx.exec, &search)? {
                Some(keys) => rows.extend(keys.iter().map(|key| range_of_key(key))),
                None => rows.push(physical_key::row_range(stored_in)),
            }
        }
        Ok(rows)
    }
}

fn range_of_key(key: &[u8]) -> Range<Key> {
    Key::new(key)..Key::new([key, &[0]].concat())
}

fn order_of(plan: &UnionScan) -> SortOrder {
    if plan.desc { SortOrder::Descending } else { SortOrder::Ascending }
}

#[async_trait]
impl Operator for UnionScanReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        // Written rows are added whether or not their stored versions are read.
        if let Some(child) = &mut self.child {
            child.push_filter(column, filter);
        }
    }

    fn expect_rows(&mut self, rows: u64) {
        self.wanted = rows;
        self.child.iter_mut().for_each(|child| child.expect_rows(rows));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        let Some(mut merged) = self.child.take() else {
            return Ok(());
        };
        if let Some(dirty) = &self.ctx.dirty {
            let (exec, added) = (&self.ctx.exec, self.written(dirty)?);
            // A write may have moved a row out of the ranges of an index, but not out of those of the table.
            if added.is_some() || !matches!(&*self.plan.child, PhysicalPlan::TableReader(_)) {
                let handles =
                    HandleReader::new(&self.plan.table.info, self.plan.handle.clone(), &exec.eval.time_zone);
                merged = Box::new(Unwritten {
                    ctx: exec.clone(),
                    child: merged,
                    handles,
                    dirty: Arc::clone(dirty),
                });
            }
            if let Some(added) = added {
                merged = self.merge(merged, added);
            }
        }
        merged.open().await?;
        self.merged = Some(merged);
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        match &mut self.merged {
            Some(merged) => merged.next().await,
            None => Ok(None),
        }
    }

    async fn close(&mut self) {
        if let Some(merged) = &mut self.merged {
            merged.close().await;
        }
        self.merged = None;
    }
}

impl UnionScanReader {
    /// The written rows that the child would return, in its order; `None` if there are none.
    fn written(&self, dirty: &Arc<dyn DirtyRows>) -> Result<Option<BoxedOperator>, ExecError> {
        let (exec, plan) = (&self.ctx.exec, &self.plan);
        if dirty.has_index_pages()
            && let Some(index) = IndexOrder::of(&self.ctx, plan, self.wanted)?
        {
            return Ok(Some(Box::new(Written::new(exec, plan, Arc::clone(dirty), Vec::new()).by(index))));
        }
        let ranges = self.candidates(&**dirty)?;
        if !ranges.iter().any(|range| dirty.has_any(range)) {
            return Ok(None);
        }
        let rows = Box::new(Written::new(exec, plan, Arc::clone(dirty), ranges));
        // The ranges of a table reader give the written rows in the order of the stored ones.
        let is_in_order = matches!(&*plan.child, PhysicalPlan::TableReader(_)) && !plan.child.is_looked_up();
        Ok(Some(match is_in_order || plan.order.is_empty() {
            true => rows,
            false => Box::new(Sort::new(exec, rows, self.sort_keys())),
        }))
    }

    fn sort_keys(&self) -> Vec<SortKey> {
        let order = order_of(&self.plan);
        self.plan
            .order
            .iter()
            .map(|position| {
                let column = tidewater_expr::ColumnRef {
                    index: *position,
                    ..self.plan.base.schema[*position].clone()
                };
                SortKey { expr: Expr::Column(column), order }
            })
            .collect()
    }

    fn merge(&self, kept: BoxedOperator, added: BoxedOperator) -> BoxedOperator {
        let (exec, keys) = (&self.ctx.exec, self.sort_keys());
        if keys.is_empty() {
            return Box::new(tidewater_executor::UnionAll::new(exec, self.schema.clone(), vec![added, kept]));
        }
        Box::new(Merge::new(exec, self.schema.clone(), vec![kept, added], keys))
    }
}

/// Rows whose place was not written to.
struct Unwritten {
    ctx: ExecContext,
    child: BoxedOperator,
    handles: HandleReader,
    dirty: Arc<dyn DirtyRows>,
}

#[async_trait]
impl Operator for Unwritten {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while let Some(chunk) = self.child.next().await? {
            self.ctx.kill.check()?;
            let mut mask = Vec::with_capacity(chunk.num_rows());
            for row in 0..chunk.num_rows() {
                let place = self.handles.place(&chunk, row, self.child.schema())?;
                let key = place.map(|place| physical_key::row_key(place.table, &place.handle));
                let write = key.map_or(Ok(None), |key| self.dirty.try_get(key.as_bytes()));
                mask.push(write.map_err(ReadError::from)?.is_none());
            }
            let kept = chunk.filter(&mask.into());
            if kept.num_rows() > 0 {
                return Ok(Some(kept));
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
