//! INSERT, REPLACE, ON DUPLICATE KEY UPDATE, and the rows of LOAD DATA.

mod load;
mod numbering;
mod reservation;
mod subqueries;

use std::collections::VecDeque;
use std::sync::Arc;

use smallvec::{SmallVec, smallvec};
use tidewater_catalog::IndexInfo;
use tidewater_chunk::Chunk;
use tidewater_codec::{ColumnId, Handle, RowPlace};
use tidewater_expr::Expr;
use tidewater_planner::{self as planner, InsertSource, PhysicalPlan};
use tidewater_statement::error::{from_table, sql_error};
use tidewater_statement::{Planned, convert_context};
use tidewater_table::{AutoId, AutoIdKind, NewPlace, TableLayout, mutation};
use tidewater_txn::internal::ReadAhead;
use tidewater_types::internal::variable_bytes;
use tidewater_types::{Datum, ErrorCode, FieldType, on_heap};

pub use self::load::{LoadStage, continue_at_line, load_target};
use self::numbering::{Numbering, assign_generated};
use self::reservation::Demand;
use self::subqueries::Subqueries;
use crate::counts::Counts;
use crate::error::DmlError;
use crate::existing::{Conflict, Existing, KeptDuplicates, NewRows};
use crate::key_set::Purpose;
use crate::large_values::unused_columns;
use crate::layout::{column_types, layout_of};
use crate::row::RowMaker;
use crate::row::is_same_row;
use crate::session::{WriteContext, WriteSession};
use crate::source::WriterInput;
use crate::transaction::WriteTransaction;
use crate::view_checks::{ReplacedView, ViewChecks};
use crate::writer::{Change, RowWriter};
use crate::written_as::has_values;

/// Rows whose keys are looked up together.
const LOOKUP_ROWS: usize = 1024;
/// The size of the long values in rows that are written together.
const BATCH_BYTES: usize = 4 << 20;

/// Everything that inserting into one table needs for one statement.
pub struct InsertTarget {
    layout: TableLayout,
    maker: RowMaker,
    writer: RowWriter,
    view_checks: ViewChecks,
    replaced_view: Option<ReplacedView>,
    numbering: Numbering,
    /// Whether an existing row has the AUTO_INCREMENT value of the row that is being written.
    is_value_taken: bool,
    row_ids: Option<Arc<AutoId>>,
    mode: OnDuplicate,
    kept: KeptDuplicates,
    /// The columns in which existing rows may have placeholders instead of large values.
    omitted: Vec<ColumnId>,
    counts: Counts,
    next_row: u64,
    /// The numbers of rows and the offsets of columns that wait for the value of a sequence.
    undrawn: Vec<(u64, usize)>,
    /// VALUES with several rows, in which NULL for a NOT NULL column is an error only in strict mode.
    is_multi_row: bool,
    /// Whether a batch of LOAD DATA looks for duplicates although its transaction is optimistic.
    checks_in_place: bool,
}

/// What happens when a key is there already.
enum OnDuplicate {
    /// Error 1062.
    Fail,
    /// A warning.
    Skip,
    /// REPLACE.
    Replace,
    /// ON DUPLICATE KEY UPDATE.
    Update {
        assignments: Vec<planner::Assignment>,
        /// The types of the old row's columns, the new one's, the query's, and those of `reads`.
        types: Vec<FieldType>,
        /// Computes what the assignments' subqueries give.
        reads: Option<Subqueries>,
    },
}

