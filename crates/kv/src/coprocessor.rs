//! The coprocessor: plan fragments that run where the data is.
//!
//! A request carries a pipeline (scan, then selection, projection, aggregation, top-N, limit) and key ranges of one
//! region. The pipeline is the executor's operators over a leaf that decodes rows out of the MVCC scanner; the leaf
//! never waits for anything, so driving the pipeline is plain computation. Its first turn, a few hundred rows, runs on
//! the caller's task, since most requests need no more and a hop to other threads would cost more than the work; what
//! is longer goes on on the compute runtime.
//!
//! # Paging
//! With `paging_size` a streaming pipeline stops after so many rows (or bytes) and the answer says which part of the
//! ranges it covers; the client continues with the rest. Nobody ever holds a whole large scan. An aggregation or top-N
//! swallows its input, so it runs to the end of the ranges in one go. For our own clients its scan ends early once it
//! holds more than a page: they merge its results anyway, and can spill.
//!
//! # Cutting
//! A client that does not care for the order may say into how many pieces a long scan may be cut (`pieces_max`). Such a
//! scan stops early, also below an aggregation, and the answer says where to cut the rest (see [`cuts`]).
//!
//! # What is left out
//! The encoding `TypeCHBlock`, joins and exchanges, TiKV's requests to analyze (a sample is a step of a pipeline).

mod answer;
mod batch;
mod branch;
mod checksum;
mod columns;
mod cuts;
mod load;
mod loose_scan;
mod outputs;
mod pacing;
mod pipeline;
mod scan;
mod scan_filter;
mod source;

use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tidewater_columnar::replica::{FLAG_COLUMNAR, SEARCH_WIDTH_SHIFT, ScanCounts};
use tidewater_executor::{ExecError, Handover};
use tidewater_meter::{current_governor, inherit};
use tidewater_proto::internal::branch::{ChangesRequest, Fragment};
use tidewater_proto::{coprocessor, kvrpcpb, tipb};

use crate::columnar::Parts;
use crate::error::CommandError;
use crate::mvcc::IsolationLevel;
use answer::Answer;
use cuts::{Cutting, Scanned, find_cuts};
use pipeline::Pipeline;

pub(crate) use load::Load;
pub(crate) use outputs::Outputs;
pub(crate) use scan::ScanError;
pub(crate) use source::{CachedRegion, RangeSource, ReadView};

/// Request type of plan fragments.
pub(crate) const REQUEST_TYPE_DAG: i64 = 103;
/// Request type of statistics.
const REQUEST_TYPE_ANALYZE: i64 = 104;
/// Request type of checksums.
const REQUEST_TYPE_CHECKSUM: i64 = 105;

/// A client that asks for such short pages of a DISTINCT expects to stop early.
const DISTINCT_PAGE_ROWS_MAX: u64 = 4096;

/// Bounds of one request.
#[derive(Clone, Debug)]
pub struct CoprocessorConfig {
    /// A page is not continued beyond so many bytes of columns.
    pub page_bytes_max: usize,
    /// A page is not continued after so many scanned rows, however few of them come out.
    pub page_scanned_rows_max: u64,
    /// What sorts and aggregations of one request may hold.
    pub memory_quota: u64,
    /// After so many rows a scan that may be cut stops to tell where.
    pub cut_after_rows: u64,
    /// Pieces with fewer rows are not worth a request.
    pub piece_rows_min: u64,
}

impl Default for CoprocessorConfig {
    fn default() -> CoprocessorConfig {
        CoprocessorConfig {
            page_bytes_max: 3 << 20,
            page_scanned_rows_max: 1 << 20,
            memory_quota: 1 << 30,
            cut_after_rows: 16 * 1024,
            piece_rows_min: 32 * 1024,
        }
    }
}

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CoprocessorError {
    /// The request cannot be understood.
    #[error("coprocessor request: {reason}")]
    Invalid { reason: String },
    /// The read met a lock or the engine failed.
    #[error(transparent)]
    Read(CommandError),
    /// An operator failed.
    #[error(transparent)]
    Exec(ExecError),
}

impl CoprocessorError {
    fn invalid(reason: impl Into<String>) -> CoprocessorError {
        CoprocessorError::Invalid { reason: reason.into() }
    }
}

