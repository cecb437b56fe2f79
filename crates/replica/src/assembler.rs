//! Groups events into units. It filters rows, skips what is already applied, and spools large transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use tidewater_binlog_client::{Event, EventBody, Gtid, GtidSet, Position, QueryEvent, RowsEvent};
use tidewater_types::{Collation, SqlError};

use crate::config::{Config, Until};
use crate::failure::{Failure, fatal};
use crate::grant_tables;
use crate::memory::{Charge, batch_cost, transaction_cost_max};
use crate::prepared::{PREPARED_COST_MAX, Prepared, XaStep};
use crate::progress::{End, FilteredChange, Origin, Partial, Progress, Unit};
use crate::run::Context;
use crate::spool::{Spool, Step};

/// Memory per logged byte, row and column: the event, the decoded rows, the write buffer and the commit request.
const BYTE_COST: usize = 5;
const ROW_COST: usize = 1024;
const COLUMN_COST: usize = 64;

pub(crate) struct Assembler<'a> {
    cx: &'a Context,
    config: &'a Config,
    /// The end of the last complete transaction.
    position: Position,
    gtids: GtidSet,
    resumed: Option<Partial>,
    skip_counter: u64,
    current: Option<Group>,
    prepared: BTreeMap<String, Prepared>,
    met_until_gtid: bool,
    ignored_system_tables: BTreeSet<String>,
    /// Finished units, which the caller takes.
    pub(crate) units: Vec<Unit>,
}

/// The transaction that is being read.
#[derive(Default)]
struct Group {
    origin: Origin,
    start: Position,
    has_begin: bool,
    /// Set for an XA transaction, and empty until `XA END` names it.
    xid: Option<String>,
    is_skipped: bool,
    /// Row events and statements read so far.
    steps: u64,
    /// Steps that are in earlier units, of this or an earlier run.
    emitted_steps: u64,
    /// The steps before `pending`.
    spool: Option<Spool>,
    pending: Vec<Step>,
    charge: Charge,
    filtered: BTreeSet<FilteredChange>,
    /// Of `pending`.
    cost: usize,
    savepoints: Vec<(Vec<u8>, u64)>,
}

impl<'a> Assembler<'a> {
    pub(crate) fn new(cx: &'a Context, progress: Progress, prepared: BTreeMap<String, Prepared>) -> Self {
        Self {
            cx,
            config: &cx.channel.config,
            position: progress.position,
            gtids: progress.gtids,
            resumed: progress.partial,
            skip_counter: progress.skip_counter,
            current: None,
            prepared,
            met_until_gtid: false,
            ignored_system_tables: BTreeSet::new(),
            units: Vec::new(),
        }
    }

    pub(crate) fn position(&self) -> &Position {
        &self.position
    }

    /// The source's time of a transaction that has been read in part.
    pub(crate) fn incomplete_since(&self) -> Option<u32> {
        self.current.as_ref().map(|group| group.origin.timestamp)
    }

    /// The transaction that is being read, unless it is skipped or is a single statement.
    pub(crate) fn open_transaction(&self) -> Option<&Origin> {
        self.current.as_ref().filter(|group| group.has_begin && !group.is_skipped).map(|group| &group.origin)
    }

    /// Counts a statement of the open transaction that changes nothing here.
    pub(crate) fn skip_statement(&mut self) {
        self.group().next_step();
    }

    /// Whether the UNTIL condition holds.
    pub(crate) fn is_finished(&self) -> bool {
        match &self.config.until {
            None => false,
            Some(Until::Position(last)) => self.position >= *last,
            Some(Until::AfterGtids(wanted)) => self.current.is_none() && self.gtids.contains_all(wanted),
            Some(Until::BeforeGtids(_)) => self.met_until_gtid,
        }
    }

    /// Adds the event that ends at `end`.
    pub(crate) fn push(&mut self, event: Event, end: &Position) -> Result<(), Failure> {
        self.add(event, end).map_err(|error| match &self.current {
            Some(group) => Failure::Apply(error).at(&group.origin),
            None => Failure::Apply(error).at(&format!("the event at {}", self.position)),
        })
    }

