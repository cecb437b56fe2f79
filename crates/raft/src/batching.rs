//! Makes fewer and larger rounds of replication. A round costs messages, thread switches and a sync on every member,
//! however few entries it has.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::pipeline::Pacing;

/// Proposals wait at most this long for the previous round.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(4);
/// If no round is faster than this, the network or the disks limit the group rather than its processors.
const SLOW_ROUND: Duration = Duration::from_millis(1);
/// The fastest round is remembered for one to two such periods.
const MEMORY: Duration = Duration::from_secs(10);

/// With fewer concurrent proposals, a round does not wait for more.
const GATHERED_MIN: usize = 8;

/// Collects the proposals that arrive during a round, and submits them together when it ends. If all rounds are slow,
/// proposals do not wait, and their rounds overlap.
///
/// The writers that a round has answered tend to return together. The first of them would get a round of its own and
/// delay all others, so after a busy round the next one waits for them, at most twice as long as that round took.
pub(crate) struct Rounds {
    may_overlap: bool,
    state: Mutex<State>,
    ended: Notify,
    gathered: Notify,
}

type Proposal = Box<dyn FnOnce(InFlight) -> BoxFuture<'static, ()> + Send>;

#[derive(Default)]
struct State {
    in_flight: usize,
    /// Present while a task is submitting, so that no proposal overtakes another.
    waiting: Option<Vec<Proposal>>,
    /// The start of the current round, and the number of its proposals.
    round: Option<(Instant, usize)>,
    /// The number of proposals that the next round waits for, and until when.
    expected: Option<(usize, Instant)>,
    fastest: Option<Fastest>,
}

/// The shortest time to a response, in the current and the previous period. Unlike a mean, it excludes queueing.
struct Fastest {
    since: Instant,
    current: Duration,
    previous: Duration,
}

/// Held until a proposal has its response.
pub(crate) struct InFlight(Arc<Rounds>, Instant);

impl State {
    fn note_response(&mut self, submitted: Instant) {
        let took = submitted.elapsed();
        let fastest = self.fastest.get_or_insert(Fastest { since: submitted, current: took, previous: took });
        if submitted.saturating_duration_since(fastest.since) >= MEMORY {
            *fastest = Fastest { since: submitted, current: took, previous: fastest.current };
        }
        fastest.current = fastest.current.min(took);
    }

    fn is_slow(&self) -> bool {
        self.fastest.as_ref().is_some_and(|fastest| fastest.current.min(fastest.previous) >= SLOW_ROUND)
    }

    fn begin(&mut self, proposals: usize) {
        self.in_flight += proposals;
        self.round.get_or_insert_with(|| (Instant::now(), 0)).1 += proposals;
        self.expected = None;
    }

    fn end(&mut self) {
        let Some((started, proposals)) = self.round.take() else { return };
        let writers = proposals + self.waiting.as_ref().map_or(0, Vec::len);
        self.expected = (writers >= GATHERED_MIN)
            .then(|| (writers, Instant::now() + 2 * started.elapsed().min(ROUND_WAIT_MAX)));
    }

    /// Until when the next round waits, unless it has enough proposals.
    fn gathers_until(&self, proposals: usize) -> Option<Instant> {
        self.expected
            .filter(|(count, deadline)| proposals < *count && Instant::now() < *deadline)
            .map(|(_, at)| at)
    }
}

impl Rounds {
    pub(crate) fn new(pacing: Pacing) -> Self {
        Self {
            may_overlap: pacing.pipelines,
            state: Mutex::default(),
            ended: Notify::new(),
            gathered: Notify::new(),
        }
    }

    fn overlaps(&self, state: &State) -> bool {
        self.may_overlap && state.is_slow()
    }

    /// Runs `proposal` now if no round is in progress or being gathered, and otherwise in the background.
    pub(crate) async fn submit(self: &Arc<Self>, proposal: Proposal) {
        {
            let mut state = self.state.lock();
            let expected = state.expected.map(|(count, _)| count);
            if let Some(waiting) = &mut state.waiting {
                waiting.push(proposal);
                if expected == Some(waiting.len()) {
                    self.gathered.notify_waiters();
                }
                return;
            }
            if !self.overlaps(&state) && (state.in_flight > 0 || state.gathers_until(1).is_some()) {
                state.waiting = Some(vec![proposal]);
                drop(state);
                tokio::spawn(self.clone().submit_waiting());
                return;
            }
            state.begin(1);
        }
        proposal(InFlight(self.clone(), Instant::now())).await;
    }

