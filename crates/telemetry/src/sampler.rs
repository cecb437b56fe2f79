//! The thread that measures the process and feeds the history.
//!
//! It is not a task, so that it keeps its schedule when the runtimes are overloaded.

use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};
use std::time::Duration;

use metrics::{counter, gauge};
use rustix::process::{Resource, getrlimit};
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::time::Instant;

use crate::internal::MEMORY;
use crate::scrape::Scrape;
use crate::{METRICS, history};

const INTERVAL: Duration = Duration::from_secs(5);
/// Short, so that a server that has just started has something to show.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

static DATA_DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// Describes the metrics to the installed recorder and samples `render`, its Prometheus text, until the process exits.
///
/// Unlabeled counters of the given [layers](crate::Metric::layer) start at zero, so that an alert sees their first
/// increase. Later calls only add layers.
pub fn start_sampling(layers: &[&str], render: impl Fn() -> String + Send + 'static) {
    static STARTED: Once = Once::new();
    METRICS.iter().filter(|metric| layers.contains(&metric.layer())).for_each(|metric| metric.register());
    STARTED.call_once(|| {
        METRICS.iter().for_each(|metric| metric.describe());
        gauge!("tidewater_process_start_time_seconds").set(SystemClock.now_micros() as f64 / 1e6);
        let sample = move || {
            let started = Instant::now();
            for pause in std::iter::once(FIRST_INTERVAL).chain(std::iter::repeat(INTERVAL)) {
                measure_process();
                history().record(Scrape::parse(
                    SystemClock.now_micros(),
                    started.elapsed().as_secs_f64(),
                    &render(),
                ));
                std::thread::park_timeout(pause);
            }
        };
        if let Err(error) = std::thread::Builder::new().name("telemetry".to_owned()).spawn(sample) {
            tracing::warn!(%error, "cannot start the metrics sampler");
        }
    });
}

/// Selects the file system whose usage is reported. Only the first call has an effect.
pub fn watch_disk(data_directory: &Path) {
    DATA_DIRECTORY.get_or_init(|| data_directory.to_owned());
}

fn measure_process() {
    let mut cpu = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for writing.
    if unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut cpu) } == 0 {
        let micros = cpu.tv_sec as u64 * 1_000_000 + cpu.tv_nsec as u64 / 1000;
        counter!("tidewater_process_cpu_microseconds_total").absolute(micros);
    }
    if let Ok(cores) = std::thread::available_parallelism() {
        gauge!("tidewater_process_cpu_cores").set(cores.get() as f64);
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name: &str| status.split_once(name)?.1.split_whitespace().next()?.parse::<f64>().ok();
    if let Some(kibibytes) = field("\nVmRSS:") {
        gauge!("tidewater_process_resident_memory_bytes").set(kibibytes * 1024.0);
    }
    if let Some(threads) = field("\nThreads:") {
        gauge!("tidewater_process_threads").set(threads);
    }
    if let Some(bytes) = MEMORY.get().map(|(limit, _)| *limit).or_else(tidewater_types::machine::memory_bytes)
    {
        gauge!("tidewater_process_memory_limit_bytes").set(bytes as f64);
    }
    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        gauge!("tidewater_process_open_fds").set(files.count() as f64);
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        gauge!("tidewater_process_max_fds").set(limit as f64);
    }
    if let Some(disk) = DATA_DIRECTORY.get().and_then(|path| rustix::fs::statvfs(path).ok()) {
        let bytes = |blocks: u64| blocks as f64 * disk.f_frsize as f64;
        gauge!("tidewater_process_disk_used_bytes").set(bytes(disk.f_blocks.saturating_sub(disk.f_bfree)));
        gauge!("tidewater_process_disk_available_bytes").set(bytes(disk.f_bavail));
    }
}
