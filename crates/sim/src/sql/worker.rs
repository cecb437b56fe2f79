//! Clients of SQL nodes that write down what they do.

mod xa;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tidewater_txn::TxnKind;
use tidewater_types::SqlError;

use super::connection::Connection;
use super::{Answer, LOOK, SqlRun, SqlServer, UNDETERMINED, connect, is_wrong, snapshot};
use crate::columnar;
use crate::features::Features;
use crate::history::{History, Outcome, Value};
use crate::workload::documents::{self, DocumentWrite};
use crate::workload::{Change, Plan, SqlTable, Workload, id, row};

/// How often a client looks for a node that runs before it lets a step pass.
const LOOKS: usize = 40;
/// Who gives up on a commit does so after at most so long.
const IMPATIENCE_MILLIS_MAX: u64 = 60;
/// No such table, no such database.
const NOT_YET: [u16; 2] = [1146, 1049];
/// How long a transaction waits between its begin and its work that takes its time.
const LINGERING_MILLIS: std::ops::Range<u64> = 100..2_000;

/// One who works through its share, one transaction after the other, at whatever node there is.
pub(super) struct SqlWorker {
    hosts: Vec<Arc<dyn SqlServer>>,
    history: Arc<History>,
    table: SqlTable,
    features: Features,
    rng: SmallRng,
    number: usize,
    has_columns: bool,
    /// An XA transaction that must be finished before the next step.
    branch: Option<xa::Branch>,
}

impl SqlWorker {
    pub(super) fn new(run: &SqlRun, hosts: Vec<Arc<dyn SqlServer>>, number: usize, rng: SmallRng) -> Self {
        let (history, has_columns) = (run.history.clone(), run.columnar.is_some());
        Self {
            hosts,
            history,
            table: run.table,
            features: run.features,
            rng,
            number,
            has_columns,
            branch: None,
        }
    }

    pub(super) async fn work(mut self, mut steps: usize) {
        let mut connection = None;
        while steps > 0 || self.branch.is_some() {
            steps -= usize::from(self.branch.is_none());
            if connection.as_ref().is_none_or(|known: &Connection| known.life.is_over()) {
                connection = self.connect().await;
            }
            let Some(mut known) = connection.take() else { continue };
            let life = known.life.clone();
            // Who loses a connection drops the session in the middle of what it does.
            let keeps = tokio::select! {
                biased;
                () = life.ended() => false,
                keeps = self.step(&mut known) => keeps,
            };
            connection = keeps.then_some(known);
        }
    }

    async fn connect(&mut self) -> Option<Connection> {
        for look in 0..LOOKS {
            let host = &self.hosts[(self.number + look) % self.hosts.len()];
            if let Some((database, life)) = host.running() {
                let session = self.history.expect("a connection", connect(&database))?;
                let prepared = (self.features.extended && self.number % 2 == 1).then(BTreeMap::new);
                let mut connection = Connection { session, life, history: self.history.clone(), prepared };
                if let Some(set) = settings(self.number).filter(|_| self.features.follower_reads) {
                    // Nobody else is asked for that.
                    self.history.expect(set, connection.say(set).await)?;
                }
                return Some(connection);
            }
            tokio::time::sleep(LOOK).await;
        }
        None
    }

    /// Gives whether the connection is kept.
    async fn step(&mut self, connection: &mut Connection) -> bool {
        if self.branch.is_some() {
            self.finish_branch(connection).await;
            return true;
        }
        if self.features.extended && self.rng.random_bool(0.3) {
            self.use_autocommit(connection).await;
        }
        let workload = Workload::Sql(self.table);
        match self.rng.random_range(0..10) {
            0..=2 => {
                let plan = workload.reading(&mut self.rng);
                self.read_all(connection, plan.kind).await;
                true
            }
            3 => {
                let is_stale = self.rng.random_bool(0.5);
                self.read_at_once(connection, is_stale).await;
                true
            }
            _ => {
                let plan = workload.plan(&mut self.rng);
                match self.features.xa && plan.kind == TxnKind::Pessimistic && self.rng.random_bool(0.4) {
                    true => self.prepare_branch(connection, &plan).await,
                    false => self.transact(connection, plan).await,
                }
            }
        }
    }

