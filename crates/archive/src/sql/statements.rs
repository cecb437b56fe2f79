//! The statements that write to or read from an archive.

use futures::FutureExt;
use futures::future::BoxFuture;
use tidewater_backup::{BackupError, JobReporter};
use tidewater_codec::StartTs;
use tidewater_ddl::SchemaImage;
use tidewater_parser::ast::{BackupCommand, BackupObjects};
use tidewater_session::Database;
use tidewater_statement::error::{from_exec, unsupported};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_txn::internal::Feature;
use tidewater_types::{ErrorCode, Warning};

use super::options::Options;
use super::{restore, show};
use crate::archive::{Archive, Origin, purge_notice};
use crate::capture::Capture;
use crate::chain::{Kind, Segment};
use crate::error::{ArchiveError, Result, invalid};
use crate::log::LogTask;
use crate::plan::RestorePlan;
use crate::scope::Scope;
use crate::storage::Patience;
use crate::time::describe;
use crate::transfer::Transfer;

const FLUSH_INTERVAL_SECS: u64 = 10;

/// A statement that is listed as a job and returns the time of its backup.
enum Job<'a> {
    Backup(Scope),
    StartLog,
    Restore(&'a Database, Scope, Option<&'a str>),
}

pub(super) async fn run(
    db: &Database,
    cx: &StatementContext,
    command: &BackupCommand,
) -> Result<Option<ResultTable>> {
    let table = match command {
        BackupCommand::Backup(objects, clause) => {
            let allowed = ["INCREMENTAL", "LAST_BACKUP", "SNAPSHOT", "CHECKSUM", "CONCURRENCY", "RATE_LIMIT"];
            run_job(&Options::new(cx, clause, &allowed)?, Job::Backup(scope(cx, objects)?)).await
        }
        BackupCommand::StartLog(clause) => {
            Feature::LogBackup.require(&cx.services.client)?;
            run_job(
                &Options::new(cx, clause, &["FLUSH_INTERVAL", "CONCURRENCY", "RATE_LIMIT"])?,
                Job::StartLog,
            )
            .await
        }
        BackupCommand::Restore(objects, name, clause) => {
            let job = Job::Restore(db, scope(cx, objects)?, name.as_ref().map(|name| name.as_str()));
            run_job(&Options::new(cx, clause, &["RESTORED_TS", "CONCURRENCY", "RATE_LIMIT"])?, job).await
        }
        BackupCommand::FlushLog => {
            let (task, now) = running_log(cx).await?;
            return killable(cx, task.flush_checked(&cx.services.client, now, Patience::Long).boxed())
                .await
                .map(|()| None);
        }
        BackupCommand::StopLog => return stop_log(cx).await.map(|()| None),
        BackupCommand::Purge(clause) => {
            return killable(cx, purge(&Options::new(cx, clause, &["UNTIL_TS"])?).boxed())
                .await
                .map(|()| None);
        }
        BackupCommand::ShowArchive(clause) => {
            killable(cx, show::archive(&Options::new(cx, clause, &["CHECKSUM"])?).boxed()).await
        }
        BackupCommand::ShowLog => show::log(cx).await,
        BackupCommand::ShowBackups(pattern) => show::jobs(cx, "backup", pattern.as_deref()).await,
        BackupCommand::ShowRestores(pattern) => show::jobs(cx, "restore", pattern.as_deref()).await,
        _ => Err(unsupported("this command").into()),
    };
    table.map(Some)
}

pub(super) async fn killable<T>(cx: &StatementContext, work: BoxFuture<'_, Result<T>>) -> Result<T> {
    cx.interrupt.interruptible(work).await.map_err(from_exec)?
}

pub(super) fn warn(cx: &StatementContext, message: String) {
    cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
}

