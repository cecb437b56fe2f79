//! What this node keeps copies of is loaded again when another node has changed it: accounts, global variables,
//! statistics.
//!
//! A change increments a counter in the store ([`Notices`]). For accounts and global variables it does so in its own
//! transaction, and the statement then waits until every live node has acknowledged the new counter.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tidewater_ddl::Notices;
use tidewater_statement::{Interrupt, WarningList};
use tidewater_types::internal::outage::is_outage;
use tidewater_types::{ErrorCode, SqlError, Warning};
use tokio::time::timeout;

use crate::database::Database;
use crate::environment::Environment;
use crate::error::from_ddl;
use crate::write_fence::wait_for_permits;

/// Pause after a copy could not be loaded.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Several leases, so that only a live node that cannot load a change exceeds it.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until a committed change of accounts, bindings or variables is in force on every live node. The change stands
/// even if the wait is killed or times out, so that is a warning.
pub(crate) async fn wait_for_other_nodes(env: &Environment) {
    wait_for_acknowledgements(&env.db, &env.process.interrupt, &env.statement.warnings).await;
}

pub(crate) async fn wait_for_acknowledgements(db: &Database, interrupt: &Interrupt, warnings: &WarningList) {
    let wait = async {
        while let Err(error) = db.ddl().wait_for_acknowledgements().await {
            tracing::warn!(%error, "failed to read the acknowledgements of other SQL nodes");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let wait = Box::pin(async { timeout(ACKNOWLEDGEMENT_TIMEOUT, wait).await });
    if db.ddl().is_one_of_several() && !matches!(interrupt.interruptible(wait).await, Ok(Ok(()))) {
        let message = "The change is committed, but not every SQL node has confirmed that it is in effect";
        warnings.push(Warning::new(ErrorCode::UnknownError, message));
    }
}

/// Loads the global variables, accounts and bindings that have changed since `loaded`, and acknowledges them.
pub(crate) async fn settings(database: &Arc<Database>, loaded: &mut Option<Notices>) -> Result<(), SqlError> {
    let Some(current) = current_notices(database) else { return Ok(()) };
    let variables = loaded.is_none_or(|loaded| loaded.variables != current.variables);
    let accounts = loaded.is_none_or(|loaded| loaded.accounts != current.accounts);
    let writes = database.services.variables.writes();
    let loading = load(database, *loaded, current).await;
    if variables {
        // Not for `read_only` that was already set, under which administrators may keep writing.
        if database.services.variables.writes().is_some_and(|now| Some(now) != writes) {
            Box::pin(wait_for_writers(database, current)).await?;
        }
    }
    loading?;
    if accounts {
        database.plans.bindings().reload(&database.services).await?;
    }
    if variables || accounts {
        database.ddl().acknowledge(current).await.map_err(from_ddl)?;
    }
    *loaded = Some(current);
    Ok(())
}

/// Loads the accounts and global variables that have changed, and releases the statements that wait for them.
async fn load(database: &Arc<Database>, loaded: Option<Notices>, current: Notices) -> Result<(), SqlError> {
    let accounts = match loaded.is_none_or(|loaded| loaded.accounts != current.accounts) {
        true => crate::privileges::catch_up(database, current.accounts).await,
        false => Ok(()),
    };
    // Only a statement can repair a damaged grant table, so the old accounts stay in use.
    let is_final = !accounts.as_ref().is_err_and(|error| is_outage(error.code));
    let release = || {
        if is_final {
            database.missed_settings.record_loaded(current);
        }
    };
    match loaded.is_none_or(|loaded| loaded.variables != current.variables) {
        true => database.load_global_variables_and(release).await?,
        false => release(),
    }
    accounts
}

/// Delays the acknowledgement of `read_only` until this node's earlier commits have ended, or the statement has warned
/// that they have not. Later settings take effect meanwhile.
async fn wait_for_writers(database: &Arc<Database>, mut loaded: Notices) -> Result<(), SqlError> {
    let mut permits = pin!(timeout(ACKNOWLEDGEMENT_TIMEOUT + RETRY_PAUSE, wait_for_permits(database)));
    while database.services.variables.writes().is_some() && timeout(RETRY_PAUSE, &mut permits).await.is_err()
    {
        let Some(current) = current_notices(database) else { break };
        load(database, Some(loaded), current).await?;
        loaded = current;
    }
    Ok(())
}

/// Responds to the requests of other nodes, and loads the statistics that have changed since `loaded`.
pub(crate) async fn statistics_and_requests(
    database: &Database,
    loaded: &mut Option<Notices>,
) -> Result<(), SqlError> {
    let Some(current) = current_notices(database) else { return Ok(()) };
    // Requests come first, because a statement waits for the response.
    if loaded.is_none_or(|loaded| loaded.questions != current.questions) {
        database.answer_node_requests().await?;
    }
    if loaded.is_none_or(|loaded| loaded.statistics != current.statistics) {
        database.stats.reload(&database.services).await?;
    }
    *loaded = Some(current);
    Ok(())
}

pub(crate) fn current_notices(database: &Database) -> Option<Notices> {
    database.ddl().notices().map(|notices| *notices.borrow())
}
