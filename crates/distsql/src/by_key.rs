//! The rows of a small index lookup or index join, read by their keys.
//!
//! Encoding a plan fragment and building its operators in the store costs more than reading a few dozen rows. These
//! rows are therefore fetched whole, and the [steps](crate::steps) run here.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_catalog::TableInfo;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace, physical_key};
use tidewater_executor::{ExecError, MemoryReservation, Operator};
use tidewater_plan::{CopNode, PushdownTarget, TableReader, TableScan};
use tidewater_txn::internal::{KeyPages, page_bytes};
use tidewater_types::FieldType;
use tidewater_types::internal::Shortcut;

use crate::accounting::Accounting;
use crate::context::ReadContext;
use crate::error::ReadError;
use crate::key_ranges::KeyRanges;
use crate::large_values::snapshot_for;
use crate::rows::decode_rows;
use crate::steps::Steps;

const KEYS_MAX: usize = 128;

/// A table scan and the steps above it, for rows whose places are known.
pub(crate) struct TableAccess {
    pub(crate) ctx: ReadContext,
    pub(crate) table: Arc<TableInfo>,
    pub(crate) scan: TableScan,
    pub(crate) steps: Vec<CopNode>,
}

/// Whether a read of this size needs no fragment. Cached tables keep the pages of fragments.
pub(crate) fn is_few(ctx: &ReadContext, rows: usize) -> bool {
    rows <= KEYS_MAX && ctx.protocol.target == PushdownTarget::Tidewater && ctx.cached.is_none()
}

/// Whether this many rows are fetched by their keys.
pub(crate) fn reads_by_key(ctx: &ReadContext, rows: usize) -> bool {
    is_few(ctx, rows) && ctx.uses(Shortcut::RowsByKey)
}

impl TableAccess {
    /// Reads the first rows, about a page of them, and removes their places. Returns the output of the steps, and the
    /// number of rows found. Filters keep the order of `places`. As in a scan of several regions, the steps run again
    /// for the next rows.
    pub(crate) async fn read_by_key(
        &self,
        places: &mut Vec<RowPlace>,
        pages: &mut KeyPages,
    ) -> Result<(Vec<Chunk>, u64), ExecError> {
        let snapshot = snapshot_for(&self.ctx, &self.table, &self.scan.columns);
        let mut steps = Steps::new(&self.ctx, &self.scan.base, &self.steps, None)?;
        let (started, total) = (self.ctx.start_scan(), places.len());
        let (mut found, mut groups, mut bytes) = (0, 0, 0);
        while !places.is_empty() && bytes < page_bytes(&snapshot) {
            if groups > 0 && !steps.want_more() {
                places.clear();
                break;
            }
            let group = places.iter().take(self.ctx.exec.max_chunk_rows.max(1));
            let keys: Vec<Key> =
                group.map(|place| physical_key::row_key(place.table, &place.handle)).collect();
            let keys: Vec<&Key> = keys.iter().collect();
            let values = pages.next(&snapshot, &keys).await.map_err(ReadError::from)?;
            let rows = places.drain(..values.len()).zip(values);
            let rows: Vec<_> = rows.filter_map(|(place, row)| Some((place, row?))).collect();
            bytes += rows.iter().map(|(_, row)| row.len()).sum::<usize>();
            (found, groups) = (found + rows.len(), groups + 1);
            steps.push(decode_rows(&self.ctx.exec.eval.time_zone, &self.table, &self.scan.columns, &rows)?);
        }
        self.ctx.record_scan((self.scan.base.id, &self.steps), found, groups, started);
        self.ctx.work.iter().for_each(|work| work.add(total - places.len(), found as u64));
        Ok((steps.finish().await?, found as u64))
    }
}

/// The inner side of an index join that looks up a few primary keys.
pub(crate) struct KeyReader {
    access: TableAccess,
    accounting: Accounting,
    schema: Vec<FieldType>,
    /// Those that remain to be read.
    places: Vec<RowPlace>,
    pages: KeyPages,
    chunks: std::vec::IntoIter<Chunk>,
    memory: MemoryReservation,
}

impl KeyReader {
    /// Returns `None` unless the ranges are a few single rows.
    pub(crate) fn new(ctx: &ReadContext, plan: &TableReader, ranges: &KeyRanges) -> Option<Self> {
        if !reads_by_key(ctx, ranges.len()) || plan.scan.desc || plan.scan.reads_columns() {
            return None;
        }
        let places = ranges.iter().map(|range| {
            let key = range.end.as_bytes().strip_suffix(&[0]).filter(|key| *key == range.start.as_bytes())?;
            physical_key::decode_row_key(key).ok().map(|(table, handle)| RowPlace { table, handle })
        });
        Some(Self {
            places: places.collect::<Option<_>>()?,
            pages: KeyPages::default(),
            access: TableAccess {
                ctx: ctx.clone(),
                table: Arc::clone(&plan.table.info),
                scan: plan.scan.clone(),
                steps: plan.cop.to_vec(),
            },
            accounting: Accounting::table(&plan.table, &plan.scan, &plan.cop),
            schema: plan.base.field_types(),
            chunks: Vec::new().into_iter(),
            memory: ctx.exec.memory.reservation(),
        })
    }
}

#[async_trait]
impl Operator for KeyReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.access.ctx.exec.kill.check()?;
        while self.chunks.len() == 0 && !self.places.is_empty() {
            let count = self.places.len();
            let (chunks, found) = self.access.read_by_key(&mut self.places, &mut self.pages).await?;
            self.accounting.record_read(count - self.places.len(), found);
            self.chunks = chunks.into_iter();
        }
        let chunk = self.chunks.next();
        self.memory.resize(self.chunks.as_slice().iter().map(Chunk::memory_size).sum())?;
        Ok(chunk)
    }

    async fn close(&mut self) {
        (self.places, self.chunks) = Default::default();
        self.memory.free();
    }
}
