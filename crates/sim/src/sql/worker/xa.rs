//! XA transactions. The client is their coordinator: it remembers its decision when the server restarts.

use std::time::Duration;

use rand::RngExt;
use tidewater_txn::TxnKind;
use tidewater_types::SqlError;

use super::SqlWorker;
use crate::coverage::Path;
use crate::history::Outcome;
use crate::life::Life;
use crate::sql::LOOK;
use crate::sql::connection::Connection;
use crate::workload::Plan;

const UNKNOWN_XID: u16 = 1397;
const TRY_AGAIN: u16 = 1399;
const ROLLED_BACK: u16 = 1402;
/// A branch that has written to a cached table cannot be prepared.
const UNSUPPORTED: u16 = 1235;
/// How long a slow coordinator takes to decide. Ordinary locks expire sooner.
const DECISION_MILLIS: std::ops::Range<u64> = 500..4_000;

/// A branch for which `XA PREPARE` has been sent.
pub(super) struct Branch {
    xid: String,
    number: usize,
    /// The process that acknowledged `XA PREPARE`. Without an acknowledgment, the branch is rolled back.
    prepared_by: Option<Life>,
    commits: bool,
    /// Whether an earlier `XA COMMIT` or `XA ROLLBACK` may have finished it.
    may_be_finished: bool,
}

impl SqlWorker {
    /// Runs a transaction up to `XA PREPARE`. Returns whether the connection is kept.
    pub(super) async fn prepare_branch(&mut self, connection: &mut Connection, plan: &Plan) -> bool {
        let began = self.history.tick();
        let xid = format!("b{began}");
        let start = format!("XA START '{xid}'");
        let Some(number) = self.start(connection, &start, TxnKind::Pessimistic, began).await else {
            return false;
        };
        let ended = match self.body(connection, number, plan).await {
            Ok(()) => super::said(connection, format!("XA END '{xid}'")).await.map(drop),
            failed => failed,
        };
        if let Err((sql, error)) = ended {
            self.complain(&sql, &error);
            self.history.note(number, |txn| txn.said = format!("{sql}: {error}"));
            // Closing the connection rolls back a branch that is not prepared.
            return false;
        }
        let sql = format!("XA PREPARE '{xid}'");
        let branch = Branch { xid, number, prepared_by: None, commits: false, may_be_finished: false };
        let branch = self.branch.insert(branch);
        match connection.say(&sql).await {
            Ok(_) => {
                (branch.prepared_by, branch.commits) =
                    (Some(connection.life.clone()), self.rng.random_bool(0.8))
            }
            Err(error) if error.code == UNSUPPORTED => {}
            Err(error) => self.complain(&sql, &error),
        }
        if self.rng.random_bool(0.4) {
            tokio::time::sleep(Duration::from_millis(self.rng.random_range(DECISION_MILLIS))).await;
        }
        // Any session can finish a prepared branch.
        self.rng.random_bool(0.5)
    }

    /// Makes one attempt to finish the prepared branch.
    pub(super) async fn finish_branch(&mut self, connection: &mut Connection) {
        let Some(branch) = &mut self.branch else { return };
        let (number, commits) = (branch.number, branch.commits);
        let must_exist = branch.prepared_by.is_some() && !branch.may_be_finished;
        if must_exist
            && self.rng.random_bool(0.5)
            && let Ok(listed) = connection.say("XA RECOVER").await
            && !listed.rows.iter().any(|row| row.last() == Some(&branch.xid))
        {
            self.history.accuse(format!("XA RECOVER does not list the prepared transaction {number}"));
        }
        let sql = format!("XA {} '{}'", if commits { "COMMIT" } else { "ROLLBACK" }, branch.xid);
        let has_restarted = branch.prepared_by.as_ref().is_some_and(Life::is_over);
        branch.may_be_finished = true;
        if commits {
            self.history.note(number, |txn| txn.outcome = Outcome::Unknown);
        }
        match connection.say(&sql).await {
            Ok(_) if has_restarted => self.history.coverage.count(Path::XaAfterRestart),
            Ok(_) => {}
            Err(error) if error.code == UNKNOWN_XID && !must_exist => {}
            Err(error) if [UNKNOWN_XID, ROLLED_BACK].contains(&error.code) => {
                self.history.accuse(format!("the prepared transaction {number} was lost: {sql}: {error}"));
            }
            Err(error) => return self.retry_later(&sql, &error).await,
        }
        self.branch = None;
        if commits {
            let ended = self.history.tick();
            self.history.note(number, |txn| (txn.outcome, txn.ended) = (Outcome::Committed(0), ended));
            self.history.coverage.count(Path::XaCommit);
        }
    }

    async fn retry_later(&self, sql: &str, error: &SqlError) {
        if error.code != TRY_AGAIN {
            self.complain(sql, error);
        }
        tokio::time::sleep(LOOK).await;
    }
}
