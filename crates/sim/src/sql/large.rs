//! The clients of the workload of large transactions, and its checks.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Database;
use tidewater_types::SqlError;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::connection::Connection;
use super::{Answer, SqlServer, UNDETERMINED, connect, failed_at_end, insist, is_wrong, run_on_all};
use crate::Options;
use crate::check::Finding;
use crate::history::{History, Outcome};
use crate::workload::large::{self, BOOKS, Book, Expected, INDEXES, Model};

const WORKERS_PER_CLIENT: usize = 2;
const STATEMENTS: Range<usize> = 3..10;
const READ_PAUSE_MILLIS: Range<u64> = 10..400;
/// How often a server is set to crash during a commit.
const CRASH_PROBABILITY: f64 = 0.25;
const DUPLICATE: u16 = 1062;
const LOGGED_CHARS_MAX: usize = 200;

/// The state that the clients of one run share.
pub(crate) struct LargeRun {
    servers: Vec<Arc<dyn SqlServer>>,
    history: Arc<History>,
    /// By transaction number. The first ones create the books.
    attempts: Mutex<Vec<Attempt>>,
    active_writers: AtomicUsize,
}

#[derive(Default)]
struct Attempt {
    book: usize,
    /// The transaction whose rows it has changed.
    parent: Option<usize>,
    /// The rows that it asked to commit.
    rows: Option<Book>,
    /// `None` until it asks to commit.
    outcome: Option<Outcome>,
    /// A result that contradicts the model. That can follow from a lost lock, but then the commit must fail.
    anomaly: Option<String>,
    was_read: bool,
    log: Vec<String>,
}

impl LargeRun {
    pub(crate) fn new(servers: Vec<Arc<dyn SqlServer>>, history: Arc<History>) -> Arc<Self> {
        let opening = |book| Attempt {
            book,
            rows: Some(Book::opening(book).0),
            outcome: Some(Outcome::Committed(0)),
            ..Attempt::default()
        };
        let attempts = Mutex::new((0..BOOKS).map(opening).collect());
        Arc::new(Self { servers, history, attempts, active_writers: AtomicUsize::new(0) })
    }

    pub(crate) async fn create_table(&self) {
        let mut statements = vec![large::CREATE.to_owned()];
        statements.extend((0..BOOKS).map(|book| Book::opening(book).1));
        run_on_all(&self.servers, &statements).await;
    }

    /// Starts the writers, and one client that reads until they are done.
    pub(crate) fn start_clients(self: &Arc<Self>, options: &Options) -> Vec<JoinHandle<()>> {
        let writers = WORKERS_PER_CLIENT * options.clients as usize;
        self.active_writers.store(writers, Ordering::Relaxed);
        let rng = |number: usize| SmallRng::seed_from_u64(options.seed ^ ((number as u64 + 1) << 40));
        let write = |number| tokio::spawn(self.clone().write(number, options.clone(), rng(number)));
        (0..writers).map(write).chain([tokio::spawn(self.clone().read(rng(writers)))]).collect()
    }

    /// Reads the books after all faults have ended, and checks the chains that lead to them.
    pub(crate) async fn check(&self, database: &Arc<Database>) -> Result<(), Finding> {
        let (mut session, mut last) = (connect(database).map_err(failed_at_end)?, Vec::new());
        for book in 0..BOOKS {
            for index in INDEXES {
                let answer =
                    insist(&mut session, &large::select(book, index)).await.map_err(failed_at_end)?;
                last.extend(self.check_read(book, &answer, None));
            }
        }
        if self.history.accusation().is_none() {
            insist(&mut session, "ADMIN CHECK TABLE t").await.map_err(failed_at_end)?;
        }
        session.close().await;
        let attempts = self.attempts.lock();
        let committed: BTreeSet<usize> = last.into_iter().flat_map(|last| chain(&attempts, last)).collect();
        for (number, attempt) in attempts.iter().enumerate() {
            let is_acknowledged = attempt.outcome == Some(Outcome::Committed(0));
            let problem = match committed.contains(&number) {
                true if attempt.outcome == Some(Outcome::Aborted) => Some("committed after an error"),
                true => attempt.anomaly.as_deref(),
                false => (is_acknowledged || attempt.was_read).then_some("is lost"),
            };
            if let Some(problem) = problem {
                self.history.accuse(describe(number, attempt, problem));
            }
        }
        self.history.accusation().map_or(Ok(()), |text| Err(Finding { text, keys: Vec::new() }))
    }

