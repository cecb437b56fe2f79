//! What every server process does: settings from a file under the command line, logs, runtimes, stopping in order.
//!
//! Floor 2, for the programs of the top floor. No component logic.
//!
//! # Invariants
//! * **A setting that is not known is an error**, with the file and the line: a typing error must not become a default.
//! * **Two runtimes**: work that takes long must never keep a packet waiting.
//! * Ctrl-C and SIGTERM stop in order; nothing else ends a process on purpose.

#[cfg(feature = "allocator")]
mod allocator;
#[cfg(target_os = "linux")]
mod code_pages;
mod encryption;
mod huge_pages;
#[doc(hidden)]
pub mod internal;
mod late_timers;
mod live_config;
mod logs;
mod memory;
mod option_file;
mod readiness;
mod remembered;
mod telemetry;
mod warm_up;

use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

#[cfg(feature = "allocator")]
pub use allocator::{Allocator, give_memory_back};
pub use bytesize::ByteSize as Size;
pub use live_config::config_of;
pub use logs::announce;
pub use option_file::parse_with_option_file;
pub use telemetry::TelemetryOptions;

/// How long tasks may go on after the stop.
const NETWORK_PATIENCE: Duration = Duration::from_secs(1);
/// How long cancelled compute tasks may take to end. One may hold the last reference to RocksDB, which aborts if it is
/// closed while the process exits.
const COMPUTE_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Threads of a runtime, of which most exist only while statements compute.
const THREADS_MAX: usize = 16 * 1024;

/// An idle thread cannot release the memory that it owns, but one that exits does.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(500);

/// What threads that compute add to the niceness of the process.
const COMPUTE_NICENESS: i32 = 5;

/// Options every server has.
#[derive(Debug, Clone, Args)]
pub struct CommonOptions {
    /// Settings in TOML; the command line comes before them.
    #[arg(long, short = 'C', value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Print the settings in force and leave.
    #[arg(long)]
    pub print_config: bool,
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    #[arg(long, short = 'L', env = "TIDEWATER_LOG", value_name = "FILTER")]
    pub log_level: Option<String>,
    /// Stop when standard input ends: with the process that started this one.
    #[arg(long, hide = true)]
    pub stop_with_stdin: bool,
}

/// The `[log]` section.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct LogSettings {
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    pub level: String,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { level: "info".to_owned() }
    }
}

/// A span of time written as `10s`, `500ms` or `5m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Span(#[serde(with = "humantime_serde")] pub Duration);

/// Lets an option of the command line come before a setting.
pub fn set<T>(setting: &mut T, option: Option<T>) {
    if let Some(option) = option {
        *setting = option;
    }
}

/// Where others find who listens at an address. Whoever listens at all addresses has to say it by an option.
pub fn reachable(bound: SocketAddr, option: &str) -> anyhow::Result<SocketAddr> {
    ensure!(
        !bound.ip().is_unspecified(),
        "{bound} is not reachable from other machines; specify an address with {option}"
    );
    Ok(bound)
}

/// The end of a program: an error is told on standard error under the program's name.
pub fn exit(program: &str, outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logs::announce_at(tracing::Level::ERROR, &format!("{program}: {}", explain(&error)));
            ExitCode::FAILURE
        }
    }
}

/// Reads settings from TOML text.
pub fn parse_settings<T: DeserializeOwned>(text: &str) -> anyhow::Result<T> {
    Ok(toml::from_str(text)?)
}

/// Reads the settings of a file, or takes the defaults without one.
pub fn load_settings<T: DeserializeOwned + Default>(path: Option<&Path>) -> anyhow::Result<T> {
    let Some(path) = path else { return Ok(T::default()) };
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse_settings(&text).with_context(|| format!("invalid configuration in {}", path.display()))
}

/// Runs a server that has [`CommonOptions`]: reads its settings, lets the command line change them, and serves
/// ([`serve`]).
pub fn run<T, F>(
    common: &CommonOptions,
    log: impl FnOnce(&mut T) -> &mut LogSettings,
    change: impl FnOnce(&mut T),
    work: impl FnOnce(T, Handle, CancellationToken) -> F,
) -> anyhow::Result<()>
where
    T: DeserializeOwned + Serialize + Default,
    F: Future<Output = anyhow::Result<()>>,
{
    run_with(common, &TelemetryOptions::default(), log, change, work)
}

