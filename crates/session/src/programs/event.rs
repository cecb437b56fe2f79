//! The event scheduler. It works on the node that owns schema changes, and claims each run in the store before it
//! begins: a run happens once at most, also when the owner changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_catalog::{DbInfo, ProgramInfo, Schedule};
use tidewater_codec::DbId;
use tidewater_executor::TimeSliced;
use tidewater_sysvars::Writes;
use tidewater_types::SqlError;
use tidewater_types::internal::outage::is_outage;
use tokio::task::JoinHandle;

use super::ProgramSession;
use super::interpreter::run_program;
use crate::database::Database;
use crate::error::from_ddl;
use crate::extensions::resource_groups;
use crate::session::{SessionOptions, schema};
use crate::statement::{Request, RunningStatement, metered};

/// Times of schedules are whole seconds.
const SECOND: i64 = 1_000_000;

/// The last thing that was done for an event.
struct Run {
    /// [`ProgramInfo::id`], which every ALTER replaces.
    version: i64,
    /// Its last time then, and whether it had no more.
    moment: (i64, bool),
    task: JoinHandle<()>,
    /// An outage may have prevented the claim, or the end of the event. The claim keeps the body from running twice.
    must_repeat: Arc<AtomicBool>,
}

impl Run {
    fn covers(&self, version: i64, moment: (i64, bool)) -> bool {
        !self.task.is_finished()
            || ((self.version, self.moment) == (version, moment) && !self.must_repeat.load(Ordering::Relaxed))
    }
}

/// By database, name and time of creation.
type Runs = BTreeMap<(DbId, String, i64), Run>;

/// Starts the events that are due, each on a task of its own.
#[derive(Default)]
pub(crate) struct EventScheduler {
    runs: Runs,
}

impl EventScheduler {
    pub(crate) const INTERVAL: Duration = Duration::from_millis(500);

    /// One round, for the node that owns schema changes.
    pub(crate) fn run_round(&mut self, database: &Arc<Database>) {
        // Ending an event is a write too, which a server that refuses all writes must not make.
        let variables = &database.services.variables;
        if variables.is_on("event_scheduler")
            && variables.writes().is_none_or(|writes| writes == Writes::OfAdministrators)
        {
            self.runs = start_due(database, std::mem::take(&mut self.runs));
        }
    }
}

fn start_due(database: &Arc<Database>, mut before: Runs) -> Runs {
    let (schema, now, mut runs) = (database.schema(), database.options.clock.now_micros(), BTreeMap::new());
    for home in schema.databases() {
        for event in schema.programs(home.name.lower()) {
            let Some(schedule) = event.schedule.clone().filter(|schedule| !schedule.disabled) else {
                continue;
            };
            let Some(moment) = schedule.last_due(now).map(|due| (due, schedule.is_over(now))) else {
                continue;
            };
            let (key, version) = ((home.id, event.name.lower().to_owned(), event.created), event.id);
            let last = before.remove(&key).filter(|last| last.covers(version, moment));
            runs.insert(key, last.unwrap_or_else(|| {
                let (database, home, event) = (Arc::clone(database), Arc::clone(home), Arc::clone(event));
                let must_repeat = Arc::<AtomicBool>::default();
                let repeat = Arc::clone(&must_repeat);
                let task = tokio::spawn(TimeSliced::new(Box::pin(async move {
                    if let Err(error) = run(&database, &home, &event, schedule, moment).await {
                        tracing::warn!(%error, database = %home.name, event = %event.name, "scheduled event failed");
                        let is_read_only = database.services.variables.writes().is_some();
                        repeat.store(is_outage(error.code) || is_read_only, Ordering::Relaxed);
                    }
                })));
                Run { version, moment, task, must_repeat }
            }));
        }
    }
    // A disabled event may be enabled again before its run ends.
    runs.extend(before.into_iter().filter(|(_, run)| !run.task.is_finished()));
    runs
}

async fn run(
    database: &Arc<Database>,
    home: &DbInfo,
    event: &Arc<ProgramInfo>,
    schedule: Schedule,
    (due, is_over): (i64, bool),
) -> Result<(), SqlError> {
    let mut session =
        database.session(SessionOptions { user: event.definer.user.clone(), ..SessionOptions::default() })?;
    let state = session.program_state();
    state.env.vars.set_known("autocommit", "ON");
    state.env.vars.set_known("time_zone", &schedule.time_zone);
    let claim = database.ddl().with_meta(|meta| {
        let (home, event) = (home.id, Arc::clone(event));
        Box::pin(async move { meta.claim_run_of(home, &event, due).await })
    });
    // An ALTER cancels the missed runs of a recurring event only.
    let is_current = schedule.every.is_none() || due + SECOND > event.altered;
    let is_due = is_current && claim.await.map_err(from_ddl)?;
    let outcome = if is_due { run_event(&mut session, home, event).await } else { Ok(()) };
    let state = session.program_state();
    state.transaction.rollback(state.env).await;
    if is_over {
        let disabled = schedule.preserve.then(|| ProgramInfo {
            schedule: Some(Schedule { disabled: true, ..schedule }),
            ..ProgramInfo::clone(event)
        });
        let cx = state.env.context(state.transaction);
        tidewater_schema::end_event(&cx, &mut schema::Host::new(&mut session), home, event, disabled).await?;
    }
    outcome
}

/// Observers see a run as the call of a procedure, with the event's body as its text.
async fn run_event(
    session: &mut dyn ProgramSession,
    home: &DbInfo,
    event: &Arc<ProgramInfo>,
) -> Result<(), SqlError> {
    let mut state = session.program_state();
    let invocation = state.invocation(home.name.as_str(), event, &[], None)?;
    state.env.current_db = Some(home.name.as_str().into());
    let meter = state.env.reset_meter();
    let mut request =
        Request::new(event.body.as_str().into(), tidewater_observe::StatementKind::CallProcedure);
    request.fingerprint = tidewater_parser::fingerprint(&request.sql, state.env.vars.hot.sql_mode);
    let running = RunningStatement::begin(state.env, request);
    let mut result = running.admit(&[]).await;
    if result.is_ok() {
        resource_groups::join_group_of(
            state.env,
            Some(&(event.definer.user.clone(), event.definer.host.clone())),
        );
        result = resource_groups::admit(state.env, None, running.sql()).await;
    }
    if result.is_ok() {
        result = metered(meter, run_program(session, invocation)).await.map(drop);
    }
    running.finish(result.as_ref().err());
    result
}
