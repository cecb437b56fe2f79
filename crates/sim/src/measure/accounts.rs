//! Attributes the CPU time of the simulation's thread to the component that is being polled.
//!
//! A task belongs to the account that was current when it was spawned. A call to another component switches the account
//! while that call is polled. The runtime's own work between polls is not attributed.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::Id;

use super::MeasureError;

/// Who is working. The numbers are those of nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Account {
    #[default]
    Unattributed,
    /// A client's statements, and the tasks that they start.
    Client(usize),
    /// The store, and the background jobs of the SQL node.
    Server(usize),
    /// A PD member while it issues timestamps, and at all other times.
    Oracle(usize),
    Pd(usize),
}

#[derive(Default)]
struct Ledger {
    current: Account,
    /// The thread's CPU time when `current` began.
    since: Duration,
    tasks: HashMap<Id, Account>,
    cpu: BTreeMap<Account, Duration>,
}

thread_local! {
    static LEDGER: RefCell<Ledger> = RefCell::default();
}

/// Makes a runtime on this thread keep accounts, and stop if a task panics.
#[cfg(tokio_unstable)]
pub(super) fn instrument(builder: &mut Builder) -> Result<(), MeasureError> {
    LEDGER.take();
    builder
        .unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime)
        .on_task_spawn(|task| {
            LEDGER.with_borrow_mut(|ledger| ledger.tasks.insert(task.id(), ledger.current));
        })
        .on_task_terminate(|task| {
            LEDGER.with_borrow_mut(|ledger| ledger.tasks.remove(&task.id()));
        })
        .on_before_task_poll(|task| {
            switch(LEDGER.with_borrow(|ledger| ledger.tasks.get(&task.id()).copied()).unwrap_or_default());
        })
        .on_after_task_poll(|_| {
            switch(Account::Unattributed);
        });
    Ok(())
}

#[cfg(not(tokio_unstable))]
pub(super) fn instrument(_: &mut Builder) -> Result<(), MeasureError> {
    Err(MeasureError::of("measurements require a build with --cfg tokio_unstable"))
}

pub(super) fn current() -> Account {
    LEDGER.with_borrow(|ledger| ledger.current)
}

/// Returns the CPU time of each account since the previous call.
pub(super) fn take_cpu() -> BTreeMap<Account, Duration> {
    LEDGER.with_borrow_mut(|ledger| std::mem::take(&mut ledger.cpu))
}

pub(super) fn charge<T>(account: Account, work: impl FnOnce() -> T) -> T {
    let outer = switch(account);
    let result = work();
    switch(outer);
    result
}

pub(super) async fn charged<F: Future>(account: Account, work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|cx| charge(account, || work.as_mut().poll(cx))).await
}

/// Returns the previous account.
fn switch(account: Account) -> Account {
    LEDGER.with_borrow_mut(|ledger| {
        if ledger.current != account {
            let now = thread_cpu_time();
            *ledger.cpu.entry(ledger.current).or_default() += now - ledger.since;
            ledger.since = now;
        }
        std::mem::replace(&mut ledger.current, account)
    })
}

fn thread_cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for writes.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    assert_eq!(status, 0, "the thread has a CPU clock");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