impl From<ExecError> for CoprocessorError {
    fn from(error: ExecError) -> CoprocessorError {
        // What the leaf met comes back through the operators in a box.
        let error = match error {
            ExecError::Storage(source) => match source.downcast::<ScanError>() {
                Ok(scan) => match *scan {
                    ScanError::Read(error) => return CoprocessorError::Read(error),
                    other => ExecError::storage(other),
                },
                Err(source) => ExecError::Storage(source),
            },
            error => error,
        };
        CoprocessorError::Exec(error)
    }
}

/// Executes a request over `view`, whose owner has checked the region and noted the read.
pub(crate) async fn execute(
    mut request: coprocessor::Request,
    mut view: ReadView,
    config: CoprocessorConfig,
    compute: &tokio::runtime::Handle,
) -> coprocessor::Response {
    // A statement of this process has passed its own queue, and must not wait again while it holds memory.
    if Handover::current().is_none()
        && let Some(busy) = Load::of_process().rejection()
    {
        return coprocessor::Response { region_error: Some(busy), ..coprocessor::Response::default() };
    }
    if request.tp == ChangesRequest::TYPE {
        return branch::changes(request, view).unwrap_or_else(error_response);
    }
    if request.tp == Fragment::TYPE
        && let Err(error) = branch::unwrap(&mut request, &mut view)
    {
        return error_response(error);
    }
    if request.tp == REQUEST_TYPE_CHECKSUM {
        let running = checksum::run(request, view);
        return AbortOnDrop(compute.spawn(inherit(running))).join().await.unwrap_or_else(error_response);
    }
    let result = match prepare(request, view, config, compute.metrics().num_workers()) {
        Err(error) => Err(error),
        Ok(task) => {
            let pacing = current_governor()
                .map(|governor| (governor.class(), task.may_stop_early.then(|| Arc::clone(&task.source))));
            let mut running = Box::pin(task.run());
            match (futures::poll!(&mut running), pacing) {
                (Poll::Ready(result), _) => result,
                (Poll::Pending, Some((class, source))) => {
                    AbortOnDrop(compute.spawn(inherit(pacing::paced(running, class, source)))).join().await
                }
                (Poll::Pending, None) => AbortOnDrop(compute.spawn(inherit(running))).join().await,
            }
        }
    };
    result.unwrap_or_else(error_response)
}

/// The size of a response of [`execute`], including rows that were handed over in memory.
pub(crate) fn response_bytes(response: &coprocessor::Response) -> usize {
    response.data.len() + Handover::current().map_or(0, |handover| handover.bytes())
}

/// A task whose result nobody waits for is stopped at its next turn.
struct AbortOnDrop(tokio::task::JoinHandle<Result<coprocessor::Response, CoprocessorError>>);