    fn add(&mut self, event: Event, end: &Position) -> Result<(), SqlError> {
        match (&event.body, &self.current) {
            (EventBody::Heartbeat | EventBody::Other, None) => {
                self.idle(end);
                return Ok(());
            }
            (EventBody::Heartbeat, Some(_)) => return Ok(()),
            (EventBody::Gtid(_) | EventBody::Begin(Some(_)) | EventBody::BeginXa(Some(_)), Some(_)) => {
                return Err(fatal("the transaction has no end in the source's log"));
            }
            (EventBody::Gtid(gtid) | EventBody::Begin(gtid) | EventBody::BeginXa(gtid), None) => {
                self.open(&event, gtid.clone(), end)?
            }
            (_, None) => self.open(&event, None, end)?,
            (_, Some(_)) => {}
        }
        self.skip_counter = self.skip_counter.saturating_sub(1);
        let group = self.group();
        match event.body {
            EventBody::Gtid(_) | EventBody::Other | EventBody::StatementInput => {}
            EventBody::Begin(_) => group.has_begin = true,
            EventBody::BeginXa(_) => (group.has_begin, group.xid) = (true, Some(String::new())),
            EventBody::Query(query) => self.query(query, end)?,
            EventBody::Rows(_) if !group.has_begin && !group.is_skipped => {
                return Err(fatal("the position is in the middle of a transaction"));
            }
            EventBody::Rows(rows) => self.rows(rows)?,
            EventBody::Commit => self.close(None, end)?,
            EventBody::Prepare if group.is_skipped => self.close(None, end)?,
            EventBody::Prepare => self.prepare(end)?,
            EventBody::Unsupported(what) if !group.is_skipped => {
                return Err(fatal(format!("{what} is not supported")));
            }
            _ if !group.is_skipped => return Err(fatal("the event is not supported")),
            _ if group.has_begin => {}
            _ => self.close(None, end)?,
        }
        Ok(())
    }

    fn group(&mut self) -> &mut Group {
        self.current.as_mut().expect("the first event of a transaction opens it")
    }

    /// Follows rotations, so that an idle replica does not depend on a file that the source may purge.
    fn idle(&mut self, end: &Position) {
        if *end > self.position {
            self.position = end.clone();
            let origin = Origin { position: end.clone(), ..Origin::default() };
            self.units.push(Unit { origin, skip_counter: self.skip_counter, ..Unit::default() });
        }
    }

    fn open(&mut self, event: &Event, gtid: Option<Gtid>, end: &Position) -> Result<(), SqlError> {
        if let (Some(Until::BeforeGtids(limit)), Some(gtid)) = (&self.config.until, &gtid) {
            self.met_until_gtid = limit.contains(gtid);
        }
        // MariaDB does not guarantee increasing sequence numbers, so a lower one proves nothing.
        let is_applied = gtid.as_ref().is_some_and(|gtid| !gtid.is_mariadb() && self.gtids.contains(gtid));
        let is_skipped =
            is_applied || self.skip_counter > 0 || self.config.ignored_server_ids.contains(&event.server_id);
        if self.config.uses_gtids
            && gtid.is_none()
            && !is_skipped
            && !matches!(event.body, EventBody::Unsupported(_))
        {
            return Err(fatal("a transaction without a GTID needs SOURCE_AUTO_POSITION = 0"));
        }
        let emitted_steps = match self.resumed.take() {
            Some(partial) if partial.start == *end => partial.steps,
            Some(Partial { start, .. }) => {
                return Err(fatal(format!(
                    "the partly applied transaction near {start} must be completed from the same log, or \
                     abandoned with SOURCE_LOG_POS or SOURCE_GTID_SET"
                )));
            }
            None => 0,
        };
        let origin = Origin { gtid, position: self.position.clone(), timestamp: event.timestamp };
        self.current =
            Some(Group { origin, start: end.clone(), is_skipped, emitted_steps, ..Group::default() });
        Ok(())
    }

    fn close(&mut self, statement: Option<Box<QueryEvent>>, end: &Position) -> Result<(), SqlError> {
        self.group().flush()?;
        let mut group = self.current.take().expect("the first event of a transaction opens it");
        group.origin.gtid.iter().for_each(|gtid| self.gtids.insert(gtid));
        self.position = end.clone();
        let end = if group.is_skipped { End::Skipped(end.clone()) } else { End::Committed(end.clone()) };
        let unit = group.take_unit(end);
        self.units.push(Unit { statement, skip_counter: self.skip_counter, ..unit });
        Ok(())
    }

