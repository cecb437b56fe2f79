//! Pulls the streams of all tasks of a fragment and merges them in arrival order.
//!
//! Each stream has one pull or one undelivered batch at a time, which bounds the memory of the receiver.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{ChunkSource, ExecContext, ExecError, Handover, MemoryReservation, RuntimeFilter};
use tidewater_meter::inherit;
use tidewater_txn::TxnClient;
use tidewater_types::FieldType;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::error::MppError;
use crate::outbox::{Batch, Outbox, batch_bytes};
use crate::wire::{self, Command, StreamId};

/// Rows with their charge, or `None` for the verified end of one stream.
type Delivery = Result<Option<(Chunk, MemoryReservation)>, ExecError>;

pub(crate) struct Inbox {
    ctx: ExecContext,
    types: Arc<[FieldType]>,
    unstarted: Vec<(Upstream, mpsc::Sender<Delivery>)>,
    unfinished: usize,
    pulls: JoinSet<()>,
    deliveries: mpsc::Receiver<Delivery>,
    /// A batch, and how many of its rows have been returned.
    current: Option<(Chunk, MemoryReservation)>,
    offset: usize,
}

impl Inbox {
    pub(crate) fn new(ctx: &ExecContext, types: Vec<FieldType>, upstreams: Vec<Upstream>) -> Self {
        let (sender, deliveries) = mpsc::channel(1);
        Self {
            ctx: ctx.clone(),
            types: types.into(),
            unfinished: upstreams.len(),
            unstarted: upstreams.into_iter().map(|upstream| (upstream, sender.clone())).collect(),
            pulls: JoinSet::new(),
            deliveries,
            current: None,
            offset: 0,
        }
    }
}

#[async_trait]
impl ChunkSource for Inbox {
    fn start(&mut self, filters: &[(usize, RuntimeFilter)]) {
        let encode = |(column, filter): &(usize, RuntimeFilter)| {
            Some(wire::Filter { column: *column as u32, encoded: filter.current()?.encode() })
        };
        let filters: Vec<_> = filters.iter().filter_map(encode).collect();
        let credit_bytes = batch_bytes(&self.ctx, self.unfinished);
        for (upstream, deliveries) in self.unstarted.drain(..) {
            let (ctx, types, filters) = (self.ctx.clone(), Arc::clone(&self.types), filters.clone());
            self.pulls.spawn(inherit(async move {
                // The inner scope charges the work before the reader learns of its end.
                let end = inherit(upstream.pull_all(&ctx, &types, credit_bytes, filters, &deliveries)).await;
                let _ = deliveries.send(end.map(|()| None)).await;
            }));
        }
    }

    async fn receive(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        loop {
            if let Some((batch, _)) = &self.current
                && self.offset < batch.num_rows()
            {
                let chunk = batch
                    .slice(self.offset, self.ctx.max_chunk_rows.clamp(1, batch.num_rows() - self.offset));
                self.offset += chunk.num_rows();
                return Ok(Some(chunk));
            }
            (self.current, self.offset) = (None, 0);
            if self.unfinished == 0 {
                return Ok(None);
            }
            let delivery = self.deliveries.recv().await;
            self.current =
                delivery.ok_or(ExecError::InvalidPlan { reason: "an MPP stream ended early" })??;
            self.unfinished -= usize::from(self.current.is_none());
        }
    }
}

/// How a sending task is reached.
pub(crate) enum Link {
    SameStore(Arc<Outbox>),
    Remote(TxnClient),
}

/// One stream. Dropping it before its end tells the sender.
pub(crate) struct Upstream {
    link: Link,
    store_id: u64,
    query_id: u64,
    stream: StreamId,
    is_finished: bool,
}

impl Upstream {
    pub(crate) fn new(link: Link, store_id: u64, query_id: u64, stream: StreamId) -> Self {
        Self { link, store_id, query_id, stream, is_finished: false }
    }

    async fn pull_all(
        mut self,
        ctx: &ExecContext,
        types: &[FieldType],
        credit_bytes: u64,
        mut filters: Vec<wire::Filter>,
        deliveries: &mpsc::Sender<Delivery>,
    ) -> Result<(), ExecError> {
        let (mut sequence, mut rows) = (0, 0);
        while !self.is_finished {
            let filters = std::mem::take(&mut filters);
            let batch = self
                .pull(types, wire::Pull { stream: self.stream.clone(), sequence, credit_bytes, filters })
                .await?;
            let (total_rows, chunk) = (batch.total_rows, Chunk::concat(&{ batch.chunks }));
            (sequence, rows) = (sequence + 1, rows + chunk.num_rows() as u64);
            if let Some(sent) = total_rows.filter(|sent| *sent != rows) {
                return Err(
                    MppError::lost(self.store_id, format_args!("{rows} of {sent} rows arrived")).into()
                );
            }
            self.is_finished = total_rows.is_some();
            if !chunk.is_empty() {
                let mut memory = ctx.memory.reservation();
                memory.grow(chunk.memory_size())?;
                deliveries.send(Ok(Some((chunk, memory)))).await.map_err(|_| ExecError::Killed)?;
            }
        }
        Ok(())
    }

    async fn pull(&self, types: &[FieldType], pull: wire::Pull) -> Result<Batch, MppError> {
        let client = match &self.link {
            Link::SameStore(outbox) => return outbox.pull(pull).await,
            Link::Remote(client) => client,
        };
        let handover = Handover::default();
        let response =
            handover.scope(wire::call(client, self.store_id, self.query_id, Command::Pull(pull))).await?;
        let chunks = match handover.claim(&response.rows) {
            Some(chunks) => chunks,
            None if response.rows.is_empty() => Vec::new(),
            None => wire::rows::decode(response.rows, types)
                .map_err(|error| MppError::lost(self.store_id, error))?,
        };
        Ok(Batch { chunks, total_rows: response.total_rows })
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        // The SQL node, which reads the first fragment, ends the whole query instead.
        if self.is_finished || self.stream.fragment == 0 {
            return;
        }
        match (&self.link, Handle::try_current()) {
            (Link::SameStore(outbox), _) => outbox.close(self.stream.receiver),
            (Link::Remote(client), Ok(runtime)) => {
                let (client, store_id, query_id) = (client.clone(), self.store_id, self.query_id);
                let close = Command::Close(self.stream.clone());
                // If this is lost, the sender treats the receiver as stalled.
                runtime.spawn(async move { drop(wire::call(&client, store_id, query_id, close).await) });
            }
            (Link::Remote(_), Err(_)) => {}
        }
    }
}
