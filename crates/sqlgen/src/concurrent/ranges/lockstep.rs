//! Runs a schedule on both servers until they diverge, and judges the divergence.

use std::fmt;
use std::time::Duration;

use super::divergence::{Kind, classify};
use super::generator::{created_table, is_setup, splits};
use super::oracle::{Contents, Oracle};
use super::transactions::{self, Transaction};
use crate::Connection;
use crate::concurrent::clients::Clients;
use crate::concurrent::recording::{
    Event, Recorder, Recording, STATEMENT_TIMEOUT, connection_ids, describe_difference,
};
use crate::concurrent::schedule::Step;
use crate::environment::{Role, Servers};

pub(super) struct Lockstep<S> {
    pub servers: S,
    pub database: String,
    pub clients: usize,
    pub regions: Regions,
}

/// How the subject stores each table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Regions {
    Whole,
    Split,
}

pub(super) enum Verdict {
    Equal(Recording),
    /// The step with this index causes a divergence that is not a difference.
    Permitted(usize),
    Different(Difference),
}

pub(super) struct Difference {
    pub kind: Kind,
    /// The index of the step without which it would not occur.
    pub cause: usize,
    /// MySQL's events, up to the one that differs.
    expected: Vec<Event>,
    found: Event,
    /// What the oracle objects to.
    conflict: Option<String>,
}

/// The first step at which the subject does not behave as MySQL does.
struct Divergence {
    found: Event,
    /// `None` if the oracle has to decide.
    kind: Option<Kind>,
    cause: usize,
    committed: Contents,
    /// The subject's transactions after the step.
    transactions: Vec<Transaction>,
}

impl<S: Servers> Lockstep<S> {
    /// A statement that finishes on MySQL counts as blocked on the subject after `timeout`.
    pub async fn run(&self, steps: &[Step], timeout: Duration) -> Result<Verdict, String> {
        let mut mysql = self.open(Role::Mysql).await?;
        let mut subject = self.open(Role::Subject).await?;
        let tables: Vec<_> = steps.iter().filter_map(created_table).collect();
        let (expected, divergence) = compare(&mut mysql, &mut subject, steps, self.regions, timeout).await?;
        mysql.kill_clients().await?;
        subject.kill_clients().await?;
        let verdict = match divergence {
            None => Verdict::Equal(Recording { events: expected }),
            Some(Divergence { found, kind: Some(kind), cause, .. }) => {
                Verdict::Different(Difference { kind, cause, expected, found, conflict: None })
            }
            Some(Divergence { found, cause, committed, transactions, .. }) => {
                let mut oracle = Oracle { connection: &mut mysql.monitor, tables: &tables };
                match oracle.conflict(&committed, &transactions).await? {
                    None => Verdict::Permitted(cause),
                    conflict => Verdict::Different(Difference {
                        kind: Kind::MissingWait,
                        cause,
                        expected,
                        found,
                        conflict,
                    }),
                }
            }
        };
        for database in [&mut mysql, &mut subject] {
            execute(&mut database.monitor, &format!("DROP DATABASE {}", self.database)).await?;
        }
        Ok(verdict)
    }

    async fn open(&self, role: Role) -> Result<Database<S::Connection>, String> {
        let (mut monitor, mut clients) = (self.servers.connect(role).await?, Vec::new());
        execute(&mut monitor, &format!("CREATE DATABASE {}", self.database)).await?;
        for _ in 0..self.clients {
            clients.push(self.servers.connect(role).await?);
        }
        for connection in clients.iter_mut().chain([&mut monitor]) {
            execute(connection, &format!("USE {}", self.database)).await?;
            execute(connection, "SET innodb_lock_wait_timeout = 20").await?;
        }
        let ids =
            connection_ids(&mut clients).await.map_err(|code| format!("CONNECTION_ID(): error {code}"))?;
        Ok(Database { monitor, clients, ids })
    }
}

impl Difference {
    pub fn steps(&self) -> Vec<Step> {
        self.expected.iter().map(|event| event.step.clone()).collect()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{}", self.kind, describe_difference(&self.expected, &self.found))?;
        self.conflict.iter().try_for_each(|conflict| write!(f, "\n{conflict}"))
    }
}

struct Database<C> {
    monitor: C,
    clients: Vec<C>,
    ids: Vec<Option<String>>,
}

