//! Rows of a file into transactions.
//!
//! An atomic load adds each batch to one transaction. Otherwise a batch is committed on another core while the next one
//! is made, as long as no row depends on what is stored. Commits still come in the order of the file, and a batch whose
//! commit fails is written again before the one behind it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_expr::internal::SavedLocks;
use tidewater_parser::ast::LoadConflict;
use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_rows::internal::{continue_at_line, load_target};
use tidewater_rows::{Counts, DmlError, RowChanges, reaches_other_rows, read_rows};
use tidewater_txn::{Remedy, TxnError};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, on_heap};
use tokio::task::JoinHandle;

use super::Loader;
use crate::context::Statement;
use crate::dml::{DmlSession, write_context};
use crate::error::{from_txn, sql_error};
use crate::metadata_locks::plan_and_lock;
use crate::write_fence::WritePermit;

/// Times a batch that met another transaction is run again.
const TRIES_MAX: u32 = 32;

/// The fields of some lines.
struct Batch {
    rows: Vec<Vec<Datum>>,
    lines_before: u64,
}

/// What a batch changes outside its transaction, as it was before the first attempt.
struct Effects {
    warned: usize,
    user_vars: BTreeMap<String, (Datum, FieldType)>,
    last_insert_id: u64,
    named_locks: SavedLocks,
}

impl Effects {
    fn save(session: &mut dyn DmlSession) -> Self {
        let (env, transaction) = session.state();
        let told = env.statement.session_info.as_ref().and_then(|info| *info.next_last_insert_id.lock());
        Self {
            warned: env.statement.warnings.shared().count(),
            user_vars: env.user_vars.lock().clone(),
            last_insert_id: told.unwrap_or(env.statement.last_insert_id),
            named_locks: SavedLocks::save(&env.eval_context(transaction)),
        }
    }

    fn restore(&self, session: &mut dyn DmlSession) {
        session.undo_calls();
        let (env, transaction) = session.state();
        self.named_locks.restore(&env.eval_context(transaction));
        if let Some(info) = &env.statement.session_info {
            *info.next_last_insert_id.lock() = None;
        }
        env.statement.last_insert_id = self.last_insert_id;
        env.statement.warnings.shared().rewind(self.warned);
        env.user_vars.lock().clone_from(&self.user_vars);
    }
}

/// A batch whose commit is under way.
pub(super) struct Committing {
    batch: Batch,
    counts: Counts,
    changes: RowChanges,
    /// How many warnings there were before it.
    warned: usize,
    commit: JoinHandle<Result<(), TxnError>>,
}

