//! The one way of a statement's rows into its transaction, with their foreign keys and triggers.

use std::sync::Arc;

use tidewater_catalog::{CiName, IndexInfo, InfoSchema, TableInfo};
use tidewater_codec::{Key, RowPlace, TableId};
use tidewater_ddl::StatsScope;
use tidewater_expr::EvalContext;
use tidewater_statement::{Planned, convert_context};
use tidewater_table::{TableLayout, mutation};
use tidewater_txn::internal::{ReadAhead, lookup};
use tidewater_txn::{LockOptions, TxnError, Write};
use tidewater_types::{Datum, Warning, WarningLevel, Warnings, on_heap};

use crate::changes::OldRow;
use crate::error::DmlError;
use crate::foreign_keys::{ForeignKeys, lock_removed_references};
use crate::plans;
use crate::session::WriteSession;
use crate::transaction::WriteTransaction;

/// The rows of an UPDATE or DELETE whose relatives are read together.
const EXPECTED_ROWS_MAX: usize = 128;

type Row<'r> = (&'r [Datum], &'r RowPlace);

impl WriteTransaction {
    /// Returns what the transaction has written to a key.
    pub(crate) fn own_write(&self, key: &Key) -> Result<Option<Write>, TxnError> {
        lookup(self.txn.buffer(), key.as_bytes())
    }
}

