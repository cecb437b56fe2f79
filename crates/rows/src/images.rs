//! Applies row images from another server's log to an optimistic transaction.
//!
//! The source has already run triggers and checked values, so neither happens again. Unique keys are still checked.
//! Foreign key actions run if the source asks for them, because InnoDB does not log the rows that they change.
//!
//! Every row that is found is also written. Without foreign keys and [`OnMismatch::Overwrite`], a result that depends
//! on an outdated snapshot therefore ends in a write conflict or an error, and never commits.

mod search;

use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, InfoSchema, TableInfo};
use tidewater_codec::{Handle, RowPlace};
use tidewater_expr::EvalContext;
use tidewater_planner::WriteTable;
use tidewater_statement::convert_context;
use tidewater_statement::error::tidb_error;
use tidewater_table::{AutoId, AutoIdKind, TableLayout, mutation};
use tidewater_types::Datum;
use tidewater_types::internal::is_identical;

use crate::changes::OldRow;
use crate::error::DmlError;
use crate::existing::Existing;
use crate::foreign_keys::ForeignKeys;
use crate::layout::layout_of;
use crate::row::RowMaker;
use crate::session::WriteSession;
use crate::transaction::WriteTransaction;
use crate::writer::{Change, has_relatives};
use search::RowSearch;

const KEY_NOT_FOUND: u16 = 1032;
/// Rows between two checks for KILL and for the memory limit.
const CHECK_INTERVAL: usize = 256;

/// The values of a row by column offset, in the columns' types and in UTC. `None` is a column that was not logged.
pub type RowImage = Vec<Option<Datum>>;

/// An insert, an update or a delete.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ImageChange {
    /// The position of the table in the list that accompanies the changes.
    pub table: usize,
    /// Identifies the row to update or delete.
    pub before: Option<RowImage>,
    /// The row to insert, or the columns to update.
    pub after: Option<RowImage>,
    /// Whether foreign keys are checked and their actions run.
    pub enforces_foreign_keys: bool,
}

/// What happens if a row to change is missing, or a row to insert exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnMismatch {
    /// Error 1032 or 1062.
    Fail,
    /// The missing row is skipped, and the existing row is replaced.
    Overwrite,
}

/// Writes the changes in order. After an error the caller must roll back the transaction.
pub async fn apply_images(
    session: &mut dyn WriteSession,
    eval: &EvalContext,
    tables: &[WriteTable],
    changes: Vec<ImageChange>,
    on_mismatch: OnMismatch,
) -> Result<(), DmlError> {
    let schema = session.shared_schema();
    let mut targets = Vec::with_capacity(tables.len());
    for (number, table) in tables.iter().enumerate() {
        let mut target = Target::new(session, eval, &schema, table)?;
        let own = changes.iter().filter(|change| change.table == number);
        let wanted: Vec<&RowImage> = own.filter_map(|change| change.before.as_ref()).collect();
        target.search.prefetch(session.writing()?, &target.layout, &wanted).await?;
        targets.push(target);
    }
    let mut writer = Writer { schema, keys: ForeignKeys::new(eval, convert_context(eval)), on_mismatch };
    for (number, change) in changes.into_iter().enumerate() {
        if number % CHECK_INTERVAL == 0 {
            session.check_writer()?;
        }
        writer.apply(session.writing()?, &mut targets[change.table], change).await?;
    }
    for (target, table) in targets.iter().zip(tables) {
        if let Some(value) = target.auto_increment_max {
            session
                .counter_of(&table.source, AutoIdKind::of_column(&table.source.info))?
                .rebase(value)
                .await?;
        }
    }
    writer.keys.lock_parents(session.writing()?).await
}

struct Writer {
    schema: Arc<InfoSchema>,
    keys: ForeignKeys,
    on_mismatch: OnMismatch,
}

impl Writer {
    async fn apply(
        &mut self,
        open: &mut WriteTransaction,
        target: &mut Target,
        change: ImageChange,
    ) -> Result<(), DmlError> {
        let old = match &change.before {
            Some(image) => match target.search.find(open, &target.layout, image).await? {
                None if self.on_mismatch == OnMismatch::Overwrite => return Ok(()),
                None => return Err(not_found(&target.layout.info, image)),
                found => found,
            },
            None => None,
        };
        let new = match change.after {
            Some(image) => Some(target.new_row(old.as_ref(), image).await?),
            None => None,
        };
        let write = match (&old, &new) {
            (Some(old), Some((row, place))) => Change::Update((&old.row, &old.place), (row, place)),
            (Some(old), None) => Change::Delete((&old.row, &old.place)),
            (None, Some((row, place))) => {
                if self.on_mismatch == OnMismatch::Overwrite {
                    Box::pin(remove_duplicates(open, &mut target.layout, row, place)).await?;
                }
                Change::Insert((row, place), mutation::Uniqueness::Presume)
            }
            (None, None) => return Ok(()),
        };
        write.write(open, &mut target.layout).await?;
        if change.enforces_foreign_keys && target.has_relatives {
            Box::pin(self.keys.enforce(&self.schema, open, target.layout.info.id, write)).await?;
        }
        if let Some((row, place)) = new {
            target.search.note_written(&row, place);
        }
        Ok(())
    }
}