    fn rows(&mut self, rows: RowsEvent) -> Result<(), SqlError> {
        let (cx, limit) = (self.cx, self.memory_limit());
        let filter = cx.filter();
        let (database, table) = (filter.rewrite(&rows.table.database), &rows.table.name);
        if !self.group().next_step() {
            return Ok(());
        }
        if !filter.includes_table(database, table) {
            if rows.checks_foreign_keys() && (rows.deletes() || rows.updates()) {
                let (database, table) = (database.to_owned(), table.clone());
                self.group().filtered.insert(FilteredChange { database, table, deletes: rows.deletes() });
            }
            return Ok(());
        }
        if filter.is_system_database(database) {
            grant_tables::check(filter, database, table, Some(&rows))?;
            if self.ignored_system_tables.insert(table.clone()) {
                tracing::warn!(database, table, "rows of a system table are not replicated");
            }
            return Ok(());
        }
        let count = rows.row_count().map_err(|error| fatal(format!("table {database}.{table}: {error}")))?;
        let cost = rows.size() * BYTE_COST + count * (ROW_COST + rows.table.column_count() * COLUMN_COST);
        let group = self.group();
        group.charge.add(rows.size());
        group.pending.push(Step { number: group.steps, rows, count, cost });
        group.cost += cost;
        // Its events are stored in one record if it is prepared.
        if group.xid.is_some() {
            return check_prepared_cost(group.cost);
        }
        if group.spool.is_none() && group.cost > limit {
            tracing::info!(origin = %group.origin, limit, "transaction exceeds the memory limit and is kept on disk");
            group.spool = Some(Spool::create(cx.db.services())?);
        }
        if group.cost >= batch_cost().min(limit) { group.flush() } else { Ok(()) }
    }

    fn memory_limit(&self) -> usize {
        match self.config.transaction_memory_limit {
            0 => transaction_cost_max(),
            limit => limit.min(transaction_cost_max()),
        }
    }

    fn prepare(&mut self, end: &Position) -> Result<(), SqlError> {
        check_prepared_cost(
            self.group().cost + self.prepared.values().map(|prepared| prepared.cost).sum::<usize>(),
        )?;
        // MariaDB and MySQL announce an XA transaction before its rows, so it has no spool.
        if self.group().spool.is_some() {
            return Err(fatal("XA PREPARE has no XA START"));
        }
        let xid = self.group().xid.take().ok_or_else(|| fatal("XA PREPARE has no XA START"))?;
        self.close(None, end)?;
        let unit = self.units.last_mut().expect("closing adds a unit");
        let prepared = Prepared {
            xid,
            rows: take(&mut unit.rows),
            row_count: take(&mut unit.row_count),
            cost: unit.cost,
        };
        self.prepared.insert(prepared.xid.clone(), prepared.clone());
        unit.xa = Some(XaStep::Prepare(prepared));
        Ok(())
    }

    fn xa_statement(&mut self, sql: &str, end: &Position) -> Result<(), SqlError> {
        let (xid, commits) = match sql.splitn(3, ' ').collect::<Vec<_>>()[..] {
            [_, "END", xid] => {
                self.group().xid = Some(xid.to_owned());
                return Ok(());
            }
            [_, "COMMIT", xid] => (xid, !self.group().is_skipped),
            [_, "ROLLBACK", xid] => (xid, false),
            _ => return Err(fatal("the XA statement is not supported")),
        };
        let prepared = self.prepared.remove(xid).filter(|_| commits);
        if commits && prepared.is_none() {
            return Err(fatal(format!("XA transaction {xid} was prepared before replication began")));
        }
        self.close(None, end)?;
        let unit = self.units.last_mut().expect("closing adds a unit");
        unit.xa = Some(XaStep::Finish(xid.to_owned()));
        if let Some(Prepared { rows, row_count, cost, .. }) = prepared {
            (unit.rows, unit.row_count, unit.cost) = (rows, row_count, cost);
        }
        Ok(())
    }

