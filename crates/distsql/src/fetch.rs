//! Requests out to the regions, pages of rows back.
//!
//! The key ranges are cut into one task per region, and where the order does not matter a store may propose to cut a
//! long task further, so that one region's rows are read by several cores. Some tasks are under way at the same time; a
//! task whose answer is a page, or whose region has been split, goes on with the rest of its ranges.
//!
//! Pages always come out in the order in which they were asked for, so equal data gives equal streams however fast each
//! store is. An ordered stream asks for the rest of a task before what lies behind it; an unordered one asks for it in
//! turn, so that every region under way has a page under way. A stream whose order is not required by the plan, but is
//! visible ([`Fetch::keep_order`]), is ordered and is still cut into pieces.
//!
//! Requests go on by themselves (`prefetch`) and stop with the stream. Memory is bounded by the number of tasks under
//! way times the size of a page. Where memory runs short fewer tasks are under way, which may change the order of an
//! unordered stream. If the process has no page to spare, a request keeps its place but is sent only when its rows are
//! needed.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::Either;
use prost::Message;
use tidewater_chunk::{Chunk, WireError, decode_columns, decode_rows, from_ipc, to_ipc};
use tidewater_executor::internal::{budget_share, count_waiting, promise_page, quota_room};
use tidewater_executor::{ExecError, Handover, MemoryReservation, RuntimeFilter};
use tidewater_plan::PushdownTarget;
use tidewater_proto::tipb;
use tidewater_txn::{CacheUse, CoprocessorRequest, RegionTask, ScanOrder};
use tidewater_types::internal::Shortcut;
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::Instant;

use crate::accounting::Accounting;
use crate::context::ReadContext;
use crate::dag::Fragment;
use crate::error::ReadError;
use crate::key_ranges::KeyRanges;
use crate::prefetch::Prefetch;
use crate::responses::Response;
use crate::result_cache::{ANSWER_BYTES_MAX, Look};
use crate::runtime_filters::RuntimeFilters;
use crate::table_cache::Slot;
use crate::tikv::{self, TikvPages};
use crate::work::COLUMNAR_ROWS_PER_KEY;

/// Rows of a scan's first page when nothing is known about how many are wanted.
const PAGE_ROWS_FIRST: u64 = 8 * 1024;
/// An order is mostly asked for by a limit, which may stand above a join.
const PAGE_ROWS_FIRST_ORDERED: u64 = 512;
/// Pages grow to this; the store also stops at its bound in bytes.
const PAGE_ROWS_MAX: u64 = 64 * 1024;
/// Rows of a columnar replica cost so little that their chunks are this many times longer, and pages grow faster.
const COLUMNAR_SIZE_FACTOR: usize = 4;
/// Not less is asked for, whatever the hint: the round trip costs more.
const PAGE_ROWS_MIN: u64 = 32;
/// With fewer rows wanted than this, one region after the other is asked.
const SERIAL_ROWS_MAX: u64 = 1024;
/// After this many pages, a scan that was expected to be short runs in parallel.
const SERIAL_PAGES: u32 = 6;
/// Each task under way needs so much room in the quota: four of the stores' largest pages.
const TASK_ROOM_BYTES: u64 = 12 << 20;

/// Under memory pressure, the row limit of a page is the statement's share of memory divided by this.
const SHARE_BYTES_PER_ROW: u64 = 1024;

/// A region's scan is cut into so many tasks at most: some per core, so that uneven ones even out.
const PIECES_MAX: u32 = 16;

/// Ranges of one task when the order does not matter.
const TASK_RANGES_MAX: usize = 1024;

const REQUEST_TYPE_DAG: i64 = 103;

/// The order in which pages come out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOrder {
    /// First the first page of each region in ascending order, then second pages, and so on.
    Any,
    /// Ascending keys (more exactly: the order of the given ranges).
    Ascending,
    /// Descending keys.
    Descending,
}

/// What to fetch.
pub struct FetchPlan {
    /// The request.
    pub dag: Fragment,
    /// In ascending order of the rows.
    pub ranges: KeyRanges,
    /// The order of the result. The DAG's scan must agree with it.
    pub order: FetchOrder,
    /// How many rows will be taken, if that is known.
    pub rows_wanted: Option<u64>,
}

