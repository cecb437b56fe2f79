//! The last step: apply the rest of the source's log, compare again, and make the target independent.

use std::time::Duration;

use crate::check::{Report, variable};
use crate::error::{MigrateError, Result, refuse};
use crate::inventory::{Definition, Inventory};
use crate::migration::Migration;
use crate::options::Options;
use crate::server::{Server, literal, qualified};
use crate::snapshot::{Coordinates, wait_for_prepared_xa};
use crate::state::{self, Phase, SourceMark, State};
use crate::verify::{self, Changes, Proof, Rows};
use crate::{channel, inventory, tokens, way_back};

/// How long no row may change. Administrators can write despite `read_only`.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
const STILL_WRITTEN: &str =
    "the source is still being written to; stop all writers and events, then try again";

pub(crate) async fn switch(migration: &mut Migration, mut state: State, rows: Rows) -> Result<()> {
    Box::pin(prepare(migration, &mut state, rows)).await?;
    // A signal ends the program without an error message.
    println!("Replication has ended. If this command fails, keep the source's writes stopped and repeat it.");
    state.enter(&mut migration.target, Phase::Switching).await.map_err(unfinished)?;
    channel::remove(&mut migration.target).await.map_err(unfinished)?;
    Box::pin(finish(migration, state)).await.map_err(unfinished)
}

/// Continues after the point of no return. Either server may have been written to since.
pub(crate) async fn resume(migration: &mut Migration, mut state: State, options: &Options) -> Result<()> {
    if options.restart {
        return refuse(
            "--restart drops nothing after a switch, because the target may have writes of its own",
        );
    }
    if state.scope != migration.plan.scope {
        return refuse(format!("the switch from {} had other options; repeat them", state.scope.address));
    }
    if !options.switch {
        return refuse("an earlier switch was interrupted, and only --switch continues it");
    }
    channel::remove(&mut migration.target).await?;
    require_read_only(migration).await?;
    let mark = source_mark(migration).await?;
    if state.source_mark.as_ref() != Some(&mark) {
        Box::pin(compare_again(migration, &mut state, mark)).await?;
    }
    Box::pin(finish(migration, state)).await
}

/// Adds to an error after the point of no return that replication has ended, and what to do.
pub(crate) fn unfinished(error: MigrateError) -> MigrateError {
    MigrateError::SwitchUnfinished(Box::new(error))
}

/// Proves without the channel that the target lacks nothing. No earlier comparison of the rows can be trusted.
async fn compare_again(migration: &mut Migration, state: &mut State, mark: SourceMark) -> Result<()> {
    println!("The source may have changed since replication ended, so the servers are compared again");
    tokio::time::sleep(QUIET_PERIOD).await;
    let proof = match Box::pin(verify::verify(migration, state, Rows::Compared)).await {
        // Their advice includes --restart, which is no longer possible.
        Err(MigrateError::Mismatch(_) | MigrateError::Differences(_)) => {
            return refuse("the servers are no longer equal; see the errors above");
        }
        result => result?,
    };
    // Only the channel's filter could tell the writes to the moved databases from the others.
    if source_mark(migration).await? != mark {
        return refuse(
            "the source was written to during the comparison; stop all its writers, also those of other databases, \
             or finish by hand as the manual describes under \"An interrupted switch\"",
        );
    }
    raise_counters(&mut migration.target, &proof).await?;
    // The way back must not send the source what was repeated on the target to make them equal.
    state.way_back = proof.target_log.map(|start| (start.position.file.to_string(), start.position.offset));
    state.source_mark = Some(mark);
    state.enter(&mut migration.target, Phase::Switching).await
}

/// The steps after the removal of the channel. Each can be repeated.
async fn finish(migration: &mut Migration, mut state: State) -> Result<()> {
    way_back::announce(migration, state.way_back.take()).await?;
    let Migration { plan, source, target, .. } = migration;
    let databases = inventory::databases(source, &plan.scope).await?;
    let runs_events = state.baseline.as_ref().is_none_or(|baseline| baseline.runs_events);
    let enabled = "SELECT event_schema, event_name FROM information_schema.events WHERE status = 'ENABLED'";
    for [database, name] in source.rows(enabled).await? {
        if databases.contains(&database) && !plan.scope.excludes(&database, &name) {
            let statement = enabling_statement(target, &database, &name).await?;
            if runs_events {
                target.run(&statement).await?;
            } else {
                let statement = statement.replace(char::is_control, " ");
                println!(
                    "An event stays disabled, because event_scheduler was off on the source. To run it: {statement};"
                );
            }
        }
    }
    state::remove(target).await?;
    println!(
        "The migration is complete. Point the application at {}:{}.",
        plan.target.host, plan.target.port
    );
    Ok(())
}

