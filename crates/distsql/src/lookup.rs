//! IndexLookUp: entries of an index, then the rows they point to.
//!
//! Handles are collected in growing batches; each batch is sorted, becomes row ranges, and is read through the table
//! side's pipeline. Several batches are under way at the same time. When the index's order is to be kept, the rows of a
//! batch are put back into the order of its handles and batches come out in order.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::UInt32Array;
use async_trait::async_trait;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_codec::RowPlace;
use tidewater_executor::internal::has_spare_page;
use tidewater_executor::{ExecError, MemoryReservation, Operator};
use tidewater_plan::{HandlePositions, IndexLookUp, ScanColumn, TableScan};
use tidewater_txn::internal::{KeyPages, page_bytes};
use tidewater_types::{FieldType, TypeCode};

use crate::accounting::Accounting;
use crate::by_key::{TableAccess, reads_by_key};
use crate::context::ReadContext;
use crate::dag::{DagBuilder, HandleForm, handle_columns};
use crate::fetch::{Fetch, FetchOrder, FetchPlan};
use crate::handles::HandleReader;
use crate::key_ranges::{KeyRanges, place_ranges};
use crate::locking::ScanLocker;
use crate::prefetch::Prefetch;
use crate::reader::{index_scan_ranges, order, rows_wanted};
use crate::scan::{Pairs, Scan, ScanPlan};

/// Handles of the first batch.
const BATCH_ROWS_FIRST: usize = 512;
/// An order is mostly asked for by a limit: a page of rows, of which a filter drops some.
const BATCH_ROWS_FIRST_ORDERED: usize = 32;
/// The least that a hint reduces it to.
const BATCH_ROWS_MIN: u64 = 4;
/// A batch's rows come all at once, and take at most this part of the room in the quota.
const BATCHES_IN_ROOM: u64 = 8;
/// What a long text is taken for until rows have been seen.
const TEXT_BYTES_GUESS_MAX: usize = 16 << 10;
/// After a batch that was too large, its rows are taken to be this many times as wide as expected.
const UNDERESTIMATE_FACTOR: usize = 8;

/// See the module documentation.
pub struct IndexLookUpReader {
    schema: Vec<FieldType>,
    index: Scan,
    index_schema: Vec<FieldType>,
    handles: HandleReader,
    rows: Arc<TableAccess>,
    keep_order: bool,
    /// The limit on the index side: rows to skip, rows to take.
    skip: u64,
    take: u64,
    batch_rows: usize,
    /// Of a row of the last batch that had any.
    row_bytes: usize,
    /// In order, which a limit mostly asks for, the first batch goes alone.
    batches_ahead: usize,
    pending: Vec<RowPlace>,
    index_done: bool,
    seen: Option<SeenRows>,
    in_flight: FuturesOrdered<Prefetch<Batch>>,
    /// The rest of a batch that was too large. It precedes the batches in flight.
    unread: Vec<RowPlace>,
    ready: std::collections::VecDeque<Chunk>,
    memory: MemoryReservation,
    locker: Option<Arc<dyn ScanLocker>>,
}

/// The rows that a scan has met, and their charge. Clones share them.
#[derive(Clone)]
pub(crate) struct SeenRows(Arc<Mutex<(HashSet<RowPlace>, MemoryReservation)>>);

impl SeenRows {
    /// Returns `None` if each row has exactly one entry in the index.
    pub(crate) fn of(ctx: &ReadContext, plan: &IndexLookUp) -> Option<Self> {
        (!plan.index_scan.index.is_ordered())
            .then(|| Self(Arc::new(Mutex::new((HashSet::new(), ctx.exec.memory.reservation())))))
    }

    fn remove_repeats(&self, places: &mut Vec<RowPlace>) -> Result<(), ExecError> {
        let (seen, memory) = &mut *self.0.lock();
        places.retain(|place| seen.insert(place.clone()));
        memory.resize(seen.capacity() * size_of::<RowPlace>())
    }
}

/// To keep their order, the rows of a fragment carry their handles after the wanted columns.
struct RestoreOrder {
    handles: HandleReader,
    schema: Vec<FieldType>,
    width: usize,
}

#[derive(Default)]
struct Batch {
    chunks: Vec<Chunk>,
    /// The rows after those of `chunks`, which did not fit.
    unread: Vec<RowPlace>,
    /// Whether all rows were dropped, because a fragment cannot be continued after any one of them.
    is_discarded: bool,
}

impl IndexLookUpReader {
    /// A lookup. `ranges` override those of the index scan.
    pub fn new(
        ctx: &ReadContext,
        plan: &IndexLookUp,
        ranges: Option<KeyRanges>,
    ) -> Result<IndexLookUpReader, ExecError> {
        let ranges = ranges.map_or_else(|| index_scan_ranges(ctx, &plan.table, &plan.index_scan), Ok)?;
        Self::over(ctx, plan, ranges, None)
    }