/// Rows of a fetch.
pub struct Fetch {
    shared: Arc<Shared>,
    plan: Option<FetchPlan>,
    waiting: VecDeque<Pending>,
    in_flight: VecDeque<Request>,
    filters: RuntimeFilters,
    parallel_max: usize,
    keeps_order: bool,
    /// Pages that are still to be fetched one at a time.
    serial_pages: u32,
    /// Rows of the first page of an ordered scan without a known limit.
    ordered_page_rows: u64,
    ready: VecDeque<Chunk>,
    memory: MemoryReservation,
}

struct Shared {
    ctx: ReadContext,
    dag: Fragment,
    order: FetchOrder,
    accounting: Accounting,
    tikv: Option<TikvPages>,
}

/// A task and the size of its next page.
struct Pending {
    task: RegionTask,
    page_rows: u64,
    /// Into how many tasks the store may cut what is left after the first page.
    pieces_max: u32,
}

/// A request that has its place in the order of the pages.
enum Request {
    Sent(Prefetch<Page>),
    /// There was no memory to read ahead.
    Deferred(Pending),
}

/// A page, and what is left to do.
struct Page {
    chunks: Vec<Chunk>,
    rest: Vec<Pending>,
    /// Replaces `rest` if its requests have been sent already.
    begun: Vec<Request>,
    /// Counts the rows until the reader takes them in.
    memory: Option<MemoryReservation>,
}

impl Fetch {
    /// Nothing is sent before the first [`Fetch::next`].
    pub fn new(ctx: &ReadContext, plan: FetchPlan) -> Fetch {
        Self::accounted(ctx, plan, Accounting::default())
    }

    pub(crate) fn accounted(ctx: &ReadContext, plan: FetchPlan, accounting: Accounting) -> Fetch {
        let is_short = plan.rows_wanted.is_some_and(|rows| rows <= SERIAL_ROWS_MAX);
        Fetch {
            shared: Arc::new(Shared {
                ctx: ctx.clone(),
                dag: plan.dag.clone(),
                order: plan.order,
                accounting,
                tikv: (ctx.protocol.target == PushdownTarget::Tikv).then(|| TikvPages::of(&plan.dag)),
            }),
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            filters: RuntimeFilters::default(),
            parallel_max: if is_short { 1 } else { ctx.scan_concurrency.max(1) },
            keeps_order: plan.order != FetchOrder::Any,
            serial_pages: 0,
            ordered_page_rows: PAGE_ROWS_FIRST_ORDERED,
            ready: VecDeque::new(),
            memory: ctx.exec.memory.child("Fetch").reservation(),
            plan: Some(plan),
        }
    }

    /// Makes the first page of an ordered scan long enough for the rows that the plan expects to take.
    pub(crate) fn estimated_at(mut self, rows: f64) -> Fetch {
        self.ordered_page_rows = ((rows * 1.25) as u64).clamp(PAGE_ROWS_FIRST_ORDERED, PAGE_ROWS_FIRST / 2);
        self
    }

    /// Lets the stores drop rows by a column of the scan. TiKV cannot, and the pages of cached tables are shared by
    /// statements with different filters.
    pub(crate) fn push_filter(&mut self, scan_column: usize, filter: &RuntimeFilter) {
        let ctx = &self.shared.ctx;
        if ctx.protocol.target == PushdownTarget::Tidewater
            && ctx.cached.is_none()
            && ctx.uses(Shortcut::RuntimeFilters)
        {
            self.filters.add(scan_column, filter);
        }
    }

    /// Starts with one short page. Pages and parallelism grow if more rows are taken.
    pub(crate) fn expect_rows(&mut self, rows: u64) {
        if let Some(plan) =
            self.plan.as_mut().filter(|plan| plan.rows_wanted.is_none() && rows <= SERIAL_ROWS_MAX)
        {
            plan.rows_wanted = Some(rows);
            self.serial_pages = SERIAL_PAGES;
        }
    }

    /// Returns the rows in the order of the ranges. Must be called before the first request.
    pub(crate) fn keep_order(&mut self) {
        if !std::mem::replace(&mut self.keeps_order, true) && self.shared.accounting.columnar_scan.is_some() {
            Arc::get_mut(&mut self.shared).expect("no request has been sent").dag.keep_columnar_order();
        }
    }

