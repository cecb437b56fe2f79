//! What a server process records about itself: metric history, recent log lines, and CPU and heap profiles.
//!
//! Sits directly above `types`. The programs start it; system views and the dashboard read it.
//!
//! # Invariants
//! * **Nothing runs unless a program starts it.** In an embedded or simulated database the history and log are empty.
//! * **All state is bounded**, and belongs to the process, like the `metrics` recorder and the allocator it observes.
//! * **A value that cannot be measured is `None`**, not zero.
//! * **The profiler's signal handler does not lock, allocate or unwind.**
//!
//! # Tour
//! [`METRICS`] describes every metric. [`start_sampling`] copies them into the [`History`]. [`recent_logs`] returns
//! what [`record_log`] was given. The feature `profile` adds `cpu_profile`, `heap_profile` and `profile_routes`.
//! The feature `export` adds `OtlpExporter` and `TelemetryService`.
//!
//! ```
//! tidewater_telemetry::record_log("WARN", "example", "disk almost full");
//! assert_eq!(tidewater_telemetry::recent_logs()[0].message, "disk almost full");
//! ```

mod catalog;
mod config;
mod history;
#[doc(hidden)]
pub mod internal;
mod logs;
#[cfg(feature = "export")]
mod otlp;
#[cfg(feature = "profile")]
mod profile;
mod sampler;
mod scrape;
#[cfg(feature = "export")]
mod service;

pub use catalog::{METRICS, Metric, MetricKind, SQL_LAYERS};
pub use config::{CONFIG_METHOD, Config, ConfigChange, ConfigError, ConfigItems, LiveConfig};
pub use history::{History, LOAD_METHOD, MetricPoint, Overview, history};
pub use logs::{LOG_METHOD, LogLine, recent_logs, record_log};
#[cfg(feature = "export")]
pub use otlp::{OtlpEndpoint, OtlpExporter};
#[cfg(feature = "profile")]
pub use profile::{Profile, ProfileError, SamplingAllocator, cpu_profile, heap_profile, profile_routes};
pub use sampler::{start_sampling, watch_disk};
#[cfg(feature = "export")]
pub use service::TelemetryService;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
