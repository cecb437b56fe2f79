//! Registers the statements, the status table and the jobs of log backup.

mod names;
mod options;
mod restore;
mod rewrite;
mod show;
mod statements;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_groups::{ResourceGroups, TaskType};
use tidewater_parser::ast::{BackupCommand, Command};
use tidewater_session::extensions::{CommandHandler, Effect, JobScope, Service};
use tidewater_session::{Database, Extensions};
use tidewater_statement::error::{tidb_error, unsupported};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_types::SqlError;

use crate::error::{ArchiveError, Result};
use crate::log::LogTask;
use crate::storage::Patience;
use crate::time::micros;

/// Adds `BACKUP`, `RESTORE` and log backup to a SQL node.
pub fn register(extensions: &mut Extensions) {
    let backups = Arc::<Backups>::default();
    extensions
        .add_service(backups.clone())
        .add_commands(backups.clone())
        .add_table(show::status_table(&backups));
    extensions.add_job("log_backup", Duration::from_secs(1), JobScope::EveryNode, move |db| {
        let backups = Arc::clone(&backups);
        Box::pin(async move { Ok(backups.round(&db).await?) })
    });
    // Listing a large archive takes long, and must not delay the flushes.
    extensions.add_job("log_backup_check", Duration::from_secs(60), JobScope::EveryNode, move |db| {
        Box::pin(async move { Ok(check_log(&db).await?) })
    });
}

async fn check_log(db: &Database) -> Result<()> {
    let services = db.services();
    if services.ddl.is_owner()
        && let Some((task, now)) = LogTask::load(&services.client).await?
        && let Some(checkpoint) = task.checkpoint
        && task.is_check_due(now)
    {
        task.check(&services.client, checkpoint, Patience::Short).await?;
    }
    Ok(())
}

#[derive(Default)]
struct Backups {
    db: OnceLock<Weak<Database>>,
    /// The timestamp of this node's last flush, also if that failed.
    attempted: Mutex<u64>,
}

impl Backups {
    async fn round(&self, db: &Database) -> Result<()> {
        let (services, lag) = (db.services(), metrics::gauge!("tidewater_backup_log_lag_seconds"));
        let task = if services.ddl.is_owner() { LogTask::load(&services.client).await? } else { None };
        let Some((complete, task, now)) =
            task.and_then(|(task, now)| Some((task.complete_until()?, task, now)))
        else {
            lag.set(0.0);
            return Ok(());
        };
        let seconds_since = |ts| (micros(now) - micros(ts)) as f64 / 1e6;
        lag.set(seconds_since(task.protected_until().unwrap_or(complete)));
        if seconds_since(complete.max(*self.attempted.lock())) < task.interval_secs as f64 {
            return Ok(());
        }
        *self.attempted.lock() = now;
        task.advance(&services.client, now).await
    }
}

#[async_trait]
impl Service for Backups {
    async fn start(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        self.db.get_or_init(|| Arc::downgrade(db));
        Ok(())
    }
}

#[async_trait]
impl CommandHandler for Backups {
    fn effect(&self, command: &Command) -> Option<Effect> {
        match command {
            Command::Backup(BackupCommand::Restore(..)) => Some(Effect::Write),
            Command::Backup(_) => Some(Effect::Read),
            _ => None,
        }
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let Command::Backup(command) = command else { return Err(unsupported("this command")) };
        cx.require_admin(match command {
            BackupCommand::Restore(..) | BackupCommand::ShowRestores(_) => "SUPER or RESTORE_ADMIN",
            BackupCommand::ShowArchive(_) => "SUPER or BACKUP_ADMIN or RESTORE_ADMIN",
            _ => "SUPER or BACKUP_ADMIN",
        })?;
        let mut work: BoxFuture<'_, _> = Box::pin(statements::run(db, cx, command));
        if matches!(
            command,
            BackupCommand::Backup(..) | BackupCommand::Restore(..) | BackupCommand::StartLog(_)
        ) && let Some(groups) = db.extension::<ResourceGroups>()
            && let Some(meter) = groups.background_meter(TaskType::BACKUP)
        {
            work = Box::pin(meter.into_run(work));
        }
        work.await.map_err(|error| match (error, command) {
            (ArchiveError::Sql(error), _) => error,
            (error, BackupCommand::Restore(..)) => tidb_error(8125, format!("Restore failed: {error}")),
            (error, _) => tidb_error(8124, format!("Backup failed: {error}")),
        })
    }
}
