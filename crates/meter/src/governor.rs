//! The interface through which resource control slows down metered work.

use std::pin::Pin;
use std::sync::Arc;

use crate::Usage;
use crate::scope::with_scope;

/// A wait that a [`Governor`] imposes. It may be dropped or left unpolled without delaying other work.
pub type Pause = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Charges the work of one [`Meter`](crate::Meter) and decides when it waits.
pub trait Governor: Send + Sync + std::fmt::Debug {
    /// Receives the usage so far, at a point where the work can wait. Concurrent tasks may report out of order.
    fn pause(&self, usage: &Usage) -> Option<Pause>;

    /// Receives the final usage.
    fn finish(&self, usage: &Usage);

    /// Returns how stores should treat the work's requests.
    fn class(&self) -> WorkClass;

    /// Returns the governor for a part of the work that has its own meter and reports its usage to this one.
    fn fork(&self) -> Arc<dyn Governor>;
}

/// What a store needs to know about the resource group of a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkClass {
    /// Work of a higher rank gets the CPU first.
    pub rank: u8,
    /// A limit applies, so long requests should return early to be charged.
    pub is_limited: bool,
    /// The work is a background job, including the statements that the job runs.
    pub is_background: bool,
}

impl WorkClass {
    /// Creates the class of unlimited foreground work.
    pub fn new(rank: u8) -> Self {
        Self { rank, ..Self::default() }
    }
}

/// Returns the governor of the current statement, if it has one.
#[inline]
pub fn current_governor() -> Option<Arc<dyn Governor>> {
    with_scope(|scope| {
        scope.meter.is_governed().then(|| scope.with_state(|state| state.governor.clone())?)?
    })?
}

/// Charges the current statement, and returns the wait that it owes. The caller must hold no latch or mutex.
#[inline]
pub fn pause() -> Option<Pause> {
    let governor = current_governor()?;
    governor.pause(&with_scope(|scope| scope.meter.clone())?.usage())
}
