//! Charges and paces one statement or background job, and acts on it if it is a runaway query.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_executor::KillFlag;
use tidewater_meter::{Governor, Meter, Pause, Timer, Usage, WorkClass};
use tidewater_resource::{Debt, Lane, Priority};
use tidewater_statement::Interrupt;
use tidewater_types::SqlError;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::ResourceGroups;
use crate::definition::{Action, TaskType};
use crate::errors::{QUARANTINED, RUNAWAY};
use crate::group::{Group, request_units};
use crate::runaway::{Finding, Query};
use crate::watch::WatchKind;

/// After admission, work waits again only when it has used this many request units.
const QUANTUM_UNITS: f64 = 4.0;
/// How often a query limit is checked for a statement that reaches no pause.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Governed {
    /// `None` for a background job.
    pub interrupt: Option<Interrupt>,
    pub query: Option<Box<Query>>,
    node: Arc<ResourceGroups>,
    task: Option<TaskType>,
    lane: Lane,
    state: Mutex<State>,
}

struct State {
    group: Arc<Group>,
    /// `None` before the first charge.
    charged: Option<Usage>,
    /// For the group's rate and for the utilization limit.
    debts: [Option<Debt>; 2],
    is_cooled_down: bool,
    /// The query limit no longer applies: it was exceeded, or the statement was killed or has ended.
    is_judged: bool,
    error: Option<SqlError>,
    timer: Option<AbortHandle>,
}

impl Governed {
    pub(crate) fn new(node: &Arc<ResourceGroups>, group: Arc<Group>, task: Option<TaskType>) -> Self {
        let lane =
            Lane::new(Arc::clone(&node.scheduler), WorkClass::new(group.definition.load().priority.rank()));
        let state = State {
            group,
            charged: None,
            debts: [None, None],
            is_cooled_down: false,
            is_judged: false,
            error: None,
            timer: None,
        };
        Self { interrupt: None, query: None, node: Arc::clone(node), task, lane, state: Mutex::new(state) }
    }

    pub(crate) fn group(&self) -> Arc<Group> {
        Arc::clone(&self.state.lock().group)
    }

    pub(crate) fn is_over_rate(&self) -> bool {
        self.state.lock().debts[0].as_ref().is_some_and(|debt| !debt.is_paid())
    }

    /// Fails if the statement was killed as a runaway query.
    pub(crate) fn verdict(&self) -> Result<(), SqlError> {
        self.state.lock().error.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn check_watches(&self, kinds: &[WatchKind]) -> Result<(), SqlError> {
        let Some(query) = &self.query else { return Ok(()) };
        kinds
            .iter()
            .filter_map(|kind| query.matching_watch(*kind))
            .for_each(|finding| self.act(query, &finding));
        self.verdict()
    }

    pub(crate) fn check_limit(&self, usage: &Usage) {
        if let Some(query) = self.query.as_ref().filter(|_| !self.state.lock().is_judged)
            && let Some(finding) = query.exceeded_limit(usage)
        {
            self.act(query, &finding);
        }
    }

    /// Starts the execution time, and a task that checks the query limit while the statement computes or waits.
    pub(crate) fn start_limit(self: &Arc<Self>, meter: &Meter) {
        let Some(Query { limit: Some(limit), admitted, .. }) = self.query.as_deref() else { return };
        let start = *admitted.get_or_init(Instant::now);
        let time_max = limit.elapsed_ms.map_or(Duration::MAX, Duration::from_millis);
        let timer = tokio::spawn(supervise(Arc::downgrade(self), meter.clone(), start, time_max));
        self.state.lock().timer = Some(timer.abort_handle());
    }

    fn act(&self, query: &Query, finding: &Finding) {
        // The lock keeps the statement from ending, so the kill cannot reach the session's next one.
        let mut state = self.state.lock();
        if state.is_judged {
            return;
        }
        state.is_judged = !finding.is_watched || finding.action == Action::Kill;
        query.report(&self.node.runaways, finding);
        match &finding.action {
            Action::DryRun => {}
            Action::Cooldown => state.is_cooled_down = true,
            Action::SwitchGroup(name) => {
                if let Some(group) = self.node.find(name) {
                    (state.group, state.debts[0]) = (group, None);
                }
            }
            Action::Kill if finding.is_watched => state.error = Some(QUARANTINED.with(&[])),
            Action::Kill => {
                state.error = Some(RUNAWAY.with(&[&finding.rule.as_deref().unwrap_or_default()]));
                if let Some(interrupt) = &self.interrupt {
                    interrupt.raise(KillFlag::kill_query);
                }
            }
        }
    }

    fn charge(&self, state: &mut State, usage: &Usage, units_min: f64) {
        let added = state.charged.map_or(*usage, |charged| usage.since(&charged));
        if state.charged.is_some() && request_units(&added) < units_min {
            return;
        }
        state.charged = Some(*usage);
        let (mut class, debt) = state.group.charge(&added);
        let is_listed =
            |task| self.node.background.load().as_ref().is_some_and(|listed| listed.includes(task));
        let mut cpu_debt = None;
        if self.task.is_some_and(is_listed) {
            (class.rank, class.is_limited) = (Priority::LOWEST_RANK, true);
            let cpu = Duration::from_nanos(added.sql_cpu_ns + added.store_cpu_ns);
            cpu_debt = self.node.background_cpu.charge(cpu.as_secs_f64());
        } else if state.is_cooled_down {
            class.rank = Priority::LOWEST_RANK;
        }
        state.debts = [debt, cpu_debt];
        self.lane.set_class(class);
    }
}

async fn supervise(statement: Weak<Governed>, meter: Meter, start: Instant, time_max: Duration) {
    loop {
        sleep(time_max.saturating_sub(start.elapsed()).min(CHECK_INTERVAL)).await;
        let Some(statement) = statement.upgrade() else { return };
        statement.check_limit(&meter.usage());
        if statement.state.lock().is_judged {
            return;
        }
    }
}

impl Governor for Governed {
    fn pause(&self, usage: &Usage) -> Option<Pause> {
        self.check_limit(usage);
        let debts = {
            let mut state = self.state.lock();
            self.charge(&mut state, usage, QUANTUM_UNITS);
            for debt in &mut state.debts {
                debt.take_if(|debt| debt.is_paid());
            }
            state.debts.clone()
        };
        let cpu_wait = self.lane.pause(usage);
        if cpu_wait.is_none() && debts.iter().all(Option::is_none) {
            return None;
        }
        let wait = async move {
            let _timer = Timer::start(|usage| &mut usage.throttled_ns);
            for debt in debts.into_iter().flatten() {
                debt.wait().await;
            }
            if let Some(wait) = cpu_wait {
                wait.await;
            }
        };
        let interrupt = self.interrupt.clone().unwrap_or_default();
        // A killed statement fails at its next check of the flag.
        Some(Box::pin(async move { drop(interrupt.interruptible(wait).await) }))
    }

    fn finish(&self, usage: &Usage) {
        let mut state = self.state.lock();
        state.is_judged = true;
        if let Some(timer) = state.timer.take() {
            timer.abort();
        }
        self.charge(&mut state, usage, 0.0);
        self.lane.finish(usage);
    }

    fn class(&self) -> WorkClass {
        let mut class = self.lane.class();
        class.is_background = self.interrupt.is_none();
        class
    }

    fn fork(&self) -> Arc<dyn Governor> {
        self.lane.fork()
    }
}

impl std::fmt::Debug for Governed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Governed").field("task", &self.task).finish_non_exhaustive()
    }
}