/// Adds the counts that LOAD DATA reports.
fn followed_by(mut counts: Counts, next: &Counts) -> Counts {
    counts.affected += next.affected;
    counts.duplicates += next.duplicates;
    counts.generated_id = counts.generated_id.or(next.generated_id);
    counts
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
        if self.is_atomic {
            return self.add_batch(session, &batch).await;
        }
        let (env, transaction) = session.state();
        // A batch that is written again needs the `insert_id` with which it began.
        let may_overlap = !self.looks_up_keys && env.vars.hot.insert_id == 0;
        let Some(compute) = env.db.options.compute.clone().filter(|_| may_overlap) else {
            self.finish_batches(session).await?;
            return self.commit_batch(session, &batch).await;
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
            return self.commit_batch(session, &batch).await;
        };
        let changes = open.take_changes();
        let (db, process) = (Arc::clone(&env.db), Arc::clone(&env.process));
        let permit = WritePermit::to_commit(env, &mut open).await?;
        let commit = compute.spawn(tidewater_meter::inherit(async move {
            let _permit = permit;
            open.commit(&db, &process).await
        }));
        self.committing = Some(Committing { batch, counts, changes, warned, commit });
        Ok(())
    }

    /// Waits for the commit under way, if there is one. Gives whether its batch had to be written again, which takes
    /// back the warnings since.
    pub(super) async fn finish_batches(&mut self, session: &mut dyn DmlSession) -> Result<bool, SqlError> {
        let Some(Committing { batch, counts, changes, warned, commit }) = self.committing.take() else {
            return Ok(false);
        };
        let lost = |_| {
            sql_error(ErrorCode::UnknownError, "the task that commits rows has failed: see the server's log")
        };
        let (env, _) = session.state();
        match commit.await.map_err(lost)? {
            Ok(()) => {
                self.count(&counts);
                env.statement.count_writes(&changes);
                Ok(false)
            }
            Err(error)
                if error.remedy() == Remedy::RestartTransaction
                    || matches!(error, TxnError::KeyExists { .. }) =>
            {
                env.statement.warnings.shared().rewind(warned);
                self.commit_batch(session, &batch).await.map(|()| true)
            }
            Err(error) => Err(from_txn(&error)),
        }
    }

    /// Adds a batch to the transaction of an atomic load, and tries again where that helps.
    async fn add_batch(&mut self, session: &mut dyn DmlSession, batch: &Batch) -> Result<(), SqlError> {
        let (env, transaction) = session.state();
        match &self.ticket {
            Some(ticket) => transaction.check_load(ticket)?,
            None => self.ticket = Some(transaction.begin_load(env).await?),
        }
        let (before, mut tries) = (Effects::save(session), 0);
        loop {
            let open = session.state().1.writing()?;
            if open.is_pessimistic() {
                open.txn.refresh_for_update_ts().await.map_err(|error| from_txn(&error))?;
            } else {
                // It would find a duplicate only at its commit.
                self.looks_up_keys = true;
            }
            // Stored functions write while the rows are made.
            let point = open.undo_point();
            let result = self.write_batch(session, batch).await;
            let (env, transaction) = session.state();
            if let Some(open) = &mut transaction.current {
                open.keep_if_ok(point, &result);
            }
            match result {
                Ok(counts) => {
                    self.count(&counts);
                    return Ok(());
                }
                Err(DmlError::Constraint(_)) if self.presumes_new_keys() => self.looks_up_keys = true,
                Err(error) if error.may_retry(false) && tries < TRIES_MAX => tries += 1,
                Err(error) => return Err(transaction.fail_statement(env, error).await),
            }
            before.restore(session);
        }
    }

    /// Writes and commits a batch, and tries again where that helps.
    async fn commit_batch(&mut self, session: &mut dyn DmlSession, batch: &Batch) -> Result<(), SqlError> {
        let (before, mut tries) = (Effects::save(session), 0);
        loop {
            let (env, transaction) = session.state();
            let point = transaction.open(env).await?.undo_point();
            let result = self.write_batch(session, batch).await;
            let (env, transaction) = session.state();
            if let Some(open) = &mut transaction.current {
                open.keep_if_ok(point, &result);
                // It keeps its locks, or a row that others often change would never be free of conflicts.
                let has_conflict = result.as_ref().is_err_and(|error| error.may_retry(false));
                if has_conflict && open.is_pessimistic() && tries < TRIES_MAX {
                    tries += 1;
                    before.restore(session);
                    continue;
                }
            }
            let Some(mut open) = transaction.current.take() else {
                result?;
                return Err(sql_error(ErrorCode::UnknownError, "the transaction of LOAD DATA has ended"));
            };
            let _permit = WritePermit::to_commit(env, &mut open).await?;
            let error = match result {
                Ok(counts) => match open.commit(&env.db, &env.process).await {
                    Ok(()) => {
                        self.count(&counts);
                        env.statement.count_writes(&open.take_changes());
                        return Ok(());
                    }
                    Err(error) => DmlError::Txn(error),
                },
                Err(error) => {
                    open.rollback().await;
                    error
                }
            };
            match error {
                DmlError::Constraint(_) if self.presumes_new_keys() => self.looks_up_keys = true,
                // The key was there, or another transaction brought it meanwhile: look, or look again.
                DmlError::Txn(TxnError::KeyExists { .. })
                    if self.on_duplicate != LoadConflict::Error && tries < TRIES_MAX =>
                {
                    (self.looks_up_keys, tries) = (true, tries + 1);
                }
                _ if error.may_retry(true) && tries < TRIES_MAX => tries += 1,
                _ => return Err(open.reported(error, &env.vars.hot.time_zone)),
            }
            before.restore(session);
        }
    }

    async fn write_batch(&self, session: &mut dyn DmlSession, batch: &Batch) -> Result<Counts, DmlError> {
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
        if !self.is_atomic {
            let open = session.state().1.writing()?;
            // Programs, foreign keys and subqueries lock what they read only in a pessimistic transaction.
            if reaches_other_rows(&planned) || !planned.plan.traits.stored_tables.is_empty() {
                open.txn.try_make_pessimistic();
            }
            if open.is_pessimistic() {
                open.txn.refresh_for_update_ts().await?;
            }
        }
        let conflict = if self.presumes_new_keys() { LoadConflict::Error } else { self.on_duplicate };
        let mut target = load_target(session, (&planned.plan, &node.table), &write, conflict)?;
        // Triggers read the variables of their line, and SET reads what they have done for earlier lines.
        let is_line_by_line = !self.mapping.plain && !node.table.source.info.triggers.is_empty();
        let (mut rows, mut counts) = (Vec::with_capacity(batch.rows.len()), Counts::default());
        for (index, fields) in batch.rows.iter().enumerate() {
            let line = batch.lines_before + index as u64 + 1;
            self.mapping.check_width(fields.len(), line, &context.eval)?;
            let fields = self.mapping.with_timestamps(fields, &context.eval);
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
                continue_at_line(&mut target, line);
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
            if is_line_by_line && index + 1 < batch.rows.len() {
                let written = on_heap(|| target.load(session, std::mem::take(&mut rows))).await;
                counts = followed_by(counts, &session.check_definitions(&planned).and(written)?);
                target = load_target(session, (&planned.plan, &node.table), &write, conflict)?;
            }
        }
        let result = target.load(session, rows).await.map(|last| followed_by(counts, &last));
        session.check_definitions(&planned).and(result)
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
