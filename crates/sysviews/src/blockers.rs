//! Who waits for whom, for locks of every kind: now, in the recent past, and in deadlocks.
//!
//! Each row has one waiter and one blocker. Unlike the tables that MySQL and TiDB define, these need no privilege, and
//! omit what the reader may not see: the sessions of other users without `PROCESS`, and key values without `SELECT`.

pub(crate) mod clients;
mod objects;

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join;
use tidewater_accounts::Rights;
use tidewater_proto::diagnosticspb::{LockOwner, LockWait};
use tidewater_txn::internal::{Feature, HeldRange, held_ranges, range_conflicts};
use tidewater_types::{Datum, SqlError};

use crate::cells::{double, optional, text, unsigned};
use crate::key_owners::Owner;
use crate::row_locks::{self, LOCKS_PER_STORE_MAX, WaitNames, describe_range, parties};
use crate::sessions::shortened;
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Row, Rows, Source, VirtualTable, cluster, deadlocks};
use clients::{Client, Clients};

/// The length to which the stores truncate the keys in their histories.
const HISTORY_KEY_BYTES: usize = 256;

/// The first columns of all three tables.
const WAIT: Columns = columns! {
    LOCK_TYPE: Text(16), DB_NAME TABLE_NAME INDEX_NAME: Text(64), KEY_COLUMNS KEY_VALUES: Long,
    START_TIME: DateTime6, WAIT_SECONDS: Double,
    WAITER_SESSION_ID WAITER_TRX_ID: UInt, WAITER_USER: Text(32), WAITER_HOST: Text(255), WAITER_MODE: Text(2),
    WAITER_DIGEST: Text(64), WAITER_SQL: Long,
    HOLDER_SESSION_ID HOLDER_TRX_ID: UInt, HOLDER_USER: Text(32), HOLDER_HOST: Text(255), HOLDER_MODE: Text(2),
    HOLDER_DIGEST: Text(64), HOLDER_SQL: Long,
};

const CURRENT: Columns = columns! { WAITER_CURRENT_SQL HOLDER_LAST_SQL: Long, HOLDER_IDLE_SECONDS: Double, LOCKED_RANGE: Long, JOB_ID: Int };

const FINISHED: Columns = columns! { OUTCOME: Text(16) };

const DEADLOCK: Columns = columns! {
    DEADLOCK_ID: UInt, OCCUR_TIME: DateTime6, ORDINAL: UInt, IS_VICTIM IS_UPGRADE: Int,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns: Columns, rows| {
        VirtualTable::new(INFORMATION_SCHEMA, name, &[WAIT, columns].concat(), rows)
    };
    vec![
        table("TIDEWATER_LOCK_WAITS", CURRENT, Rows::fetched(current)),
        table("TIDEWATER_LOCK_WAIT_HISTORY", FINISHED, Rows::fetched(finished)),
        table("TIDEWATER_DEADLOCKS", DEADLOCK, Rows::fetched(cycles)),
    ]
}

struct Wait {
    kind: &'static str,
    object: Object,
    /// 0 if unknown.
    start_micros: i64,
    micros: Option<u64>,
    /// The waiter and the holder.
    sides: [Side; 2],
    job: Option<i64>,
}

enum Object {
    Key(Bytes),
    /// The database and the name.
    Table(Option<(String, String)>),
}

#[derive(Default)]
struct Side {
    session: Option<u64>,
    start_ts: Option<u64>,
    mode: Option<&'static str>,
    /// Of the statement that requested the lock; 0 if unknown.
    fingerprint: u64,
    /// The text of a DDL job that has no session.
    statement: Option<String>,
}

/// Waits, with what is needed to describe them to one reader.
struct Report<'s> {
    source: &'s Source,
    waits: Vec<Wait>,
    names: WaitNames<'s>,
    clients: Clients,
}

