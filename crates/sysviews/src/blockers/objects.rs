//! The waits for metadata locks and table locks, which the SQL nodes keep.

use std::collections::BTreeSet;

use tidewater_catalog::Job;
use tidewater_codec::TableId;
use tidewater_ddl::{HeldLock, LockMode};
use tidewater_locks::PendingLock;
use tidewater_locks::internal::{TableAccess, TableWait};
use tidewater_parser::{mask_passwords, normalize};
use tidewater_statement::error::from_ddl;
use tidewater_types::{SqlError, SqlMode};

use super::{Object, Side, Wait};
use crate::sessions::shortened;
use crate::{Source, peers};

pub(super) async fn waits(source: &Source) -> Result<Vec<Wait>, SqlError> {
    let (mut blocking, mut pending, mut tables) = (Vec::new(), Vec::new(), Vec::new());
    for node in peers::lock_waits(source).await? {
        blocking.extend(node.blocking);
        pending.extend(node.pending);
        tables.extend(node.tables);
    }
    let mut waits = table_waits(source, tables);
    if !blocking.is_empty() || !pending.is_empty() {
        let mut jobs = source.node.services.ddl.jobs(0).await.map_err(from_ddl)?;
        jobs.sort_by_key(|job| job.id);
        waits.extend(metadata_waits(source, &jobs, &blocking, &pending));
    }
    Ok(waits)
}

fn table_waits(source: &Source, mut waits: Vec<TableWait>) -> Vec<Wait> {
    // Every node queues the requests of all nodes.
    waits.sort_by_key(|wait| (wait.waiter.0, wait.holder.0, std::cmp::Reverse(wait.micros)));
    waits.dedup_by_key(|wait| (wait.waiter.0, wait.holder.0));
    let side = |(session, access): (u64, TableAccess)| {
        let mode = match access {
            TableAccess::ReadRows => "IS",
            TableAccess::WriteRows => "IX",
            TableAccess::ReadLock => "S",
            TableAccess::WriteLock => "X",
        };
        Side { session: Some(session), mode: Some(mode), ..Side::default() }
    };
    let describe = |wait: TableWait| Wait {
        kind: if wait.is_global { "GLOBAL" } else { "TABLE" },
        object: Object::Table(wait.table),
        start_micros: source.now_micros - wait.micros as i64,
        micros: Some(wait.micros),
        sides: [side(wait.waiter), side(wait.holder)],
        job: None,
    };
    waits.into_iter().map(describe).collect()
}

fn metadata_waits(
    source: &Source,
    jobs: &[Job],
    blocking: &[HeldLock],
    pending: &[(PendingLock, u64)],
) -> Vec<Wait> {
    let wait = |table: TableId, micros: Option<u64>, sides: [Side; 2], job: Option<i64>| {
        let names = source.schema.located_table(table);
        Wait {
            kind: "METADATA",
            object: Object::Table(
                names.map(|(home, table)| (home.as_str().to_owned(), table.name.as_str().to_owned())),
            ),
            start_micros: micros.map_or(0, |micros| source.now_micros - micros as i64),
            micros,
            sides,
            job,
        }
    };
    let side = |session: u64, mode: Option<LockMode>| {
        let mode = mode.map_or("X", |mode| if mode == LockMode::Read { "IS" } else { "IX" });
        Side { session: Some(session), mode: Some(mode), ..Side::default() }
    };
    let of_job = |job: Option<&Job>| Side {
        mode: job.map(|_| "X"),
        statement: job.map(|job| job_text(source, job)),
        ..Side::default()
    };
    // Jobs on one table run in order, so the session that has waited longest is that of the running job.
    let first_ddl = |table: TableId| {
        let sessions = pending.iter().filter(|(lock, _)| lock.table == table && lock.mode.is_none());
        sessions.max_by_key(|(_, micros)| *micros)
    };
    let mut waits = Vec::new();
    for lock in blocking {
        let holder = side(lock.connection, Some(lock.mode));
        let job = lock.blocked_jobs.first().copied();
        waits.push(match first_ddl(lock.table) {
            Some((ddl, micros)) => wait(lock.table, Some(*micros), [side(ddl.connection, None), holder], job),
            None => {
                wait(lock.table, None, [of_job(jobs.iter().find(|own| Some(own.id) == job)), holder], job)
            }
        });
    }
    let is_first =
        |lock: &PendingLock| first_ddl(lock.table).is_some_and(|(ddl, _)| ddl.connection == lock.connection);
    // A job may wait for several tables, of which only some are in use.
    let mut explained = BTreeSet::from_iter(waits.iter().filter_map(|wait| wait.sides[0].session));
    for (lock, micros) in pending.iter().filter(|(lock, _)| explained.insert(lock.connection)) {
        let job = jobs.iter().find(|job| job.table_id == lock.table);
        let holder = match first_ddl(lock.table) {
            Some((ddl, _)) if !is_first(lock) => side(ddl.connection, None),
            // The blocker of a DDL statement is an earlier job, a prepared XA transaction or a node that is down.
            Some(_) if jobs.iter().filter(|job| job.table_id == lock.table).count() < 2 => Side::default(),
            _ => of_job(job),
        };
        waits.push(wait(
            lock.table,
            Some(*micros),
            [side(lock.connection, lock.mode), holder],
            job.map(|job| job.id),
        ));
    }
    waits
}

fn job_text(source: &Source, job: &Job) -> String {
    let masked = mask_passwords(&job.query, SqlMode::default());
    if source.redacts() {
        shortened(&normalize(&masked, SqlMode::default()).text)
    } else {
        shortened(&masked)
    }
}
