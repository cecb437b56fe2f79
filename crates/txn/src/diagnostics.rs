//! Collects lock waits, deadlocks, key traffic and spans from all stores.

use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_meter::SpanRecord;
use tidewater_proto::diagnosticspb::request::{All, Subject};
use tidewater_proto::diagnosticspb::{
    Deadlock, HeldLock, LockOwner, LockWait, Request, Response, TrafficSlice,
};
use tidewater_proto::internal::rangelockpb::{self, HeldRange, request::Command};
use tidewater_proto::{StoreRequest, StoreResponse, deadlock::WaitForEntry};

use crate::stores::ConnectError;
use crate::{TxnClient, TxnError};

/// A store that takes longer is left out.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The responses of all stores. Keys are as the stores see them, including any keyspace prefix.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StoreReport<T> {
    /// Each item with the ID of its store.
    pub items: Vec<(u64, T)>,
    /// One message for each store whose items are missing or incomplete.
    pub warnings: Vec<String>,
}

/// The items of one store, and whether it has more; `None` if it does not support the request.
type Listing<'c, T> = BoxFuture<'c, Result<Option<(Vec<T>, bool)>, ConnectError>>;

impl TxnClient {
    /// The current lock waits, one for each pair of waiter and holder.
    pub async fn lock_waits(&self) -> Result<StoreReport<LockWait>, TxnError> {
        self.report(Subject::LockWaits(All {}), |response| response.waits).await
    }

    /// Each store's last 1,024 lock waits of at least 10 ms.
    pub async fn lock_wait_history(&self) -> Result<StoreReport<LockWait>, TxnError> {
        self.report(Subject::LockWaitHistory(All {}), |response| response.waits).await
    }

    /// The row locks of open transactions, contended keys first. A store returns at most 100,000.
    pub async fn held_locks(&self, limit_per_store: u32) -> Result<StoreReport<HeldLock>, TxnError> {
        self.report(Subject::HeldLocksMax(limit_per_store), |response| response.locks).await
    }

    /// Each store's last 100 deadlocks, oldest first.
    pub async fn deadlocks(&self) -> Result<StoreReport<Deadlock>, TxnError> {
        let mut report = self.report(Subject::Deadlocks(All {}), |response| response.deadlocks).await?;
        report.items.sort_by_key(|(_, deadlock)| deadlock.unix_us);
        Ok(report)
    }

    /// Traffic by key range during the last `period`: in steps of 10 seconds for up to 10 minutes, one minute for up to
    /// an hour, and 30 minutes for up to a day.
    pub async fn key_traffic(&self, period: Duration) -> Result<StoreReport<TrafficSlice>, TxnError> {
        self.report(Subject::TrafficSeconds(period.as_secs()), |response| response.traffic).await
    }

    /// Takes the spans that reachable stores in other processes have retained for a trace.
    pub async fn store_spans(&self, trace_id: u128) -> Vec<SpanRecord> {
        let report = self.report(Subject::Spans(trace_id.into()), |response| response.spans).await;
        let spans = report.into_iter().flat_map(|report| report.items).map(|(_, span)| SpanRecord {
            trace_id,
            span_id: span.span_id,
            parent_id: span.parent_id,
            name: span.name.into(),
            start_unix_ns: span.start_unix_ns,
            duration: Duration::from_nanos(span.duration_ns),
            attributes: span.attributes.into_iter().map(|pair| (pair.key.into(), pair.value)).collect(),
        });
        spans.collect()
    }

    pub(crate) async fn range_conflicts(&self) -> Result<StoreReport<HeldLock>, TxnError> {
        self.report(Subject::LockWaitHistory(All {}), |response| response.locks).await
    }

    /// A store without range locks has none to report.
    pub(crate) async fn held_ranges(&self, limit: u32) -> Result<StoreReport<HeldRange>, TxnError> {
        let list = |store_id| -> Listing<'_, HeldRange> {
            Box::pin(async move {
                let command = Some(Command::List(rangelockpb::List { limit: limit.saturating_add(1) }));
                let store = self.cluster.stores.open(store_id).await?;
                let response =
                    store.range_lock(rangelockpb::Request { command, ..Default::default() }).await?;
                Ok(response.map(|mut response| {
                    let is_truncated = response.held.len() > limit as usize;
                    response.held.truncate(limit as usize);
                    (response.held, is_truncated)
                }))
            })
        };
        self.gather(&list).await
    }

    async fn report<T: Send>(
        &self,
        subject: Subject,
        items: fn(Response) -> Vec<T>,
    ) -> Result<StoreReport<T>, TxnError> {
        let list = |store_id| -> Listing<'_, T> {
            Box::pin(async move {
                let response = self.ask_store(store_id, subject).await?;
                Ok(response.map(|response| {
                    let is_truncated = response.is_truncated;
                    (items(response), is_truncated)
                }))
            })
        };
        self.gather(&list).await
    }

    async fn gather<'c, T>(
        &self,
        list: &(dyn Fn(u64) -> Listing<'c, T> + Sync),
    ) -> Result<StoreReport<T>, TxnError> {
        let stores = self.cluster.all_stores().await?;
        let ask = |id| tokio::time::timeout(STORE_TIMEOUT, list(id));
        let responses = futures::future::join_all(stores.clone().into_iter().map(ask)).await;
        let mut report = StoreReport { items: Vec::new(), warnings: Vec::new() };
        for (id, response) in stores.into_iter().zip(responses) {
            let problem = match response {
                Ok(Ok(Some((items, is_truncated)))) => {
                    report.items.extend(items.into_iter().map(|item| (id, item)));
                    is_truncated.then(|| "has more entries than are shown".to_owned())
                }
                Ok(Ok(None)) => Some("does not support this request (TiKV or an older release)".to_owned()),
                Ok(Err(error)) => {
                    self.cluster.stores.forget(id);
                    Some(format!("is unavailable: {error}"))
                }
                Err(_) => Some(format!("did not respond within {STORE_TIMEOUT:?}")),
            };
            report.warnings.extend(problem.map(|problem| format!("Store {id} {problem}")));
        }
        Ok(report)
    }

    /// Returns `None` if the store does not support the subject.
    async fn ask_store(&self, store_id: u64, subject: Subject) -> Result<Option<Response>, ConnectError> {
        let store = self.cluster.stores.open(store_id).await?;
        let request = Request { subject: Some(subject) }.to_store_request();
        let response = match self.cluster.is_tikv() {
            true => None,
            false => Response::from_store_response(store.call(request).await?),
        };
        if response.is_none()
            && matches!(subject, Subject::LockWaits(_))
            && let StoreResponse::GetLockWaitInfo(info) =
                store.call(StoreRequest::GetLockWaitInfo(Default::default())).await?
        {
            let waits = info.entries.into_iter().map(untagged_wait).collect();
            return Ok(Some(Response { waits, ..Default::default() }));
        }
        Ok(response)
    }
}

/// The public protocol names only the transactions and the key.
fn untagged_wait(entry: WaitForEntry) -> LockWait {
    let owner = |start_ts| Some(LockOwner { start_ts, ..Default::default() });
    LockWait {
        key: entry.key,
        waiter: owner(entry.txn),
        holder: owner(entry.wait_for_txn),
        duration_us: entry.wait_time.saturating_mul(1_000),
        ..Default::default()
    }
}
