//! Compares both servers at the same place in the source's log, while the application keeps writing.

use crate::accounts::{self, Selection};
use crate::check::{self, Report, variable};
use crate::error::{MigrateError, Result, refuse};
use crate::inventory::{self, Inventory};
use crate::migration::Migration;
use crate::options::{Plan, Scope};
use crate::server::{Server, list, literal};
use crate::snapshot::{Coordinates, Snapshot};
use crate::state::{Baseline, Phase, State};
use crate::{channel, definitions, rows, schema, settings};

/// How often the comparison begins again because a definition has changed.
const ATTEMPTS_MAX: u32 = 5;

/// The moment at which the servers were equal.
pub(crate) struct Proof {
    pub(crate) source: Inventory,
    pub(crate) target: Inventory,
    pub(crate) changes: Changes,
    /// Every later write to the target follows this place in its log.
    pub(crate) target_log: Option<Coordinates>,
}

/// Differs after the target has applied any change of rows, or run any schema change in the moved databases.
#[derive(PartialEq)]
pub(crate) struct Changes {
    applied_rows: String,
    last_schema_job: String,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rows {
    Compared,
    Trusted,
}

/// Prints the differences. If there are any, the migration is no longer verified.
/// In `Phase::Switching` there is no channel, so the servers are compared as they are, and the phase stays.
pub(crate) async fn verify(migration: &mut Migration, state: &mut State, rows: Rows) -> Result<Proof> {
    let baseline = state.baseline.clone().unwrap_or_default();
    let (proof, mut snapshot, mut replicas) = align(migration, &baseline, state.phase).await?;
    let Migration { plan, source, target, report } = migration;
    settings::compare(source, target, report).await?;
    check::visibility(source, &plan.scope, &proof.source.databases, report).await?;
    check::names(source, &plan.scope, &proof.source, report).await?;
    definitions::compare(plan, source, &proof.source, &proof.target.definitions, report).await?;
    schema::check_definers(target, report).await?;
    let mut compared = format!("{} definitions", proof.source.definitions.len());
    for (side, inventory) in [("source", &proof.source), ("target", &proof.target)] {
        if baseline.has_accounts && inventory.accounts.is_none() {
            report.error(format!(
                "the accounts were copied, but cannot be compared; the {side} account needs SELECT on mysql.*"
            ));
        }
    }
    if let (Some(ours), true) =
        (&proof.target.accounts, proof.source.accounts.is_some() && baseline.has_accounts)
    {
        let selection = Selection::new(plan, source, &proof.source, &baseline, report);
        accounts::compare(plan, source, &selection, ours, &baseline, report).await?;
        compared += &format!(", {} accounts", selection.accounts.len());
    }
    state.adopt(plan, &proof.source);
    let outcome = match rows {
        Rows::Compared => {
            Some(rows::compare(&mut snapshot.readers, &mut replicas, &proof.source.tables, report).await?)
        }
        Rows::Trusted => None,
    };
    let count = report.conclude_comparison();
    if state.phase < Phase::Switching {
        state.enter(target, if count > 0 { Phase::Following } else { state.phase }).await?;
    }
    let (position, tables) = (&snapshot.coordinates.position, proof.source.tables.len());
    match outcome {
        Some(outcome) if outcome.different_tables > 0 => {
            return Err(MigrateError::Mismatch(outcome.different_tables));
        }
        _ if count > 0 => return Err(MigrateError::Differences(count)),
        Some(outcome) => println!("Checksums match at {position}: {tables} tables, {} rows.", outcome.rows),
        None => println!("The rows were not compared again."),
    }
    println!("Also compared: {compared} and the settings.");
    Ok(proof)
}

/// Returns the definitions of both servers, a snapshot of the source, and connections that see the same transactions
/// on the target.
async fn align(
    migration: &mut Migration,
    baseline: &Baseline,
    phase: Phase,
) -> Result<(Proof, Snapshot, Vec<Server>)> {
    let Migration { plan, source, target, report } = migration;
    for _ in 0..ATTEMPTS_MAX {
        // Definitions have no snapshot, so they are read before and after the one of the rows.
        let before = Box::pin(Inventory::read(source, &plan.scope, report)).await?;
        let fingerprint = before.fingerprint();
        if phase < Phase::Switching {
            channel::stop(target).await?;
        }
        let aligned = Box::pin(align_stopped(plan, target, before, baseline, phase, report)).await;
        if phase < Phase::Switching {
            channel::start(target).await?;
        }
        let aligned = aligned?;
        if Box::pin(Inventory::read(source, &plan.scope, &mut Report::default())).await?.fingerprint()
            == fingerprint
        {
            aligned.0.source.unreadable.iter().for_each(|text| report.error(text.clone()));
            return Ok(aligned);
        }
    }
    refuse("definitions or accounts keep changing on the source; run this command again later")
}

async fn align_stopped(
    plan: &Plan,
    target: &mut Server,
    source: Inventory,
    baseline: &Baseline,
    phase: Phase,
    report: &mut Report,
) -> Result<(Proof, Snapshot, Vec<Server>)> {
    let (snapshot, mut replicas) = (Snapshot::take(plan, &source.tables).await?, Vec::new());
    if phase < Phase::Switching {
        channel::advance_to(target, &snapshot.coordinates).await?;
    }
    let changes = Changes::read(target, &source.databases).await?;
    let has_log = variable(target, "log_bin").await? == "ON";
    let target_log = if has_log { Some(Coordinates::current(target).await?) } else { None };
    for _ in &snapshot.readers {
        let mut replica = Server::target(plan).await?;
        replica.begin_snapshot().await?;
        replicas.push(replica);
    }
    let mut databases = inventory::databases(target, &Scope::default()).await?;
    databases.retain(|name| {
        source.databases.iter().any(|moved| moved.to_lowercase() == name.to_lowercase())
            || (plan.scope.databases.is_empty() && !baseline.has_database(name))
    });
    let ours = Inventory::of(target, &plan.scope, databases, report).await?;
    ours.unreadable.iter().for_each(|text| report.error(format!("on the target, {text}")));
    Ok((Proof { source, target: ours, changes, target_log }, snapshot, replicas))
}

impl Changes {
    pub(crate) async fn read(target: &mut Server, databases: &[String]) -> Result<Self> {
        let [.., applied_rows] = channel::status(target).await?;
        let names =
            list(databases.iter().map(|name| literal(&name.to_lowercase())).chain(["NULL".to_owned()]));
        let jobs =
            format!("SELECT MAX(job_id) FROM information_schema.ddl_jobs WHERE LOWER(db_name) IN ({names})");
        let [last_schema_job] = target.row(&jobs).await?;
        Ok(Self { applied_rows, last_schema_job })
    }
}
