//! The clients of the predicate workload, in any topology.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Database;
use tidewater_types::SqlError;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::connection::Connection;
use super::{
    Answer, SqlServer, UNDETERMINED, connect, failed_at_end, insist, is_wrong, run_on_all, start_client,
};
use crate::Options;
use crate::check::{Finding, phantoms};
use crate::history::{History, Outcome};
use crate::workload::predicates::{self, Attempt, PredicateRead, Row};

const WORKERS_PER_CLIENT: usize = 2;
/// The clients work on two adjacent groups, and advance by one after this many transactions. Groups are thus often
/// empty, and row locks cannot take the place of range locks.
const ATTEMPTS_PER_GROUP: usize = 10;
/// Long enough for a split or a leader transfer.
const PAUSE_MILLIS: Range<u64> = 50..900;
/// Longer than locks last without renewal.
const LONG_PAUSE_MILLIS: Range<u64> = 2_000..3_000;

const REPEATABLE_READ: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ";
const READ_COMMITTED: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
const SERIALIZABLE: &str = "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE";
const PESSIMISTIC: &str = "BEGIN PESSIMISTIC";
const OPTIMISTIC: &str = "BEGIN OPTIMISTIC";

/// The state that the clients of one run share.
pub(crate) struct PredicateRun {
    servers: Vec<Arc<dyn SqlServer>>,
    history: Arc<History>,
    /// By transaction number.
    attempts: Mutex<Vec<Attempt>>,
}

impl PredicateRun {
    pub(crate) fn new(servers: Vec<Arc<dyn SqlServer>>, history: Arc<History>) -> Arc<Self> {
        Arc::new(Self { servers, history, attempts: Mutex::default() })
    }

    /// Returns when every server knows the table.
    pub(crate) async fn create_table(&self) {
        run_on_all(&self.servers, &[predicates::CREATE, predicates::READ_ALL].map(str::to_owned)).await;
    }

    pub(crate) fn start_clients(self: &Arc<Self>, options: &Options) -> Vec<JoinHandle<()>> {
        let start = |number: usize| {
            let rng = SmallRng::seed_from_u64(options.seed ^ ((number as u64 + 1) << 40));
            start_client(&self.servers, self.clone().work(number, options.steps, rng))
        };
        (0..WORKERS_PER_CLIENT * options.clients as usize).map(start).collect()
    }

    /// Reads the table after all faults have ended, and checks the history.
    pub(crate) async fn check(&self, database: &Arc<Database>) -> Result<(), Finding> {
        let mut session = connect(database).map_err(failed_at_end)?;
        let last = self.rows(&insist(&mut session, predicates::READ_ALL).await.map_err(failed_at_end)?);
        insist(&mut session, "ADMIN CHECK TABLE t").await.map_err(failed_at_end)?;
        session.close().await;
        match self.history.accusation() {
            Some(text) => Err(Finding { text, keys: Vec::new() }),
            None => phantoms::check(&self.attempts.lock(), &last),
        }
    }

    /// The number of transactions that read a predicate, wrote, and ended with this outcome.
    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        let attempts = self.attempts.lock();
        let writers = attempts.iter().filter(|attempt| attempt.read.is_some() && attempt.insert.is_some());
        writers.filter(|attempt| attempt.outcome == outcome).count() as u64
    }

    async fn work(self: Arc<Self>, worker: usize, steps: usize, mut rng: SmallRng) {
        let mut kept: Option<Connection> = None;
        for _ in 0..steps {
            let mut connection = match kept.take().filter(|connection| !connection.life.is_over()) {
                Some(connection) => connection,
                None => Connection::open(&self.servers, worker, &self.history).await.1,
            };
            let life = connection.life.clone();
            let number = {
                let mut attempts = self.attempts.lock();
                attempts.push(Attempt::new());
                attempts.len() - 1
            };
            let mut transaction =
                Transaction { run: &self, connection: &mut connection, rng: &mut rng, number };
            let is_usable = tokio::select! {
                biased;
                () = life.ended() => false,
                is_usable = transaction.execute() => is_usable,
            };
            kept = is_usable.then_some(connection);
        }
    }

    pub(crate) fn draw_group(&self, rng: &mut SmallRng) -> usize {
        self.attempts.lock().len() / ATTEMPTS_PER_GROUP + rng.random_range(0..2_usize)
    }

    /// The position after the highest acknowledged one.
    fn next_position(&self, group: usize) -> usize {
        let attempts = self.attempts.lock();
        let committed = attempts.iter().filter(|attempt| matches!(attempt.outcome, Outcome::Committed(_)));
        let rows = committed.filter_map(|attempt| attempt.insert).filter(|row| row.group == group);
        rows.map(|row| row.position).max().unwrap_or(0) + 1
    }

    fn rows(&self, answer: &Answer) -> BTreeSet<Row> {
        let rows: BTreeSet<Row> =
            answer.rows.iter().filter_map(|columns| Row::parse(columns.first()?)).collect();
        if rows.len() != answer.rows.len() {
            self.history.accuse(format!("duplicate or invalid keys: {:?}", answer.rows));
        }
        rows
    }
}

