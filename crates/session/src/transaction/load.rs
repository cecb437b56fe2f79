//! Makes a `LOAD DATA` atomic. Its file arrives in pieces, so unlike other writes it spans several calls of the
//! session, and a caller can stop between any two of them.

use std::sync::Arc;

use tidewater_rows::internal::LoadStage;
use tidewater_types::{ErrorCode, SqlError};

use super::TransactionState;
use crate::environment::Environment;
use crate::error::sql_error;

/// A load that has written rows and has not finished.
pub(super) struct OpenLoad {
    ticket: LoadTicket,
    stage: LoadStage,
    /// Whether it is the only statement of its transaction.
    is_alone: bool,
}

/// Identifies a load among those of its session.
#[derive(Clone, Default)]
pub(crate) struct LoadTicket(Arc<()>);

impl TransactionState {
    /// Opens the transaction of a load. Under autocommit it is pessimistic, because a client's file cannot be read
    /// again after a conflict.
    pub(crate) async fn begin_load(&mut self, env: &Environment) -> Result<LoadTicket, SqlError> {
        // Another load of this session may have been started, and not been fed to its end.
        self.abandon_load(env);
        let is_alone = !self.locks_reads(env);
        if is_alone {
            self.next.pessimistic = Some(true);
        }
        let (open, ticket) = (self.open(env).await?, LoadTicket::default());
        let stage = LoadStage::begin(open);
        self.load = Some(OpenLoad { ticket: ticket.clone(), stage, is_alone });
        Ok(ticket)
    }

    /// Fails if the rows that a load has written so far have been undone.
    pub(crate) fn check_load(&self, ticket: &LoadTicket) -> Result<(), SqlError> {
        match (&self.load, &self.current) {
            (Some(load), Some(_)) if Arc::ptr_eq(&load.ticket.0, &ticket.0) => Ok(()),
            _ => Err(sql_error(ErrorCode::QueryInterrupted, "LOAD DATA was interrupted by another command")),
        }
    }

    /// Keeps the rows of a load, and commits them under autocommit.
    pub(crate) async fn complete_load(
        &mut self,
        env: &mut Environment,
        ticket: &LoadTicket,
    ) -> Result<(), SqlError> {
        self.check_load(ticket)?;
        env.statement.execution.start_ts = self.start_ts();
        if let Some((load, open)) = self.load.as_ref().zip(self.current.as_deref_mut())
            && let Err(error) = load.stage.announce(open).await
        {
            return Err(self.fail_statement(env, error).await);
        }
        let is_alone = self.end_load(true);
        let changes = self.writing()?.take_changes();
        if let Some(mut open) = self.current.take_if(|_| is_alone) {
            let _permit = crate::write_fence::WritePermit::to_commit(env, &mut open).await?;
            let committed = open.commit(&env.db, &env.process).await;
            committed.map_err(|error| open.reported(error.into(), &env.vars.hot.time_zone))?;
        }
        env.statement.count_writes(&changes);
        Ok(())
    }

    /// Undoes a load that has failed. Under autocommit, its locks are released when this returns.
    pub(crate) async fn undo_load(&mut self, env: &Environment, ticket: &LoadTicket) {
        if self.check_load(ticket).is_ok() && self.end_load(false) {
            self.rollback(env).await;
        }
    }

    /// Undoes a load whose caller has moved on, before another statement can commit a part of it.
    #[inline]
    pub(crate) fn abandon_load(&mut self, env: &Environment) {
        if self.load.is_some() && self.end_load(false) {
            self.abandon(env);
        }
    }

    /// Keeps or undoes the rows. Returns whether the caller has to end the transaction too.
    fn end_load(&mut self, keeps_rows: bool) -> bool {
        let Some((load, open)) = self.load.take().zip(self.current.as_deref_mut()) else { return false };
        load.stage.end(open, keeps_rows);
        load.is_alone
    }
}
