//! Sends spans to an OpenTelemetry collector, in the JSON encoding of OTLP/HTTP.
//!
//! Statements never wait for the collector. Spans that do not fit in the queue, or that it does not accept, are dropped
//! and counted.

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;
use std::time::Duration;

use hyper::{Request, Uri, header};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tidewater_meter::{SpanRecord, SpanSink};
use tokio::time::{sleep, timeout};

const QUEUE_SPANS_MAX: usize = 16 * 1024;
const BATCH_SPANS_MAX: usize = 512;
const INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const TRACES_PATH: &str = "/v1/traces";
const SPAN_KIND_INTERNAL: u8 = 1;

/// The URL of a collector's HTTP receiver, with or without `/v1/traces`.
#[derive(Debug, Clone)]
pub struct OtlpEndpoint(Uri);

impl FromStr for OtlpEndpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let url = format!("{}{TRACES_PATH}", text.trim_end_matches('/').trim_end_matches(TRACES_PATH));
        let url = url.parse().ok().filter(|_| url.starts_with("http://") && !url.contains(['@', '?', '#']));
        url.map(Self).ok_or("expected http://HOST:PORT; for TLS or credentials, use a local collector")
    }
}

/// A span sink that samples statements and exports their spans in batches.
pub struct OtlpExporter {
    endpoint: OtlpEndpoint,
    sample_ratio: f64,
    resource: Value,
    client: Client<HttpConnector, String>,
    queue: Mutex<Vec<SpanRecord>>,
    /// Whether the last request failed. Held while sending, so that a flush waits for spans in flight.
    is_failing: tokio::sync::Mutex<bool>,
}

impl OtlpExporter {
    /// Traces a fraction of all statements, from 0 to 1, under the given service name.
    pub fn new(endpoint: OtlpEndpoint, service: &str, sample_ratio: f64) -> Self {
        let instance = format!("{}/{}", host_name(), std::process::id());
        let attributes = [attribute("service.name", service), attribute("service.instance.id", &instance)];
        Self {
            endpoint,
            sample_ratio,
            resource: json!({ "attributes": attributes }),
            client: Client::builder(TokioExecutor::new()).build_http(),
            queue: Mutex::default(),
            is_failing: tokio::sync::Mutex::new(false),
        }
    }

    /// Flushes periodically until the future is dropped.
    pub async fn run(&self) {
        loop {
            sleep(INTERVAL).await;
            self.flush().await;
        }
    }

    /// Sends the queued spans.
    pub async fn flush(&self) {
        let mut is_failing = self.is_failing.lock().await;
        let spans = std::mem::take(&mut *self.queue.lock());
        for (index, batch) in spans.chunks(BATCH_SPANS_MAX).enumerate() {
            if let Err(error) = self.send(batch).await {
                if !std::mem::replace(&mut *is_failing, true) {
                    tracing::warn!(endpoint = %self.endpoint.0, %error, "cannot export traces; dropping spans");
                }
                return count("dropped", spans.len() - index * BATCH_SPANS_MAX);
            }
            *is_failing = false;
            count("exported", batch.len());
        }
    }

    async fn send(&self, spans: &[SpanRecord]) -> Result<(), Box<dyn Error + Send + Sync>> {
        let scope =
            json!({ "scope": { "name": "tidewater" }, "spans": spans.iter().map(encode).collect::<Value>() });
        let body = json!({ "resourceSpans": [{ "resource": self.resource, "scopeSpans": [scope] }] });
        let request = Request::post(&self.endpoint.0)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.to_string())?;
        match timeout(REQUEST_TIMEOUT, self.client.request(request)).await??.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("the collector responded with {status}").into()),
        }
    }
}

impl SpanSink for OtlpExporter {
    fn sample(&self) -> Option<u128> {
        let random = || RandomState::new().hash_one(());
        ((random() as f64) < self.sample_ratio * u64::MAX as f64)
            .then(|| u128::from(random()) << 64 | u128::from(random()))
    }

    fn export(&self, spans: Vec<SpanRecord>) {
        let mut queue = self.queue.lock();
        if queue.len() + spans.len() > QUEUE_SPANS_MAX {
            return count("dropped", spans.len());
        }
        queue.extend(spans);
    }
}

fn count(outcome: &'static str, spans: usize) {
    metrics::counter!("tidewater_otlp_spans_total", "outcome" => outcome).increment(spans as u64);
}

fn encode(span: &SpanRecord) -> Value {
    json!({
        "traceId": format!("{:032x}", span.trace_id),
        "spanId": format!("{:016x}", span.span_id),
        "parentSpanId": if span.parent_id == 0 { String::new() } else { format!("{:016x}", span.parent_id) },
        "name": span.name,
        "kind": SPAN_KIND_INTERNAL,
        "startTimeUnixNano": span.start_unix_ns.to_string(),
        "endTimeUnixNano": (u128::from(span.start_unix_ns) + span.duration.as_nanos()).to_string(),
        "attributes": span.attributes.iter().map(|(key, value)| attribute(key, value)).collect::<Value>(),
    })
}

fn host_name() -> String {
    let mut name = [0_u8; 256];
    // SAFETY: the call writes at most the given length. If it fails, the name stays empty.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) };
    std::ffi::CStr::from_bytes_until_nul(&name).unwrap_or_default().to_string_lossy().into_owned()
}

fn attribute(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_plain_http_urls() {
        for url in ["http://127.0.0.1:4318/", "http://127.0.0.1:4318/v1/traces"] {
            assert_eq!(url.parse::<OtlpEndpoint>().unwrap().0, "http://127.0.0.1:4318/v1/traces");
        }
        for url in ["", "http://", "127.0.0.1:4318", "https://127.0.0.1", "http://a:b@127.0.0.1"] {
            assert!(url.parse::<OtlpEndpoint>().is_err(), "{url}");
        }
    }

    #[test]
    fn sampling_follows_the_ratio_and_the_queue_is_bounded() {
        let exporter = OtlpExporter::new("http://127.0.0.1:0".parse().unwrap(), "test", 0.25);
        let sampled = (0..10_000).filter_map(|_| exporter.sample()).count();
        assert!((2000..3000).contains(&sampled), "{sampled}");
        (0..20).for_each(|_| exporter.export(vec![SpanRecord::default(); 1024]));
        assert_eq!(exporter.queue.lock().len(), QUEUE_SPANS_MAX);
    }
}
