//! Recording a schedule on MySQL, and replaying it on another server.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::applications;
use super::clients::Clients;
use super::schedule::{self, Step};
use crate::{Connection, Outcome};

pub(super) const LOCK_WAIT_TIMEOUT: u16 = 1205;
pub(super) const DEADLOCK: u16 = 1213;
const TABLE_DEFINITION_CHANGED: u16 = 1412;
/// Long enough for InnoDB's background thread to detect a deadlock.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A replayed statement counts as waiting after this time. One that finishes later is still noticed at the next step.
const WAIT_THRESHOLD: Duration = Duration::from_millis(100);
/// The time allowed for a statement that did not wait on MySQL.
pub(super) const STATEMENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The connections that wait on MySQL, each with the mode of the lock that it requests.
const WAITS: &str = "\
    SELECT processlist_id, lock_mode FROM performance_schema.data_locks \
    JOIN performance_schema.threads USING (thread_id) WHERE lock_status = 'WAITING' \
    UNION ALL SELECT processlist_id, 'METADATA' FROM performance_schema.metadata_locks \
    JOIN performance_schema.threads ON thread_id = owner_thread_id WHERE lock_status = 'PENDING'";
/// Returns a row if a waiting transaction holds a lock that another one waits for. InnoDB serves it first.
const WEIGHTED_WAITS: &str = "\
    SELECT 1 FROM performance_schema.data_locks held \
    JOIN performance_schema.data_lock_waits blocked ON blocked.blocking_engine_lock_id = held.engine_lock_id \
    JOIN performance_schema.data_lock_waits own ON own.requesting_engine_transaction_id = held.engine_transaction_id \
    WHERE held.lock_status = 'GRANTED'";
/// Returns a row if a wait in the unique index of `applications` involves a next-key lock. InnoDB also takes those on
/// the neighbors of a duplicate or a deleted entry.
const NEXT_KEY_WAITS: &str = "\
    SELECT 1 FROM performance_schema.data_lock_waits JOIN performance_schema.data_locks \
    ON engine_lock_id IN (requesting_engine_lock_id, blocking_engine_lock_id) \
    WHERE object_schema = DATABASE() AND index_name = 'by_name' AND lock_mode NOT LIKE '%REC_NOT_GAP'";

/// The results and waits of one schedule on MySQL. As text, it has one JSON object per statement and line.
#[derive(Debug, Default, PartialEq)]
pub struct Recording {
    pub(super) events: Vec<Event>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Event {
    pub step: Step,
    /// By client: the statements that finished before the next step, including those that this step unblocked.
    pub finished: BTreeMap<usize, Outcome>,
}

/// How much of a recording was compared.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// Statements with the expected behavior.
    pub statements: usize,
    /// Those among them that waited for a lock.
    pub waits: usize,
    /// Whether the final rows were reached and compared.
    pub is_complete: bool,
}

impl Recording {
    /// Runs the schedule of `seed` on MySQL 8. `monitor` is a further connection that may read `performance_schema`.
    ///
    /// Statements may still be waiting afterwards, so the connections must not be reused. An error is MySQL's number
    /// for a failed monitoring query.
    pub async fn record<C: Connection>(
        seed: u64,
        connections: &mut [C],
        monitor: &mut C,
    ) -> Result<Self, u16> {
        let ids = connection_ids(connections).await?;
        let mut recorder = Recorder::new(connections, monitor, ids);
        match recorder.run(seed).await {
            Ok(()) | Err(Stop::IntendedDifference) => Ok(Self { events: recorder.events }),
            Err(Stop::MonitorFailed(code)) => Err(code),
        }
    }

    /// The number of connections that [`Self::replay`] needs.
    pub fn clients(&self) -> usize {
        self.events.iter().map(|event| event.step.client + 1).max().unwrap_or(0)
    }

    /// Runs the recorded statements in an empty database. An error describes the first difference and its history.
    pub async fn replay<C: Connection>(&self, connections: &mut [C]) -> Result<Replayed, String> {
        let mut clients = Clients::new(connections);
        let mut replayed = Replayed::default();
        for (index, event) in self.events.iter().enumerate() {
            let found = event.replay(&mut clients, STATEMENT_TIMEOUT).await;
            if found.has_other_victim(event) {
                return Ok(replayed);
            }
            if found != *event {
                return Err(describe_difference(&self.events[..=index], &found));
            }
            replayed.statements += 1;
            replayed.waits += usize::from(event.waits());
        }
        let steps: Vec<_> = self.events.iter().map(|event| event.step.clone()).collect();
        let reads_all = |tables: &[&str]| steps.ends_with(&schedule::final_reads(tables));
        replayed.is_complete = reads_all(schedule::TABLES) || reads_all(applications::TABLES);
        Ok(replayed)
    }
}