    /// The number of transactions that asked to commit and ended with this outcome.
    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        self.attempts.lock()[BOOKS..].iter().filter(|attempt| attempt.outcome == Some(outcome)).count() as u64
    }

    async fn write(self: Arc<Self>, worker: usize, options: Options, mut rng: SmallRng) {
        for _ in 0..options.steps {
            let (server, mut connection) = Connection::open(&self.servers, worker, &self.history).await;
            let (book, life) = (rng.random_range(0..BOOKS), connection.life.clone());
            let number = {
                let mut attempts = self.attempts.lock();
                attempts.push(Attempt { book, ..Attempt::default() });
                attempts.len() - 1
            };
            let mut writer = Writer { run: &self, connection: &mut connection, book, number };
            let transaction = async {
                if let Ok(Some(rows)) = writer.change(&mut rng).await {
                    if rng.random_bool(CRASH_PROBABILITY) {
                        server.crash_soon(&mut rng, &options.spared);
                    }
                    writer.commit(rows).await;
                }
                // Other faults can make it fail, and the connection is not used again.
                let _ = writer.say("ROLLBACK").await;
            };
            tokio::select! {
                biased;
                () = life.ended() => {}
                () = transaction => {}
            }
        }
        self.active_writers.fetch_sub(1, Ordering::Relaxed);
    }

    async fn read(self: Arc<Self>, mut rng: SmallRng) {
        while self.active_writers.load(Ordering::Relaxed) > 0 {
            sleep(Duration::from_millis(rng.random_range(READ_PAUSE_MILLIS))).await;
            let (_, mut connection) =
                Connection::open(&self.servers, rng.random_range(0..6), &self.history).await;
            let (book, life) = (rng.random_range(0..BOOKS), connection.life.clone());
            let sql = large::select(book, INDEXES[rng.random_range(0..INDEXES.len())]);
            let is_acknowledged =
                |attempt: &Attempt| attempt.book == book && attempt.outcome == Some(Outcome::Committed(0));
            let acknowledged = self.attempts.lock().iter().rposition(is_acknowledged);
            let result = tokio::select! {
                biased;
                () = life.ended() => continue,
                result = connection.say(&sql) => result,
            };
            match result {
                _ if life.is_over() => {}
                Ok(answer) => drop(self.check_read(book, &answer, acknowledged)),
                Err(error) if is_wrong(&error) => self.history.accuse(format!("{sql}: {error}")),
                Err(_) => {}
            }
        }
    }

    /// Compares a snapshot with the model of the transaction that it names, and returns that transaction.
    fn check_read(&self, book: usize, answer: &Answer, acknowledged: Option<usize>) -> Option<usize> {
        let mut attempts = self.attempts.lock();
        let rows = Book::parse(&answer.rows);
        let number =
            rows.as_ref().and_then(|rows| rows.writer(book)).filter(|number| *number < attempts.len());
        let Some((rows, number)) = rows.zip(number) else {
            self.history.accuse(format!("book {book} is malformed: {:?}", answer.rows));
            return None;
        };
        attempts[number].was_read = true;
        let problem = match &attempts[number].rows {
            None => Some("is visible without a commit".to_owned()),
            Some(expected) => rows.difference(expected).map(|row| format!("is not atomic: {row}")),
        };
        let missed = acknowledged.filter(|earlier| chain(&attempts, number).all(|other| other != *earlier));
        if let Some(problem) =
            problem.or(missed.map(|earlier| format!("is read without transaction {earlier}")))
        {
            self.history.accuse(describe(number, &attempts[number], &problem));
        }
        Some(number)
    }
}