pub(crate) async fn insert(
    session: &mut dyn WriteSession,
    node: &planner::Insert,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<Counts, DmlError> {
    let mode = if node.replace {
        OnDuplicate::Replace
    } else if !node.on_duplicate.is_empty() {
        let mut types = column_types(&node.table.source.info);
        types.extend(types.clone());
        if let InsertSource::Query(child) = &node.source {
            types.extend(child.field_types());
        }
        let reads = node
            .reads
            .as_ref()
            .map(|reads| Subqueries::new(session, reads, planned, context, &types))
            .transpose()?;
        types.extend(node.reads.iter().flat_map(|reads| reads.plan.field_types()));
        OnDuplicate::Update { assignments: node.on_duplicate.clone(), types, reads }
    } else if node.ignore {
        OnDuplicate::Skip
    } else {
        OnDuplicate::Fail
    };
    let mut target = InsertTarget::new(session, &node.table, Some(planned), context, mode)?;
    if node.replace {
        target.replaced_view = ReplacedView::of(session, &node.table, &planned.plan, Some(planned), context)?;
    }
    match &node.source {
        InsertSource::Values(rows) => {
            target.expect(Demand::Rows(rows.len() as u64));
            target.is_multi_row = rows.len() > 1;
            let mut rows = rows.iter();
            while rows.len() > 0 {
                session.check_writer()?;
                let make = |values: &Vec<_>| target.row_of_exprs(&node.columns, values, target.is_multi_row);
                let (made, making) = next_batch(rows.by_ref().take(LOOKUP_ROWS).map(make));
                target.insert_made(session, made, making).await?;
            }
        }
        InsertSource::Query(child) => {
            let rows = queries_of_values(planned, child);
            let forgiving = rows.is_none_or(|rows| rows.len() > 1);
            target.is_multi_row = rows.is_some() && forgiving;
            target.expect(rows.map_or(Demand::Query, |rows| Demand::Rows(rows.len() as u64)));
            // A subquery of VALUES sees the rows before its own.
            for query in rows.filter(|_| reads_target(planned)).unwrap_or(std::slice::from_ref(child)) {
                on_heap(|| target.insert_query(session, &node.columns, query, forgiving, planned, context))
                    .await?;
            }
        }
    }
    target.lock_kept(session).await?;
    Ok(target.counts)
}

impl InsertTarget {
    /// Prepares a table for inserts.
    fn new(
        session: &mut dyn WriteSession,
        table: &planner::WriteTable,
        planned: Option<&Planned>,
        context: &WriteContext<'_>,
        mode: OnDuplicate,
    ) -> Result<InsertTarget, DmlError> {
        let info = Arc::clone(&table.source.info);
        let layout = layout_of(table, &session.vars().hot.time_zone);
        let maker = RowMaker::new(table, &layout, context.eval, &convert_context(context.eval));
        let numbering = Numbering::new(session, table, &maker)?;
        let row_ids = layout
            .needs_row_id()
            .then(|| session.counter_of(&table.source, AutoIdKind::RowId))
            .transpose()?;
        if info.id.is_temporary() {
            let limit = session.vars().by_name("tidb_tmp_table_max_size").parse().unwrap_or(usize::MAX);
            session.writing()?.check_temporary_size(&info, limit)?;
        }
        session.check_unused(&info)?;
        if let Some(open) = session.transaction() {
            open.touch_to_write(&info)?;
        }
        Ok(InsertTarget {
            layout,
            maker,
            writer: RowWriter::new(session, context.eval, planned, [info.id]),
            view_checks: ViewChecks::new(session, table, &[], planned, context)?,
            replaced_view: None,
            numbering,
            is_value_taken: false,
            row_ids,
            mode,
            kept: KeptDuplicates::new(context),
            omitted: planned
                .map(|planned| unused_columns(planned, context.scope).to_vec())
                .unwrap_or_default(),
            counts: Counts::default(),
            next_row: 0,
            is_multi_row: false,
            checks_in_place: false,
            undrawn: Vec::new(),
        })
    }

    /// Sets how many AUTO_INCREMENT values are reserved ahead of their rows.
    fn expect(&mut self, demand: Demand) {
        let info = &self.layout.info;
        // MySQL returns the unused values of a partitioned table.
        if info.partition.is_none() && info.auto_random().is_none() {
            self.numbering.reservation.demand = demand;
        }
    }

    async fn insert_query(
        &mut self,
        session: &mut dyn WriteSession,
        columns: &[usize],
        query: &PhysicalPlan,
        forgiving: bool,
        planned: &Planned,
        context: &WriteContext<'_>,
    ) -> Result<(), DmlError> {
        let mut rows = WriterInput::open(session, query, planned, context).await?;
        let types = query.field_types();
        while let Some(chunk) = rows.next(session).await? {
            let mut left = 0..chunk.num_rows();
            while !left.is_empty() {
                session.check_writer()?;
                let (made, making) = next_batch(
                    left.by_ref().map(|index| self.row_of_query(columns, (&chunk, index), &types, forgiving)),
                );
                self.insert_made(session, made, making).await?;
            }
        }
        Ok(())
    }

    fn row_of_query(
        &mut self,
        columns: &[usize],
        (chunk, index): (&Chunk, usize),
        types: &[FieldType],
        forgiving: bool,
    ) -> Result<Vec<Datum>, DmlError> {
        let (mut row, mut given) = self.begin_row();
        for (position, (&offset, from)) in columns.iter().zip(types).enumerate() {
            self.maker.assign_owned(&mut row, offset, chunk.datum(index, position, from), from)?;
            given[offset] = true;
        }
        let mut row = self.complete(row, &given, forgiving)?;
        if matches!(self.mode, OnDuplicate::Update { .. }) {
            // Assignments may read the query's columns, which follow the row's own.
            row.extend(chunk.row(index, types));
        }
        Ok(row)
    }

    /// Writes a batch. If `making` failed, the preceding rows are written first, so that their errors take precedence.
    async fn insert_made(
        &mut self,
        session: &mut dyn WriteSession,
        rows: Vec<Vec<Datum>>,
        making: Result<(), DmlError>,
    ) -> Result<(), DmlError> {
        if making.is_err() {
            self.next_row -= 1;
            self.undrawn.retain(|(number, _)| *number <= self.next_row);
        }
        if !rows.is_empty() {
            self.insert_rows(session, rows).await?;
        }
        making
    }

    /// Writes rows that are made but for their AUTO_INCREMENT value and handle.
    async fn insert_rows(
        &mut self,
        session: &mut dyn WriteSession,
        mut rows: Vec<Vec<Datum>>,
    ) -> Result<(), DmlError> {
        for (number, offset) in std::mem::take(&mut self.undrawn) {
            let position = rows.len() - 1 - (self.next_row - number) as usize;
            session.assign_default(&self.maker, &mut rows[position], offset).await?;
        }
        if self.maker.has_trigger("BEFORE INSERT") {
            // A trigger sees the rows before its own.
            for mut row in rows {
                let preview = self.maker.preview(&mut row);
                session.fire(&self.layout.info, "BEFORE INSERT", &[], &mut row).await?;
                preview.undo(&mut row, &[]);
                self.maker.check_nulls(&mut row, true)?;
                Box::pin(self.write_all(session, vec![row])).await?;
            }
        } else {
            self.write_all(session, rows).await?;
        }
        self.writer.lock_parents(session.writing()?).await
    }

    /// The next row, without values, and which of its columns were given one: none.
    fn begin_row(&mut self) -> (Vec<Datum>, SmallVec<[bool; 64]>) {
        self.next_row += 1;
        self.maker.set_row(self.next_row);
        let row = self.maker.blank();
        let given = smallvec![false; row.len()];
        (row, given)
    }

    /// A row of VALUES.
    pub fn row_of_exprs(
        &mut self,
        columns: &[usize],
        values: &[Option<Expr>],
        forgiving: bool,
    ) -> Result<Vec<Datum>, DmlError> {
        let (mut row, mut given) = self.begin_row();
        // Columns refer to those assigned before them, and to the defaults of all others.
        let refers = values.iter().flatten().any(|value| {
            let mut found = false;
            value.columns(&mut |_| found = true);
            found
        });
        if refers {
            for column in self.maker.table.columns.iter().filter(|column| !column.is_generated()) {
                if self.maker.has_default(column.offset) {
                    // An expression that fails is complained of below, if its column gets no value.
                    let _ = self.maker.assign_default(&mut row, column.offset);
                } else if column.field_type.is_not_null()
                    && (columns.contains(&column.offset) || !self.maker.has_trigger("BEFORE INSERT"))
                {
                    // An omitted column stays NULL for a trigger, so that the check after it finds no value.
                    row[column.offset] = tidewater_table::implicit_default(&column.field_type);
                }
            }
        }
        for (&offset, value) in columns.iter().zip(values) {
            match value {
                None if self.maker.table.columns[offset].is_generated() => {}
                // It may read the columns that are given.
                None if self.maker.table.columns[offset].default_is_expr => continue,
                None => self.maker.assign_default(&mut row, offset)?,
                Some(Expr::Literal { value, field_type }) => {
                    self.maker.assign(&mut row, offset, value, field_type)?;
                }
                Some(value) => {
                    let from = value.field_type_ref();
                    let value = if refers {
                        self.eval_in_new_row(value, &mut row)?
                    } else {
                        value.eval_datum(&self.maker.eval)?
                    };
                    self.maker.assign(&mut row, offset, &value, from)?;
                }
            }
            if refers {
                self.maker.check_given_null(&mut row, offset, forgiving)?;
            }
            given[offset] = true;
        }
        self.complete(row, &given, forgiving)
    }

    /// As in MySQL, an AUTO_INCREMENT column that awaits its value reads as 0.
    fn eval_in_new_row(&self, value: &Expr, row: &mut [Datum]) -> Result<Datum, DmlError> {
        let awaited = self.maker.auto_increment().filter(|&offset| row[offset].is_null());
        if let Some(offset) = awaited {
            assign_generated(&self.maker, row, 0);
            let value = value.eval_row(&self.maker.eval, row, self.maker.types());
            row[offset] = Datum::Null;
            return Ok(value?);
        }
        Ok(value.eval_row(&self.maker.eval, row, self.maker.types())?)
    }

    /// A row of values that are in step with `columns`.
    pub fn row_of_values<'v>(
        &mut self,
        columns: &[usize],
        values: impl IntoIterator<Item = (impl std::borrow::Borrow<Datum>, &'v FieldType)>,
        forgiving: bool,
    ) -> Result<Vec<Datum>, DmlError> {
        let (mut row, mut given) = self.begin_row();
        for (&offset, (value, from)) in columns.iter().zip(values) {
            self.maker.assign(&mut row, offset, value.borrow(), from)?;
            given[offset] = true;
        }
        self.complete(row, &given, forgiving)
    }

    /// Defaults for what was not given, then the checks.
    fn complete(
        &mut self,
        mut row: Vec<Datum>,
        given: &[bool],
        forgiving: bool,
    ) -> Result<Vec<Datum>, DmlError> {
        // It may still fill what is missing.
        let awaits_trigger = self.maker.has_trigger("BEFORE INSERT");
        for is_expression in [false, true] {
            if is_expression && self.maker.table.columns.iter().any(|column| column.default_is_expr) {
                for offset in (0..given.len()).filter(|offset| given[*offset]) {
                    self.maker.check_given_null(&mut row, offset, forgiving)?;
                }
            }
            for (column, given) in self.maker.table.columns.iter().zip(given) {
                if !given && is_expression && column.default_sequence.is_some() {
                    row[column.offset] = tidewater_table::implicit_default(&column.field_type);
                    self.undrawn.push((self.next_row, column.offset));
                } else if !given
                    && !column.is_generated()
                    && column.default_is_expr == is_expression
                    && (!awaits_trigger || self.maker.has_default(column.offset))
                {
                    self.maker.assign_default(&mut row, column.offset)?;
                }
            }
        }
        if !awaits_trigger {
            self.maker.check_nulls(&mut row, forgiving)?;
        }
        Ok(row)
    }

    async fn write_all(
        &mut self,
        session: &mut dyn WriteSession,
        mut rows: Vec<Vec<Datum>>,
    ) -> Result<(), DmlError> {
        let generated = self.numbering.number(session, &self.maker, &mut rows, self.next_row == 1).await?;
        // REPLACE must not delete the row that has the last value.
        if self.numbering.has_repeated && matches!(self.mode, OnDuplicate::Replace) {
            self.mode = OnDuplicate::Fail;
        }
        for row in &mut rows {
            self.maker.generate(row)?;
        }
        let mut places = Vec::with_capacity(rows.len());
        for row in &rows {
            let place = self.layout.place_for(row);
            places.push(self.maker.unless_ignored(place)?);
        }
        self.writer.expect_references(session.writing()?, &self.layout.info, &rows).await?;
        let mut existing = Existing::default();
        existing.omitted.clone_from(&self.omitted);
        existing.only_reads = matches!(self.mode, OnDuplicate::Skip);
        let fails = matches!(self.mode, OnDuplicate::Fail);
        if !fails || self.maker.has_trigger("AFTER INSERT") {
            let mut keys = Vec::new();
            for (row, place) in rows.iter().zip(&places) {
                let Some(place) = place else { continue };
                keys.extend(mutation::unique_keys(&self.layout, row, place)?.into_iter().map(|(key, _)| key));
            }
            let open = session.writing()?;
            let is_batch = rows.len() > 1 && !fails && ReadAhead::is_enabled(open.txn.snapshot());
            let replaces = matches!(self.mode, OnDuplicate::Replace);
            let batch = NewRows { rows: &rows, places: &places, replaces };
            match fails {
                true => on_heap(|| self.writer.expect_keys(open, keys)).await?,
                false => existing.fetch_new(open, &self.layout, &mut self.writer, keys, batch).await?,
            }
            if is_batch && existing.has_found_any() {
                on_heap(|| self.expect_duplicates(open, &mut existing, &rows, &places)).await?;
            }
        }
        // The generated values of rows that were not added. As in MySQL, the next rows take them.
        let mut unused = VecDeque::new();
        for (number, (mut row, place)) in rows.into_iter().zip(places).enumerate() {
            let Some(mut place) = place else { continue };
            let mut value = generated.get(number).copied().flatten();
            if let Some(own) = value
                && let Some(earlier) = unused.pop_front()
            {
                unused.push_back(own);
                value = Some(earlier);
                assign_generated(&self.maker, &mut row, earlier);
                place = self.layout.place_for(&row)?;
            }
            let id = self.maker.insert_id(&row);
            // Generated values stay above the explicit values before them.
            if value.is_none() && self.maker.counted_value(&row) >= unused.front().copied() {
                unused.clear();
            }
            self.is_value_taken = false;
            // As in MySQL, rows that IGNORE leaves out for a constraint are not among those it counts.
            let is_valid = self.maker.keeps_checks(&row)?
                && self.view_checks.accept(session, &self.maker, &row, &[]).await?;
            self.counts.found += u64::from(is_valid);
            let affected = self.counts.affected;
            let is_added = is_valid && self.write_row(session, &mut existing, row, place).await?;
            self.counts.duplicates +=
                if is_valid { self.duplicates_of(self.counts.affected - affected) } else { 0 };
            match (is_added, value) {
                (true, Some(_)) => self.counts.generated_id = self.counts.generated_id.or(id),
                (true, None) => self.counts.explicit_id = id.or(self.counts.explicit_id),
                // REPLACE reports a row that it did not need to write again.
                (false, None) if is_valid && matches!(self.mode, OnDuplicate::Replace) => {
                    self.counts.explicit_id = id.or(self.counts.explicit_id)
                }
                (false, Some(value)) if self.may_reuse_value() => unused.push_front(value),
                (false, _) => {}
            }
        }
        while let Some(value) = unused.pop_back() {
            self.numbering.give_back(value);
        }
        existing.release_unused(session.writing()?).await;
        Ok(())
    }

    /// Locks the duplicates that were left as they are. As in InnoDB, only IGNORE shares them.
    async fn lock_kept(&mut self, session: &mut dyn WriteSession) -> Result<(), DmlError> {
        let purpose = if matches!(self.mode, OnDuplicate::Skip) { Purpose::Refer } else { Purpose::Change };
        self.kept.lock(session.writing()?, purpose).await
    }

    /// Reads the existing rows that have the unique keys of a batch, and locks them if the statement may change them.
    async fn expect_duplicates(
        &mut self,
        open: &mut WriteTransaction,
        existing: &mut Existing,
        rows: &[Vec<Datum>],
        places: &[Option<NewPlace>],
    ) -> Result<(), DmlError> {
        let replaces = matches!(self.mode, OnDuplicate::Replace);
        let (mut owners, mut replacing) = (Vec::new(), Vec::new());
        for (row, place) in rows.iter().zip(places) {
            let Some(place) = place else { continue };
            let found = existing.stored_owners(open, &self.layout, row, place)?;
            replacing.extend((replaces && !found.is_empty()).then_some(&row[..]));
            // Only REPLACE continues after the first duplicate.
            owners.extend(found.into_iter().take(if replaces { usize::MAX } else { 1 }).flatten());
        }
        existing.fetch_owners(open, &self.layout, owners).await?;
        // Children usually refer to a key that the new row shares with the old one.
        self.writer.expect_changes(open, (&self.layout.info, None), &replacing).await
    }

    /// Returns the duplicate count of one input row, given its affected-row count. As in MySQL, IGNORE counts skipped
    /// rows, REPLACE counts deleted rows, and an upsert counts changed rows.
    fn duplicates_of(&self, affected: u64) -> u64 {
        match self.mode {
            OnDuplicate::Replace => affected.saturating_sub(1),
            OnDuplicate::Update { .. } if !self.maker.eval.ignore_errors => affected.saturating_sub(1),
            _ => u64::from(affected == 0),
        }
    }

    /// Whether another row may take the generated value of the row that was just left out.
    fn may_reuse_value(&self) -> bool {
        !self.is_value_taken
            && self.numbering.reservation.demand != Demand::Exact
            && !matches!(self.mode, OnDuplicate::Replace)
            // They are already computed, and may depend on the value.
            && !self.layout.info.columns.iter().any(|column| column.is_generated())
    }

    fn has_same_value(&self, row: &[Datum], other: &[Datum]) -> bool {
        self.maker.auto_increment().is_some_and(|offset| row[offset] == other[offset])
    }

    async fn row_place(&self, place: NewPlace) -> Result<RowPlace, DmlError> {
        let handle = match (place.handle, &self.row_ids) {
            (Some(handle), _) => handle,
            (None, Some(ids)) => {
                let sharding = self.layout.info.row_id_sharding();
                let (max, shard) = sharding.map_or((i64::MAX as u64, 0), |bits| {
                    (bits.counter_max(), bits.shard_of(self.numbering.start_ts))
                });
                Handle::Int((shard + ids.next(1, 1, 1, max).await?) as i64)
            }
            (None, None) => return Err(sql_error(ErrorCode::UnknownError, "the row has no handle").into()),
        };
        Ok(RowPlace { table: place.table, handle })
    }

    /// Gives whether the row was added.
    async fn write_row(
        &mut self,
        session: &mut dyn WriteSession,
        existing: &mut Existing,
        row: Vec<Datum>,
        place: NewPlace,
    ) -> Result<bool, DmlError> {
        let uniqueness = match self.mode {
            OnDuplicate::Fail => mutation::Uniqueness::Presume,
            _ => {
                let conflict = existing.conflict(session.writing()?, &self.layout, &row, &place).await?;
                if let Some(conflict) = conflict
                    && !on_heap(|| self.resolve(session, existing, conflict, &row, &place)).await?
                {
                    return Ok(false);
                }
                // An optimistic transaction checks again at commit: what it saw may be outdated.
                if session.writing()?.is_pessimistic() {
                    mutation::Uniqueness::Checked
                } else {
                    mutation::Uniqueness::Presume
                }
            }
        };
        let place = self.row_place(place).await?;
        let is_added =
            self.writer.apply(session, &mut self.layout, Change::Insert((&row, &place), uniqueness)).await?;
        self.counts.affected += u64::from(is_added);
        Ok(is_added)
    }

    /// Deals with a row that is in the way; gives whether the new row is to be inserted.
    async fn resolve(
        &mut self,
        session: &mut dyn WriteSession,
        existing: &mut Existing,
        conflict: Conflict,
        row: &[Datum],
        place: &NewPlace,
    ) -> Result<bool, DmlError> {
        self.is_value_taken = self.has_same_value(row, &conflict.row);
        match &self.mode {
            OnDuplicate::Fail => Err(self.layout.duplicate(conflict.index.as_ref(), row).into()),
            OnDuplicate::Skip => {
                let error = self.layout.duplicate(conflict.index.as_ref(), row);
                self.maker.warn(ErrorCode::DupEntry, from_table(error).message);
                self.kept.note(session.writing()?, conflict.key)?;
                Ok(false)
            }
            OnDuplicate::Replace => {
                let mut conflict = Some(conflict);
                while let Some(old) = conflict {
                    if let Some(view) = &mut self.replaced_view {
                        on_heap(|| view.check(session, &old.row)).await?;
                    }
                    if is_same_row(&old.row, row) && !self.writer.has_side_effects(&self.layout.info) {
                        // By its last key MySQL updates a row, which changes nothing; by others it deletes and inserts
                        // it.
                        let is_updated = self.is_last_unique_key(old.index.as_ref());
                        self.counts.affected += if is_updated { 1 } else { 2 };
                        self.kept.note(session.writing()?, self.layout.key_at(&old.place))?;
                        return Ok(false);
                    }
                    if !self
                        .writer
                        .apply(session, &mut self.layout, Change::Delete((&old.row, &old.place)))
                        .await?
                    {
                        return Ok(false);
                    }
                    self.counts.affected += 1;
                    conflict = existing.conflict(session.writing()?, &self.layout, row, place).await?;
                }
                Ok(true)
            }
            OnDuplicate::Update { .. } => {
                let key = self.layout.key_at(&conflict.place);
                self.update_conflicting(session, existing, conflict, row).await?;
                self.kept.note(session.writing()?, key)?;
                Ok(false)
            }
        }
    }

    /// Whether no unique key comes behind this one; `None` is the primary key that is the handle.
    fn is_last_unique_key(&self, index: Option<&IndexInfo>) -> bool {
        let info = &self.layout.info;
        let unique = info.public_indices().filter(|other| other.unique && self.layout.has_entries(other));
        let last = unique.max_by_key(|other| !other.primary);
        last.map(|last| last.id) == index.map(|index| index.id)
    }

    async fn update_conflicting(
        &mut self,
        session: &mut dyn WriteSession,
        existing: &mut Existing,
        conflict: Conflict,
        row: &[Datum],
    ) -> Result<(), DmlError> {
        let OnDuplicate::Update { assignments, types, reads } = &mut self.mode else { return Ok(()) };
        let old_row = conflict.row;
        // Assignments see the old row as those before them left it, and the new row.
        let mut both = old_row.clone();
        both.extend_from_slice(row);
        if let Some(reads) = reads {
            both.extend(on_heap(|| reads.of(session, &both)).await?);
        }
        let mut assigned = Vec::with_capacity(assignments.len());
        let mut new_row = old_row.clone();
        for assignment in assignments {
            match &assignment.value {
                None if self.maker.table.columns[assignment.column].is_generated() => {}
                None => session.assign_default(&self.maker, &mut new_row, assignment.column).await?,
                // As in MySQL, `d = d` keeps a date that the SQL mode would refuse.
                Some(Expr::Column(own)) if own.field_type.is_time() && own.index == assignment.column => {}
                Some(value) => {
                    let from = value.field_type_ref();
                    let value = value.eval_row(&self.maker.eval, &both, types)?;
                    self.maker.assign(&mut new_row, assignment.column, &value, from)?;
                }
            }
            // As in MySQL, NULL generates no value here, and is stored as 0.
            if self.maker.auto_increment() == Some(assignment.column) && new_row[assignment.column].is_null()
            {
                let field_type = &self.maker.table.columns[assignment.column].field_type;
                new_row[assignment.column] = tidewater_table::implicit_default(field_type);
            }
            self.maker.check_assigned_null(&mut new_row, assignment.column, self.is_multi_row)?;
            both[assignment.column] = new_row[assignment.column].clone();
            assigned.push(assignment.column);
        }
        let preview = self.maker.end_assignments(&old_row, &mut new_row, &assigned);
        assigned.extend(session.fire(&self.layout.info, "BEFORE UPDATE", &old_row, &mut new_row).await?);
        preview.undo(&mut new_row, &assigned);
        self.maker.check_updated_nulls(&mut new_row, self.is_multi_row)?;
        if new_row == old_row {
            session.fire(&self.layout.info, "AFTER UPDATE", &old_row, &mut new_row).await?;
            self.counts.untouched += 1;
            return Ok(());
        }
        self.maker.generate_columns(&mut new_row)?;
        self.maker.check_changed_keys(&old_row, &new_row)?;
        if !self.maker.keeps_checks(&new_row)?
            || !self.view_checks.accept(session, &self.maker, &new_row, &[]).await?
        {
            return Ok(());
        }
        let new_place = self.layout.new_place(&new_row, &conflict.place);
        let Some(mut new_place) = self.maker.unless_ignored(new_place)? else { return Ok(()) };
        if self.layout.renumbers(&conflict.place, &new_place) {
            new_place = self.row_place(NewPlace { table: new_place.table, handle: None }).await?;
        }
        // The new values may meet yet another row.
        let other = existing
            .other_owner(
                session.writing()?,
                &self.layout,
                (&old_row, &conflict.place),
                (&new_row, &new_place),
            )
            .await?;
        if let (Some(other), true) = (other, self.maker.eval.ignore_errors) {
            let error = self.layout.duplicate(other.index.as_ref(), &new_row);
            self.maker.warn(ErrorCode::DupEntry, from_table(error).message);
            self.kept.note(session.writing()?, other.key)?;
            return Ok(());
        }
        let change = Change::Update((&old_row, &conflict.place), (&new_row, &new_place));
        let omitted = session.writing()?.before_update(&self.layout, &conflict.place, &self.omitted)?;
        if !self.writer.apply(session, &mut self.layout, change).await? {
            return Ok(());
        }
        session.writing()?.after_update(&self.layout, omitted)?;
        self.counts.affected += 2;
        self.numbering.skip_past(&self.maker, &new_row).await?;
        self.is_value_taken |= self.has_same_value(row, &new_row);
        self.counts.explicit_id = self.maker.insert_id(&new_row).or(self.counts.explicit_id);
        Ok(())
    }
}

/// Whether an INSERT has a query or subquery of the table that it writes.
fn reads_target(planned: &Planned) -> bool {
    let plan = &planned.plan;
    matches!(&*plan.root, PhysicalPlan::Insert(node) if plan.traits.stored_tables.contains(&node.table.source.info.id))
}

/// The query of each row, if `source` was planned for VALUES with subqueries or stored functions.
fn queries_of_values<'p>(
    planned: &Planned,
    source: &'p Arc<PhysicalPlan>,
) -> Option<&'p [Arc<PhysicalPlan>]> {
    has_values(planned).then(|| match &**source {
        PhysicalPlan::UnionAll(union) => &union.children,
        _ => std::slice::from_ref(source),
    })
}

/// Takes rows until they fill a batch or one fails. Expressions and defaults can make a row larger than its source.
fn next_batch(
    rows: impl ExactSizeIterator<Item = Result<Vec<Datum>, DmlError>>,
) -> (Vec<Vec<Datum>>, Result<(), DmlError>) {
    let (mut made, mut bytes) = (Vec::with_capacity(rows.len()), 0);
    for row in rows {
        let row = match row {
            Ok(row) => row,
            Err(error) => return (made, Err(error)),
        };
        bytes += row.iter().map(variable_bytes).sum::<usize>();
        made.push(row);
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    (made, Ok(()))
}