    /// Locates the ranges and sends the first requests.
    pub async fn start(&mut self) -> Result<(), ExecError> {
        let Some(plan) = self.plan.take() else {
            return Ok(());
        };
        self.shared.accounting.record_read(plan.ranges.len(), 0);
        let page_rows = match plan.rows_wanted {
            Some(rows) => rows.clamp(PAGE_ROWS_MIN, PAGE_ROWS_MAX),
            None if plan.order == FetchOrder::Any => PAGE_ROWS_FIRST,
            None => self.ordered_page_rows,
        };
        let page_rows = self.shared.tikv.as_ref().map_or(page_rows, |tikv| tikv.first_rows(page_rows));
        let may_cut = plan.order == FetchOrder::Any && self.parallel_max() > 1 && self.shared.tikv.is_none();
        let pieces_max = if may_cut { PIECES_MAX } else { 1 };
        // Ranges of unsigned handles are ascending in two runs; a request needs sorted ones.
        for run in ascending_runs(plan.ranges) {
            let tasks = self.shared.ctx.client.split_ranges(&run).await.map_err(ReadError::from)?;
            let order = plan.order;
            let tasks = tasks.into_iter().flat_map(|task| cut_by_ranges(task, order));
            self.waiting.extend(tasks.map(|task| Pending { task, page_rows, pieces_max }));
        }
        // Every task decodes the runtime filters and returns its own partial aggregates. Divide the limit among the
        // regions, so that a scan that already has many tasks does not multiply that overhead.
        let regions = self.waiting.len().max(1) as u32;
        let pieces_max = match self.keeps_order {
            // All pieces are in flight at once.
            true => (pieces_max.min(self.affordable_tasks() as u32) / regions).max(1),
            false => pieces_max.div_ceil(regions).max(pieces_max.min(2)),
        };
        self.waiting.iter_mut().for_each(|pending| pending.pieces_max = pieces_max);
        if self.shared.order == FetchOrder::Descending {
            self.waiting.make_contiguous().reverse();
        }
        self.send_waiting();
        Ok(())
    }

    /// The next rows.
    pub async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.start().await?;
        loop {
            self.shared.ctx.exec.kill.check()?;
            if let Some(chunk) = self.ready.pop_front() {
                if self.ready.is_empty() {
                    self.memory.free();
                }
                return Ok(Some(chunk));
            }
            if let Some(Request::Sent(page)) = self.in_flight.front_mut() {
                let page = page.await;
                self.in_flight.pop_front();
                self.take_in(page?)?;
            } else if let Some(Request::Deferred(pending)) = self.in_flight.pop_front() {
                let request = self.filters.request(&self.shared.dag.data);
                let page = fetch(Arc::clone(&self.shared), request, pending, self.keeps_order);
                self.in_flight.push_front(Request::Sent(Prefetch::awaited(page)));
            } else if self.waiting.is_empty() {
                return Ok(None);
            } else {
                self.send_waiting();
            }
        }
    }

    /// Stops everything under way.
    pub fn stop(&mut self) {
        self.plan = None;
        self.waiting.clear();
        self.ready.clear();
        self.in_flight.clear();
        self.memory.free();
    }

    fn take_in(&mut self, page: Page) -> Result<(), ExecError> {
        let max_rows = self.shared.ctx.exec.max_chunk_rows.max(1).saturating_mul(self.shared.size_factor());
        self.serial_pages = self.serial_pages.saturating_sub(1);
        drop(page.memory);
        for chunk in page.chunks {
            self.memory.grow(chunk.memory_size())?;
            // Equal slices leave no tiny remainder.
            let max_rows = chunk.num_rows().div_ceil(chunk.num_rows().div_ceil(max_rows).max(1));
            let mut offset = 0;
            while offset < chunk.num_rows() {
                let rows = max_rows.min(chunk.num_rows() - offset);
                self.ready.push_back(chunk.slice(offset, rows));
                offset += rows;
            }
        }
        page.begun.into_iter().rev().for_each(|piece| self.in_flight.push_front(piece));
        // The next page is probably not needed, so it waits until it is.
        if self.serial_pages > 0 && self.in_flight.is_empty() {
            page.rest.into_iter().rev().for_each(|pending| self.waiting.push_front(pending));
            return Ok(());
        }
        for pending in page.rest.into_iter().rev() {
            if self.keeps_order {
                let request = self.filters.request(&self.shared.dag.data);
                self.in_flight.push_front(Request::ahead(&self.shared, request, pending));
            } else {
                self.waiting.push_front(pending);
            }
        }
        self.send_waiting();
        Ok(())
    }

    fn parallel_max(&self) -> usize {
        if self.serial_pages > 0 { 1 } else { self.parallel_max }
    }

    fn affordable_tasks(&self) -> usize {
        (self.shared.ctx.exec.memory.room() / TASK_ROOM_BYTES).clamp(1, self.parallel_max() as u64) as usize
    }

    /// Fills up what is under way.
    fn send_waiting(&mut self) {
        let affordable = self.affordable_tasks();
        while self.in_flight.len() < affordable
            && let Some(pending) = self.waiting.pop_front()
        {
            let request = self.filters.request(&self.shared.dag.data);
            let Some(promise) = promise_page(&self.shared.ctx.exec.memory) else {
                self.in_flight.push_back(Request::Deferred(pending));
                continue;
            };
            let page = fetch(Arc::clone(&self.shared), request, pending, self.keeps_order);
            let page = counted(Arc::clone(&self.shared), promise, Box::pin(page));
            let is_awaited = self.in_flight.is_empty() && self.ready.is_empty();
            let page = if is_awaited { Prefetch::awaited(page) } else { Prefetch::beside(page) };
            self.in_flight.push_back(Request::Sent(page));
        }
    }
}

