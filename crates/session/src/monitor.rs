//! Looks after running statements from outside of them: a statement that computes asks nothing but its kill flag.
//!
//! Twenty times a second the monitor
//! * ends statements whose client is gone;
//! * compares the memory of the process with `tidb_server_memory_limit`, and gives what is left to the statements. What
//!   the trackers do not count (caches, the storage engine, pieces between allocations) is the difference between both.
//!
//! When the statements pass their part the largest one is cancelled, at once and not at the next look: whichever
//! statement asked for the last piece calls [`Database::cancel_largest`] from its tracker. The next one is cancelled
//! when the first has given its memory back.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_executor::MemoryTracker;
use tidewater_types::machine;

use crate::database::Database;
use crate::processes::Process;
use crate::variables::MemoryLimit;

const INTERVAL: Duration = Duration::from_millis(50);

/// A statement that has not given its memory back after so many looks does not keep the next from being cancelled.
const LOOKS_MAX: u32 = 100;

/// Over so many looks the least memory counts that no tracker knows: the allocator gives back what was freed by and by.
const UNTRACKED_LOOKS: usize = 40;

/// The memory of the machine is read once per this many looks. It rarely changes, and reading it delays statements.
const TOTAL_LOOKS: usize = 100;

/// The memory of the process beside what the trackers know, at the last looks.
#[derive(Default)]
struct Untracked(VecDeque<u64>);

impl Untracked {
    /// Adds a look, and gives the least of the last ones.
    fn least(&mut self, bytes: u64) -> u64 {
        self.0.push_back(bytes);
        if self.0.len() > UNTRACKED_LOOKS {
            self.0.pop_front();
        }
        self.0.iter().copied().min().unwrap_or(bytes)
    }
}

/// The statement that was cancelled last.
#[derive(Default)]
pub(crate) struct Cancelled(Mutex<Option<Victim>>);

struct Victim {
    process: Arc<Process>,
    /// When its statement began.
    since: Option<i64>,
    looks: u32,
}

impl Victim {
    fn is_over(&self) -> bool {
        self.looks > LOOKS_MAX || self.process.busy_since() != self.since
    }
}

impl Database {
    /// Ends statements whose client is gone, and the largest when the server passes its memory limit. Whoever serves
    /// clients has this run beside them; it does not end by itself.
    pub async fn monitor_statements(self: Arc<Self>) {
        let mut untracked = Untracked::default();
        loop {
            let total = machine::memory_bytes();
            for _ in 0..TOTAL_LOOKS {
                tokio::time::sleep(INTERVAL).await;
                self.end_abandoned();
                self.measure_memory(total, &mut untracked);
            }
        }
    }

    fn end_abandoned(&self) {
        let now = self.options.clock.now_micros();
        let long_ago = now - i64::try_from(INTERVAL.as_micros()).unwrap_or(0);
        self.processes.for_each(|process| {
            if process.busy_since().is_some_and(|since| since < long_ago) && process.is_client_gone() {
                process.notice_lost_client();
            }
        });
    }

    fn measure_memory(&self, total: Option<u64>, untracked: &mut Untracked) {
        let values = self.services.variables.values();
        let logs = values.by_name("tidb_mem_oom_action") == "LOG";
        self.processes.quota_only_logs.store(logs, Ordering::Relaxed);
        if let Some(victim) = &mut *self.cancelled.0.lock() {
            victim.looks += 1;
        }
        let limit = MemoryLimit::parse(values.by_name("tidb_server_memory_limit"))
            .and_then(|limit| limit.bytes(total));
        let (Some(limit), Some(resident)) = (limit, resident_bytes()) else {
            self.memory.set_quota(u64::MAX);
            return;
        };
        let untracked = untracked.least(resident.saturating_sub(self.memory.consumed()));
        self.memory.set_quota(limit.saturating_sub(untracked));
        // The allocator gives back what a cancelled statement held after a second or two.
        let has_settled =
            self.cancelled.0.lock().as_ref().is_none_or(|victim| victim.looks as usize > UNTRACKED_LOOKS);
        if resident > limit && has_settled {
            self.cancel_largest();
        }
    }

    /// Has the statements' tracker call for help when they pass their part of the limit.
    pub(crate) fn guard_memory(self: &Arc<Self>) {
        let database = Arc::downgrade(self);
        self.memory.on_overflow(move |_: &MemoryTracker| {
            if let Some(database) = database.upgrade() {
                database.cancel_largest();
            }
            // The one that asked goes on, unless it was the largest: then its next look at its flag ends it.
            true
        });
    }

    /// Cancels the statement that holds the most memory, if that is worth it
    /// (`tidb_server_memory_limit_sess_min_size`).
    fn cancel_largest(&self) {
        // Others are at it already.
        let Some(mut cancelled) = self.cancelled.0.try_lock() else { return };
        if cancelled.as_ref().is_some_and(|victim| !victim.is_over()) {
            return;
        }
        *cancelled = None;
        let min_size: u64 = self
            .services
            .variables
            .values()
            .by_name("tidb_server_memory_limit_sess_min_size")
            .parse()
            .unwrap_or(0);
        let mut largest: Option<(u64, Arc<Process>)> = None;
        self.processes.for_each(|process| {
            let bytes = process.memory.consumed();
            let is_larger = largest.as_ref().is_none_or(|(most, _)| bytes > *most);
            if process.busy_since().is_some() && bytes > 0 && bytes >= min_size && is_larger {
                largest = Some((bytes, Arc::clone(process)));
            }
        });
        let Some((bytes, process)) = largest else { return };
        tracing::warn!(
            connection = process.id,
            bytes,
            "tidb_server_memory_limit exceeded; canceling the statement that uses the most memory"
        );
        process.cancel_for_memory();
        let since = process.busy_since();
        *cancelled = Some(Victim { process, since, looks: 0 });
    }
}

/// The memory that this process has from the system now, without what files share with the page cache.
fn resident_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_tells_what_there_is() {
        let (total, resident) =
            (tidewater_types::machine::memory_bytes().expect("Linux"), resident_bytes().expect("Linux"));
        assert!(resident > 0 && resident < total, "{resident} of {total}");
    }
}