/// Everything before the point of no return. After a failure, the target is still a replica.
async fn prepare(migration: &mut Migration, state: &mut State, rows: Rows) -> Result<()> {
    require_read_only(migration).await?;
    migration.start_channel(state).await?;
    way_back::check(migration).await?;
    migration.report.conclude()?;
    // The log of a shared server keeps growing, so only the changes that pass the filter are counted.
    let changes = catch_up(migration, &state.databases).await?;
    tokio::time::sleep(QUIET_PERIOD).await;
    if catch_up(migration, &state.databases).await? != changes {
        return refuse(STILL_WRITTEN);
    }
    let proof = Box::pin(verify::verify(migration, state, rows)).await?;
    // It is read before the last changes are applied, so that it covers nothing that the target lacks.
    let mark = source_mark(migration).await?;
    if catch_up(migration, &proof.source.databases).await? != proof.changes
        || mark.fingerprint != proof.source.fingerprint()
    {
        return refuse(STILL_WRITTEN);
    }
    channel::stop(&mut migration.target).await?;
    let result = async {
        raise_counters(&mut migration.target, &proof).await?;
        way_back::establish(migration, proof.target_log.as_ref()).await
    };
    if let Err(error) = result.await {
        migration.start_channel(state).await?;
        return Err(error);
    }
    state.way_back = proof.target_log.map(|start| (start.position.file.to_string(), start.position.offset));
    state.source_mark = Some(mark);
    Ok(())
}

async fn require_read_only(migration: &mut Migration) -> Result<()> {
    let is_whole_server = migration.plan.scope.databases.is_empty();
    if is_whole_server && variable(&mut migration.source, "read_only").await? == "OFF" {
        return refuse(
            "the source still accepts writes; stop the application and run SET GLOBAL read_only = ON there",
        );
    }
    Ok(())
}

async fn source_mark(migration: &mut Migration) -> Result<SourceMark> {
    let Migration { plan, source, .. } = migration;
    let fingerprint =
        Box::pin(Inventory::read(source, &plan.scope, &mut Report::default())).await?.fingerprint();
    wait_for_prepared_xa(source).await?;
    let position = Coordinates::current(source).await?.position;
    Ok(SourceMark { file: position.file.to_string(), offset: position.offset, fingerprint })
}

async fn catch_up(migration: &mut Migration, databases: &[String]) -> Result<Changes> {
    channel::wait_for(&mut migration.target, &Coordinates::current(&mut migration.source).await?).await?;
    Changes::read(&mut migration.target, databases).await
}

/// The log does not have the `AUTO_INCREMENT` values of failed inserts, which the target would assign again.
async fn raise_counters(target: &mut Server, proof: &Proof) -> Result<()> {
    let counter = |table: &Definition| {
        let tokens = tokens::split(table.sql.as_bytes());
        let option = tokens.windows(3).find(|words| words[0].is("AUTO_INCREMENT") && words[1].is("="))?;
        option[2].text().parse::<u64>().ok().filter(|_| table.kind == "TABLE")
    };
    for table in &proof.source.definitions {
        let Some(next) = counter(table) else { continue };
        let is_copy = |other: &&Definition| {
            other.kind == table.kind && other.name.to_lowercase() == table.name.to_lowercase()
        };
        if proof.target.definitions.iter().find(is_copy).is_some_and(|copy| counter(copy).unwrap_or(1) < next)
        {
            target.run(&format!("ALTER TABLE {} AUTO_INCREMENT = {next}", table.name)).await?;
        }
    }
    Ok(())
}

/// Without DEFINER, ALTER EVENT would make the event run as the migrating account.
async fn enabling_statement(target: &mut Server, database: &str, name: &str) -> Result<String> {
    let event = format!("event_schema = {} AND event_name = {}", literal(database), literal(name));
    let [definer] =
        target.row(&format!("SELECT definer FROM information_schema.events WHERE {event}")).await?;
    let (user, host) = definer.rsplit_once('@').unwrap_or((&definer, "%"));
    Ok(format!(
        "ALTER DEFINER = {}@{} EVENT {} ENABLE",
        literal(user),
        literal(host),
        qualified(database, name)
    ))
}