    pub(crate) fn over(
        ctx: &ReadContext,
        plan: &IndexLookUp,
        ranges: KeyRanges,
        pairs: Option<Pairs>,
    ) -> Result<Self, ExecError> {
        let table = &plan.table.info;
        let time_zone = &ctx.exec.eval.time_zone;
        let (skip, take) = plan.limit.unwrap_or((0, u64::MAX));
        let mut scan = ScanPlan::index(&plan.table, &plan.index_scan, &plan.index_cop, HandleForm::Keys);
        scan.limit = plan.limit.map(|_| skip.saturating_add(take));
        (scan.rows_taken, scan.pairs) = (Some(plan.base.rows), pairs);
        let wanted = rows_wanted(&plan.index_cop).into_iter().chain(scan.limit).min();
        let index = scan.build(ctx, ranges, |ranges, accounting| {
            let mut dag = DagBuilder::handle_scan(ctx, table, &plan.index_scan)?.steps(&plan.index_cop)?;
            if let Some(limit) = scan.limit {
                dag = dag.limit(limit);
            }
            let order = order(plan.index_scan.keep_order || plan.keep_order, plan.index_scan.desc);
            Ok(FetchPlan { dag: dag.encode_for(ctx, accounting), ranges, order, rows_wanted: wanted })
        })?;
        // A limit of its own is filled at once.
        let first_rows =
            if plan.keep_order && wanted.is_none() { BATCH_ROWS_FIRST_ORDERED } else { BATCH_ROWS_FIRST };
        Ok(IndexLookUpReader {
            schema: plan.base.field_types(),
            index,
            index_schema: plan.index_scan.base.field_types(),
            handles: HandleReader::of_entries(table, &plan.index_scan.index, plan.handle.clone(), time_zone),
            rows: Arc::new(TableAccess {
                ctx: ctx.clone(),
                table: Arc::clone(table),
                scan: TableScan { keep_order: false, desc: false, ..plan.table_scan.clone() },
                steps: plan.table_cop.to_vec(),
            }),
            keep_order: plan.keep_order,
            skip,
            take,
            batch_rows: first_rows.min(ctx.lookup_batch_rows.max(1)),
            row_bytes: plan.base.schema.iter().map(|column| bytes_guess(&column.field_type)).sum(),
            batches_ahead: if plan.keep_order { 1 } else { ctx.lookup_concurrency.max(1) },
            pending: Vec::new(),
            index_done: false,
            seen: SeenRows::of(ctx, plan),
            in_flight: FuturesOrdered::new(),
            unread: Vec::new(),
            ready: std::collections::VecDeque::new(),
            memory: ctx.exec.memory.child("IndexLookUp").reservation(),
            locker: None,
        })
    }

    /// Reports each row that is fetched.
    pub(crate) fn reporting_to(self, locker: Option<Arc<dyn ScanLocker>>) -> Self {
        Self { locker, ..self }
    }

    /// Leaves out the rows that the readers of earlier ranges have met.
    pub(crate) fn continuing(self, seen: SeenRows) -> Self {
        Self { seen: Some(seen), ..self }
    }

    fn affordable_rows(&self, wanted: usize) -> usize {
        let affordable = self.rows.ctx.exec.memory.room() / BATCHES_IN_ROOM / self.row_bytes.max(1) as u64;
        affordable.clamp(1, wanted as u64) as usize
    }

    fn may_read_ahead(&self) -> bool {
        self.in_flight.len() < self.batches_ahead && has_spare_page(&self.rows.ctx.exec.memory)
    }

    async fn continue_batch(&mut self) -> Result<(), ExecError> {
        let count = self.affordable_rows(self.unread.len());
        let places = self.unread.drain(..count).collect();
        let batch = Box::pin(read_rows(Arc::clone(&self.rows), places, self.keep_order)).await?;
        self.take_in(batch)
    }

