//! Huge pages only for a process that has work.
//!
//! They make all of the program's code resident, and triple the heap of an empty server. That pays under load, but not
//! for the many servers that stay idle on a developer's machine or beside a test suite.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::huge_pages::{self, HugePageSuspension};

const INTERVAL: Duration = Duration::from_millis(500);
/// An interval is busy if the process has used this much CPU time in it.
const BUSY_CPU_TIME: Duration = Duration::from_millis(125);
/// More than the start of a server takes.
const BUSY_INTERVALS: usize = 3;

static IS_DEFERRED: AtomicBool = AtomicBool::new(false);

/// Keeps the process from using huge pages until it is first under load.
///
/// This is not for a process with Raft groups. Its heap may get huge pages while the code is mapped, and each group
/// that opens at that moment would occupy a megabyte.
pub fn defer_huge_pages() {
    let suspension = HugePageSuspension::begin();
    let wait = move || {
        wait_for_load(std::iter::repeat_with(|| {
            std::thread::park_timeout(INTERVAL);
            cpu_time()
        }));
        drop(suspension);
        huge_pages::despite_suspensions(map_code);
    };
    let is_waiting = std::thread::Builder::new().name("warm-up".to_owned()).spawn(wait).is_ok();
    IS_DEFERRED.store(is_waiting, Ordering::Relaxed);
}

/// Maps the code with huge pages, unless that was deferred.
pub(crate) fn start() {
    if !IS_DEFERRED.load(Ordering::Relaxed) {
        map_code();
    }
}

fn map_code() {
    // An unoptimized program is several times as large, and gains little.
    #[cfg(target_os = "linux")]
    if !cfg!(debug_assertions) {
        crate::code_pages::request_huge_pages();
    }
}

/// Consumes readings of the CPU time, one for each interval, until they show sustained load.
fn wait_for_load(readings: impl Iterator<Item = Duration>) {
    let (mut previous, mut busy) = (Duration::ZERO, 0);
    for reading in readings {
        busy = if reading.saturating_sub(previous) >= BUSY_CPU_TIME { busy + 1 } else { 0 };
        if busy == BUSY_INTERVALS {
            return;
        }
        previous = reading;
    }
}

fn cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sustained_load_ends_the_wait() {
        let milliseconds = [300, 600, 601, 900, 901, 1100, 1300, 1500, 1700];
        let mut readings = milliseconds.into_iter().map(Duration::from_millis);
        wait_for_load(&mut readings);
        assert_eq!(readings.next(), Some(Duration::from_millis(1700)));
    }
}