fn scope(cx: &StatementContext, objects: &BackupObjects) -> Result<Scope> {
    let mut scope =
        Scope { databases: objects.databases.iter().map(|name| name.lower()).collect(), ..Scope::default() };
    for table in &objects.tables {
        scope.tables.insert((cx.database_name(table.schema.as_deref())?.to_lowercase(), table.name.lower()));
    }
    if scope.databases.contains(restore::SYSTEM)
        || scope.tables.iter().any(|(name, _)| name == restore::SYSTEM)
    {
        return Err(invalid(
            "the mysql database is backed up by DATABASE *, and restored by `tidewater restore`",
        ));
    }
    Ok(scope)
}

async fn run_job(options: &Options<'_>, job: Job<'_>) -> Result<ResultTable> {
    let (cx, kind) = (options.cx, if matches!(job, Job::Restore(..)) { "restore" } else { "backup" });
    let reporter = JobReporter::at(kind, options.location.to_string(), Some(cx.connection_id()));
    reporter.set_keyspace_of(&cx.services.client);
    let (report, started_micros) = (|progress| reporter.update(progress), cx.services.clock.now_micros());
    let transfer = &options.transfer(&report)?;
    let work = match &job {
        Job::Backup(scope) => killable(cx, backup(options, scope, transfer).boxed()).boxed(),
        Job::StartLog => start_log(options, transfer).boxed(),
        Job::Restore(db, scope, name) => restore::run(db, options, scope, *name, transfer).boxed(),
    };
    let time = reporter.run(&**cx.services.client.pd(), work).await?;
    Ok(show::summary(options, transfer.progress().bytes, time, started_micros))
}

async fn backup(options: &Options<'_>, scope: &Scope, transfer: &Transfer<'_>) -> Result<u64> {
    let (client, location) = (&*options.cx.services.client, &options.location);
    let now = client.current_timestamp().await?.into_inner();
    let (until, base) = (options.time("SNAPSHOT")?.unwrap_or(now), options.time("LAST_BACKUP")?);
    if until > now || until == 0 {
        return Err(BackupError::NoSuchTime { at: until.into(), now: now.into() }.into());
    }
    let (is_incremental, is_verified) =
        (options.flag("INCREMENTAL")? || base.is_some(), options.flag("CHECKSUM")?);
    if is_incremental {
        Feature::IncrementalBackup.require(client)?;
    }
    // A mistyped name must not become the scope of a new archive.
    scope.require(&SchemaImage::read(&client.snapshot(StartTs::new(until))).await?)?;
    let origin = Origin::of(client, scope.clone()).await?;
    let archive = &Archive::open_or_create(client, location, &origin).await?;
    let segment = if is_incremental { increment(archive, base, until).await? } else { Segment::full(until) };
    Capture { client, archive, transfer, segment }.backup().await.map_err(|error| match error {
        ArchiveError::Backup(BackupError::Collected { .. }) if is_incremental => invalid(
            "the previous backup is older than the GC safe point; take a full backup, and raise tidb_gc_life_time or \
             use BACKUP LOGS",
        ),
        error => error,
    })?;
    if is_verified {
        verify(options, until).await?;
    }
    if !is_incremental
        && scope.is_everything()
        && let Ok(Some((task, now))) = LogTask::load(client).await
        && task.gap().is_some()
        && let Err(error) = task.flush_checked(client, now, Patience::Short).boxed().await
    {
        warn(options.cx, format!("The log backup to {} is still broken: {error}", task.location));
    }
    Ok(until)
}

async fn increment(archive: &Archive, base: Option<u64>, until: u64) -> Result<Segment> {
    let chain = archive.chain().await?;
    let latest = chain.restorable().into_iter().rfind(|(first, _)| *first < until);
    let (_, last) =
        latest.ok_or_else(|| invalid("an incremental backup requires the archive of an earlier backup"))?;
    let after = base.unwrap_or(last.min(until - 1));
    if after >= until {
        return Err(invalid("LAST_BACKUP must be earlier than the new backup"));
    }
    chain.path_to(after).map(|_| Segment { after, until, kind: Kind::Incremental })
}

