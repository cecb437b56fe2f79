//! Items that only Tidewater's programs use. They are not part of the stable API.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use tidewater_disk::internal::encryption::Unlocked;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use crate::encryption::EncryptionOptions;
pub use crate::huge_pages::HugePageSuspension;
pub use crate::memory::{MemoryOptions, PD_MEMORY_MIN, SERVER_MEMORY_MIN, limit_in_file};
pub use crate::readiness::{Component, expect_components, report_ready};
pub use crate::remembered::RememberedOptions;
pub use crate::warm_up::defer_huge_pages;
use crate::{CommonOptions, LogSettings, Size, TelemetryOptions, memory, parse_settings};

/// Like [`run_with`](crate::run_with), under a memory limit from the command line, the file or the machine. The limit
/// is set before the settings are read, so that their defaults can depend on it.
pub fn run_server<T: DeserializeOwned + Serialize + Default, F: Future<Output = anyhow::Result<()>>>(
    common: &CommonOptions,
    telemetry: &TelemetryOptions,
    (options, memory_min): (MemoryOptions, Size),
    log: impl FnOnce(&mut T) -> &mut LogSettings,
    change: impl FnOnce(&mut T),
    work: impl FnOnce(T, Handle, CancellationToken) -> F,
) -> anyhow::Result<()> {
    let (limit, text) = common.config.as_deref().map(memory::read_file).transpose()?.unwrap_or_default();
    let options = options.or(limit);
    options.apply(memory_min)?;
    let settings = match &common.config {
        Some(path) => {
            parse_settings(&text).with_context(|| format!("invalid configuration in {}", path.display()))?
        }
        None => T::default(),
    };
    if common.print_config {
        print!("{}", options.to_toml());
    }
    crate::run_settings(settings, common, telemetry, log, change, work)
}

/// Waits for the process's second Ctrl-C or SIGTERM. A stop that it has begun by itself does not count as the first.
pub async fn second_stop_signal() {
    if !crate::IS_SIGNALED.load(Ordering::Acquire) {
        crate::stop_signal().await;
    }
    crate::stop_signal().await;
}

/// Parses the value of an option such as `10s`, `500ms` or `24h`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    humantime_serde::re::humantime::parse_duration(text).map_err(|error| error.to_string())
}
