//! The messages between SQL nodes and stores.
//!
//! A request travels as a coprocessor request without a region, which TiKV and older stores refuse.

mod eval_settings;
pub(crate) mod plan;
pub(crate) mod rows;

use std::time::Duration;

use bytes::Bytes;
use prost::{Message, Oneof};
use tidewater_proto::{StoreRequest, StoreResponse, coprocessor, tipb};
use tidewater_txn::TxnClient;

pub(crate) use self::eval_settings::EvalSettings;
use crate::error::MppError;

/// The type of the coprocessor requests that carry a [`Request`].
pub(crate) const REQUEST_TYPE: i64 = 1100;
/// Stores refuse other versions. Raise it for any change that an older store must not ignore, and if the hash changes.
pub(crate) const VERSION: u32 = 3;
/// Longer than any wait within a store.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a command to a store, once.
pub(crate) async fn call(
    client: &TxnClient,
    store_id: u64,
    query_id: u64,
    command: Command,
) -> Result<Response, MppError> {
    // The transport adds the rank of the resource group to a context, and the tasks inherit it.
    let is_ranked = matches!(command, Command::Dispatch(_)) && tidewater_meter::current_governor().is_some();
    let context = is_ranked.then(Default::default);
    let data = Request { command: Some(command), version: VERSION, query_id }.encode_to_vec().into();
    let request = StoreRequest::Coprocessor(coprocessor::Request {
        context,
        tp: REQUEST_TYPE,
        data,
        ..Default::default()
    });
    let exchange = async {
        let store = client.connect_store(store_id).await.map_err(|error| error.to_string())?;
        store.call(request).await.map_err(|error| error.to_string())
    };
    let response =
        tokio::time::timeout(CALL_TIMEOUT, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned()));
    let data = match response {
        Ok(StoreResponse::Coprocessor(response))
            if response.region_error.is_none() && response.other_error.is_empty() =>
        {
            response.data
        }
        Ok(_) => return Err(MppError::Refused(format!("store {store_id} does not support MPP"))),
        Err(reason) => {
            client.avoid_store(store_id);
            return Err(MppError::lost(store_id, reason));
        }
    };
    let mut response = Response::decode(data).map_err(|error| MppError::lost(store_id, error))?;
    match response.error.take() {
        Some(error) => Err(MppError::from_wire(error, store_id)),
        None => Ok(response),
    }
}

#[derive(Clone, Message)]
pub(crate) struct Request {
    #[prost(oneof = "Command", tags = "1, 2, 3, 4, 5")]
    pub command: Option<Command>,
    #[prost(uint32, tag = "32")]
    pub version: u32,
    /// A timestamp, unique for each attempt to run an MPP subtree.
    #[prost(uint64, tag = "33")]
    pub query_id: u64,
}

#[derive(Clone, Oneof)]
pub(crate) enum Command {
    /// Waits for admission and creates the tasks. Each starts when its rows are first pulled.
    #[prost(message, tag = "1")]
    Dispatch(Box<Dispatch>),
    #[prost(message, tag = "2")]
    Pull(Pull),
    /// The receiver needs no more rows.
    #[prost(message, tag = "3")]
    Close(StreamId),
    /// Extends the lease and returns a report.
    #[prost(message, tag = "4")]
    Renew(()),
    /// Stops the tasks and returns a report with the warnings.
    #[prost(message, tag = "5")]
    Finish(()),
}

#[derive(Clone, Message)]
pub(crate) struct Dispatch {
    /// Each precedes those that it receives from.
    #[prost(message, repeated, tag = "1")]
    pub fragments: Vec<plan::Fragment>,
    /// A task's number is the position of its store.
    #[prost(uint64, repeated, tag = "2")]
    pub stores: Vec<u64>,
    /// The position of the addressed store.
    #[prost(uint32, tag = "3")]
    pub position: u32,
    /// What this store reads, for each scan.
    #[prost(message, repeated, tag = "4")]
    pub ranges: Vec<ScanRanges>,
    #[prost(uint64, tag = "5")]
    pub read_ts: u64,
    /// The queries of one statement share their admission and their quotas.
    #[prost(uint64, tag = "6")]
    pub statement_id: u64,
    #[prost(message, required, tag = "7")]
    pub eval: EvalSettings,
    #[prost(uint64, tag = "8")]
    pub memory_bytes_max: u64,
    /// Absent if the statement must not spill.
    #[prost(uint64, optional, tag = "9")]
    pub disk_bytes_max: Option<u64>,
    #[prost(uint32, tag = "10")]
    pub join_workers: u32,
    #[prost(uint32, tag = "11")]
    pub aggregate_workers: u32,
    #[prost(uint32, tag = "12")]
    pub sort_workers: u32,
    #[prost(uint32, tag = "13")]
    pub scan_concurrency: u32,
    /// Whether operators are timed, for EXPLAIN ANALYZE.
    #[prost(bool, tag = "14")]
    pub is_analyzed: bool,
    #[prost(uint64, tag = "15")]
    pub connection_id: u64,
    #[prost(uint64, tag = "16")]
    pub fingerprint: u64,
    /// Whether a scan may turn to the leader when no columnar learner responds.
    #[prost(bool, tag = "17")]
    pub may_read_row_stores: bool,
}

