//! Whether the process uses transparent huge pages. The setting covers the whole process, and several of its parts have
//! reasons to turn it off.

use std::sync::{Mutex, PoisonError};

struct State {
    suspensions: usize,
    /// Whether the process inherited the setting, which is then never changed.
    was_disabled: bool,
}

static STATE: Mutex<State> = Mutex::new(State { suspensions: 0, was_disabled: false });

/// The process gets no new huge pages while one of these exists. It keeps those that it has.
#[must_use]
pub struct HugePageSuspension(());

impl HugePageSuspension {
    /// Suspends huge pages until the result is dropped.
    pub fn begin() -> Self {
        let mut state = STATE.lock().unwrap_or_else(PoisonError::into_inner);
        if state.suspensions == 0 {
            state.was_disabled = are_disabled();
        }
        state.suspensions += 1;
        if !state.was_disabled {
            set_disabled(true);
        }
        Self(())
    }

    /// Suspends them for the life of the process.
    pub fn make_permanent(self) {
        std::mem::forget(self);
    }
}

impl Drop for HugePageSuspension {
    fn drop(&mut self) {
        let mut state = STATE.lock().unwrap_or_else(PoisonError::into_inner);
        state.suspensions -= 1;
        if state.suspensions == 0 && !state.was_disabled {
            set_disabled(false);
        }
    }
}

/// Allows huge pages during `work`, because a suspension also covers mappings that it is not meant for.
pub(crate) fn despite_suspensions(work: impl FnOnce()) {
    let state = STATE.lock().unwrap_or_else(PoisonError::into_inner);
    let is_suspended = state.suspensions > 0 && !state.was_disabled;
    if is_suspended {
        set_disabled(false);
    }
    work();
    if is_suspended {
        set_disabled(true);
    }
}

#[cfg(target_os = "linux")]
fn are_disabled() -> bool {
    rustix::thread::transparent_huge_pages_are_disabled().unwrap_or(false)
}

#[cfg(target_os = "linux")]
fn set_disabled(is_disabled: bool) {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(is_disabled) {
        tracing::debug!(%error, is_disabled, "failed to change the use of transparent huge pages");
    }
}

#[cfg(not(target_os = "linux"))]
fn are_disabled() -> bool {
    true
}

#[cfg(not(target_os = "linux"))]
fn set_disabled(_: bool) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_suspension_restores_the_setting() {
        let before = are_disabled();
        let (first, second) = (HugePageSuspension::begin(), HugePageSuspension::begin());
        drop(first);
        despite_suspensions(|| assert_eq!(are_disabled(), before));
        assert!(are_disabled());
        drop(second);
        assert_eq!(are_disabled(), before);
    }
}
