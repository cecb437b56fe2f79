//! Trace spans in OpenTelemetry's model.
//!
//! Times are offsets from the start of the trace. Another process continues from the sender's time, so clock skew never
//! moves a span out of its parent; it appears early by the network delay instead.

use std::borrow::Cow;
use std::fmt::Display;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use crate::scope::{Scope, with_scope};
use crate::{Metered, nanos};

/// Later spans of a trace are not started, so every recorded span has its parent.
const SPANS_MAX: u64 = 10_000;

static SINK: OnceLock<Arc<dyn SpanSink>> = OnceLock::new();

/// A timed operation, which ends when the value is dropped. It does nothing unless the statement is traced.
#[derive(Default)]
#[must_use = "a span ends when it is dropped"]
pub struct Span(Option<Box<OpenSpan>>);

struct OpenSpan {
    /// The scope of its children.
    scope: Scope,
    started: Instant,
    record: SpanRecord,
}

impl Span {
    /// Starts a child of the current span.
    #[inline]
    pub fn start(name: &'static str) -> Self {
        with_scope(|scope| if scope.meter.is_traced() { Self::open(scope, name) } else { Self(None) })
            .unwrap_or_default()
    }

    #[cold]
    pub(crate) fn open(scope: &Scope, name: &'static str) -> Self {
        let started = Instant::now();
        let record =
            scope.with_state(|state| state.collector.as_mut()?.open(name, scope.parent_span, started));
        Self(record.flatten().map(|record| {
            let mut scope = scope.clone();
            scope.parent_span = record.span_id;
            Box::new(OpenSpan { scope, started, record })
        }))
    }

    /// Adds an attribute. The value is formatted only if the statement is traced.
    #[inline]
    pub fn set(&mut self, key: &'static str, value: impl Display) {
        if let Some(span) = &mut self.0 {
            span.record.attributes.push((key.into(), value.to_string()));
        }
    }

    /// Makes this span the parent of those that `future` starts.
    pub fn around<F>(&self, future: F) -> Metered<F> {
        Metered::new(future, self.0.as_ref().map(|span| span.scope.clone()))
    }
}

impl Drop for Span {
    #[inline]
    fn drop(&mut self) {
        if let Some(span) = self.0.take() {
            span.finish();
        }
    }
}

impl OpenSpan {
    #[cold]
    fn finish(self) {
        let mut state = self.scope.meter.state();
        if let Some(collector) = &mut state.collector
            && collector.trace.trace_id == self.record.trace_id
        {
            collector.spans.push(SpanRecord { duration: self.started.elapsed(), ..self.record });
        }
    }
}

/// Runs a future in a new span. This stores the future twice, so use [`Span::around`] for large ones.
pub async fn in_span<F: Future>(name: &'static str, future: F) -> F::Output {
    let span = Span::start(name);
    span.around(future).await
}

/// A finished span.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SpanRecord {
    /// The trace that it belongs to.
    pub trace_id: u128,
    /// Never zero.
    pub span_id: u64,
    /// Zero if it has no parent.
    pub parent_id: u64,
    /// The layer and operation, such as `store.prewrite`.
    pub name: Cow<'static, str>,
    /// The start time.
    pub start_unix_ns: u64,
    /// The elapsed time.
    pub duration: Duration,
    /// Keys and values.
    pub attributes: Vec<(Cow<'static, str>, String)>,
}

/// The point at which a trace starts or continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trace {
    /// Unique in the cluster.
    pub trace_id: u128,
    /// Zero for a new trace.
    pub parent_span_id: u64,
    /// The current time.
    pub now_unix_ns: u64,
    /// The recipient of the spans.
    pub destination: Destination,
}

impl Trace {
    /// Creates a trace context from its fields.
    pub fn new(trace_id: u128, parent_span_id: u64, now_unix_ns: u64, destination: Destination) -> Self {
        Self { trace_id, parent_span_id, now_unix_ns, destination }
    }
}

/// The recipient of a trace's spans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination {
    /// The caller of [`Meter::finish_trace`](crate::Meter::finish_trace).
    Caller,
    /// The [`SpanSink`] of each process.
    Sink,
}

/// The context in which another process continues the current span. Each request needs a span of its own, because span
/// IDs are derived from it.
pub fn current_trace() -> Option<Trace> {
    with_scope(|scope| {
        scope.meter.is_traced().then_some(())?;
        scope.with_state(|state| state.collector.as_ref()?.context(scope.parent_span, Instant::now()))?
    })?
}

/// Exports the spans of a process.
pub trait SpanSink: Send + Sync {
    /// Returns a new trace ID if the next statement is to be traced.
    fn sample(&self) -> Option<u128>;
    /// Accepts finished spans. Must not block.
    fn export(&self, spans: Vec<SpanRecord>);
}

/// Sets the sink of this process. Returns false if it already has one.
pub fn install_sink(sink: Arc<dyn SpanSink>) -> bool {
    SINK.set(sink).is_ok()
}

/// Returns a new trace ID if there is a sink and it samples the next statement.
#[inline]
pub fn sample_trace() -> Option<u128> {
    SINK.get()?.sample()
}

#[derive(Debug)]
pub(crate) struct Collector {
    trace: Trace,
    started: Instant,
    opened: u64,
    spans: Vec<SpanRecord>,
}

impl Collector {
    pub(crate) fn new(trace: Trace) -> Self {
        Self { trace, started: Instant::now(), opened: 0, spans: Vec::new() }
    }

    fn context(&self, parent: u64, now: Instant) -> Option<Trace> {
        (self.opened < SPANS_MAX).then(|| Trace {
            parent_span_id: if parent == 0 { self.trace.parent_span_id } else { parent },
            now_unix_ns: self.trace.now_unix_ns.saturating_add(nanos(now - self.started)),
            ..self.trace
        })
    }

    fn open(&mut self, name: &'static str, parent: u64, now: Instant) -> Option<SpanRecord> {
        let Trace { trace_id, parent_span_id: parent_id, now_unix_ns, .. } = self.context(parent, now)?;
        let span_id =
            BuildHasherDefault::<DefaultHasher>::new().hash_one((trace_id, parent_id, self.opened)).max(1);
        if self.opened == 0 {
            self.trace.parent_span_id = span_id;
        }
        self.opened += 1;
        let name = name.into();
        Some(SpanRecord {
            trace_id,
            span_id,
            parent_id,
            name,
            start_unix_ns: now_unix_ns,
            ..Default::default()
        })
    }

    pub(crate) fn finish(self) -> Vec<SpanRecord> {
        if self.trace.destination == Destination::Caller {
            return self.spans;
        }
        if let Some(sink) = SINK.get() {
            sink.export(self.spans);
        }
        Vec::new()
    }
}
