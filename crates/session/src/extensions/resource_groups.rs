//! Connects `tidewater_groups` to the node, its sessions and its jobs.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_analyze::AnalyzeHost;
use tidewater_groups::{Membership, Request, ResourceGroups, TaskType};
use tidewater_parser::ast::{AlterDatabase, Command, ResourceCommand, Statement, XaCommand};
use tidewater_types::{SqlError, Warning, WarningLevel};

use super::{CommandHandler, Effect, Extensions, JobScope, ResultTable, Service, StatementContext};
use crate::database::Database;
use crate::environment::Environment;
use crate::error::{from_exec, unsupported};
use crate::programs::ProgramSession;
use crate::session::analyze;

pub(super) fn register(extensions: &mut Extensions) {
    let groups = Arc::<ResourceGroups>::default();
    for table in tidewater_groups::tables(&groups) {
        extensions.add_table(table);
    }
    let control = Arc::new(ResourceControl(Arc::clone(&groups)));
    extensions.provide(groups).add_service(control.clone()).add_commands(control);
    extensions.add_job("resource_groups", ResourceGroups::INTERVAL, JobScope::EveryNode, |db| {
        Box::pin(async move { of(&db).round(&db.services).await })
    });
}

pub(crate) fn of(db: &Database) -> Arc<ResourceGroups> {
    db.extension().expect("every node has the built-in extensions")
}

struct ResourceControl(Arc<ResourceGroups>);

#[async_trait]
impl Service for ResourceControl {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        let groups = Arc::clone(&self.0);
        db.ddl().meter_backfills(move || groups.background_meter(TaskType::DDL));
        Ok(())
    }

    async fn reload(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        self.0.reload(&db.services).await
    }

    async fn stop(&self) {
        self.0.stop();
    }
}

#[async_trait]
impl CommandHandler for ResourceControl {
    fn effect(&self, command: &Command) -> Option<Effect> {
        use ResourceCommand::{Alter, Create, Drop};
        match command {
            Command::Resource(Create(_) | Alter(_) | Drop(_)) => Some(Effect::Write),
            Command::Resource(_) => Some(Effect::Read),
            _ => None,
        }
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let (Command::Resource(command), Some(process)) = (command, db.processes.get(cx.connection_id()))
        else {
            return Err(unsupported("resource group statements in an internal session"));
        };
        let (accounts, plan) = (db.accounts(), |statement: &Statement| plan_fingerprint(db, cx, statement));
        let result =
            tidewater_groups::run_command(cx, &self.0, &process.group, &accounts, &plan, command).await?;
        if !matches!(command, ResourceCommand::Set(_) | ResourceCommand::ShowCreate(_)) {
            db.reload_services(cx).await?;
        }
        Ok(result)
    }
}

fn plan_fingerprint(
    db: &Arc<Database>,
    cx: &StatementContext,
    statement: &Statement,
) -> Result<u64, SqlError> {
    let mut session = db.internal_session()?;
    let env = session.program_state().env;
    (env.current_db, env.vars) = (cx.current_db.clone(), cx.vars.clone());
    Ok(tidewater_planner::fingerprint(&analyze::Host(&mut session).plan(statement)?.plan.root))
}

/// Assigns a session to the group of an account.
pub(crate) fn join_group_of(env: &Environment, account: Option<&(String, String)>) {
    let accounts = env.db.accounts();
    env.process.group.assign(account.and_then(|(user, host)| accounts.find(user, host)?.resource_group()));
}

/// Fails if CREATE USER or ALTER USER names a group that cannot be assigned.
pub(crate) fn check_account_option(env: &Environment, statement: &Statement) -> Result<(), SqlError> {
    let group = match statement {
        Statement::CreateUser(create) => create.options.resource_group(),
        Statement::AlterUser(alter) => alter.options.resource_group(),
        _ => None,
    };
    group.map_or(Ok(()), |group| env.groups.check_assignable(&env.db.services, group))
}

/// Whether a statement must pass [`admit`].
#[inline]
pub(crate) fn applies(env: &Environment, statement: &Statement) -> bool {
    (env.groups.is_active() || tidewater_tuning::resource_group_hint(statement).is_some()) && !env.internal
}

/// Waits until the resource group lets a statement, or the body of an event, start.
pub(crate) async fn admit(
    env: &Environment,
    statement: Option<&Statement>,
    sql: &Arc<str>,
) -> Result<(), SqlError> {
    let (process, services) = (&env.process, &env.db.services);
    // The statements of a stored program belong to the group of the calling statement.
    if process.meter.is_governed() {
        if let Some(pause) =
            tidewater_meter::pause().filter(|_| !statement.is_some_and(Membership::is_exempt))
        {
            pause.await;
        }
        return process.interrupt.check().map_err(from_exec);
    }
    let hinted_group = statement.and_then(tidewater_tuning::resource_group_hint).and_then(|hint| {
        let warn = |error: SqlError| {
            env.statement.warnings.push(Warning {
                level: WarningLevel::Warning,
                code: error.code,
                message: error.message,
            });
        };
        Membership::follow_hint(&env.groups, services, &env.names(), hint).map_err(warn).ok()
    });
    if !env.groups.is_active() {
        return Ok(());
    }
    let (vars, meter, interrupt) = (&env.vars, &process.meter, &process.interrupt);
    process
        .group
        .admit(&env.groups, Request { services, vars, meter, interrupt, statement, sql, hinted_group })
        .await
}

/// Admits a command under the rules of the statement that it resembles.
pub(crate) async fn admit_command(env: &Environment, command: &Command, sql: &str) -> Result<(), SqlError> {
    let model = match command {
        // Like a schema change, these wait for their group but have no query limit.
        Command::Import(_) | Command::Recommend(_) | Command::Xa(XaCommand::Start(_)) => {
            Statement::AlterDatabase(AlterDatabase { name: None, options: Vec::new() })
        }
        // A branch holds locks, so the statements that end it are charged without waiting.
        Command::Xa(_) => Statement::Commit(Default::default()),
        _ => return Ok(()),
    };
    if applies(env, &model) { admit(env, Some(&model), &sql.into()).await } else { Ok(()) }
}

/// Runs the round of a job in the background group.
pub(crate) fn in_background<'a, T: 'a>(
    db: &Database,
    task: TaskType,
    round: BoxFuture<'a, T>,
) -> BoxFuture<'a, T> {
    match of(db).background_meter(task) {
        Some(meter) => Box::pin(meter.into_run(round)),
        None => round,
    }
}

/// Whether the caller is a background job, whose meter also measures the statements that it runs.
pub(crate) fn is_in_background() -> bool {
    tidewater_meter::current_governor().is_some_and(|governor| governor.class().is_background)
}
