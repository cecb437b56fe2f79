//! Long computations leave the threads that serve connections.
//!
//! A runtime has a few threads, and a task that computes keeps one until it waits for something. A statement may
//! compute for minutes, in the planner, in one function over a large value, in a sort. Which one will is not known
//! beforehand, and to move all of them to other threads would cost a point read a fifth of its time. So a statement
//! begins on the thread that read its packet, and [`TimeSliced`] looks at the clock: at the first checkpoint behind
//! [`SLICE`] ([`tidewater_types::checkpoint`]; every [`KillFlag::check`](crate::KillFlag::check) is one) the runtime
//! goes on with another thread, and the statement keeps the one it is on. From there the operating system divides the
//! processors.
//!
//! ```text
//! thread 1   packet ─ parse ─ plan ────│checkpoint───── plan ───── sort ──── wait (the thread ends, or idles)
//! thread 2                             └ other connections ───────────────────────────────────────────────────
//! ```
//!
//! A turn that was long and met no checkpoint is learned from: later turns of the same work begin on a thread of their
//! own.
//!
//! # What is left out
//! On a runtime of one thread nothing can go on elsewhere: there, and in simulation, this file does nothing.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tidewater_types::with_checkpoints;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;
use tokio::time::Instant;

/// How long a computation may keep a thread of the runtime.
pub const SLICE: Duration = Duration::from_millis(1);

/// A computation waits so long for another thread to take its place, and then tries again later.
const HANDOVER_MAX: Duration = Duration::from_millis(10);

/// The same for a computation without checkpoints, which cannot try again: on a busy machine a thread starts late.
const LAST_HANDOVER_MAX: Duration = Duration::from_secs(2);

thread_local! {
    /// The turn of the time-sliced work that this thread is in.
    static TURN: Cell<Option<Turn>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct Turn {
    /// Behind this the next checkpoint gives the runtime another thread.
    leave_at: Instant,
    /// Doubles each time, because the runtime does not tell whether it has taken the place.
    pause: Duration,
}

/// Polls a future in slices of time; see the module documentation.
pub struct TimeSliced<F> {
    work: F,
    /// Whether the runtime has other threads.
    is_sliced: bool,
    /// The last turn was long, and no checkpoint came.
    is_long: bool,
}

impl<F: Future + Unpin> TimeSliced<F> {
    /// Slices `work`; to be made on the runtime that will poll it. `Box::pin` or `std::pin::pin!` make any future fit.
    pub fn new(work: F) -> TimeSliced<F> {
        let is_sliced =
            Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        TimeSliced { work, is_sliced, is_long: false }
    }
}

impl<F: Future + Unpin> Future for TimeSliced<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        if !this.is_sliced {
            return Pin::new(&mut this.work).poll(cx);
        }
        let work = &mut this.work;
        let started = Instant::now();
        if this.is_long {
            let outer = TURN.replace(None);
            let result =
                block_in_place(|| with_checkpoints(tidewater_meter::checkpoint, || Pin::new(work).poll(cx)));
            TURN.set(outer);
            this.is_long = started.elapsed() > 2 * SLICE;
            return result;
        }
        let outer = TURN.replace(Some(Turn { leave_at: started + SLICE, pause: SLICE }));
        let result = with_checkpoints(leave_when_due, || Pin::new(work).poll(cx));
        let has_left = TURN.replace(outer).is_none_or(|turn| turn.pause > SLICE);
        this.is_long = !has_left && started.elapsed() > 2 * SLICE;
        result
    }
}

/// Gives the runtime another thread before a computation that is known to be long and has no checkpoints, such as a
/// sort or a compression. Does nothing outside of [`TimeSliced`] work.
pub fn begin_long_computation() {
    if TURN.get().is_some() {
        hand_over(LAST_HANDOVER_MAX);
    }
}

/// The hook of checkpoints.
fn leave_when_due() {
    let Some(turn) = TURN.get() else { return };
    // Short turns are spared the second look at the clock.
    if turn.pause > SLICE {
        tidewater_meter::checkpoint();
    }
    if Instant::now() >= turn.leave_at {
        hand_over(HANDOVER_MAX);
    }
}

/// Has the runtime take another thread for its other tasks.
///
/// `block_in_place` offers this thread's place and takes it back at its end if no other thread has come by then. So it
/// waits until the runtime has run a task: then the place is taken, or another one is free for whatever comes.
fn hand_over(patience: Duration) {
    block_in_place(|| {
        let has_run = Arc::new(AtomicBool::new(false));
        let (thread, flag) = (std::thread::current(), Arc::clone(&has_run));
        Handle::current().spawn(async move {
            flag.store(true, Ordering::Release);
            thread.unpark();
        });
        let until = Instant::now() + patience;
        while !has_run.load(Ordering::Acquire) {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            std::thread::park_timeout(left);
        }
    });
    if let Some(turn) = TURN.get() {
        let pause = (turn.pause * 2).min(LAST_HANDOVER_MAX);
        TURN.set(Some(Turn { leave_at: Instant::now() + pause, pause }));
    }
}
