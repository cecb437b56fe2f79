//! BEGIN, COMMIT, ROLLBACK and savepoints.

use tidewater_parser::ast::{Begin, Completion};
use tidewater_types::{ErrorCode, SqlError};

use crate::error::sql_error;
use crate::result::OkResult;
use crate::session::Session;
use crate::transaction::NextTransaction;

impl Session {
    /// BEGIN: the transaction itself is opened by its first statement, unless its snapshot is wanted at once.
    pub(crate) async fn run_begin(&mut self, begin: &Begin) -> Result<OkResult, SqlError> {
        self.commit_open().await?;
        self.locked_tables = None;
        if let Some(time) = &begin.as_of {
            let (time, _) = self.evaluate(time).await?;
            self.begin_stale_transaction(&self.datum_text(&time)).await?;
            return Ok(self.ok());
        }
        if let Some(read_only) = begin.read_only {
            self.next_transaction.set("transaction_read_only", if read_only { "ON" } else { "OFF" });
        }
        if begin.pessimistic.is_some() {
            self.next_transaction.pessimistic = begin.pessimistic;
        }
        self.fix_transaction_settings();
        self.explicit = true;
        if begin.consistent_snapshot {
            self.take_first_view().await?;
        }
        self.refresh_status();
        Ok(self.ok())
    }

    pub(crate) async fn run_commit(&mut self, completion: Completion) -> Result<OkResult, SqlError> {
        let settings = self.chained_settings();
        self.commit_open().await?;
        self.complete(completion, settings).await
    }

    pub(crate) async fn run_rollback(&mut self, completion: Completion) -> Result<OkResult, SqlError> {
        let settings = self.chained_settings();
        self.rollback_open().await;
        self.complete(completion, settings).await
    }

    async fn complete(
        &mut self,
        completion: Completion,
        settings: NextTransaction,
    ) -> Result<OkResult, SqlError> {
        let default = self.vars.by_name("completion_type");
        let chain = completion.chain.unwrap_or(default == "CHAIN");
        let release = completion.release.unwrap_or(default == "RELEASE" && completion.chain != Some(true));
        if chain {
            self.next_transaction = settings;
            self.run_begin(&Begin::default()).await?;
        }
        if release {
            self.process.kill_connection();
        }
        self.refresh_status();
        Ok(self.ok())
    }

    pub(crate) async fn run_savepoint(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.in_transaction() || !self.vars.hot.autocommit {
            self.open_transaction().await?;
            self.set_savepoint(name);
        }
        Ok(self.ok())
    }

    pub(crate) fn run_rollback_to(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.rollback_to_savepoint(name) { Ok(self.ok()) } else { Err(no_savepoint(name)) }
    }

    pub(crate) fn run_release(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.release_savepoint(name) { Ok(self.ok()) } else { Err(no_savepoint(name)) }
    }
}

fn no_savepoint(name: &str) -> SqlError {
    sql_error(ErrorCode::SpDoesNotExist, format!("SAVEPOINT {name} does not exist"))
}
