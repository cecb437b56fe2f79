//! UPDATE.

use std::collections::BTreeSet;

use smallvec::SmallVec;
use tidewater_catalog::CiName;
use tidewater_chunk::Chunk;
use tidewater_codec::{ColumnId, Handle};
use tidewater_expr::{EvalContext, Expr, pushdown};
use tidewater_planner as planner;
use tidewater_statement::Planned;
use tidewater_table::{AutoIdKind, TableLayout};
use tidewater_types::{ConvertContext, Datum, ErrorCode, FieldType, convert_from, on_heap};

use crate::changes::{
    ChunkRows, FoundRow, KeyLookup, OldRow, Target, lock_targets, read_columns, target_keys,
};
use crate::contention::{Attempts, open_input};
use crate::counts::Counts;
use crate::error::DmlError;
use crate::existing::{Existing, KeptDuplicates};
use crate::key_set::Purpose;
use crate::large_values::unused_columns;
use crate::plans::input_types;
use crate::row::Assigned;
use crate::row::is_same_row;
use crate::session::{WriteContext, WriteSession};
use crate::source::WriterInput;
use crate::transaction::WriteTransaction;
use crate::view_checks::ViewChecks;
use crate::writer::{Change, RowWriter};

/// Once the values that are computed ahead for a chunk take more, the other assignments go row by row.
const AHEAD_BYTES_MAX: usize = 4 << 20;

pub(crate) async fn update(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    node: &planner::Update,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<Counts, DmlError> {
    let mut updater = Updater::new(session, node, planned, context)?;
    match KeyLookup::of(planned, context) {
        Some(lookup) => updater.update_by_key(session, attempts, &lookup).await?,
        None => on_heap(|| updater.update_all(session, attempts, planned)).await?,
    }
    if let Some(open) = session.transaction() {
        updater.kept.lock(open, Purpose::Refer).await?;
        updater.writer.lock_parents(open).await?;
    }
    Ok(updater.counts)
}

struct Updater<'a> {
    node: &'a planner::Update,
    context: &'a WriteContext<'a>,
    /// Those of the statement's input.
    types: &'a [FieldType],
    /// The columns in which rows may have placeholders instead of large values.
    omitted: &'a [ColumnId],
    targets: Vec<Target<'a>>,
    view_checks: Vec<ViewChecks>,
    /// What UPDATE IGNORE has looked up for the current chunk: rows in the way are kept, with a warning.
    existing: Existing,
    kept: KeptDuplicates,
    writer: RowWriter,
    counts: Counts,
}

/// The values of [`compute_ahead`], and the position of a row among them.
type Computed<'c> = (&'c [Option<Chunk>], usize);

impl<'a> Updater<'a> {
    fn new(
        session: &mut dyn WriteSession,
        node: &'a planner::Update,
        planned: &'a Planned,
        context: &'a WriteContext<'a>,
    ) -> Result<Self, DmlError> {
        let (types, count) = (input_types(planned), node.targets.len());
        let (mut targets, mut view_checks) = (Vec::with_capacity(count), Vec::with_capacity(count));
        for target in &node.targets {
            targets.push(Target::new(session, &target.table, &target.row, context)?);
            view_checks.push(ViewChecks::new(session, &target.table, types, Some(planned), context)?);
        }
        let tables = targets.iter().map(|target| target.layout.info.id);
        let mut writer = RowWriter::new(session, context.eval, Some(planned), tables);
        writer.meets_own_changes = count > 1;
        let (omitted, existing, counts) =
            (unused_columns(planned, context.scope), Existing::read_only(), Counts::default());
        let kept = KeptDuplicates::new(context);
        Ok(Self { node, context, types, omitted, targets, view_checks, existing, kept, writer, counts })
    }