/// Like [`run`], with a log format and trace export.
pub fn run_with<T: DeserializeOwned + Serialize + Default, F: Future<Output = anyhow::Result<()>>>(
    common: &CommonOptions,
    telemetry: &TelemetryOptions,
    log: impl FnOnce(&mut T) -> &mut LogSettings,
    change: impl FnOnce(&mut T),
    work: impl FnOnce(T, Handle, CancellationToken) -> F,
) -> anyhow::Result<()> {
    run_settings(load_settings(common.config.as_deref())?, common, telemetry, log, change, work)
}

fn run_settings<T: Serialize, F: Future<Output = anyhow::Result<()>>>(
    mut settings: T,
    common: &CommonOptions,
    telemetry: &TelemetryOptions,
    log: impl FnOnce(&mut T) -> &mut LogSettings,
    change: impl FnOnce(&mut T),
    work: impl FnOnce(T, Handle, CancellationToken) -> F,
) -> anyhow::Result<()> {
    change(&mut settings);
    let log = log(&mut settings);
    if let Some(level) = &common.log_level {
        log.level.clone_from(level);
    }
    let level = log.level.clone();
    if common.print_config {
        print!("{}", toml::to_string_pretty(&settings)?);
        return Ok(());
    }
    let with_parent = common.stop_with_stdin;
    serve_with(&level, telemetry, |compute, stop| {
        if with_parent {
            std::thread::spawn({
                let stop = stop.clone();
                move || {
                    wait_for_end_of_input();
                    stop.cancel();
                }
            });
        }
        work(settings, compute, stop)
    })
}

/// Starts logs and runtimes and does the work of a server, which gets the compute runtime and the token that is
/// cancelled at Ctrl-C or SIGTERM.
pub fn serve<F>(log_level: &str, work: impl FnOnce(Handle, CancellationToken) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    serve_with(log_level, &TelemetryOptions::default(), work)
}

/// Like [`serve`], with a log format and trace export.
pub fn serve_with<F: Future<Output = anyhow::Result<()>>>(
    log_level: &str,
    telemetry: &TelemetryOptions,
    work: impl FnOnce(Handle, CancellationToken) -> F,
) -> anyhow::Result<()> {
    logs::start(log_level, telemetry.log_format)?;
    allow_all_files();
    warm_up::start();
    let compute = runtime("compute", false)?;
    let network = runtime("network", true)?;
    memory::start([&compute, &network].map(|runtime| runtime.handle().clone()))?;
    let outcome = network.block_on(async {
        let stop = CancellationToken::new();
        tokio::spawn(cancel_on_signal(stop.clone()));
        tokio::spawn(report_stop(stop.clone()));
        telemetry.export_during(Box::pin(work(compute.handle().clone(), stop))).await
    });
    // The work may have failed, or ended before the task above ran.
    readiness::report_stopping();
    late_timers::silence();
    network.shutdown_timeout(NETWORK_PATIENCE);
    compute.shutdown_timeout(COMPUTE_SHUTDOWN_TIMEOUT);
    outcome
}

/// Waits for whoever holds the other end of standard input to go away.
pub fn wait_for_end_of_input() {
    let mut input = std::io::stdin().lock();
    let mut buffer = [0; 256];
    while matches!(input.read(&mut buffer), Ok(1..)) {}
}

/// Takes as many open files as the system lets this process have: many systems begin with 1024, and a connection takes
/// two.
fn allow_all_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        tracing::debug!(%error, ?current, ?maximum, "failed to raise the open file limit");
    }
}

