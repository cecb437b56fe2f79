//! One fragment on one store.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use tidewater_chunk::Chunk;
use tidewater_executor::{
    BoxedOperator, ExchangeSender, ExecContext, ExecError, Handover, RuntimeFilter, TimeSliced,
};
use tidewater_meter::{Meter, RequestTag, nanos};
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};
use tokio::time::Instant;

use super::admission::STORE_TRACKER;
use crate::error::MppError;
use crate::outbox::Outbox;
use crate::wire;

const STORE_MEMORY_EXCEEDED: ErrorDefinition = ErrorDefinition::new(
    8175,
    b"HY000",
    "Your query has been cancelled because the MPP tasks of a store exceeded its --mpp-memory limit of %s bytes",
);

pub(super) struct Task {
    pub(super) outbox: Arc<Outbox>,
    ctx: ExecContext,
    meter: Meter,
    /// The label of its exchange in metrics.
    exchange_type: &'static str,
    sent_bytes: AtomicU64,
    started: OnceLock<Instant>,
    ended: OnceLock<Instant>,
}

impl Task {
    pub(super) fn new(
        ctx: &ExecContext,
        outbox: Arc<Outbox>,
        sender: &wire::plan::ExchangeSender,
        tag: RequestTag,
    ) -> Arc<Self> {
        let meter = Meter::default();
        meter.set_tag(tag);
        if let Some(governor) = tidewater_meter::current_governor() {
            meter.govern(governor.fork());
        }
        let exchange_type = match sender.hash_keys {
            Some(_) => "hash",
            None if sender.is_gathered => "pass_through",
            None => "broadcast",
        };
        let (sent_bytes, started, ended) = Default::default();
        Arc::new(Self { outbox, ctx: ctx.clone(), meter, exchange_type, sent_bytes, started, ended })
    }

    /// Runs the fragment once its rows are wanted, and ends its streams whatever happens.
    pub(super) async fn run(
        self: Arc<Self>,
        build: impl FnOnce() -> Result<BoxedOperator, ExecError>,
        sender: ExchangeSender,
        workers: usize,
    ) {
        let work = Box::pin(async {
            let mut root = build()?;
            let Some(filters) = self.outbox.first_demand().await else { return Ok(()) };
            metrics::counter!("tidewater_mpp_tasks_total").increment(1);
            self.started.get_or_init(Instant::now);
            for (column, filter) in filters {
                root.push_filter(column, &RuntimeFilter::new(filter));
            }
            root.open().await?;
            sender.run(root, workers).await
        });
        let outcome = match self.meter.run(TimeSliced::new(AssertUnwindSafe(work).catch_unwind())).await {
            Ok(Err(ExecError::QuotaExceeded { tracker, quota, .. })) if tracker == STORE_TRACKER => {
                Err(MppError::Sql(STORE_MEMORY_EXCEEDED.with(&[&quota])))
            }
            Ok(result) => result.map_err(MppError::from),
            Err(_) => Err(MppError::Sql(SqlError::new(
                ErrorCode::UnknownError,
                "An MPP task failed; see the log of its store",
            ))),
        };
        self.ended.get_or_init(Instant::now);
        self.outbox.finish(outcome);
    }

    /// Responds to a pull from outside the store.
    pub(super) async fn serve(&self, pull: wire::Pull) -> Result<wire::Response, MppError> {
        let respond = async {
            let batch = self.outbox.pull(pull).await?;
            Ok(wire::Response {
                rows: self.encode(batch.chunks),
                total_rows: batch.total_rows,
                ..Default::default()
            })
        };
        self.meter.run(respond).await
    }

    fn encode(&self, chunks: Vec<Chunk>) -> Bytes {
        if chunks.is_empty() {
            return Bytes::new();
        }
        if let Some(handover) = Handover::current() {
            return Bytes::copy_from_slice(&handover.deposit(chunks));
        }
        let encoded = wire::rows::encode(&chunks, self.outbox.types());
        self.sent_bytes.fetch_add(encoded.len() as u64, Ordering::Relaxed);
        metrics::counter!("tidewater_mpp_exchange_bytes_total", "type" => self.exchange_type)
            .increment(encoded.len() as u64);
        encoded.into()
    }

    pub(super) fn report(&self, fragment: u32) -> wire::TaskReport {
        let (usage, ended) = (self.meter.usage(), self.ended.get().copied().unwrap_or_else(Instant::now));
        wire::TaskReport {
            fragment,
            is_finished: self.outbox.is_delivered(),
            rows: self.outbox.rows(),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            elapsed_ns: self.started.get().map_or(0, |started| nanos(ended - *started)),
            cpu_ns: usage.sql_cpu_ns + usage.store_cpu_ns,
            memory_bytes_max: self.ctx.memory.consumed_max(),
            spilled_bytes: usage.spill_bytes,
            keys_read: usage.keys_read,
        }
    }
}