impl fmt::Display for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.events.iter().try_for_each(|event| writeln!(f, "{}", json(event)))
    }
}

impl FromStr for Recording {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self { events: text.lines().map(serde_json::from_str).collect::<Result<_, _>>()? })
    }
}

impl Event {
    /// Runs the step on another server. Statements that finished on MySQL are given `timeout` to do so here.
    pub async fn replay<C: Connection>(&self, clients: &mut Clients<'_, C>, timeout: Duration) -> Self {
        clients.start(self.step.clone());
        let mut found = Self { step: self.step.clone(), finished: BTreeMap::new() };
        loop {
            let is_missing = |client| !found.finished.contains_key(client);
            let expects_more = self.finished.keys().any(is_missing) && !found.has_other_victim(self);
            match clients.next(if expects_more { timeout } else { WAIT_THRESHOLD }).await {
                Some((client, outcome)) => found.finished.insert(client, outcome),
                None => return found,
            };
        }
    }

    pub fn waits(&self) -> bool {
        !self.finished.contains_key(&self.step.client)
    }

    pub fn has_error(&self, code: u16) -> bool {
        self.finished.values().any(|outcome| *outcome == Err(code))
    }

    fn has_other_victim(&self, expected: &Self) -> bool {
        let is_other_victim = |(client, outcome): (&usize, &Outcome)| {
            *outcome == Err(DEADLOCK) && expected.finished.get(client) != Some(outcome)
        };
        expected.has_error(DEADLOCK) && self.finished.iter().any(is_other_victim)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  {}: {}", self.step.client, self.step.sql)?;
        self.step.parameters.iter().try_for_each(|value| write!(f, " <{}>", value.literal()))?;
        f.write_str(if self.waits() { " -- waits" } else { " --" })?;
        self.finished.iter().try_for_each(|(client, outcome)| match outcome {
            Ok(rows) => write!(f, " {client}: {}", json(rows)),
            Err(code) => write!(f, " {client}: error {code}"),
        })
    }
}

/// `found` is what another server did at the last of the events.
pub(super) fn describe_difference(events: &[Event], found: &Event) -> String {
    let history: Vec<_> = events.iter().map(Event::to_string).collect();
    format!("MySQL:\n{}\nThe last step differs on this server:\n{found}", history.join("\n"))
}

pub(super) async fn connection_ids<C: Connection>(connections: &mut [C]) -> Result<Vec<Option<String>>, u16> {
    let mut ids = Vec::new();
    for connection in connections {
        ids.extend(connection.run("SELECT CONNECTION_ID()").await?.into_iter().flatten());
    }
    Ok(ids)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("events consist of strings and integers")
}

pub(super) struct Recorder<'a, C> {
    pub clients: Clients<'a, C>,
    pub monitor: &'a mut C,
    /// The connection id of each client.
    ids: Vec<Option<String>>,
    events: Vec<Event>,
}

enum Stop {
    IntendedDifference,
    MonitorFailed(u16),
}

impl<'a, C: Connection> Recorder<'a, C> {
    pub fn new(connections: &'a mut [C], monitor: &'a mut C, ids: Vec<Option<String>>) -> Self {
        Self { clients: Clients::new(connections), monitor, ids, events: Vec::new() }
    }

    async fn run(&mut self, seed: u64) -> Result<(), Stop> {
        let tables = if seed.is_multiple_of(2) {
            self.run_schedule(seed).await?;
            schedule::TABLES
        } else {
            self.run_applications(seed).await?;
            applications::TABLES
        };
        self.commit_all().await?;
        for step in schedule::final_reads(tables) {
            self.send(step).await?;
        }
        Ok(())
    }

    async fn run_schedule(&mut self, seed: u64) -> Result<(), Stop> {
        for step in schedule::generate(seed, self.ids.len()) {
            let can_send = !self.clients.busy().contains(&step.client);
            if can_send && self.send(step).await?.iter().any(|mode| mode == "METADATA") {
                self.commit_all().await?;
            }
        }
        Ok(())
    }

    async fn run_applications(&mut self, seed: u64) -> Result<(), Stop> {
        for step in applications::generate(seed, self.ids.len()) {
            if !self.send(step).await?.is_empty() {
                self.commit_all().await?;
            }
        }
        Ok(())
    }

    async fn commit_all(&mut self) -> Result<(), Stop> {
        let mut open: Vec<_> = (0..self.ids.len()).collect();
        while let Some(index) = open.iter().position(|client| !self.clients.busy().contains(client)) {
            self.send(Step::new(open.remove(index), "COMMIT")).await?;
        }
        // MySQL does not detect a cycle that consists of both row locks and metadata locks.
        if open.is_empty() { Ok(()) } else { Err(Stop::IntendedDifference) }
    }