impl<'s> Report<'s> {
    /// The waits of the report are `of_stores` and then `others`, in the same order.
    async fn new(source: &'s Source, of_stores: &[LockWait], others: Vec<Wait>) -> Result<Self, SqlError> {
        let client = &source.node.services.client;
        let mut by_range = BTreeSet::new();
        if !of_stores.is_empty() && Feature::LockHistory.require(client).is_ok() {
            let conflicts = cluster::reported(source, range_conflicts(client).await)?.into_iter();
            by_range.extend(conflicts.map(|(_, lock)| (lock.owner.unwrap_or_default().start_ts, lock.key)));
        }
        let side = |owner: LockOwner| Side {
            session: Some(owner.connection_id).filter(|id| *id != 0),
            start_ts: Some(owner.start_ts),
            // A store that reports no session does not know the mode either.
            mode: (owner.connection_id != 0).then(|| row_locks::mode(owner)),
            fingerprint: owner.fingerprint,
            statement: None,
        };
        let describe = |wait: &LockWait| {
            let conflict =
                (parties(wait)[1].start_ts, wait.key.slice(..wait.key.len().min(HISTORY_KEY_BYTES)));
            Wait {
                kind: if by_range.contains(&conflict) { "RANGE" } else { "ROW" },
                object: Object::Key(wait.key.clone()),
                start_micros: wait.start_unix_us,
                micros: (wait.start_unix_us != 0 || wait.duration_us != 0).then_some(wait.duration_us),
                sides: parties(wait).map(side),
                job: None,
            }
        };
        let waits: Vec<_> = of_stores.iter().map(describe).chain(others).collect();
        let names = WaitNames::new(source, of_stores).await?;
        Ok(Self { source, names, clients: Clients::gather(source, &waits).await?, waits })
    }

    fn client(&self, wait: &Wait, side: usize) -> Option<&Client> {
        self.clients.client(&wait.sides[side], wait.start_micros)
    }

    /// A side whose user is unknown may be anybody's.
    fn sees(&self, wait: &Wait, side: usize) -> bool {
        let privileges = &self.source.privileges;
        privileges.has_global(Rights::PROCESS)
            || self.client(wait, side).is_some_and(|client| privileges.sees_process(&client.user))
    }

    /// Returns the table or index of the key, if the reader may see the values in it.
    fn readable(&self, wait: &Wait) -> Option<&Owner<'s>> {
        let Object::Key(key) = &wait.object else { return None };
        let place = self.names.owners.of_key(key)?;
        let is_redacted = |side| self.client(wait, side).is_some_and(|client| client.is_redacted);
        let may_select =
            self.source.privileges.has_table(place.database, place.table.name.as_str(), Rights::SELECT);
        (may_select && !self.source.redacts() && !is_redacted(0) && !is_redacted(1)).then_some(place)
    }

    /// Returns the columns of [`WAIT`], unless the reader may not see the waiter.
    fn row(&self, wait: &Wait) -> Option<Row> {
        if !self.sees(wait, 0) {
            return None;
        }
        let mut row = vec![text(wait.kind)];
        row.extend(self.object(wait).unwrap_or_default());
        row.extend([
            self.source.precise_time(wait.start_micros),
            double(wait.micros.map(|micros| micros as f64 / 1e6)),
        ]);
        row.extend(self.side(wait, 0));
        row.extend(if self.sees(wait, 1) { self.side(wait, 1) } else { Default::default() });
        Some(row)
    }

    fn object(&self, wait: &Wait) -> Option<[Datum; 5]> {
        let (database, table, [index, columns, values]) = match &wait.object {
            Object::Table(names) => {
                let (database, table) = names.as_ref()?;
                (database.as_str(), table.as_str(), Default::default())
            }
            Object::Key(key) => {
                let place = self.names.owners.of_key(key)?;
                let readable = self.readable(wait);
                let columns = readable.map(|place| place.column_names().join(", "));
                let values =
                    readable.map(|place| place.values(key).join(", ")).filter(|values| !values.is_empty());
                (
                    place.database,
                    place.table.name.as_str(),
                    [text(place.index_name()), optional(columns), optional(values)],
                )
            }
        };
        // A view or a trigger may have led the reader's own session to a table that is hidden from it.
        let privileges = &self.source.privileges;
        (privileges.has_global(Rights::PROCESS) || privileges.sees_table(database, table))
            .then(|| [text(database), text(table), index, columns, values])
    }

    fn side(&self, wait: &Wait, position: usize) -> [Datum; 7] {
        let (side, client) = (&wait.sides[position], self.client(wait, position));
        let digest = self.names.digests.get(&side.fingerprint);
        [
            unsigned(side.session.or(client.map(|client| client.session))),
            unsigned(side.start_ts),
            optional(client.map(|client| &client.user)),
            optional(client.map(|client| &client.host)),
            optional(side.mode),
            optional(digest.map(|[digest, _]| digest)),
            optional(digest.map(|[_, text]| shortened(text)).or_else(|| side.statement.clone())),
        ]
    }

    /// Returns the bounds of the holder's range that contains the key.
    fn locked_range(&self, wait: &Wait, ranges: &[(u64, HeldRange)]) -> Option<String> {
        let (Object::Key(key), "RANGE") = (&wait.object, wait.kind) else { return None };
        let place = self.readable(wait).filter(|_| self.sees(wait, 1))?;
        let (_, range) = ranges.iter().find(|(_, range)| {
            range.owner.map(|owner| owner.start_ts) == wait.sides[1].start_ts
                && range.start <= *key
                && (range.end.is_empty() || *key < range.end)
        })?;
        Some(describe_range(place, range))
    }
}