struct Target {
    layout: TableLayout,
    maker: RowMaker,
    search: RowSearch,
    row_ids: Option<Arc<AutoId>>,
    has_relatives: bool,
    auto_increment_max: Option<u64>,
}

impl Target {
    fn new(
        session: &mut dyn WriteSession,
        eval: &EvalContext,
        schema: &InfoSchema,
        table: &WriteTable,
    ) -> Result<Self, DmlError> {
        session.writing()?.touch_to_write(&table.source.info)?;
        let layout = layout_of(table, &eval.time_zone);
        let row_ids = layout.needs_row_id().then(|| session.counter_of(&table.source, AutoIdKind::RowId));
        Ok(Self {
            maker: RowMaker::new(table, &layout, eval, &convert_context(eval)),
            search: RowSearch::new(&layout, session.interrupt().clone()),
            row_ids: row_ids.transpose()?,
            has_relatives: has_relatives(schema, layout.info.id),
            auto_increment_max: None,
            layout,
        })
    }

    async fn new_row(
        &mut self,
        old: Option<&OldRow>,
        image: RowImage,
    ) -> Result<(Vec<Datum>, RowPlace), DmlError> {
        let row = self.complete(old, image)?;
        self.auto_increment_max = self.auto_increment_max.max(self.maker.counted_value(&row));
        if let Some(old) = old {
            let place = self.layout.new_place(&row, &old.place)?;
            if !self.layout.renumbers(&old.place, &place) {
                return Ok((row, place));
            }
        }
        let place = self.layout.place_for(&row)?;
        let handle = match &self.row_ids {
            Some(ids) => Handle::Int(ids.next(1, 1, 1, i64::MAX as u64).await? as i64),
            None => place.handle.expect("a table without row ids has a clustered key"),
        };
        Ok((row, RowPlace { table: place.table, handle }))
    }

    /// Columns that were not logged keep their old value, or take their default.
    fn complete(&self, old: Option<&OldRow>, mut image: RowImage) -> Result<Vec<Datum>, DmlError> {
        let (mut row, mut omitted) = (self.maker.blank(), Vec::new());
        for column in &self.layout.info.columns {
            match image.get_mut(column.offset).and_then(Option::take) {
                Some(value) => row[column.offset] = value,
                None => omitted.push(column),
            }
        }
        for column in omitted.iter().filter(|column| !column.is_generated()) {
            match old {
                Some(old) => row[column.offset] = old.row[column.offset].clone(),
                None => self.maker.assign_default(&mut row, column.offset)?,
            }
        }
        self.maker.check_updated_nulls(&mut row, false)?;
        if omitted.iter().any(|column| column.generated_stored) {
            let logged = row.clone();
            self.maker.generate_columns(&mut row)?;
            // The source may have computed the others in another time zone.
            for column in self.layout.info.columns.iter().filter(|column| column.generated_stored) {
                if !omitted.iter().any(|other| other.offset == column.offset) {
                    row[column.offset] = logged[column.offset].clone();
                } else if let Some(old) = old.filter(|old| self.has_same_inputs(column, &old.row, &row)) {
                    row[column.offset] = old.row[column.offset].clone();
                }
            }
        }
        if let Some(generated) = self.layout.generated() {
            generated.fill_virtual(&mut row);
        }
        Ok(row)
    }

    fn has_same_inputs(&self, column: &ColumnInfo, old: &[Datum], new: &[Datum]) -> bool {
        let mut inputs = column.dependencies.iter().flatten().map(|(name, _)| self.layout.info.column(name));
        inputs.all(|input| input.is_some_and(|input| is_identical(&old[input.offset], &new[input.offset])))
    }
}

async fn remove_duplicates(
    open: &mut WriteTransaction,
    layout: &mut TableLayout,
    row: &[Datum],
    place: &RowPlace,
) -> Result<(), DmlError> {
    let mut existing = Existing::default();
    while let Some(old) = existing.conflict(open, layout, row, &place.into()).await? {
        Change::Delete((&old.row, &old.place)).write(open, layout).await?;
    }
    Ok(())
}

fn not_found(table: &TableInfo, image: &RowImage) -> DmlError {
    let mut message = format!("Can't find record in '{}'", table.name);
    for column in table.primary_key_columns() {
        if let Some(Some(value)) = image.get(column.offset) {
            message +=
                &format!(", {} = {}", column.name, tidewater_table::datum_text(value, &column.field_type));
        }
    }
    tidb_error(KEY_NOT_FOUND, message).into()
}