    /// Starts a statement. Once every client is idle or waiting, returns its event and the requested lock modes.
    pub async fn observe(&mut self, step: Step) -> Result<(Event, Vec<String>), u16> {
        self.clients.start(step.clone());
        let mut event = Event { step, finished: BTreeMap::new() };
        let mut previous = Vec::new();
        loop {
            while let Some((client, outcome)) = self.clients.next(POLL_INTERVAL).await {
                event.finished.insert(client, outcome);
            }
            let modes = self.requested_modes().await?;
            if modes.len() == self.clients.busy().len() && modes == previous {
                return Ok((event, modes));
            }
            previous = modes;
        }
    }

    /// Records a statement and returns the requested lock modes.
    async fn send(&mut self, step: Step) -> Result<Vec<String>, Stop> {
        let (event, modes) = self.observe(step).await.map_err(Stop::MonitorFailed)?;
        let is_gap = |mode: &String| mode.contains("INSERT_INTENTION");
        let may_overtake = modes.len() > 2 && self.finds_row(WEIGHTED_WAITS).await?;
        let may_be_neighbor = !modes.is_empty() && self.finds_row(NEXT_KEY_WAITS).await?;
        // A timeout means that `performance_schema` did not attribute a wait to its client.
        let has_failed = event.has_error(TABLE_DEFINITION_CHANGED) || event.has_error(LOCK_WAIT_TIMEOUT);
        let has_gap_deadlock = event.has_error(DEADLOCK) && self.last_deadlock_involved_gap().await?;
        if modes.iter().any(is_gap) || has_gap_deadlock || may_overtake || may_be_neighbor || has_failed {
            return Err(Stop::IntendedDifference);
        }
        self.events.push(event);
        Ok(modes)
    }

    async fn finds_row(&mut self, query: &str) -> Result<bool, Stop> {
        Ok(!self.monitor.run(query).await.map_err(Stop::MonitorFailed)?.is_empty())
    }

    /// A wait that closes a cycle ends at once, so only InnoDB's report of the deadlock shows it.
    async fn last_deadlock_involved_gap(&mut self) -> Result<bool, Stop> {
        let status = self.monitor.run("SHOW ENGINE INNODB STATUS").await.map_err(Stop::MonitorFailed)?;
        Ok(status.iter().flatten().flatten().any(|text| reports_gap_wait(text, &self.ids)))
    }

    async fn requested_modes(&mut self) -> Result<Vec<String>, u16> {
        let busy = self.clients.busy();
        if busy.is_empty() {
            return Ok(Vec::new());
        }
        let waits = self.monitor.run(WAITS).await?;
        let mode = |client: usize| waits.iter().find(|row| row[0] == self.ids[client])?[1].clone();
        Ok(busy.into_iter().filter_map(mode).collect())
    }
}

/// The report outlives its schedule, so it counts only if it names one of these connections.
fn reports_gap_wait(status: &str, connections: &[Option<String>]) -> bool {
    let Some((report, _)) = status.split_once("WE ROLL BACK TRANSACTION") else { return false };
    report.contains("insert intention waiting")
        && connections.iter().flatten().any(|id| report.contains(&format!("MySQL thread id {id},")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    /// Returns the same outcome for every statement, or waits forever.
    struct Fixed(Option<Outcome>);

    impl Connection for Fixed {
        async fn run(&mut self, _: &str) -> Outcome {
            let Some(outcome) = self.0.clone() else { return std::future::pending().await };
            outcome
        }

        async fn run_prepared(&mut self, sql: &str, _: &[Value]) -> Outcome {
            self.run(sql).await
        }
    }

    #[test]
    fn only_gap_deadlocks_of_the_schedule_are_excluded() {
        let is_excluded = |id, lock| {
            let status = format!(
                "MySQL thread id {id}, ...\nlock_mode X {lock} waiting\n*** WE ROLL BACK TRANSACTION (2)"
            );
            reports_gap_wait(&status, &[Some("12".to_owned())])
        };
        assert!(is_excluded(12, "insert intention"));
        assert!(!is_excluded(12, "locks rec but not gap"));
        assert!(!is_excluded(120, "insert intention"));
    }

    #[tokio::test(start_paused = true)]
    async fn replay_distinguishes_rows_errors_and_waits() {
        let behaviors = [None, Some(Err(DEADLOCK)), Some(Ok(vec![])), Some(Ok(vec![vec![None]]))];
        for recorded in &behaviors {
            let finished = recorded.iter().map(|outcome| (0, outcome.clone())).collect();
            let text = Recording { events: vec![Event { step: Step::new(0, "DO 1"), finished }] }.to_string();
            for found in &behaviors {
                let result = text.parse::<Recording>().unwrap().replay(&mut [Fixed(found.clone())]).await;
                assert_eq!(result.is_ok(), recorded == found, "{recorded:?} and {found:?}");
            }
        }
    }
}
