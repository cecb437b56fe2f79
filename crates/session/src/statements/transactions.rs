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
        self.transaction.commit(&self.env).await?;
        self.transaction.table_locks.unlock_tables();
        if let Some(time) = &begin.as_of {
            let (time, _) = self.evaluate(time).await?;
            self.transaction
                .begin_stale_transaction(&self.env, &tidewater_statement::datum_text(&time))
                .await?;
            return Ok(self.env.ok());
        }
        if let Some(read_only) = begin.read_only {
            self.transaction.next.set("transaction_read_only", if read_only { "ON" } else { "OFF" });
        }
        if begin.pessimistic.is_some() {
            self.transaction.next.pessimistic = begin.pessimistic;
        }
        self.transaction.fix_transaction_settings(&self.env);
        self.transaction.explicit = true;
        if begin.consistent_snapshot {
            self.transaction.take_first_view(&self.env).await?;
        }
        self.transaction.refresh_status(&self.env);
        Ok(self.env.ok())
    }

    pub(crate) async fn run_commit(&mut self, completion: Completion) -> Result<OkResult, SqlError> {
        let settings = self.transaction.chained_settings();
        self.transaction.commit(&self.env).await?;
        self.complete(completion, settings).await
    }

    pub(crate) async fn run_rollback(&mut self, completion: Completion) -> Result<OkResult, SqlError> {
        let settings = self.transaction.chained_settings();
        self.transaction.rollback(&self.env).await;
        self.complete(completion, settings).await
    }

    async fn complete(
        &mut self,
        completion: Completion,
        settings: NextTransaction,
    ) -> Result<OkResult, SqlError> {
        let default = self.env.vars.by_name("completion_type");
        let chain = completion.chain.unwrap_or(default == "CHAIN");
        let release = completion.release.unwrap_or(default == "RELEASE" && completion.chain != Some(true));
        if chain {
            self.transaction.next = settings;
            self.run_begin(&Begin::default()).await?;
        }
        if release {
            self.env.process.kill_connection();
        }
        self.transaction.refresh_status(&self.env);
        Ok(self.env.ok())
    }

    pub(crate) async fn run_savepoint(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.transaction.is_active(&self.env) || !self.env.vars.hot.autocommit {
            self.transaction.open(&self.env).await?;
            self.transaction.set_savepoint(name);
        }
        Ok(self.env.ok())
    }

    pub(crate) fn run_rollback_to(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.transaction.rollback_to_savepoint(name) { Ok(self.env.ok()) } else { Err(no_savepoint(name)) }
    }

    pub(crate) fn run_release(&mut self, name: &str) -> Result<OkResult, SqlError> {
        if self.transaction.release_savepoint(name) { Ok(self.env.ok()) } else { Err(no_savepoint(name)) }
    }
}

fn no_savepoint(name: &str) -> SqlError {
    sql_error(ErrorCode::SpDoesNotExist, format!("SAVEPOINT {name} does not exist"))
}