impl Dispatch {
    /// The stores that run a fragment.
    pub(crate) fn stores_of(&self, fragment: u32) -> &[u64] {
        &self.fragments[fragment as usize].stores
    }
}

#[derive(Clone, Message)]
pub(crate) struct ScanRanges {
    #[prost(message, repeated, tag = "1")]
    pub ranges: Vec<coprocessor::KeyRange>,
}

/// The rows that a store's task of a fragment sends to one receiver.
#[derive(Clone, Message)]
pub(crate) struct StreamId {
    #[prost(uint32, tag = "1")]
    pub fragment: u32,
    #[prost(uint32, tag = "2")]
    pub receiver: u32,
}

#[derive(Clone, Message)]
pub(crate) struct Pull {
    #[prost(message, required, tag = "1")]
    pub stream: StreamId,
    /// The number of earlier pulls, which exposes lost and repeated requests.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// About how much the response may carry.
    #[prost(uint64, tag = "3")]
    pub credit_bytes: u64,
    /// The receiver's runtime filters. Only the first pull has them.
    #[prost(message, repeated, tag = "4")]
    pub filters: Vec<Filter>,
}

#[derive(Clone, Message)]
pub(crate) struct Filter {
    #[prost(uint32, tag = "1")]
    pub column: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub encoded: Bytes,
}

#[derive(Clone, Message)]
pub(crate) struct Response {
    #[prost(message, optional, tag = "1")]
    pub error: Option<Error>,
    /// An Arrow IPC stream or a handover ticket. Empty if there are no rows yet.
    #[prost(bytes = "bytes", tag = "2")]
    pub rows: Bytes,
    /// Present in the last response of a stream.
    #[prost(uint64, optional, tag = "3")]
    pub total_rows: Option<u64>,
    #[prost(message, required, tag = "4")]
    pub report: Report,
}

/// An [`MppError`].
#[derive(Clone, Message)]
pub(crate) struct Error {
    #[prost(string, tag = "1")]
    pub message: String,
    /// Zero stands for the responding store.
    #[prost(uint64, optional, tag = "2")]
    pub lost_store: Option<u64>,
    #[prost(uint32, optional, tag = "3")]
    pub code: Option<u32>,
    #[prost(bytes = "bytes", tag = "4")]
    pub sqlstate: Bytes,
}

#[derive(Clone, Message)]
pub(crate) struct Report {
    #[prost(message, repeated, tag = "1")]
    pub tasks: Vec<TaskReport>,
    #[prost(message, repeated, tag = "2")]
    pub operators: Vec<OperatorReport>,
    #[prost(message, repeated, tag = "3")]
    pub scan_steps: Vec<tipb::ExecutorExecutionSummary>,
    #[prost(message, repeated, tag = "4")]
    pub warnings: Vec<tipb::Error>,
    #[prost(message, repeated, tag = "5")]
    pub notes: Vec<tipb::Error>,
}

#[derive(Clone, Message)]
pub(crate) struct TaskReport {
    #[prost(uint32, tag = "1")]
    pub fragment: u32,
    #[prost(bool, tag = "2")]
    pub is_finished: bool,
    #[prost(uint64, tag = "3")]
    pub rows: u64,
    #[prost(uint64, tag = "4")]
    pub sent_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub elapsed_ns: u64,
    #[prost(uint64, tag = "6")]
    pub cpu_ns: u64,
    #[prost(uint64, tag = "7")]
    pub memory_bytes_max: u64,
    #[prost(uint64, tag = "8")]
    pub spilled_bytes: u64,
    #[prost(uint64, tag = "9")]
    pub keys_read: u64,
}

#[derive(Clone, Message)]
pub(crate) struct OperatorReport {
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(uint64, tag = "2")]
    pub rows: u64,
    #[prost(uint64, tag = "3")]
    pub loops: u64,
    #[prost(uint64, tag = "4")]
    pub time_ns: u64,
    #[prost(uint64, tag = "5")]
    pub memory_bytes_max: u64,
    #[prost(uint64, tag = "6")]
    pub disk_bytes_max: u64,
}