/// A transaction and those on whose rows it builds.
fn chain(attempts: &[Attempt], last: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(last), |number| attempts[*number].parent).take(attempts.len())
}

fn describe(number: usize, attempt: &Attempt, problem: &str) -> String {
    format!("transaction {number} {problem}\n{}", attempt.log.join("\n"))
}

struct Writer<'a> {
    run: &'a LargeRun,
    connection: &'a mut Connection,
    book: usize,
    number: usize,
}

impl Writer<'_> {
    /// Runs the statements. Returns the rows to commit, or `None` to roll back.
    async fn change(&mut self, rng: &mut SmallRng) -> Result<Option<Book>, SqlError> {
        self.say(if rng.random_bool(0.75) { "BEGIN PESSIMISTIC" } else { "BEGIN OPTIMISTIC" }).await?;
        let head = large::head_of(self.book);
        let answer = self.say(&format!("SELECT k FROM t WHERE id = {head} FOR UPDATE")).await?;
        let parent: Option<usize> = answer.rows.first().and_then(|row| row.first()?.parse().ok());
        let rows = parent.and_then(|parent| self.run.attempts.lock().get(parent)?.rows.clone());
        let Some(rows) = rows else {
            self.run.history.accuse(format!("book {} names no committed transaction: {answer:?}", self.book));
            return Ok(None);
        };
        self.note(|attempt| attempt.parent = parent);
        let (mut model, first) = Model::begin(rows, head, self.number);
        let mut next = (first, Expected::Affected(1));
        for remaining in (0..rng.random_range(STATEMENTS)).rev() {
            let (sql, expected) = &next;
            let found = match (self.say(sql).await, expected) {
                (Ok(answer), Expected::Rows(_)) => Expected::Rows(Book::parse(&answer.rows)),
                (Ok(_), Expected::Success) => Expected::Success,
                (Ok(answer), _) => Expected::Affected(answer.affected),
                (Err(error), _) if error.code == DUPLICATE => Expected::Duplicate,
                (Err(error), _) => return Err(error),
            };
            // An optimistic transaction may also learn of a duplicate only when it commits.
            if found != *expected {
                self.note(|attempt| attempt.anomaly = Some(format!("got {found:?} instead of {expected:?}")));
                return Ok(Some(model.book));
            }
            if remaining > 0 {
                next = model.next(rng);
            }
        }
        Ok(rng.random_bool(0.9).then_some(model.book))
    }

    async fn commit(&mut self, rows: Book) {
        self.note(|attempt| (attempt.rows, attempt.outcome) = (Some(rows), Some(Outcome::Unknown)));
        let outcome = match self.say("COMMIT").await {
            _ if self.connection.life.is_over() => Outcome::Unknown,
            Ok(_) => Outcome::Committed(0),
            Err(error) if error.code == UNDETERMINED => Outcome::Unknown,
            Err(_) => Outcome::Aborted,
        };
        self.note(|attempt| attempt.outcome = Some(outcome));
    }

    async fn say(&mut self, sql: &str) -> Result<Answer, SqlError> {
        let (history, shown) = (&self.run.history, &sql[..sql.len().min(LOGGED_CHARS_MAX)]);
        self.note(|attempt| attempt.log.push(format!("{:>8} ms  {shown}", history.now_ms())));
        let result = self.connection.say(sql).await;
        if let Err(error) = &result {
            self.note(|attempt| {
                attempt.log.push(format!("{:>8} ms    error {}: {error}", history.now_ms(), error.code))
            });
            if is_wrong(error) && error.code != DUPLICATE && !self.connection.life.is_over() {
                let attempts = self.run.attempts.lock();
                history.accuse(describe(self.number, &attempts[self.number], "got an unexpected error"));
            }
        }
        result
    }

    fn note(&self, change: impl FnOnce(&mut Attempt)) {
        change(&mut self.run.attempts.lock()[self.number]);
    }
}
