//! The session through which replication writes.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_catalog::TableInfo;
use tidewater_codec::Key;
use tidewater_parser::ast::{Ident, ObjectName};
use tidewater_planner::{PhysicalPlan, WriteTable};
use tidewater_rows::{ImageChange, OnMismatch, apply_images};
use tidewater_txn::Transaction;
use tidewater_types::SqlError;

use crate::context::Statement;
use crate::database::Database;
use crate::dml::DmlSession;
use crate::error::{SCHEMA_CHANGED, tidb_error};
use crate::metadata_locks::plan_and_lock;
use crate::session::Session;
use crate::statements::SessionState;

/// A listed system session that applies row images in optimistic transactions. It has all privileges, and
/// `read_only` does not restrict it.
#[derive(Debug)]
pub struct RowApplier {
    session: Box<Session>,
}

/// The progress record of a replication channel, before and after a replicated statement.
pub(crate) struct Checkpoint {
    pub(crate) key: Key,
    pub(crate) before: Bytes,
    pub(crate) after: Bytes,
}

impl RowApplier {
    /// Opens the session.
    pub fn new(database: &Arc<Database>) -> Result<Self, SqlError> {
        let mut session = Box::new(database.listed_internal_session()?);
        for (name, value) in [
            ("transaction_isolation", "REPEATABLE-READ"),
            ("transaction_read_only", "OFF"),
            ("foreign_key_checks", "ON"),
            ("sql_mode", ""),
            ("time_zone", "+00:00"),
            ("tidb_mem_quota_query", "0"),
        ] {
            session.state().0.vars.set_known(name, value);
        }
        // As in MySQL. Tools that kill idle connections look for "Sleep".
        session.process().show_command("Connect");
        Ok(Self { session })
    }

    /// Makes the session's schema changes and account statements fail unless `key` still has the value `before`. An
    /// account statement also replaces that with `after`, in its transaction.
    #[doc(hidden)]
    pub fn set_checkpoint(&mut self, key: Key, before: Bytes, after: Bytes) {
        self.session.state().0.checkpoint = Some(Box::new(Checkpoint { key, before, after }));
    }

    /// Returns the session, for statements outside the transactions of this applier.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// Returns the open transaction or a new one, to which the caller can add keys of its own.
    pub fn transaction(&mut self) -> BoxFuture<'_, Result<&mut Transaction, SqlError>> {
        Box::pin(async move {
            let (env, transaction) = self.session.state();
            Ok(&mut transaction.open(env).await?.txn)
        })
    }

    /// Adds changes to the transaction. Fails with error 8028 if a definition in `tables` is not the current one.
    pub fn apply<'a>(
        &'a mut self,
        tables: &'a [Arc<TableInfo>],
        changes: Vec<ImageChange>,
        on_mismatch: OnMismatch,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            self.transaction().await?;
            let (env, transaction) = self.session.state();
            env.statement = Default::default();
            let context = env.statement(transaction, Vec::new());
            let mut locked = Vec::with_capacity(tables.len());
            for table in tables {
                locked.push(self.lock(&context, table).await?);
            }
            Ok(apply_images(&mut *self.session, &context.eval, &locked, changes, on_mismatch).await?)
        })
    }

    /// Commits the transaction.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<(), SqlError>> {
        let (env, transaction) = self.session.state();
        Box::pin(transaction.commit_explicitly(env))
    }

    /// Discards the transaction, if there is one.
    pub fn rollback(&mut self) -> BoxFuture<'_, ()> {
        let (env, transaction) = self.session.state();
        Box::pin(transaction.rollback(env))
    }

    /// Takes the locks of a REPLACE, which cover the table and those that its foreign keys reach.
    async fn lock(&mut self, context: &Statement, table: &TableInfo) -> Result<WriteTable, SqlError> {
        let changed = || tidb_error(8028, SCHEMA_CHANGED);
        let schema = self.session.state().0.db.schema();
        let (database, _) = schema.located_table(table.id).ok_or_else(changed)?;
        let name =
            ObjectName { schema: Some(Ident::new(database.as_str())), name: Ident::new(table.name.as_str()) };
        let parsed =
            tidewater_parser::parse_one(&format!("REPLACE INTO {name} () VALUES ()"), &Default::default());
        let statement = parsed.map_err(|error| tidb_error(1105, error.to_string()))?.statement;
        // Unlike other system sessions this one waits for table locks, on which dumps of a replica rely.
        self.session.state().0.internal = false;
        let planned = plan_and_lock(&mut *self.session, context, |session, context| {
            session.plan_generic(&statement, context)
        })
        .await;
        self.session.state().0.internal = true;
        let is_same = |current: &TableInfo| (current.id, current.update_ts) == (table.id, table.update_ts);
        match &*planned?.plan.root {
            PhysicalPlan::Insert(insert) if is_same(&insert.table.source.info) => Ok(insert.table.clone()),
            _ => Err(changed()),
        }
    }
}
