//! Background jobs: scheduling, status and shutdown. [`built_in`] lists the jobs of a SQL node.

pub(crate) mod built_in;

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_executor::TimeSliced;
use tidewater_statement::Services;
use tidewater_sysviews::BackgroundJob;
use tidewater_types::SqlError;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::database::Database;

/// How often a configurable interval is read again, so that an operator can shorten a wait that has begun.
const SETTING_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Work that repeats until the database closes. `S` is the state that it keeps between rounds.
pub(crate) struct Job<S> {
    pub(crate) name: &'static str,
    pub(crate) schedule: Schedule,
    pub(crate) scope: Scope,
    pub(crate) run: Round<S>,
}

type Round<S> = for<'a> fn(&'a Arc<Database>, &'a mut S) -> BoxFuture<'a, Result<(), SqlError>>;

/// When a job runs. Intervals count from the end of the previous round.
pub(crate) enum Schedule {
    Every(Duration),
    /// At an interval that a global variable sets.
    Configured(fn(&Services) -> Duration),
    /// At once, then at `interval`, or after `retry` if a round fails.
    Renewal {
        interval: Duration,
        retry: Duration,
    },
    /// At once, then after each notice from another node, or after `retry` if a round fails.
    OnNotice {
        notices: watch::Receiver<tidewater_ddl::Notices>,
        retry: Duration,
    },
    /// At once, then after each schema change, after `pause` if it is set, or after `retry` if a round fails.
    OnSchemaChange {
        changes: watch::Receiver<()>,
        pause: fn(&Services) -> Option<Duration>,
        retry: Duration,
    },
}

/// The nodes on which a background job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// On all SQL nodes.
    EveryNode,
    /// Only on the node that owns schema changes.
    Owner,
}

/// The jobs that a node has started. Dropping this stops them.
#[derive(Default)]
pub(crate) struct Jobs {
    status: Mutex<Vec<BackgroundJob>>,
    stopped: watch::Sender<bool>,
}

impl Jobs {
    pub(crate) fn status(&self) -> Vec<BackgroundJob> {
        self.status.lock().clone()
    }

    /// Starts no further rounds. One in progress is not cancelled, because it may be committing.
    pub(crate) fn stop(&self) {
        self.stopped.send_replace(true);
    }
}

/// The job of an extension.
pub(crate) struct RegisteredJob {
    pub(crate) name: &'static str,
    pub(crate) interval: Duration,
    pub(crate) scope: Scope,
    pub(crate) round: SharedRound,
}

type SharedRound = Arc<dyn Fn(Arc<Database>) -> BoxFuture<'static, Result<(), SqlError>> + Send + Sync>;

impl RegisteredJob {
    pub(crate) fn start(&self, database: &Arc<Database>) {
        let (name, schedule, scope) = (self.name, Schedule::Every(self.interval), self.scope);
        let job = Job::<SharedRound> { name, schedule, scope, run: |db, round| round(Arc::clone(db)) };
        job.start_with(database, &Handle::current(), Arc::clone(&self.round));
    }
}

impl<S: Send + 'static> Job<S> {
    pub(crate) fn start(self, database: &Arc<Database>, runtime: &Handle)
    where
        S: Default,
    {
        self.start_with(database, runtime, S::default());
    }

    fn start_with(self, database: &Arc<Database>, runtime: &Handle, state: S) {
        let mut entry = BackgroundJob::default();
        entry.name = self.name.to_owned();
        entry.is_owner_only = self.scope == Scope::Owner;
        entry.interval = self.schedule.interval(&database.services);
        let mut status = database.jobs.status.lock();
        let stopped = database.jobs.stopped.subscribe();
        let rounds: BoxFuture<'static, ()> =
            Box::pin(self.repeat(Arc::downgrade(database), status.len(), stopped, state));
        status.push(entry);
        runtime.spawn(TimeSliced::new(rounds));
    }

    async fn repeat(
        mut self,
        database: Weak<Database>,
        slot: usize,
        mut stopped: watch::Receiver<bool>,
        mut state: S,
    ) {
        let mut last = None;
        loop {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|is_stopped| *is_stopped) => return,
                () = self.schedule.wait(&database, last.as_ref()) => {}
            }
            let Some(database) = database.upgrade().filter(|database| !database.ddl().is_stopped()) else {
                return;
            };
            // An owner whose lease has lapsed for a moment must not skip a whole interval.
            if self.scope == Scope::Owner && !database.ddl().has_lease() {
                tokio::select! {
                    biased;
                    _ = stopped.wait_for(|is_stopped| *is_stopped) => return,
                    _ = database.ddl().await_lease() => {}
                }
            }
            last = Some(match self.scope {
                Scope::Owner if !database.ddl().is_owner() => Ok(()),
                _ => recorded(&database, slot, (self.run)(&database, &mut state)).await,
            });
            database.jobs.status.lock()[slot].interval = self.schedule.interval(&database.services);
        }
    }
}

impl Schedule {
    /// Zero for a job that is not periodic.
    fn interval(&self, services: &Services) -> Duration {
        match self {
            Self::Every(interval) | Self::Renewal { interval, .. } => *interval,
            Self::Configured(interval) => interval(services),
            Self::OnNotice { .. } => Duration::ZERO,
            Self::OnSchemaChange { pause, .. } => pause(services).unwrap_or_default(),
        }
    }

    async fn wait(&mut self, database: &Weak<Database>, last: Option<&Result<(), SqlError>>) {
        match (self, last) {
            (Self::Renewal { .. } | Self::OnNotice { .. } | Self::OnSchemaChange { .. }, None) => {}
            (Self::OnSchemaChange { changes, pause, retry }, Some(last)) => {
                let pause = match last {
                    Ok(()) => database.upgrade().and_then(|database| pause(&database.services)),
                    Err(_) => Some(*retry),
                };
                match pause {
                    Some(pause) => _ = timeout(pause, changes.changed()).await,
                    None => _ = changes.changed().await,
                }
            }
            (Self::Renewal { retry, .. } | Self::OnNotice { retry, .. }, Some(Err(_))) => sleep(*retry).await,
            (Self::Every(interval) | Self::Renewal { interval, .. }, _) => sleep(*interval).await,
            (Self::OnNotice { notices, .. }, _) => {
                if notices.changed().await.is_err() {
                    std::future::pending().await
                }
            }
            (Self::Configured(interval), _) => {
                let started = Instant::now();
                let remaining =
                    || Some(interval(&database.upgrade()?.services).saturating_sub(started.elapsed()));
                while let Some(remaining) = remaining().filter(|remaining| !remaining.is_zero()) {
                    sleep(remaining.min(SETTING_POLL_INTERVAL)).await;
                }
            }
        }
    }
}

/// Runs a round and keeps its status current.
async fn recorded(
    database: &Database,
    slot: usize,
    round: BoxFuture<'_, Result<(), SqlError>>,
) -> Result<(), SqlError> {
    let started = Instant::now();
    {
        let status = &mut database.jobs.status.lock()[slot];
        status.is_running = true;
        status.last_start_micros = database.services.clock.now_micros();
    }
    let result = round.await;
    let status = &mut database.jobs.status.lock()[slot];
    status.is_running = false;
    status.runs += 1;
    status.last_duration = Some(started.elapsed());
    if let Err(error) = &result {
        tracing::warn!(job = status.name, %error, "background job failed");
        status.failures += 1;
        status.last_error = Some(error.message.clone());
    }
    result
}
