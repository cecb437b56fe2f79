//! Derives from a server's events which statements hold locks.

use super::divergence::is_lock_error;
use super::generator::SET_LEVEL;
use crate::Outcome;
use crate::concurrent::recording::{DEADLOCK, Event};
use crate::concurrent::schedule::Step;

/// The current transaction of one client. An autocommit statement counts as one until the next event.
#[derive(Debug, Default, Clone)]
pub(super) struct Transaction {
    /// The finished statements that take locks.
    pub statements: Vec<(Step, Outcome)>,
    /// Whether `BEGIN` started it.
    pub is_explicit: bool,
    level: Level,
    running: Option<Step>,
    /// Whether another transaction has committed writes since the first statement.
    is_overtaken: bool,
    /// Whether its last statement has begun and ended in the last event.
    is_newest: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Level {
    ReadCommitted,
    #[default]
    RepeatableRead,
    Serializable,
}

impl Transaction {
    pub fn locks_ranges(&self) -> bool {
        self.level != Level::ReadCommitted
    }

    /// Whether its statements must have the same effect if they run again on the committed rows.
    pub fn is_repeatable(&self) -> bool {
        self.locks_ranges() || !self.is_overtaken
    }

    /// Whether the statement at `index` must have the same effect whether or not other open transactions commit first.
    /// At READ COMMITTED, this holds only until those write again, and not for statements that read without locking.
    pub fn is_protected(&self, index: usize) -> bool {
        let waits = || ["SELECT", "DELETE"].iter().any(|kind| self.statements[index].0.sql.starts_with(kind));
        self.locks_ranges() || (self.is_newest && index + 1 == self.statements.len() && waits())
    }

    fn finish(&mut self, outcome: &Outcome) {
        let Some(step) = self.running.take() else { return };
        let locks_reads = self.level == Level::Serializable && self.is_explicit;
        if *outcome == Err(DEADLOCK) {
            self.end();
        } else if !is_lock_error(outcome) && (locks_reads || is_write(&step) || step.sql.contains(" FOR ")) {
            self.statements.push((step, outcome.clone()));
        }
    }

    fn end(&mut self) {
        *self = Self { level: self.level, ..Self::default() };
    }
}

/// Updates the transactions, of which each client has one.
pub(super) fn apply(transactions: &mut [Transaction], event: &Event) {
    let Step { client, sql, .. } = &event.step;
    for other in 0..transactions.len() {
        if !transactions[other].is_explicit && transactions[other].running.is_none() {
            commit(transactions, other);
        }
    }
    if commits(&event.step) {
        commit(transactions, *client);
        transactions[*client].is_explicit = sql == "BEGIN";
    } else if sql == "ROLLBACK" {
        transactions[*client].end();
    } else if let Some(level) = sql.strip_prefix(SET_LEVEL) {
        transactions[*client].level = match level {
            "READ COMMITTED" => Level::ReadCommitted,
            "SERIALIZABLE" => Level::Serializable,
            _ => Level::RepeatableRead,
        };
    } else {
        transactions[*client].running = Some(event.step.clone());
    }
    let before = transactions[*client].statements.len();
    for (client, outcome) in &event.finished {
        transactions[*client].finish(outcome);
    }
    for (own, transaction) in transactions.iter_mut().enumerate() {
        transaction.is_newest = own == *client && transaction.statements.len() > before;
    }
}

pub(super) fn commits(step: &Step) -> bool {
    step.sql == "BEGIN" || step.sql == "COMMIT"
}

fn commit(transactions: &mut [Transaction], client: usize) {
    if transactions[client].statements.iter().any(|(step, _)| is_write(step)) {
        for other in &mut *transactions {
            other.is_overtaken |= !other.statements.is_empty();
        }
    }
    transactions[client].end();
}

fn is_write(step: &Step) -> bool {
    !step.sql.starts_with("SELECT")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(steps: &[(usize, &str)]) -> Vec<Transaction> {
        let mut transactions = vec![Transaction::default(); 2];
        for &(client, sql) in steps {
            let event = Event { step: Step::new(client, sql), finished: [(client, Ok(Vec::new()))].into() };
            apply(&mut transactions, &event);
        }
        transactions
    }

    #[test]
    fn statements_hold_locks_until_their_transaction_ends() {
        let held = |steps: &[(usize, &str)]| after(steps)[0].statements.len();
        let serializable = format!("{SET_LEVEL}SERIALIZABLE");
        assert_eq!(held(&[(0, "BEGIN"), (0, "SELECT 1"), (0, "SELECT 1 FOR SHARE"), (0, "DELETE")]), 2);
        assert_eq!(held(&[(0, "BEGIN"), (0, "DELETE"), (0, "BEGIN")]), 0);
        assert_eq!(held(&[(0, "DELETE")]), 1);
        assert_eq!(held(&[(0, "DELETE"), (1, "BEGIN")]), 0);
        assert_eq!(held(&[(0, &serializable), (0, "SELECT 1")]), 0);
        assert_eq!(held(&[(0, &serializable), (0, "BEGIN"), (0, "SELECT 1")]), 1);
    }

    #[test]
    fn read_committed_protects_only_its_newest_locking_read() {
        let level = format!("{SET_LEVEL}READ COMMITTED");
        let is_protected = |last: &[(usize, &str)]| {
            after(&[&[(0, level.as_str()), (0, "BEGIN")], last].concat())[0].is_protected(0)
        };
        assert!(is_protected(&[(0, "DELETE")]));
        assert!(!is_protected(&[(0, "UPDATE")]));
        assert!(!is_protected(&[(0, "DELETE"), (0, "DELETE")]));
        assert!(!is_protected(&[(0, "DELETE"), (1, "BEGIN")]));
    }

    #[test]
    fn read_committed_is_repeatable_only_until_another_write_commits() {
        let level = format!("{SET_LEVEL}READ COMMITTED");
        let steps =
            [(0, level.as_str()), (0, "BEGIN"), (0, "DELETE"), (1, "BEGIN"), (1, "DELETE"), (1, "COMMIT")];
        assert!(after(&steps[..5])[0].is_repeatable());
        assert!(!after(&steps)[0].is_repeatable());
        assert!(after(&steps[1..])[0].is_repeatable());
    }
}