async fn verify(options: &Options<'_>, time: u64) -> Result<()> {
    RestorePlan::open(&options.location, Some(time.into())).await?.verify(None, &Transfer::silent()).await
}

async fn start_log(options: &Options<'_>, transfer: &Transfer<'_>) -> Result<u64> {
    let (client, interval) = (&options.cx.services.client, options.number("FLUSH_INTERVAL", 1..=300)?);
    let task = LogTask::register(client, &options.location, interval.unwrap_or(FLUSH_INTERVAL_SECS)).await?;
    let result = killable(options.cx, task.start(client, transfer).boxed()).await;
    if result.is_err() {
        task.remove(client).await?;
    }
    result
}

async fn running_log(cx: &StatementContext) -> Result<(LogTask, u64)> {
    LogTask::load(&cx.services.client).await?.ok_or_else(|| invalid("log backup is not running"))
}

/// A task whose storage is gone must still be able to stop.
async fn stop_log(cx: &StatementContext) -> Result<()> {
    let (task, now) = running_log(cx).await?;
    let patience = if task.error.is_some() { Patience::Short } else { Patience::Long };
    let client = &cx.services.client;
    if let Some(checkpoint) = task.checkpoint {
        if let Err(error) = killable(cx, task.flush(client, now, patience).boxed()).await {
            warn(cx, format!("The log ends at {}: {error}", describe(checkpoint)));
            if let Some(gap) = task.gap() {
                warn(cx, format!("The check of the log failed: {}", gap.message()));
            }
        } else if let Err(error) = killable(cx, task.check(client, now, patience).boxed()).await {
            warn(cx, format!("The check of the log failed: {error}"));
        }
    }
    task.remove(client).await
}

async fn purge(options: &Options<'_>) -> Result<()> {
    let time = options.time("UNTIL_TS")?.ok_or_else(|| invalid("PURGE BACKUP LOGS requires UNTIL_TS"))?;
    let (client, archive) = (&options.cx.services.client, Archive::open(&options.location).await?);
    let mut listing = archive.list().await?;
    let (base, notice) = loop {
        let Some(base) = listing.chain().sufficient_bases(time).next() else {
            warn(
                options.cx,
                format!("Nothing was purged: there is no full backup before {}", describe(time)),
            );
            return Ok(());
        };
        // Older backups are the last resort if this one is damaged.
        verify(options, base.until).await?;
        let notice = purge_notice(base);
        announce_purge(options, &notice).boxed().await;
        // An incremental backup that needs an older base may have finished meanwhile. A later one sees the notice.
        listing = archive.list().await?;
        let is_sufficient = listing.chain().sufficient_bases(time).any(|other| other == base);
        if is_sufficient {
            break (base, notice);
        }
        archive.delete(&notice).await?;
    };
    let task = LogTask::load(client).await?.map(|(task, _)| task);
    if let Some(task) = &task
        && task.location.to_string() == options.location.to_string()
    {
        task.update(client, &|task| task.start = task.start.map(|start| start.max(base.until))).await?;
    }
    let deleted = archive.delete_before(&listing, base).await;
    // Another URL can name the same archive, and a copy has the same header. Only the log's own listing tells.
    if let Some(task) = &task
        && let Some(checkpoint) = task.checkpoint
        && let Err(error) = task.check(client, checkpoint, Patience::Short).boxed().await
    {
        warn(options.cx, format!("The check of the log in {} failed: {error}", task.location));
    }
    // After a failure the notice stays, because a delete may still be under way.
    deleted?;
    archive.delete(&notice).await
}

/// A failure only causes a warning, because `PURGE` must be able to free storage that is full.
async fn announce_purge(options: &Options<'_>, notice: &str) {
    let announced =
        async { Archive::open_with(&options.location, Patience::Short).await?.announce_purge(notice).await };
    if let Err(error) = announced.await {
        warn(options.cx, format!("A backup that finished during this PURGE may have lost its base: {error}"));
    }
}