    /// Reads handles until a batch is full or the index is at its end, and sends the batch.
    async fn send_batch(&mut self) -> Result<(), ExecError> {
        self.batch_rows = self.affordable_rows(self.batch_rows);
        while self.pending.len() < self.batch_rows && !self.index_done {
            self.rows.ctx.exec.kill.check()?;
            let is_direct = !self.index.must_fetch();
            let chunk = if self.take == 0 { None } else { self.index.next().await? };
            let Some(chunk) = chunk else {
                self.index_done = true;
                break;
            };
            let mut places = self.handles.places(&chunk, &self.index_schema).map_err(ExecError::from)?;
            if let Some(seen) = &self.seen {
                seen.remove_repeats(&mut places)?;
            }
            let skip = self.skip.min(places.len() as u64);
            self.skip -= skip;
            places.drain(..skip as usize);
            places.truncate(usize::try_from(self.take).unwrap_or(usize::MAX));
            self.take -= places.len() as u64;
            self.pending.append(&mut places);
            // The entries that were read directly may satisfy a limit.
            if self.keep_order && is_direct && self.index.must_fetch() {
                break;
            }
        }
        if self.pending.is_empty() {
            return Ok(());
        }
        let at = self.pending.len().min(self.batch_rows);
        let rest = self.pending.split_off(at);
        let batch = std::mem::replace(&mut self.pending, rest);
        self.batch_rows = (self.batch_rows * 2).min(self.rows.ctx.lookup_batch_rows.max(1));
        self.locker.iter().for_each(|locker| locker.note_rows(&batch));
        let batch = read_rows(Arc::clone(&self.rows), batch, self.keep_order);
        let is_awaited = self.in_flight.is_empty();
        if is_awaited && self.index_done && self.pending.is_empty() {
            let last = Box::pin(batch).await?;
            return self.take_in(last);
        }
        self.in_flight.push_back(if is_awaited { Prefetch::awaited(batch) } else { Prefetch::beside(batch) });
        Ok(())
    }

    fn take_in(&mut self, batch: Batch) -> Result<(), ExecError> {
        self.batches_ahead = self.rows.ctx.lookup_concurrency.max(1);
        self.unread.splice(..0, batch.unread);
        if batch.is_discarded {
            self.row_bytes = self.row_bytes.max(1).saturating_mul(UNDERESTIMATE_FACTOR);
        }
        for chunk in batch.chunks {
            self.memory.grow(chunk.memory_size())?;
            self.ready.push_back(chunk);
        }
        let rows = self.ready.iter().map(Chunk::num_rows).sum();
        self.row_bytes = (self.memory.bytes() as usize).checked_div(rows).unwrap_or(self.row_bytes);
        Ok(())
    }
}

fn bytes_guess(field_type: &FieldType) -> usize {
    match field_type.is_string() || field_type.code == TypeCode::Json {
        true => usize::try_from(field_type.length).unwrap_or(usize::MAX).min(TEXT_BYTES_GUESS_MAX),
        false => size_of::<i128>(),
    }
}

async fn read_rows(
    rows: Arc<TableAccess>,
    mut places: Vec<RowPlace>,
    keep_order: bool,
) -> Result<Batch, ExecError> {
    if !reads_by_key(&rows.ctx, places.len()) {
        return Box::pin(read_by_fragment(&rows, places, keep_order)).await;
    }
    if !keep_order {
        places.sort_unstable();
        places.dedup();
    }
    let (chunks, _) = rows.read_by_key(&mut places, &mut KeyPages::default()).await?;
    Ok(Batch { chunks, unread: places, is_discarded: false })
}

async fn read_by_fragment(
    rows: &TableAccess,
    mut places: Vec<RowPlace>,
    keep_order: bool,
) -> Result<Batch, ExecError> {
    let TableAccess { ctx, table, scan, steps } = rows;
    let (scan, restore) = if keep_order { with_handles(rows) } else { (scan.clone(), None) };
    let accounting = Accounting::nodes_only(scan.base.id, steps);
    let dag = DagBuilder::table_scan(ctx, table, &scan)?.steps(steps)?.encode_for(ctx, &accounting);
    let order: Option<HashMap<RowPlace, u32>> = keep_order.then(|| places.iter().cloned().zip(0..).collect());
    places.sort_unstable();
    places.dedup();
    let plan = FetchPlan { dag, ranges: place_ranges(&places), order: FetchOrder::Any, rows_wanted: None };
    let mut fetch = Fetch::accounted(ctx, plan, accounting);
    // The order within a batch must not depend on the size of its pages.
    fetch.keep_order();
    let bytes_max = (ctx.exec.memory.room() / BATCHES_IN_ROOM * 2).max(page_bytes(&ctx.snapshot) as u64);
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    while let Some(chunk) = fetch.next().await? {
        bytes += chunk.memory_size() as u64;
        if bytes > bytes_max && places.len() > 1 {
            order.iter().for_each(|order| places.sort_unstable_by_key(|place| order[place]));
            return Ok(Batch { unread: places, is_discarded: true, ..Batch::default() });
        }
        chunks.push(chunk);
    }
    match restore.zip(order) {
        Some((restore, order)) => restore.sort(chunks, &order, ctx.exec.max_chunk_rows),
        None => Ok(Batch { chunks, ..Batch::default() }),
    }
}

