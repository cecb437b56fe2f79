//! What this node keeps copies of is loaded again when another node has changed it: accounts, global variables,
//! statistics.
//!
//! A change increments a counter in the store ([`Notices`]). For accounts and global variables it does so in its own
//! transaction, and the statement then waits until every live node has acknowledged the new counter.

use std::sync::Arc;
use std::time::Duration;

use tidewater_ddl::Notices;
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::database::Database;
use crate::error::from_ddl;
use crate::session::Session;

/// Pause after a copy could not be loaded.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Several leases, so that only a live node that cannot load a change exceeds it.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Each group has its own task, so that loading statistics does not delay the statements that wait for this node.
#[derive(Clone, Copy)]
enum Group {
    Acknowledged,
    Other,
}

/// Waits until a committed change of accounts or global variables is in force on every live node. The change stands
/// even if the wait is killed or times out, so that is a warning.
pub(crate) async fn wait_for_other_nodes(session: &Session) {
    let wait = async {
        while let Err(error) = session.env.db.ddl().wait_for_acknowledgements().await {
            tracing::warn!(%error, "failed to read the acknowledgements of other SQL nodes");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let wait = Box::pin(async { tokio::time::timeout(ACKNOWLEDGEMENT_TIMEOUT, wait).await });
    if session.env.db.ddl().is_one_of_several()
        && !matches!(session.env.process.interrupt.interruptible(wait).await, Ok(Ok(())))
    {
        let message = "The change is committed, but not every SQL node has confirmed that it is in force";
        session.env.statement.warnings.push(Warning::new(ErrorCode::UnknownError, message));
    }
}

/// Starts to follow the counters; ends with the database. Alone on a cluster there is nothing to follow.
pub(crate) fn spawn(database: &Arc<Database>) {
    follow(database, Group::Acknowledged);
    follow(database, Group::Other);
}

fn follow(database: &Arc<Database>, group: Group) {
    let Some(mut notices) = database.ddl().notices() else { return };
    let database = Arc::downgrade(database);
    tokio::spawn(async move {
        // Something may have changed between our first loading and our first look.
        let mut loaded = None;
        loop {
            let told = *notices.borrow_and_update();
            let Some(database) = database.upgrade() else { return };
            if database.ddl().is_stopped() {
                return;
            }
            if let Err(error) = load(&database, group, loaded, told).await {
                tracing::warn!(%error, "changes of another node were not loaded");
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            drop(database);
            loaded = Some(told);
            if notices.changed().await.is_err() {
                return;
            }
        }
    });
}

async fn load(
    database: &Arc<Database>,
    group: Group,
    loaded: Option<Notices>,
    told: Notices,
) -> Result<(), SqlError> {
    let is_new =
        |count: fn(&Notices) -> u64| loaded.as_ref().is_none_or(|loaded| count(loaded) != count(&told));
    match group {
        Group::Acknowledged => {
            let (variables, accounts) =
                (is_new(|notices| notices.variables), is_new(|notices| notices.accounts));
            if variables {
                database.load_global_variables().await?;
            }
            if accounts {
                crate::privileges::catch_up(database, told.accounts).await?;
                database.reload_bindings().await?;
            }
            if variables || accounts {
                database.ddl().acknowledge(told).await.map_err(from_ddl)?;
            }
        }
        Group::Other => {
            // Somebody is waiting for the answer.
            if is_new(|notices| notices.questions) {
                database.answer_node_requests().await?;
            }
            if is_new(|notices| notices.statistics) {
                database.load_statistics().await?;
            }
        }
    }
    Ok(())
}

impl Database {
    /// Tells other nodes what to load again.
    pub(crate) async fn notify(&self, bump: fn(&mut Notices)) -> Result<(), SqlError> {
        self.ddl().notify(bump).await.map_err(from_ddl)
    }
}
