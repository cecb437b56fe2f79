//! The one way of a statement's rows into its transaction, with their foreign keys and triggers.

use std::sync::Arc;

use tidewater_catalog::{IndexInfo, InfoSchema, TableInfo};
use tidewater_codec::{RowPlace, TableId};
use tidewater_ddl::StatsScope;
use tidewater_table::{TableLayout, mutation};
use tidewater_txn::LockOptions;
use tidewater_types::{Datum, Warning, WarningLevel, Warnings};

use super::DmlError;
use super::changes::OldRow;
use super::foreign_keys::{ForeignKeys, lock_removed_references};
use crate::context::Statement;
use crate::processes::Process;
use crate::session::Session;
use crate::transaction::OpenTransaction;

type Row<'r> = (&'r [Datum], &'r RowPlace);

/// What happens to a row.
#[derive(Clone, Copy)]
pub(super) enum Change<'r> {
    Insert(Row<'r>, mutation::Uniqueness),
    Update(Row<'r>, Row<'r>),
    Delete(Row<'r>),
}

impl Change<'_> {
    pub(super) async fn write(
        self,
        open: &mut OpenTransaction,
        layout: &mut TableLayout,
    ) -> Result<(), DmlError> {
        match self {
            Self::Update(old, _) | Self::Delete(old) if layout.info.indices.iter().any(is_unproven) => {
                Box::pin(self.write_beside_backfill(open, layout, old)).await
            }
            _ => self.write_to_buffer(open, layout),
        }
    }

    /// Until a unique index is complete, two rows may have one key, and its entry belongs to one of them. A change of
    /// the other row must not take it away: the backfill may have passed its owner.
    async fn write_beside_backfill(
        self,
        open: &mut OpenTransaction,
        layout: &mut TableLayout,
        (row, place): Row<'_>,
    ) -> Result<(), DmlError> {
        let info = Arc::clone(&layout.info);
        let mut of_others = Vec::new();
        for (key, index) in mutation::unique_keys(layout, row, &place.into())? {
            let Some(index) =
                index.and_then(|index| info.index_by_id(index.id)).filter(|index| is_unproven(index))
            else {
                continue;
            };
            let value = match open.txn.buffer().get(key.as_bytes()) {
                Some(write) => write.value.clone(),
                None => open.writer_snapshot().get(&key).await?,
            };
            if let Some(value) = value
                && layout.row_of_entry(index, &key, &value).is_ok_and(|owner| owner != *place)
            {
                of_others.push((index, key, value));
            }
        }
        self.write_to_buffer(open, layout)?;
        for (index, key, value) in of_others {
            match open.txn.buffer().get(key.as_bytes()).map(|write| write.value.clone()) {
                Some(None) => open.txn.put(key, value)?,
                Some(Some(written)) if written != value => {
                    return Err(layout.duplicate(Some(index), row).into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn write_to_buffer(self, open: &mut OpenTransaction, layout: &mut TableLayout) -> Result<(), DmlError> {
        let mut count = |partition| {
            *open.modified.entry(StatsScope { table: layout.info.id, partition }).or_default() += 1
        };
        count(None);
        if layout.info.partition.is_some() {
            let (Self::Insert((_, place), _) | Self::Update((_, place), _) | Self::Delete((_, place))) = self;
            count(Some(place.table));
            if let Self::Update(_, (_, moved)) = self
                && moved.table != place.table
            {
                count(Some(moved.table));
            }
        }
        Ok(match self {
            Self::Insert((row, place), uniqueness) => {
                mutation::insert(&mut open.txn, layout, row, place, uniqueness)
            }
            Self::Update(old, new) => {
                mutation::update(&mut open.txn, layout, old, new, mutation::Uniqueness::Presume)
            }
            Self::Delete((row, place)) => mutation::remove(&mut open.txn, layout, row, place),
        }?)
    }
}

/// Whether an index is unique, and not all rows are known to agree.
fn is_unproven(index: &IndexInfo) -> bool {
    index.unique && !index.state.is_public()
}

/// Writes the rows of one statement.
pub(crate) struct RowWriter {
    /// `None` without `foreign_key_checks`.
    schema: Option<Arc<InfoSchema>>,
    keys: ForeignKeys,
    /// With IGNORE: where violations go.
    ignored: Option<Warnings>,
    process: Arc<Process>,
    /// The statement has several tables, so it may meet a row that it has changed under another name.
    pub(super) meets_own_changes: bool,
}

impl Session {
    pub(crate) fn row_writer(&self, context: &Statement) -> RowWriter {
        RowWriter {
            schema: self
                .env
                .vars
                .hot
                .foreign_key_checks
                .then(|| self.transaction.temporary.below(self.transaction.schema(&self.env))),
            keys: ForeignKeys::new(&context.eval, tidewater_statement::convert_context(&context.eval)),
            ignored: context.eval.ignore_errors.then(|| context.eval.warnings.clone()),
            process: Arc::clone(&self.env.process),
            meets_own_changes: false,
        }
    }
}

/// Whether foreign keys lead from a table or to it.
pub(crate) fn has_relatives(schema: &InfoSchema, table: TableId) -> bool {
    schema.located_table(table).is_some_and(|(database, table)| {
        !table.foreign_keys.is_empty() || !schema.references_to(database, &table.name).is_empty()
    })
}

impl RowWriter {
    /// Gives whether the change was made: with IGNORE one that a foreign key forbids is left out, with a warning.
    pub(super) async fn apply(
        &mut self,
        session: &mut Session,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        // The other BEFORE triggers take part in making the new row, and have run.
        if let Change::Delete((old, _)) = change {
            session.fire(&layout.info, "BEFORE DELETE", old, &mut []).await?;
        }
        let is_made = self.write(session.transaction.writing()?, layout, change).await?;
        if is_made && !layout.info.triggers.is_empty() {
            let (firing, old, new) = match change {
                Change::Insert((new, _), _) => ("AFTER INSERT", &[][..], new),
                Change::Update((old, _), (new, _)) => ("AFTER UPDATE", old, new),
                Change::Delete((old, _)) => ("AFTER DELETE", old, &[][..]),
            };
            session.fire(&layout.info, firing, old, &mut new.to_vec()).await?;
        }
        Ok(is_made)
    }

    async fn write(
        &mut self,
        open: &mut OpenTransaction,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        let Some(schema) = self.schema.as_ref().filter(|schema| has_relatives(schema, layout.info.id)) else {
            return change.write(open, layout).await.map(|()| true);
        };
        let stage = open.txn.savepoint();
        // Duplicates of the row itself are the statement's to deal with.
        change.write(open, layout).await?;
        if open.is_pessimistic() {
            lock_removed_references(open, layout, change)?;
        }
        let Err(error) = Box::pin(self.keys.enforce(schema, open, layout.info.id, change)).await else {
            open.txn.release(stage);
            return Ok(true);
        };
        open.txn.rollback_to(stage);
        if let Some(key) = self.keys.cause.take().filter(|_| open.is_pessimistic()) {
            // If a transaction is inserting the parent or deleting the child, its commit restarts the statement.
            let options = LockOptions { only_if_exists: true, ..LockOptions::default() };
            self.process.unless_killed(open.txn.lock_keys_shared([key], options)).await?;
        }
        match (error, &self.ignored) {
            (DmlError::Constraint(error), Some(warnings)) => {
                warnings.push(Warning { level: WarningLevel::Warning, ..error.into() });
                Ok(false)
            }
            (error, _) => Err(error),
        }
    }

    /// Whether deleting a row of the table may concern other rows.
    pub(super) fn has_side_effects(&self, table: &TableInfo) -> bool {
        let references = |schema: &InfoSchema| {
            Some(schema.references_to(schema.located_table(table.id)?.0, &table.name).len())
        };
        !table.triggers.is_empty()
            || self.schema.as_deref().and_then(references).is_some_and(|count| count > 0)
    }

    /// Locks the parents of the rows so far. A statement has to end with this.
    pub(super) async fn lock_parents(&mut self, open: &mut OpenTransaction) -> Result<(), DmlError> {
        if !self.keys.parents_to_lock.is_empty() {
            let mut keys = std::mem::take(&mut self.keys.parents_to_lock);
            // Written keys are locked exclusively.
            keys.retain(|key| open.txn.buffer().get(key.as_bytes()).is_none());
            self.process.unless_killed(open.txn.lock_keys_shared(keys, LockOptions::default())).await?;
        }
        Ok(())
    }

    /// A row that the statement has read, as it is by now.
    pub(super) fn current(
        &self,
        open: &OpenTransaction,
        layout: &TableLayout,
        read: OldRow,
    ) -> Result<Option<OldRow>, DmlError> {
        if (self.meets_own_changes || self.keys.has_cascaded)
            && let Some(write) = open.txn.buffer().get(layout.key_at(&read.place).as_bytes())
        {
            return write.value.as_ref().map(|stored| OldRow::decode(layout, read.place, stored)).transpose();
        }
        Ok(Some(read))
    }
}