fn runtime(name: &str, with_io: bool) -> anyhow::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    // A statement that computes for long keeps its thread, and the runtime goes on with another one
    // (`tidewater_executor::TimeSliced`): there may be as many as clients.
    builder.max_blocking_threads(THREADS_MAX).thread_keep_alive(THREAD_KEEP_ALIVE);
    if with_io {
        builder.enable_all();
    } else {
        // Work waits: for locks, for regions that move.
        builder.enable_time();
        // It is read here, because a thread that another compute thread starts has inherited the sum.
        let niceness = rustix::process::getpriority_process(None).unwrap_or(0) + COMPUTE_NICENESS;
        builder.on_thread_start(move || {
            // Packets come first where processors are few. Outside Linux, the call would affect the whole process.
            if cfg!(target_os = "linux")
                && let Err(error) = rustix::process::setpriority_process(None, niceness)
            {
                tracing::debug!(%error, "failed to lower the priority of compute threads");
            }
        });
    }
    builder.thread_name(name).build().context("cannot start threads")
}

/// Whether a signal has asked the process to stop.
static IS_SIGNALED: AtomicBool = AtomicBool::new(false);

async fn cancel_on_signal(stop: CancellationToken) {
    stop_signal().await;
    IS_SIGNALED.store(true, Ordering::Release);
    stop.cancel();
}

async fn report_stop(stop: CancellationToken) {
    stop.cancelled().await;
    readiness::report_stopping();
}

/// Waits for Ctrl-C or SIGTERM.
pub async fn stop_signal() {
    match signal(SignalKind::terminate()) {
        Ok(mut terminate) => {
            tokio::select! {
                biased;
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
        }
        Err(error) => {
            tracing::warn!(%error, "cannot listen for SIGTERM");
            let _ = tokio::signal::ctrl_c().await;
        }
    }
}

/// Randomness of the operating system, for secrets.
pub fn secret_seed() -> anyhow::Result<[u8; 32]> {
    let mut seed = [0; 32];
    std::fs::File::open("/dev/urandom")
        .and_then(|mut source| source.read_exact(&mut seed))
        .context("cannot read the system's random source")?;
    Ok(seed)
}

/// An error with its causes, but for those that the text before them ends with: many errors tell their cause
/// themselves.
fn explain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
    struct Settings {
        log: LogSettings,
        pause: Option<Span>,
        region_max_size: Size,
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_priority_of_compute_threads_follows_that_of_the_process() {
        use rustix::process::{getpriority_process, setpriority_process};
        let check = || {
            let own = (getpriority_process(None).unwrap() + 2).min(19);
            setpriority_process(None, own).unwrap();
            let nested = async { tokio::task::spawn_blocking(|| getpriority_process(None)).await };
            let compute = runtime("compute", false).unwrap();
            let found = compute.block_on(compute.spawn(nested)).unwrap().unwrap().unwrap();
            assert_eq!(found, (own + COMPUTE_NICENESS).min(19));
        };
        std::thread::spawn(check).join().unwrap();
    }

    #[test]
    fn no_cause_is_told_twice() {
        let error = anyhow::anyhow!("it is full").context("the disk: it is full").context("cannot start");
        assert_eq!(explain(&error), "cannot start: the disk: it is full");
    }

    #[test]
    fn sizes_and_times_have_units_and_strangers_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("settings.toml");
        std::fs::write(&path, "pause = '1500ms'\nregion-max-size = '96MiB'\n[log]\nlevel = 'debug'\n")
            .unwrap();
        let settings: Settings = load_settings(Some(&path)).unwrap();
        assert_eq!(settings.pause, Some(Span(Duration::from_millis(1500))));
        assert_eq!(settings.region_max_size.as_u64(), 96 << 20);
        assert_eq!(settings.log.level, "debug");
        let back: Settings = parse_settings(&toml::to_string_pretty(&settings).unwrap()).unwrap();
        assert_eq!(back, settings);
        std::fs::write(&path, "pause = '1s'\nregoin-max-size = '1MiB'\n").unwrap();
        let error = format!("{:#}", load_settings::<Settings>(Some(&path)).unwrap_err());
        assert!(error.contains("settings.toml") && error.contains("regoin-max-size"), "{error}");
        assert!(load_settings::<Settings>(Some(&folder.path().join("none"))).is_err());
    }
}