    /// Reads everything in as many ways as there are, and the ledger, in one snapshot.
    async fn read_all(&mut self, connection: &mut Connection, kind: TxnKind) {
        let began = self.history.tick();
        let Some(number) = self.begin(connection, kind, began).await else { return };
        self.linger().await;
        if self.has_columns {
            match columnar::difference(&mut connection.session).await {
                Ok(None) => {}
                Ok(Some(difference)) => self.history.accuse(format!("transaction {number}: {difference}")),
                Err(error) => self.complain("comparing columns with rows", &error),
            }
        }
        let mut ways = vec![self.table.read()];
        ways.extend(self.table.detours());
        ways.extend(self.features.extended.then(|| self.table.read_range()));
        // The first one reads all there is before the detours do.
        let first = self.rng.random_range(0..ways.len());
        ways.rotate_left(first);
        for sql in ways {
            match connection.say(sql).await {
                Ok(answer) => self.see(number, sql, self.all(&answer.rows)),
                Err(error) => self.complain(sql, &error),
            }
        }
        for sql in self.table.contradictions() {
            match connection.say(sql).await {
                Ok(answer) if answer.rows.is_empty() => {}
                Ok(answer) => self.history.accuse(format!("transaction {number}: {sql}: {:?}", answer.rows)),
                Err(error) => self.complain(sql, &error),
            }
        }
        if let Some(rows) = self.query(connection, snapshot::LEDGER).await {
            let ledger = snapshot::ledger(&rows);
            if self.features.extended {
                // The second result can come from the cache even if the ledger has changed since the last reader.
                for _ in 0..2 {
                    if let Some(rows) = self.query(connection, snapshot::AGGREGATE).await {
                        snapshot::check_aggregate(&self.history, &ledger, &rows);
                    }
                }
                if let Some(rows) = self.query(connection, documents::READ).await {
                    snapshot::note_documents(&self.history, number, &rows);
                }
            }
            self.history.note(number, |txn| txn.ledger = Some(ledger));
        }
        self.end(connection, "COMMIT").await;
    }

    async fn query(&self, connection: &mut Connection, sql: &str) -> Option<Vec<Vec<String>>> {
        connection
            .say(sql)
            .await
            .inspect_err(|error| self.complain(sql, error))
            .ok()
            .map(|answer| answer.rows)
    }

    /// Statements on one key outside of a transaction, which have paths of their own.
    async fn use_autocommit(&mut self, connection: &mut Connection) {
        if let Some(number) = self.history.last_committed() {
            let sql = format!("SELECT number FROM done WHERE number = {number}");
            if self.query(connection, &sql).await.is_some_and(|rows| rows.is_empty()) {
                self.history.accuse(format!("{sql} does not find an acknowledged transaction"));
            }
        }
        let number = self.history.begin(TxnKind::Optimistic, self.history.tick(), 0);
        self.history.note(number, |txn| txn.outcome = Outcome::Unknown);
        let sql = format!("INSERT INTO done VALUES ({number})");
        let result = connection.say(&sql).await;
        self.note_outcome(number, &sql, &result);
    }

