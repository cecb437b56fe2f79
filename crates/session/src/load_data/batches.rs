//! Rows of a file into transactions.
//!
//! Under autocommit a batch is committed on another core while the next one is made, as long as no row depends on what
//! is stored. Commits still come in the order of the file, and a batch whose commit fails is written again before the
//! one behind it.

use std::sync::Arc;

use tidewater_parser::ast::LoadConflict;
use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_txn::{LockOptions, Remedy, TxnError};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};
use tokio::task::JoinHandle;

use super::Loader;
use crate::context::Statement;
use crate::dml::{Counts, DmlError, OnDuplicate};
use crate::error::{from_txn, sql_error};
use crate::metadata_locks::plan_and_lock;
use crate::session::Session;

/// Times a batch that met another transaction is run again.
const TRIES_MAX: u32 = 32;

/// The fields of some lines.
struct Batch {
    rows: Vec<Vec<Datum>>,
    lines_before: u64,
}

/// A batch whose commit is under way.
pub(super) struct Committing {
    batch: Batch,
    counts: Counts,
    /// How many warnings there were before it.
    warned: usize,
    commit: JoinHandle<Result<(), TxnError>>,
}

impl Session {
    /// Writes the rows read so far; their commit may go on until the next call, or [`Self::finish_batches`].
    pub(super) async fn flush(&mut self, loader: &mut Loader) -> Result<(), SqlError> {
        if loader.rows.is_empty() {
            return Ok(());
        }
        let batch = Batch { rows: std::mem::take(&mut loader.rows), lines_before: loader.records };
        loader.records += batch.rows.len() as u64;
        loader.row_bytes = 0;
        let overlaps =
            loader.has_lone_rows && !loader.met_duplicate && !self.transaction.locks_reads(&self.env);
        let Some(compute) = self.env.db.options.compute.clone().filter(|_| overlaps) else {
            self.finish_batches(loader).await?;
            return self.write_to_the_end(loader, &batch).await;
        };
        let warned = self.env.statement.warnings.shared().count();
        self.transaction.open(&self.env).await?;
        let counts = self.write_batch(loader, &batch).await;
        let open = self.transaction.current.take();
        let was_written_again = self.finish_batches(loader).await?;
        let (Ok(counts), Some(mut open), false) = (counts, open, was_written_again) else {
            if !was_written_again {
                self.env.statement.warnings.shared().rewind(warned);
            }
            return self.write_to_the_end(loader, &batch).await;
        };
        let (db, process) = (Arc::clone(&self.env.db), Arc::clone(&self.env.process));
        let commit = compute.spawn(async move { open.commit(&db, &process).await });
        loader.committing = Some(Committing { batch, counts, warned, commit });
        Ok(())
    }

    /// Waits for the commit under way, if there is one. Gives whether its batch had to be written again, which takes
    /// back the warnings since.
    pub(super) async fn finish_batches(&mut self, loader: &mut Loader) -> Result<bool, SqlError> {
        let Some(Committing { batch, counts, warned, commit }) = loader.committing.take() else {
            return Ok(false);
        };
        let lost = |_| {
            sql_error(ErrorCode::UnknownError, "the task that commits rows has failed: see the server's log")
        };
        match commit.await.map_err(lost)? {
            Ok(()) => {
                loader.count(&counts);
                Ok(false)
            }
            Err(error)
                if error.remedy() == Remedy::RestartTransaction
                    || matches!(error, TxnError::KeyExists { .. }) =>
            {
                self.env.statement.warnings.shared().rewind(warned);
                self.write_to_the_end(loader, &batch).await.map(|()| true)
            }
            Err(error) => Err(from_txn(&error)),
        }
    }

    /// Writes a batch, commits it under autocommit, and tries again where that helps.
    async fn write_to_the_end(&mut self, loader: &mut Loader, batch: &Batch) -> Result<(), SqlError> {
        let mut tries = 0;
        let warned = self.env.statement.warnings.shared().count();
        let counts = loop {
            self.env.statement.warnings.shared().rewind(warned);
            let autocommit = !self.transaction.locks_reads(&self.env);
            loader.met_duplicate |= !autocommit;
            let open = self.transaction.open(&self.env).await?;
            if open.is_pessimistic() {
                open.txn.refresh_for_update_ts().await.map_err(|error| from_txn(&error))?;
            }
            let error = match self.write_batch(loader, batch).await {
                Ok(counts) if !autocommit => break counts,
                Ok(counts) => {
                    let Some(mut open) = self.transaction.current.take() else { break counts };
                    match open.commit(&self.env.db, &self.env.process).await {
                        Ok(()) => break counts,
                        Err(error) if error.remedy() == Remedy::RestartTransaction && tries < TRIES_MAX => {
                            tries += 1;
                            continue;
                        }
                        // The key was there, or another transaction brought it meanwhile: look, or look again.
                        Err(TxnError::KeyExists { .. })
                            if loader.on_duplicate != LoadConflict::Error && tries < TRIES_MAX =>
                        {
                            loader.met_duplicate = true;
                            tries += 1;
                            continue;
                        }
                        Err(error) => return Err(self.transaction.commit_error(&self.env, &open, error)),
                    }
                }
                Err(error) => error,
            };
            if autocommit {
                let open = self.transaction.current.take();
                if let Some(mut open) = open {
                    if let Err(error) = open.txn.rollback().await {
                        tracing::debug!(%error, "rollback");
                    }
                    let is_changing = matches!(&error, DmlError::Txn(TxnError::CommitRefused { .. }));
                    if is_changing && tries < TRIES_MAX {
                        tries += 1;
                        continue;
                    }
                }
            }
            if !autocommit && error.may_retry(false) && tries < TRIES_MAX {
                tries += 1;
                continue;
            }
            if matches!(error, DmlError::Constraint(_)) && loader.presumes_new_keys() {
                loader.met_duplicate = true;
                continue;
            }
            return Err(self.reported(None, error));
        };
        loader.count(&counts);
        Ok(())
    }

