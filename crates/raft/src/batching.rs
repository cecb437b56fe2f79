//! Makes fewer and larger rounds of replication. A round costs messages, thread switches and a sync on every member,
//! however few entries it has.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::types::Types;

/// Proposals wait at most this long for the previous round.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(4);
/// A new commit index waits this long for entries to travel with.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(2);

/// Collects the proposals that arrive during a round, and submits them together when it ends. A follower takes one
/// request at a time, so they could not be replicated earlier anyway.
#[derive(Default)]
pub(crate) struct Rounds {
    state: Mutex<State>,
    ended: Notify,
}

type Proposal = Box<dyn FnOnce(InFlight) -> BoxFuture<'static, ()> + Send>;

#[derive(Default)]
struct State {
    in_flight: usize,
    /// Present while a task is submitting, so that no proposal overtakes another.
    waiting: Option<Vec<Proposal>>,
}

/// Held until a proposal has its response.
pub(crate) struct InFlight(Arc<Rounds>);

impl Rounds {
    /// Runs `proposal` now if no round is in progress, and otherwise in the background.
    pub(crate) async fn submit(self: &Arc<Self>, proposal: Proposal) {
        {
            let mut state = self.state.lock();
            if let Some(waiting) = &mut state.waiting {
                return waiting.push(proposal);
            }
            if state.in_flight > 0 {
                state.waiting = Some(vec![proposal]);
                drop(state);
                tokio::spawn(self.clone().submit_waiting());
                return;
            }
            state.in_flight += 1;
        }
        proposal(InFlight(self.clone())).await;
    }

    async fn submit_waiting(self: Arc<Self>) {
        loop {
            let ended = self.ended.notified();
            if self.state.lock().in_flight > 0 {
                let _ = timeout(ROUND_WAIT_MAX, ended).await;
            }
            let Some(proposals) = self.take_waiting() else { return };
            for proposal in proposals {
                proposal(InFlight(self.clone())).await;
            }
        }
    }

    fn take_waiting(&self) -> Option<Vec<Proposal>> {
        let mut state = self.state.lock();
        let proposals = state.waiting.take().filter(|waiting| !waiting.is_empty())?;
        state.in_flight += proposals.len();
        state.waiting = Some(Vec::new());
        Some(proposals)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.in_flight -= 1;
        if state.in_flight == 0 {
            self.0.ended.notify_waiters();
        }
    }
}

type Requests = BoxStream<'static, AppendEntriesRequest<Types>>;

/// Drops a request without entries if another follows soon. That one begins at the same position and has the same or a
/// later commit index. The first request of a stream may be a probe, and is never held.
pub(crate) fn merge_commit_notices(requests: Requests) -> Requests {
    let merged = futures::stream::unfold((requests.fuse(), true), |(mut requests, is_first)| async move {
        let mut request = requests.next().await?;
        while !is_first
            && request.entries.is_empty()
            && let Ok(Some(next)) = timeout(COMMIT_NOTICE_DELAY, requests.next()).await
        {
            request = next;
        }
        Some((request, (requests, false)))
    });
    merged.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn proposals_wait_in_order_for_the_round_but_not_forever() {
        let rounds = Arc::new(Rounds::default());
        let (sender, mut submitted) = tokio::sync::mpsc::unbounded_channel();
        let proposal = |number: u32| -> Proposal {
            let sender = sender.clone();
            Box::new(move |flight| Box::pin(async move { drop(sender.send((number, flight))) }))
        };
        let started = tokio::time::Instant::now();
        for number in 0..3 {
            rounds.submit(proposal(number)).await;
        }
        let first = submitted.recv().await.unwrap();
        tokio::task::yield_now().await;
        assert!(submitted.is_empty());
        drop(first);
        let second = [submitted.recv().await.unwrap(), submitted.recv().await.unwrap()];
        assert_eq!((second[0].0, second[1].0, started.elapsed()), (1, 2, Duration::ZERO));
        rounds.submit(proposal(3)).await;
        assert_eq!(submitted.recv().await.unwrap().0, 3);
        assert!(started.elapsed() >= ROUND_WAIT_MAX);
    }
}