async fn current(source: Source) -> Result<Vec<Row>, SqlError> {
    let (of_stores, others) = try_join(row_locks::waits(&source), objects::waits(&source)).await?;
    let (mut report, mut ranges) = (Report::new(&source, &of_stores, others).await?, Vec::new());
    report.clients.detach_holders(&mut report.waits);
    if source.filter.reads("LOCKED_RANGE") && report.waits.iter().any(|wait| wait.kind == "RANGE") {
        ranges =
            cluster::reported(&source, held_ranges(&source.node.services.client, LOCKS_PER_STORE_MAX).await)?;
    }
    let row = |wait: &Wait| {
        let mut row = report.row(wait)?;
        let [waiter, holder] = [0, 1].map(|side| {
            let client = report.client(wait, side).filter(|_| report.sees(wait, side))?;
            report.clients.connected(client.session)
        });
        row.extend(
            [waiter, holder].map(|session| optional(session.and_then(|session| session.statement.as_ref()))),
        );
        row.extend([
            double(holder.and_then(|holder| holder.idle_micros).map(|micros| micros as f64 / 1e6)),
            optional(report.locked_range(wait, &ranges)),
            wait.job
                .filter(|_| source.privileges.has_global(Rights::PROCESS))
                .map_or(Datum::Null, Datum::Int),
        ]);
        Some(row)
    };
    Ok(report.waits.iter().filter_map(row).collect())
}

async fn finished(source: Source) -> Result<Vec<Row>, SqlError> {
    let client = &source.node.services.client;
    Feature::LockHistory.require(client)?;
    let waits =
        cluster::reported(&source, client.lock_wait_history().await)?.into_iter().map(|(_, wait)| wait);
    let is_wanted = |wait: &LockWait| {
        let session = parties(wait)[0].connection_id;
        session == 0 || source.filter.admits_int("WAITER_SESSION_ID", session.into())
    };
    let waits: Vec<_> = waits.filter(is_wanted).collect();
    let report = Report::new(&source, &waits, Vec::new()).await?;
    let row = |(wait, stored): (&Wait, &LockWait)| {
        let mut row = report.row(wait)?;
        row.push(text(row_locks::outcome(stored)));
        Some(row)
    };
    Ok(report.waits.iter().zip(&waits).filter_map(row).collect())
}

/// Whether the waiter wants to write a key on which it holds a shared lock that blocks another member of the cycle.
fn is_upgrade(wait: &LockWait, cycle: &[LockWait]) -> bool {
    let [waiter, _] = parties(wait);
    let mut holders = cycle.iter().filter(|other| other.key == wait.key).map(|other| parties(other)[1]);
    !waiter.shared && holders.any(|holder| holder.shared && holder.start_ts == waiter.start_ts)
}

async fn cycles(source: Source) -> Result<Vec<Row>, SqlError> {
    Feature::LockHistory.require(&source.node.services.client)?;
    let (mut waits, mut positions) = (Vec::new(), Vec::new());
    for (store, deadlock) in deadlocks::recent(&source).await? {
        let (id, length) = (deadlocks::id(store, &deadlock), deadlock.cycle.len() as u64);
        positions.extend((1..=length).zip(&deadlock.cycle).map(|(ordinal, wait)| {
            let [is_victim, is_upgrade] =
                [ordinal == length, is_upgrade(wait, &deadlock.cycle)].map(|flag| Datum::Int(flag.into()));
            [
                Datum::UInt(id),
                source.precise_time(deadlock.unix_us),
                Datum::UInt(ordinal),
                is_victim,
                is_upgrade,
            ]
        }));
        waits.extend(deadlock.cycle);
    }
    let report = Report::new(&source, &waits, Vec::new()).await?;
    let row = |(wait, position): (&Wait, [Datum; 5])| {
        let mut row = report.row(wait)?;
        row.extend(position);
        Some(row)
    };
    Ok(report.waits.iter().zip(positions).filter_map(row).collect())
}