    async fn write_batch(&mut self, loader: &Loader, batch: &Batch) -> Result<Counts, DmlError> {
        let context = self.load_context(loader);
        loader.variables.set(&context.eval, &[]);
        let planned =
            plan_and_lock(self, &context, |session, context| session.plan_insert(&loader.statement, context))
                .await?;
        let PhysicalPlan::Insert(node) = &*planned.plan.root else {
            return Err(sql_error(ErrorCode::UnknownError, "LOAD DATA has no plan").into());
        };
        let mode = match loader.on_duplicate {
            _ if loader.presumes_new_keys() => OnDuplicate::Fail,
            LoadConflict::Error => OnDuplicate::Fail,
            LoadConflict::Ignore => OnDuplicate::Skip,
            LoadConflict::Replace => OnDuplicate::Replace,
        };
        let mut target = self.insert_target(&node.table, &context, mode)?;
        let mut rows = Vec::with_capacity(batch.rows.len());
        for (index, fields) in batch.rows.iter().enumerate() {
            let line = batch.lines_before + index as u64 + 1;
            self.check_width(loader, fields.len(), line, &context)?;
            let given = fields.len().min(loader.fields);
            let row = if loader.plain {
                // Columns without a field take their defaults.
                let columns = &node.columns[..given.min(node.columns.len())];
                target.row_of_fields(columns, &fields[..given], line)?
            } else {
                let mut values = fields[..given].to_vec();
                values.resize(loader.fields, Datum::Null);
                loader.variables.set(&context.eval, &values);
                target.maker.eval.params = values.into();
                match &node.source {
                    InsertSource::Values(exprs) => target.row_of_exprs(&node.columns, &exprs[0], true)?,
                    InsertSource::Query(_) => {
                        let mut context = context.clone();
                        context.eval.params = target.maker.eval.params.clone();
                        let (values, types) = Box::pin(self.query_line(loader, &context)).await?;
                        target.row_of_values(&node.columns, values.iter().zip(&types), true)?
                    }
                }
            };
            rows.push(row);
        }
        self.check_writer()?;
        // A batch that fails undoes itself, and nothing before it.
        let Some(stage) = self.transaction.current.as_mut().map(|open| open.txn.savepoint()) else {
            return Ok(target.counts);
        };
        let mut result = self.insert_rows(&mut target, rows).await;
        let Some(open) = &mut self.transaction.current else { return Ok(target.counts) };
        if result.is_ok() {
            let locked = open.txn.lock_written_since(stage, LockOptions::default());
            result = self.env.process.unless_killed(locked).await.map(drop);
        }
        match result {
            Ok(()) => {
                open.txn.release(stage);
                Ok(target.counts)
            }
            Err(error) => {
                open.txn.rollback_to(stage);
                Err(error)
            }
        }
    }

    /// The values of a line whose SET has subqueries or stored functions. It has a plan of its own, in which its fields
    /// are constants that indexes can be searched by.
    async fn query_line(
        &mut self,
        loader: &Loader,
        context: &Statement,
    ) -> Result<(Vec<Datum>, Vec<FieldType>), DmlError> {
        let planned = self.plan_statement(&loader.statement, context)?;
        let none = || sql_error(ErrorCode::UnknownError, "LOAD DATA has no values");
        let PhysicalPlan::Insert(node) = &*planned.plan.root else { return Err(none().into()) };
        let InsertSource::Query(query) = &node.source else { return Err(none().into()) };
        let (rows, types) = (self.read_rows(query, &planned, context).await?, query.field_types());
        let row = rows.chunks.iter().find(|chunk| chunk.num_rows() > 0).ok_or_else(none)?.row(0, &types);
        Ok((row, types))
    }

    fn check_width(
        &self,
        loader: &Loader,
        width: usize,
        line: u64,
        context: &Statement,
    ) -> Result<(), DmlError> {
        let (code, message) = if width < loader.fields {
            (ErrorCode::WarnTooFewRecords, format!("Row {line} doesn't contain data for all columns"))
        } else if width > loader.fields {
            (
                ErrorCode::WarnTooManyRecords,
                format!("Row {line} was truncated; it contained more data than there were input columns"),
            )
        } else {
            return Ok(());
        };
        if !loader.forgiving && context.eval.sql_mode.is_strict() {
            return Err(sql_error(code, message).into());
        }
        context.eval.warn(code.number(), message);
        Ok(())
    }
}