    fn query(&mut self, query: Box<QueryEvent>, end: &Position) -> Result<(), SqlError> {
        let group = self.group();
        if query.sql.starts_with(b"XA ") {
            return self.xa_statement(&String::from_utf8_lossy(&query.sql), end);
        }
        if !group.has_begin {
            let statement = (!group.is_skipped && !query.is_tentative).then_some(query);
            self.close(statement, end)?;
        } else if query.sql == b"ROLLBACK" {
            group.roll_back_to(0)?;
            self.close(None, end)?;
        } else if let Some(name) = query.sql.strip_prefix(b"SAVEPOINT ") {
            group.savepoints.push((unquoted(name), group.steps));
        } else if let Some(name) = query.sql.strip_prefix(b"ROLLBACK TO ") {
            group.roll_back_to_savepoint(&unquoted(name))?;
        } else if group.next_step() {
            // Only CREATE TABLE .. SELECT logs a statement in a row-based transaction, and that precedes the rows.
            if !group.pending.is_empty() || group.spool.is_some() {
                return Err(crate::statement::not_row_based());
            }
            group.emitted_steps = group.steps;
            let unit =
                group.take_unit(End::Partial(Partial { start: group.start.clone(), steps: group.steps }));
            self.units.push(Unit { statement: Some(query), ..unit });
        }
        Ok(())
    }
}

/// The source quotes the name of a savepoint according to the session's settings at the time of each statement.
fn unquoted(name: &[u8]) -> Vec<u8> {
    match name {
        [quote @ (b'`' | b'"'), inner @ .., last] if quote == last => {
            let quote = char::from(*quote).to_string();
            String::from_utf8_lossy(inner).replace(&quote.repeat(2), &quote).into_bytes()
        }
        _ => name.to_vec(),
    }
}

fn check_prepared_cost(cost: usize) -> Result<(), SqlError> {
    match cost {
        ..=PREPARED_COST_MAX => Ok(()),
        _ => Err(fatal(format!("XA transactions need more than {} MiB of memory", PREPARED_COST_MAX >> 20))),
    }
}

impl Group {
    /// Counts a step, and returns whether it is still to be applied.
    fn next_step(&mut self) -> bool {
        self.steps += 1;
        !self.is_skipped && self.steps > self.emitted_steps
    }

    /// A return to a savepoint before the first change is not logged in this form, so the name must be known.
    fn roll_back_to_savepoint(&mut self, name: &[u8]) -> Result<(), SqlError> {
        // The source compares by this collation, but does not ignore trailing spaces.
        let key = |name: &[u8]| [name, b"."].concat();
        let is_named = |known: &[u8]| Collation::Utf8mb4GeneralCi.compare(&key(known), &key(name)).is_eq();
        match self.savepoints.iter().rfind(|(known, _)| is_named(known)) {
            _ if self.is_skipped => Ok(()),
            Some(&(_, steps)) => self.roll_back_to(steps),
            _ => Err(fatal(format!(
                "the transaction rolls back to the unknown savepoint '{}'",
                String::from_utf8_lossy(name)
            ))),
        }
    }

    fn roll_back_to(&mut self, steps: u64) -> Result<(), SqlError> {
        // An earlier run has handled a rollback that precedes the last step that it committed.
        if !self.is_skipped && steps < self.emitted_steps && self.emitted_steps <= self.steps {
            return Err(fatal("the transaction rolls back a part that has been committed"));
        }
        while let Some(step) = self.pending.pop_if(|step| step.number > steps) {
            self.cost -= step.cost;
        }
        self.spool.as_mut().map_or(Ok(()), |spool| spool.truncate(steps))
    }

    /// Moves the pending steps to the spool, if there is one.
    fn flush(&mut self) -> Result<(), SqlError> {
        if let Some(spool) = &mut self.spool {
            spool.append(&take(&mut self.pending), batch_cost())?;
            (self.cost, self.charge) = (0, Charge::default());
        }
        Ok(())
    }

    fn take_unit(&mut self, end: End) -> Unit {
        let (pending, spool) = (take(&mut self.pending), self.spool.take());
        let counts = pending.iter().map(|step| step.count as u64);
        Unit {
            row_count: counts.chain(spool.as_ref().map(Spool::row_count)).sum(),
            rows: pending.into_iter().map(|step| step.rows).collect(),
            spool,
            _charge: take(&mut self.charge),
            filtered: take(&mut self.filtered),
            cost: take(&mut self.cost),
            origin: self.origin.clone(),
            end,
            ..Unit::default()
        }
    }
}
