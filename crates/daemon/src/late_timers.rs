//! A long computation leaves its runtime's worker thread, so the runtime can shut down while it runs. Tokio then panics
//! at its next timer. That only ends a task which the shutdown would have dropped, and must not look like a crash.

use std::any::Any;
use std::panic;

/// Tokio's message; it has no other way to tell.
const MESSAGE: &str = "A Tokio 1.x context was found, but it is being shutdown.";

/// Stops reporting such panics. To be called just before the runtimes shut down.
pub(crate) fn silence() {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !is_late_timer(info.payload()) {
            report(info);
        }
    }));
}

fn is_late_timer(payload: &(dyn Any + Send)) -> bool {
    let owned = payload.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| payload.downcast_ref::<&str>().copied()) == Some(MESSAGE)
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_panic_of_a_timer_after_shutdown_is_recognized() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let mut timer = {
            let _context = runtime.enter();
            Box::pin(tokio::time::sleep(Duration::from_secs(1)))
        };
        drop(runtime);
        let poll = panic::AssertUnwindSafe(|| timer.as_mut().poll(&mut Context::from_waker(Waker::noop())));
        assert!(is_late_timer(&*panic::catch_unwind(poll).unwrap_err()));
        assert!(!is_late_timer(&"index out of bounds"));
    }
}
