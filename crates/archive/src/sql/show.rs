//! The results of the statements, and the status table.

use std::sync::{Arc, Weak};

use tidewater_backup::BackupJob;
use tidewater_session::extensions::Column::{DateTime6, Double, Long, Text, UInt};
use tidewater_session::extensions::{Column, Privilege, Rows, VirtualTable};
use tidewater_statement::{ResultTable, Row, StatementContext, optional, text, text_type};
use tidewater_txn::TxnClient;
use tidewater_types::{Datum, FieldType, TimeZone};

use super::Backups;
use super::options::Options;
use super::statements::warn;
use crate::archive::Archive;
use crate::chain::Span;
use crate::error::{Result, invalid};
use crate::log::{Gap, LogTask};
use crate::time::micros;

const LOG_COLUMNS: &[(&str, Column)] = &[
    ("Destination", Long),
    ("State", Text(16)),
    ("Restorable_from", DateTime6),
    ("Restorable_to", DateTime6),
    ("Checkpoint_ts", UInt),
    ("Lag_seconds", Double),
    ("Last_error", Long),
];

pub(super) fn status_table(backups: &Arc<Backups>) -> VirtualTable {
    let backups = Arc::clone(backups);
    let rows = Rows::fetched(move |source| {
        let db = backups.db.get().and_then(Weak::upgrade);
        async move {
            let Some(db) = db else { return Ok(Vec::new()) };
            Ok(log_rows(&db.services().client, &source.time_zone).await?)
        }
    });
    VirtualTable::new("information_schema", "LOG_BACKUP_STATUS", LOG_COLUMNS, rows)
        .requiring(Privilege::Process)
}

pub(super) async fn log(cx: &StatementContext) -> Result<ResultTable> {
    Ok(table(LOG_COLUMNS, log_rows(&cx.services.client, &cx.vars.hot.time_zone).await?))
}

async fn log_rows(client: &TxnClient, zone: &TimeZone) -> Result<Vec<Row>> {
    let Some((task, now)) = LogTask::load(client).await? else { return Ok(Vec::new()) };
    let gap = task.gap();
    let state = match (task.checkpoint, &task.error, gap) {
        (None, _, _) => "starting",
        (_, Some(_), _) => "retrying",
        (_, None, Some(_)) => "broken",
        (_, None, None) => "running",
    };
    let restorable = gap.map_or(task.start.zip(task.checkpoint), |gap| gap.intact);
    Ok(vec![vec![
        text(task.location.to_string()),
        text(state),
        restorable.map_or(Datum::Null, |(first, _)| first_time(zone, first)),
        restorable.map_or(Datum::Null, |(_, last)| time(zone, micros(last))),
        task.checkpoint.map_or(Datum::Null, Datum::UInt),
        task.protected_until()
            .map_or(Datum::Null, |complete| Datum::Double((micros(now) - micros(complete)) as f64 / 1e6)),
        optional(task.error.or_else(|| gap.map(Gap::message))),
    ]])
}

pub(super) async fn archive(options: &Options<'_>) -> Result<ResultTable> {
    let (archive, zone) = (Archive::open(&options.location).await?, &options.cx.vars.hot.time_zone);
    let chain = archive.chain().await?;
    if options.flag("CHECKSUM")? {
        for segment in &chain.0 {
            for object in archive.manifest(*segment).await?.objects {
                archive.read(object.name).await?;
            }
        }
    }
    if let Some(Err(gap)) = chain.latest().map(|latest| chain.path_to(latest)) {
        warn(options.cx, gap.to_string());
    }
    let row = |(first, last): Span| {
        let from = if first == last { time(zone, micros(first)) } else { first_time(zone, first) };
        vec![from, time(zone, micros(last)), Datum::UInt(first), Datum::UInt(last)]
    };
    let columns =
        [("Restorable_from", DateTime6), ("Restorable_to", DateTime6), ("From_ts", UInt), ("To_ts", UInt)];
    Ok(table(&columns, chain.restorable().into_iter().map(row).collect()))
}

pub(super) async fn jobs(cx: &StatementContext, kind: &str, pattern: Option<&str>) -> Result<ResultTable> {
    let listed = tidewater_backup::internal::jobs_of(&cx.services.client).await;
    let mut jobs = listed.map_err(|error| invalid(format!("cannot read the jobs from PD: {error}")))?;
    jobs.retain(|job| {
        job.kind == kind && pattern.is_none_or(|pattern| tidewater_accounts::like(&job.directory, pattern))
    });
    let zone = &cx.vars.hot.time_zone;
    let row = |job: BackupJob| {
        let percent = if job.state == "finished" { 100 } else { 100 * job.done / job.total.max(1) };
        vec![
            Datum::UInt(job.id),
            text(job.directory),
            text(&job.state),
            Datum::Double(percent as f64),
            time(zone, job.started_micros),
            time(zone, job.started_micros),
            if job.state == "running" { Datum::Null } else { time(zone, job.updated_micros) },
            job.connection.map_or(Datum::Null, Datum::UInt),
            optional(job.error),
        ]
    };
    let columns = [
        ("Id", UInt),
        ("Destination", Long),
        ("State", Long),
        ("Progress", Double),
        ("Queue_time", DateTime6),
        ("Execution_time", DateTime6),
        ("Finish_time", DateTime6),
        ("Connection", UInt),
        ("Message", Long),
    ];
    Ok(table(&columns, jobs.into_iter().map(row).collect()))
}

/// The result of BACKUP and RESTORE. Jobs do not queue, so TiDB's two times are equal.
pub(super) fn summary(options: &Options<'_>, bytes: u64, backup_ts: u64, started_micros: i64) -> ResultTable {
    let started = time(&options.cx.vars.hot.time_zone, started_micros);
    let columns = [
        ("Destination", Long),
        ("Size", UInt),
        ("BackupTS", UInt),
        ("Queue Time", DateTime6),
        ("Execution Time", DateTime6),
    ];
    let row = vec![
        text(options.location.to_string()),
        Datum::UInt(bytes),
        Datum::UInt(backup_ts),
        started.clone(),
        started,
    ];
    table(&columns, vec![row])
}

fn time(zone: &TimeZone, micros: i64) -> Datum {
    Datum::Time(zone.local_time(micros))
}

/// A time stands for the first timestamp of its millisecond, so the start of a range is rounded up.
fn first_time(zone: &TimeZone, ts: u64) -> Datum {
    time(zone, micros(ts) + 1000)
}

fn table(columns: &[(&str, Column)], rows: Vec<Row>) -> ResultTable {
    let field_type = |column| match column {
        UInt => FieldType::uint(),
        Double => FieldType::double(),
        DateTime6 => FieldType::datetime(6),
        _ => text_type(),
    };
    ResultTable::new(
        &columns.iter().map(|&(name, column)| (name, field_type(column))).collect::<Vec<_>>(),
        rows,
    )
}