    /// Updates at most one row.
    async fn update_by_key(
        &mut self,
        session: &mut dyn WriteSession,
        attempts: &mut Attempts,
        lookup: &KeyLookup<'_>,
    ) -> Result<(), DmlError> {
        session.check_writer()?;
        let found = loop {
            match lookup
                .find(session.writing()?, &self.targets[0], self.context, &mut attempts.tentative)
                .await?
            {
                Some(found) => break found,
                // Another transaction may be about to commit the row. The commit of this one would not wait for it.
                None if session.start_locking(self.context) => {}
                None => return Ok(()),
            }
        };
        let place = found.old.place.clone();
        self.update_row(session, 0, found, (&[], 0)).await?;
        if self.locks_unchanged(session) {
            session.writing()?.lock_found(vec![self.targets[0].layout.key_at(&place)]).await?;
        }
        Ok(())
    }

    /// Updates the rows that the plan's operators return.
    async fn update_all(
        &mut self,
        session: &mut dyn WriteSession,
        attempts: &mut Attempts,
        planned: &Planned,
    ) -> Result<(), DmlError> {
        let (input, context) = (&*self.node.child, self.context);
        let mut rows = open_input(session, attempts, input, planned, context).await?;
        let finder = |(target, own): (&Target<'_>, &planner::UpdateTarget)| {
            let is_read = read_columns(self.types.len(), &own.table, &[], &own.assignments);
            ChunkRows::new(target, planned, is_read, context.eval)
        };
        let mut finders: Vec<_> = self.targets.iter().zip(&self.node.targets).map(finder).collect();
        lock_targets(session, attempts, &self.targets, &mut finders, input, &mut rows).await?;
        while let Some(chunk) = rows.next(session).await? {
            session.check_writer()?;
            self.existing = Existing::read_only();
            for (number, finder) in finders.iter_mut().enumerate() {
                let target = &self.targets[number];
                let fresh = finder.fresh_rows(session.writing()?, target, &chunk).await?;
                let computed = match fresh.places.len() {
                    0 | 1 => Vec::new(),
                    _ => compute_ahead(context.eval, target, &self.node.targets[number].assignments, &chunk),
                };
                let changed: Assigned =
                    self.node.targets[number].assignments.iter().map(|own| own.column).collect();
                let count =
                    self.writer.rows_to_expect(session.writing()?, (&target.layout.info, Some(&changed)));
                let (mut places, mut next) = (fresh.places.into_iter(), SmallVec::<[_; 1]>::new());
                while places.len() > 0 {
                    let target = &self.targets[number];
                    let row =
                        |(index, place)| (index, finder.row(target, &chunk, (index, place), &fresh.full));
                    next.extend(places.by_ref().take(count).map(row));
                    if next.len() > 1 {
                        self.expect_rows(session.writing()?, (number, &changed), &next, &computed).await?;
                    }
                    for (index, found) in next.drain(..) {
                        self.update_row(session, number, found, (&computed, index)).await?;
                    }
                }
            }
        }
        let unlocked = match rows {
            WriterInput::Stored { rows, .. } if self.locks_unchanged(session) => {
                target_keys(session.writing()?, &self.targets, &finders, &rows).await?
            }
            WriterInput::Stored { .. } | WriterInput::Scanned { .. } => return Ok(()),
            // These rows could not be locked in advance. The statement has one target.
            WriterInput::Called(_) => {
                self.locks_unchanged(session);
                finders.swap_remove(0).into_met_keys()
            }
        };
        unlocked.lock(session.writing()?, Purpose::Change).await
    }

    /// Reads what foreign keys will require for these rows, each of which comes with its position in the chunk.
    async fn expect_rows(
        &mut self,
        open: &WriteTransaction,
        (number, changed): (usize, &[usize]),
        rows: &[(usize, FoundRow)],
        computed: &[Option<Chunk>],
    ) -> Result<(), DmlError> {
        let (layout, assignments) = (&self.targets[number].layout, &self.node.targets[number].assignments);
        let old: Vec<_> = rows.iter().map(|(_, found)| &found.old.row[..]).collect();
        self.writer.expect_changes(open, (&layout.info, Some(changed)), &old).await?;
        let predict = |(index, found): &(usize, FoundRow)| {
            predicted_references(layout, assignments, found, (computed, *index))
        };
        let new: Vec<_> = rows.iter().filter_map(predict).collect();
        self.writer.expect_references(open, &layout.info, &new).await
    }