    async fn submit_waiting(self: Arc<Self>) {
        loop {
            let ended = self.ended.notified();
            if self.awaits_round() {
                let _ = timeout(ROUND_WAIT_MAX, ended).await;
            }
            let gathered = self.gathered.notified();
            if let Some(deadline) = self.gathers_until() {
                let _ = timeout_at(deadline, gathered).await;
            }
            let Some(proposals) = self.take_waiting() else { return };
            for proposal in proposals {
                proposal(InFlight(self.clone(), Instant::now())).await;
            }
        }
    }

    fn awaits_round(&self) -> bool {
        let state = self.state.lock();
        state.in_flight > 0 && !self.overlaps(&state)
    }

    fn gathers_until(&self) -> Option<Instant> {
        let state = self.state.lock();
        state.gathers_until(state.waiting.as_ref()?.len()).filter(|_| !self.overlaps(&state))
    }

    fn take_waiting(&self) -> Option<Vec<Proposal>> {
        let mut state = self.state.lock();
        let proposals = state.waiting.take().filter(|waiting| !waiting.is_empty())?;
        state.begin(proposals.len());
        state.waiting = Some(Vec::new());
        Some(proposals)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.note_response(self.1);
        state.in_flight -= 1;
        if state.in_flight == 0 {
            state.end();
            self.0.ended.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn proposals_wait_in_order_for_the_round_but_not_forever() {
        let rounds = Arc::new(Rounds::new(Pacing { pipelines: false, ..Pacing::default() }));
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

    #[tokio::test(start_paused = true)]
    async fn a_round_waits_for_the_writers_of_a_busy_one_but_not_forever() {
        let rounds = Arc::new(Rounds::new(Pacing { pipelines: false, ..Pacing::default() }));
        let (sender, mut submitted) = tokio::sync::mpsc::unbounded_channel();
        let submit = async |count: usize| {
            for sender in std::iter::repeat_n(sender.clone(), count) {
                rounds
                    .submit(Box::new(move |flight| Box::pin(async move { drop(sender.send(flight)) })))
                    .await;
            }
        };
        // Ends the round after 3 ms, and returns its size.
        let mut round = async || {
            tokio::time::sleep(Duration::from_millis(3)).await;
            std::iter::from_fn(|| submitted.try_recv().ok()).collect::<Vec<_>>().len()
        };
        submit(8).await;
        assert_eq!(round().await, 1);
        submit(1).await;
        assert_eq!(round().await, 8);
        submit(1).await;
        assert_eq!(round().await, 0);
        submit(7).await;
        assert_eq!(round().await, 8);
        submit(2).await;
        tokio::time::sleep(2 * ROUND_WAIT_MAX).await;
        assert_eq!(round().await, 2);
        submit(2).await;
        assert_eq!((round().await, round().await), (1, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_overlap_only_while_none_has_been_fast() {
        let rounds = Arc::new(Rounds::new(Pacing::default()));
        // Returns how many of two proposals were submitted at once.
        let round = async |took: Duration| {
            let (sender, mut submitted) = tokio::sync::mpsc::unbounded_channel();
            for sender in [sender.clone(), sender] {
                rounds
                    .submit(Box::new(move |flight| Box::pin(async move { drop(sender.send(flight)) })))
                    .await;
            }
            let at_once = submitted.len();
            for _ in 0..2 {
                let _flight = submitted.recv().await;
                if !took.is_zero() {
                    tokio::time::sleep(took).await;
                }
            }
            tokio::time::sleep(MEMORY * 3 / 4).await;
            at_once
        };
        let mut seen = Vec::new();
        for millis in [2, 2, 0, 2, 2, 2, 2, 2] {
            seen.push(round(Duration::from_millis(millis)).await);
        }
        assert_eq!(seen, [1, 2, 2, 1, 1, 1, 1, 2]);
    }
}
