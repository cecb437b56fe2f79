//! Rows of a file into transactions.
//!
//! Under autocommit a batch is committed on another core while the next one is made, as long as no row depends on what
//! is stored. Commits still come in the order of the file, and a batch whose commit fails is written again before the
//! one behind it.

use std::sync::Arc;

use tidewater_parser::ast::LoadConflict;
use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_rows::{Counts, DmlError, InsertTarget, RowChanges, read_rows};
use tidewater_txn::{Remedy, TxnError};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};
use tokio::task::JoinHandle;

use super::Loader;
use crate::context::Statement;
use crate::dml::{DmlSession, write_context};
use crate::error::{from_txn, sql_error};
use crate::metadata_locks::plan_and_lock;

/// Times a batch that met another transaction is run again.
const TRIES_MAX: u32 = 32;

/// The fields of some lines.
struct Batch {
    rows: Vec<Vec<Datum>>,
    lines_before: u64,
}

/// What a batch has written: for the client, and for the usage statistics.
pub(super) type Written = (Counts, RowChanges);

/// A batch whose commit is under way.
pub(super) struct Committing {
    batch: Batch,
    counts: Written,
    /// How many warnings there were before it.
    warned: usize,
    commit: JoinHandle<Result<(), TxnError>>,
}

impl Loader {
    /// Writes the rows read so far; their commit may go on until the next call, or [`Self::finish_batches`].
    pub(super) async fn flush(&mut self, session: &mut dyn DmlSession) -> Result<(), SqlError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        if let Some(pause) = tidewater_meter::pause() {
            pause.await;
        }
        let batch = Batch { rows: std::mem::take(&mut self.rows), lines_before: self.records };
        self.records += batch.rows.len() as u64;
        self.row_bytes = 0;
        let (env, transaction) = session.state();
        let overlaps = self.has_lone_rows && !self.met_duplicate && !transaction.locks_reads(env);
        let Some(compute) = env.db.options.compute.clone().filter(|_| overlaps) else {
            self.finish_batches(session).await?;
            return self.write_to_the_end(session, &batch).await;
        };
        let warned = env.statement.warnings.shared().count();
        transaction.open(env).await?;
        let counts = self.write_batch(session, &batch).await;
        let open = session.state().1.current.take();
        let was_written_again = self.finish_batches(session).await?;
        let (env, _) = session.state();
        let (Ok(counts), Some(mut open), false) = (counts, open, was_written_again) else {
            if !was_written_again {
                env.statement.warnings.shared().rewind(warned);
            }
            return self.write_to_the_end(session, &batch).await;
        };
        let (db, process) = (Arc::clone(&env.db), Arc::clone(&env.process));
        let commit = compute.spawn(tidewater_meter::inherit(async move { open.commit(&db, &process).await }));
        self.committing = Some(Committing { batch, counts, warned, commit });
        Ok(())
    }

    /// Waits for the commit under way, if there is one. Gives whether its batch had to be written again, which takes
    /// back the warnings since.
    pub(super) async fn finish_batches(&mut self, session: &mut dyn DmlSession) -> Result<bool, SqlError> {
        let Some(Committing { batch, counts, warned, commit }) = self.committing.take() else {
            return Ok(false);
        };
        let lost = |_| {
            sql_error(ErrorCode::UnknownError, "the task that commits rows has failed: see the server's log")
        };
        let (env, _) = session.state();
        match commit.await.map_err(lost)? {
            Ok(()) => {
                self.count(env, &counts);
                Ok(false)
            }
            Err(error)
                if error.remedy() == Remedy::RestartTransaction
                    || matches!(error, TxnError::KeyExists { .. }) =>
            {
                env.statement.warnings.shared().rewind(warned);
                self.write_to_the_end(session, &batch).await.map(|()| true)
            }
            Err(error) => Err(from_txn(&error)),
        }
    }

    /// Writes a batch, commits it under autocommit, and tries again where that helps.
    async fn write_to_the_end(
        &mut self,
        session: &mut dyn DmlSession,
        batch: &Batch,
    ) -> Result<(), SqlError> {
        let mut tries = 0;
        let warned = session.state().0.statement.warnings.shared().count();
        let counts = loop {
            let (env, transaction) = session.state();

            env.statement.warnings.shared().rewind(warned);
            let autocommit = !transaction.locks_reads(env);
            self.met_duplicate |= !autocommit;
            let open = transaction.open(env).await?;
            if open.is_pessimistic() {
                open.txn.refresh_for_update_ts().await.map_err(|error| from_txn(&error))?;
            }
            let result = self.write_batch(session, batch).await;
            let (env, transaction) = session.state();
            let error = match result {
                Ok(counts) if !autocommit => break counts,
                Ok(counts) => {
                    let Some(mut open) = transaction.current.take() else { break counts };
                    match open.commit(&env.db, &env.process).await {
                        Ok(()) => break counts,
                        Err(error) if error.remedy() == Remedy::RestartTransaction && tries < TRIES_MAX => {
                            tries += 1;
                            continue;
                        }
                        // The key was there, or another transaction brought it meanwhile: look, or look again.
                        Err(TxnError::KeyExists { .. })
                            if self.on_duplicate != LoadConflict::Error && tries < TRIES_MAX =>
                        {
                            self.met_duplicate = true;
                            tries += 1;
                            continue;
                        }
                        Err(error) => return Err(open.reported(error.into(), &env.vars.hot.time_zone)),
                    }
                }
                Err(error) => error,
            };
            if let Some(mut open) = transaction.current.take_if(|_| autocommit) {
                open.rollback().await;
                if matches!(&error, DmlError::Txn(TxnError::CommitRefused { .. })) && tries < TRIES_MAX {
                    tries += 1;
                    continue;
                }
            }
            if !autocommit && error.may_retry(false) && tries < TRIES_MAX {
                tries += 1;
                continue;
            }
            if matches!(error, DmlError::Constraint(_)) && self.presumes_new_keys() {
                self.met_duplicate = true;
                continue;
            }
            return Err(error.into());
        };
        self.count(session.state().0, &counts);
        Ok(())
    }

    async fn write_batch(&self, session: &mut dyn DmlSession, batch: &Batch) -> Result<Written, DmlError> {
        let (env, transaction) = session.state();
        let context = self.context(env, transaction);
        let write = write_context(env, transaction, &context);
        let planned = plan_and_lock(session, &context, |session, context| {
            session.plan_generic(&self.mapping.statement, context)
        })
        .await?;
        let PhysicalPlan::Insert(node) = &*planned.plan.root else {
            return Err(sql_error(ErrorCode::UnknownError, "LOAD DATA has no plan").into());
        };
        let conflict = if self.presumes_new_keys() { LoadConflict::Error } else { self.on_duplicate };
        let mut target = InsertTarget::for_load(session, &node.table, &write, conflict)?;
        let mut rows = Vec::with_capacity(batch.rows.len());
        for (index, fields) in batch.rows.iter().enumerate() {
            let line = batch.lines_before + index as u64 + 1;
            self.mapping.check_width(fields.len(), line, &context.eval)?;
            let given = fields.len().min(self.mapping.fields);
            let row = if self.mapping.plain {
                // Columns without a field take their defaults.
                let columns = &node.columns[..given.min(node.columns.len())];
                target.row_of_fields(columns, &fields[..given], line)?
            } else {
                let mut values = fields[..given].to_vec();
                values.resize(self.mapping.fields, Datum::Null);
                self.mapping.variables.set(&context.eval, &values);
                let values: Arc<[Datum]> = values.into();
                target.set_parameters(Arc::clone(&values));
                match &node.source {
                    InsertSource::Values(exprs) => target.row_of_exprs(&node.columns, &exprs[0], true)?,
                    InsertSource::Query(_) => {
                        let mut context = context.clone();
                        context.eval.params = values;
                        let (values, types) = Box::pin(self.query_line(session, &context)).await?;
                        target.row_of_values(&node.columns, values.iter().zip(&types), true)?
                    }
                }
            };
            rows.push(row);
        }
        let counts = target.load(session, rows).await?;
        Ok((counts, session.state().1.writing()?.take_changes()))
    }

    /// The values of a line whose SET has subqueries or stored functions. It has a plan of its own, in which its fields
    /// are constants that indexes can be searched by.
    async fn query_line(
        &self,
        session: &mut dyn DmlSession,
        context: &Statement,
    ) -> Result<(Vec<Datum>, Vec<FieldType>), DmlError> {
        let planned = session.plan_checked(&self.mapping.statement, context)?;
        let none = || sql_error(ErrorCode::UnknownError, "LOAD DATA has no values");
        let PhysicalPlan::Insert(node) = &*planned.plan.root else { return Err(none().into()) };
        let InsertSource::Query(query) = &node.source else { return Err(none().into()) };
        let (env, transaction) = session.state();
        let context = write_context(env, transaction, context);
        let (rows, types) = (read_rows(session, query, &planned, &context).await?, query.field_types());
        let row = rows.chunks.iter().find(|chunk| chunk.num_rows() > 0).ok_or_else(none)?.row(0, &types);
        Ok((row, types))
    }
}