impl<C: Connection> Database<C> {
    /// Their statements may still be waiting.
    async fn kill_clients(&mut self) -> Result<(), String> {
        for id in self.ids.iter().flatten() {
            execute(&mut self.monitor, &format!("KILL {id}")).await?;
        }
        Ok(())
    }
}

/// Returns MySQL's events. A step is left out if its client is waiting, or has no transaction to end.
async fn compare<C: Connection>(
    mysql: &mut Database<C>,
    subject: &mut Database<C>,
    steps: &[Step],
    regions: Regions,
    timeout: Duration,
) -> Result<(Vec<Event>, Option<Divergence>), String> {
    let mut transactions = vec![Transaction::default(); mysql.clients.len()];
    let mut recorder = Recorder::new(&mut mysql.clients, &mut mysql.monitor, mysql.ids.clone());
    let mut clients = Clients::new(&mut subject.clients);
    let (mut events, mut tables) = (Vec::new(), Vec::new());
    // The indexes of the steps that are waiting, oldest first.
    let mut waiters: Vec<usize> = Vec::new();
    // The index of the last step that has waited at READ COMMITTED.
    let mut unprotected_waiter = None;
    for (index, step) in steps.iter().enumerate() {
        let ends_transaction = step.sql == "COMMIT" || step.sql == "ROLLBACK";
        if clients.busy().contains(&step.client) || ends_transaction && !transactions[step.client].is_explicit
        {
            continue;
        }
        let mut committed = Oracle { connection: recorder.monitor, tables: &tables }.contents().await?;
        let observed = recorder.observe(step.clone()).await;
        let (expected, _) =
            observed.map_err(|code| format!("cannot read MySQL's lock waits: error {code}"))?;
        let found =
            expected.replay(&mut clients, if is_setup(step) { STATEMENT_TIMEOUT } else { timeout }).await;
        let has_autocommit_waiter =
            waiters.iter().any(|&waiter| !transactions[steps[waiter].client].is_explicit);
        transactions::apply(&mut transactions, &found);
        if found == expected {
            tables.extend(created_table(step));
            if regions == Regions::Split {
                for sql in splits(step) {
                    execute(&mut subject.monitor, &sql).await?;
                }
            }
            if found.waits() && !transactions[step.client].locks_ranges() {
                unprotected_waiter = Some(index);
            }
            waiters.push(index);
            waiters.retain(|&waiter| !found.finished.contains_key(&steps[waiter].client));
            events.push(expected);
            continue;
        }
        if transactions::commits(step) {
            committed = Oracle { connection: recorder.monitor, tables: &tables }.contents().await?;
        }
        if waiters.len() > 1 && has_autocommit_waiter {
            // It is unknown which of the resumed statements have seen its commit.
            transactions.clear();
        }
        let mut kind = classify(&expected, &found, waiters.len());
        if kind.is_none() && !commit_all(&mut clients, mysql.ids.len()).await {
            kind = Some(Kind::CannotCommit);
        }
        let is_caused_by_step = expected.finished.get(&step.client) != found.finished.get(&step.client);
        let mut cause = match waiters[..] {
            [_] if is_caused_by_step => index,
            _ => waiters.last().copied().unwrap_or(index),
        };
        if let (Some(Kind::OtherResult), Some(waiter)) = (kind, unprotected_waiter) {
            (kind, cause) = (None, waiter);
            transactions.clear();
        }
        events.push(expected);
        return Ok((events, Some(Divergence { found, kind, cause, committed, transactions })));
    }
    Ok((events, None))
}

/// Fails at a commit that returns an error, an undetected deadlock, or a statement that is never resumed.
async fn commit_all<C: Connection>(clients: &mut Clients<'_, C>, count: usize) -> bool {
    let mut uncommitted = clients.busy();
    for client in (0..count).filter(|client| !uncommitted.contains(client)) {
        clients.start(Step::new(client, "COMMIT"));
    }
    while let Some((client, outcome)) = clients.next(STATEMENT_TIMEOUT).await {
        if uncommitted.contains(&client) {
            uncommitted.retain(|&other| other != client);
            clients.start(Step::new(client, "COMMIT"));
        } else if outcome.is_err() {
            return false;
        }
    }
    clients.busy().is_empty()
}

async fn execute(connection: &mut impl Connection, sql: &str) -> Result<(), String> {
    connection.run(sql).await.map(drop).map_err(|code| format!("{sql}: error {code}"))
}