struct Transaction<'a> {
    run: &'a PredicateRun,
    connection: &'a mut Connection,
    rng: &'a mut SmallRng,
    number: usize,
}

impl Transaction<'_> {
    /// Returns whether the connection is certain to be outside of a transaction.
    async fn execute(&mut self) -> bool {
        let group = self.run.draw_group(self.rng);
        let next = Row { group, position: self.run.next_position(group), writer: self.number };
        let kind: u32 = self.rng.random_range(0..23);
        let result = match kind {
            0..=2 => self.insert_blindly(Row { position: 0, ..next }).await,
            3..=4 | 20..=22 => self.insert_and_check(Row { position: 0, ..next }).await,
            5..=7 => self.insert_if_absent(next).await,
            8..=12 => self.append(next, [REPEATABLE_READ, PESSIMISTIC], " FOR UPDATE").await,
            13..=15 => self.append(next, [REPEATABLE_READ, PESSIMISTIC], " FOR SHARE").await,
            16..=18 => self.append(next, [SERIALIZABLE, PESSIMISTIC], "").await,
            _ => self.append(next, [SERIALIZABLE, OPTIMISTIC], "").await,
        };
        result.is_ok() || self.say("ROLLBACK").await.is_ok()
    }

    async fn insert_blindly(&mut self, row: Row) -> Result<(), SqlError> {
        let sql = format!("INSERT INTO t VALUES ({})", row.values());
        self.note(|attempt| attempt.insert = Some(row));
        if self.rng.random_bool(0.5) {
            return self.commit(&sql).await;
        }
        let begin = if self.rng.random_bool(0.5) { PESSIMISTIC } else { OPTIMISTIC };
        self.begin([REPEATABLE_READ, begin]).await?;
        self.say(&sql).await?;
        self.pause(0.3).await;
        self.commit("COMMIT").await
    }

    async fn insert_and_check(&mut self, row: Row) -> Result<(), SqlError> {
        let level = if self.rng.random_bool(0.5) { REPEATABLE_READ } else { READ_COMMITTED };
        let source = predicates::source(Row { position: 1, writer: 0, ..row }, self.rng);
        self.note(|attempt| attempt.insert = Some(row));
        self.begin([level, PESSIMISTIC]).await?;
        self.say(&format!("INSERT INTO t VALUES ({})", row.values())).await?;
        let answer = self.say(&format!("SELECT id {source}")).await?;
        let rows = self.run.rows(&answer);
        self.note(|attempt| attempt.checked = Some(rows));
        self.pause(0.8).await;
        self.commit("COMMIT").await
    }

    async fn insert_if_absent(&mut self, row: Row) -> Result<(), SqlError> {
        let from = Row { writer: 0, ..row };
        let source = predicates::source(from, self.rng);
        let sql =
            format!("INSERT INTO t SELECT {} FROM DUAL WHERE NOT EXISTS (SELECT id {source})", row.values());
        self.begin([REPEATABLE_READ, PESSIMISTIC]).await?;
        if self.say(&sql).await?.affected > 0 {
            let read = PredicateRead::new(from, None, BTreeSet::new());
            self.note(|attempt| (attempt.read, attempt.insert) = (Some(read), Some(row)));
            self.pause(0.7).await;
        }
        self.commit("COMMIT").await
    }

    /// Inserts `next`, or a row at a higher position if the read shows that its position is taken.
    async fn append(&mut self, next: Row, begin: [&str; 2], lock: &str) -> Result<(), SqlError> {
        let position = if self.rng.random_bool(0.3) { next.position } else { 0 };
        let from = Row { group: next.group, position, writer: 0 };
        let limit: Option<usize> = self.rng.random_bool(0.3).then(|| self.rng.random_range(1..3));
        let order = limit.map_or(String::new(), |limit| format!(" ORDER BY id DESC LIMIT {limit}"));
        // The index does not contain `u`.
        let columns = if self.rng.random_bool(0.5) { "id" } else { "id, u" };
        let sql = format!("SELECT {columns} {}{order}{lock}", predicates::source(from, self.rng));
        self.begin(begin).await?;
        let answer = self.say(&sql).await?;
        let mut read = PredicateRead::new(from, limit, self.run.rows(&answer));
        read.is_optimistic = begin[1] == OPTIMISTIC;

        let position = read.rows.last().map_or(0, |row| row.position + 1).max(next.position);
        let row = Row { position, ..next };
        let delete = read.rows.first().copied().filter(|_| self.rng.random_bool(0.3));
        self.note(|attempt| (attempt.read, attempt.insert, attempt.delete) = (Some(read), Some(row), delete));
        self.pause(0.6).await;
        if let Some(old) = delete {
            self.say(&format!("DELETE FROM t WHERE id = {}", old.id())).await?;
        }
        self.say(&format!("INSERT INTO t VALUES ({})", row.values())).await?;
        self.pause(0.2).await;
        self.commit("COMMIT").await
    }

    async fn begin(&mut self, statements: [&str; 2]) -> Result<(), SqlError> {
        for sql in statements {
            self.say(sql).await?;
        }
        Ok(())
    }

    /// `sql` is `COMMIT`, or a statement in autocommit mode.
    async fn commit(&mut self, sql: &str) -> Result<(), SqlError> {
        let sent = self.run.history.tick();
        self.note(|attempt| (attempt.outcome, attempt.commit_sent) = (Outcome::Unknown, sent));
        let result = self.say(sql).await;
        let ended = self.run.history.tick();
        self.note(|attempt| match &result {
            Ok(_) => (attempt.outcome, attempt.acknowledged) = (Outcome::Committed(0), ended),
            Err(error) if error.code == UNDETERMINED => {}
            Err(_) => attempt.outcome = Outcome::Aborted,
        });
        result.map(drop)
    }

    async fn pause(&mut self, probability: f64) {
        if self.rng.random_bool(probability) {
            let range = if self.rng.random_bool(0.05) { LONG_PAUSE_MILLIS } else { PAUSE_MILLIS };
            let millis = self.rng.random_range(range);
            sleep(Duration::from_millis(millis)).await;
        }
    }

    async fn say(&mut self, sql: &str) -> Result<Answer, SqlError> {
        let sent_ms = self.run.history.now_ms();
        self.note(|attempt| attempt.log.push(format!("{sent_ms:>8} ms  {sql}")));
        let result = self.connection.say(sql).await;
        let reply = match &result {
            Ok(answer) => format!("{} affected, {:?}", answer.affected, answer.rows),
            Err(error) => format!("error {}: {error}", error.code),
        };
        if result.as_ref().is_err_and(is_wrong) {
            self.run.history.accuse(format!("transaction {}: {sql}: {reply}", self.number));
        }
        let ended_ms = self.run.history.now_ms();
        self.note(|attempt| attempt.log.push(format!("{ended_ms:>8} ms    {reply}")));
        result
    }

    fn note(&self, change: impl FnOnce(&mut Attempt)) {
        change(&mut self.run.attempts.lock()[self.number]);
    }
}
