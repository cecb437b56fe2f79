//! The last step: apply the rest of the source's log, and make the target independent.

use std::time::Duration;

use crate::check::variable;
use crate::error::{Result, refuse};
use crate::options::Plan;
use crate::server::{Server, literal, qualified};
use crate::snapshot::Coordinates;
use crate::state::{self, Phase, State};
use crate::{channel, inventory};

/// How long no row may change. Administrators can write despite `read_only`.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

pub(crate) async fn switch(
    plan: &Plan,
    source: &mut Server,
    target: &mut Server,
    mut state: State,
) -> Result<()> {
    if state.phase < Phase::Switching {
        drain(plan, source, target).await?;
        state.enter(target, Phase::Switching).await?;
    }
    channel::remove(target).await?;
    // Events may write as soon as they are enabled.
    if variable(target, "log_bin").await? == "ON" {
        print_way_back(plan, source, &Coordinates::current(target).await?);
    }
    let databases = inventory::databases(source, &plan.scope).await?;
    let enabled = "SELECT event_schema, event_name FROM information_schema.events WHERE status = 'ENABLED'";
    for [database, name] in source.rows(enabled).await? {
        if databases.contains(&database) && !plan.scope.excludes(&database, &name) {
            enable_event(target, &database, &name).await?;
        }
    }
    state::remove(target).await?;
    println!(
        "The migration is complete. Point the application at {}:{}.",
        plan.target.host, plan.target.port
    );
    Ok(())
}

async fn drain(plan: &Plan, source: &mut Server, target: &mut Server) -> Result<()> {
    let is_whole_server = plan.scope.databases.is_empty();
    if is_whole_server && variable(source, "read_only").await? == "OFF" {
        return refuse(
            "the source still accepts writes; stop the application and run SET GLOBAL read_only = ON there",
        );
    }
    channel::start(target).await?;
    let mut counts = Vec::new();
    // The log of a shared server keeps growing, so only the changes that pass the filter are counted.
    for pause in [Duration::ZERO, QUIET_PERIOD] {
        tokio::time::sleep(pause).await;
        channel::wait_for(target, &Coordinates::current(source).await?).await?;
        let [.., applied_rows] = channel::status(target).await?;
        counts.push(applied_rows);
    }
    if counts[0] != counts[1] {
        return refuse("the source is still being written to; stop all writers and events, then try again");
    }
    Ok(())
}

/// Without DEFINER, ALTER EVENT would make the event run as the migrating account.
async fn enable_event(target: &mut Server, database: &str, name: &str) -> Result<()> {
    let event = format!("event_schema = {} AND event_name = {}", literal(database), literal(name));
    let [definer] =
        target.row(&format!("SELECT definer FROM information_schema.events WHERE {event}")).await?;
    let (user, host) = definer.rsplit_once('@').unwrap_or((&definer, "%"));
    target
        .run(&format!(
            "ALTER DEFINER = {}@{} EVENT {} ENABLE",
            literal(user),
            literal(host),
            qualified(database, name)
        ))
        .await
}

fn print_way_back(plan: &Plan, source: &Server, start: &Coordinates) {
    let mut statement = format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST = {}, SOURCE_PORT = {}, SOURCE_SSL = 1,\n    \
         SOURCE_USER = '...', SOURCE_PASSWORD = '...', {};",
        literal(&plan.target.host),
        plan.target.port,
        channel::options_of(&start.position)
    );
    if source.connection.is_mariadb() {
        statement = statement.replace("REPLICATION SOURCE", "MASTER").replace("SOURCE_", "MASTER_");
    }
    println!("To keep the old server up to date for a rollback, run on it:\n  {statement}\n  START REPLICA;");
}