/// Adds the handle's columns behind those of the scan.
///
/// Only selections run above a scan whose order is kept, so the columns arrive where they were put.
fn with_handles(TableAccess { ctx, table, scan, .. }: &TableAccess) -> (TableScan, Option<RestoreOrder>) {
    let width = scan.columns.len();
    let mut columns = scan.columns.to_vec();
    let mut schema = scan.base.schema.to_vec();
    let mut positions = Vec::new();
    let mut place = handle_columns(table);
    place.extend(table.partition.is_some().then_some(ScanColumn::Partition));
    for column in place {
        positions.push(columns.len());
        let (field_type, name) = match &column {
            ScanColumn::RowId => (FieldType::int(), tidewater_catalog::ROW_ID_NAME.to_owned()),
            ScanColumn::Partition => (FieldType::int(), tidewater_catalog::PARTITION_ID_NAME.to_owned()),
            ScanColumn::Column(offset) => {
                let info = &table.columns[*offset];
                (info.field_type.clone(), info.name.to_string())
            }
        };
        schema.push(tidewater_expr::ColumnRef {
            unique_id: 0,
            index: columns.len(),
            field_type,
            name: name.into(),
        });
        columns.push(column);
    }
    let partition = table.partition.as_ref().and_then(|_| positions.pop());
    let handle = match (table.handle(), positions.as_slice()) {
        (tidewater_catalog::HandleKind::Common(_), _) => HandlePositions::Common(positions),
        (_, positions) => HandlePositions::Int(positions[0]),
    };
    let positions = match partition {
        Some(partition) => HandlePositions::InPartition { partition, handle: Box::new(handle) },
        None => handle,
    };
    let types = schema.iter().map(|column| column.field_type.clone()).collect();
    let restore = RestoreOrder {
        handles: HandleReader::new(table, positions, &ctx.exec.eval.time_zone),
        schema: types,
        width,
    };
    let mut scan = TableScan { columns: columns.into(), ..scan.clone() };
    scan.base.schema = schema.into();
    (scan, Some(restore))
}

impl RestoreOrder {
    fn sort(
        self,
        chunks: Vec<Chunk>,
        order: &HashMap<RowPlace, u32>,
        max_rows: usize,
    ) -> Result<Batch, ExecError> {
        if chunks.is_empty() {
            return Ok(Batch { chunks, ..Batch::default() });
        }
        let rows = Chunk::concat(&chunks);
        let places = self.handles.places(&rows, &self.schema).map_err(ExecError::from)?;
        let mut positions: Vec<(u32, u32)> = places
            .iter()
            .enumerate()
            .map(|(row, place)| (order.get(place).copied().unwrap_or(u32::MAX), row as u32))
            .collect();
        positions.sort_unstable();
        let columns: Vec<usize> = (0..self.width).collect();
        let rows = rows.project(&columns);
        let chunks = positions
            .chunks(max_rows.max(1))
            .map(|positions| {
                let positions: Vec<u32> = positions.iter().map(|(_, row)| *row).collect();
                rows.take(&UInt32Array::from(positions))
            })
            .collect();
        Ok(Batch { chunks, ..Batch::default() })
    }
}

#[async_trait]
impl Operator for IndexLookUpReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn expect_rows(&mut self, rows: u64) {
        if self.keep_order {
            self.index.expect_rows(rows);
            self.batch_rows =
                rows.saturating_add(rows / 2).max(BATCH_ROWS_MIN).min(self.batch_rows as u64) as usize;
        }
    }

    fn keep_scan_order(&mut self) {
        self.index.keep_order();
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.index.start().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.rows.ctx.exec.kill.check()?;
            if let Some(chunk) = self.ready.pop_front() {
                if self.ready.is_empty() {
                    self.memory.free();
                }
                return Ok(Some(chunk));
            }
            if !self.unread.is_empty() {
                self.continue_batch().await?;
                continue;
            }
            let finished = self.index_done && self.pending.is_empty();
            if self.in_flight.is_empty() {
                if finished {
                    return Ok(None);
                }
                self.send_batch().await?;
                continue;
            }
            // What is there comes first: to read on in the index may take long.
            let batch = match self.in_flight.next().now_or_never() {
                Some(Some(batch)) => Some(batch),
                _ if !finished && self.may_read_ahead() => {
                    self.send_batch().await?;
                    continue;
                }
                _ => self.in_flight.next().await,
            };
            match batch {
                Some(batch) => self.take_in(batch?)?,
                None => return Ok(None),
            }
        }
    }

    async fn close(&mut self) {
        self.index.stop();
        self.in_flight = FuturesOrdered::new();
        self.unread.clear();
        self.ready.clear();
        self.memory.free();
    }
}
