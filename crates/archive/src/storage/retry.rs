//! Repeats the requests that fail for a temporary reason.
//!
//! This replaces the retries of `object_store`, which give up on S3's `RequestTimeout` and conflicts, repeat a 501, and
//! wait as long for a mistyped endpoint as for a throttled one. All requests that we send can be repeated safely.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::header::RETRY_AFTER;
use hyper::{Method, Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tokio::time::{Instant, sleep};

use super::Patience;
use super::http::Transport;
use crate::seal::random;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// An endpoint that has never responded is probably mistyped.
const FIRST_CONTACT: Duration = Duration::from_secs(3);
const ERROR_BYTES_MAX: usize = 64 << 10;
const TEMPORARY_CODES: [&str; 8] = [
    "ConditionalRequestConflict",
    "IncompleteBody",
    "InternalError",
    "OperationAborted",
    "RequestLimitExceeded",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
];

#[derive(Clone)]
pub(super) struct Retrying {
    transport: Arc<Transport>,
    patience: Patience,
    has_responded: Arc<AtomicBool>,
    /// Error responses can quote them.
    secrets: Vec<String>,
}

impl Retrying {
    pub(super) fn new(transport: Transport, patience: Patience, secrets: Vec<String>) -> Self {
        Self { transport: Arc::new(transport), patience, has_responded: Arc::default(), secrets }
    }

    fn limit(&self) -> Duration {
        match self.patience {
            _ if !self.has_responded.load(Ordering::Relaxed) => FIRST_CONTACT,
            // A signature is valid for 15 minutes.
            Patience::Long => Duration::from_secs(600),
            Patience::Short => Duration::from_secs(10),
        }
    }

    /// Reduces an error document to its code and message, without credentials.
    fn summarize(&self, document: &str) -> String {
        let message = element(document, "Message").unwrap_or(document).to_owned();
        let message = self.secrets.iter().fold(message, |message, secret| message.replace(secret, "***"));
        match element(document, "Code") {
            Some(code) => format!("{code:.64}: {message:.300}"),
            None => format!("{message:.300}"),
        }
    }
}

#[async_trait]
impl HttpService for Retrying {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (started, mut ceiling) = (Instant::now(), PAUSE_MIN);
        loop {
            // Random pauses keep concurrent requests from returning together.
            let mut pause = ceiling.mul_f64(0.5 + f64::from(random::<1>()[0]) / 512.0);
            match self.transport.send(&request).await {
                Ok(response) => {
                    self.has_responded.store(true, Ordering::Relaxed);
                    let Some(document) = error_document(request.method(), &response) else {
                        return Ok(response.map(Into::into));
                    };
                    if !is_temporary(response.status(), &document) || started.elapsed() >= self.limit() {
                        let mut response = response.map(|_| self.summarize(&document).into());
                        if response.status().is_success() {
                            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                        }
                        return Ok(response);
                    }
                    pause = pause.max(requested_pause(&response).unwrap_or_default());
                }
                Err(error) if is_permanent(&error) || started.elapsed() >= self.limit() => {
                    return Err(HttpError::new(HttpErrorKind::Unknown, error));
                }
                Err(_) => {}
            }
            sleep(pause.min(self.limit().saturating_sub(started.elapsed()))).await;
            ceiling = PAUSE_MAX.min(2 * ceiling);
        }
    }
}

impl HttpConnector for Retrying {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Retrying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retrying").finish_non_exhaustive()
    }
}

/// Returns the body of a failed request. The completion of a multipart upload can fail with the status 200.
fn error_document(method: &Method, response: &Response<Bytes>) -> Option<String> {
    let text = || String::from_utf8_lossy(&response.body()[..response.body().len().min(ERROR_BYTES_MAX)]);
    let has_failed =
        !response.status().is_success() || (method == Method::POST && text().contains("<Error>"));
    has_failed.then(|| text().into_owned())
}

fn is_temporary(status: StatusCode, document: &str) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..=524)
        || element(document, "Code").is_some_and(|code| TEMPORARY_CODES.contains(&code))
}

/// A certificate that is not trusted, or a response that is too large.
fn is_permanent(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

fn requested_pause(response: &Response<Bytes>) -> Option<Duration> {
    response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok().map(Duration::from_secs)
}

fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    document.split_once(&format!("<{name}>"))?.1.split('<').next()
}
