//! The memory limit of a server process: its option, its key in configuration files, and the start of the governor.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use serde::Deserialize;
use tidewater_resource::internal::memory::{LIMIT_MIN, Process, budget, govern};
use tidewater_types::machine;
use tokio::runtime::Handle;
use toml::{Spanned, Value};

use crate::Size;
use crate::huge_pages::HugePageSuspension;

/// The lowest limit of a process with a store or a SQL node.
pub const SERVER_MEMORY_MIN: Size = Size::b(LIMIT_MIN);
/// The lowest limit of a PD member.
pub const PD_MEMORY_MIN: Size = Size::mib(64);

const KEY: &str = "memory";
/// A task of a sweep occupies its worker this long, so that the other tasks reach other workers.
const SWEEP_HOLD: Duration = Duration::from_millis(1);
/// Huge pages speed up large hash tables, but waste more than 100 MiB. A process with a limit up to this uses none.
const SMALL_LIMIT_MAX: u64 = 4 << 30;
/// A larger process stops asking for them once it has used its limit divided by this.
const HUGE_PAGES_DIVISOR: u64 = 3;

/// The option `--memory`.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct MemoryOptions {
    /// Memory limit of the process, such as `4GiB`. Caches and buffers are sized from it. The default is the limit of
    /// the control group, or the machine's memory.
    #[arg(long, value_name = "SIZE")]
    memory: Option<Size>,
}

impl MemoryOptions {
    /// Sets the limit of the process. This must precede everything that derives a size from it.
    pub fn apply(self, min: Size) -> anyhow::Result<()> {
        if let Some(size) = self.memory {
            ensure!(size >= min, "the memory limit must be at least {min}, but is {size}");
        }
        if let Some(bytes) = self.memory.map(|size| size.as_u64()).or_else(machine::memory_bytes) {
            budget().set_limit(bytes);
        }
        Ok(())
    }

    /// Falls back to the limit of a configuration file.
    pub(crate) fn or(self, memory: Option<Size>) -> Self {
        Self { memory: self.memory.or(memory) }
    }

    /// The line for a configuration file; empty for the default.
    pub(crate) fn to_toml(self) -> String {
        self.memory.map_or_else(String::new, |size| format!("{KEY} = \"{}\"\n", exact(size.as_u64())))
    }
}

/// The limit that a component's configuration file sets.
pub fn limit_in_file(path: &Path) -> anyhow::Result<Option<Size>> {
    Ok(read_file(path)?.0)
}

/// Reads a configuration file, and separates the limit of the process from the settings of its component.
pub(crate) fn read_file(path: &Path) -> anyhow::Result<(Option<Size>, String)> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    take_limit(text).with_context(|| format!("invalid configuration in {}", path.display()))
}

fn take_limit(mut text: String) -> anyhow::Result<(Option<Size>, String)> {
    #[derive(Deserialize)]
    struct File {
        memory: Option<Spanned<Size>>,
    }
    let Some(memory) = toml::from_str::<File>(&text)?.memory else { return Ok((None, text)) };
    let keys: BTreeMap<Spanned<String>, Value> = toml::from_str(&text)?;
    let key = keys.keys().find(|key| key.get_ref() == KEY).context("the key was just read")?;
    // The line remains, so that errors in the other settings keep their line numbers.
    text.replace_range(key.span().start..memory.span().end, "");
    Ok((Some(memory.into_inner()), text))
}

/// Starts the governor if the process has a limit.
pub(crate) fn start(runtimes: [Handle; 2]) -> anyhow::Result<()> {
    let Some(limit) = budget().limit() else { return Ok(()) };
    tracing::info!(limit = %Size::b(limit), "memory limit");
    if let Some(available) = machine::memory_bytes().filter(|available| *available < limit) {
        tracing::warn!(
            available = %Size::b(available),
            "the memory limit exceeds the memory of the machine or control group; the kernel may kill the process"
        );
    }
    tidewater_telemetry::internal::watch_memory(limit, || {
        serde_json::to_vec(&[budget().report()]).unwrap_or_default()
    });
    let mut server = Server { runtimes, has_huge_pages: true, has_released: false };
    if limit <= SMALL_LIMIT_MAX {
        server.stop_huge_pages();
    }
    govern(Box::new(server)).context("cannot start the memory governor")
}

/// Exact, so that a listed value can be set again.
pub(crate) fn exact(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 20) { format!("{}MiB", bytes >> 20) } else { format!("{bytes}B") }
}

struct Server {
    runtimes: [Handle; 2],
    has_huge_pages: bool,
    /// Since the last maintenance.
    has_released: bool,
}

impl Server {
    /// Only the thread that owns a page of the allocator can free it, and an idle thread never does.
    fn sweep_workers(&self) {
        for runtime in &self.runtimes {
            for _ in 0..runtime.metrics().num_workers() {
                runtime.spawn(async {
                    release_free_pages();
                    std::thread::park_timeout(SWEEP_HOLD);
                });
            }
        }
    }

    /// The allocator returns memory in small pieces. The kernel later fills the gaps to make huge pages of them again,
    /// and the allocator does not know that it would have to return them a second time.
    fn stop_huge_pages(&mut self) {
        if std::mem::take(&mut self.has_huge_pages) {
            HugePageSuspension::begin().make_permanent();
        }
    }
}

impl Process for Server {
    fn release(&mut self) {
        self.stop_huge_pages();
        self.has_released = true;
        release_free_pages();
    }

    fn maintain(&mut self) {
        if std::mem::take(&mut self.has_released) {
            self.sweep_workers();
        }
        if budget().used() > budget().share(HUGE_PAGES_DIVISOR, 0, u64::MAX) {
            self.stop_huge_pages();
        }
    }
}

fn release_free_pages() {
    #[cfg(feature = "allocator")]
    crate::allocator::release_all();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_top_level_key_is_removed() {
        let split = |text: &str| take_limit(text.to_owned()).map_err(|error| error.to_string());
        let file = "a = 1\n\"memory\" = '1GiB' # comment\n[log]\nmemory = 2\n";
        assert_eq!(
            split(file),
            Ok((Some(Size::gib(1)), "a = 1\n # comment\n[log]\nmemory = 2\n".to_owned()))
        );
        assert_eq!(split("[a.b]\nmemory = 2"), Ok((None, "[a.b]\nmemory = 2".to_owned())));
        assert!(split("\nmemory = 'much'").unwrap_err().contains("line 2"));
        let options = MemoryOptions { memory: Some(Size::b(300_000_001)) };
        assert_eq!(split(&options.to_toml()).unwrap().0, options.memory);
    }
}