impl Request {
    /// Continues a task beside the reader, if there is memory for that.
    fn ahead(shared: &Arc<Shared>, request: Bytes, pending: Pending) -> Self {
        let Some(promise) = promise_page(&shared.ctx.exec.memory) else { return Self::Deferred(pending) };
        let page = Box::pin(fetch_page(Arc::clone(shared), request, pending));
        Self::Sent(Prefetch::beside(counted(Arc::clone(shared), promise, page)))
    }
}

/// Charges a page to its statement when it arrives. Close to the quota it keeps its promise instead, so that reading
/// ahead does not make the statement fail.
async fn counted(
    shared: Arc<Shared>,
    promise: MemoryReservation,
    page: impl Future<Output = Result<Page, ExecError>>,
) -> Result<Page, ExecError> {
    let mut page = page.await?;
    let memory = &shared.ctx.exec.memory;
    page.memory = Some(if quota_room(memory) < TASK_ROOM_BYTES {
        promise
    } else {
        drop(promise);
        count_waiting(memory, page.chunks.iter().map(Chunk::memory_size).sum())
    });
    Ok(page)
}

/// Fetches the next page of a task.
fn fetch(
    shared: Arc<Shared>,
    request: Bytes,
    pending: Pending,
    keeps_order: bool,
) -> impl Future<Output = Result<Page, ExecError>> {
    match keeps_order && pending.pieces_max > 1 {
        true => Either::Left(Box::pin(fetch_and_begin_pieces(shared, request, pending))),
        false => Either::Right(fetch_page(shared, request, pending)),
    }
}

/// Fetches the first page of a region in an ordered stream. If its pieces waited for their turn, only one region
/// would be scanned at a time.
async fn fetch_and_begin_pieces(
    shared: Arc<Shared>,
    request: Bytes,
    pending: Pending,
) -> Result<Page, ExecError> {
    let Page { chunks, rest, .. } = fetch_page(Arc::clone(&shared), request.clone(), pending).await?;
    let begin = |piece| Request::ahead(&shared, request.clone(), piece);
    Ok(Page { chunks, rest: Vec::new(), begun: rest.into_iter().map(begin).collect(), memory: None })
}

/// Sends one request and reads its answer.
async fn fetch_page(shared: Arc<Shared>, request: Bytes, mut pending: Pending) -> Result<Page, ExecError> {
    if pending.page_rows > SERIAL_ROWS_MAX
        && let share @ ..TASK_ROOM_BYTES = budget_share(&shared.ctx.exec.memory)
    {
        pending.page_rows = pending.page_rows.min(share / SHARE_BYTES_PER_ROW).max(SERIAL_ROWS_MAX);
    }
    let asked_rows = pending.page_rows;
    let mut page_rows = (asked_rows * 2 * shared.size_factor() as u64).min(PAGE_ROWS_MAX);
    let cached = shared.ctx.cached.as_deref();
    let slot = cached.and_then(|cached| cached.of_page(&request, &pending.task, pending.page_rows));
    // The table cache keeps encoded pages.
    let handover = slot.is_none().then(Handover::default);
    let (data, rest, scanned) = match slot.as_ref().and_then(Slot::get) {
        Some(Response { data, rest, .. }) => (data.unwrap_or_default(), rest, None),
        None => {
            let (data, rest, scanned) = ask_store(&shared, &request, pending, handover.as_ref()).await?;
            // An answer may be an error, which need not come again.
            if let Some(slot) = slot
                .filter(|_| tipb::SelectResponse::decode(data.clone()).is_ok_and(|all| all.error.is_none()))
            {
                slot.put(Some(&data), &rest);
            }
            (data, rest, scanned)
        }
    };
    if shared.tikv.is_some() {
        page_rows = page_rows.min(tikv::next_rows_max(asked_rows, data.len()));
    }
    let rest = rest.into_iter().map(|task| Pending { task, page_rows, pieces_max: 1 }).collect();
    let chunks = shared.read_answer(data, scanned, handover.as_ref())?;
    shared.accounting.record_page(
        &shared.ctx,
        scanned.unwrap_or(0),
        chunks.iter().map(Chunk::num_rows).sum(),
    );
    Ok(Page { chunks, rest, begun: Vec::new(), memory: None })
}

