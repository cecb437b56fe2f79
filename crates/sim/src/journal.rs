//! What happened, for those who look for the reason of a failure.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::network::Way;

/// Events that are kept for the report of a failure: the last ones.
const KEPT: usize = 400;
/// Detects a client that retries without a pause, which would take hours to reach the limit of simulated time.
const REQUESTS_MAX: u64 = 400_000;
/// Added to that limit, because heartbeats and polls continue for as long as a run lasts.
const IDLE_REQUESTS_PER_MILLI: f64 = 0.5;
/// Includes Raft's messages, which grow with the regions and the duration of a healthy run.
const MESSAGES_MAX: u64 = 10 * REQUESTS_MAX;

/// What is printed while a run is played.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Tracing {
    /// Nothing.
    #[default]
    Off,
    /// What befalls the cluster.
    Events,
    /// Also every message between its processes.
    Messages,
}

/// Everything that befell the cluster, in order, with the simulated time; and a hash of it and of all messages.
pub(crate) struct Journal {
    begun: Instant,
    tracing: Tracing,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    hasher: DefaultHasher,
    messages: u64,
    requests: u64,
}

impl Journal {
    pub(crate) fn new(tracing: Tracing) -> Self {
        Self { begun: Instant::now(), tracing, state: Mutex::default() }
    }

    /// Something happened to a machine or to the network.
    pub(crate) fn note(&self, event: impl fmt::Display) {
        let line = format!("{:>10.3} ms  {event}", self.millis());
        let mut state = self.state.lock();
        line.hash(&mut state.hasher);
        self.print(Tracing::Events, &line);
        if state.lines.len() == KEPT {
            state.lines.pop_front();
        }
        state.lines.push_back(line);
    }

    /// A message is delivered. `what` is a name, `content` all of it; `detail` is made only if somebody reads it.
    pub(crate) fn message(
        &self,
        (from, to): Way,
        what: &str,
        content: &[u8],
        detail: impl FnOnce() -> String,
    ) {
        let millis = self.millis();
        let (messages, requests) = {
            let mut state = self.state.lock();
            (millis.to_bits(), from, to, what, content).hash(&mut state.hasher);
            state.messages += 1;
            state.requests += u64::from(what != "raft");
            (state.messages, state.requests)
        };
        assert!(
            messages <= MESSAGES_MAX && requests <= REQUESTS_MAX + (millis * IDLE_REQUESTS_PER_MILLI) as u64,
            "it does not come to an end: {messages} messages, now {what}"
        );
        if self.tracing >= Tracing::Messages {
            self.print(
                Tracing::Messages,
                &format!("{millis:>10.3} ms    {from} -> {to}: {what}{}", detail()),
            );
        }
    }

    /// What befell the cluster, a line for each.
    pub(crate) fn tell(&self) -> String {
        self.state.lock().lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// Of everything that was noted, and of all messages.
    pub(crate) fn digest(&self) -> u64 {
        self.state.lock().hasher.finish()
    }

    fn millis(&self) -> f64 {
        self.begun.elapsed().as_micros() as f64 / 1_000.0
    }

    fn print(&self, level: Tracing, line: &str) {
        if self.tracing >= level {
            // Not captured by a test: a run that hangs has to show how far it came.
            let _ = writeln!(std::io::stderr(), "{line}");
        }
    }
}