/// What happens to a row.
#[derive(Clone, Copy)]
pub(crate) enum Change<'r> {
    Insert(Row<'r>, mutation::Uniqueness),
    Update(Row<'r>, Row<'r>),
    Delete(Row<'r>),
}

impl Change<'_> {
    pub(crate) async fn write(
        self,
        open: &mut WriteTransaction,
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
        open: &mut WriteTransaction,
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
            let value = match open.own_write(&key)? {
                Some(write) => write.value,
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
            match open.own_write(&key)?.map(|write| write.value) {
                Some(None) => open.txn.put(key, value)?,
                Some(Some(written)) if written != value => {
                    return Err(layout.duplicate(Some(index), row).into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn write_to_buffer(self, open: &mut WriteTransaction, layout: &mut TableLayout) -> Result<(), DmlError> {
        if let Self::Insert((row, _), _) | Self::Update(_, (row, _)) = self {
            tidewater_table::internal::check_changing_values(layout, row)?;
        }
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
        let changes = open.changes.of(layout.info.id);
        Ok(match self {
            Self::Insert((row, place), uniqueness) => {
                changes.inserted += 1;
                mutation::insert(&mut open.txn, layout, row, place, uniqueness)
            }
            Self::Update(old, new) => {
                changes.updated += 1;
                mutation::update(&mut open.txn, layout, old, new, mutation::Uniqueness::Presume)
            }
            Self::Delete((row, place)) => {
                changes.deleted += 1;
                mutation::remove(&mut open.txn, layout, row, place)
            }
        }?)
    }
}

/// Whether an index is unique, and not all rows are known to agree.
pub(crate) fn is_unproven(index: &IndexInfo) -> bool {
    index.unique && !index.state.is_public()
}

/// Writes the rows of one statement.
pub(crate) struct RowWriter {
    /// `None` without `foreign_key_checks`, and if no foreign key leads from or to the tables.
    keys: Option<(Arc<InfoSchema>, Box<ForeignKeys>)>,
    /// With IGNORE: where violations go.
    ignored: Option<Warnings>,
    /// The statement has several tables, so it may meet a row that it has changed under another name.
    pub(crate) meets_own_changes: bool,
    /// The unique keys of the current batch of new rows that the snapshot lacks, sorted.
    vacant: Vec<Key>,
}

/// Whether foreign keys lead from a table or to it.
pub(crate) fn has_relatives(schema: &InfoSchema, table: TableId) -> bool {
    schema.located_table(table).is_some_and(|(database, table)| {
        !table.foreign_keys.is_empty() || !schema.references_to(database, &table.name).is_empty()
    })
}

impl RowWriter {
    /// With a plan, `tables` must be those that it writes.
    pub(crate) fn new(
        session: &dyn WriteSession,
        eval: &EvalContext,
        planned: Option<&Planned>,
        tables: impl IntoIterator<Item = TableId>,
    ) -> Self {
        let is_related = |schema: &Arc<InfoSchema>| {
            planned
                .is_none_or(|planned| !Arc::ptr_eq(&planned.schema, schema) || plans::has_relatives(planned))
                && tables.into_iter().any(|table| has_relatives(schema, table))
        };
        let schema =
            session.vars().hot.foreign_key_checks.then(|| session.shared_schema()).filter(is_related);
        Self {
            keys: schema.map(|schema| (schema, Box::new(ForeignKeys::new(eval, convert_context(eval))))),
            ignored: eval.ignore_errors.then(|| eval.warnings.clone()),
            meets_own_changes: false,
            vacant: Vec::new(),
        }
    }

    /// Gives whether the change was made: with IGNORE one that a foreign key forbids is left out, with a warning.
    pub(crate) async fn apply(
        &mut self,
        session: &mut dyn WriteSession,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        // The other BEFORE triggers take part in making the new row, and have run.
        if let Change::Delete((old, _)) = change {
            session.fire(&layout.info, "BEFORE DELETE", old, &mut []).await?;
        }
        let (firing, old, new) = match change {
            Change::Insert((new, _), _) => ("AFTER INSERT", &[][..], new),
            Change::Update((old, _), (new, _)) => ("AFTER UPDATE", old, new),
            Change::Delete((old, _)) => ("AFTER DELETE", old, &[][..]),
        };
        let open = session.writing()?;
        if !layout.info.triggers.iter().any(|trigger| trigger.firing == firing) {
            return self.write(open, layout, change).await;
        }
        let is_made = on_heap(|| self.write_and_check(open, layout, change)).await?;
        if is_made {
            session.fire(&layout.info, firing, old, &mut new.to_vec()).await?;
        }
        Ok(is_made)
    }

    /// Finds a duplicate key at once instead of at the end of the statement, so that its AFTER triggers do not run.
    async fn write_and_check(
        &mut self,
        open: &mut WriteTransaction,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        let stage = open.undo_point();
        let mut result = self.write(open, layout, change).await;
        if result.is_ok() {
            result = open.check_new_keys_since(&stage, &self.vacant).await.and(result);
        }
        // The statement undoes the row, after it has taken the error message from it.
        open.txn.release(stage.stage);
        result
    }

    async fn write(
        &mut self,
        open: &mut WriteTransaction,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        match self.keys.as_ref().is_some_and(|(schema, _)| has_relatives(schema, layout.info.id)) {
            true => on_heap(|| self.write_with_foreign_keys(open, layout, change)).await,
            false => change.write(open, layout).await.map(|()| true),
        }
    }

    async fn write_with_foreign_keys(
        &mut self,
        open: &mut WriteTransaction,
        layout: &mut TableLayout,
        change: Change<'_>,
    ) -> Result<bool, DmlError> {
        let (schema, keys) = self.keys.as_mut().expect("the table has foreign keys");
        let stage = open.undo_point();
        // Duplicates of the row itself are the statement's to deal with.
        change.write(open, layout).await?;
        if open.is_pessimistic() {
            lock_removed_references(open, layout, change)?;
        }
        let enforced = keys.enforce(schema, open, layout.info.id, change).await;
        open.keep_if_ok(stage, &enforced);
        let Err(error) = enforced else { return Ok(true) };
        keys.lock_gaps(open).await?;
        if let Some(key) = keys.cause.take().filter(|_| open.locks_rejections()) {
            // If a transaction is inserting the parent or deleting the child, its commit restarts the statement.
            let options = LockOptions { only_if_exists: true, ..LockOptions::default() };
            open.lock_keys_shared(vec![key], options).await?;
        }
        if self.ignored.is_none() {
            Box::pin(keys.check_earlier_keys(open, layout, change)).await?;
        }
        match (error, &self.ignored) {
            (DmlError::Constraint(error), Some(warnings)) => {
                warnings.push(Warning { level: WarningLevel::Warning, ..error.into() });
                Ok(false)
            }
            (error, _) => Err(error),
        }
    }

    /// The number of rows that [`Self::expect_changes`] is to receive at a time; one if no foreign key is concerned.
    pub(crate) fn rows_to_expect(
        &self,
        open: &WriteTransaction,
        (table, changed): (&TableInfo, Option<&[usize]>),
    ) -> usize {
        let Some((schema, _)) = &self.keys else { return 1 };
        let Some((database, _)) = schema.located_table(table.id) else { return 1 };
        let is_changed = |name: &CiName| {
            let column = table.public_column(name.lower());
            changed.is_none_or(|changed| column.is_some_and(|column| changed.contains(&column.offset)))
        };
        let references = schema.references_to(database, &table.name);
        let is_concerned = references.iter().flat_map(|(.., key)| &key.ref_columns).any(is_changed)
            || (changed.is_some() && table.foreign_keys.iter().flat_map(|key| &key.columns).any(is_changed));
        if is_concerned && ReadAhead::is_enabled(open.txn.snapshot()) { EXPECTED_ROWS_MAX } else { 1 }
    }

    /// Prepares the foreign key actions of rows that are about to change in these columns or, with `None`, to be
    /// deleted.
    pub(crate) async fn expect_changes(
        &mut self,
        open: &WriteTransaction,
        (table, changed): (&TableInfo, Option<&[usize]>),
        rows: &[&[Datum]],
    ) -> Result<(), DmlError> {
        match &mut self.keys {
            Some((schema, keys)) if rows.len() > 1 => {
                on_heap(|| keys.expect_changes(schema, open, (table, changed), rows)).await
            }
            _ => Ok(()),
        }
    }

    /// Prepares the foreign key checks of rows that are about to be written.
    pub(crate) async fn expect_references(
        &mut self,
        open: &WriteTransaction,
        table: &TableInfo,
        rows: &[Vec<Datum>],
    ) -> Result<(), DmlError> {
        match &mut self.keys {
            Some((schema, keys)) if rows.len() > 1 => {
                on_heap(|| keys.find_parents(schema, open, table, rows)).await
            }
            _ => Ok(()),
        }
    }

    /// The keys of the existing parents of some rows of a batch, which [`Self::expect_references`] has received.
    pub(crate) async fn parents_of(
        &mut self,
        open: &WriteTransaction,
        table: &TableInfo,
        batch: &[Vec<Datum>],
        rows: &[&[Datum]],
    ) -> Result<Vec<Key>, DmlError> {
        let Some((schema, keys)) = &mut self.keys else { return Ok(Vec::new()) };
        // A single row is not read ahead. This read takes the place of the one in its check.
        if batch.len() == 1 {
            keys.find_parents(schema, open, table, batch).await?;
        }
        keys.found_parents(schema, open, table, rows)
    }

    /// Reads the unique keys of rows that are about to be inserted, so that the check before each row's AFTER triggers
    /// needs no request.
    pub(crate) async fn expect_keys(
        &mut self,
        open: &mut WriteTransaction,
        mut keys: Vec<Key>,
    ) -> Result<(), DmlError> {
        keys.sort_unstable();
        let mut are_stored = open.are_stored(&keys).await?.into_iter();
        keys.retain(|_| are_stored.next() == Some(false));
        self.vacant = keys;
        Ok(())
    }

    /// Whether deleting a row of the table may concern other rows.
    pub(crate) fn has_side_effects(&self, table: &TableInfo) -> bool {
        let references = |schema: &InfoSchema| {
            Some(schema.references_to(schema.located_table(table.id)?.0, &table.name).len())
        };
        !table.triggers.is_empty()
            || self.keys.as_ref().and_then(|(schema, _)| references(schema)).is_some_and(|count| count > 0)
    }

    /// Locks the parents of the rows so far, and the absence of their children. A statement has to end with this.
    pub(crate) async fn lock_parents(&mut self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        if let Some((_, keys)) = &mut self.keys
            && !keys.gaps_to_lock.is_empty()
        {
            on_heap(|| keys.lock_gaps(open)).await?;
        }
        if let Some((_, keys)) = &mut self.keys
            && !keys.parents_to_lock.is_empty()
        {
            on_heap(|| keys.lock_parents(open)).await?;
        }
        Ok(())
    }

    /// A row that the statement has read, as it is by now.
    pub(crate) fn current(
        &self,
        open: &WriteTransaction,
        layout: &TableLayout,
        read: OldRow,
    ) -> Result<Option<OldRow>, DmlError> {
        if (self.meets_own_changes || self.keys.as_ref().is_some_and(|(_, keys)| keys.has_cascaded))
            && let Some(write) = open.own_write(&layout.key_at(&read.place))?
        {
            return write.value.as_ref().map(|stored| OldRow::decode(layout, read.place, stored)).transpose();
        }
        Ok(Some(read))
    }
}
