//! The options for log format and trace export that all servers share.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tidewater_telemetry::{OtlpEndpoint, OtlpExporter};

use crate::logs::LogFormat;

/// How long the last spans may delay the exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// How a process writes its log and where it sends traces.
#[derive(Debug, Clone, Default, Args)]
pub struct TelemetryOptions {
    /// Format of the log on standard error.
    #[arg(long, value_name = "FORMAT", default_value = "text", env = "TIDEWATER_LOG_FORMAT")]
    pub(crate) log_format: LogFormat,
    /// Send traces to the HTTP receiver of this OpenTelemetry collector, such as `http://127.0.0.1:4318`.
    #[arg(long, value_name = "URL", env = "TIDEWATER_OTLP_ENDPOINT")]
    otlp_endpoint: Option<OtlpEndpoint>,
    /// Fraction of statements that a SQL node traces. Stores follow its choice.
    #[arg(long, value_name = "RATIO", default_value = "0.01", value_parser = parse_ratio)]
    #[arg(requires = "otlp_endpoint", env = "TIDEWATER_OTLP_SAMPLE_RATIO")]
    otlp_sample_ratio: f64,
}

impl TelemetryOptions {
    /// Exports spans while the work runs, if a collector is configured.
    pub(crate) async fn export_during<T>(&self, work: impl Future<Output = T>) -> T {
        let Some(endpoint) = self.otlp_endpoint.clone() else { return work.await };
        let service = std::env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| "tidewater".to_owned());
        let exporter = Arc::new(OtlpExporter::new(endpoint, &service, self.otlp_sample_ratio));
        tidewater_meter::install_sink(exporter.clone());
        let periodic = exporter.clone();
        tokio::spawn(async move { periodic.run().await });
        let outcome = work.await;
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, exporter.flush()).await;
        outcome
    }
}

fn parse_ratio(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or("expected a number from 0 to 1")
}
