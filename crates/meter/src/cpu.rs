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
    /// When the last reading becomes too old. Comparing instants is much cheaper than subtracting them.
    reading_expires: Instant,
    /// The last reading plus everything charged since.
    charged_until_ns: u64,
}

impl CpuClock {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { started: now, reading_expires: now + READING_AGE_MAX, charged_until_ns: thread_cpu_ns() }
    }

    #[inline]
    pub(crate) fn start(&mut self, now: Instant) {
        self.started = now;
        if now > self.reading_expires {
            self.read(now);
        }
    }

    #[inline]
    pub(crate) fn started(&self) -> Instant {
        self.started
    }

    /// Ends the interval and returns its CPU time.
    #[inline]
    pub(crate) fn stop(&mut self, elapsed: Duration, precision: Precision) -> u64 {
        if elapsed < SHORT_INTERVAL && precision == Precision::Bounded {
            self.charged_until_ns += nanos(elapsed);
            return nanos(elapsed);
        }
        self.read(self.started + elapsed).min(nanos(elapsed))
    }

    /// Returns the CPU time that was not charged since the last reading.
    #[cold]
    fn read(&mut self, now: Instant) -> u64 {
        let reading = thread_cpu_ns();
        self.reading_expires = now + READING_AGE_MAX;
        reading.saturating_sub(std::mem::replace(&mut self.charged_until_ns, reading))
    }
}

fn thread_cpu_ns() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for writes. If the call fails, the time remains zero.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}
