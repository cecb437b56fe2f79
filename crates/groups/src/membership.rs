//! The group of a session, and the admission of its statements.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_meter::{Governor, Meter, Usage};
use tidewater_parser::ast::{Hint, HintArg, Statement};
use tidewater_statement::error::from_exec;
use tidewater_statement::{Interrupt, Names, Services};
use tidewater_sysvars::SessionVariables;
use tidewater_types::SqlError;
use tokio::time::timeout;

use crate::definition::TaskType;
use crate::errors::{THROTTLED, invalid};
use crate::governor::Governed;
use crate::runaway::Query;
use crate::watch::WatchKind;
use crate::{DEFAULT_GROUP, ResourceGroups};

const ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);

/// The resource group of a session and of its running statement.
#[derive(Default)]
pub struct Membership(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None` for the default group.
    assigned: Option<String>,
    running: Weak<Governed>,
}

/// A top-level statement that asks to run.
pub struct Request<'a> {
    /// The node.
    pub services: &'a Arc<Services>,
    /// The session's variables.
    pub vars: &'a SessionVariables,
    /// The statement's meter.
    pub meter: &'a Meter,
    /// The session's interrupt.
    pub interrupt: &'a Interrupt,
    /// The statement; `None` for the body of an event.
    pub statement: Option<&'a Statement>,
    /// Its text.
    pub sql: &'a Arc<str>,
    /// The result of [`Membership::follow_hint`].
    pub hinted_group: Option<String>,
}

impl Membership {
    /// Assigns the session to a group, or to the default group.
    pub fn assign(&self, group: Option<&str>) {
        self.0.lock().assigned = group.map(str::to_owned);
    }

    /// Returns the group of the running statement, or otherwise that of the session.
    pub fn current_group(&self, node: &ResourceGroups) -> String {
        let group = self.running().map(|running| running.group());
        let group = group.or_else(|| node.find(self.0.lock().assigned.as_deref()?));
        group.map_or_else(|| DEFAULT_GROUP.to_owned(), |group| group.name.clone())
    }

    /// Returns the group that a `RESOURCE_GROUP` hint names, if the account may use it.
    pub fn follow_hint(
        node: &ResourceGroups,
        services: &Services,
        names: &Names,
        hint: &Hint,
    ) -> Result<String, SqlError> {
        let name = match &hint.args[..] {
            [HintArg::Table { schema: None, name, .. }] => name.0.to_lowercase(),
            [HintArg::Text(name)] => name.to_lowercase(),
            _ => return Err(invalid("The RESOURCE_GROUP hint takes the name of one group")),
        };
        check_switch(node, services, names, &name).map(|()| name)
    }

    /// Subjects a statement to its group until the meter releases its governor, and waits until it may start.
    pub async fn admit(&self, node: &Arc<ResourceGroups>, request: Request<'_>) -> Result<(), SqlError> {
        let governed = Arc::new(self.governor(node, &request)?);
        self.0.lock().running = Arc::downgrade(&governed);
        request.meter.govern(governed.clone());
        governed.check_watches(&[WatchKind::Exact, WatchKind::Similar])?;
        // Parsing is charged later, so that the statement waits only for earlier work.
        if let Some(mut pause) = governed.pause(&Usage::default())
            && !request.statement.is_some_and(Self::is_exempt)
        {
            // A wait for higher priorities has no timeout.
            while timeout(ADMISSION_TIMEOUT, &mut pause).await.is_err() {
                if governed.is_over_rate() {
                    governed.group().totals.lock().rejected += 1;
                    return Err(THROTTLED.with(&[]));
                }
            }
            request.interrupt.check().map_err(from_exec)?;
        }
        governed.start_limit(request.meter);
        Ok(())
    }

    /// Whether a statement starts without waiting, because it releases locks or serves to end an overload.
    pub fn is_exempt(statement: &Statement) -> bool {
        matches!(
            statement,
            Statement::Commit(_)
                | Statement::Rollback(_)
                | Statement::UnlockTables
                | Statement::Kill(_)
                | Statement::Show(_)
        )
    }

    fn governor(&self, node: &Arc<ResourceGroups>, request: &Request<'_>) -> Result<Governed, SqlError> {
        let named = request
            .hinted_group
            .as_deref()
            .or(self.0.lock().assigned.as_deref())
            .and_then(|it| node.find(it));
        // The session's group may have been dropped.
        let group = named.map_or_else(|| node.known(DEFAULT_GROUP), Ok)?;
        group.totals.lock().statements += 1;
        let task = match request.statement {
            _ if node.background.load().is_none() => None,
            Some(Statement::Analyze(_)) => Some(TaskType::STATISTICS),
            _ => TaskType::named(request.vars.by_name("tidb_request_source_type")),
        };
        let is_checked = request.statement.is_none_or(can_run_away)
            && (group.definition.load().query_limit.is_some() || !group.watches.read().is_empty());
        let query =
            || Query::new(request.services, request.vars, Arc::clone(&group), Arc::clone(request.sql));
        let query = is_checked.then(query).map(Box::new);
        let mut governed = Governed::new(node, group, task);
        (governed.interrupt, governed.query) = (Some(request.interrupt.clone()), query);
        Ok(governed)
    }

    /// Applies the watches for the plan of the running statement.
    pub fn check_plan(&self, fingerprint: u64) -> Result<(), SqlError> {
        let Some(running) = self.running() else { return Ok(()) };
        let is_first =
            running.query.as_ref().is_some_and(|query| query.plan_fingerprint.set(fingerprint).is_ok());
        if is_first { running.check_watches(&[WatchKind::Plan]) } else { Ok(()) }
    }

    /// Applies the query limit, and fails if the running statement is killed as a runaway query.
    #[inline]
    pub fn check_limit(&self, meter: &Meter) -> Result<(), SqlError> {
        let running = meter.is_governed().then(|| self.running()).flatten();
        running.filter(|running| running.query.is_some()).map_or(Ok(()), |running| {
            running.check_limit(&meter.usage());
            running.verdict()
        })
    }

    fn running(&self) -> Option<Arc<Governed>> {
        self.0.lock().running.upgrade()
    }
}

/// Schema changes and administrative statements are not subject to query limits.
pub(crate) fn can_run_away(statement: &Statement) -> bool {
    statement.is_plannable()
        || matches!(
            statement,
            Statement::Call(_) | Statement::Do(_) | Statement::Explain(_) | Statement::Set(_)
        )
}

/// Fails unless the account may choose this group for a session or statement.
pub(crate) fn check_switch(
    node: &ResourceGroups,
    services: &Services,
    names: &Names,
    group: &str,
) -> Result<(), SqlError> {
    if services.variables.is_on("tidb_resource_control_strict_mode") {
        names.require_admin("SUPER or RESOURCE_GROUP_ADMIN or RESOURCE_GROUP_USER")?;
    }
    node.check_assignable(services, group)
}
