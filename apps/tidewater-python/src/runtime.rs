//! Runs futures for Python threads.
//!
//! A statement is polled on the thread that called it, because two thread switches cost more than a point read. Python
//! runs signal handlers only when that thread asks, so it asks at intervals: between waits, and at the checkpoints of
//! a computation. If a handler raises an exception, the statement is killed and runs to its end, which leaves the
//! session consistent. The exception then replaces its result.

use std::cell::RefCell;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use pyo3::prelude::*;
use tidewater_session::{Process, on_growing_stack};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::failure::Failure;

const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// Each statement that computes for long occupies a thread.
const THREADS_MAX: usize = 16 * 1024;

/// The ID of the process that started the runtime, or 0.
static OWNER: AtomicU32 = AtomicU32::new(0);

/// Shared by all databases, and never stopped.
static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .thread_name("tidewater")
        .max_blocking_threads(THREADS_MAX)
        .enable_all()
        .build()
});

thread_local! {
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// Fails in a forked process. It has none of the parent's threads, and any lock may be held forever.
pub(crate) fn check_process() -> Result<(), Failure> {
    match OWNER.load(Ordering::Relaxed) {
        owner if owner == 0 || owner == std::process::id() => Ok(()),
        _ => Err(Failure::Forked),
    }
}

/// Makes a forked process skip the exit handlers that exist now. RocksDB's wait for threads that it does not have.
pub(crate) fn skip_exit_handlers_after_fork() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        use std::ffi::{c_int, c_void};

        unsafe extern "C" {
            fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
            fn fflush(stream: *mut c_void) -> c_int;
            safe fn _exit(status: c_int) -> !;
        }
        extern "C" fn leave(status: c_int, _: *mut c_void) {
            if check_process().is_err() {
                // SAFETY: a null pointer stands for all streams.
                unsafe { fflush(std::ptr::null_mut()) };
                _exit(status);
            }
        }
        static REGISTER: std::sync::Once = std::sync::Once::new();
        // SAFETY: the handler stays valid, because Python never unloads a module.
        REGISTER.call_once(|| _ = unsafe { on_exit(leave, std::ptr::null_mut()) });
    }
}

fn runtime() -> Result<&'static Runtime, Failure> {
    if OWNER.load(Ordering::Relaxed) == 0 {
        OWNER.store(std::process::id(), Ordering::Relaxed);
    }
    check_process()?;
    RUNTIME.as_ref().map_err(|error| Failure::Open(format!("Cannot start threads: {error}")))
}

/// Calls database code: without the interpreter lock, within the runtime, with enough stack, and catching panics.
pub(crate) fn enter<T: Send>(
    py: Python<'_>,
    work: impl FnOnce() -> Result<T, Failure> + Send,
) -> Result<T, Failure> {
    let runtime = runtime()?;
    py.detach(|| {
        let _context = runtime.enter();
        let caught = on_growing_stack(Box::pin(async { catch_unwind(AssertUnwindSafe(work)) }));
        caught
            .now_or_never()
            .expect("the future never waits")
            .unwrap_or_else(|panic| Err(Failure::panic(&*panic)))
    })
}

/// Polls a future to its end on this thread. The caller must be within [`enter`].
pub(crate) fn wait<T>(mut future: BoxFuture<'_, T>) -> T {
    let signal = Arc::new(Signal { thread: std::thread::current(), is_woken: AtomicBool::new(false) });
    let waker = Waker::from(Arc::clone(&signal));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        tidewater_types::checkpoint();
        while !signal.is_woken.swap(false, Ordering::Acquire) {
            std::thread::park_timeout(SIGNAL_INTERVAL);
            tidewater_types::checkpoint();
        }
    }
}

/// The flag is needed because the future may itself park the thread, and so consume a wake-up.
struct Signal {
    thread: Thread,
    is_woken: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// Runs `work`, and kills the statement of `process` if a signal handler raises an exception meanwhile.
pub(crate) fn interruptible<T>(
    process: &Arc<Process>,
    work: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let watch = Watch { process: Arc::clone(process), due: Instant::now() + SIGNAL_INTERVAL, raised: None };
    // The watch of an outer statement is not lost: `look_for_signals` holds it while a handler runs.
    WATCH.set(Some(watch));
    let result = tidewater_types::with_checkpoints(look_for_signals, work);
    WATCH.take().and_then(|watch| watch.raised).map_or(result, |error| Err(Failure::Python(error)))
}

/// Whether a signal handler has interrupted this thread's [`interruptible`] work.
pub(crate) fn is_interrupted() -> bool {
    WATCH.with_borrow(|watch| watch.as_ref().is_some_and(|watch| watch.raised.is_some()))
}

struct Watch {
    process: Arc<Process>,
    due: Instant,
    raised: Option<PyErr>,
}

fn look_for_signals() {
    let due = WATCH.with_borrow_mut(|watch| watch.take_if(|watch| Instant::now() >= watch.due));
    let Some(mut watch) = due else { return };
    tidewater_meter::checkpoint();
    if watch.raised.is_none() {
        watch.raised = Python::try_attach(|py| py.check_signals().err()).flatten();
    }
    if watch.raised.is_some() {
        watch.process.kill_query();
    }
    watch.due = Instant::now() + SIGNAL_INTERVAL;
    WATCH.set(Some(watch));
}

/// State of a database that a Python object owns. Python destroys objects under the interpreter lock and on any stack,
/// so the runtime drops the value instead. A forked process leaks it.
pub(crate) struct Owned<T: Send + 'static>(Option<T>);

impl<T: Send + 'static> Owned<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Some(value))
    }
}

impl<T: Send + 'static> Deref for Owned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("only the destructor takes the value")
    }
}

impl<T: Send + 'static> Drop for Owned<T> {
    fn drop(&mut self) {
        let value = self.0.take();
        match runtime() {
            Ok(runtime) => drop(runtime.spawn(async move { drop(value) })),
            Err(_) => std::mem::forget(value),
        }
    }
}
