//! The CPU time of intervals on one thread.
//!
//! Reading the thread's CPU clock is a system call of up to a microsecond, which is too slow for every poll. An
//! interval shorter than [`SHORT_INTERVAL`] cannot have been off the CPU for long, so it is charged its elapsed time. A
//! longer one is limited to the CPU time not yet charged since the last reading. An interval is therefore overcharged
//! only if the thread blocked or was preempted in it, and by at most [`READING_AGE_MAX`].

use std::time::Duration;

use tokio::time::Instant;

use crate::nanos;

const SHORT_INTERVAL: Duration = Duration::from_micros(150);
/// The greatest age of the last reading at the start of an interval.
const READING_AGE_MAX: Duration = Duration::from_micros(500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precision {
    Bounded,
    /// Always reads the CPU clock.
    Exact,
}

pub(crate) struct CpuClock {
    started: Instant,
    read_at: Instant,
    /// The last reading plus everything charged since.
    charged_until_ns: u64,
}

impl CpuClock {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { started: now, read_at: now, charged_until_ns: thread_cpu_ns() }
    }

    pub(crate) fn start(&mut self, now: Instant, precision: Precision) {
        self.started = now;
        let age = now - self.read_at;
        if age > READING_AGE_MAX || (precision == Precision::Exact && !age.is_zero()) {
            (self.read_at, self.charged_until_ns) = (now, thread_cpu_ns());
        }
    }

    pub(crate) fn elapsed(&self, now: Instant) -> Duration {
        now - self.started
    }

    /// Ends the interval and returns its CPU time.
    pub(crate) fn stop(&mut self, now: Instant, precision: Precision) -> u64 {
        let elapsed = self.elapsed(now);
        if elapsed < SHORT_INTERVAL && precision == Precision::Bounded {
            self.charged_until_ns += nanos(elapsed);
            return nanos(elapsed);
        }
        let reading = thread_cpu_ns();
        let uncharged = reading.saturating_sub(self.charged_until_ns);
        (self.read_at, self.charged_until_ns) = (now, reading);
        uncharged.min(nanos(elapsed))
    }
}

fn thread_cpu_ns() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for writes. If the call fails, the time remains zero.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}
