//! Extends a statement's meter across the network.
//!
//! The client tags each request. The server runs a tagged request under a meter of its own and reports the cost in the
//! response. Spans go to the server's sink, or are retained until the client fetches them.
//! The tag also carries the rank of the resource group, by which the server schedules its CPU time.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use tidewater_meter::{
    Destination, Meter, RequestTag, SpanRecord, Trace, WorkClass, current_governor, current_tag,
    current_trace, nanos,
};
use tidewater_proto::diagnosticspb::{self, Tag, TraceContext, request::Subject, span::Attribute};
use tidewater_proto::kvrpcpb::CommandPri;
use tidewater_proto::{RequestCost, StoreRequest, StoreResponse, StoreService, TransportError, context_of};
use tidewater_resource::{Lane, Priority, Scheduler};

/// Beyond this, the oldest unfetched spans are dropped.
const RETAINED_SPANS_MAX: usize = 10_000;

/// Adds the current statement's tag to a request that has none. Returns the ID of the store if it did.
pub(crate) fn tag_request(request: &mut StoreRequest) -> Option<u64> {
    let context = match request {
        StoreRequest::Get(request) => &mut request.context,
        StoreRequest::BatchGet(request) => &mut request.context,
        StoreRequest::Scan(request) => &mut request.context,
        StoreRequest::Coprocessor(request) => &mut request.context,
        StoreRequest::PessimisticLock(request) => &mut request.context,
        StoreRequest::Prewrite(request) => &mut request.context,
        StoreRequest::Commit(request) => &mut request.context,
        _ => return None,
    };
    let context = context.as_mut().filter(|context| context.resource_group_tag.is_empty());
    let (context, tag) = (context?, current_tag()?);
    let trace = current_trace().map(|trace| TraceContext {
        id: Some(trace.trace_id.into()),
        parent_span_id: trace.parent_span_id,
        now_unix_ns: trace.now_unix_ns,
        retain: trace.destination == Destination::Caller,
    });
    let class = current_governor().map(|governor| governor.class());
    // TiKV ignores the tag, but has three priorities of its own.
    match class.map(|class| Priority::of_rank(class.rank)) {
        Some(Priority::Low) => context.set_priority(CommandPri::Low),
        Some(Priority::High) => context.set_priority(CommandPri::High),
        _ => {}
    }
    let tag = Tag {
        fingerprint: Some(tag.fingerprint),
        connection_id: tag.connection_id,
        trace,
        rank: class.map(|class| class.rank.into()),
        is_limited: class.is_some_and(|class| class.is_limited),
    };
    context.resource_group_tag = tag.encode_to_vec().into();
    Some(context.peer?.store_id)
}

/// Charges the cost that a response reports to the current statement.
pub(crate) fn charge_response(store_id: Option<u64>, response: &mut StoreResponse) {
    let Some(cost) = RequestCost::detach(response) else { return };
    match store_id {
        Some(store_id) => tidewater_meter::record_store_cpu(store_id, cost.cpu_ns),
        None => tidewater_meter::record(|usage| usage.store_cpu_ns += cost.cpu_ns),
    }
    if cost.lock_wait_ns > 0 {
        tidewater_meter::record(|usage| usage.lock_wait_ns += cost.lock_wait_ns);
    }
}

/// The server side.
pub(crate) struct MeteredStore {
    store: Arc<dyn StoreService>,
    scheduler: Arc<Scheduler>,
    retained: Mutex<VecDeque<SpanRecord>>,
}

impl MeteredStore {
    pub(crate) fn new(store: Arc<dyn StoreService>) -> Self {
        Self { store, scheduler: Arc::default(), retained: Mutex::default() }
    }

    fn retain(&self, spans: Vec<SpanRecord>) {
        if spans.is_empty() {
            return;
        }
        let mut retained = self.retained.lock();
        retained.extend(spans);
        let excess = retained.len().saturating_sub(RETAINED_SPANS_MAX);
        retained.drain(..excess);
    }

    fn take_spans(&self, trace_id: u128) -> StoreResponse {
        let mut retained = self.retained.lock();
        let spans = retained.iter().filter(|span| span.trace_id == trace_id).map(wire_span).collect();
        retained.retain(|span| span.trace_id != trace_id);
        diagnosticspb::Response { spans, ..Default::default() }.to_store_response()
    }
}

impl StoreService for MeteredStore {
    // Written out so that untagged requests are not boxed twice.
    fn call<'s, 'f>(&'s self, request: StoreRequest) -> BoxFuture<'f, Result<StoreResponse, TransportError>>
    where
        's: 'f,
        Self: 'f,
    {
        if let StoreRequest::Coprocessor(request) = &request
            && request.tp == diagnosticspb::Request::TYPE
            && let Ok(request) = diagnosticspb::Request::decode(&request.data[..])
            && let Some(Subject::Spans(id)) = request.subject
        {
            return Box::pin(std::future::ready(Ok(self.take_spans(id.into()))));
        }
        let Some(meter) = meter_for(&self.scheduler, &request) else { return self.store.call(request) };
        let call = self.store.call(request);
        Box::pin(async move {
            let mut response = meter.run(call).await?;
            let usage = meter.usage();
            let cpu_ns = usage.sql_cpu_ns + usage.store_cpu_ns;
            RequestCost { cpu_ns, lock_wait_ns: usage.lock_wait_ns }.attach(&mut response);
            self.retain(meter.finish_trace());
            Ok(response)
        })
    }
}

fn meter_for(scheduler: &Arc<Scheduler>, request: &StoreRequest) -> Option<Meter> {
    let Tag { fingerprint, connection_id, trace, rank, is_limited } =
        Tag::decode(&context_of(request)?.resource_group_tag[..]).ok()?;
    let tag = RequestTag::new(fingerprint?, connection_id);
    let meter = Meter::default();
    meter.set_tag(tag);
    if let Some(rank) = rank {
        let mut class = WorkClass::new(u8::try_from(rank).unwrap_or(u8::MAX));
        class.is_limited = is_limited;
        meter.govern(Arc::new(Lane::new(Arc::clone(scheduler), class)));
    }
    if let Some(TraceContext { id: Some(id), parent_span_id, now_unix_ns, retain }) = trace {
        let destination = if retain { Destination::Caller } else { Destination::Sink };
        meter.start_trace(Trace::new(id.into(), parent_span_id, now_unix_ns, destination));
    }
    Some(meter)
}

fn wire_span(span: &SpanRecord) -> diagnosticspb::Span {
    let attributes = span.attributes.iter();
    diagnosticspb::Span {
        span_id: span.span_id,
        parent_id: span.parent_id,
        name: span.name.to_string(),
        start_unix_ns: span.start_unix_ns,
        duration_ns: nanos(span.duration),
        attributes: attributes
            .map(|(key, value)| Attribute { key: key.to_string(), value: value.clone() })
            .collect(),
    }
}
