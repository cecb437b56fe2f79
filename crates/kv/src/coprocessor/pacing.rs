//! Applies the rate and priority of a resource group between the turns of a long request.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tidewater_meter::{WorkClass, pause};
use tokio::time::{Instant, timeout_at};

use super::source::RangeSource;

/// A request of a limited group returns a page after this time, so that the SQL node can charge it.
const LIMITED_PAGE_TIME: Duration = Duration::from_millis(5);
/// Any other request does so after this time, and continues in a new request instead of exhausting its pauses.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// A request of this age no longer pauses, because its client would time out.
const PAUSING_TIME_MAX: Duration = Duration::from_secs(20);

/// Runs the remaining turns of a request. `paged` is its source if the client accepts a partial result.
pub(super) fn paced<F: Future + Unpin>(
    mut request: F,
    class: WorkClass,
    paged: Option<Arc<Mutex<RangeSource>>>,
) -> impl Future<Output = F::Output> {
    let (started, mut waiting) = (Instant::now(), None);
    let page_time = if class.is_limited { LIMITED_PAGE_TIME } else { PAGE_TIME };
    poll_fn(move |cx| {
        if waiting.is_none() {
            waiting = pause().map(|pause| Box::pin(timeout_at(started + PAUSING_TIME_MAX, pause)));
        }
        if let Some(wait) = &mut waiting {
            let _ = ready!(wait.poll_unpin(cx));
            waiting = None;
        }
        let Poll::Ready(response) = request.poll_unpin(cx) else {
            // After the turn, so that each request makes progress however long it has waited.
            if let Some(source) = paged.as_ref().filter(|_| started.elapsed() >= page_time) {
                source.lock().stop_at_bytes(0);
            }
            return Poll::Pending;
        };
        Poll::Ready(response)
    })
}
