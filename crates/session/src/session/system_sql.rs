//! SQL that the server runs on its own system tables.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_accounts::SystemSql;
use tidewater_ddl::{DdlError, Meta, Notices};
use tidewater_statement::SystemSessions;
use tidewater_statement::internal::BoundSql;
use tidewater_statement::optional;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use crate::database::Database;
use crate::error::{from_ddl, from_txn};
use crate::row_applier::Checkpoint;
use crate::session::{Session, SessionOptions};

impl Database {
    /// A session of the system itself: nobody's rights, everything allowed.
    pub(crate) fn internal_session(self: &Arc<Self>) -> Result<Session, SqlError> {
        let mut session = self.listed_internal_session()?;
        for (name, value) in [
            // Its statements do not expect deadlocks between gaps and inserts.
            ("tidewater_range_locks", "OFF"),
            // The limits for clients must not keep the server from starting.
            ("max_execution_time", "0"),
            ("tidb_mem_quota_query", "0"),
            ("transaction_read_only", "OFF"),
        ] {
            session.env.vars.set_known(name, value);
        }
        self.processes.remove(session.id());
        Ok(session)
    }

    /// The same in the process list, where KILL and the end of the database reach it.
    pub(crate) fn listed_internal_session(self: &Arc<Self>) -> Result<Session, SqlError> {
        let mut session = Session::new(
            self.clone(),
            SessionOptions { user: "system".to_owned(), ..SessionOptions::default() },
            None,
        )?;
        // Its statements are written for these, whatever new sessions of clients begin with.
        for (name, value) in [("autocommit", "ON"), ("sql_select_limit", "18446744073709551615")] {
            session.env.vars.set_known(name, value);
        }
        // String literals in these statements escape their backslashes.
        let mode = self.global_variable("sql_mode").unwrap_or_default();
        let mode: Vec<_> = mode.split(',').filter(|part| *part != "NO_BACKSLASH_ESCAPES").collect();
        session.env.vars.set_known("sql_mode", &mode.join(","));
        Ok(session)
    }
}

/// Opens the internal sessions of a database, which owns this value.
pub(crate) struct InternalSessions(pub(crate) Weak<Database>);

impl InternalSessions {
    fn session(&self) -> Result<SystemSession, SqlError> {
        let database = self.0.upgrade().ok_or_else(|| SqlError::with(ErrorCode::ServerShutdown, &[]))?;
        Ok(SystemSession(Box::new(database.internal_session()?)))
    }
}

impl SystemSessions for InternalSessions {
    fn open(&self) -> Result<Box<dyn SystemSql>, SqlError> {
        Ok(Box::new(self.session()?))
    }

    fn change_and_notify(
        &self,
        statements: Vec<BoundSql>,
        bump: fn(&mut Notices),
    ) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            let mut session = self.session()?;
            session.query("BEGIN PESSIMISTIC").await?;
            for (sql, parameters) in statements {
                session.execute(&sql, &parameters).await?;
            }
            session.notify(bump).await?;
            session.commit().await
        })
    }
}

/// An internal session. Dropping it rolls back its transaction.
pub(crate) struct SystemSession(Box<Session>);

impl SystemSession {
    /// Begins a pessimistic transaction, whose first query takes the snapshot.
    pub(crate) async fn begin(database: &Arc<Database>) -> Result<Self, SqlError> {
        let mut session = Box::new(database.internal_session()?);
        // The defaults for client sessions must not change the meaning of these statements.
        for (name, value) in [
            ("transaction_isolation", "REPEATABLE-READ"),
            ("sql_mode", "STRICT_ALL_TABLES"),
            ("time_zone", "+00:00"),
            ("collation_connection", "utf8mb4_bin"),
            ("innodb_lock_wait_timeout", "50"),
        ] {
            session.env.vars.set_known(name, value);
        }
        session.query("BEGIN PESSIMISTIC").await?;
        Ok(Self(session))
    }

    pub(crate) async fn meta(&mut self) -> Result<Meta<'_>, SqlError> {
        Ok(Meta::new(&mut self.0.transaction.open(&self.0.env).await?.txn))
    }

    /// Makes the commit notify the other nodes, if there can be any.
    pub(crate) async fn notify(&mut self, bump: fn(&mut Notices)) -> Result<(), SqlError> {
        if !self.0.env.db.ddl().is_one_of_several() {
            return Ok(());
        }
        self.meta().await?.bump_notice(bump).await.map_err(from_ddl)
    }

    /// Makes the commit advance the progress of a replication channel.
    pub(crate) async fn record(&mut self, checkpoint: &Checkpoint) -> Result<(), SqlError> {
        let txn = &mut self.0.transaction.open(&self.0.env).await?.txn;
        let stored = txn.get_for_update(&checkpoint.key).await.map_err(|error| from_txn(&error))?;
        if stored.as_ref() != Some(&checkpoint.before) {
            return Err(from_ddl(DdlError::NotOwner));
        }
        txn.put(checkpoint.key.clone(), checkpoint.after.clone()).map_err(|error| from_txn(&error))
    }

    pub(crate) async fn commit(mut self) -> Result<(), SqlError> {
        // Lease renewal reads the notices, and this commit may wait for a renewal while it has them locked. Readers
        // pass the locks of a two-phase commit, but wait for those of an async commit.
        self.0.transaction.open(&self.0.env).await?.txn.commit_in_two_phases();
        self.0.transaction.commit(&self.0.env).await
    }
}

#[async_trait]
impl SystemSql for SystemSession {
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, SqlError> {
        read_rows(&mut self.0, sql).await
    }

    async fn execute(&mut self, sql: &str, parameters: &[Option<String>]) -> Result<(), SqlError> {
        let id = self.0.prepare(sql).await?.id;
        let parameters = parameters.iter().map(|value| optional(value.as_deref()).into()).collect();
        let result = self.0.execute_prepared(id, parameters).await;
        self.0.close_prepared(id);
        result.map(drop)
    }
}

/// The rows of a query as text; NULL is empty.
pub(crate) async fn read_rows(session: &mut Session, sql: &str) -> Result<Vec<Vec<String>>, SqlError> {
    let (fields, chunks) = session.query(sql).await?;
    let types: Vec<FieldType> = fields.iter().map(|field| field.field_type.clone()).collect();
    let mut rows = Vec::new();
    for chunk in chunks {
        for row in 0..chunk.num_rows() {
            let values = types.iter().enumerate().map(|(column, field_type)| {
                match chunk.datum(row, column, field_type) {
                    Datum::Null => String::new(),
                    value => tidewater_table::datum_text(&value, field_type),
                }
            });
            rows.push(values.collect());
        }
    }
    Ok(rows)
}