/// The response, the rest of the task, and the number of keys scanned unless the result was cached.
async fn ask_store(
    shared: &Shared,
    fragment: &Bytes,
    pending: Pending,
    handover: Option<&Handover>,
) -> Result<(Bytes, Vec<RegionTask>, Option<u64>), ExecError> {
    let Pending { task, page_rows, pieces_max } = pending;
    let request = CoprocessorRequest {
        kind: REQUEST_TYPE_DAG,
        data: fragment.clone(),
        paging_rows: shared.tikv.as_ref().map_or(page_rows, |tikv| tikv.paging_size(page_rows)),
        order: match shared.order {
            FetchOrder::Any | FetchOrder::Ascending => ScanOrder::Ascending,
            FetchOrder::Descending => ScanOrder::Descending,
        },
        pieces_max,
        cache: CacheUse::Never,
        schema_version: 0,
    };
    let ctx = &shared.ctx;
    let cache =
        ctx.result_cache.as_ref().filter(|_| shared.dag.is_worth_keeping && ctx.uses(Shortcut::ResultCache));
    let look = cache.map(|cache| cache.look(fragment, &task, ctx.snapshot.ts()));
    let cache = look.as_ref().map_or(CacheUse::Never, Look::cache_use);
    let request = CoprocessorRequest { cache, ..request };
    let (began, ranges) = (Instant::now(), task.ranges.len());
    let is_columnar = shared.accounting.columnar_scan.is_some();
    let sending = std::pin::pin!(match is_columnar {
        true => Either::Left(Box::pin(ctx.client.send_columnar(&ctx.snapshot, task, &request))),
        false => Either::Right(ctx.client.send_coprocessor(&ctx.snapshot, task, &request)),
    });
    let page = match handover.filter(|_| ctx.uses(Shortcut::Handover)) {
        Some(handover) => handover.scope(sending).await,
        None => sending.await,
    };
    let page = page.map_err(ReadError::from)?;
    let (elapsed, scanned) = (began.elapsed(), page.response.scanned_keys());
    metrics::histogram!("tidewater_distsql_request_duration_seconds").record(elapsed);
    metrics::counter!("tidewater_distsql_scanned_keys_total").increment(scanned);
    let scanned = (!page.response.is_cache_hit).then_some(scanned);
    if let Some(work) = &ctx.work {
        let keys = scanned.or_else(|| look.as_ref()?.scanned_keys()).unwrap_or(0);
        work.add(ranges, if is_columnar { keys / COLUMNAR_ROWS_PER_KEY } else { keys });
    }
    let data = match look {
        None => page.response.data,
        Some(look) => look
            .settle(page.response, page.is_whole, elapsed, |data| shared.complete(data, handover?))
            .ok_or_else(|| ReadError::Answer {
                reason: "the response refers to a cached result that does not exist".to_owned(),
            })?,
    };
    Ok((data, page.rest, scanned))
}

impl Shared {
    fn size_factor(&self) -> usize {
        if self.accounting.columnar_scan.is_some() { COLUMNAR_SIZE_FACTOR } else { 1 }
    }

    /// A copy of a response that contains its rows, if they are few enough for the result cache.
    fn complete(&self, data: &Bytes, handover: &Handover) -> Option<Bytes> {
        let mut response = tipb::SelectResponse::decode(data.clone())
            .ok()
            .filter(|_| handover.bytes() <= ANSWER_BYTES_MAX)?;
        if let Some(chunks) = handover.claim(&response.arrow_batches) {
            response.arrow_batches = to_ipc(&[Chunk::concat(&chunks)], &self.dag.types).into();
        }
        Some(response.encode_to_vec().into())
    }