    /// Whether rows that were found but not changed must now be locked. An optimistic commit would not wait for the
    /// locks of others on them.
    fn locks_unchanged(&self, session: &mut dyn WriteSession) -> bool {
        self.counts.changed < self.counts.found && session.start_locking(self.context)
    }

    /// Computes and checks the new values of a row of the target with this number, and writes them.
    async fn update_row(
        &mut self,
        session: &mut dyn WriteSession,
        number: usize,
        FoundRow { old, mut input }: FoundRow,
        (computed, index): Computed<'_>,
    ) -> Result<(), DmlError> {
        let (is_single, assignments) = (self.targets.len() == 1, &self.node.targets[number].assignments);
        let target = &mut self.targets[number];
        self.counts.found += 1;
        target.maker.set_row(self.counts.found);
        let Some(open) = session.transaction() else { return Ok(()) };
        let Some(old) = self.writer.current(open, &target.layout, old)? else { return Ok(()) };
        let mut new_row = old.row.clone();
        let mut assigned = Assigned::new();
        for (position, assignment) in assignments.iter().enumerate() {
            match &assignment.value {
                None if target.maker.table.columns[assignment.column].is_generated() => {}
                None => {
                    on_heap(|| session.assign_default(&target.maker, &mut new_row, assignment.column)).await?
                }
                // As in MySQL, `SET d = d` keeps a date that the SQL mode would refuse.
                Some(Expr::Column(own))
                    if is_single
                        && own.field_type.is_time()
                        && target.position(assignment.column) == Some(own.index) => {}
                Some(value) => {
                    let from = value.field_type_ref();
                    let value = match computed.get(position) {
                        Some(Some(values)) => values.datum(index, 0, from),
                        _ => value.eval_row(self.context.eval, &input, self.types)?,
                    };
                    target.maker.assign_owned(&mut new_row, assignment.column, value, from)?;
                }
            }
            target.maker.check_assigned_null(&mut new_row, assignment.column, true)?;
            assigned.push(assignment.column);
            if let Some(position) = target.position(assignment.column).filter(|_| is_single) {
                input[position] = new_row[assignment.column].clone();
            }
        }
        let preview = target.maker.end_assignments(&old.row, &mut new_row, &assigned);
        assigned.extend(session.fire(&target.layout.info, "BEFORE UPDATE", &old.row, &mut new_row).await?);
        preview.undo(&mut new_row, &assigned);
        target.maker.check_updated_nulls(&mut new_row, true)?;
        if is_same_row(&new_row, &old.row) {
            return session.fire(&target.layout.info, "AFTER UPDATE", &old.row, &mut new_row).await.map(drop);
        }
        if target.maker.finish_update(&old.row, &mut new_row, assigned)?
            && self.view_checks[number].accept(session, &target.maker, &new_row, &input).await?
        {
            self.write_row(session, number, &old, &new_row).await?;
        }
        Ok(())
    }