    /// Now and then a transaction takes its time, and the schema changes meanwhile.
    async fn linger(&mut self) {
        if self.rng.random_bool(0.2) {
            let pause = self.rng.random_range(LINGERING_MILLIS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    /// A statement of its own, with a snapshot of its own, or with one that is a second old.
    async fn read_at_once(&mut self, connection: &mut Connection, is_stale: bool) {
        let began = self.history.tick();
        let sql = self.table.read();
        if is_stale {
            self.end(connection, "SET tidb_read_staleness = -1").await;
        }
        match connection.say(sql).await {
            // Before there were any, or the table.
            Ok(answer) if is_stale && answer.rows.is_empty() => {}
            Err(error) if is_stale && NOT_YET.contains(&error.code) => {}
            Ok(answer) => {
                let number = self.history.begin(TxnKind::Optimistic, began, 0);
                self.history.note(number, |txn| txn.is_stale = is_stale);
                self.see(number, sql, self.all(&answer.rows));
            }
            Err(error) => self.complain(sql, &error),
        }
        if is_stale {
            self.end(connection, "SET tidb_read_staleness = 0").await;
        }
    }

    /// Every row there can be, and what it holds.
    fn all(&self, rows: &[Vec<String>]) -> BTreeMap<String, Value> {
        let keys = Workload::Sql(self.table).keys();
        let mut values: BTreeMap<String, Value> = keys.into_iter().map(|key| (key, None)).collect();
        values.extend(found(rows));
        values
    }

    /// Notes what was read; by whatever way, it is the same in one transaction.
    fn see(&self, number: usize, sql: &str, values: BTreeMap<String, Value>) {
        let differs = self.history.note(number, |txn| {
            let differs =
                values.iter().any(|(key, value)| txn.reads.get(key).is_some_and(|seen| seen != value));
            let before = differs.then(|| txn.reads.clone());
            txn.reads.extend(values.clone());
            before
        });
        if let Some(before) = differs {
            self.history.accuse(format!("transaction {number} saw {before:?}, and by {sql:?} {values:?}"));
        }
    }

    async fn begin(&self, connection: &mut Connection, kind: TxnKind, began: u64) -> Option<usize> {
        let sql = match kind {
            TxnKind::Optimistic => "BEGIN OPTIMISTIC",
            TxnKind::Pessimistic => "BEGIN PESSIMISTIC",
        };
        self.start(connection, sql, kind, began).await
    }

    /// Begins a transaction with this statement, and takes its snapshot.
    async fn start(
        &self,
        connection: &mut Connection,
        begin: &str,
        kind: TxnKind,
        began: u64,
    ) -> Option<usize> {
        for sql in [begin, "SELECT 1 FROM done WHERE number = -1"] {
            if let Err(error) = connection.say(sql).await {
                self.complain(sql, &error);
                if !begin.starts_with("XA") {
                    self.end(connection, "ROLLBACK").await;
                }
                return None;
            }
        }
        let start = connection.say("SELECT @@tidb_current_ts").await.ok()?;
        let start_ts = start.rows.first()?.first()?.parse().ok()?;
        Some(self.history.begin(kind, began, start_ts))
    }

    /// Gives whether the connection is kept.
    async fn transact(&mut self, connection: &mut Connection, plan: Plan) -> bool {
        let began = self.history.tick();
        let Some(number) = self.begin(connection, plan.kind, began).await else { return true };
        if let Err((sql, error)) = self.body(connection, number, &plan).await {
            self.complain(&sql, &error);
            self.history.note(number, |txn| txn.said = format!("{sql}: {error}"));
            self.end(connection, "ROLLBACK").await;
            return true;
        }
        self.commit(connection, number).await
    }

    async fn body(
        &mut self,
        connection: &mut Connection,
        number: usize,
        plan: &Plan,
    ) -> Result<(), (String, SqlError)> {
        if !plan.reads.is_empty() {
            let ids: Vec<&str> = plan.reads.iter().map(|key| id(key)).collect();
            let sql = format!("{} WHERE id IN ({})", self.table.read(), ids.join(", "));
            let answer = said(connection, sql).await?;
            let mut values: BTreeMap<String, Value> =
                plan.reads.iter().map(|key| (key.clone(), None)).collect();
            values.extend(found(&answer.rows));
            self.history.note(number, |txn| txn.reads.extend(values));
        }
        self.linger().await;
        let ledger = format!("INSERT INTO done VALUES ({number})");
        let ledger_first = self.rng.random_bool(0.5);
        if ledger_first {
            said(connection, ledger.clone()).await?;
        }
        if let Some(sql) = plan.reads.first().and_then(|row| self.table.adoption(number, row)) {
            said(connection, sql).await?;
        }
        for change in self.table.changes(number, &plan.updates, &mut self.rng) {
            self.change(connection, number, plan.kind, change).await?;
        }
        if self.features.extended && self.rng.random_bool(0.3) {
            let write = DocumentWrite::draw(&mut self.rng);
            self.history.note(number, |txn| txn.document_write = Some(write));
            said(connection, write.sql(number)).await?;
        }
        if !ledger_first {
            said(connection, ledger).await?;
        }
        Ok(())
    }

    async fn change(
        &mut self,
        connection: &mut Connection,
        number: usize,
        kind: TxnKind,
        change: Change,
    ) -> Result<(), (String, SqlError)> {
        let Change { row, sql, writes } = change;
        let is_first = !self.history.note(number, |txn| txn.writes.contains_key(&row));
        if kind == TxnKind::Pessimistic && is_first && self.rng.random_bool(0.3) {
            let sql = format!("{} WHERE id = {} FOR UPDATE", self.table.read(), id(&row));
            let answer = said(connection, sql).await?;
            let value = found(&answer.rows).remove(&row).flatten();
            self.history.note(number, |txn| txn.locked.insert(row.clone(), value));
        }
        let answer = said(connection, sql).await?;
        if answer.affected == 0 {
            return Ok(());
        }
        self.history.note(number, |txn| match txn.writes.get_mut(&row) {
            // One element after the other.
            Some(Some(before)) if self.table == SqlTable::Lists => {
                *before = format!("{before} {}", writes.unwrap_or_default());
            }
            _ => drop(txn.writes.insert(row, writes)),
        });
        Ok(())
    }

    /// Gives whether the connection is kept: who loses patience drops it.
    async fn commit(&mut self, connection: &mut Connection, number: usize) -> bool {
        self.history.note(number, |txn| txn.outcome = Outcome::Unknown);
        let patience = match self.rng.random_bool(0.04) {
            true => Duration::from_millis(self.rng.random_range(1..IMPATIENCE_MILLIS_MAX)),
            false => Duration::from_secs(3_600),
        };
        let result = tokio::time::timeout(patience, connection.say("COMMIT")).await;
        result.map(|result| self.note_outcome(number, "COMMIT", &result)).is_ok()
    }

    /// Records the result of the statement that commits a transaction.
    fn note_outcome(&self, number: usize, sql: &str, result: &Result<Answer, SqlError>) {
        let ended = self.history.tick();
        match result {
            // The nodes keep its timestamp to themselves.
            Ok(_) => {
                self.history.note(number, |txn| (txn.outcome, txn.ended) = (Outcome::Committed(0), ended))
            }
            Err(error) => {
                self.complain(sql, error);
                let outcome = if error.code == UNDETERMINED { Outcome::Unknown } else { Outcome::Aborted };
                self.history.note(number, |txn| (txn.outcome, txn.said) = (outcome, error.to_string()));
            }
        }
    }

    /// Says what changes nothing.
    async fn end(&self, connection: &mut Connection, sql: &str) {
        if let Err(error) = connection.say(sql).await {
            self.complain(sql, &error);
        }
    }

    fn complain(&self, sql: &str, error: &SqlError) {
        if is_wrong(error) {
            self.history.accuse(format!("client {}: {sql}: {error}", self.number));
        }
    }
}

/// Different clients read at different replicas.
const fn settings(number: usize) -> Option<&'static str> {
    match number % 3 {
        1 => Some("SET tidb_replica_read = 'leader-and-follower'"),
        2 => Some("SET tidb_replica_read = 'follower'"),
        _ => None,
    }
}

async fn said(connection: &mut Connection, sql: String) -> Result<Answer, (String, SqlError)> {
    connection.say(&sql).await.map_err(|error| (sql, error))
}

/// The rows that are there. A value of several columns is one text.
fn found(rows: &[Vec<String>]) -> BTreeMap<String, Value> {
    let rows = rows.iter().filter_map(|columns| columns.split_first());
    rows.map(|(id, values)| (row(id), Some(values.join(":")))).collect()
}