    fn read_answer(
        &self,
        data: Bytes,
        scanned: Option<u64>,
        handover: Option<&Handover>,
    ) -> Result<Vec<Chunk>, ExecError> {
        let mut response = tipb::SelectResponse::decode(data)
            .map_err(|error| ReadError::Answer { reason: error.to_string() })?;
        if let Some(error) = response.error {
            let code = u16::try_from(error.code).unwrap_or_default();
            let known = ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownError);
            return Err(ExecError::Sql(SqlError { code, ..SqlError::new(known, error.msg) }));
        }
        let unlisted =
            usize::try_from(response.warning_count).unwrap_or(0).saturating_sub(response.warnings.len());
        for warning in response.warnings {
            self.ctx.exec.eval.warn(u16::try_from(warning.code).unwrap_or_default(), warning.msg);
        }
        if unlisted > 0 {
            self.ctx.exec.eval.warnings.count_unlisted(unlisted);
        }
        let columnar_scan = self.accounting.columnar_scan.filter(|_| scanned.is_some());
        if let Some(tikv) = &self.tikv {
            tikv.name_summaries(&mut response.execution_summaries);
        }
        self.ctx.record_summaries(&response.execution_summaries, columnar_scan);
        if let Some(chunks) = handover.and_then(|handover| handover.claim(&response.arrow_batches)) {
            return Ok(chunks);
        }
        if !response.arrow_batches.is_empty() {
            return from_ipc(response.arrow_batches).map_err(|error| ExecError::Chunk(Box::new(error)));
        }
        self.read_chunks(&response.chunks, response.encode_type)
    }

    /// The public encodings: whichever the store chose.
    fn read_chunks(&self, chunks: &[tipb::Chunk], encode_type: i32) -> Result<Vec<Chunk>, ExecError> {
        let types = &self.dag.types;
        let failed = |error: WireError| ExecError::Chunk(Box::new(error));
        let pieces = chunks.iter().map(|chunk| &chunk.rows_data[..]).filter(|data| !data.is_empty());
        let chunks = match tipb::EncodeType::try_from(encode_type) {
            _ if chunks.is_empty() => Vec::new(),
            Ok(tipb::EncodeType::TypeChunk) => {
                pieces.map(|data| decode_columns(data, types)).collect::<Result<_, _>>().map_err(failed)?
            }
            Ok(tipb::EncodeType::TypeDefault) => {
                vec![decode_rows(pieces, types, &self.ctx.exec.eval.time_zone).map_err(failed)?]
            }
            Ok(tipb::EncodeType::TypeChBlock) | Err(_) => {
                let reason = format!("unknown encoding {encode_type}");
                return Err(ReadError::Answer { reason }.into());
            }
        };
        if !self.dag.rows_only {
            return Ok(chunks);
        }
        Ok(chunks.iter().map(|chunk| Chunk::rows_only(chunk.num_rows())).collect())
    }
}

/// A task of very many ranges, as lookups make them, becomes several.
fn cut_by_ranges(task: RegionTask, order: FetchOrder) -> Vec<RegionTask> {
    if order != FetchOrder::Any || task.ranges.len() <= TASK_RANGES_MAX {
        return vec![task];
    }
    let pieces = task.ranges.chunks(TASK_RANGES_MAX);
    pieces.map(|ranges| RegionTask { region: task.region.clone(), ranges: ranges.to_vec() }).collect()
}

fn ascending_runs(ranges: KeyRanges) -> Vec<KeyRanges> {
    let mut runs: Vec<KeyRanges> = Vec::new();
    for range in ranges {
        match runs.last_mut() {
            Some(run) if run.last().is_some_and(|last| last.end <= range.start) => run.push(range),
            _ => runs.push(vec![range]),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use tidewater_codec::Key;

    use super::*;

    fn range(start: &str, end: &str) -> Range<Key> {
        Key::new(start.as_bytes())..Key::new(end.as_bytes())
    }

    #[test]
    fn runs_are_cut_where_keys_go_back() {
        let ranges = vec![range("m", "n"), range("p", "q"), range("a", "b"), range("c", "d")];
        assert_eq!(ascending_runs(ranges.clone()), [ranges[..2].to_vec(), ranges[2..].to_vec()]);
        assert!(ascending_runs(Vec::new()).is_empty());
    }
}