impl AbortOnDrop {
    async fn join(mut self) -> Result<coprocessor::Response, CoprocessorError> {
        match (&mut self.0).await {
            Ok(result) => result,
            Err(error) => Err(CoprocessorError::invalid(format!("task failed: {error}"))),
        }
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn error_response(error: CoprocessorError) -> coprocessor::Response {
    match error {
        CoprocessorError::Read(CommandError::Locked { key, lock }) => coprocessor::Response {
            locked: Some(crate::error::lock_info(&key, &lock)),
            ..coprocessor::Response::default()
        },
        CoprocessorError::Exec(error) => match error.to_sql_error() {
            Some(error) => {
                let error = tipb::Error { code: i32::from(error.code), msg: error.message };
                let select = tipb::SelectResponse { error: Some(error), ..tipb::SelectResponse::default() };
                coprocessor::Response {
                    data: select.encode_to_vec().into(),
                    ..coprocessor::Response::default()
                }
            }
            None => {
                coprocessor::Response { other_error: error.to_string(), ..coprocessor::Response::default() }
            }
        },
        CoprocessorError::Invalid { .. } | CoprocessorError::Read(_) => {
            coprocessor::Response { other_error: error.to_string(), ..coprocessor::Response::default() }
        }
    }
}

/// A request ready to run.
struct Task {
    pipeline: Pipeline,
    dag: tipb::DagRequest,
    source: Arc<Mutex<RangeSource>>,
    /// From the start of the first range to the end of the last.
    bounds: Option<coprocessor::KeyRange>,
    config: CoprocessorConfig,
    /// Rows after which a streaming pipeline stops.
    page_rows: Option<u64>,
    /// Into how many pieces the rest may be cut.
    pieces_max: u32,
    /// The client can continue after any row.
    may_stop_early: bool,
    /// Present if the client is in this process.
    handover: Option<Handover>,
}

fn prepare(
    request: coprocessor::Request,
    mut view: ReadView,
    mut config: CoprocessorConfig,
    threads: usize,
) -> Result<Task, CoprocessorError> {
    match request.tp {
        REQUEST_TYPE_DAG => {}
        REQUEST_TYPE_ANALYZE => {
            return Err(CoprocessorError::invalid("type 104 (analyze) is not supported; use ANALYZE TABLE"));
        }
        other => return Err(CoprocessorError::invalid(format!("unknown type {other}"))),
    }
    let mut dag = tipb::DagRequest::decode(request.data.clone())
        .map_err(|error| CoprocessorError::invalid(format!("malformed DAG request: {error}")))?;
    if let Some(context) = &request.context {
        view.fill_cache = !context.not_fill_cache;
        view.cached.take_if(|_| context.not_fill_cache);
    }
    let memory = Load::of_process().admit(&mut config);
    let ctx = pipeline::context(&dag, view.read_ts, memory)?;
    let layout = pipeline::Layout::parse(&mut dag)?;
    let bounds = request.ranges.first().zip(request.ranges.last());
    let bounds = bounds
        .map(|(first, last)| coprocessor::KeyRange { start: first.start.clone(), end: last.end.clone() });
    if dag.flags & FLAG_COLUMNAR == 0 || !bounds.as_ref().is_some_and(|bounds| may_read_files(&view, bounds))
    {
        view.parts = Parts::default();
    }
    let pieces_max = if view.parts.is_empty() {
        request.pieces_max
    } else {
        cuts::file_pieces(request.pieces_max, threads)
    };
    let mut source = RangeSource::new(view, request.ranges, layout.direction, layout.int_handles);
    if dag.collect_range_counts {
        source.count_ranges();
    }
    let source = Arc::new(Mutex::new(source));
    let pipeline = layout.build(ctx, &dag, Arc::clone(&source), request.paging_size)?;
    let page_rows = (request.paging_size > 0 && pipeline.is_streaming).then_some(request.paging_size);
    // A limit may be reached early: its rows are not worth a second request. Each piece would repeat a vector search.
    let is_search = dag.flags >> SEARCH_WIDTH_SHIFT != 0;
    let pieces_max = if pipeline.limit.is_some() || is_search { 1 } else { pieces_max };
    if pieces_max > 1 {
        source.lock().stop_after(config.cut_after_rows);
    }
    let samples = dag.executors.iter().any(|executor| executor.sample.is_some());
    if request.paging_size > 0 && dag.own_dialect && !pipeline.is_streaming && !samples {
        // A hash table takes about twice the bytes of its result.
        source.lock().stop_at_bytes(2 * config.page_bytes_max as u64);
        if request.paging_size <= DISTINCT_PAGE_ROWS_MAX && dag.executors.last().is_some_and(is_distinct) {
            source.lock().stop_after(request.paging_size);
        }
    }
    let may_stop_early =
        request.paging_size > 0 && dag.own_dialect && !samples && !is_search && pipeline.limit.is_none();
    Ok(Task {
        pipeline,
        dag,
        source,
        bounds,
        config,
        page_rows,
        pieces_max,
        may_stop_early,
        handover: Handover::current(),
    })
}

fn is_distinct(step: &tipb::Executor) -> bool {
    step.tp() == tipb::ExecType::TypeAggregation
        && step.aggregation.as_ref().is_some_and(|groups| {
            !groups.streamed && groups.agg_func.iter().all(|call| call.tp() == tipb::ExprType::First)
        })
}

/// Deltas hold commits that are still being written. Only locks keep a reader from seeing those too early.
fn may_read_files(view: &ReadView, bounds: &coprocessor::KeyRange) -> bool {
    view.isolation == IsolationLevel::Snapshot
        && !view.read_ts.is_max()
        && !view.parts.overlapping(&bounds.start, &bounds.end).is_empty()
}

fn record_counts(counts: &ScanCounts) {
    metrics::counter!("tidewater_kv_columnar_rows_total", "source" => "file").increment(counts.file_rows);
    metrics::counter!("tidewater_kv_columnar_rows_total", "source" => "delta").increment(counts.delta_rows);
    metrics::counter!("tidewater_kv_columnar_rows_total", "source" => "rows").increment(counts.fallback_rows);
    metrics::counter!("tidewater_kv_columnar_skipped_blocks_total").increment(counts.skipped_blocks);
}

impl Task {
    async fn run(mut self) -> Result<coprocessor::Response, CoprocessorError> {
        let (mut chunks, mut page) = (Vec::new(), Load::of_process().page());
        let (mut rows, mut bytes, mut drained) = (0_u64, 0, false);
        self.pipeline.root.open().await?;
        loop {
            let Some(chunk) = self.pipeline.root.next().await? else {
                drained = true;
                break;
            };
            rows += chunk.num_rows() as u64;
            bytes += chunk.memory_size();
            page.resize(bytes)?;
            chunks.push(chunk);
            self.source.lock().note_held(bytes as u64);
            if self.page_is_full(rows, bytes) {
                let mut source = self.source.lock();
                if !source.has_deferred_rows {
                    break;
                }
                source.stop_after(0);
            }
        }
        self.pipeline.root.close().await;
        let scanned = (!drained || self.source.lock().is_stopped()).then(|| self.scanned_part()).flatten();
        let cuts = if scanned.is_some() { self.cuts()? } else { Vec::new() };
        let range_counts = self.source.lock().range_counts().to_vec();
        let read =
            kvrpcpb::ScanDetailV2 { processed_versions: self.source.lock().given(), ..Default::default() };
        let answer = Answer {
            dag: &self.dag,
            pipeline: &self.pipeline,
            range_counts,
            scanned: read.processed_versions,
            counts: (self.dag.flags & FLAG_COLUMNAR != 0)
                .then(|| self.source.lock().counts())
                .inspect(record_counts),
        };
        let data = answer.encode(chunks, self.handover.as_ref())?;
        self.source.lock().record_traffic(data.len() + self.handover.as_ref().map_or(0, Handover::bytes));
        let can_be_cached = scanned.is_none() && self.source.lock().omitted.listed.is_empty();
        Ok(coprocessor::Response {
            data: data.into(),
            can_be_cached,
            exec_details_v2: Some(kvrpcpb::ExecDetailsV2 { scan_detail_v2: Some(read) }),
            range: scanned,
            cuts,
            ..coprocessor::Response::default()
        })
    }

    /// Where the part that is left may be cut, if the client wants to know.
    fn cuts(&self) -> Result<Vec<Bytes>, CoprocessorError> {
        let source = self.source.lock();
        let Some(bounds) = &self.bounds else { return Ok(Vec::new()) };
        if self.pieces_max <= 1 || source.direction() != crate::mvcc::Direction::Forward {
            return Ok(Vec::new());
        }
        let end = &source.scanned_end();
        let scanned =
            Scanned { end, first_key: source.first_key(), last_key: source.last_key(), rows: source.given() };
        let cutting = Cutting { pieces_max: self.pieces_max, piece_rows_min: self.config.piece_rows_min };
        find_cuts(source.view(), &scanned, &bounds.end, &cutting).map_err(CoprocessorError::Read)
    }

    fn page_is_full(&self, rows: u64, bytes: usize) -> bool {
        // A page that reaches the limit must be the last, or the client would fetch another one ahead.
        let Some(page_rows) = self.page_rows.filter(|_| self.pipeline.limit.is_none_or(|limit| rows < limit))
        else {
            return false;
        };
        rows >= page_rows
            || bytes >= self.config.page_bytes_max
            || self.source.lock().given() >= self.config.page_scanned_rows_max
    }

    /// The part of the ranges the page covers; `None` when nothing is left.
    fn scanned_part(&self) -> Option<coprocessor::KeyRange> {
        let source = self.source.lock();
        if source.is_finished() {
            return None;
        }
        let bounds = self.bounds.as_ref()?;
        let at = source.last_key();
        Some(match source.direction() {
            crate::mvcc::Direction::Forward => {
                coprocessor::KeyRange { start: bounds.start.clone(), end: source.scanned_end() }
            }
            crate::mvcc::Direction::Backward => {
                coprocessor::KeyRange { start: Bytes::copy_from_slice(at), end: bounds.end.clone() }
            }
        })
    }
}

#[cfg(test)]
mod tests;