    async fn write_row(
        &mut self,
        session: &mut dyn WriteSession,
        number: usize,
        old: &OldRow,
        new_row: &[Datum],
    ) -> Result<(), DmlError> {
        let (Target { layout, maker, .. }, table) =
            (&mut self.targets[number], &self.node.targets[number].table.source);
        let Some(mut new_place) = maker.unless_ignored(layout.new_place(new_row, &old.place))? else {
            return Ok(());
        };
        if layout.renumbers(&old.place, &new_place) {
            let ids = session.counter_of(table, AutoIdKind::RowId)?;
            new_place.handle = Handle::Int(on_heap(|| ids.next(1, 1, 1, i64::MAX as u64)).await? as i64);
        }
        let Some(open) = session.transaction() else { return Ok(()) };
        let (before, after) = ((&old.row[..], &old.place), (new_row, &new_place));
        if self.node.ignore
            && let Some(other) = on_heap(|| self.existing.other_owner(open, layout, before, after)).await?
        {
            maker.warn(ErrorCode::DupEntry, layout.duplicate(other.index.as_ref(), new_row).to_string());
            self.kept.note(open, other.key)?;
            return Ok(());
        }
        let omitted = open.before_update(layout, &old.place, self.omitted)?;
        if !self.writer.apply(session, layout, Change::Update(before, after)).await? {
            return Ok(());
        }
        session.writing()?.after_update(layout, omitted)?;
        self.counts.changed += 1;
        self.counts.affected += 1;
        if let Some(value) =
            maker.counted_value(new_row).filter(|value| Some(*value) > maker.counted_value(&old.row))
        {
            let counter = session.counter_of(table, AutoIdKind::of_column(&table.info))?;
            on_heap(|| counter.rebase(value)).await?;
        }
        Ok(())
    }
}

/// A row with the likely new values of the foreign keys that are assigned, and NULL elsewhere. It is `None` if no
/// such value is known without evaluating an expression. Constants are left out: they need only one check.
fn predicted_references(
    layout: &TableLayout,
    assignments: &[planner::Assignment],
    FoundRow { old, input }: &FoundRow,
    (computed, index): Computed<'_>,
) -> Option<Vec<Datum>> {
    let (columns, mut predicted) = (&layout.info.columns, None);
    let offset = |name: &CiName| layout.info.public_column(name.lower()).map(|column| column.offset);
    for key in &layout.info.foreign_keys {
        let offsets = || key.columns.iter().filter_map(offset);
        let assigned = |at| assignments.iter().rposition(|assignment| assignment.column == at);
        if offsets().all(|at| assigned(at).is_none()) {
            continue;
        }
        let value = |at: usize| {
            let Some(position) = assigned(at) else { return Some((at, old.row[at].clone())) };
            let expr = assignments[position].value.as_ref()?;
            let value = match (computed.get(position), expr) {
                (Some(Some(values)), _) => values.datum(index, 0, expr.field_type_ref()),
                (_, Expr::Column(column)) => input[column.index].clone(),
                _ => return None,
            };
            let exact = ConvertContext { strict: true, ..layout.convert_context() };
            Some((
                at,
                convert_from(&value, Some(expr.field_type_ref()), &columns[at].field_type, &exact).ok()?,
            ))
        };
        for (at, value) in offsets().map(value).collect::<Option<Vec<_>>>().unwrap_or_default() {
            predicted.get_or_insert_with(|| vec![Datum::Null; old.row.len()])[at] = value;
        }
    }
    predicted
}

/// The values of each assignment for a whole chunk, as one column. `None` where they have to be computed row by row:
/// they depend on an earlier assignment or on the session, or a row warns or fails, which it must do in its turn.
fn compute_ahead(
    eval: &EvalContext,
    target: &Target<'_>,
    assignments: &[planner::Assignment],
    chunk: &Chunk,
) -> Vec<Option<Chunk>> {
    let (mut assigned, mut bytes) = (BTreeSet::new(), 0);
    let compute = |assignment: &planner::Assignment| {
        let is_assigned =
            |expr: &Expr| matches!(expr, Expr::Column(column) if assigned.contains(&column.index));
        let value = assignment.value.as_ref().filter(|value| {
            matches!(value, Expr::Function(_))
                && pushdown::can_push_down_bound(value)
                && !value.contains(&is_assigned)
        });
        assigned.extend(target.position(assignment.column));
        let value = value.filter(|_| bytes < AHEAD_BYTES_MAX)?;
        let quiet = EvalContext { warnings: Default::default(), ..eval.clone() };
        let column = value.eval(&quiet, chunk).ok().filter(|_| quiet.warnings.count() == 0)?;
        let values = Chunk::new(vec![column], chunk.num_rows());
        bytes += values.memory_size();
        Some(values)
    };
    assignments.iter().map(compute).collect()
}
