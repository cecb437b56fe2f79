//! Status and metrics over HTTP: `/status` (JSON), `/metrics` (Prometheus text), `/health` and `/live`.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Json;
use axum::routing::get;
use futures::future::{BoxFuture, FutureExt};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::{RpcServer, Security, ServeError};

/// Upper bounds of the buckets of durations, from the time of a cached point read to that of a schema change.
const SECONDS: [f64; 22] = [
    2e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3, 1e-2, 2.5e-2, 5e-2, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0,
    10.0, 30.0, 120.0, 600.0, 3600.0,
];
/// Upper bounds of the buckets of group sizes.
const BATCHES: [f64; 9] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 256.0, 1024.0];
/// How often recorded samples are put into their buckets. Until then each takes memory.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A health check that takes longer has failed.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// Collects what the crates count with the `metrics` macros. Once per process; further calls give the same.
///
/// Samples of histograms pile up until somebody calls the handle's `run_upkeep`, as [`StatusPages::upkeep`] does.
pub fn install_metrics() -> Option<PrometheusHandle> {
    static INSTALLED: OnceLock<Option<PrometheusHandle>> = OnceLock::new();
    let install = || {
        PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
            .and_then(|builder| {
                builder.set_buckets_for_metric(Matcher::Suffix("_batches".to_owned()), &BATCHES)
            })
            .and_then(PrometheusBuilder::install_recorder)
            .ok()
    };
    INSTALLED.get_or_init(install).clone()
}

/// What `/status` answers.
type Report = Arc<dyn Fn() -> serde_json::Value + Send + Sync>;
type HealthCheck = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// The pages for operators, for a port of their own ([`StatusServer`]) or beside others.
#[derive(Clone)]
pub struct StatusPages {
    report: Report,
    health_checks: Vec<HealthCheck>,
    metrics: Option<PrometheusHandle>,
}

impl StatusPages {
    /// `report` makes the answer to `/status`, each time it is asked for.
    pub fn new(
        report: impl Fn() -> serde_json::Value + Send + Sync + 'static,
        metrics: Option<PrometheusHandle>,
    ) -> Self {
        Self { report: Arc::new(report), health_checks: Vec::new(), metrics }
    }

    /// Adds a check of `subject` to `/health`, which responds with status 503 and the reason if a check fails or does
    /// not finish within three seconds.
    pub fn with_health_check<S, F>(mut self, subject: S, check: fn(S) -> F) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.health_checks.push(Arc::new(move || check(subject.clone()).boxed()));
        self
    }

    /// `/status`, `/metrics`, `/health`, and `/live`, which succeeds whenever the process responds.
    pub fn router(&self) -> Router {
        Router::new()
            .route("/status", get(status))
            .route("/metrics", get(metrics_text))
            .route("/health", get(health))
            .route("/live", get(|| async { "ok\n" }))
            .with_state(self.clone())
    }

    /// Keeps the histograms small, for ever.
    pub async fn upkeep(&self) -> Infallible {
        let mut turns = tokio::time::interval(UPKEEP_INTERVAL);
        loop {
            turns.tick().await;
            if let Some(metrics) = &self.metrics {
                metrics.run_upkeep();
            }
        }
    }
}

async fn status(State(pages): State<StatusPages>) -> Json<serde_json::Value> {
    Json((pages.report)())
}

async fn health(State(pages): State<StatusPages>) -> (StatusCode, String) {
    for check in &pages.health_checks {
        let timed_out =
            |_| Err(format!("no response from storage or the placement driver in {HEALTH_TIMEOUT:?}"));
        if let Err(reason) = tokio::time::timeout(HEALTH_TIMEOUT, check()).await.unwrap_or_else(timed_out) {
            return (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"));
        }
    }
    (StatusCode::OK, "ok\n".to_owned())
}

async fn metrics_text(State(pages): State<StatusPages>) -> String {
    pages.metrics.map(|handle| handle.render()).unwrap_or_default()
}

/// The HTTP server for operators.
pub struct StatusServer {
    server: RpcServer,
    pages: StatusPages,
    beside: Router,
}

impl StatusServer {
    /// Takes the address. With TLS, who asks has to show a certificate, as everywhere else.
    pub async fn bind(address: &str, security: Security, pages: StatusPages) -> Result<Self, ServeError> {
        Ok(Self { server: RpcServer::bind(address, security).await?, pages, beside: Router::new() })
    }

    /// Takes the address, but refuses connections until [`Self::run`] is called.
    #[doc(hidden)]
    pub async fn reserve(address: &str, security: Security, pages: StatusPages) -> Result<Self, ServeError> {
        Ok(Self { server: RpcServer::reserve(address, security).await?, pages, beside: Router::new() })
    }

    /// Like [`Self::reserve`], for a port that was reserved earlier.
    #[doc(hidden)]
    pub fn on(port: crate::port::ReservedPort, security: Security, pages: StatusPages) -> Self {
        Self { server: RpcServer::on(port, security), pages, beside: Router::new() }
    }

    /// The address it listens on.
    pub fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.server.local_addr()
    }

    /// Serves HTTPS beside plain HTTP on the same port. A server that requires mutual TLS keeps requiring it.
    pub fn with_https(mut self, certificate: crate::HttpsCertificate) -> Self {
        self.server.https = Some(certificate);
        self
    }

    /// Serves these pages, too.
    pub fn beside(self, pages: Router) -> Self {
        Self { beside: self.beside.merge(pages), ..self }
    }

    /// Serves until `stop` is cancelled. Clients can connect as soon as this is called.
    pub fn run(self, stop: CancellationToken) -> impl Future<Output = ()> + Send {
        let mut routes = Routes::default();
        let router = routes.axum_router_mut();
        *router = std::mem::take(router).merge(self.pages.router()).merge(self.beside);
        let (serving, pages) = (self.server.run(routes, stop), self.pages);
        async move {
            let served = tokio::select! {
                served = serving => served,
                never = pages.upkeep() => match never {},
            };
            if let Err(error) = served {
                tracing::warn!(%error, "the status server stopped");
            }
        }
    }
}
